//! Encrypts and decrypts payloads and access key secrets with data keys, which are unwrapped on first use.

use std::cell::OnceCell;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use bascule_keyring::context::{FrameContext, RecordKind};
use bascule_keyring::data_keys::{DataKey, DataKeys};
use bascule_keyring::encryptor::FrameEncryptor;
use bascule_keyring::error::DecryptError;
use bascule_keyring::frame::{self, Encoding};
use bascule_keyring::key_store::KeyStores;
use bascule_keyring::provider::{KeyContext, KeyProvider, KeyPurpose, WrappedKey};
use bascule_keyring::secret::KeyId;
use bascule_model::ambient::{Clock, Entropy, PortFuture, Spawn, TaskKind};
use bascule_model::id::{self, ClusterId, EventId};
use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Stamp, stamp_hash};
use bascule_statemachine::codec::{self, control as wire};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::stored::{BodyKind, StoredEvent, StoredMessage};
use bascule_view::limits::VIEW_WAIT_LIMIT_MS;
use bascule_view::store::ViewStore;
use bascule_view::{EncryptionKey, View};

use crate::customer_keys::CustomerKeys;
use crate::error::PayloadCryptoError;
use crate::key_cache::KeyCache;

// The state machine removes slots from frames, but cannot depend on the crate that defines them.
const _: () = assert!(codec::frame::FORMAT == frame::FORMAT && codec::frame::SLOT_BYTES == frame::SLOT_BYTES);
const _: () = assert!(codec::frame::SIZED_FORMAT == frame::SIZED_FORMAT);
const _: () = assert!(codec::frame::SIZED_HEAD_BYTES == frame::SIZED_HEAD_BYTES);

/// The associated data that binds an encrypted frame to its record, in addition to the cluster id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameBinding {
    /// The bus, or the owner of the record.
    pub bus: Uid,
    /// The event id, or an id derived for the record.
    pub event: EventId,
    /// The kind of record.
    pub kind: RecordKind,
    /// Hash of the event's match stamp; zeros if there is none.
    pub stamp_hash: [u8; 16],
}

impl FrameBinding {
    /// The encryption context of an event's payload.
    #[must_use]
    pub fn of_event(event: &StoredEvent) -> Self {
        Self::of_stamp(event.bus, event.id, &event.stamp)
    }

    /// Returns the binding for an event with this stamp.
    #[must_use]
    pub fn of_stamp(bus: Uid, event: EventId, stamp: &Stamp) -> Self {
        Self { bus, event, kind: RecordKind::Event, stamp_hash: stamp_hash(stamp) }
    }

    /// Returns the binding for what a delivery of this event stores in a queue.
    #[must_use]
    pub const fn for_input(self) -> Self {
        Self { kind: RecordKind::Input, ..self }
    }

    /// Returns the binding of a message body, or `None` if the row is malformed or from a newer build.
    #[must_use]
    pub fn of_message(message: &StoredMessage) -> Option<Self> {
        let kind = match message.body_kind()? {
            BodyKind::Event => RecordKind::Event,
            BodyKind::Input => RecordKind::Input,
            BodyKind::Sent => RecordKind::Message,
        };
        Some(Self { bus: message.bus(), event: message.event_id()?, kind, stamp_hash: message.stamp_hash()? })
    }

    /// Binds an access key's secret to its account, user and id, so that it cannot be moved to another row.
    #[must_use]
    pub fn of_access_key(account: AccountId, user: Uid, key: &str) -> Self {
        let event = EventId(id::hash("access key", &[&account.number().to_be_bytes(), key.as_bytes()]));
        Self { bus: user, event, kind: RecordKind::AccessKey, stamp_hash: [0; 16] }
    }

    /// Binds a connection's credentials to its account and name. A new connection has no uid yet.
    #[must_use]
    pub fn of_connection(account: AccountId, name: &str) -> Self {
        let event = EventId(id::hash("connection", &[&account.number().to_be_bytes(), name.as_bytes()]));
        Self { bus: Uid(0), event, kind: RecordKind::Credentials, stamp_hash: [0; 16] }
    }

