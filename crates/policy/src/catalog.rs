//! The catalog of Bascule's actions, the resource types they apply to, and the available condition keys.
//!
//! In: the table of operations, and the other actions and keys that `tests/tests/tidy` finds in the code.
//! Out: lists for the linter and the analyzer; for decisions, the broader actions and the keys of each action.
//! Never: refuses a name that it does not list.

mod action_keys;
mod narrow_actions;
mod operations;

use std::sync::LazyLock;

use crate::key;

pub use action_keys::{WITH_STORED_BOUNDARY, has_key};
pub use narrow_actions::{NARROW_ACTIONS, broader_action, narrow_actions};
pub use operations::Operation;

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
const ALARM: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["alarm/NAME"] };
const DISCOVERER: &ResourceType = &ResourceType { head: "schemas:REGION:ACCOUNT", forms: &["discoverer/NAME"] };
const DESTINATION: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["api-destination/NAME"] };
const VALIDATOR: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["validator/NAME"] };
const WEBHOOK_SOURCE: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["webhook-source/NAME"] };
const DETECTOR: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["detector/NAME"] };
const REPLAY: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["replay/NAME"] };
const CONNECTION: &ResourceType = &ResourceType { head: REGIONAL_EVENTS, forms: &["connection/NAME"] };
const SCHEDULE: &ResourceType = &ResourceType { head: "scheduler:REGION:ACCOUNT", forms: &["schedule/NAME/NAME"] };
const SCHEDULE_GROUP: &ResourceType =
    &ResourceType { head: "scheduler:REGION:ACCOUNT", forms: &["schedule-group/NAME"] };
const PIPE: &ResourceType = &ResourceType { head: "pipes:REGION:ACCOUNT", forms: &["pipe/NAME"] };
const REGISTRY: &ResourceType = &ResourceType { head: "schemas:REGION:ACCOUNT", forms: &["registry/NAME"] };
const SCHEMA: &ResourceType = &ResourceType { head: "schemas:REGION:ACCOUNT", forms: &["schema/NAME/TEXT"] };
const QUEUE: &ResourceType = &ResourceType { head: "sqs:REGION:ACCOUNT", forms: &["QUEUE", "QUEUE.fifo"] };
const ENCRYPTION_KEY: &ResourceType = &ResourceType { head: "kms:REGION:ACCOUNT", forms: &["key/NAME"] };
const KEY_ALIAS: &ResourceType = &ResourceType { head: "kms:REGION:ACCOUNT", forms: &["alias/PATH"] };
const LOG_GROUP: &ResourceType = &ResourceType { head: "logs:REGION:ACCOUNT", forms: &["log-group:TEXT"] };
const LOG_POLICY: &ResourceType = &ResourceType { head: "logs:REGION:ACCOUNT", forms: &["resource-policy:TEXT"] };
const LOG_SOURCE: &ResourceType = &ResourceType { head: "logs:REGION:ACCOUNT", forms: &["delivery-source:NAME"] };
const LOG_DESTINATION: &ResourceType =
    &ResourceType { head: "logs:REGION:ACCOUNT", forms: &["delivery-destination:NAME"] };
const LOG_DELIVERY: &ResourceType = &ResourceType { head: "logs:REGION:ACCOUNT", forms: &["delivery:NAME"] };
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
const REGION_LINK: &ResourceType = &ResourceType { head: "bascule:REGION:ACCOUNT", forms: &["region-link/NAME"] };
const REGION_ACCEPTANCE: &ResourceType =
    &ResourceType { head: "bascule:REGION:ACCOUNT", forms: &["region-acceptance/NAME"] };
const PARTNER: &ResourceType = &ResourceType { head: "bascule:REGION:ACCOUNT", forms: &["partner/NAME"] };
const EVENT_SOURCE: &ResourceType = &ResourceType { head: "events:REGION:", forms: &["event-source/aws.partner/PATH"] };
const TARGET: &ResourceType = &ResourceType { head: "bascule:REGION:ACCOUNT", forms: &["target/TEXT"] };
const FUNCTION: &ResourceType = &ResourceType { head: "lambda:REGION:ACCOUNT", forms: &["function:TEXT"] };
const STATE_MACHINE: &ResourceType = &ResourceType { head: "states:REGION:ACCOUNT", forms: &["stateMachine:TEXT"] };
const TOPIC: &ResourceType = &ResourceType { head: "sns:REGION:ACCOUNT", forms: &["NAME"] };
const STREAM: &ResourceType = &ResourceType { head: "kinesis:REGION:ACCOUNT", forms: &["stream/NAME"] };
const API_METHOD: &ResourceType = &ResourceType { head: "execute-api:REGION:ACCOUNT", forms: &["NAME/TEXT"] };

