//! The key provider trait, which wraps keys and binds them to a context.
//!
//! In: a secret and its owner; or a wrapped key, from control state or the local `keys` file.
//! Out: wrapped bytes that are useless without the provider's key, or the unwrapped secret.
//! Never: falls back to another key, or accepts a wrapped key for another owner or purpose.

use bascule_model::id::ClusterId;
use bascule_model::uid::Uid;

use crate::error::Error;
use crate::limits::WRAPPED_LIMIT_BYTES;
use crate::secret::{KeyId, Secret};

pub mod local;

/// The purpose of a key. The numbers are stored, so never reuse or change them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum KeyPurpose {
    /// Wrapping the content keys of a bus's or archive's frames.
    Data = 1,
    /// Encrypting data on disk.
    AtRest = 2,
    /// MACs of names, ordering keys and tokens.
    Index = 3,
    /// MACs of receipt handles and page tokens.
    Handle = 4,
    /// Encrypting one backup file.
    Backup = 16,
    /// Signing role tokens.
    RoleToken = 17,
    /// Encrypting a node's key files.
    Seal = 18,
}

/// The owner and purpose of a key. Unwrapping with any other context fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyContext {
    /// The cluster.
    pub cluster: ClusterId,
    /// The bus or archive; zero for keys of the whole cluster.
    pub owner: Uid,
    /// The key's id.
    pub key: KeyId,
    /// Its purpose.
    pub purpose: KeyPurpose,
}

impl KeyContext {
    /// Encodes all fields at a fixed width so that the encoding is unambiguous.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = b"bascule wrapped key".to_vec();
        bytes.push(self.purpose as u8);
        bytes.extend_from_slice(&self.cluster.0);
        bytes.extend_from_slice(&self.owner.0.to_be_bytes());
        bytes.extend_from_slice(self.key.as_bytes());
        bytes
    }
}

/// A key encrypted by a provider. It is not secret and has at most 8 KiB.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappedKey(Vec<u8>);

impl WrappedKey {
    /// Takes stored bytes, or returns `None` if they exceed 8 KiB.
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Option<Self> {
        (bytes.len() <= WRAPPED_LIMIT_BYTES).then_some(Self(bytes))
    }

    /// The bytes to store.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Wraps and unwraps keys. Calls may block, so run them through `Spawn::block`.
pub trait KeyProvider: Send + Sync {
    /// Returns the provider's name, as used in errors and configuration.
    fn name(&self) -> &'static str;

    /// Wraps `secret`, bound to `context`.
    ///
    /// # Errors
    /// Fails with [`Error::ProviderUnavailable`] or [`Error::Entropy`].
    fn wrap(&self, context: &KeyContext, secret: &Secret) -> Result<WrappedKey, Error>;

    /// Unwraps the output of [`KeyProvider::wrap`] for the same `context`.
    ///
    /// # Errors
    /// Fails permanently with [`Error::WrongWrap`], or recoverably with [`Error::OtherProviderKey`],
    /// [`Error::ProviderUnavailable`] or an unknown format.
    fn unwrap(&self, context: &KeyContext, wrapped: &WrappedKey) -> Result<Secret, Error>;
}
