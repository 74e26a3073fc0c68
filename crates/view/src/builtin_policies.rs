//! The built-in managed policies, which are compiled into the program and change only with an upgrade.
//!
//! They cover publishers, rule managers, consumers, operators, auditors and administrators.
//!
//! They have no rows, so an upgrade rewrites none. Attachments are ARNs, which is safe because an attached policy
//! cannot be deleted.

use std::sync::{Arc, LazyLock};

use bascule_model::name::PolicyName;
use bascule_model::policy::{PolicyArn, PolicyKind, PolicyOwner};
use bascule_policy::{DocumentKind, Policy};

/// A built-in policy.
#[derive(Debug)]
pub struct BuiltinPolicy {
    /// The policy's type.
    pub kind: PolicyKind,
    /// Its name.
    pub name: &'static str,
    /// A description for users.
    pub description: &'static str,
    /// The document.
    pub document: &'static str,
}

const ADMINISTRATOR: &str = "BasculeAdministrator";
const EVERYTHING: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Sid":"FullAccess","Effect":"Allow","Action":"*","Resource":"*"}]}"#;
const EVERYTHING_OF_RESOURCES: &str = r#"{"Version":"2012-10-17","Statement":[{"Sid":"FullAccess","Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}]}"#;

static ALL: &[BuiltinPolicy] = &[
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: ADMINISTRATOR,
        description: "Everything.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Sid":"Administrator","Effect":"Allow","Action":"*","Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "BasculePublisher",
        description: "Puts events on buses, and nothing else.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Sid":"Publish","Effect":"Allow","Action":["events:PutEvents","events:DescribeEventBus"],"Resource":"arn:*:events:*:*:event-bus/*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "BasculeRuleManager",
        description: "Sets up rules and looks at how they deliver. A target takes more: a role that may be passed, or the right to the target itself.",
        document: r#"{"Version":"2012-10-17","Statement":[
            {"Sid":"Rules","Effect":"Allow","Action":["events:PutRule","events:DeleteRule","events:DescribeRule","events:EnableRule","events:DisableRule","events:PutTargets","events:RemoveTargets","events:ListTargetsByRule","events:TagResource","events:UntagResource","events:ListTagsForResource","bascule:DescribeDelivery","bascule:PauseTarget","bascule:ResumeTarget","bascule:ListBlockedKeys","bascule:UnblockKey","bascule:TestTarget","bascule:CheckTargetHealth"],"Resource":"arn:*:events:*:*:rule/*"},
            {"Sid":"Metrics","Effect":"Allow","Action":["bascule:ListMetrics","bascule:GetMetricData"],"Resource":"*"},
            {"Sid":"Schemas","Effect":"Allow","Action":["schemas:DescribeRegistry","schemas:ListRegistries","schemas:DescribeSchema","schemas:ListSchemas","schemas:ListSchemaVersions","schemas:SearchSchemas"],"Resource":"*"},
            {"Sid":"Look","Effect":"Allow","Action":["events:ListRules","events:ListRuleNamesByTarget","events:ListEventBuses","events:DescribeEventBus","events:TestEventPattern","events:ListApiDestinations","events:DescribeApiDestination","bascule:ListServiceDestinations","bascule:DescribeServiceDestination","sqs:ListQueues"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "BasculeConsumer",
        description: "Receives messages of queues and settles them, and nothing else.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Sid":"Consume","Effect":"Allow","Action":["sqs:ReceiveMessage","sqs:DeleteMessage","sqs:ChangeMessageVisibility","sqs:GetQueueUrl","sqs:GetQueueAttributes"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "BasculeAuditor",
        description: "Reads configuration, permissions and the audit records of management calls, but no events.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Sid":"Look","Effect":"Allow","Action":["events:Describe*","events:List*","events:TestEventPattern","sqs:ListQueues","sqs:GetQueueAttributes","sqs:GetQueueUrl","sqs:ListQueueTags","sqs:ListDeadLetterSourceQueues","sqs:ListMessageMoveTasks","bascule:Describe*","bascule:ListServiceDestinations","bascule:ListAlarms","bascule:ListDetectors","bascule:ListValidators","bascule:ListWebhookSources","bascule:ListPartners","bascule:ListRegionLinks","bascule:ListRegionAcceptances","bascule:GetRegionLinkStatus","bascule:GetRegionAcceptanceStatus","bascule:ListNodes","bascule:ListJoinTokens","bascule:ListRevokedCertificates","bascule:CanStopNode","kms:DescribeKey","kms:List*","iam:Get*","iam:List*","iam:SimulatePrincipalPolicy","bascule:AnalyzeAccess","bascule:ListUnusedAccess","organizations:Describe*","organizations:List*"],"Resource":"*"},
            {"Sid":"Schemas","Effect":"Allow","Action":["schemas:Describe*","schemas:List*","schemas:SearchSchemas","schemas:GetResourcePolicy"],"Resource":"*"},
            {"Sid":"Schedules","Effect":"Allow","Action":["scheduler:Get*","scheduler:List*"],"Resource":"*"},
            {"Sid":"Pipes","Effect":"Allow","Action":["pipes:Describe*","pipes:List*"],"Resource":"*"},
            {"Sid":"LogGroups","Effect":"Allow","Action":["logs:Describe*","logs:GetDelivery*","logs:ListTagsForResource"],"Resource":"*"},
            {"Sid":"AuditRecords","Effect":"Allow","Action":["cloudtrail:LookupEvents","bascule:ReadOrganizationAudit","bascule:GetAuditPublicKey","bascule:GetAuditManifest","bascule:ReadAuditLog"],"Resource":"*"},
            {"Sid":"Metrics","Effect":"Allow","Action":["bascule:ListMetrics","bascule:GetMetricData"],"Resource":"*"},
            {"Sid":"DeadLettersWithoutEvents","Effect":"Allow","Action":"bascule:ListDeadLetters","Resource":"*","Condition":{"Bool":{"bascule:OmitEvent":"true"}}}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "BasculeOperator",
        description: "Watches, pauses, resumes and redrives deliveries, and replays archives to buses that take its events. Denies reading events, whatever other policies allow.",
        document: r#"{"Version":"2012-10-17","Statement":[
            {"Sid":"Look","Effect":"Allow","Action":["events:Describe*","events:List*","sqs:ListQueues","sqs:GetQueueAttributes","sqs:GetQueueUrl","sqs:ListDeadLetterSourceQueues","scheduler:List*","scheduler:GetScheduleGroup","pipes:DescribePipe","pipes:ListPipes","bascule:Describe*","bascule:ListAlarms","bascule:ListMetrics","bascule:GetMetricData","bascule:ReadEventHistory","bascule:ListBlockedKeys","bascule:CheckTargetHealth"],"Resource":"*"},
            {"Sid":"Operate","Effect":"Allow","Action":["events:EnableRule","events:DisableRule","events:StartReplay","events:CancelReplay","bascule:PauseReplay","bascule:ResumeReplay","bascule:PauseTarget","bascule:ResumeTarget","bascule:UnblockKey","bascule:RedriveDeadLetters"],"Resource":"*"},
            {"Sid":"DeadLettersWithoutEvents","Effect":"Allow","Action":"bascule:ListDeadLetters","Resource":"*","Condition":{"Bool":{"bascule:OmitEvent":"true"}}},
            {"Sid":"ArchivesForReplays","Effect":"Allow","Action":"bascule:ReadArchive","Resource":"*","Condition":{"StringEquals":{"bascule:ReadFor":"replay"}}},
            {"Sid":"NoEvents","Effect":"Deny","Action":["bascule:TailEvents","scheduler:GetSchedule"],"Resource":"*","Condition":{"Null":{"bascule:ExistingTargetsOnly":"true"},"StringNotEquals":{"bascule:ReadFor":"replay"}}},
            {"Sid":"NoCopies","Effect":"Deny","Action":["sqs:ReceiveMessage","logs:GetLogEvents","logs:FilterLogEvents"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonSQSFullAccess",
        description: "Allows every queue action.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["sqs:*"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonSQSReadOnlyAccess",
        description: "Allows reading the settings of queues, but not their messages.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["sqs:Get*","sqs:List*"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonEventBridgeFullAccess",
        description: "Allows every `events`, `pipes`, `scheduler` and `schemas` action, with replays and discovery, and passing roles to rules, pipes and schedules.",
        document: r#"{"Version":"2012-10-17","Statement":[
            {"Effect":"Allow","Action":["events:*","pipes:*","scheduler:*","schemas:*"],"Resource":"*"},
            {"Effect":"Allow","Action":["bascule:ReadArchive","bascule:TailEvents"],"Resource":"*","Condition":{"StringEquals":{"bascule:ReadFor":["replay","discovery"]}}},
            {"Effect":"Allow","Action":"iam:PassRole","Resource":"*","Condition":{"StringEquals":{"iam:PassedToService":["events.amazonaws.com","pipes.amazonaws.com","scheduler.amazonaws.com"]}}}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonEventBridgeReadOnlyAccess",
        description: "Allows reading buses, rules, targets, connections, API destinations, pipes, schedules and schemas.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["events:Describe*","events:List*","events:TestEventPattern","pipes:DescribePipe","pipes:List*","scheduler:Get*","scheduler:List*","schemas:Describe*","schemas:List*","schemas:SearchSchemas","schemas:GetResourcePolicy","schemas:GetDiscoveredSchema"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonEventBridgeSchedulerFullAccess",
        description: "Allows every `scheduler` action, and passing roles to schedules.",
        document: r#"{"Version":"2012-10-17","Statement":[
            {"Effect":"Allow","Action":["scheduler:*"],"Resource":"*"},
            {"Effect":"Allow","Action":"iam:PassRole","Resource":"*","Condition":{"StringEquals":{"iam:PassedToService":"scheduler.amazonaws.com"}}}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonEventBridgeSchedulerReadOnlyAccess",
        description: "Allows reading schedules and their groups.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["scheduler:Get*","scheduler:List*"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonEventBridgeSchemasFullAccess",
        description: "Allows every `schemas` action, with discovery.",
        document: r#"{"Version":"2012-10-17","Statement":[
            {"Effect":"Allow","Action":["schemas:*"],"Resource":"*"},
            {"Effect":"Allow","Action":"bascule:TailEvents","Resource":"*","Condition":{"StringEquals":{"bascule:ReadFor":"discovery"}}}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AmazonEventBridgeSchemasReadOnlyAccess",
        description: "Allows reading registries, schemas and discoverers.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["schemas:Describe*","schemas:List*","schemas:SearchSchemas","schemas:GetResourcePolicy"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::Identity,
        name: "AWSXrayWriteOnlyAccess",
        description: "Allows nothing in Bascule. Stacks with tracing attach or copy it.",
        document: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["xray:PutTraceSegments","xray:PutTelemetryRecords","xray:GetSampling*"],"Resource":"*"}]}"#,
    },
    BuiltinPolicy {
        kind: PolicyKind::ServiceControl,
        name: "p-FullAWSAccess",
        description: "Limits nothing. Every root, unit and account begins with it.",
        document: EVERYTHING,
    },
    BuiltinPolicy {
        kind: PolicyKind::ResourceControl,
        name: "p-RCPFullAWSAccess",
        description: "Limits nothing. Every root, unit and account has it.",
        document: EVERYTHING_OF_RESOURCES,
    },
];