/// Every kind of resource.
pub const RESOURCES: &[&ResourceType] = &[
    BUS,
    RULE,
    ARCHIVE,
    REPLAY,
    DISCOVERER,
    VALIDATOR,
    WEBHOOK_SOURCE,
    DESTINATION,
    CONNECTION,
    SCHEDULE,
    SCHEDULE_GROUP,
    PIPE,
    REGISTRY,
    SCHEMA,
    QUEUE,
    ENCRYPTION_KEY,
    KEY_ALIAS,
    LOG_GROUP,
    LOG_POLICY,
    LOG_SOURCE,
    LOG_DESTINATION,
    LOG_DELIVERY,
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
    REGION_LINK,
    REGION_ACCEPTANCE,
    PARTNER,
    EVENT_SOURCE,
    TARGET,
    FUNCTION,
    STATE_MACHINE,
    TOPIC,
    STREAM,
    API_METHOD,
    DETECTOR,
    ALARM,
];

/// Actions that are not the main action of any operation. Targets need them, or requests with certain fields.
const OTHER_ACTIONS: &[(&str, &[&ResourceType])] = &[
    ("bascule:PutArchivePolicy", &[ARCHIVE]),
    ("bascule:PutConnectionPolicy", &[CONNECTION]),
    ("bascule:RemoveRegionOnly", &[BUS]),
    ("bascule:UseConnection", &[CONNECTION]),
    ("events:AllowVendedLogDeliveryForResource", &[BUS]),
    ("events:InvokeApiDestination", &[DESTINATION]),
    ("kms:PutKeyPolicy", &[ENCRYPTION_KEY]),
    ("kms:GenerateDataKey", &[ENCRYPTION_KEY]),
    ("kms:Decrypt", &[ENCRYPTION_KEY]),
    ("kms:TagResource", &[ENCRYPTION_KEY]),
    ("kms:UntagResource", &[ENCRYPTION_KEY]),
    ("kms:ListResourceTags", &[ENCRYPTION_KEY]),
    ("scheduler:TagResource", &[SCHEDULE_GROUP]),
    ("scheduler:UntagResource", &[SCHEDULE_GROUP]),
    ("scheduler:ListTagsForResource", &[SCHEDULE_GROUP]),
    ("pipes:TagResource", &[PIPE]),
    ("pipes:UntagResource", &[PIPE]),
    ("pipes:ListTagsForResource", &[PIPE]),
    ("schemas:TagResource", &[REGISTRY, SCHEMA, DISCOVERER]),
    ("schemas:UntagResource", &[REGISTRY, SCHEMA, DISCOVERER]),
    ("schemas:ListTagsForResource", &[REGISTRY, SCHEMA, DISCOVERER]),
    ("bascule:ReadAuditData", &[]),
    ("bascule:ReadOrganizationAudit", &[CLUSTER]),
    ("logs:PutRetentionPolicy", &[LOG_GROUP]),
    ("logs:DeleteRetentionPolicy", &[LOG_GROUP]),
    ("logs:AssociateKmsKey", &[LOG_GROUP]),
    ("logs:DisassociateKmsKey", &[LOG_GROUP]),
    ("logs:PutLogGroupDeletionProtection", &[LOG_GROUP]),
    ("logs:TagResource", &[LOG_GROUP, LOG_SOURCE, LOG_DESTINATION, LOG_DELIVERY]),
    ("logs:UntagResource", &[LOG_GROUP, LOG_SOURCE, LOG_DESTINATION, LOG_DELIVERY]),
    ("logs:ListTagsForResource", &[LOG_GROUP, LOG_SOURCE, LOG_DESTINATION, LOG_DELIVERY]),
    ("bascule:InvokeTarget", &[TARGET]),
    ("lambda:InvokeFunction", &[FUNCTION]),
    ("states:StartExecution", &[STATE_MACHINE]),
    ("sns:Publish", &[TOPIC]),
    ("kinesis:PutRecord", &[STREAM]),
    ("execute-api:Invoke", &[API_METHOD]),
    ("iam:PutUserPermissionsBoundary", &[USER]),
    ("iam:DeleteUserPermissionsBoundary", &[USER]),
    ("iam:PutRolePermissionsBoundary", &[ROLE]),
    ("iam:DeleteRolePermissionsBoundary", &[ROLE]),
    ("iam:TagOpenIDConnectProvider", &[OIDC_PROVIDER]),
    ("iam:UntagOpenIDConnectProvider", &[OIDC_PROVIDER]),
    ("iam:ListOpenIDConnectProviderTags", &[OIDC_PROVIDER]),
    ("iam:ListEntitiesForPolicy", &[POLICY]),
    ("iam:PassRole", &[ROLE]),
    ("sts:AssumeRoleWithWebIdentity", &[ROLE]),
    ("sts:GetWebIdentityToken", &[]),
    ("sts:TagSession", &[ROLE]),
    ("sts:SetSourceIdentity", &[ROLE]),
];

