//! Ports for keys that are kept outside the replicated state, so that no log, snapshot or backup contains them.

use std::sync::Arc;

use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;

use crate::provider::{KeyContext, WrappedKey};
use crate::secret::{KeyId, Secret};

/// The name of the provider that every cluster has. It keeps keys in files on the nodes.
pub const LOCAL_PROVIDER: &str = "local";

/// Bytes that are zeroed on drop. Never log them.
pub type SecretBytes = zeroize::Zeroizing<Vec<u8>>;

/// The result of a call to a key provider. Every call has a timeout.
pub type StoreFuture<'a, T> = PortFuture<'a, Result<T, StoreError>>;

/// Why a call to a key provider failed. The text has no secrets or addresses, so the key's owner may see it.
///
/// None of these proves that a key is permanently lost: an operator may yet repair the provider or its settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The provider does not exist on this node, or the account may not use it.
    #[error("{0}")]
    NotConfigured(String),
    /// The provider is down, slow or overloaded. Cached data keys may be used until they expire.
    #[error("{0}")]
    Unavailable(String),
    /// The provider refused: the key is disabled or deleted, access is denied, or the wrapped key does not match.
    #[error("{0}")]
    Refused(String),
}

/// The progress of destroying a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destruction {
    /// The key can no longer be used.
    Done,
    /// The provider does not know the key. It was deleted without a marker, or the settings point to the wrong place.
    NotFound,
    /// These nodes have not confirmed that they erased their copy. Call again later.
    Unconfirmed(Vec<NodeId>),
}

/// A provider of customer-managed keys, as seen by one account.
pub trait KeyStore: Send + Sync {
    /// Creates a key and returns its reference, which is not secret. `id` must be new and random.
    fn create(&self, id: KeyId) -> StoreFuture<'_, String>;

    /// Wraps `secret`, bound to `context`.
    fn wrap<'a>(
        &'a self,
        reference: &'a str,
        context: &'a KeyContext,
        secret: &'a Secret,
    ) -> StoreFuture<'a, WrappedKey>;

    /// Unwraps the output of [`KeyStore::wrap`] for the same key and context.
    fn unwrap<'a>(
        &'a self,
        reference: &'a str,
        context: &'a KeyContext,
        wrapped: &'a WrappedKey,
    ) -> StoreFuture<'a, Secret>;

    /// Destroys a key. It may leave a marker at the provider, so that a repeated call from any node also returns
    /// [`Destruction::Done`].
    fn destroy<'a>(&'a self, reference: &'a str) -> StoreFuture<'a, Destruction>;

    /// Removes that marker, if there is one. Call it only after the destruction is recorded.
    fn remove_marker<'a>(&'a self, reference: &'a str) -> StoreFuture<'a, ()>;
}

/// The providers that the operator has configured.
pub trait KeyStores: Send + Sync {
    /// Returns a provider that reaches only the keys of `account`. It does no I/O.
    ///
    /// # Errors
    /// Fails with [`StoreError::NotConfigured`], which lists the providers that the account may use.
    fn get(&self, provider: &str, account: u64) -> Result<Arc<dyn KeyStore>, StoreError>;
}

/// Small secret files that every member keeps outside its data folder.
///
/// A name has 1 to 100 lowercase letters, digits and hyphens. It must be unique, because a file never changes, and the
/// name of a destroyed file cannot be used again. A file has 1 to 16,384 bytes.
pub trait KeyFiles: Send + Sync {
    /// Returns once a majority of the members has synced the file. The others fetch it later.
    fn put<'a>(&'a self, name: &'a str, content: &'a [u8]) -> StoreFuture<'a, ()>;

    /// Reads the file, after fetching it from another member if necessary.
    fn get<'a>(&'a self, name: &'a str) -> StoreFuture<'a, SecretBytes>;

    /// Returns the members that do not confirm that they have the file.
    fn missing_on<'a>(&'a self, name: &'a str) -> StoreFuture<'a, Vec<NodeId>>;

    /// Erases the file on every member. The call can be repeated.
    fn destroy<'a>(&'a self, name: &'a str) -> StoreFuture<'a, Destruction>;
}
