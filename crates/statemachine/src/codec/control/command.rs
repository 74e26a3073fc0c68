//! Wire format of a control log entry and the list of command kinds. Command numbers must never change.

use bytes::Bytes;
use prost::{Message, Oneof};

use super::audit_anchors::AnchorAuditLog;
use super::keys::{ChangeKey, ReencryptSecret, SetDataKey};
use super::{
    AccessKeyName, AccountNumber, AccountSettings, AdmitFirst, AdmitNode, AnnounceNode, Assign, AttachControlPolicy,
    AttachPolicy, Bus, ByName, ChangeNode, ConfirmTombstone, Connection, CreateAccessKey, CreateAccount,
    CreateJoinToken, CreatePolicy, CreatePolicyVersion, CreateRole, CreateUnit, CreateUser, DeleteInlinePolicy,
    Destination, Fired, Init, MoveAccount, Organize, PolicyName, PolicyVersion, PutInlinePolicy, PutResource,
    PutResourcePolicy, PutTargets, Queue, RaiseLevel, RemoveTargets, RenameUnit, ResourceKey, ResourceName,
    RevokeCertificates, Rule, RuleName, SetIdentities, Tag, TagPolicy, TagPrincipal, UnitId, UpdateAccessKey,
    UpdateBus, UpdateConnection, UpdateDestination, UpdateQueue, UpdateQuotas, UpdateRole, UpdateUser,
};

/// The payload of a control group log entry.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    /// The leader's group time, in milliseconds since the Unix epoch. Applying an entry never moves group time
    /// backwards.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// If nonzero, the entry takes effect only if it was written in this term.
    #[prost(uint64, tag = "2")]
    pub only_in_term: u64,
    /// The command.
    #[prost(message, optional, tag = "3")]
    pub command: Option<Command>,
    /// The encrypted audit record of the change. Opaque to the state machine.
    #[prost(bytes = "bytes", tag = "4")]
    pub record: Bytes,
}

/// One command.
#[derive(Clone, PartialEq, Message)]
pub struct Command {
    /// The account that owns the affected resource.
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// The caller's idempotency id, or empty. A repeated request gets the original reply.
    #[prost(string, tag = "2")]
    pub request_id: String,
    /// A 16-byte hash of the request, taken before keys were generated or secrets encrypted. If empty, the command
    /// itself is hashed.
    #[prost(bytes = "bytes", tag = "3")]
    pub content: Bytes,
    /// If nonzero, the command is rejected as a concurrent modification unless the resource last changed at this
    /// control index. Target commands check the rule; create commands ignore it.
    #[prost(uint64, tag = "4")]
    pub if_changed_at: u64,
    /// The epochs at which the command was authorized. If absent, they are not checked.
    #[prost(message, optional, tag = "5")]
    pub epochs: Option<Epochs>,
    /// The command. Missing if a newer build wrote an unknown kind, which is an error.
    #[prost(
        oneof = "Kind",
        tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, 54, 55, 56, 57, 58, 59, 60, 61, 62, 63, 64, 65, 66, 67, 68, 69, 70, 80, 81, 82, 83, 84, 85, 86, 87, 88, 95, 96, 97, 98, 99, 110, 111, 112, 120, 125, 135, 150, 155, 156, 157, 158, 161, 165, 166, 210, 220"
    )]
    pub kind: Option<Kind>,
}

/// The epochs at which a command was authorized. If any has changed since, the command is rejected as a conflict.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Epochs {
    /// The epochs of the caller's and the resource's accounts. At most three.
    #[prost(message, repeated, tag = "1")]
    pub accounts: Vec<AccountEpoch>,
    /// The organization's epoch, or zero if there was no organization.
    #[prost(uint64, tag = "2")]
    pub organization: u64,
    /// The [digest](crate::control::rule_digest) of the rule that the command changes, or empty.
    #[prost(bytes = "bytes", tag = "3")]
    pub rule_digest: Bytes,
}

