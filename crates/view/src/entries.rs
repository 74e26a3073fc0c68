//! Queues, connections and tombstones in the view, converted from their stored rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::connection::AwsClaim;
use bascule_model::name::{AccountId, ConnectionName, QueueName};
use bascule_model::queue::{self, Redrive};
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_policy::Policy;
use bascule_statemachine::codec::control::rows::{ConnectionRow, DeletedRow, QueueRow};
use bascule_statemachine::codec::control::{Auth, RedriveAllow};

use crate::stored_fields::{resource_policy, tags};

/// A queue.
#[derive(Debug, Clone)]
pub struct Queue {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// The queue's settings.
    pub settings: queue::Queue,
    /// The text of its resource policy; empty if it has none.
    pub document: String,
    /// Its compiled resource policy.
    pub policy: Option<Arc<Policy>>,
    /// When it was created.
    pub created: Millis,
    /// How long new messages stay hidden.
    pub delay_s: u32,
    /// The default wait of a receive.
    pub receive_wait_s: u32,
    /// The largest message that can be sent directly; zero for the default.
    pub max_message_bytes: u32,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// Which queues may use it as their dead-letter queue; all of its account if `None`.
    pub redrive_allow: Option<RedriveAllow>,
    /// SQS's `KmsDataKeyReusePeriodSeconds`, or zero. It is only reported.
    pub key_reuse_s: u32,
    /// Whether `SqsManagedSseEnabled` was set to false. It is only reported.
    pub hides_managed_sse: bool,
    /// When its settings or policy last changed, if that is recorded.
    pub changed: Option<Millis>,
    /// The control index of its last change.
    pub changed_at: ControlIndex,
    /// Whether a FIFO queue derives deduplication ids from bodies.
    pub deduplicates_content: bool,
    /// Whether those ids need only be new within their message group.
    pub deduplicates_per_group: bool,
    /// Whether `FifoThroughputLimit` is `perMessageGroupId`. It is only reported.
    pub has_limit_per_group: bool,
    /// What its row says of its shard groups. `group_selector::fifo_groups` knows the default.
    pub(crate) fifo_groups: Vec<GroupId>,
}

impl Queue {
    pub(crate) fn from_row(row: QueueRow, old: Option<&Self>) -> Option<Self> {
        let stored = row.queue?;
        let compiled = old.filter(|old| old.document == row.policy).and_then(|old| old.policy.clone());
        let policy = compiled.or_else(|| resource_policy(&format!("queue/{}", stored.name), &row.policy));
        // The API accepts only whole seconds, so nothing is lost.
        let seconds = |ms: u64| u32::try_from(ms / 1_000).unwrap_or(u32::MAX);
        let redrive = match stored.redrive_after {
            0 => None,
            after => Some(Redrive { to: Arn::parse("RedrivePolicy", &stored.redrive_to).ok()?, after }),
        };
        let settings = queue::Queue {
            name: QueueName::parse(&stored.name).ok()?,
            visibility_s: seconds(stored.visibility_ms),
            retention_s: seconds(stored.retention_ms),
            redrive,
            max_messages: stored.max_messages,
            max_bytes: stored.max_bytes,
        };
        Some(Self {
            uid: Uid(row.uid),
            account: AccountId::from_number(row.account)?,
            settings,
            document: row.policy,
            tags: tags(stored.tags),
            delay_s: stored.delay_s,
            receive_wait_s: stored.receive_wait_s,
            max_message_bytes: stored.max_message_bytes,
            policy,
            created: Millis(row.created_ms),
            redrive_allow: stored.redrive_allow,
            key_reuse_s: stored.key_reuse_s,
            deduplicates_content: stored.deduplicates_content,
            deduplicates_per_group: stored.deduplicates_per_group,
            has_limit_per_group: stored.has_limit_per_group,
            fifo_groups: row.fifo_groups.into_iter().map(GroupId).collect(),
            hides_managed_sse: stored.hides_managed_sse,
            changed: (row.changed_ms != 0).then_some(Millis(row.changed_ms)),
            changed_at: ControlIndex(row.changed_at),
        })
    }

    /// Whether the queue with this ARN may use it as its dead-letter queue.
    #[must_use]
    pub fn allows_source(&self, arn: &str) -> bool {
        self.redrive_allow.as_ref().is_none_or(|policy| policy.allows(arn))
    }

    /// Whether the number or total size of its messages is limited.
    #[must_use]
    pub const fn has_limit(&self) -> bool {
        self.settings.max_messages > 0 || self.settings.max_bytes > 0
    }

    /// Whether it is a FIFO queue.
    #[must_use]
    pub fn is_fifo(&self) -> bool {
        self.settings.name.is_fifo()
    }
}

/// A connection.
#[derive(Debug, Clone)]
pub struct Connection {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// Its name.
    pub name: ConnectionName,
    /// The owner's description.
    pub description: String,
    /// Its encoded credentials, which only `credentials` reads.
    pub auth: Option<Auth>,
    /// The ARNs that it reaches, if it is a connection to AWS.
    pub claim: Option<AwsClaim>,
    /// The text of its resource policy; empty if it has none.
    pub document: String,
    /// Its compiled resource policy.
    pub policy: Option<Arc<Policy>>,
    /// Whether it can be used.
    pub authorized: bool,
    /// When it was last authorized.
    pub last_authorized: Millis,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
    /// The control index of its last change.
    pub changed_at: ControlIndex,
}

impl Connection {
    /// Returns `None` if the row is not valid.
    pub fn from_row(row: ConnectionRow) -> Option<Self> {
        Some(Self {
            claim: row.auth.as_ref().and_then(|auth| auth.claim.as_ref()?.to_model()),
            policy: resource_policy(&format!("connection/{}", row.name), &row.policy),
            document: row.policy,
            uid: Uid(row.uid),
            account: AccountId::from_number(row.account)?,
            name: ConnectionName::parse(&row.name).ok()?,
            description: row.description,
            auth: row.auth,
            authorized: row.authorized,
            last_authorized: Millis(row.authorized_ms),
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
            changed_at: ControlIndex(row.changed_at),
        })
    }
}

/// A deleted bus or queue whose data some shard groups may still hold.
#[derive(Debug, Clone)]
pub struct Tombstone {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// The groups that have not confirmed the deletion.
    pub waiting: Vec<GroupId>,
}

impl Tombstone {
    pub(crate) fn from_row(row: DeletedRow) -> Option<Self> {
        Some(Self {
            uid: Uid(row.uid),
            account: AccountId::from_number(row.account)?,
            waiting: row.waiting.into_iter().map(GroupId).collect(),
        })
    }
}
