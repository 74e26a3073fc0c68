//! Creates signing keys at external providers, and signs with them.
//!
//! These keys are the cluster's, so a provider's `accounts` do not apply. Bascule never deletes one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use bascule_keyring::key_store::{StoreError, StoreFuture};
use bascule_keyring::secret::KeyId;
use bascule_keyring::signer::{ExternalKey, KeyUse, MODULUS_BYTES, POINT_BYTES, PROBE, ecdsa_from_der};
use bascule_keyring::token_key::{Algorithm, RSA_EXPONENT};
use bascule_model::time::BootMillis;

use crate::backend::{Backend, malformed_response, refused, unavailable};
use crate::config::ProviderConfig;
use crate::env::ProviderEnv;
use crate::limits::{CALL_LIMIT_MS, IDENTIFIER_LIMIT_BYTES, SIGNER_PAUSE_MS};
use crate::registry::open_backend;

/// What each kind of provider implements. `key` is a value that `create_signing_key` returned.
pub(crate) trait Signing: Send + Sync {
    /// Creates a key labelled `label`, and returns the provider's identifier for it.
    fn create_signing_key<'a>(&'a self, label: &'a str, algorithm: Algorithm) -> StoreFuture<'a, String>;
    /// Returns the point or the modulus.
    fn public_key<'a>(&'a self, key: &'a str, algorithm: Algorithm) -> StoreFuture<'a, Vec<u8>>;
    /// Returns a signature in the form of RFC 7518.
    fn sign<'a>(&'a self, key: &'a str, algorithm: Algorithm, message: &'a [u8]) -> StoreFuture<'a, Vec<u8>>;
}

/// One provider, as a signer.
pub struct Signer {
    name: String,
    backend: Arc<dyn Backend>,
    /// Keys that were created but have not signed yet. Without them, each retry would leave another key to pay for.
    unproven: Mutex<Vec<(KeyUse, String)>>,
    /// When it was last unavailable, and why.
    outage: Mutex<Option<(BootMillis, StoreError)>>,
    env: ProviderEnv,
}

impl Signer {
    /// Contacts nothing.
    ///
    /// # Errors
    /// Fails if the provider's CA file, module or source of credentials is missing or invalid.
    pub fn open(config: ProviderConfig, env: &ProviderEnv) -> Result<Self, String> {
        let backend = open_backend(&config.name, config.kind, env)?;
        Ok(Self { name: config.name, backend, unproven: Mutex::default(), outage: Mutex::default(), env: env.clone() })
    }

    /// Creates a key, and proves that it signs.
    ///
    /// # Errors
    /// Fails if the provider does. The next call then continues with the same key.
    pub async fn create(&self, purpose: KeyUse) -> Result<ExternalKey, StoreError> {
        let (word, algorithm) = match purpose {
            KeyUse::Authority => ("ca", Algorithm::Es256),
            KeyUse::RoleTokens(algorithm) => ("token", algorithm),
        };
        let unproven = self.unproven.lock().extract_if(.., |(kept, _)| *kept == purpose).next();
        let identifier = match unproven {
            Some((_, identifier)) => identifier,
            None => {
                // A label that can be guessed would let someone put a key of their own there first.
                let id = KeyId::generate(&*self.env.entropy).map_err(unavailable)?;
                let label = format!("bascule-signer-{word}-{id}");
                self.call(self.signing()?.create_signing_key(&label, algorithm)).await?
            }
        };
        let proven = self.prove(&identifier, algorithm).await;
        match &proven {
            Ok(_) => tracing::info!(signer = self.name, key = identifier, "created a signing key"),
            Err(_) => self.unproven.lock().push((purpose, identifier)),
        }
        proven
    }

    async fn prove(&self, identifier: &str, algorithm: Algorithm) -> Result<ExternalKey, StoreError> {
        if identifier.len() > IDENTIFIER_LIMIT_BYTES || identifier.contains(char::is_control) {
            return Err(self.named(malformed_response()));
        }
        let public = self.call(self.signing()?.public_key(identifier, algorithm)).await?;
        let key = ExternalKey { provider: self.name.clone(), identifier: identifier.to_owned(), public };
        self.sign(&key, PROBE).await?;
        Ok(key)
    }

    /// Returns a signature in the form of RFC 7518.
    ///
    /// # Errors
    /// Fails if the provider does, or if it signs with another key, as after the key was replaced there.
    pub async fn sign(&self, key: &ExternalKey, message: &[u8]) -> Result<Vec<u8>, StoreError> {
        let signature = self.call(self.signing()?.sign(&key.identifier, key.algorithm(), message)).await?;
        if !key.verifies(message, &signature) {
            return Err(self.named(refused("its signature does not match the public key; the key was replaced there")));
        }
        Ok(signature)
    }

    fn signing(&self) -> Result<&dyn Signing, StoreError> {
        self.backend.signing().ok_or_else(|| self.named(refused("this kind of provider cannot sign")))
    }

    async fn call<T>(&self, work: StoreFuture<'_, T>) -> Result<T, StoreError> {
        let outage = self.outage.lock().clone();
        if let Some((_, error)) = outage.filter(|(at, _)| self.env.clock.boot().since(*at) < SIGNER_PAUSE_MS) {
            return Err(error);
        }
        let result = tokio::time::timeout(Duration::from_millis(CALL_LIMIT_MS), work).await;
        let result = result.unwrap_or_else(|_| Err(unavailable("it did not respond in time")));
        let result = result.map_err(|error| self.named(error));
        if let Err(error @ StoreError::Unavailable(_)) = &result {
            *self.outage.lock() = Some((self.env.clock.boot(), error.clone()));
        }
        result
    }

    fn named(&self, error: StoreError) -> StoreError {
        match error {
            StoreError::Refused(why) => refused(format!("signer `{}` refused: {why}", self.name)),
            why => unavailable(format!("signer `{}` is unavailable: {why}", self.name)),
        }
    }
}

/// Takes the point or modulus from the end of a DER-encoded public key. The first signature shows whether it is one.
pub(crate) fn public_part(der: &[u8], algorithm: Algorithm) -> Result<Vec<u8>, StoreError> {
    let part = match algorithm {
        Algorithm::Es256 => der.last_chunk::<POINT_BYTES>().map(|point| point.to_vec()),
        Algorithm::Rs256 => {
            let before_exponent = der.strip_suffix(&RSA_EXPONENT).and_then(|rest| rest.strip_suffix(&[2, 3]));
            before_exponent.and_then(<[u8]>::last_chunk::<MODULUS_BYTES>).map(|modulus| modulus.to_vec())
        }
    };
    part.ok_or_else(malformed_response)
}

/// Converts a signature from the form that X.509 uses.
pub(crate) fn from_x509(signature: Vec<u8>, algorithm: Algorithm) -> Result<Vec<u8>, StoreError> {
    match algorithm {
        Algorithm::Es256 => ecdsa_from_der(&signature).ok_or_else(malformed_response),
        Algorithm::Rs256 => Ok(signature),
    }
}
