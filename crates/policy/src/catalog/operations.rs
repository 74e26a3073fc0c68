//! Declares every API operation: its policy action, whether it changes state, and the action's resource types.
//!
//! The gRPC routes, the audit log, the linter and the analyzer all read this table. An `rpc` in `proto/` without a row
//! does not compile. Actions that exist in AWS keep their names; the others have the prefix `bascule:`.
//!
//! To add an operation:
//!
//! 1. Add its `rpc` to `proto/`, and its row to this table. Give each new text field the option `audit`, which decides
//!    what audit records show. Give every new field the option `effect`, from which `permissions::flow` derives checks.
//! 2. List the operation in `feature!` in the `lib.rs` of one feature. The daemon does not compile until you do.
//! 3. In that feature's `access.rs`, say in `requires_permission!` which resource a request names.
//! 4. In its handlers, write a function that validates the request and a method that executes it. List both in
//!    `handlers!`.
//! 5. Add a row in `tests/tests/access/permissions/`, which proves that the call is refused without its right. An
//!    update also needs a row in `tests/tests/access/updates.rs`. What an update needs because of the stored resource
//!    goes into `permissions::updates`. A test in `permissions::flow` asks what a change does to where events go.
//! 6. For a new service, add an entry to `stubs!` in `crates/api/src/client.rs`. A CLI verb calls `client.read`, or
//!    `client.write` for a change that its request id makes safe to retry.
//! 7. Run `clients/go/run generate`, and commit the Go stubs. The other clients generate theirs when they are built.
//!
//! Code that must tell two refusals apart gives each a `model::cause::Cause`, and never reads their text.
//!
//! Only decoding, the handler and encoding may depend on an operation's types, because generic code is compiled again
//! for each operation. Each crate that awaits an `async fn` compiles it again too, so a large one that features share
//! returns a boxed future.

use super::{
    ACCOUNT, ALARM, ARCHIVE, BUS, CLUSTER, CONNECTION, CONTROL_POLICY, DESTINATION, DETECTOR, DISCOVERER,
    ENCRYPTION_KEY, EVENT_SOURCE, KEY_ALIAS, LOG_GROUP, NODE, OIDC_PROVIDER, PARTNER, POLICY, QUEUE, REGION_ACCEPTANCE,
    REGION_LINK, REGISTRY, REPLAY, ROLE, ROOT, RULE, ResourceType, SCHEDULE, SCHEDULE_GROUP, SCHEMA, TARGET, UNIT,
    USER, VALIDATOR, WEBHOOK_SOURCE,
};
use super::{LOG_DELIVERY, LOG_DESTINATION, LOG_POLICY, LOG_SOURCE, PIPE};

macro_rules! operations {
    ($($name:ident $action:literal $effect:ident [$($resource:ident),*];)+) => {
        /// An API operation.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(missing_docs, reason = "operations are documented in the .proto files")]
        pub enum Operation { $($name,)+ }

        impl Operation {
            /// Every operation.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];

            /// Returns the gRPC method name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)+ }
            }

            /// Returns the policy action that the operation requires.
            #[must_use]
            pub const fn action(self) -> &'static str {
                match self { $(Self::$name => $action,)+ }
            }

            /// Whether the operation modifies state.
            #[must_use]
            pub const fn changes(self) -> bool {
                match self { $(Self::$name => operations!(@$effect),)+ }
            }

            /// Returns the resource types of the action. Without any, it is authorized against `*`.
            pub(super) const fn resource_types(self) -> &'static [&'static ResourceType] {
                match self { $(Self::$name => &[$($resource),*],)+ }
            }
        }
    };
    (@changes) => { true };
    (@reads) => { false };
}

