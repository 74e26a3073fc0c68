//! How each operation is recorded. One that is not listed is a management call, which has the strictest rules.

use bascule_audit::recorder::Priority;
use bascule_permissions::operation::Operation;

/// The event source of operations that AWS does not have.
pub(super) const OWN_SOURCE: &str = "bascule";

/// The event source for a service name or an action.
pub(super) fn source(action: &str) -> &'static str {
    match action.split(':').next().unwrap_or_default() {
        "events" => "events.amazonaws.com",
        "sqs" => "sqs.amazonaws.com",
        "iam" => "iam.amazonaws.com",
        "sts" => "sts.amazonaws.com",
        "kms" => "kms.amazonaws.com",
        "logs" => "logs.amazonaws.com",
        "pipes" => "pipes.amazonaws.com",
        "scheduler" => "scheduler.amazonaws.com",
        "schemas" => "schemas.amazonaws.com",
        "organizations" => "organizations.amazonaws.com",
        "cloudtrail" => "cloudtrail.amazonaws.com",
        _ => OWN_SOURCE,
    }
}

/// Maps the batch operations of SQS to the operations that run them.
pub(super) fn without_batch(name: &str) -> &str {
    name.strip_suffix("Batch").unwrap_or(name)
}

/// Whether the operation moves events or messages.
pub fn is_data(name: &str) -> bool {
    matches!(
        without_batch(name),
        "PutEvents"
            | "StreamEvents"
            | "PutPartnerEvents"
            | "PutLogEvents"
            | "SendMessage"
            | "ReceiveMessage"
            | "DeleteMessage"
            | "ChangeMessageVisibility"
            | "FailMessage"
            | "Subscribe"
    )
}

/// Whether a read returns whole events, messages or audit records. Each such call gets a record.
pub(super) fn shows_events(operation: Operation) -> bool {
    let actions = [
        "sqs:ReceiveMessage",
        "bascule:GetEvent",
        "bascule:TailEvents",
        "bascule:ReadArchive",
        "logs:GetLogEvents",
        "logs:FilterLogEvents",
        "cloudtrail:LookupEvents",
    ];
    actions.contains(&operation.action())
}

/// Whether the operation has an effect besides the commands that this node proposes, so that it must be recorded first.
pub(super) const fn acts_outside_raft(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PurgeQueue | Operation::HoldUpgrade | Operation::ResumeUpgrade | Operation::TestTarget
    )
}

/// Operators need these operations to diagnose and free a full disk.
pub(super) const fn priority(operation: Operation) -> Priority {
    match operation {
        Operation::DescribeCluster
        | Operation::ListNodes
        | Operation::CanStopNode
        | Operation::DrainNode
        | Operation::RemoveNode
        | Operation::ListQueues
        | Operation::DescribeQuotaUsage
        | Operation::ListArchives
        | Operation::LookupEvents
        | Operation::GetAuditManifest
        | Operation::ReadAuditLog
        | Operation::PurgeQueue
        | Operation::PurgeDeadLetters
        | Operation::DeleteQueue
        | Operation::DeleteArchive
        | Operation::ListLogGroups
        | Operation::DeleteLogGroup
        | Operation::AssumeRole => Priority::Recovery,
        _ => Priority::Normal,
    }
}
