//! Tests that no operation is added without a decision about its effect on the flow of events.

use super::effects;
use crate::operation::Operation;

/// The operations that change state and have no effect, by the reason. Those of IAM and Organizations need no entry.
const WITHOUT_EFFECT: [(&str, &str); 7] = [
    ("its handler checks each dead letter or schedule", "ReceiveMessage Subscribe DeleteScheduleGroup"),
    (
        "the caller supplies the events",
        "PutEvents StreamEvents SendMessage PutLogEvents PutPartnerEvents ImportFindings TestTarget CreateSchedule \
         CreateWebhookSource",
    ),
    (
        "it needs an `Allow` on what it reads or refers to",
        "ResendEvent RedriveDeadLetterQueue CreateDiscoverer StartDiscoverer \
         DeleteValidator CreateAlarm CreateDetector UpdateDetector CreateKeyAlias UpdateKeyAlias DeleteKeyAlias \
         CreateLogPolicy UpdateLogPolicy CreateLogDeliverySource CreateLogDeliveryDestination",
    ),
    (
        "it only stops or drops the events of the resource that it is authorized on",
        "DisableRule DeleteRule RemoveTargets PauseTarget PurgeDeadLetters PurgeQueue DeleteMessage DeleteLogStream \
         ChangeMessageVisibility CancelMessageMoveTask PauseRegionLink DeleteRegionLink DeleteDetector",
    ),
    (
        "it manages permissions, or who may send",
        "RemovePermission DeleteQueuePolicy RemoveQueuePermission \
         PutRegistryPolicy DeleteRegistryPolicy TagResource UntagResource TagQueue UntagQueue SetUserIdentities \
         RevokeRoleSessions ReopenAccount UpdateAccountSettings CreateRegionAcceptance UpdateRegionAcceptance \
         DeleteRegionAcceptance RedeemRegionLinkToken PauseRegionAcceptance ResumeRegionAcceptance CreatePartner \
         UpdatePartner DeletePartner CreatePartnerEventSource DeletePartnerEventSource ActivateEventSource \
         DeactivateEventSource ReleaseIdentity",
    ),
    (
        "no stored setting sends events to what it changes",
        "CreateLogStream CreateRegistry UpdateRegistry DeleteRegistry CreateSchema DeleteSchema \
         UpdateLogDeliverySource CreateScheduleGroup UpdateScheduleGroup",
    ),
    (
        "it manages keys or the cluster",
        "CreateEncryptionKey UpdateEncryptionKey RotateEncryptionKey DisableEncryptionKey EnableEncryptionKey \
         ScheduleKeyDeletion CancelKeyDeletion EnableKeyRotation DisableKeyRotation DestroyEncryptionKey \
         RotateDataKeys UpdateQuotas CreateJoinToken DeleteJoinToken FinishUpgrade HoldUpgrade ResumeUpgrade \
         RevokeCertificate StartRotation RetireOldKeys RotateRoleTokenKey DrainNode ResumeNode RemoveNode \
         UpdateClusterSettings UpdateAccountQuotas AcknowledgeAuditLoss",
    ),
];

#[test]
fn every_change_has_an_effect_or_a_reason() {
    let listed: Vec<&str> = WITHOUT_EFFECT.iter().flat_map(|(_, names)| names.split(' ')).collect();
    let is_of_iam = |it: &Operation| ["iam:", "organizations:"].iter().any(|prefix| it.action().starts_with(prefix));
    let changes = Operation::ALL.iter().filter(|it| it.changes() && !is_of_iam(it));
    let undecided: Vec<_> = changes.filter(|it| effects(**it).is_empty() != listed.contains(&it.name())).collect();
    assert!(undecided.is_empty(), "put each of {undecided:?} either into `effects` or into `WITHOUT_EFFECT`");
}