    fn context(self, cluster: ClusterId) -> FrameContext {
        let Self { bus, event, kind, stamp_hash } = self;
        FrameContext { cluster, bus, event, kind, stamp_hash }
    }
}

/// A node's cipher, key provider and cache of data keys.
pub struct PayloadCrypto {
    sealer: FrameEncryptor,
    /// Only the data keys that the root key wraps. They need no check before use.
    keys: DataKeys,
    customer_keys: CustomerKeys,
    views: OnceLock<Arc<ViewStore>>,
    provider: Arc<dyn KeyProvider>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    spawn: Arc<dyn Spawn>,
}

impl PayloadCrypto {
    /// Creates an instance with an empty key cache.
    #[must_use]
    pub fn new(
        sealer: FrameEncryptor,
        provider: Arc<dyn KeyProvider>,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
        spawn: Arc<dyn Spawn>,
    ) -> Arc<Self> {
        let cache = KeyCache::new(Arc::clone(&clock), Arc::clone(&spawn));
        let customer_keys = CustomerKeys { stores: OnceLock::new(), cache, entropy: Arc::clone(&entropy) };
        let (keys, views) = (DataKeys::default(), OnceLock::new());
        Arc::new(Self { sealer, keys, customer_keys, views, provider, clock, entropy, spawn })
    }

    /// Supplies what exists only once the node runs. Until then, customer-managed keys are unavailable.
    pub fn connect(&self, views: Arc<ViewStore>, stores: Arc<dyn KeyStores>) {
        self.views.get_or_init(|| views);
        self.customer_keys.stores.get_or_init(|| stores);
    }

    /// Returns the access to customer-managed keys.
    #[must_use]
    pub const fn customer_keys(&self) -> &CustomerKeys {
        &self.customer_keys
    }

    /// Generates and wraps a data key, for a new bus or a key rotation.
    ///
    /// # Errors
    /// Fails if randomness or the key provider is unavailable.
    pub async fn generate_data_key(self: &Arc<Self>, cluster: ClusterId) -> Result<wire::DataKey, PayloadCryptoError> {
        let key = DataKey::generate(&*self.entropy).map_err(|error| PayloadCryptoError::Encrypt(error.to_string()))?;
        let key = Arc::new(key);
        let context = key_context(cluster, key.id());
        let (provider, held) = (Arc::clone(&self.provider), Arc::clone(&key));
        let wrapped = self.run_blocking(move || provider.wrap(&context, held.secret())).await;
        let wrapped = wrapped.map_err(|why| PayloadCryptoError::Key { key: key.id(), why })?;
        self.keys.cache(Arc::clone(&key), self.clock.boot());
        let key_id = Bytes::copy_from_slice(key.id().as_bytes());
        Ok(wire::DataKey { key_id, wrapped: Bytes::copy_from_slice(wrapped.as_bytes()) })
    }

    /// Clears the key cache. Keys are unwrapped again on their next use.
    pub fn clear_keys(&self) {
        self.keys.clear();
        self.customer_keys.cache.clear();
    }

    /// Fills `bytes` with cryptographically secure randomness.
    ///
    /// # Errors
    /// Fails if no randomness is available.
    pub fn fill_random(&self, bytes: &mut [u8]) -> Result<(), PayloadCryptoError> {
        self.entropy.fill(bytes).map_err(|error| PayloadCryptoError::Encrypt(error.to_string()))
    }

    /// Returns the unwrapped data key with this id.
    ///
    /// # Errors
    /// Fails if the key is unknown or cannot be unwrapped.
    pub async fn key(self: &Arc<Self>, view: &View, id: KeyId) -> Result<Arc<DataKey>, PayloadCryptoError> {
        if let Some(key) = self.keys.get(id) {
            return Ok(key);
        }
        self.unwrap_key(view, id).await
    }

