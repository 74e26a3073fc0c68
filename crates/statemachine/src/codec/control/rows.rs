//! The control group's row formats. Each row contains its own identity, so it can be listed without its key.
//!
//! In: command messages that are embedded in rows.
//! Out: one message per table.
//! Never: maps, floats, or reused field numbers.

mod certificates;
mod membership;
mod organization;
mod principals;
mod resources;

use bytes::Bytes;
use prost::{Enumeration, Message};

pub use certificates::RevokedCertificateRow;
pub use membership::{AssignmentRow, JoinTokenRow, NodeRow};
pub use organization::{AccountRow, OrganizationRow, UnitNameRow, UnitRow};
pub use principals::{
    AccessKey, AccessKeyRow, Grants, IdentityRow, InlinePolicy, PolicyRow, RoleRow, TrustingRow, UserRow, VersionRow,
};

pub use resources::{KindCount, Reference, ResourceRow, ResourceUserRow, ResourceVersionRow};

use crate::codec::control::{Auth, Pair, Quotas, Reply, Target};

/// An account's resource counts.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccountCounts {
    /// The account's number.
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// Buses.
    #[prost(uint32, tag = "2")]
    pub buses: u32,
    /// Connections.
    #[prost(uint32, tag = "3")]
    pub connections: u32,
    /// API destinations.
    #[prost(uint32, tag = "4")]
    pub destinations: u32,
    /// Queues.
    #[prost(uint32, tag = "5")]
    pub queues: u32,
    /// Counts of generic resources, sorted by kind.
    #[prost(message, repeated, tag = "20")]
    pub resources: Vec<KindCount>,
    /// The bytes of all versions of its generic resources.
    #[prost(uint64, tag = "21")]
    pub version_bytes: u64,
    /// The bytes of the specs of all its schedules.
    #[prost(uint64, tag = "22")]
    pub schedule_bytes: u64,
}

/// Row of `Meta`: the cluster.
#[derive(Clone, PartialEq, Message)]
pub struct MetaRow {
    /// Sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub cluster_id: Bytes,
    /// The prefix of every uid and control index.
    #[prost(uint32, tag = "2")]
    pub incarnation: u32,
    /// Counter of the next uid; the first is 1.
    #[prost(uint64, tag = "3")]
    pub next_uid: u64,
    /// Group time of the last entry.
    #[prost(uint64, tag = "4")]
    pub time_ms: u64,
    /// Partition of all ARNs.
    #[prost(string, tag = "5")]
    pub partition: String,
    /// Region of all ARNs.
    #[prost(string, tag = "6")]
    pub region: String,
    /// Number of the default account.
    #[prost(uint64, tag = "7")]
    pub account: u64,
    /// The shard groups, ascending.
    #[prost(uint32, repeated, tag = "8")]
    pub groups: Vec<u32>,
    /// The quotas.
    #[prost(message, optional, tag = "9")]
    pub quotas: Option<Quotas>,
    /// Resource counts, sorted by account.
    #[prost(message, repeated, tag = "10")]
    pub accounts: Vec<AccountCounts>,
    /// Control index of the last change to the nodes, their states or the assignments. Placement plans refer to it.
    #[prost(uint64, tag = "11")]
    pub placement_at: u64,
    /// The feature level: what replicas may store and how they apply commands. See [`crate::level`].
    #[prost(uint32, tag = "12")]
    pub level: u32,
    /// The build that last raised the level. Empty at level 0.
    #[prost(string, tag = "13")]
    pub level_build: String,
    /// How many certificates are revoked.
    #[prost(uint32, tag = "20")]
    pub revoked_count: u32,
    /// The running or last rotation of the cluster's keys. Since feature level 1.
    #[prost(message, optional, boxed, tag = "30")]
    pub rotation: Option<Box<super::rotation::RotationState>>,
    /// When an upgrade enabled `Feature::Ordering`; zero if the cluster began with it. Since feature level 3.
    #[prost(uint64, tag = "31")]
    pub ordering_since_ms: u64,
    /// Set only in a backup and in a cluster that was restored from one. Since feature level 3.
    #[prost(message, optional, tag = "32")]
    pub ordering_secret: Option<OrderingSecret>,
    /// Which shard groups take which events. Since feature level 4.
    #[prost(message, optional, boxed, tag = "33")]
    pub layout: Option<Box<super::layout::GroupLayout>>,
    /// The rules for credentials that are not on record. Since feature level 4.
    #[prost(message, optional, boxed, tag = "210")]
    pub issued: Option<Box<super::issued::IssuedState>>,
}

