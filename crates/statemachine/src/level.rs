//! The feature level: which commands, fields and behaviour all replicas of a cluster share.
//!
//! Replicas must store identical rows, and a build stops at an unknown command or field. A [`Feature`] therefore stays
//! disabled until all nodes support its level and `RaiseLevel` is committed. The tables in this module give every
//! message, field and enum value its feature, and `replication` checks each proposal against them.
//! `mixed-versions.md` in this crate lists how a cluster behaves below each level.
//!
//! In: a feature, or a command.
//! Out: the level that the cluster must have for it.
//! Never: a default for something that has no level, or an addition to a released level.

mod control;
mod control_rows;
mod log_resources;
mod messages;
mod pipes;
pub mod resources;
mod shard;
mod table;
#[cfg(test)]
mod tests;

pub use shard::RECEIVE_LIMITS;
pub use table::NeedsLevel;

use crate::codec::control::Kind;
use crate::ports::propose::ControlChange;

/// The highest level that this build supports. It also supports all lower levels, for rolling upgrades.
pub const HIGHEST: u32 = 4;

/// The highest level of any released build. Nothing can be added to this level or a lower one.
pub const RELEASED: u32 = 3;

/// Something that a node may use only when all nodes understand it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Everything that release 0.1.0 does.
    Base,
    /// The quotas of single accounts, size limits of archives, counts of stored bytes, and shares of the tokens.
    AccountQuotas,
    /// The settings that keep accounts apart, and that reserve sources in any letter case.
    AccountIsolation,
    /// Alarms on metrics.
    Alarms,
    /// Gaps in the pages of an archive. Older builds fail a read that meets one.
    ArchiveGaps,
    /// Archives.
    Archives,
    /// Acknowledgements of lost audit records.
    AuditAcknowledgements,
    /// The heads of the nodes' audit logs in the control state.
    AuditAnchors,
    /// Copies of audit logs on other nodes and in backups, and the hand-over before a node is removed.
    AuditCopies,
    /// Audit records in Raft entries, the audit bus, and the audit settings of a bus.
    AuditRecords,
    /// A target keeps its uid, and so its waiting events, when its ARN changes.
    BacklogFollowsTarget,
    /// The events that wait for a target keep their order when it becomes ordered or gets another ARN.
    BacklogOrder,
    /// The damage and the locks that scheduled backups have found.
    BackupFindings,
    /// Backups.
    Backups,
    /// Leadership moves away from the nodes that have a broken link to another running node.
    BrokenLinks,
    /// The `Amazon…` built-in policies.
    BuiltinAmazonPolicies,
    /// Connections for AWS and brokers, and the TLS settings, policies and keys of connections.
    ConnectionLogins,
    /// The settings that are stored for the whole cluster.
    ClusterSettings,
    /// Log groups that are created by their first write, and the mark on events that had a customer-managed key.
    AutomaticLogGroups,
    /// API destinations that send CloudEvents.
    CloudEvents,
    /// Apply refuses to delete a connection that is in use.
    ConnectionUseCheck,
    /// A comma after a field of a cron expression.
    CronCommas,
    /// Redrives from the dead-letter queues of targets.
    DeadLetterQueueRedrive,
    /// A bus keeps any number of dead letters and quarantined events.
    DeadLettersUnlimited,
    /// An event gets its entry in the index by id only once it gets a reference.
    DeferredIndex,
    /// Deliveries to a FIFO queue are deduplicated by their content if the queue asks for that, or by a schedule's id.
    DeliveryDeduplication,
    /// The delivery log of a bus, log deliveries and log policies.
    DeliveryLog,
    /// A `Deny` of reading covers the copies of events, and the fields of requests that could reveal or discard them.
    DenyCoversCopies,
    /// The checks that release 0.3.0 did not make: of every entrance, of redirected events, and of whom a target acts for.
    DenyEverywhere,
    /// The ordered targets of a bus that have the same destination keep one order.
    DestinationOrder,
    /// Messages that are sent directly to a queue.
    DirectSends,
    /// Elections during a leader's lease. An older build that won one would not wait for the end of that lease.
    EarlyElections,
    /// The emulator's reset replaces the default bus.
    EmulatorReset,
    /// Error texts hold what they quote under the key of their event. Older builds would show the ciphertext.
    EncryptedQuotations,
    /// Customer-managed keys, key files, and the replacement of data keys.
    EncryptionKeys,
    /// Validators that check `format`.
    EnforcedFormats,
    /// Validators of events, and quarantined events.
    EventValidation,
    /// Wrapping ranges and `L-n` in cron expressions.
    ExtendedCron,
    /// A new FIFO queue has shard groups of its own.
    FifoGroups,
    /// Security findings, and the targets that respond to them.
    Findings,
    /// A bus takes client tokens also from the events that come from other buses, regions and schedules.
    ForwardedTokens,
    /// The table of generic resources, which also takes over API destinations.
    GenericResources,
    /// Which values of a target's retry policy its request gave.
    GivenRetryValues,
    /// Shard groups can be added, and ordering keys and tokens have slots that can move to them.
    Growth,
    /// Consumers report failures, messages keep the last error, and the history follows messages into their queues.
    /// Alarms on percentiles.
    HandlerErrors,
    /// The origins of events and their attempts in Raft entries, and questions about events and metrics to all nodes.
    History,
    /// A replay keeps the names of the rules that were disabled or lost a target while it ran.
    InterruptedRules,
    /// Certificates and sessions are on record, only those outlast a removal, and exposed keys have a deadline.
    IssuedCredentials,
    /// Logins to Kafka with SASL extensions, and with AWS credentials.
    KafkaLogins,
    /// Aliases of keys, and aliases such as `alias/aws/sqs` for the default encryption.
    KeyAliases,
    /// Automatic rotation of keys, and the list of a key's rotations.
    KeyRotation,
    /// Receives of more than ten messages. Older builds refuse them in apply.
    LargeReceives,
    /// Receives of more than a hundred messages, for the same reason.
    LargerReceives,
    /// A target's newest attempts in its status.
    LastAttempts,
    /// Tasks that move messages out of a dead-letter queue.
    MoveTasks,
    /// The level itself in stored rows and in errors.
    Levels,
    /// Log groups, their streams and their events.
    LogGroups,
    /// OIDC providers, and `Federated` principals in trust policies.
    OidcProviders,
    /// The tags and thumbprints of OIDC providers.
    OidcSettings,
    /// The receipt of an earlier receive deletes a message of a standard queue. An expired receipt of a FIFO queue
    /// cannot change its message's visibility.
    OlderReceipts,
    /// Apply accepts any form of target ARN, and leaves the check of its kind to the proposer.
    OpenTargetArns,
    /// Ordering keys, client tokens, the attempts of puts, and FIFO queues.
    Ordering,
    /// Targets in AWS, and a target's settings for its calls.
    OutsideTargets,
    /// A CloudEvent's `partitionkey` is its ordering key whatever characters it has.
    PartitionKeysOfAnyText,
    /// Partners, their event sources, and the buses of those.
    Partners,
    /// Pipes, the targets in a resource's row, and pipes as the origin of events.
    Pipes,
    /// Searches of the history with a pattern.
    PatternSearch,
    /// API destinations and OAuth servers without TLS.
    PlainHttp,
    /// Redrive allow policies, a queue's time of change, and a message's group, sender and earlier receives.
    QueueAttributes,
    /// Alarms on the metrics of a queue.
    QueueAlarms,
    /// An account's block on public access.
    PublicAccessBlock,
    /// Queue updates, size limits and delays.
    QueueSettings,
    /// The time of the receive in receipt handles.
    ReceiptTimes,
    /// What waits for another account, or has reached it, has that account's key and counts against its quota.
    ReceiversOwnDeliveries,
    /// Redelivery of dead letters.
    Redrive,
    /// Links between regions, forwarders, and buses whose events stay in the region.
    Regions,
    /// A node that cannot reach a target has another node make its calls.
    RelayedCalls,
    /// A node reports since when, and how often in a row, its calls to a target have failed.
    RepeatedFailures,
    /// Replays.
    Replays,
    /// Children, versions and secrets of generic resources, and their references to other accounts.
    ResourceRelations,
    /// A repeated request is applied again if its effect was undone.
    ReusableRequestIds,
    /// Certificate revocations that apply to all nodes.
    Revocations,
    /// Data keys can move to another wrapping key, and earlier root keys can be destroyed.
    Rewrapping,
    /// Client certificates that carry a role session. Older builds refuse their calls.
    RoleCertificates,
    /// The keys that sign role tokens.
    RoleTokens,
    /// Rotation of the root key and the CA.
    Rotation,
    /// Role tokens that are signed with RSA.
    RsaRoleTokens,
    /// The account that created a rule. Older builds assume that it is the bus's account.
    RuleCreators,
    /// Apply checks that a rule and its targets are as they were when a change to them was authorized.
    RuleDigests,
    /// The message attributes of universal targets.
    ScheduleAttributes,
    /// The runs of schedules, and the lanes that deliver them.
    ScheduleRuns,
    /// Schedules with words in capitals, or with an offset as their time zone.
    ScheduleSpellings,
    /// The state of scheduled backups.
    ScheduledBackups,
    /// Schedules and their groups.
    Scheduler,
    /// Schema registries and discovery.
    Schemas,
    /// Raft logs in segment files.
    SegmentLog,
    /// Brokers and gRPC services as targets.
    ServiceDestinations,
    /// Frames that can be compressed, a bus's setting against that, and bodies that several rows share.
    SharedBodies,
    /// ARNs with fewer than six parts in policies, such as `arn:aws:sqs`.
    ShortArns,
    /// The removal of one node of three.
    ShrinkBelowThree,
    /// The keys of the CA and of role tokens can be at an external provider.
    Signers,
    /// Logouts from the console are stored in the control state.
    StoredLogouts,
    /// Tags on queues and policies.
    Tags,
    /// Apply leaves the check of an API destination's region to the proposer, because the emulator changes its own.
    TargetRegionInProposer,
    /// Paused targets, resent events, and circuit breakers in a target's status.
    TargetControls,
    /// A resume or a successful test makes waiting retries due, and leaders say since when they know a target's attempts.
    TargetRecovery,
    /// A deleted principal loses its place in policies and its sessions, identities stay reserved, and link tokens stay used.
    UniqueIdentities,
    /// W3C trace context in payloads.
    TraceContext,
    /// A receive can wait at a group's leader, and join the entry that stores its message.
    WaitingReceives,
    /// A webhook with a new id is a new event although the id is not signed, and the setting against that.
    WebhookDeliveryIds,
    /// Sources of inbound webhooks.
    WebhookSources,
    /// The stored reply to a refused request holds a code instead of a sentence.
    RefusalCodes,
    /// A node sets damaged replicas aside and fetches them again, and keeps copies of its small files.
    Repair,
    /// Stands for anything that was given no feature. No cluster enables it. It stays last, so that it counts the others.
    Unassigned,
}