    /// Returns the latest view, because the caller's may predate the disabling of a key. Waits briefly for the data
    /// key, which another node may have started to use first.
    async fn view_with(&self, id: KeyId) -> Option<Arc<View>> {
        let views = self.views.get()?;
        let is_known = || views.current().keys.data_key(id).is_some();
        if !is_known() {
            let mut changes = views.changes();
            let arrived = async { changes.wait_for(|_| is_known()).await.is_ok() };
            tokio::time::timeout(Duration::from_millis(VIEW_WAIT_LIMIT_MS), arrived).await.ok()?;
        }
        Some(views.current())
    }

    fn unwrap_key<'a>(
        self: &'a Arc<Self>,
        view: &'a View,
        id: KeyId,
    ) -> PortFuture<'a, Result<Arc<DataKey>, PayloadCryptoError>> {
        Box::pin(async move {
            let latest = self.view_with(id).await;
            let view = latest.as_deref().unwrap_or(view);
            let cluster = view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?.id;
            let unknown = || PayloadCryptoError::Key { key: id, why: "this node does not know it yet".to_owned() };
            let stored = view.keys.data_key(id).ok_or_else(unknown)?;
            if stored.wrapped_by.is_some() {
                return self.customer_keys.data_key(view, id).await;
            }
            let wrapped = WrappedKey::new(stored.wrapped.to_vec()).ok_or(PayloadCryptoError::NoKey)?;
            let context = key_context(cluster, id);
            let crypto = Arc::clone(self);
            let opened = self
                .run_blocking(move || crypto.keys.insert(&*crypto.provider, &context, &wrapped, crypto.clock.boot()));
            opened.await.map_err(|why| PayloadCryptoError::Key { key: id, why })
        })
    }

    /// Encrypts a payload with `key`, bound to its record.
    ///
    /// # Errors
    /// Fails if the key is unavailable or encryption fails. Nothing may be stored then.
    pub async fn encrypt(
        self: &Arc<Self>,
        view: &View,
        key: KeyId,
        binding: FrameBinding,
        payload: &Payload,
    ) -> Result<Bytes, PayloadCryptoError> {
        self.encrypt_for(view, (key, &[]), binding, payload).await
    }

    /// Encrypts a payload once, with a slot for `key` and then one for each of `more`.
    ///
    /// # Errors
    /// Fails like [`PayloadCrypto::encrypt`], if any of the keys is unavailable.
    pub async fn encrypt_for(
        self: &Arc<Self>,
        view: &View,
        (key, more): (KeyId, &[KeyId]),
        binding: FrameBinding,
        payload: &Payload,
    ) -> Result<Bytes, PayloadCryptoError> {
        let cluster = view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?.id;
        let first = [self.key(view, key).await?];
        let mut several = Vec::new();
        for id in more {
            several.push(self.key(view, *id).await?);
        }
        let keys = if more.is_empty() { &first[..] } else { &[&first[..], &several].concat() };
        let (encoding, context) = (encoding_for(view, binding.bus), binding.context(cluster));
        let sealed = self.sealer.encrypt_as(encoding, &codec::encode(payload), &context, keys);
        sealed.map_err(|error| PayloadCryptoError::Encrypt(error.to_string()))
    }

    /// Encrypts raw bytes with `key`, bound to their record.
    ///
    /// # Errors
    /// Fails like [`PayloadCrypto::encrypt`].
    pub async fn encrypt_bytes(
        self: &Arc<Self>,
        view: &View,
        key: KeyId,
        binding: FrameBinding,
        bytes: &[u8],
    ) -> Result<Bytes, PayloadCryptoError> {
        let cluster = view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?.id;
        let key = self.key(view, key).await?;
        let sealed = self.sealer.encrypt(bytes, &binding.context(cluster), &[key]);
        sealed.map_err(|error| PayloadCryptoError::Encrypt(error.to_string()))
    }

    /// Encrypts raw bytes with a data key that `key` has just wrapped, and that no view has yet.
    pub(crate) async fn encrypt_with_new_key(
        &self,
        cluster: ClusterId,
        (key, wrapped): (&EncryptionKey, &wire::DataKey),
        binding: FrameBinding,
        bytes: &[u8],
    ) -> Result<Bytes, PayloadCryptoError> {
        let data_key = Arc::new(self.customer_keys.unwrap_new(cluster, key, wrapped).await?);
        let sealed = self.sealer.encrypt(bytes, &binding.context(cluster), &[data_key]);
        sealed.map_err(|error| PayloadCryptoError::Encrypt(error.to_string()))
    }

    /// Decrypts a frame and decodes its payload.
    ///
    /// # Errors
    /// Fails if the frame cannot be decrypted or decoded. See [`PayloadCryptoError::is_final`].
    pub async fn decrypt(
        self: &Arc<Self>,
        view: &View,
        binding: FrameBinding,
        sealed: &[u8],
    ) -> Result<Payload, PayloadCryptoError> {
        let (bytes, has_customer_key) = self.open(view, binding, sealed).await?;
        let mut payload: Payload = codec::decode(&bytes)?;
        // Every way to another bus or key leads through here, so the mark follows the event.
        payload.had_customer_key |= has_customer_key && view.has(Feature::AutomaticLogGroups);
        Ok(payload)
    }

    /// Decrypts a frame of raw bytes with its first slot, so that an archive's key never stands in for the bus's.
    ///
    /// # Errors
    /// Fails like [`PayloadCrypto::decrypt`].
    pub async fn decrypt_bytes(
        self: &Arc<Self>,
        view: &View,
        binding: FrameBinding,
        sealed: &[u8],
    ) -> Result<Bytes, PayloadCryptoError> {
        Ok(self.open(view, binding, sealed).await?.0)
    }

    /// Also returns whether a customer-managed key protects the frame.
    async fn open(
        self: &Arc<Self>,
        view: &View,
        binding: FrameBinding,
        sealed: &[u8],
    ) -> Result<(Bytes, bool), PayloadCryptoError> {
        let cluster = view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?.id;
        let (context, mut has_customer_key) = (binding.context(cluster), false);
        let cached = {
            let first = OnceCell::new();
            frame::decrypt(
                sealed,
                &context,
                |id| if *first.get_or_init(|| id) == id { self.keys.get(id) } else { None },
            )
        };
        let mut opened = match cached {
            Err(DecryptError::KeyUnavailable { key }) => {
                let found = self.key(view, key).await?;
                // The key can be newer than `view`. Only those that the root key wraps are in `self.keys`.
                has_customer_key =
                    view.keys.data_key(key).map_or_else(|| self.keys.get(key).is_none(), |it| it.wrapped_by.is_some());
                frame::decrypt(sealed, &context, |id| (id == key).then(|| Arc::clone(&found)))?
            }
            other => other?,
        };
        Ok((Bytes::from(std::mem::take(&mut *opened)), has_customer_key))
    }

    /// Runs blocking work on another thread.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, bascule_keyring::error::Error> + Send + 'static,
    ) -> Result<T, String> {
        let (send, done) = oneshot::channel();
        self.spawn.block(TaskKind::Call, Box::new(move || drop(send.send(work()))));
        match done.await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("the key provider's thread exited unexpectedly".to_owned()),
        }
    }
}

/// Only a bus can refuse compression, so the payloads of other owners are never compressed.
fn encoding_for(view: &View, owner: Uid) -> Encoding {
    match view.bus_by_uid(owner) {
        _ if !view.has(Feature::SharedBodies) => Encoding::Compatible,
        Some(bus) if !bus.store_uncompressed => Encoding::Compressed,
        _ => Encoding::Uncompressed,
    }
}

/// The owner is zero because data keys are wrapped before their bus has a uid. The random key id binds the wrapped key,
/// and each frame's associated data binds the bus.
#[must_use]
pub fn key_context(cluster: ClusterId, key: KeyId) -> KeyContext {
    KeyContext { cluster, owner: Uid(0), key, purpose: KeyPurpose::Data }
}
