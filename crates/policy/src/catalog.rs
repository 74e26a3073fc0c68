//! The catalog of Bascule's actions, the resource types they apply to, and the available condition keys.
//!
//! Only the linter and the analyzer use the catalog; decisions compare strings.
//! `tests/tests/tidy` checks that it matches the actions and keys that requests actually use.

use crate::key;

/// A resource type, described by its ARN format. Upper-case words are placeholders; see `lint::shape`.
#[derive(Debug, PartialEq, Eq)]
pub struct ResourceType {
    /// Service, region and account: `events:REGION:ACCOUNT`.
    pub head: &'static str,
    /// The possible formats of the rest of the ARN.
    pub forms: &'static [&'static str],
}

const REGIONAL_EVENTS: &str = "events:REGION:ACCOUNT";

const BUS: &ResourceType =
    &ResourceType { head: REGIONAL_EVENTS, forms: &["event-bus/NAME", "event-bus/aws.partner/PATH"] };
const RULE: &ResourceType =
    &ResourceType { head: REGIONAL_EVENTS, forms: &["rule/NAME", "rule/NAME/NAME", "rule/aws.partner/PATH"] };
const ARCHIVE: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["archive/NAME"] };
const DESTINATION: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["api-destination/NAME"] };
const REPLAY: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["replay/NAME"] };
const CONNECTION: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["connection/NAME"] };
const QUEUE: &ResourceType = &ResourceType { head: "sqs:REGION:ACCOUNT", forms: &["QUEUE"] };
const ENCRYPTION_KEY: &ResourceType = &ResourceType { head: "kms:REGION:ACCOUNT", forms: &["key/NAME"] };
const LOG_GROUP: &ResourceType = &ResourceType { head: "logs:REGION:ACCOUNT", forms: &["log-group:TEXT"] };
const USER: &ResourceType = &ResourceType { head: "iam::ACCOUNT", forms: &["user/PATH"] };
const ROLE: &ResourceType = &ResourceType { head: "iam::ACCOUNT", forms: &["role/PATH"] };
const OIDC_PROVIDER: &ResourceType = &ResourceType { head: "iam::ACCOUNT", forms: &["oidc-provider/TEXT"] };
const POLICY: &ResourceType = &ResourceType { head: "iam::OWNER", forms: &["policy/PATH"] };
const ROOT: &ResourceType = &ResourceType { head: "organizations::ACCOUNT", forms: &["root/ID"] };
const UNIT: &ResourceType = &ResourceType { head: "organizations::ACCOUNT", forms: &["ou/ID"] };
const ACCOUNT: &ResourceType = &ResourceType { head: "organizations::ACCOUNT", forms: &["account/ID"] };
const CONTROL_POLICY: &ResourceType = &ResourceType { head: "organizations::OWNER", forms: &["policy/PATH"] };
const CLUSTER: &ResourceType = &ResourceType { head: "bascule:REGION:ACCOUNT", forms: &["cluster/ID"] };
const NODE: &ResourceType = &ResourceType { head: "bascule:REGION:ACCOUNT", forms: &["node/ID"] };
const TARGET: &ResourceType = &ResourceType { head: "bascule:REGION:ACCOUNT", forms: &["target/TEXT"] };

/// Every kind of resource.
pub const RESOURCES: &[&ResourceType] = &[
    BUS,
    RULE,
    ARCHIVE,
    REPLAY,
    DESTINATION,
    CONNECTION,
    QUEUE,
    ENCRYPTION_KEY,
    LOG_GROUP,
    USER,
    ROLE,
    OIDC_PROVIDER,
    POLICY,
    ROOT,
    UNIT,
    ACCOUNT,
    CONTROL_POLICY,
    CLUSTER,
    NODE,
    TARGET,
];

/// Actions of one service that apply to the same resource types. Actions without a resource type are authorized against
/// `*`.
pub struct ActionGroup {
    /// The service.
    pub service: &'static str,
    /// The resource types that the actions apply to.
    pub on: &'static [&'static ResourceType],
    /// The action names.
    pub names: &'static [&'static str],
}

const fn group(
    service: &'static str,
    on: &'static [&'static ResourceType],
    names: &'static [&'static str],
) -> ActionGroup {
    ActionGroup { service, on, names }
}