/// The secret behind the stored MACs of ordering keys and tokens.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct OrderingSecret {
    /// In a cluster, whose `Meta` rows are plain on disk, the keyring's `OrderingSecrets` has encrypted them.
    #[prost(bytes = "bytes", tag = "1")]
    pub bytes: Bytes,
}

impl std::fmt::Debug for OrderingSecret {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("OrderingSecret(..)")
    }
}

/// Row of `Buses`.
#[derive(Clone, PartialEq, Message)]
pub struct BusRow {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Number of its account.
    #[prost(uint64, tag = "2")]
    pub account: u64,
    /// Its name.
    #[prost(string, tag = "3")]
    pub name: String,
    /// Free text.
    #[prost(string, tag = "4")]
    pub description: String,
    /// Customer-managed key, or empty.
    #[prost(string, tag = "5")]
    pub key_identifier: String,
    /// ARN of its dead-letter queue, or empty.
    #[prost(string, tag = "6")]
    pub dead_letter: String,
    /// The id of the data key used for new events.
    #[prost(bytes = "bytes", tag = "7")]
    pub key_id: Bytes,
    /// The number of rules on the bus.
    #[prost(uint32, tag = "8")]
    pub rules: u32,
    /// The creation time, in group time.
    #[prost(uint64, tag = "9")]
    pub created_ms: u64,
    /// When its settings last changed, group time.
    #[prost(uint64, tag = "10")]
    pub changed_ms: u64,
    /// Control index of the last change to the settings or policy. Counter updates do not affect it.
    #[prost(uint64, tag = "11")]
    pub changed_at: u64,
    /// Its tags, ascending by key.
    #[prost(message, repeated, tag = "12")]
    pub tags: Vec<Pair>,
    /// The resource policy document, or empty.
    #[prost(string, tag = "13")]
    pub policy: String,
    /// Whether it was created as the audit bus. Since feature level 1.
    #[prost(bool, tag = "15")]
    pub is_audit_bus: bool,
    /// Whether the audit log records its events in full. Since feature level 1.
    #[prost(bool, tag = "14")]
    pub audit_full_events: bool,
    /// Whether its rules may deliver only within this region. Since feature level 2.
    #[prost(bool, tag = "16")]
    pub region_only: bool,
    /// Its delivery log, unless all its settings have their defaults. Since feature level 2.
    #[prost(message, optional, tag = "17")]
    pub log: Option<super::LogConfig>,
    /// Set if it is a partner bus. Since feature level 2.
    #[prost(message, optional, tag = "18")]
    pub consent: Option<super::partners::Consent>,
    /// Whether its events are stored without compression. Since feature level 3.
    #[prost(bool, tag = "19")]
    pub store_uncompressed: bool,
    /// Where events have their ordering key, or empty. Since feature level 3.
    #[prost(string, tag = "20")]
    pub ordering_key_path: String,
    /// Where events have their client token, or empty. Since feature level 3.
    #[prost(string, tag = "21")]
    pub client_token_path: String,
    /// How long a client token is kept; zero for the default. Since feature level 3.
    #[prost(uint32, tag = "22")]
    pub deduplication_seconds: u32,
}

/// Row of `Rules`.
#[derive(Clone, PartialEq, Message)]
pub struct RuleRow {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Uid of its bus.
    #[prost(uint64, tag = "2")]
    pub bus_uid: u64,
    /// Number of the bus's account.
    #[prost(uint64, tag = "3")]
    pub account: u64,
    /// The rule's definition, with its current state.
    #[prost(message, optional, tag = "4")]
    pub rule: Option<super::Rule>,
    /// How many targets it has.
    #[prost(uint32, tag = "5")]
    pub targets: u32,
    /// The creation time, in group time.
    #[prost(uint64, tag = "6")]
    pub created_ms: u64,
    /// Control index of the last change to the rule, excluding its targets.
    #[prost(uint64, tag = "7")]
    pub changed_at: u64,
    /// The schedule's starting point in group time: when the rule was created, last enabled or last rescheduled.
    #[prost(uint64, tag = "8")]
    pub anchored_ms: u64,
    /// The last due time at which the rule fired, or zero.
    #[prost(uint64, tag = "9")]
    pub fired_ms: u64,
    /// Its tags, ascending by key.
    #[prost(message, repeated, tag = "10")]
    pub tags: Vec<Pair>,
}