/// Returns all built-in policies.
#[must_use]
pub fn all() -> &'static [BuiltinPolicy] {
    ALL
}

/// Looks up a built-in policy by ARN, ignoring the partition.
#[must_use]
pub fn find(arn: &PolicyArn) -> Option<&'static BuiltinPolicy> {
    index_of(arn).and_then(|place| ALL.get(place))
}

/// Returns the compiled administrator policy, which allows everything.
pub fn administrator() -> [Arc<Policy>; 1] {
    static COMPILED: LazyLock<Arc<Policy>> = LazyLock::new(|| {
        let administrator = ALL.iter().find(|builtin| builtin.name == ADMINISTRATOR);
        administrator.map_or_else(|| Arc::new(Policy::unreadable(DocumentKind::Identity, "")), BuiltinPolicy::compile)
    });
    [Arc::clone(&COMPILED)]
}

/// Looks up a compiled built-in policy by ARN.
pub(crate) fn compiled(arn: &PolicyArn) -> Option<&'static Arc<Policy>> {
    static COMPILED: LazyLock<Vec<Arc<Policy>>> = LazyLock::new(|| ALL.iter().map(BuiltinPolicy::compile).collect());
    index_of(arn).and_then(|place| COMPILED.get(place))
}

fn index_of(arn: &PolicyArn) -> Option<usize> {
    let is = |builtin: &BuiltinPolicy| {
        builtin.kind == arn.kind() && builtin.name == arn.name().as_str() && arn.path() == "/"
    };
    if *arn.owner() == PolicyOwner::BuiltIn { ALL.iter().position(is) } else { None }
}

