//! Errors from publishing events and from encrypting or decrypting payloads.

use bascule_keyring::error::DecryptError;
use bascule_keyring::secret::KeyId;
use bascule_model::event::EntryRefusal;
use bascule_model::fault::Fault;
use bascule_model::uid::ControlIndex;
use bascule_statemachine::codec::CodecError;
use bascule_statemachine::ports::disk_space::DiskShortage;

/// An error that fails a whole PutEvents call. Nothing was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is invalid.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The view has not reached the index that the caller asked for.
    #[error("this node is at control index `{view}` and has not reached `{asked}` yet; try again")]
    Stale {
        /// The view's index.
        view: ControlIndex,
        /// The requested index.
        asked: ControlIndex,
    },
    /// There is no cluster yet.
    #[error("the cluster is not initialized")]
    NotInitialised,
}

/// Why one entry was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The entry is invalid.
    #[error(transparent)]
    Refused(#[from] EntryRefusal),
    /// There is no such bus.
    #[error("event bus `{0}` does not exist")]
    NoBus(String),
    /// Matching the event against a rule would exceed the work limit.
    #[error("the event has too many repeated keys and nested arrays to be matched against a rule")]
    TooManyCombinations,
    /// The event matches more rules and queues than a match stamp can hold.
    #[error("the event matches {count} rules and queues; the limit is {limit}")]
    TooManyMatches {
        /// The number of matches.
        count: usize,
        /// The maximum number of matches.
        limit: usize,
    },
    /// The bus's key cannot be used now. Nothing was written.
    #[error("data key `{0}` is currently unavailable")]
    Key(KeyId),
    /// The write queue is full. Nothing was written.
    #[error("not stored: too many events are waiting to be written; try again")]
    Busy,
    /// The disks of too many nodes are nearly full. Nothing was written.
    #[error(
        "new events are rejected: {0}. Free some disk space on that node, or try again later; deliveries, \
         deletes and reads continue"
    )]
    StorageFull(DiskShortage),
    /// No shard group has a reachable leader. Nothing was written.
    #[error("not stored: no shard group has a reachable leader; try again once a majority of the nodes is up")]
    NoLeader,
    /// The write was proposed but not confirmed.
    #[error("the write was not confirmed: the event may be stored, so sending it again may duplicate it")]
    Unknown,
    /// An internal error. Nothing was written.
    #[error("the event could not be encrypted or stored: {0}")]
    Internal(String),
}

/// Why encryption or decryption failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PayloadCryptoError {
    /// The frame could not be decrypted or authenticated.
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
    /// The data key is currently unavailable.
    #[error("data key `{key}` is currently unavailable: {why}")]
    Key {
        /// The key's id.
        key: KeyId,
        /// The key provider's error, without secrets.
        why: String,
    },
    /// The view has no such key, or no cluster.
    #[error("the required data key is not known to this node")]
    NoKey,
    /// Encryption failed.
    #[error("cannot encrypt the payload: {0}")]
    Encrypt(String),
    /// The frame is authentic, but its content was written by a newer build.
    #[error("the payload cannot be read: {0}")]
    Payload(#[from] CodecError),
}

impl PayloadCryptoError {
    /// Whether the failure is permanent, because the frame failed authentication.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Decrypt(DecryptError::Unauthentic))
    }
}