impl Feature {
    /// The lowest level at which the feature is enabled.
    #[must_use]
    pub const fn level(self) -> u32 {
        match self {
            Self::Base => 0,
            // Release 0.2.0.
            Self::Archives | Self::AuditAnchors | Self::AuditRecords | Self::Backups => 1,
            Self::BuiltinAmazonPolicies | Self::ConnectionUseCheck | Self::DirectSends | Self::EncryptionKeys => 1,
            Self::ExtendedCron | Self::GenericResources | Self::LastAttempts | Self::Levels => 1,
            Self::OidcProviders | Self::OpenTargetArns | Self::PublicAccessBlock | Self::QueueSettings => 1,
            Self::ReceiptTimes | Self::Redrive | Self::Replays | Self::Revocations | Self::Rotation => 1,
            Self::RuleCreators | Self::SegmentLog | Self::ShortArns | Self::Tags => 1,
            // Release 0.3.0.
            Self::Alarms
            | Self::ArchiveGaps
            | Self::AuditCopies
            | Self::CloudEvents
            | Self::ConnectionLogins
            | Self::CronCommas
            | Self::DeliveryLog
            | Self::EventValidation
            | Self::Findings
            | Self::GivenRetryValues
            | Self::History
            | Self::KeyAliases
            | Self::KeyRotation
            | Self::LargeReceives
            | Self::LogGroups
            | Self::MoveTasks
            | Self::OidcSettings
            | Self::OutsideTargets
            | Self::Partners
            | Self::QueueAttributes
            | Self::RefusalCodes
            | Self::Regions
            | Self::Repair
            | Self::ResourceRelations
            | Self::RoleTokens
            | Self::RuleDigests
            | Self::ScheduleRuns
            | Self::Scheduler
            | Self::Schemas
            | Self::ServiceDestinations
            | Self::TargetControls
            | Self::TraceContext
            | Self::WebhookSources => 2,
            // Release 0.4.0.
            Self::AccountQuotas | Self::AuditAcknowledgements | Self::AutomaticLogGroups | Self::ClusterSettings => 3,
            Self::DeadLetterQueueRedrive | Self::DeadLettersUnlimited | Self::DenyEverywhere => 3,
            Self::EarlyElections | Self::EncryptedQuotations | Self::EnforcedFormats | Self::KafkaLogins => 3,
            Self::Ordering | Self::PatternSearch | Self::PlainHttp | Self::QueueAlarms | Self::ReusableRequestIds => 3,
            Self::RoleCertificates | Self::RsaRoleTokens | Self::ScheduleAttributes | Self::ScheduleSpellings => 3,
            Self::ScheduledBackups | Self::SharedBodies | Self::ShrinkBelowThree | Self::TargetRecovery => 3,
            Self::TargetRegionInProposer | Self::UniqueIdentities | Self::WebhookDeliveryIds => 3,
            Self::LargerReceives => 3,
            // Not released.
            Self::BackupFindings => 4,
            Self::BacklogFollowsTarget | Self::DeliveryDeduplication | Self::DestinationOrder => 4,
            Self::ForwardedTokens | Self::OlderReceipts | Self::PartitionKeysOfAnyText => 4,
            Self::Rewrapping => 4,
            Self::InterruptedRules | Self::IssuedCredentials | Self::RepeatedFailures => 4,
            Self::BacklogOrder | Self::BrokenLinks | Self::DeferredIndex | Self::RelayedCalls => 4,
            Self::AccountIsolation | Self::DenyCoversCopies | Self::ReceiversOwnDeliveries | Self::StoredLogouts => 4,
            Self::FifoGroups | Self::Growth | Self::WaitingReceives => 4,
            Self::EmulatorReset | Self::HandlerErrors | Self::Pipes | Self::Signers => 4,
            Self::Unassigned => HIGHEST + 1,
        }
    }

    /// Whether a cluster at `level` may use the feature.
    #[must_use]
    pub const fn is_enabled_at(self, level: u32) -> bool {
        level >= self.level()
    }
}

impl NeedsLevel for ControlChange {
    fn needs_level(&self) -> u32 {
        let Self { command, record, only_in_term: _ } = self;
        let record = if record.is_empty() { Feature::Base } else { Feature::AuditRecords };
        // These two set the level. A new cluster has no other node, and the proposer of a raise has checked them all.
        let sets_level = matches!(command.kind, Some(Kind::Init(_) | Kind::RaiseLevel(_)));
        if sets_level { record.level() } else { record.level().max(command.needs_level()) }
    }
}