/// Further resource types that AWS lists for an action. A `Deny` on them refuses the call, and no `Allow` is needed.
pub(crate) const FURTHER_RESOURCES: &[(&str, &[&ResourceType])] = &[
    ("events:CreateArchive", &[ENCRYPTION_KEY, KEY_ALIAS]),
    ("events:UpdateArchive", &[ENCRYPTION_KEY, KEY_ALIAS]),
    ("events:DescribeApiDestination", &[CONNECTION]),
    ("logs:CreateDelivery", &[LOG_SOURCE, LOG_DESTINATION]),
    ("logs:UpdateDeliveryConfiguration", &[LOG_SOURCE, LOG_DESTINATION]),
    ("organizations:CreatePolicy", &[CONTROL_POLICY]),
    ("organizations:MoveAccount", &[ROOT, UNIT]),
    ("schemas:ExportSchema", &[REGISTRY]),
    ("schemas:ListDiscoverers", &[DISCOVERER]),
    ("schemas:ListRegistries", &[REGISTRY]),
];

/// Actions of one service that apply to the same resource types. Actions without a resource type are authorized against
/// `*`.
pub struct ActionGroup {
    /// The service.
    pub service: &'static str,
    /// The resource types that the actions apply to.
    pub on: &'static [&'static ResourceType],
    /// The action names.
    pub names: Vec<&'static str>,
}

/// Every action.
pub static ACTIONS: LazyLock<Vec<ActionGroup>> = LazyLock::new(|| {
    let of_operations = Operation::ALL.iter().map(|operation| (operation.action(), operation.resource_types()));
    let mut groups: Vec<ActionGroup> = Vec::new();
    let declared = of_operations.chain(OTHER_ACTIONS.iter().copied());
    let narrow = declared.clone().flat_map(|(action, on)| narrow_actions(action).iter().map(move |it| (*it, on)));
    for (action, on) in declared.chain(narrow) {
        let (service, name) = action.split_once(':').unwrap_or_default();
        match groups.iter_mut().find(|group| group.service == service && group.on == on) {
            Some(group) if group.names.contains(&name) => {}
            Some(group) => group.names.push(name),
            None => groups.push(ActionGroup { service, on, names: vec![name] }),
        }
    }
    groups
});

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
    "bascule:CertificateIdentity",
    "bascule:ExistingTargetsOnly",
    "bascule:OmitEvent",
    "bascule:ReadFor",
    "events:TargetArn",
    "events:creatorAccount",
    "events:detail-type",
    "events:detail.eventTypeCode",
    "events:detail.service",
    "events:detail.userIdentity.principalId",
    "events:eventBusInvocation",
    "events:source",
    "iam:AssociatedResourceArn",
    "iam:PassedToService",
    "iam:PermissionsBoundary",
    "iam:PolicyARN",
    "kms:BypassPolicyLockoutSafetyCheck",
    "kms:EncryptionAlgorithm",
    "kms:KeyOrigin",
    "kms:KeySpec",
    "kms:KeyUsage",
    "kms:MultiRegion",
    "kms:RequestAlias",
    "kms:ResourceAliases",
    "kms:RotationPeriodInDays",
    "kms:ScheduleKeyDeletionPendingWindowInDays",
    "kms:ViaService",
    "logs:DeliveryDestinationResourceArn",
    "logs:LogGeneratingResourceArns",
    "organizations:PolicyType",
    "sts:ExternalId",
    "sts:IdentityTokenAudience",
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn operations_that_share_an_action_agree_on_its_resource_types() {
        let mut seen = BTreeSet::new();
        for action in actions() {
            assert!(seen.insert(action.clone()), "{action} is declared with two different lists of resource types");
        }
    }
}
