//! Wire format of customer-managed keys and of the commands for keys. Since feature level 1.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

use super::credentials::Reencrypted;
use super::{Bus, Connection, DataKey, PutResource, Queue, UpdateBus, UpdateConnection, UpdateQueue};

/// The resource kind of customer-managed keys.
pub const KIND: &str = "key";
/// The owner of the data key that belongs to the cluster itself. No resource has this uid.
pub const CLUSTER_OWNER: u64 = 0;

/// Whether a customer-managed key can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum KeyState {
    /// It cannot be used until it is enabled. An unknown state reads as this one.
    Disabled = 0,
    /// It can be used.
    Enabled = 1,
    /// It is disabled and has a deletion time.
    PendingDeletion = 2,
    /// It can never be used again, but copies may still exist.
    Destroying = 3,
    /// Its provider has destroyed all versions.
    Destroyed = 4,
}

impl KeyState {
    /// Completes the sentence "the key is …".
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Enabled => "enabled",
            Self::PendingDeletion => "pending deletion",
            Self::Destroying => "being destroyed",
            Self::Destroyed => "destroyed",
        }
    }

    /// Whether the key can never be used again.
    #[must_use]
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Destroying | Self::Destroyed)
    }
}

/// The spec of a resource of kind [`KIND`]. It has no key material.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeySpec {
    /// Free text.
    #[prost(string, tag = "1")]
    pub description: String,
    /// The provider's name.
    #[prost(string, tag = "2")]
    pub provider: String,
    /// The provider's reference for each version, oldest first.
    #[prost(string, repeated, tag = "3")]
    pub versions: Vec<String>,
    /// How long a node may cache its data keys.
    #[prost(uint32, tag = "4")]
    pub cache_s: u32,
    /// Its state.
    #[prost(enumeration = "KeyState", tag = "5")]
    pub state: i32,
    /// When it was last rotated, or zero.
    #[prost(uint64, tag = "6")]
    pub rotated_ms: u64,
    /// When its destruction starts or started, or zero.
    #[prost(uint64, tag = "7")]
    pub deletion_ms: u64,
    /// What its destruction waits for.
    #[prost(message, optional, tag = "8")]
    pub progress: Option<DestructionProgress>,
    /// Whether a version that the provider does not know counts as destroyed.
    #[prost(bool, tag = "9")]
    pub accept_missing: bool,
    /// The days between automatic rotations, or zero.
    #[prost(uint32, tag = "10")]
    pub rotation_days: u32,
    /// When the next automatic rotation is due, or zero.
    #[prost(uint64, tag = "11")]
    pub next_rotation_ms: u64,
    /// Its rotations since feature level 2, oldest first.
    #[prost(message, repeated, tag = "12")]
    pub rotations: Vec<PastRotation>,
}

impl KeySpec {
    /// Whether the key is to be rotated automatically now.
    #[must_use]
    pub fn is_rotation_due(&self, now_ms: u64) -> bool {
        self.state() == KeyState::Enabled && (1..=now_ms).contains(&self.next_rotation_ms)
    }
}

/// A completed rotation of a key.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PastRotation {
    /// When the version was added.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// Whether the key's period caused it.
    #[prost(bool, tag = "2")]
    pub is_automatic: bool,
}

/// The result of an attempt to destroy a key. Without unconfirmed nodes or an error, the key is gone.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DestructionProgress {
    /// The nodes that may still have a copy, ascending.
    #[prost(uint64, repeated, tag = "1")]
    pub unconfirmed: Vec<u64>,
    /// The provider's error.
    #[prost(string, tag = "2")]
    pub error: String,
    /// The numbers of the versions that the provider has destroyed, ascending.
    #[prost(uint32, repeated, tag = "3")]
    pub destroyed: Vec<u32>,
}

/// Changes a customer-managed key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeKey {
    /// The key's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The change.
    #[prost(oneof = "KeyChange", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10")]
    pub change: Option<KeyChange>,
}

/// One change to a customer-managed key.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum KeyChange {
    /// Changes settings.
    #[prost(message, tag = "2")]
    Update(KeySettings),
    /// Adds a version with this reference.
    #[prost(string, tag = "3")]
    Rotate(String),
    /// Enables or disables the key.
    #[prost(bool, tag = "4")]
    SetEnabled(bool),
    /// Schedules its destruction after this many milliseconds.
    #[prost(uint64, tag = "5")]
    ScheduleDeletion(u64),
    /// Cancels a scheduled destruction.
    #[prost(message, tag = "6")]
    CancelDeletion(()),
    /// Starts the destruction.
    #[prost(message, tag = "7")]
    Destroy(Destroy),
    /// Records the result of an attempt to destroy it.
    #[prost(message, tag = "8")]
    Progress(DestructionProgress),
    /// Sets the days between automatic rotations. Zero ends them.
    #[prost(uint32, tag = "9")]
    SetRotation(u32),
    /// Adds a version with this reference, if group time has reached the next automatic rotation.
    #[prost(string, tag = "10")]
    RotateIfDue(String),
}

