//! Table output for delivery status, with warnings about blocked targets.

use bascule_api::admin::v1::{DeliveryState, RecordedDelivery, TargetDelivery};
use bascule_api::problems;

use crate::output::record::Record;
use crate::output::{CommandOutput, OutputBlock};

/// Lists the delivery counts of a rule's targets.
pub fn list(targets: &[TargetDelivery]) -> CommandOutput {
    let columns = [
        ("TARGET", "TargetId"),
        ("STATE", "State"),
        ("DELIVERED", "Delivered"),
        ("DEAD-LETTERED", "DeadLettered"),
        ("CANCELLED", "Cancelled"),
        ("EXPIRED", "Expired"),
        ("UNDECRYPTABLE", "Undecryptable"),
        ("PENDING", "Pending"),
        ("OLDEST S", "OldestPendingAgeInSeconds"),
    ];
    let more = [("REASON", "Reason"), ("ARN", "TargetArn")];
    let none = "the rule has no such targets";
    let view = CommandOutput::list("Targets", Record::all(targets), &columns, &more, none);
    let told: Vec<OutputBlock> = targets
        .iter()
        .flat_map(|target| {
            [blocked(target).or_else(|| failing(target)), problems::failing_nodes(target), uncounted(target)]
        })
        .flatten()
        .map(OutputBlock::Line)
        .collect();
    let above = |below: Vec<OutputBlock>| told.iter().cloned().chain(below).collect();
    CommandOutput { parts: above(view.parts), wide: view.wide.map(above), ..view }
}

/// Lists the deliveries that the emulator recorded.
pub fn recorded(deliveries: &[RecordedDelivery]) -> CommandOutput {
    let columns = [("TARGET ARN", "TargetArn"), ("EVENT", "EventId"), ("BODY", "Body")];
    let more = [("RULE", "RuleArn"), ("TARGET", "TargetId"), ("KEY", "Key")];
    CommandOutput::list("Deliveries", Record::all(deliveries), &columns, &more, "no recorded deliveries")
}

/// Returns a warning if policies or a key block delivery to the target. Checks the reason as well as the state, because a target
/// can be denied before any event is blocked.
fn blocked(target: &TargetDelivery) -> Option<String> {
    let state = target.state() == DeliveryState::Forbidden;
    let why = match target.reason.as_str() {
        "" if !state => return None,
        // The last attempt was denied, but the policies now allow delivery.
        "" => "the permission was just restored and delivery will be retried",
        reason => reason,
    };
    let what = if target.state() == DeliveryState::NoKey { "lacks a key" } else { "is forbidden" };
    Some(format!("target `{}` {what}, so its events are waiting: {why}", target.target_id))
}

/// The last error of a failing target.
fn failing(target: &TargetDelivery) -> Option<String> {
    let TargetDelivery { target_id, last_error_code: code, last_error_message: message, .. } = target;
    let separator = if message.is_empty() { "" } else { ": " };
    (target.state() == DeliveryState::Failing && !code.is_empty())
        .then(|| format!("target `{target_id}` is failing: {code}{separator}{message}"))
}

fn uncounted(target: &TargetDelivery) -> Option<String> {
    let TargetDelivery { target_id, pending, .. } = target;
    target.pending_is_lower_bound.then(|| {
        format!(
            "target `{target_id}` has more than the {pending} pending events that were counted: a leader is still \
             counting, or runs an older release"
        )
    })
}