impl BuiltinPolicy {
    /// Its ARN in a partition.
    #[must_use]
    pub fn arn_for(&self, partition: &str) -> Option<PolicyArn> {
        let name = PolicyName::parse(self.name).ok()?;
        Some(PolicyArn::builtin(partition, self.kind, name))
    }

    fn compile(&self) -> Arc<Policy> {
        let name = self.arn_for("aws").map(|arn| arn.to_string()).unwrap_or_default();
        let kind = kind(self.kind);
        // Fail closed if the document does not parse.
        Arc::new(Policy::parse(kind, &name, self.document).unwrap_or_else(|_| Policy::unreadable(kind, &name)))
    }
}

/// The kind of document that a policy of this kind has.
pub const fn kind(kind: PolicyKind) -> DocumentKind {
    match kind {
        PolicyKind::Identity => DocumentKind::Identity,
        PolicyKind::ServiceControl => DocumentKind::Scp,
        PolicyKind::ResourceControl => DocumentKind::Rcp,
    }
}

#[cfg(test)]
mod tests {
    use bascule_policy::lint::findings;

    use super::*;

    #[test]
    fn built_in_policies_are_valid_and_found_by_arn() {
        for builtin in all() {
            let arn = builtin.arn_for("aws").unwrap();
            Policy::parse(kind(builtin.kind), builtin.name, builtin.document).unwrap();
            let mut found = findings(builtin.document, None);
            found.retain(|finding| !finding.value.starts_with("xray:"));
            assert_eq!(found, [], "{}", builtin.name);
            assert_eq!(PolicyArn::parse("", &arn.to_string()).unwrap(), arn);
            assert_eq!(find(&arn).unwrap().name, builtin.name);
            assert_eq!(compiled(&arn).unwrap().name(), arn.to_string());
        }
        for kind in PolicyKind::ALL {
            assert_eq!(kind.full_access().is_some(), PolicyArn::full_access("aws", kind).is_some());
            if let Some(arn) = PolicyArn::full_access("aws", kind) {
                assert!(find(&arn).is_some(), "{arn}");
            }
        }
        let other = PolicyArn::parse("", "arn:aws:iam::aws:policy/BasculeNothing").unwrap();
        assert!(find(&other).is_none() && compiled(&other).is_none());
        let own = PolicyArn::parse("", "arn:aws:iam::000000000001:policy/BasculeAdministrator").unwrap();
        assert!(find(&own).is_none());
    }
}
