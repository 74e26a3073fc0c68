//! The columns of delivery, and targets that nothing may be delivered to.

use bascule_api::admin::v1::{DeliveryState, TargetDelivery};

use crate::output::record::Record;
use crate::output::{Part, View};

/// The accounts of a rule's targets.
pub fn list(targets: &[TargetDelivery]) -> View {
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
    let view = View::list("Targets", Record::all(targets), &columns, &more, none);
    let told: Vec<Part> =
        targets.iter().filter_map(|target| forbidden(target).or_else(|| failing(target))).map(Part::Line).collect();
    let above = |below: Vec<Part>| told.iter().cloned().chain(below).collect();
    View { parts: above(view.parts), wide: view.wide.map(above), ..view }
}

/// What is said first of a target that nothing may be delivered to: waiting does not mend it. Policies may refuse it before an event
/// was held up by that, so that the reason counts as much as the state.
fn forbidden(target: &TargetDelivery) -> Option<String> {
    let state = target.state() == DeliveryState::Forbidden;
    let why = match target.reason.as_str() {
        "" if !state => return None,
        // The events were held up when they were last tried, and would be let through now.
        "" => "until a moment ago; they are tried again",
        reason => reason,
    };
    Some(format!("target `{}` is forbidden, its events wait: {why}", target.target_id))
}

/// The last error of a failing target.
fn failing(target: &TargetDelivery) -> Option<String> {
    let TargetDelivery { target_id, last_error_code: code, last_error_message: message, .. } = target;
    let separator = if message.is_empty() { "" } else { ": " };
    (target.state() == DeliveryState::Failing && !code.is_empty())
        .then(|| format!("target `{target_id}` is failing: {code}{separator}{message}"))
}
