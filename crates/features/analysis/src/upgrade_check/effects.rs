//! Says for each feature what it does to a cluster that never asked for it. The level rises by itself, so a feature
//! cannot be compiled without a row here.

use bascule_statemachine::level::Feature;

use super::affected::{self, Affected};
use super::{Check, entrances, event_flow, logs, missing_principals, policies, targets};

/// A change of behavior that needs no repair, but that the owner should know of.
pub(super) struct Note {
    pub(super) affects: Affected,
    pub(super) change: &'static str,
    pub(super) remedy: &'static str,
}

/// One consequence of a feature.
pub(super) enum Effect {
    /// Something stored stops or starts working.
    Outcome(Check),
    /// Something keeps working, but differently.
    Behavior(Note),
}

/// Nothing changes until a caller uses the feature.
const ON_REQUEST: &[Effect] = &[];
/// Only the stored form changes.
const NOT_VISIBLE: &[Effect] = &[];
const NOTHING_TO_DO: &str = "Nothing.";

/// The features of levels 0 to 2. The upgrade guide has their effects, and [`EARLY_LEVELS`] refers to it.
const EARLY_FEATURES_COUNT: usize = 59;
/// The last level whose features have no rows.
pub(super) const LAST_EARLY_LEVEL: u32 = 2;

pub(super) const EARLY_LEVELS: Note = Note {
    affects: affected::cluster,
    change: "This check does not cover the changes of behavior at feature levels 1 and 2.",
    remedy: "Read the sections for 0.1.0 and 0.2.0 in docs/operate/upgrade.md.",
};

const _: () = assert!(
    EARLY_FEATURES_COUNT + EFFECTS.len() == Feature::Unassigned as usize,
    "give the new feature a row in `EFFECTS`, so that `bascule cluster upgrade check` names what it changes"
);

const fn behavior(affects: Affected, change: &'static str, remedy: &'static str) -> Effect {
    Effect::Behavior(Note { affects, change, remedy })
}

