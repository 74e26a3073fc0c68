//! Builds dead letters with the same attributes as EventBridge's dead-letter queues.
//!
//! Attributes: <https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-rule-dlq.html>.
//!
//! A dead letter holds the original event. Storing the transformed text could send a thousand large payloads through
//! Raft in one checkpoint.

use bytes::Bytes;

use bascule_authz::target_authz;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_routing::event_text::{ERROR_MESSAGE, EventText};
use bascule_routing::quotas::GUEST_ATTRIBUTE;
use bascule_statemachine::codec::shard::{Attribute, DeadLetter};
use bascule_statemachine::level::Feature;
use bascule_view::{Lane, View};

use crate::delivery_state::DeadDelivery;
use crate::pacing::ExhaustedLimit;

/// Builds the dead-letter command for a failed delivery. It uses the target's dead-letter queue if there is one, it
/// is allowed and it is not in another account that is full. Otherwise it uses the bus's dead-letter table.
pub(crate) fn build_dead_letter(
    view: &View,
    dead: &DeadDelivery,
    now: Millis,
    has_room: &dyn Fn(Uid, AccountId) -> bool,
) -> DeadLetter {
    let lane = view.lane(dead.target);
    let queue = lane.and_then(|lane| queue(view, lane, now, has_room));
    let mut attributes = Vec::with_capacity(6);
    let mut say = |name: &str, value: String| attributes.push(Attribute { name: name.to_owned(), value });
    if let Some(lane) = lane {
        if let Some(arn) = target_authz::rule_arn(view, lane) {
            say("RULE_ARN", arn.to_string());
        }
        say("TARGET_ARN", lane.target.arn.to_string());
        let guest = target_authz::acting_account(view, lane);
        let is_of_guest = view.bus_by_uid(lane.bus).is_some_and(|bus| bus.account != guest);
        if is_of_guest && queue.is_none() && view.has(Feature::ReceiversOwnDeliveries) {
            say(GUEST_ATTRIBUTE, guest.to_string());
        }
    }
    say("ERROR_CODE", dead.code.as_str().to_owned());
    say(ERROR_MESSAGE, EventText::of_stored(&dead.message).stored());
    if let Some(exhausted) = dead.exhausted {
        say("EXHAUSTED_RETRY_CONDITION", condition(exhausted).to_owned());
        say("RETRY_ATTEMPTS", dead.attempts.saturating_sub(1).to_string());
    }
    DeadLetter {
        sequence: dead.sequence.0,
        target: dead.target.0,
        queue: queue.unwrap_or(0),
        attributes,
        frame: Bytes::new(),
        undecryptable: dead.undecryptable,
        is_unlimited: view.cluster.as_ref().is_some_and(|cluster| cluster.has(Feature::DeadLettersUnlimited)),
    }
}

/// Returns the uid of the lane's dead-letter queue, if it exists and may be used.
fn queue(view: &View, lane: &Lane, now: Millis, has_room: &dyn Fn(Uid, AccountId) -> bool) -> Option<u64> {
    let arn = lane.target.dead_letter.as_ref()?;
    let queue = view.queue_of(arn)?;
    if !has_room(lane.bus, queue.account) && view.bus_by_uid(lane.bus)?.account != queue.account {
        tracing::warn!(target_uid = %lane.uid, queue = %arn, "the account of the dead-letter queue is full; storing the dead letter in the bus's table instead");
        return None;
    }
    match target_authz::authorize_dead_letter(view, lane, arn, now) {
        Ok(()) => Some(queue.uid.0),
        Err(refused) => {
            tracing::warn!(target_uid = %lane.uid, queue = %arn, why = refused.why, "no permission to send to the dead-letter queue; storing the dead letter in the bus's table instead");
            None
        }
    }
}

const fn condition(exhausted: ExhaustedLimit) -> &'static str {
    match exhausted {
        ExhaustedLimit::Attempts => "MaximumRetryAttempts",
        ExhaustedLimit::Age => "MaximumEventAgeInSeconds",
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::uid::Sequence;
    use bascule_targets::code::DeadLetterCode;

    use super::*;

    #[test]
    fn dead_letter_attributes_match_eventbridge() {
        let dead = |exhausted, attempts| DeadDelivery {
            target: Uid(7),
            sequence: Sequence(3),
            code: DeadLetterCode::Timeout,
            message: "x".repeat(5_000),
            attempts,
            exhausted,
            undecryptable: false,
        };
        let told = |dead: DeadDelivery| {
            let letter = build_dead_letter(&View::default(), &dead, Millis(0), &|_, _| true);
            assert_eq!((letter.sequence, letter.target, letter.queue), (3, 7, 0));
            let told = letter.attributes.iter().map(|a| format!("{}={}", a.name, &a.value[..a.value.len().min(24)]));
            told.collect::<Vec<_>>().join(" ")
        };
        let always = "ERROR_CODE=TIMEOUT ERROR_MESSAGE=xxxxxxxxxxxxxxxxxxxxxxxx";
        assert_eq!(told(dead(None, 1)), always);
        let by_age = "EXHAUSTED_RETRY_CONDITION=MaximumEventAgeInSeconds RETRY_ATTEMPTS=0";
        assert_eq!(told(dead(Some(ExhaustedLimit::Age), 0)), format!("{always} {by_age}"));
        let by_count = "EXHAUSTED_RETRY_CONDITION=MaximumRetryAttempts RETRY_ATTEMPTS=185";
        assert_eq!(told(dead(Some(ExhaustedLimit::Attempts), 186)), format!("{always} {by_count}"));
    }
}