/// The condition for destroying a key.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Destroy {
    /// Whether group time must have reached the key's deletion time.
    #[prost(bool, tag = "1")]
    pub only_if_due: bool,
    /// Sets [`KeySpec::accept_missing`].
    #[prost(bool, tag = "2")]
    pub accept_missing: bool,
}

/// New settings of a key. Absent fields are left unchanged.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeySettings {
    /// Free text.
    #[prost(string, optional, tag = "1")]
    pub description: Option<String>,
    /// The key policy, or empty for none.
    #[prost(string, optional, tag = "2")]
    pub policy: Option<String>,
    /// How long a node may cache its data keys.
    #[prost(uint32, optional, tag = "3")]
    pub cache_s: Option<u32>,
}

/// Gives a bus, queue, generic resource or the cluster a new data key. Earlier ones are kept for existing data.
#[derive(Clone, PartialEq, Message)]
pub struct SetDataKey {
    /// The new data key.
    #[prost(message, optional, tag = "1")]
    pub data_key: Option<DataKey>,
    /// The uid of the customer-managed key that wraps it, or zero for the root key.
    #[prost(uint64, tag = "2")]
    pub encryption_key: u64,
    /// The version of that key.
    #[prost(uint32, tag = "3")]
    pub key_version: u32,
    /// That key's name or ARN, as the user wrote it.
    #[prost(string, tag = "4")]
    pub key_identifier: String,
    /// Whether all older data keys of the cluster are to be replaced.
    #[prost(bool, tag = "5")]
    pub rotates_all: bool,
    /// Who gets the data key.
    #[prost(oneof = "KeyOwner", tags = "10, 11, 12, 13, 14, 15, 16, 17")]
    pub owner: Option<KeyOwner>,
}

impl SetDataKey {
    /// The number of the command that it contains, because a retry sends only that once the key is set.
    pub(super) const fn number(&self) -> u64 {
        match self.owner {
            Some(KeyOwner::CreateBus(_)) => 17,
            Some(KeyOwner::UpdateBus(_)) => 18,
            Some(KeyOwner::CreateConnection(_)) => 26,
            Some(KeyOwner::UpdateConnection(_)) => 27,
            Some(KeyOwner::CreateQueue(_)) => 33,
            Some(KeyOwner::UpdateQueue(_)) => 95,
            Some(KeyOwner::PutResource(_)) => 96,
            Some(KeyOwner::Rotation(_)) | None => 111,
        }
    }
}

/// The owner of a new data key. Except in a rotation, it is the subject of a command that is applied in the same step.
#[derive(Clone, PartialEq, Oneof)]
pub enum KeyOwner {
    /// An owner that keeps its wrapping key.
    #[prost(message, tag = "10")]
    Rotation(Rotation),
    /// A new bus.
    #[prost(message, tag = "11")]
    CreateBus(Bus),
    /// An existing bus.
    #[prost(message, tag = "12")]
    UpdateBus(UpdateBus),
    /// A new queue.
    #[prost(message, tag = "13")]
    CreateQueue(Queue),
    /// An existing queue.
    #[prost(message, tag = "14")]
    UpdateQueue(UpdateQueue),
    /// A generic resource.
    #[prost(message, tag = "15")]
    PutResource(PutResource),
    /// A new connection, whose secrets the data key encrypts.
    #[prost(message, tag = "16")]
    CreateConnection(Connection),
    /// An existing connection.
    #[prost(message, tag = "17")]
    UpdateConnection(Box<UpdateConnection>),
}

/// The owner whose data key is rotated.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rotation {
    /// Its uid, or [`CLUSTER_OWNER`].
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Its name if it is a bus.
    #[prost(string, tag = "2")]
    pub bus: String,
    /// The account's epoch when its wrapping key was read. Choosing another key advances the epoch.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// Its secrets under the new data key, if it is a connection.
    #[prost(message, optional, tag = "4")]
    pub connection: Option<Reencrypted>,
}

/// Stores an access key's secret after it was encrypted with another data key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReencryptSecret {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The access key's uid.
    #[prost(uint64, tag = "2")]
    pub uid: u64,
    /// The encrypted secret.
    #[prost(bytes = "bytes", tag = "3")]
    pub encrypted: Bytes,
}

/// Stores existing data keys as another key wraps them. The data that they encrypt is not touched. Since feature level 4.
#[derive(Clone, PartialEq, Message)]
pub struct RewrapDataKeys {
    /// The data keys in their new form. One that `from` no longer wraps is skipped.
    #[prost(message, repeated, tag = "1")]
    pub data_keys: Vec<DataKey>,
    /// The name of the customer-managed key that wraps them now. Empty for an earlier root key.
    #[prost(string, tag = "2")]
    pub from: String,
    /// The name of the customer-managed key that wraps the new form. Empty for the active root key.
    #[prost(string, tag = "3")]
    pub to: String,
    /// The version of that key.
    #[prost(uint32, tag = "4")]
    pub to_version: u32,
    /// For the root key: the step of the cluster's rotation at which it was the active one.
    #[prost(uint64, tag = "5")]
    pub step_at: u64,
}