pub(super) const EFFECTS: &[(Feature, &[Effect])] = &[
    (Feature::AccountIsolation, ON_REQUEST),
    (
        Feature::AccountQuotas,
        &[behavior(
            affected::cluster_with_accounts,
            "Each account gets a share of the disk. When the disk runs low, puts of accounts above their share fail.",
            "Watch `bascule quota usage --all-accounts` after the upgrade.",
        )],
    ),
    (Feature::AuditAcknowledgements, ON_REQUEST),
    (Feature::AutomaticLogGroups, &[Effect::Outcome(logs::changes)]),
    (
        Feature::BacklogFollowsTarget,
        &[behavior(
            affected::cluster_with_targets,
            "When a target gets another ARN, its waiting events go there instead of being cancelled.",
            "To drop them, remove the target before you put it again.",
        )],
    ),
    (
        Feature::BacklogOrder,
        &[behavior(
            affected::cluster_with_targets,
            "When a target becomes ordered, its waiting events are delivered in the order of their keys too.",
            NOTHING_TO_DO,
        )],
    ),
    (
        Feature::BrokenLinks,
        &[behavior(
            affected::cluster,
            "While the link between two running nodes is broken, the other nodes lead their groups.",
            NOTHING_TO_DO,
        )],
    ),
    (Feature::ClusterSettings, ON_REQUEST),
    (Feature::DeadLetterQueueRedrive, ON_REQUEST),
    (Feature::DeferredIndex, NOT_VISIBLE),
    (
        Feature::DeadLettersUnlimited,
        &[behavior(
            affected::cluster_with_dead_letters,
            "Buses keep all dead letters and quarantined events for 14 days, not only 10,000 in each shard group.",
            "Leave disk space for them, or purge them.",
        )],
    ),
    (
        Feature::DeliveryDeduplication,
        &[behavior(
            affected::queues_that_deduplicate_content,
            "It also stores only one of the equal bodies that rules and schedules send within five minutes.",
            "If equal bodies are different messages, include the event's id in them, or turn that setting off.",
        )],
    ),
    (Feature::DenyCoversCopies, &[Effect::Outcome(event_flow::changes)]),
    (
        Feature::DenyEverywhere,
        &[
            Effect::Outcome(entrances::changes),
            Effect::Outcome(event_flow::changes),
            Effect::Outcome(logs::denied),
            Effect::Outcome(policies::changes),
            Effect::Outcome(targets::changes),
        ],
    ),
    (
        Feature::DestinationOrder,
        &[behavior(
            affected::rules_with_ordered_targets,
            "An event also waits for the earlier events of its key that other ordered targets of the bus send to the \
             same destination. So a paused or failing target can delay another.",
            NOTHING_TO_DO,
        )],
    ),
    (
        Feature::EarlyElections,
        &[behavior(
            affected::cluster_with_peers,
            "Nodes replace a leader as soon as it refuses their connections, instead of after the election timeout.",
            NOTHING_TO_DO,
        )],
    ),
    (
        Feature::EncryptedQuotations,
        &[behavior(
            affected::cluster_with_targets,
            "Error texts include the replies of webhooks. What they quote is stored under the event's key.",
            "Grant `bascule:GetEvent` to those who need to read the quotations.",
        )],
    ),
    (Feature::EnforcedFormats, ON_REQUEST),
    (
        Feature::ForwardedTokens,
        &[behavior(
            affected::buses_with_token_path,
            "It also takes client tokens from the events of other buses, regions and schedules. It drops a repeat, and \
             refuses other content with a known token.",
            "Check that those events have a different value at the bus's token path, or none.",
        )],
    ),
    (Feature::EmulatorReset, NOT_VISIBLE),
    (
        Feature::FifoGroups,
        &[behavior(
            affected::cluster,
            "New FIFO queues are spread over the shard groups. Existing ones stay in their account's group.",
            NOTHING_TO_DO,
        )],
    ),
    (Feature::Growth, ON_REQUEST),
    (Feature::HandlerErrors, ON_REQUEST),
    (Feature::InterruptedRules, ON_REQUEST),
    (
        Feature::IssuedCredentials,
        &[behavior(
            affected::cluster,
            "After a node's removal, only recorded certificates and sessions work, and the old keys are retired after \
             30 days. Certificates from before the upgrade are recorded when a client presents them.",
            "Before you remove a node, check that `bascule certificate issued` lists all your clients.",
        )],
    ),
    (Feature::KafkaLogins, ON_REQUEST),
    (
        Feature::LargerReceives,
        &[behavior(
            affected::cluster,
            "A subscription to a queue gets up to 500 messages at once instead of 100, if it allows that many in flight.",
            NOTHING_TO_DO,
        )],
    ),
    (
        Feature::OlderReceipts,
        &[behavior(
            affected::cluster,
            "In a standard queue, a delete with the receipt handle of an earlier receive deletes the message. In a \
             FIFO queue, a change of visibility fails once the visibility timeout has ended.",
            "Make consumers of FIFO queues extend the timeout before it ends.",
        )],
    ),
    (
        Feature::Ordering,
        &[
            behavior(
                affected::cluster,
                "A CloudEvent's `partitionkey` becomes its ordering key. All events with one key are stored in one \
                 shard group. If one entry of a batch fails, the later entries with its key fail too.",
                "If you do not want that, omit the attribute.",
            ),
            behavior(
                affected::cluster_with_targets,
                "Targets get a CloudEvent's `partitionkey`: webhooks and brokers in a header, and built-in queues as \
                 the message group. Kafka and Kinesis targets without a key of their own partition by it.",
                "If you do not want that, omit the attribute.",
            ),
            behavior(
                affected::rules_with_fifo_targets,
                "Its FIFO targets get CloudEvents with the same `partitionkey` one after another, so a failing event \
                 delays the later ones. Without a `MessageGroupId`, that key is their message group.",
                "If you do not want that, omit the attribute.",
            ),
        ],
    ),
    (
        Feature::PartitionKeysOfAnyText,
        &[behavior(
            affected::cluster_with_targets,
            "A CloudEvent's `partitionkey` is its ordering key also if it is long, or has spaces or letters outside ASCII.",
            "If you do not want that, omit the attribute.",
        )],
    ),
    (Feature::PatternSearch, ON_REQUEST),
    (Feature::Pipes, ON_REQUEST),
    (Feature::PlainHttp, ON_REQUEST),
    (Feature::QueueAlarms, ON_REQUEST),
    (
        Feature::ReceiversOwnDeliveries,
        &[behavior(
            affected::cluster_with_accounts,
            "Events that wait only for another account count against that account's quota, and so do schedules and \
             schemas. Messages for another account's queue no longer have the sender's customer-managed key.",
            "Watch `bascule quota usage --all-accounts` after the upgrade. To protect such messages with a \
             customer-managed key, give their queue one.",
        )],
    ),
    (
        Feature::RelayedCalls,
        &[behavior(
            affected::cluster_with_targets,
            "A node that cannot reach a target has another node call it. That node's section `[delivery]` decides \
             whether the address is allowed.",
            "Give all nodes the same section `[delivery]`.",
        )],
    ),
    (Feature::RepeatedFailures, ON_REQUEST),
    (
        Feature::ReusableRequestIds,
        &[behavior(
            affected::cluster,
            "A repeated request id or `ClientToken` is applied again if its effect was undone in the meantime.",
            "For the old behavior, give such ids the prefix `once-`.",
        )],
    ),
    (Feature::Rewrapping, ON_REQUEST),
    (Feature::RoleCertificates, ON_REQUEST),
    (Feature::RsaRoleTokens, ON_REQUEST),
    (Feature::ScheduleAttributes, ON_REQUEST),
    (Feature::ScheduleSpellings, ON_REQUEST),
    (Feature::ScheduledBackups, ON_REQUEST),
    (Feature::BackupFindings, NOT_VISIBLE),
    (
        Feature::SharedBodies,
        &[behavior(
            // The history keeps even events that match no rule.
            affected::buses,
            "Its events are compressed before they are encrypted. Their stored size can then reveal a secret to \
             someone who controls another part of the event.",
            "If its events mix secrets with untrusted input, run `bascule bus update NAME --store-uncompressed true` \
             right after the upgrade.",
        )],
    ),
    (Feature::ShrinkBelowThree, ON_REQUEST),
    (Feature::Signers, ON_REQUEST),
    (Feature::StoredLogouts, ON_REQUEST),
    (
        Feature::TargetRecovery,
        &[behavior(
            affected::cluster_with_targets,
            "`bascule target resume` and a successful `bascule target test` make all of a target's waiting retries due.",
            NOTHING_TO_DO,
        )],
    ),
    // The same check moves to another place.
    (Feature::TargetRegionInProposer, &[]),
    (
        Feature::UniqueIdentities,
        &[
            Effect::Outcome(missing_principals::changes),
            behavior(
                affected::cluster_with_principals,
                "Deleting a user or role ends its sessions, and policies do not trust a new one of the same name. \
                 Other accounts cannot reuse a deleted user's certificate identity.",
                "After you recreate a user or role, save the policies that name it again.",
            ),
        ],
    ),
    (Feature::WaitingReceives, NOT_VISIBLE),
    (
        Feature::WebhookDeliveryIds,
        &[behavior(
            affected::webhook_sources_without_signed_ids,
            "Two requests with the same body become two events, unless they have the same delivery id. Its sender \
             signs no such id, so anyone who captures a request can repeat the event.",
            "For the old behavior, run `bascule webhook update NAME --strict-deduplication` right after the upgrade.",
        )],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// With the count that the compiler checks, this shows that no feature is missing.
    #[test]
    fn each_row_is_of_another_feature_above_the_early_levels() {
        for (at, (feature, _)) in EFFECTS.iter().enumerate() {
            assert!(feature.level() > LAST_EARLY_LEVEL && *feature != Feature::Unassigned, "{feature:?}");
            assert!(EFFECTS[..at].iter().all(|(earlier, _)| earlier != feature), "{feature:?} has two rows");
        }
    }
}