/// Every action.
pub const ACTIONS: &[ActionGroup] = &[
    group(
        "events",
        &[BUS],
        &[
            "PutEvents",
            "CreateEventBus",
            "DescribeEventBus",
            "UpdateEventBus",
            "DeleteEventBus",
            "PutPermission",
            "RemovePermission",
        ],
    ),
    group(
        "events",
        &[RULE],
        &[
            "PutRule",
            "DescribeRule",
            "ListRules",
            "EnableRule",
            "DisableRule",
            "DeleteRule",
            "PutTargets",
            "RemoveTargets",
            "ListTargetsByRule",
            "ListRuleNamesByTarget",
        ],
    ),
    group("events", &[BUS, RULE, ARCHIVE, DESTINATION], &["TagResource", "UntagResource", "ListTagsForResource"]),
    group("events", &[ARCHIVE, BUS], &["CreateArchive"]),
    group("events", &[ARCHIVE], &["DescribeArchive", "UpdateArchive", "DeleteArchive"]),
    group("events", &[], &["ListArchives", "ListReplays"]),
    group("events", &[REPLAY, ARCHIVE, BUS], &["StartReplay"]),
    group("events", &[REPLAY], &["DescribeReplay", "CancelReplay"]),
    group("bascule", &[REPLAY], &["PauseReplay", "ResumeReplay", "DeleteReplay"]),
    group("bascule", &[ARCHIVE], &["ReadArchive", "PutArchivePolicy"]),
    group("events", &[DESTINATION, CONNECTION], &["CreateApiDestination", "UpdateApiDestination"]),
    group("events", &[DESTINATION], &["DescribeApiDestination", "DeleteApiDestination", "InvokeApiDestination"]),
    group(
        "events",
        &[CONNECTION],
        &["CreateConnection", "DescribeConnection", "UpdateConnection", "DeleteConnection", "DeauthorizeConnection"],
    ),
    group("events", &[], &["ListEventBuses", "TestEventPattern", "ListApiDestinations", "ListConnections"]),
    group(
        "sqs",
        &[QUEUE],
        &[
            "CreateQueue",
            "DeleteQueue",
            "PurgeQueue",
            "GetQueueAttributes",
            "SetQueueAttributes",
            "SendMessage",
            "GetQueueUrl",
            "TagQueue",
            "UntagQueue",
            "ListQueueTags",
            "ReceiveMessage",
            "DeleteMessage",
            "ChangeMessageVisibility",
        ],
    ),
    group("sqs", &[], &["ListQueues"]),
    group(
        "kms",
        &[ENCRYPTION_KEY],
        &[
            "CreateKey",
            "DescribeKey",
            "UpdateKeyDescription",
            "RotateKeyOnDemand",
            "DisableKey",
            "EnableKey",
            "ScheduleKeyDeletion",
            "CancelKeyDeletion",
            "PutKeyPolicy",
            "GenerateDataKey",
            "Decrypt",
            "TagResource",
            "UntagResource",
            "ListResourceTags",
        ],
    ),
    group("kms", &[], &["ListKeys"]),
    group("bascule", &[ENCRYPTION_KEY], &["DestroyKey"]),
    group("bascule", &[BUS, QUEUE, ARCHIVE, CLUSTER], &["RotateDataKeys"]),
    group("cloudtrail", &[], &["LookupEvents"]),
    group("bascule", &[], &["ReadAuditData"]),
    group("bascule", &[CLUSTER], &["ReadOrganizationAudit"]),
    group("logs", &[LOG_GROUP], &["PutLogEvents"]),
    group("bascule", &[BUS], &["TailEvents", "GetEvent", "ListDeadLetters", "RedriveDeadLetters"]),
    group("bascule", &[RULE], &["DescribeDelivery"]),
    group("bascule", &[TARGET], &["InvokeTarget"]),
    group("bascule", &[], &["DescribeQuotas", "UpdateQuotas"]),
    group(
        "bascule",
        &[CLUSTER],
        &[
            "DescribeCluster",
            "CreateBackup",
            "ListNodes",
            "CreateJoinToken",
            "ListJoinTokens",
            "DeleteJoinToken",
            "FinishUpgrade",
            "HoldUpgrade",
            "ResumeUpgrade",
            "RevokeCertificate",
            "ListRevokedCertificates",
            "StartRotation",
            "DescribeRotation",
            "RetireOldKeys",
            "GetAuditPublicKey",
            "GetAuditManifest",
            "ReadAuditLog",
        ],
    ),
    group("bascule", &[NODE], &["DrainNode", "ResumeNode", "RemoveNode", "CanStopNode"]),
    group("bascule", &[], &["AnalyzeAccess", "ListUnusedAccess", "DescribeAccountSettings", "UpdateAccountSettings"]),
    group("bascule", &[USER], &["SetUserIdentities"]),
    group("bascule", &[ROLE], &["RevokeRoleSessions"]),
    group("bascule", &[ACCOUNT], &["ReopenAccount"]),
    group(
        "iam",
        &[OIDC_PROVIDER],
        &[
            "CreateOpenIDConnectProvider",
            "GetOpenIDConnectProvider",
            "UpdateOpenIDConnectProvider",
            "DeleteOpenIDConnectProvider",
        ],
    ),
    group("iam", &[], &["ListOpenIDConnectProviders"]),
    group(
        "iam",
        &[USER],
        &[
            "CreateUser",
            "GetUser",
            "UpdateUser",
            "DeleteUser",
            "PutUserPolicy",
            "DeleteUserPolicy",
            "AttachUserPolicy",
            "DetachUserPolicy",
            "TagUser",
            "UntagUser",
            "PutUserPermissionsBoundary",
            "DeleteUserPermissionsBoundary",
            "CreateAccessKey",
            "ListAccessKeys",
            "UpdateAccessKey",
            "DeleteAccessKey",
        ],
    ),
    group(
        "iam",
        &[ROLE],
        &[
            "CreateRole",
            "GetRole",
            "UpdateRole",
            "UpdateAssumeRolePolicy",
            "DeleteRole",
            "PutRolePolicy",
            "DeleteRolePolicy",
            "AttachRolePolicy",
            "DetachRolePolicy",
            "TagRole",
            "UntagRole",
            "PutRolePermissionsBoundary",
            "DeleteRolePermissionsBoundary",
            "PassRole",
        ],
    ),
    group(
        "iam",
        &[POLICY],
        &[
            "CreatePolicy",
            "GetPolicy",
            "DeletePolicy",
            "CreatePolicyVersion",
            "DeletePolicyVersion",
            "TagPolicy",
            "UntagPolicy",
            "SetDefaultPolicyVersion",
        ],
    ),
    group("iam", &[USER, ROLE], &["SimulatePrincipalPolicy"]),
    group("iam", &[], &["ListUsers", "ListRoles", "ListPolicies"]),
    group("organizations", &[ROOT, UNIT], &["CreateOrganizationalUnit"]),
    group("organizations", &[UNIT], &["UpdateOrganizationalUnit", "DeleteOrganizationalUnit"]),
    group("organizations", &[ROOT, UNIT, ACCOUNT], &["CreateAccount", "MoveAccount"]),
    group("organizations", &[ACCOUNT], &["DescribeAccount", "CloseAccount"]),
    group("organizations", &[CONTROL_POLICY], &["UpdatePolicy", "DescribePolicy", "DeletePolicy"]),
    group("organizations", &[ROOT, UNIT, ACCOUNT, CONTROL_POLICY], &["AttachPolicy", "DetachPolicy"]),
    group(
        "organizations",
        &[],
        &["DescribeOrganization", "ListOrganizationalUnits", "ListAccounts", "CreatePolicy", "ListPolicies"],
    ),
    group("sts", &[ROLE], &["AssumeRole", "AssumeRoleWithWebIdentity", "TagSession", "SetSourceIdentity"]),
    group("sts", &[], &["GetCallerIdentity"]),
];

/// Condition keys that only some requests have. The `key` module lists those common to all requests.
pub const KEYS: &[&str] = &[
    "aws:RequestedRegion",
    "aws:SecureTransport",
    "aws:SourceAccount",
    "aws:SourceArn",
    "aws:SourceIdentity",
    "aws:SourceIp",
    "aws:SourceOrgID",
    "aws:SourceOrgPaths",
    "aws:ViaAWSService",
    "bascule:OmitEvent",
    "events:TargetArn",
    "events:creatorAccount",
    "events:detail-type",
    "events:eventBusInvocation",
    "events:source",
    "iam:AssociatedResourceArn",
    "iam:PassedToService",
    "iam:PermissionsBoundary",
    "iam:PolicyARN",
    "organizations:PolicyType",
    "sts:ExternalId",
    "sts:RoleSessionName",
    "sts:SourceIdentity",
];

/// Returns the names of the condition keys that are derived from every request.
pub fn keys_of_every_request() -> impl Iterator<Item = &'static str> {
    key::names()
}

/// Returns every action as `service:Name`.
pub fn actions() -> impl Iterator<Item = String> {
    ACTIONS.iter().flat_map(|group| group.names.iter().map(|name| format!("{}:{name}", group.service)))
}