/// Row of `Targets`.
#[derive(Clone, PartialEq, Message)]
pub struct TargetRow {
    /// Its uid, which names its lane.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Uid of its rule.
    #[prost(uint64, tag = "2")]
    pub rule_uid: u64,
    /// Control index at which the target was created. Events stamped earlier are not delivered to it.
    #[prost(uint64, tag = "3")]
    pub created_at: u64,
    /// The target's definition.
    #[prost(message, optional, tag = "4")]
    pub target: Option<Target>,
    /// Whether its deliveries wait. Since feature level 2.
    #[prost(bool, tag = "20")]
    pub paused: bool,
    /// When its last pause ended; zero if none has. Since feature level 2.
    #[prost(uint64, tag = "21")]
    pub resumed_ms: u64,
    /// When its waiting retries were last made due, or zero. Since feature level 3.
    #[prost(uint64, tag = "22")]
    pub retry_ms: u64,
    /// When a test last succeeded with its current settings, or zero. Since feature level 3.
    #[prost(uint64, tag = "23")]
    pub tested_ms: u64,
    /// When its settings were last replaced by different ones, or zero. Since feature level 3.
    #[prost(uint64, tag = "24")]
    pub changed_ms: u64,
    /// Control index at which its ARN or its setting for order last changed, or zero. Since feature level 4.
    #[prost(uint64, tag = "25")]
    pub order_changed_at: u64,
}

/// Row of `Connections`.
#[derive(Clone, PartialEq, Message)]
pub struct ConnectionRow {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Number of its account.
    #[prost(uint64, tag = "2")]
    pub account: u64,
    /// Its name.
    #[prost(string, tag = "3")]
    pub name: String,
    /// Free text.
    #[prost(string, tag = "4")]
    pub description: String,
    /// The credentials. The secret is empty after deauthorization.
    #[prost(message, optional, tag = "5")]
    pub auth: Option<Auth>,
    /// Whether it can be used.
    #[prost(bool, tag = "6")]
    pub authorized: bool,
    /// The creation time, in group time.
    #[prost(uint64, tag = "7")]
    pub created_ms: u64,
    /// The group time of the last change.
    #[prost(uint64, tag = "8")]
    pub changed_ms: u64,
    /// When the connection was last authorized, in group time.
    #[prost(uint64, tag = "9")]
    pub authorized_ms: u64,
    /// Control index of its last change.
    #[prost(uint64, tag = "10")]
    pub changed_at: u64,
    /// Its resource policy, or empty.
    #[prost(string, tag = "11")]
    pub policy: String,
}

/// Row of `Destinations`.
#[derive(Clone, PartialEq, Message)]
pub struct DestinationRow {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Number of its account.
    #[prost(uint64, tag = "2")]
    pub account: u64,
    /// The destination's definition.
    #[prost(message, optional, tag = "3")]
    pub destination: Option<super::Destination>,
    /// The connection's uid, which distinguishes it from a later one with the same name.
    #[prost(uint64, tag = "4")]
    pub connection_uid: u64,
    /// The creation time, in group time.
    #[prost(uint64, tag = "5")]
    pub created_ms: u64,
    /// The group time of the last change.
    #[prost(uint64, tag = "6")]
    pub changed_ms: u64,
    /// Control index of its last change.
    #[prost(uint64, tag = "7")]
    pub changed_at: u64,
}

/// Row of `Queues`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct QueueRow {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Number of its account.
    #[prost(uint64, tag = "2")]
    pub account: u64,
    /// The queue's definition.
    #[prost(message, optional, tag = "3")]
    pub queue: Option<super::Queue>,
    /// The creation time, in group time.
    #[prost(uint64, tag = "4")]
    pub created_ms: u64,
    /// Control index of its creation, or of the last change of its policy.
    #[prost(uint64, tag = "5")]
    pub changed_at: u64,
    /// The resource policy document, or empty.
    #[prost(string, tag = "6")]
    pub policy: String,
    /// When its settings or policy last changed, or zero. Since feature level 2.
    #[prost(uint64, tag = "7")]
    pub changed_ms: u64,
    /// The shard groups of a FIFO queue. If empty, it has that of its account. Since feature level 4.
    #[prost(uint32, repeated, tag = "8")]
    pub fifo_groups: Vec<u32>,
}