operations! {
    PutEvents "events:PutEvents" changes [BUS];
    StreamEvents "events:PutEvents" changes [BUS];
    CreateEventBus "events:CreateEventBus" changes [BUS];
    DescribeEventBus "events:DescribeEventBus" reads [BUS];
    UpdateEventBus "events:UpdateEventBus" changes [BUS];
    DeleteEventBus "events:DeleteEventBus" changes [BUS];
    PutPermission "events:PutPermission" changes [BUS];
    RemovePermission "events:RemovePermission" changes [BUS];
    PutRule "events:PutRule" changes [RULE];
    DescribeRule "events:DescribeRule" reads [RULE];
    ListRules "events:ListRules" reads [RULE];
    EnableRule "events:EnableRule" changes [RULE];
    DisableRule "events:DisableRule" changes [RULE];
    DeleteRule "events:DeleteRule" changes [RULE];
    PutTargets "events:PutTargets" changes [RULE];
    RemoveTargets "events:RemoveTargets" changes [RULE];
    ListTargetsByRule "events:ListTargetsByRule" reads [RULE];
    ListRuleNamesByTarget "events:ListRuleNamesByTarget" reads [RULE];
    TagResource "events:TagResource" changes [BUS, RULE, DETECTOR, PARTNER, ARCHIVE, DESTINATION, VALIDATOR, WEBHOOK_SOURCE, ALARM];
    UntagResource "events:UntagResource" changes [BUS, RULE, DETECTOR, PARTNER, ARCHIVE, DESTINATION, VALIDATOR, WEBHOOK_SOURCE, ALARM];
    ListTagsForResource "events:ListTagsForResource" reads [BUS, RULE, DETECTOR, PARTNER, ARCHIVE, DESTINATION, VALIDATOR, WEBHOOK_SOURCE, ALARM];
    CreateArchive "events:CreateArchive" changes [ARCHIVE, BUS];
    DescribeArchive "events:DescribeArchive" reads [ARCHIVE];
    UpdateArchive "events:UpdateArchive" changes [ARCHIVE];
    DeleteArchive "events:DeleteArchive" changes [ARCHIVE];
    ListArchives "events:ListArchives" reads [];
    CreateLogGroup "logs:CreateLogGroup" changes [LOG_GROUP];
    DescribeLogGroup "logs:DescribeLogGroups" reads [LOG_GROUP];
    UpdateLogGroup "bascule:UpdateLogGroup" changes [LOG_GROUP];
    DeleteLogGroup "logs:DeleteLogGroup" changes [LOG_GROUP];
    ListLogGroups "logs:DescribeLogGroups" reads [LOG_GROUP];
    CreateLogStream "logs:CreateLogStream" changes [LOG_GROUP];
    DeleteLogStream "logs:DeleteLogStream" changes [LOG_GROUP];
    ListLogStreams "logs:DescribeLogStreams" reads [LOG_GROUP];
    PutLogEvents "logs:PutLogEvents" changes [LOG_GROUP];
    GetLogEvents "logs:GetLogEvents" reads [LOG_GROUP];
    FilterLogEvents "logs:FilterLogEvents" reads [LOG_GROUP];
    CreateRegistry "schemas:CreateRegistry" changes [REGISTRY];
    DescribeRegistry "schemas:DescribeRegistry" reads [REGISTRY];
    UpdateRegistry "schemas:UpdateRegistry" changes [REGISTRY];
    DeleteRegistry "schemas:DeleteRegistry" changes [REGISTRY];
    ListRegistries "schemas:ListRegistries" reads [];
    PutRegistryPolicy "schemas:PutResourcePolicy" changes [REGISTRY];
    GetRegistryPolicy "schemas:GetResourcePolicy" reads [REGISTRY];
    DeleteRegistryPolicy "schemas:DeleteResourcePolicy" changes [REGISTRY];
    CreateSchema "schemas:CreateSchema" changes [SCHEMA];
    DescribeSchema "schemas:DescribeSchema" reads [SCHEMA];
    UpdateSchema "schemas:UpdateSchema" changes [SCHEMA];
    DeleteSchema "schemas:DeleteSchema" changes [SCHEMA];
    ListSchemas "schemas:ListSchemas" reads [SCHEMA];
    ListSchemaVersions "schemas:ListSchemaVersions" reads [SCHEMA];
    DeleteSchemaVersion "schemas:DeleteSchemaVersion" changes [SCHEMA];
    SearchSchemas "schemas:SearchSchemas" reads [SCHEMA];
    CheckEvent "schemas:DescribeSchema" reads [SCHEMA];
    ListReplays "events:ListReplays" reads [];
    StartReplay "events:StartReplay" changes [REPLAY, ARCHIVE, BUS];
    DescribeReplay "events:DescribeReplay" reads [REPLAY];
    CancelReplay "events:CancelReplay" changes [REPLAY];
    PauseReplay "bascule:PauseReplay" changes [REPLAY];
    ResumeReplay "bascule:ResumeReplay" changes [REPLAY];
    DeleteReplay "bascule:DeleteReplay" changes [REPLAY];
    ReadArchive "bascule:ReadArchive" reads [ARCHIVE];
    CreateApiDestination "events:CreateApiDestination" changes [DESTINATION, CONNECTION];
    UpdateApiDestination "events:UpdateApiDestination" changes [DESTINATION, CONNECTION];
    DescribeApiDestination "events:DescribeApiDestination" reads [DESTINATION];
    DeleteApiDestination "events:DeleteApiDestination" changes [DESTINATION];
    CreateServiceDestination "bascule:CreateServiceDestination" changes [TARGET, CONNECTION];
    UpdateServiceDestination "bascule:UpdateServiceDestination" changes [TARGET, CONNECTION];
    DescribeServiceDestination "bascule:DescribeServiceDestination" reads [TARGET];
    DeleteServiceDestination "bascule:DeleteServiceDestination" changes [TARGET];
    ListServiceDestinations "bascule:ListServiceDestinations" reads [];
    CreateConnection "events:CreateConnection" changes [CONNECTION];
    DescribeConnection "events:DescribeConnection" reads [CONNECTION];
    UpdateConnection "events:UpdateConnection" changes [CONNECTION];
    DeleteConnection "events:DeleteConnection" changes [CONNECTION];
    DeauthorizeConnection "events:DeauthorizeConnection" changes [CONNECTION];
    ListEventBuses "events:ListEventBuses" reads [];
    TestEventPattern "events:TestEventPattern" reads [];
    TryPattern "events:TestEventPattern" reads [];
    ListApiDestinations "events:ListApiDestinations" reads [];
    ListConnections "events:ListConnections" reads [];
    CreateQueue "sqs:CreateQueue" changes [QUEUE];
    DeleteQueue "sqs:DeleteQueue" changes [QUEUE];
    PurgeQueue "sqs:PurgeQueue" changes [QUEUE];
    DescribeQueue "sqs:GetQueueAttributes" reads [QUEUE];
    UpdateQueue "sqs:SetQueueAttributes" changes [QUEUE];
    PutQueuePolicy "sqs:SetQueueAttributes" changes [QUEUE];
    DeleteQueuePolicy "sqs:SetQueueAttributes" changes [QUEUE];
    SendMessage "sqs:SendMessage" changes [QUEUE];
    GetQueueArn "sqs:GetQueueUrl" reads [QUEUE];
    TagQueue "sqs:TagQueue" changes [QUEUE];
    UntagQueue "sqs:UntagQueue" changes [QUEUE];
    ListQueueTags "sqs:ListQueueTags" reads [QUEUE];
    AddQueuePermission "sqs:AddPermission" changes [QUEUE];
    RemoveQueuePermission "sqs:RemovePermission" changes [QUEUE];
    ListDeadLetterSourceQueues "sqs:ListDeadLetterSourceQueues" reads [QUEUE];
    StartMessageMoveTask "sqs:StartMessageMoveTask" changes [QUEUE];
    CancelMessageMoveTask "sqs:CancelMessageMoveTask" changes [QUEUE];
    ListMessageMoveTasks "sqs:ListMessageMoveTasks" reads [QUEUE];
    ReceiveMessage "sqs:ReceiveMessage" changes [QUEUE];
    Subscribe "sqs:ReceiveMessage" changes [QUEUE];
    DeleteMessage "sqs:DeleteMessage" changes [QUEUE];
    ChangeMessageVisibility "sqs:ChangeMessageVisibility" changes [QUEUE];
    FailMessage "sqs:ChangeMessageVisibility" changes [QUEUE];
    PeekMessages "sqs:ReceiveMessage" reads [QUEUE];
    DescribeQueueStatus "bascule:DescribeQueueStatus" reads [QUEUE];
    ListQueues "sqs:ListQueues" reads [];
    CreateEncryptionKey "kms:CreateKey" changes [ENCRYPTION_KEY];
    DescribeEncryptionKey "kms:DescribeKey" reads [ENCRYPTION_KEY];
    UpdateEncryptionKey "kms:UpdateKeyDescription" changes [ENCRYPTION_KEY];
    RotateEncryptionKey "kms:RotateKeyOnDemand" changes [ENCRYPTION_KEY];
    DisableEncryptionKey "kms:DisableKey" changes [ENCRYPTION_KEY];
    EnableEncryptionKey "kms:EnableKey" changes [ENCRYPTION_KEY];
    ScheduleKeyDeletion "kms:ScheduleKeyDeletion" changes [ENCRYPTION_KEY];
    CancelKeyDeletion "kms:CancelKeyDeletion" changes [ENCRYPTION_KEY];
    ListEncryptionKeys "kms:ListKeys" reads [];
    EnableKeyRotation "kms:EnableKeyRotation" changes [ENCRYPTION_KEY];
    DisableKeyRotation "kms:DisableKeyRotation" changes [ENCRYPTION_KEY];
    CreateKeyAlias "kms:CreateAlias" changes [KEY_ALIAS, ENCRYPTION_KEY];
    DescribeKeyAlias "bascule:DescribeKeyAlias" reads [KEY_ALIAS];
    UpdateKeyAlias "kms:UpdateAlias" changes [KEY_ALIAS, ENCRYPTION_KEY];
    DeleteKeyAlias "kms:DeleteAlias" changes [KEY_ALIAS, ENCRYPTION_KEY];
    ListKeyAliases "kms:ListAliases" reads [];
    DestroyEncryptionKey "bascule:DestroyKey" changes [ENCRYPTION_KEY];
    RotateDataKeys "bascule:RotateDataKeys" changes [BUS, QUEUE, ARCHIVE, LOG_GROUP, CLUSTER];
    RewrapDataKeys "bascule:RewrapDataKeys" changes [ENCRYPTION_KEY];
    RewrapUnderRootKey "bascule:RewrapUnderRootKey" changes [CLUSTER];
    DestroyOldRootKeys "bascule:DestroyOldRootKeys" changes [CLUSTER];
    LookupEvents "cloudtrail:LookupEvents" reads [];
    TailAuditRecords "cloudtrail:LookupEvents" reads [];
    TailEvents "bascule:TailEvents" reads [BUS];
    ListRecordedDeliveries "bascule:TailEvents" reads [BUS];
    GetEvent "bascule:GetEvent" reads [BUS, SCHEDULE_GROUP];
    ExplainEvent "bascule:ReadEventHistory" reads [BUS, SCHEDULE_GROUP];
    SearchEvents "bascule:ReadEventHistory" reads [BUS, SCHEDULE_GROUP];
    ListDeadLetters "bascule:ListDeadLetters" reads [BUS, SCHEDULE_GROUP];
    RedriveDeadLetters "bascule:RedriveDeadLetters" changes [BUS, SCHEDULE_GROUP];
    RedriveDeadLetterQueue "sqs:StartMessageMoveTask" changes [QUEUE];
    PurgeDeadLetters "bascule:PurgeDeadLetters" changes [BUS, SCHEDULE_GROUP];
    DescribeDelivery "bascule:DescribeDelivery" reads [RULE];
    PauseTarget "bascule:PauseTarget" changes [RULE];
    ResumeTarget "bascule:ResumeTarget" changes [RULE];
    TestTarget "bascule:TestTarget" changes [RULE];
    ResendEvent "bascule:ResendEvent" changes [RULE];
    CheckTargetHealth "bascule:CheckTargetHealth" reads [RULE];
    ListBlockedKeys "bascule:ListBlockedKeys" reads [RULE];
    UnblockKey "bascule:UnblockKey" changes [RULE];
    ListMetrics "bascule:ListMetrics" reads [];
    GetMetricData "bascule:GetMetricData" reads [BUS, RULE, QUEUE];
    GetMetricTotals "bascule:GetMetricData" reads [BUS, RULE, QUEUE];
    CreateValidator "bascule:CreateValidator" changes [VALIDATOR];
    DescribeValidator "bascule:DescribeValidator" reads [VALIDATOR];
    UpdateValidator "bascule:UpdateValidator" changes [VALIDATOR, BUS];
    DeleteValidator "bascule:DeleteValidator" changes [VALIDATOR];
    ListValidators "bascule:ListValidators" reads [];

    CreateWebhookSource "bascule:CreateWebhookSource" changes [WEBHOOK_SOURCE];
    DescribeWebhookSource "bascule:DescribeWebhookSource" reads [WEBHOOK_SOURCE];
    UpdateWebhookSource "bascule:UpdateWebhookSource" changes [WEBHOOK_SOURCE];
    DeleteWebhookSource "bascule:DeleteWebhookSource" changes [WEBHOOK_SOURCE];
    ListWebhookSources "bascule:ListWebhookSources" reads [];
    CreateLogPolicy "logs:PutResourcePolicy" changes [LOG_POLICY, LOG_GROUP];
    DescribeLogPolicy "logs:DescribeResourcePolicies" reads [LOG_POLICY];
    UpdateLogPolicy "logs:PutResourcePolicy" changes [LOG_POLICY, LOG_GROUP];
    DeleteLogPolicy "logs:DeleteResourcePolicy" changes [LOG_POLICY];
    ListLogPolicies "logs:DescribeResourcePolicies" reads [LOG_POLICY];
    CreateLogDeliverySource "logs:PutDeliverySource" changes [LOG_SOURCE];
    DescribeLogDeliverySource "logs:GetDeliverySource" reads [LOG_SOURCE];
    UpdateLogDeliverySource "logs:PutDeliverySource" changes [LOG_SOURCE];
    DeleteLogDeliverySource "logs:DeleteDeliverySource" changes [LOG_SOURCE];
    ListLogDeliverySources "logs:DescribeDeliverySources" reads [];
    CreateLogDeliveryDestination "logs:PutDeliveryDestination" changes [LOG_DESTINATION];
    DescribeLogDeliveryDestination "logs:GetDeliveryDestination" reads [LOG_DESTINATION];
    UpdateLogDeliveryDestination "logs:PutDeliveryDestination" changes [LOG_DESTINATION];
    DeleteLogDeliveryDestination "logs:DeleteDeliveryDestination" changes [LOG_DESTINATION];
    ListLogDeliveryDestinations "logs:DescribeDeliveryDestinations" reads [];
    CreateLogDelivery "logs:CreateDelivery" changes [LOG_DELIVERY];
    DescribeLogDelivery "logs:GetDelivery" reads [LOG_DELIVERY];
    UpdateLogDelivery "logs:UpdateDeliveryConfiguration" changes [LOG_DELIVERY];
    DeleteLogDelivery "logs:DeleteDelivery" changes [LOG_DELIVERY];
    ListLogDeliveries "logs:DescribeDeliveries" reads [];
    CreateSchedule "scheduler:CreateSchedule" changes [SCHEDULE];
    DescribeSchedule "scheduler:GetSchedule" reads [SCHEDULE];
    UpdateSchedule "scheduler:UpdateSchedule" changes [SCHEDULE];
    DeleteSchedule "scheduler:DeleteSchedule" changes [SCHEDULE];
    ListSchedules "scheduler:ListSchedules" reads [];
    CreateScheduleGroup "scheduler:CreateScheduleGroup" changes [SCHEDULE_GROUP];
    DescribeScheduleGroup "scheduler:GetScheduleGroup" reads [SCHEDULE_GROUP];
    UpdateScheduleGroup "bascule:UpdateScheduleGroup" changes [SCHEDULE_GROUP];
    DeleteScheduleGroup "scheduler:DeleteScheduleGroup" changes [SCHEDULE_GROUP];
    ListScheduleGroups "scheduler:ListScheduleGroups" reads [];
    CreatePipe "pipes:CreatePipe" changes [PIPE];
    DescribePipe "pipes:DescribePipe" reads [PIPE];
    UpdatePipe "pipes:UpdatePipe" changes [PIPE];
    DeletePipe "pipes:DeletePipe" changes [PIPE];
    ListPipes "pipes:ListPipes" reads [];
    StartPipe "pipes:StartPipe" changes [PIPE];
    StopPipe "pipes:StopPipe" changes [PIPE];
    GetPipeStatus "pipes:DescribePipe" reads [PIPE];
    CreateDiscoverer "schemas:CreateDiscoverer" changes [DISCOVERER];
    DescribeDiscoverer "schemas:DescribeDiscoverer" reads [DISCOVERER];
    UpdateDiscoverer "schemas:UpdateDiscoverer" changes [DISCOVERER];
    DeleteDiscoverer "schemas:DeleteDiscoverer" changes [DISCOVERER];
    ListDiscoverers "schemas:ListDiscoverers" reads [];
    StartDiscoverer "schemas:StartDiscoverer" changes [DISCOVERER];
    StopDiscoverer "schemas:StopDiscoverer" changes [DISCOVERER];
    GetDiscoveredSchema "schemas:GetDiscoveredSchema" reads [];
    CreateAlarm "bascule:CreateAlarm" changes [ALARM];
    DescribeAlarm "bascule:DescribeAlarm" reads [ALARM];
    UpdateAlarm "bascule:UpdateAlarm" changes [ALARM];
    DeleteAlarm "bascule:DeleteAlarm" changes [ALARM];
    ListAlarms "bascule:ListAlarms" reads [];
    CreateDetector "bascule:CreateDetector" changes [DETECTOR];
    DescribeDetector "bascule:DescribeDetector" reads [DETECTOR];
    UpdateDetector "bascule:UpdateDetector" changes [DETECTOR];
    DeleteDetector "bascule:DeleteDetector" changes [DETECTOR];
    ListDetectors "bascule:ListDetectors" reads [];
    ImportFindings "bascule:ImportFindings" changes [BUS];
    DescribeClusterSettings "bascule:DescribeClusterSettings" reads [CLUSTER];
    UpdateClusterSettings "bascule:UpdateClusterSettings" changes [CLUSTER];
    DescribeQuotas "bascule:DescribeQuotas" reads [];
    UpdateQuotas "bascule:UpdateQuotas" changes [];
    UpdateAccountQuotas "bascule:UpdateAccountQuotas" changes [];
    DescribeQuotaUsage "bascule:DescribeQuotaUsage" reads [];
    DescribeCluster "bascule:DescribeCluster" reads [CLUSTER];
    CreateBackup "bascule:CreateBackup" reads [CLUSTER];
    CreateEmergencyBackup "bascule:CreateEmergencyBackup" reads [CLUSTER];
    ListNodes "bascule:ListNodes" reads [CLUSTER];
    CreateJoinToken "bascule:CreateJoinToken" changes [CLUSTER];
    ListJoinTokens "bascule:ListJoinTokens" reads [CLUSTER];
    DeleteJoinToken "bascule:DeleteJoinToken" changes [CLUSTER];
    GrowCluster "bascule:GrowCluster" changes [CLUSTER];
    FinishUpgrade "bascule:FinishUpgrade" changes [CLUSTER];
    ListUpgradeChanges "bascule:ListUpgradeChanges" reads [CLUSTER];
    HoldUpgrade "bascule:HoldUpgrade" changes [CLUSTER];
    ResumeUpgrade "bascule:ResumeUpgrade" changes [CLUSTER];
    RevokeCertificate "bascule:RevokeCertificate" changes [CLUSTER];
    ListRevokedCertificates "bascule:ListRevokedCertificates" reads [CLUSTER];
    ListIssuedCertificates "bascule:ListIssuedCertificates" reads [CLUSTER];
    CloseFirstUseWindow "bascule:CloseFirstUseWindow" changes [CLUSTER];
    StartRotation "bascule:StartRotation" changes [CLUSTER];
    DescribeRotation "bascule:DescribeRotation" reads [CLUSTER];
    RetireOldKeys "bascule:RetireOldKeys" changes [CLUSTER];
    PostponeRetirement "bascule:PostponeRetirement" changes [CLUSTER];
    DescribeRoleTokenIssuer "bascule:DescribeRoleTokenIssuer" reads [];
    RotateRoleTokenKey "bascule:RotateRoleTokenKey" changes [CLUSTER];
    CreateConsoleLink "bascule:CreateConsoleLink" reads [];
    CreateRegionLink "bascule:CreateRegionLink" changes [REGION_LINK];
    DescribeRegionLink "bascule:DescribeRegionLink" reads [REGION_LINK];
    UpdateRegionLink "bascule:UpdateRegionLink" changes [REGION_LINK];
    DeleteRegionLink "bascule:DeleteRegionLink" changes [REGION_LINK];
    ListRegionLinks "bascule:ListRegionLinks" reads [];
    IssueRegionLinkToken "bascule:IssueRegionLinkToken" changes [REGION_LINK];
    PauseRegionLink "bascule:PauseRegionLink" changes [REGION_LINK];
    ResumeRegionLink "bascule:ResumeRegionLink" changes [REGION_LINK];
    GetRegionLinkStatus "bascule:GetRegionLinkStatus" reads [REGION_LINK];
    CreateRegionAcceptance "bascule:CreateRegionAcceptance" changes [REGION_ACCEPTANCE];
    DescribeRegionAcceptance "bascule:DescribeRegionAcceptance" reads [REGION_ACCEPTANCE];
    UpdateRegionAcceptance "bascule:UpdateRegionAcceptance" changes [REGION_ACCEPTANCE];
    DeleteRegionAcceptance "bascule:DeleteRegionAcceptance" changes [REGION_ACCEPTANCE];
    ListRegionAcceptances "bascule:ListRegionAcceptances" reads [];
    RedeemRegionLinkToken "bascule:RedeemRegionLinkToken" changes [REGION_ACCEPTANCE];
    PauseRegionAcceptance "bascule:PauseRegionAcceptance" changes [REGION_ACCEPTANCE];
    ResumeRegionAcceptance "bascule:ResumeRegionAcceptance" changes [REGION_ACCEPTANCE];
    GetRegionAcceptanceStatus "bascule:GetRegionAcceptanceStatus" reads [REGION_ACCEPTANCE];
    CreatePartner "bascule:CreatePartner" changes [PARTNER];
    DescribePartner "bascule:DescribePartner" reads [PARTNER];
    UpdatePartner "bascule:UpdatePartner" changes [PARTNER];
    DeletePartner "bascule:DeletePartner" changes [PARTNER];
    ListPartners "bascule:ListPartners" reads [];
    CreatePartnerEventSource "events:CreatePartnerEventSource" changes [EVENT_SOURCE];
    DescribePartnerEventSource "events:DescribePartnerEventSource" reads [EVENT_SOURCE];
    DeletePartnerEventSource "events:DeletePartnerEventSource" changes [EVENT_SOURCE];
    ListPartnerEventSources "events:ListPartnerEventSources" reads [];
    ListPartnerEventSourceAccounts "events:ListPartnerEventSourceAccounts" reads [EVENT_SOURCE];
    PutPartnerEvents "events:PutPartnerEvents" changes [EVENT_SOURCE];
    DescribeEventSource "events:DescribeEventSource" reads [EVENT_SOURCE];
    ListEventSources "events:ListEventSources" reads [];
    ActivateEventSource "events:ActivateEventSource" changes [EVENT_SOURCE];
    DeactivateEventSource "events:DeactivateEventSource" changes [EVENT_SOURCE];
    GetAuditPublicKey "bascule:GetAuditPublicKey" reads [CLUSTER];
    GetAuditManifest "bascule:GetAuditManifest" reads [CLUSTER];
    ReadAuditLog "bascule:ReadAuditLog" reads [CLUSTER];
    AcknowledgeAuditLoss "bascule:AcknowledgeAuditLoss" changes [CLUSTER];
    DrainNode "bascule:DrainNode" changes [NODE];
    ResumeNode "bascule:ResumeNode" changes [NODE];
    RemoveNode "bascule:RemoveNode" changes [NODE];
    CanStopNode "bascule:CanStopNode" reads [NODE];
    ListAccess "bascule:AnalyzeAccess" reads [];
    ListFindings "bascule:AnalyzeAccess" reads [];
    CheckPolicy "bascule:AnalyzeAccess" reads [];
    TryPolicy "bascule:AnalyzeAccess" reads [];
    ListUnusedAccess "bascule:ListUnusedAccess" reads [];
    DescribeAccountSettings "bascule:DescribeAccountSettings" reads [];
    UpdateAccountSettings "bascule:UpdateAccountSettings" changes [];
    SetUserIdentities "bascule:SetUserIdentities" changes [USER];
    ListReservedIdentities "bascule:DescribeReservedIdentities" reads [];
    ReleaseIdentity "bascule:ReleaseIdentity" changes [];
    RevokeRoleSessions "bascule:RevokeRoleSessions" changes [ROLE];
    ReopenAccount "bascule:ReopenAccount" changes [ACCOUNT];
    CreateOidcProvider "iam:CreateOpenIDConnectProvider" changes [OIDC_PROVIDER];
    DescribeOidcProvider "iam:GetOpenIDConnectProvider" reads [OIDC_PROVIDER];
    UpdateOidcProvider "iam:UpdateOpenIDConnectProvider" changes [OIDC_PROVIDER];
    DeleteOidcProvider "iam:DeleteOpenIDConnectProvider" changes [OIDC_PROVIDER];
    ListOidcProviders "iam:ListOpenIDConnectProviders" reads [];
    CreateUser "iam:CreateUser" changes [USER];
    GetUser "iam:GetUser" reads [USER];
    UpdateUser "iam:UpdateUser" changes [USER];
    DeleteUser "iam:DeleteUser" changes [USER];
    PutUserPolicy "iam:PutUserPolicy" changes [USER];
    DeleteUserPolicy "iam:DeleteUserPolicy" changes [USER];
    AttachUserPolicy "iam:AttachUserPolicy" changes [USER];
    DetachUserPolicy "iam:DetachUserPolicy" changes [USER];
    TagUser "iam:TagUser" changes [USER];
    UntagUser "iam:UntagUser" changes [USER];
    CreateAccessKey "iam:CreateAccessKey" changes [USER];
    ListAccessKeys "iam:ListAccessKeys" reads [USER];
    UpdateAccessKey "iam:UpdateAccessKey" changes [USER];
    DeleteAccessKey "iam:DeleteAccessKey" changes [USER];
    CreateRole "iam:CreateRole" changes [ROLE];
    GetRole "iam:GetRole" reads [ROLE];
    UpdateRole "iam:UpdateRole" changes [ROLE];
    UpdateAssumeRolePolicy "iam:UpdateAssumeRolePolicy" changes [ROLE];
    DeleteRole "iam:DeleteRole" changes [ROLE];
    PutRolePolicy "iam:PutRolePolicy" changes [ROLE];
    DeleteRolePolicy "iam:DeleteRolePolicy" changes [ROLE];
    AttachRolePolicy "iam:AttachRolePolicy" changes [ROLE];
    DetachRolePolicy "iam:DetachRolePolicy" changes [ROLE];
    TagRole "iam:TagRole" changes [ROLE];
    UntagRole "iam:UntagRole" changes [ROLE];
    CreatePolicy "iam:CreatePolicy" changes [POLICY];
    GetPolicy "iam:GetPolicy" reads [POLICY];
    DeletePolicy "iam:DeletePolicy" changes [POLICY];
    CreatePolicyVersion "iam:CreatePolicyVersion" changes [POLICY];
    DeletePolicyVersion "iam:DeletePolicyVersion" changes [POLICY];
    TagPolicy "iam:TagPolicy" changes [POLICY];
    UntagPolicy "iam:UntagPolicy" changes [POLICY];
    SetDefaultPolicyVersion "iam:SetDefaultPolicyVersion" changes [POLICY];
    SimulatePrincipalPolicy "iam:SimulatePrincipalPolicy" reads [USER, ROLE];
    ListUsers "iam:ListUsers" reads [];
    ListRoles "iam:ListRoles" reads [];
    ListPolicies "iam:ListPolicies" reads [];
    CreateOrganizationalUnit "organizations:CreateOrganizationalUnit" changes [ROOT, UNIT];
    UpdateOrganizationalUnit "organizations:UpdateOrganizationalUnit" changes [UNIT];
    DeleteOrganizationalUnit "organizations:DeleteOrganizationalUnit" changes [UNIT];
    CreateAccount "organizations:CreateAccount" changes [ROOT, UNIT, ACCOUNT];
    MoveAccount "organizations:MoveAccount" changes [ROOT, UNIT, ACCOUNT];
    DescribeAccount "organizations:DescribeAccount" reads [ACCOUNT];
    CloseAccount "organizations:CloseAccount" changes [ACCOUNT];
    UpdateControlPolicy "organizations:UpdatePolicy" changes [CONTROL_POLICY];
    DescribeControlPolicy "organizations:DescribePolicy" reads [CONTROL_POLICY];
    DeleteControlPolicy "organizations:DeletePolicy" changes [CONTROL_POLICY];
    AttachControlPolicy "organizations:AttachPolicy" changes [ROOT, UNIT, ACCOUNT, CONTROL_POLICY];
    DetachControlPolicy "organizations:DetachPolicy" changes [ROOT, UNIT, ACCOUNT, CONTROL_POLICY];
    DescribeOrganization "organizations:DescribeOrganization" reads [];
    ListOrganizationalUnits "organizations:ListOrganizationalUnits" reads [];
    ListAccounts "organizations:ListAccounts" reads [];
    CreateControlPolicy "organizations:CreatePolicy" changes [];
    ListControlPolicies "organizations:ListPolicies" reads [];
    AssumeRole "sts:AssumeRole" reads [ROLE];
    GetCallerIdentity "sts:GetCallerIdentity" reads [];
}