/// The epoch of an account.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AccountEpoch {
    /// The account's number.
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// The account's epoch, or zero if it was not in the organization.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// The command kinds. Each kind's number also identifies the operation in the `Requests` table.
#[derive(Clone, PartialEq, Oneof)]
pub enum Kind {
    /// Initializes the cluster.
    #[prost(message, tag = "16")]
    Init(Init),
    /// Creates a bus.
    #[prost(message, tag = "17")]
    CreateBus(Bus),
    /// Updates a bus.
    #[prost(message, tag = "18")]
    UpdateBus(UpdateBus),
    /// Deletes a bus.
    #[prost(message, tag = "19")]
    DeleteBus(ByName),
    /// Creates or replaces a rule.
    #[prost(message, tag = "20")]
    PutRule(Rule),
    /// Enables a rule.
    #[prost(message, tag = "21")]
    EnableRule(RuleName),
    /// Disables a rule.
    #[prost(message, tag = "22")]
    DisableRule(RuleName),
    /// Deletes a rule.
    #[prost(message, tag = "23")]
    DeleteRule(RuleName),
    /// Adds or replaces targets of a rule.
    #[prost(message, tag = "24")]
    PutTargets(PutTargets),
    /// Removes targets from a rule.
    #[prost(message, tag = "25")]
    RemoveTargets(RemoveTargets),
    /// Creates a connection.
    #[prost(message, tag = "26")]
    CreateConnection(Connection),
    /// Updates a connection.
    #[prost(message, tag = "27")]
    UpdateConnection(UpdateConnection),
    /// Deletes a connection.
    #[prost(message, tag = "28")]
    DeleteConnection(ByName),
    /// Erases a connection's secrets.
    #[prost(message, tag = "29")]
    DeauthorizeConnection(ByName),
    /// Creates an API destination.
    #[prost(message, tag = "30")]
    CreateDestination(Destination),
    /// Updates an API destination.
    #[prost(message, tag = "31")]
    UpdateDestination(UpdateDestination),
    /// Deletes an API destination.
    #[prost(message, tag = "32")]
    DeleteDestination(ByName),
    /// Creates a queue.
    #[prost(message, tag = "33")]
    CreateQueue(Queue),
    /// Deletes a queue.
    #[prost(message, tag = "34")]
    DeleteQueue(ByName),
    /// Records that a shard group has applied a tombstone.
    #[prost(message, tag = "35")]
    ConfirmTombstone(ConfirmTombstone),
    /// Records that a scheduled rule has fired.
    #[prost(message, tag = "36")]
    Fired(Fired),
    /// Adds or removes tags of a bus or rule.
    #[prost(message, tag = "37")]
    Tag(Tag),
    /// Updates the quotas.
    #[prost(message, tag = "38")]
    UpdateQuotas(UpdateQuotas),
    /// Creates the organization in a cluster that was initialized without one.
    #[prost(message, tag = "39")]
    Organize(Organize),
    /// Creates an organizational unit.
    #[prost(message, tag = "40")]
    CreateUnit(CreateUnit),
    /// Renames a unit.
    #[prost(message, tag = "41")]
    RenameUnit(RenameUnit),
    /// Deletes an empty unit.
    #[prost(message, tag = "42")]
    DeleteUnit(UnitId),
    /// Creates an account.
    #[prost(message, tag = "43")]
    CreateAccount(CreateAccount),
    /// Moves an account to another parent.
    #[prost(message, tag = "44")]
    MoveAccount(MoveAccount),
    /// Closes an account, which disables its principals.
    #[prost(message, tag = "45")]
    CloseAccount(AccountNumber),
    /// Reopens a closed account.
    #[prost(message, tag = "46")]
    ReopenAccount(AccountNumber),
    /// Creates a role.
    #[prost(message, tag = "47")]
    CreateRole(CreateRole),
    /// Updates a role.
    #[prost(message, tag = "48")]
    UpdateRole(UpdateRole),
    /// Deletes a role.
    #[prost(message, tag = "49")]
    DeleteRole(ByName),
    /// Creates a user.
    #[prost(message, tag = "50")]
    CreateUser(CreateUser),
    /// Updates a user.
    #[prost(message, tag = "51")]
    UpdateUser(UpdateUser),
    /// Deletes a user.
    #[prost(message, tag = "52")]
    DeleteUser(ByName),
    /// Replaces a user's certificate identities.
    #[prost(message, tag = "53")]
    SetIdentities(SetIdentities),
    /// Creates or replaces an inline policy of a role or user.
    #[prost(message, tag = "54")]
    PutInlinePolicy(PutInlinePolicy),
    /// Deletes an inline policy.
    #[prost(message, tag = "55")]
    DeleteInlinePolicy(DeleteInlinePolicy),
    /// Attaches a managed policy to a role or user.
    #[prost(message, tag = "56")]
    AttachPolicy(AttachPolicy),
    /// Detaches a managed policy from a role or user.
    #[prost(message, tag = "57")]
    DetachPolicy(AttachPolicy),
    /// Adds or removes tags of a role or user.
    #[prost(message, tag = "58")]
    TagPrincipal(TagPrincipal),
    /// Creates a managed policy.
    #[prost(message, tag = "59")]
    CreatePolicy(CreatePolicy),
    /// Deletes a managed policy.
    #[prost(message, tag = "60")]
    DeletePolicy(PolicyName),
    /// Creates a version of a managed policy.
    #[prost(message, tag = "61")]
    CreatePolicyVersion(CreatePolicyVersion),
    /// Deletes a policy version.
    #[prost(message, tag = "62")]
    DeletePolicyVersion(PolicyVersion),
    /// Sets a policy's default version.
    #[prost(message, tag = "63")]
    SetDefaultPolicyVersion(PolicyVersion),
    /// Attaches a control policy to the root, a unit or an account.
    #[prost(message, tag = "64")]
    AttachControlPolicy(AttachControlPolicy),
    /// Detaches a control policy.
    #[prost(message, tag = "65")]
    DetachControlPolicy(AttachControlPolicy),
    /// Sets the policy of a bus or queue.
    #[prost(message, tag = "66")]
    PutResourcePolicy(PutResourcePolicy),
    /// Deletes the policy of a bus or queue.
    #[prost(message, tag = "67")]
    DeleteResourcePolicy(ResourceName),
    /// Creates an access key for a user.
    #[prost(message, tag = "68")]
    CreateAccessKey(CreateAccessKey),
    /// Activates or deactivates an access key.
    #[prost(message, tag = "69")]
    UpdateAccessKey(UpdateAccessKey),
    /// Deletes an access key.
    #[prost(message, tag = "70")]
    DeleteAccessKey(AccessKeyName),
    /// Creates a join token.
    #[prost(message, tag = "80")]
    CreateJoinToken(CreateJoinToken),
    /// Deletes a join token by id.
    #[prost(message, tag = "81")]
    DeleteJoinToken(ByName),
    /// Admits a node that presents a join token.
    #[prost(message, tag = "82")]
    AdmitNode(AdmitNode),
    /// Records the first node of a cluster that was initialized without node rows.
    #[prost(message, tag = "83")]
    AdmitFirst(AdmitFirst),
    /// Updates a node's addresses and build.
    #[prost(message, tag = "84")]
    AnnounceNode(AnnounceNode),
    /// Changes a node's state.
    #[prost(message, tag = "85")]
    ChangeNode(ChangeNode),
    /// Assigns groups to nodes.
    #[prost(message, tag = "86")]
    Assign(Assign),
    /// Raises the cluster's feature level.
    #[prost(message, tag = "87")]
    RaiseLevel(RaiseLevel),
    /// Revokes certificates issued by the cluster's CA.
    #[prost(message, tag = "88")]
    RevokeCertificates(RevokeCertificates),
    /// Starts or advances a rotation of the cluster's keys. Since feature level 1.
    #[prost(message, tag = "120")]
    Rotate(super::rotation::Rotate),
    /// Updates a queue. Since feature level 1.
    #[prost(message, tag = "95")]
    UpdateQueue(UpdateQueue),
    /// Creates or replaces a generic resource. Since feature level 1.
    #[prost(message, tag = "96")]
    PutResource(PutResource),
    /// Deletes a generic resource. Since feature level 1.
    #[prost(message, tag = "97")]
    DeleteResource(ResourceKey),
    /// Changes the tags of a managed policy. Since feature level 1.
    #[prost(message, tag = "98")]
    TagPolicy(TagPolicy),
    /// Sets an account's settings. Since feature level 1.
    #[prost(message, tag = "99")]
    SetAccountSettings(AccountSettings),
    /// Changes a customer-managed key. Since feature level 1.
    #[prost(message, tag = "110")]
    ChangeKey(ChangeKey),
    /// Gives an owner a new data key. Since feature level 1.
    #[prost(message, tag = "111")]
    SetDataKey(Box<SetDataKey>),
    /// Moves an access key's secret to another data key. Since feature level 1.
    #[prost(message, tag = "112")]
    ReencryptSecret(ReencryptSecret),
    /// Moves data keys to another wrapping key. Since feature level 4.
    #[prost(message, tag = "220")]
    RewrapDataKeys(super::keys::RewrapDataKeys),
    /// Stores the head of a node's audit log. Since feature level 1.
    #[prost(message, tag = "125")]
    AnchorAuditLog(AnchorAuditLog),
    /// Pauses or resumes a target. Since feature level 2.
    #[prost(message, tag = "135")]
    SetTargetPaused(super::SetTargetPaused),
    /// Records a successful test of a target. Since feature level 3.
    #[prost(message, tag = "150")]
    RecordTargetTest(super::RecordTargetTest),
    /// Lets any account claim a reserved certificate identity. Since feature level 3.
    #[prost(message, tag = "155")]
    ReleaseIdentity(ByName),
    /// Changes the cluster's settings. Since feature level 3.
    #[prost(message, tag = "156")]
    UpdateClusterSettings(super::UpdateClusterSettings),
    /// Adds a source to an automatic log group. Since feature level 3.
    #[prost(message, tag = "157")]
    AddLogSource(super::log_sources::AddLogSource),
    /// Changes an account's quotas. Since feature level 3.
    #[prost(message, tag = "158")]
    UpdateAccountQuotas(super::UpdateAccountQuotas),
    /// Records the runs of schedules. Since feature level 2.
    #[prost(message, tag = "161")]
    RecordRuns(super::schedule_runs::RecordRuns),
    /// Asks for more shard groups or key groups. Since feature level 4.
    #[prost(message, tag = "165")]
    Grow(super::layout::Grow),
    /// Takes the next step of a growth. Since feature level 4.
    #[prost(message, tag = "166")]
    AdvanceGrowth(super::layout::AdvanceGrowth),
    /// Changes the record of issued credentials, or the deadline of exposed keys. Since feature level 4.
    #[prost(message, tag = "210")]
    ChangeIssued(super::issued::ChangeIssued),
}

impl Kind {
    /// Returns the command's number, which is its field number.
    #[must_use]
    pub fn number(&self) -> u64 {
        if let Self::SetDataKey(set) = self {
            return set.number();
        }
        let mut encoded = Vec::new();
        self.encode(&mut encoded);
        prost::encoding::decode_key(&mut encoded.as_slice()).map_or(0, |(number, _)| number.into())
    }
}
