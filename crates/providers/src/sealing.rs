//! Creates and unwraps the keys of sealed files, with an external provider, a supplied secret or the recovery key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bascule_keyring::key_store::StoreFuture;
use bascule_keyring::provider::local::LocalProvider;
use bascule_keyring::provider::{KeyProvider, WrappedKey};
use bascule_keyring::recovery::{RecoveryKey, RecoveryPublicKey};
use bascule_keyring::seal::{SealHeader, SealKey, key_context};
use bascule_keyring::secret::{KeyId, Secret};
use bascule_keyring::signature::constant_time_eq;

use crate::backend::{Backend, unavailable};
use crate::config::{KindConfig, ProviderConfig};
use crate::env::ProviderEnv;
use crate::limits::CALL_LIMIT_MS;
use crate::registry::open_backend;

/// What wraps the key of a node's files.
#[derive(Debug, Clone)]
pub enum Wrapper {
    /// The external provider with this name.
    Provider(String),
    /// A supplied secret.
    Secret(Arc<LocalProvider>),
}

/// Why a key is not available.
#[derive(Debug)]
pub enum SealError {
    /// The provider is down or refuses. That can change without a restart, for example with a new token.
    Provider(String),
    /// The node's settings or files must be changed.
    Final(String),
}

/// Everything that can unwrap a key. Keep it between attempts: it remembers a rejected PIN, and a key that it created.
pub struct Sealer {
    /// The supplied secrets.
    pub secrets: Vec<Arc<LocalProvider>>,
    /// The private half of the recovery key, if the operator has given it.
    pub recovery: Option<RecoveryKey>,
    configured: Vec<ProviderConfig>,
    /// When the CA file or module of each provider was modified.
    modified: BTreeMap<String, SystemTime>,
    backends: BTreeMap<String, Arc<dyn Backend>>,
    /// The id of the key that [`Self::create`] makes, and the provider's key for it.
    new_id: Option<KeyId>,
    new_wrapping_key: Option<String>,
    env: ProviderEnv,
}

impl Wrapper {
    /// Whether it has wrapped the key in `header`.
    #[must_use]
    pub fn wraps(&self, header: &SealHeader) -> bool {
        match self {
            Self::Provider(name) => header.provider == *name,
            Self::Secret(secret) => header.provider.is_empty() && header.wrapping_key == secret.id(),
        }
    }
}

impl Sealer {
    /// Contacts no provider.
    #[must_use]
    pub fn new(configured: Vec<ProviderConfig>, env: ProviderEnv) -> Self {
        let (secrets, backends) = (Vec::new(), BTreeMap::new());
        let modified_of =
            |it: &ProviderConfig| Some((it.name.clone(), it.file_read_once()?.metadata().ok()?.modified().ok()?));
        let modified = configured.iter().filter_map(modified_of).collect();
        Self { secrets, recovery: None, configured, modified, backends, new_id: None, new_wrapping_key: None, env }
    }

    /// Takes over the providers whose settings have not changed, which remember the credentials that were rejected.
    pub fn take_over(&mut self, earlier: &Self) {
        for (name, backend) in &earlier.backends {
            if self.settings_of(name) == earlier.settings_of(name) {
                self.backends.insert(name.clone(), Arc::clone(backend));
            }
        }
    }

    fn settings_of(&self, name: &str) -> (Option<&KindConfig>, Option<&SystemTime>) {
        (self.configured.iter().find(|it| it.name == name).map(|it| &it.kind), self.modified.get(name))
    }

    /// Ends the logins at the providers. The next call must log in again, as a starting node does.
    pub async fn log_out(&self) {
        for backend in self.backends.values() {
            let _ = tokio::time::timeout(Duration::from_millis(CALL_LIMIT_MS), backend.log_out()).await;
        }
    }

    /// Wraps `key` under the newest version of its provider's key. Returns `None` if it has that version already.
    ///
    /// This needs no older version, so it also rescues a key whose version was retired.
    ///
    /// # Errors
    /// Fails if the provider does.
    pub async fn rewrap(&mut self, key: &SealKey) -> Result<Option<SealKey>, SealError> {
        let SealHeader { id, provider, wrapping_key, wrapped, .. } = &key.header;
        if provider.is_empty() {
            return Ok(None);
        }
        let backend = self.backend(provider)?;
        if !call(provider, backend.has_newer_version(wrapping_key, wrapped)).await? {
            return Ok(None);
        }
        let wrapped = wrap_and_verify(provider, &*backend, wrapping_key, *id, &key.secret).await?;
        let header = SealHeader { wrapped, ..key.header.clone() };
        Ok(Some(SealKey { header, secret: Secret::new(*key.secret.expose()) }))
    }