/// The type of a deleted resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum DeletedKind {
    /// Never written.
    Unspecified = 0,
    /// A bus.
    Bus = 1,
    /// A queue.
    Queue = 2,
    /// An archive. Since feature level 1.
    Archive = 3,
}

/// Row of `Deleted`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeletedRow {
    /// The deleted resource's uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// The resource type.
    #[prost(enumeration = "DeletedKind", tag = "2")]
    pub kind: i32,
    /// Number of its account.
    #[prost(uint64, tag = "3")]
    pub account: u64,
    /// Its name.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The groups that have not yet confirmed the tombstone, sorted by id.
    #[prost(uint32, repeated, tag = "5")]
    pub waiting: Vec<u32>,
    /// The deletion time, in group time.
    #[prost(uint64, tag = "6")]
    pub deleted_ms: u64,
}

/// Row of `DataKeys`. It outlives its bus, because messages and dead letters may still be encrypted with the key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DataKeyRow {
    /// Sixteen bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub key_id: Bytes,
    /// The key as encrypted by the key provider.
    #[prost(bytes = "bytes", tag = "2")]
    pub wrapped: Bytes,
    /// Uid of its owner: a bus, or since feature level 1 also a queue or archive, or zero for the cluster.
    #[prost(uint64, tag = "3")]
    pub bus_uid: u64,
    /// The wrapping key: the owner's key identifier when this key was created.
    #[prost(string, tag = "4")]
    pub key_identifier: String,
    /// The creation time, in group time.
    #[prost(uint64, tag = "5")]
    pub created_ms: u64,
    /// Control index of its creation. Only `SetDataKey` sets this field and the following ones.
    #[prost(uint64, tag = "20")]
    pub created_at: u64,
    /// Number of the owner's account.
    #[prost(uint64, tag = "21")]
    pub account: u64,
    /// Uid of the customer-managed key that wraps it, or zero for the root key.
    #[prost(uint64, tag = "22")]
    pub encryption_key: u64,
    /// The version of that key.
    #[prost(uint32, tag = "23")]
    pub key_version: u32,
    /// Whether the owner got another wrapping key with it.
    #[prost(bool, tag = "24")]
    pub changes_key: bool,
    /// Whether all older data keys of the cluster are to be replaced.
    #[prost(bool, tag = "25")]
    pub rotates_all: bool,
    /// Uids of the customer-managed keys that wrapped it before. Their policies still decide who may read its data.
    #[prost(uint64, repeated, tag = "220")]
    pub earlier_keys: Vec<u64>,
}

/// Row of `Requests`. It normally holds a stored reply. Rows under the reserved account number instead index the
/// replies by age.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RequestRow {
    /// Number of the account.
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// Number of the command.
    #[prost(uint64, tag = "2")]
    pub operation: u64,
    /// Sixteen bytes: hash of the request id.
    #[prost(bytes = "bytes", tag = "3")]
    pub request: Bytes,
    /// A 16-byte hash of the request's content.
    #[prost(bytes = "bytes", tag = "4")]
    pub content: Bytes,
    /// The time of the reply, in group time.
    #[prost(uint64, tag = "5")]
    pub answered_ms: u64,
    /// The original reply.
    #[prost(message, optional, tag = "6")]
    pub reply: Option<Reply>,
    /// The resource as the request left it. Without it, the reply holds until it expires.
    #[prost(message, optional, tag = "7")]
    pub subject: Option<RequestSubject>,
}

/// The resource that a request is about, at one moment.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RequestSubject {
    /// A 16-byte hash of its name.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// Its uid, or zero if it does not exist or has none.
    #[prost(uint64, tag = "2")]
    pub uid: u64,
    /// A 16-byte hash of the part that the request sets.
    #[prost(bytes = "bytes", tag = "3")]
    pub state: Bytes,
}
