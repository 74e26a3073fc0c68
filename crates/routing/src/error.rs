//! Errors from publishing events and from encrypting or decrypting payloads.

use bascule_authz::permit::NoBus;
use bascule_keyring::error::DecryptError;
use bascule_keyring::secret::KeyId;
use bascule_model::event::EntryRefusal;
use bascule_model::fault::Fault;
use bascule_model::uid::ControlIndex;
use bascule_statemachine::codec::CodecError;
use bascule_statemachine::ports::disk_space::DiskShortage;
use bascule_view::keys::{KeyError, KeyProblem};

use crate::quotas::Exceeded;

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
    /// A policy denies one of Bascule's own events. Nothing was written.
    #[error("{0}")]
    Denied(String),
    /// The client token is known with other content.
    #[error("ClientToken was used for other content within the last {0} seconds; give each event its own token")]
    TokenReused(u64),
    /// An earlier entry of the call with the same ordering key failed. Nothing was written.
    #[error("not stored, because entries[{position}] has the same ordering key and failed; send it after that one")]
    PredecessorFailed {
        /// That entry's position in the request.
        position: u64,
        /// Whether a repeat of that entry may succeed.
        is_temporary: bool,
    },
    /// The entry has this field, but the cluster has not been upgraded for it.
    #[error("{0} needs feature level 3; upgrade all nodes, and run `bascule cluster upgrade finish`")]
    NeedsUpgrade(&'static str),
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
    /// A key that the entry needs cannot be used. Nothing was written.
    #[error(transparent)]
    Key(KeyError),
    /// The write queue is full, or does not move. Nothing was written.
    #[error(
        "not stored: earlier events are still waiting to be written, because of the load or a slow disk; try again"
    )]
    Busy,
    /// The disks of too many nodes are nearly full. Nothing was written.
    #[error(
        "new events are rejected: {0}. Free some disk space on that node, redrive or purge dead letters and queued \
         messages, or try again later; deliveries, deletes and reads continue"
    )]
    StorageFull(DiskShortage),
    /// An account or archive has reached a limit. Nothing was written.
    #[error(transparent)]
    Quota(#[from] Exceeded),
    /// No shard group has a reachable leader. Nothing was written.
    #[error("not stored: no shard group for it has a reachable leader; try again once a majority of the nodes is up")]
    NoLeader,
    /// The write was proposed but not confirmed.
    #[error("the write was not confirmed: the event may be stored, so sending it again may duplicate it")]
    Unknown,
    /// An internal error. Nothing was written.
    #[error("the event could not be encrypted or stored: {0}")]
    Internal(String),
}

impl EntryError {
    /// Whether nothing was written, and clients send the entry again by themselves.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Busy | Self::NoLeader | Self::StorageFull(_) => true,
            Self::Key(error) => error.problem == KeyProblem::Unavailable,
            Self::Quota(exceeded) => {
                matches!(exceeded, Exceeded::DeduplicationIds | Exceeded::DiskShare(_) | Exceeded::EventsPerSecond(..))
            }
            Self::PredecessorFailed { is_temporary, .. } => *is_temporary,
            _ => false,
        }
    }
}

/// Why encryption or decryption failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PayloadCryptoError {
    /// The frame could not be decrypted or authenticated.
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
    /// The customer-managed key cannot be used.
    #[error(transparent)]
    CustomerKey(#[from] KeyError),
    /// The root key cannot wrap or unwrap the data key now.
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
    /// Whether the failure is permanent, because the frame failed authentication or its key was destroyed.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Decrypt(DecryptError::Unauthentic)
                | Self::CustomerKey(KeyError { problem: KeyProblem::Destroyed, .. })
        )
    }

    /// Returns the error as callers may see it, if a key is its cause.
    #[must_use]
    pub fn key_error(&self) -> Option<KeyError> {
        match self {
            Self::CustomerKey(error) => Some(error.clone()),
            Self::Key { key, .. } => {
                let message = format!("data key `{key}` is currently unavailable");
                Some(KeyError { key: key.to_string(), problem: KeyProblem::Unavailable, message })
            }
            Self::Decrypt(_) | Self::NoKey | Self::Encrypt(_) | Self::Payload(_) => None,
        }
    }
}

impl From<NoBus> for EntryError {
    fn from(NoBus(bus): NoBus) -> Self {
        Self::NoBus(bus)
    }
}

impl From<PayloadCryptoError> for EntryError {
    fn from(error: PayloadCryptoError) -> Self {
        error.key_error().map_or_else(|| Self::Internal(error.to_string()), Self::Key)
    }
}