    /// Generates a key and wraps it. A provider gets a new key of its own for that.
    ///
    /// # Errors
    /// Fails unless the wrapper can also unwrap the key, which needs another permission.
    pub async fn create(&mut self, wrapper: &Wrapper, recovery: &RecoveryPublicKey) -> Result<SealKey, SealError> {
        let entropy = Arc::clone(&self.env.entropy);
        let id = *self.new_id.get_or_insert(KeyId::generate(&*entropy).map_err(failed)?);
        let (context, secret) = (key_context(id), Secret::generate(&*entropy).map_err(failed)?);
        let (provider, wrapping_key, wrapped) = match wrapper {
            Wrapper::Secret(key) => (String::new(), key.id(), key.wrap(&context, &secret).map_err(failed)?),
            Wrapper::Provider(name) => {
                let backend = self.backend(name)?;
                let key = match self.new_wrapping_key.take() {
                    Some(key) => key,
                    None => call(name, backend.create(&format!("bascule-seal-{id}"))).await?,
                };
                let key = self.new_wrapping_key.insert(key);
                let wrapped = wrap_and_verify(name, &*backend, key, id, &secret).await?;
                (name.clone(), key.clone(), wrapped)
            }
        };
        let for_recovery = recovery.encrypt(&context.encode(), secret.expose(), &*entropy).map_err(failed)?;
        Ok(SealKey { header: SealHeader { id, provider, wrapping_key, wrapped, for_recovery }, secret })
    }

    /// Unwraps the key in `header`.
    ///
    /// # Errors
    /// Fails if its provider does, or if the node has nothing that unwraps it.
    pub async fn open(&mut self, header: SealHeader) -> Result<SealKey, SealError> {
        let context = key_context(header.id);
        let recovered = self.recovery.as_ref().and_then(|key| key.decrypt(&context.encode(), &header.for_recovery));
        let secret = match recovered.and_then(|bytes| Secret::from_slice(&bytes)) {
            Some(secret) => secret,
            None => self.unwrap(&header).await?,
        };
        Ok(SealKey { header, secret })
    }

    /// Whether a key that [`Self::open`] has returned can also be had without the recovery key.
    pub async fn has_wrapper_of(&mut self, key: &SealKey) -> bool {
        self.recovery.is_none() || self.unwrap(&key.header).await.is_ok()
    }

    async fn unwrap(&mut self, header: &SealHeader) -> Result<Secret, SealError> {
        let context = key_context(header.id);
        if header.provider.is_empty() {
            let missing = "that secret is neither in `seal.secret_file` nor in `seal.previous_secret_file`";
            let key = self.secrets.iter().find(|key| key.id() == header.wrapping_key).ok_or_else(|| failed(missing))?;
            return key.unwrap(&context, &header.wrapped).map_err(failed);
        }
        let backend = self.backend(&header.provider)?;
        call(&header.provider, backend.unwrap(&header.wrapping_key, &context, &header.wrapped)).await
    }

    fn backend(&mut self, name: &str) -> Result<Arc<dyn Backend>, SealError> {
        if let Some(backend) = self.backends.get(name) {
            return Ok(Arc::clone(backend));
        }
        let config = self.configured.iter().find(|config| config.name == name);
        let config = config.ok_or_else(|| failed(format!("`keys.providers` has no provider `{name}`")))?;
        let backend = open_backend(name, config.kind.clone(), &self.env).map_err(failed)?;
        Ok(Arc::clone(self.backends.entry(name.to_owned()).or_insert(backend)))
    }
}

async fn wrap_and_verify(
    provider: &str,
    backend: &dyn Backend,
    wrapping_key: &str,
    id: KeyId,
    secret: &Secret,
) -> Result<WrappedKey, SealError> {
    let context = key_context(id);
    let wrapped = call(provider, backend.wrap(wrapping_key, &context, secret)).await?;
    let again = call(provider, backend.unwrap(wrapping_key, &context, &wrapped)).await?;
    if !constant_time_eq(again.expose(), secret.expose()) {
        return Err(failed(format!("key provider `{provider}` returns another key than it was given")));
    }
    Ok(wrapped)
}

async fn call<T>(provider: &str, work: StoreFuture<'_, T>) -> Result<T, SealError> {
    let result = tokio::time::timeout(Duration::from_millis(CALL_LIMIT_MS), work).await;
    let result = result.unwrap_or_else(|_| Err(unavailable("it did not respond in time")));
    result.map_err(|why| SealError::Provider(format!("key provider `{provider}`: {why}")))
}

fn failed(why: impl ToString) -> SealError {
    SealError::Final(why.to_string())
}
