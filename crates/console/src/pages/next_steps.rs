//! Offers the actions that mend what a diagnosis has found.

use maud::{Html, html};

use bascule_api::v1::{
    Diagnosis, DiagnosisReason as Reason, EventOutcome, ExplainEventResponse, ExplainedDelivery, MessageStepKind,
    MissedRule,
};

use crate::actions::prerequisites::{action_for, queue_name};
use crate::html::links::{self, TargetPath};
use crate::html::parts;
use crate::params::url;

/// The delivery that the event's own diagnosis is about.
fn main_delivery(event: &ExplainEventResponse) -> Option<&ExplainedDelivery> {
    let deliveries = event.arrivals.iter().rev().flat_map(|arrival| &arrival.deliveries);
    deliveries.into_iter().find(|delivery| is_main(event, delivery.diagnosis.as_ref()))
}

fn main_missed_rule(event: &ExplainEventResponse) -> Option<&MissedRule> {
    event.missed_rules.iter().find(|rule| is_main(event, rule.diagnosis.as_ref()))
}

fn is_main(event: &ExplainEventResponse, diagnosis: Option<&Diagnosis>) -> bool {
    event
        .diagnosis
        .as_ref()
        .zip(diagnosis)
        .is_some_and(|(main, it)| main.reason == it.reason && main.summary.contains(&it.summary))
}

/// The diagnosis of the delivery or rule whose steps [`for_event`] offers.
pub(super) fn main_diagnosis(event: &ExplainEventResponse) -> Option<&Diagnosis> {
    main_delivery(event).map_or_else(|| main_missed_rule(event)?.diagnosis.as_ref(), |it| it.diagnosis.as_ref())
}

pub(super) fn for_event(bus: &str, event: &ExplainEventResponse) -> Html {
    let outcome = event.diagnosis.as_ref().map(Diagnosis::outcome).unwrap_or_default();
    let has_expired = event.diagnosis.as_ref().is_some_and(|it| it.reason() == Reason::MessageExpired);
    let fields = [("bus", bus), ("event", &event.event_id)];
    html! {
        @if let Some(delivery) = main_delivery(event) { (for_delivery(bus, &event.event_id, delivery)) }
        @else if let Some(rule) = main_missed_rule(event) { (for_missed_rule(bus, &event.event_id, rule)) }
        @if matches!(outcome, EventOutcome::Unmatched | EventOutcome::Archived) && !event.event.is_empty() {
            (links::action("Put the event again", "put-again", &fields))
            (links::action("New rule for such events", "put-rule", &fields))
        }
        @if (outcome == EventOutcome::Cancelled || has_expired) && !event.event.is_empty() {
            (links::action("Put the event again", "put-again", &fields))
        }
        @if outcome == EventOutcome::Quarantined { (links::action("Redrive", "redrive", &fields)) }
        @if outcome == EventOutcome::Quarantined { (links::action("Release as it is", "release", &fields)) }
    }
}

pub(super) fn for_delivery(bus: &str, event: &str, delivery: &ExplainedDelivery) -> Html {
    if let Some(steps) = for_message(delivery) {
        return steps;
    }
    let diagnosis = delivery.diagnosis.clone().unwrap_or_default();
    let (path, arn) = (TargetPath::new(bus, &delivery.rule_name, &delivery.target_id), &delivery.target_arn);
    let action = |label, name| path.action(label, name, event);
    html! {
        @match diagnosis.reason() {
            Reason::KeyBlocked => (parts::button("Show the blocked keys", &path.url())),
            Reason::TargetPaused => (action("Resume the target", "resume-target")),
            Reason::PermissionDenied if action_for(arn).is_some() => (action("Grant the permission", "grant")),
            Reason::KeyUnavailable => (parts::button("Show the key", "/keys")),
            Reason::TargetMissing if queue_name(arn).is_some() => {
                (action("Create the queue", "create-queue")) (action("Edit the target", "put-target"))
            },
            Reason::TargetMissing if arn.contains(":api-destination/") => {
                (parts::button("Show the destinations", "/destinations")) (action("Edit the target", "put-target"))
            },
            Reason::TargetMissing | Reason::TransformFailed | Reason::RequestInvalid => {
                (action("Edit the target", "put-target"))
            },
            Reason::LinkUnusable | Reason::RegionUnreachable | Reason::NoLeader | Reason::NodeProblem => {
                (parts::button("Cluster", "/cluster"))
            },
            Reason::Forwarded if !delivery.forwarded_to_arn.is_empty() => {
                (parts::button("Follow the event", &links::event(&delivery.forwarded_to_arn, event)))
            },
            Reason::Delivered | Reason::Forwarded | Reason::TargetRemoved | Reason::RuleDeleted => {},
            _ => (parts::button("Check the target", &path.url())),
        }
        (redrive("Redrive this event", bus, event, delivery))
        @if is_in_queue(delivery) {
            (links::action("Redrive the whole queue", "redrive-queue", &[("queue", &delivery.dead_letter_arn)]))
        } @else if !delivery.dead_letter_arn.is_empty() {
            (parts::button("All dead letters", &url("/dead-letters", &[("bus", bus)])))
        }
    }
}

/// The steps for a delivery that reached a queue, and whose message then met with trouble. None for any other.
fn for_message(delivery: &ExplainedDelivery) -> Option<Html> {
    let last_place = delivery.message_steps.last().map(|it| match it.kind() {
        MessageStepKind::DeadLettered | MessageStepKind::Moved => it.destination_queue_name.clone(),
        _ => it.queue_name.clone(),
    });
    let queue = last_place.or_else(|| queue_name(&delivery.target_arn)).unwrap_or_default();
    let show = |label| parts::button(label, &links::named("/queue", &queue));
    let action = |label, name| links::action(label, name, &[("name", &queue)]);
    let steps = match delivery.diagnosis.as_ref()?.reason() {
        Reason::HandlerFailed | Reason::MessagePurged => show("Show the queue"),
        Reason::MessageNotDeleted => html! {
            (show("Show the queue")) (action("Change the visibility timeout", "put-queue"))
        },
        Reason::MessageDeadLettered => html! {
            (show("Show the dead-letter queue")) (action("Move its messages back", "move-messages"))
        },
        Reason::MessageExpired => html! { (show("Show the queue")) (action("Keep messages longer", "put-queue")) },
        _ => return None,
    };
    // A deleted queue has no name.
    Some(if queue.is_empty() {
        html! {}
    } else {
        steps
    })
}

pub(super) fn for_run(group: &str, run: &ExplainEventResponse) -> Html {
    if let Some(steps) = main_delivery(run).and_then(for_message) {
        return steps;
    }
    let owner = format!("{}{group}", links::GROUP_PREFIX);
    html! {
        @if let Some(delivery) = main_delivery(run) { (redrive("Redrive this run", &owner, &run.event_id, delivery)) }
        (parts::button("Failed runs of its group", &links::failed_runs(group)))
    }
}

fn is_in_queue(delivery: &ExplainedDelivery) -> bool {
    queue_name(&delivery.dead_letter_arn).is_some()
}

/// Empty if the delivery left no dead letter. The `owner` is its bus or its group of schedules.
fn redrive(label: &str, owner: &str, event: &str, delivery: &ExplainedDelivery) -> Html {
    html! {
        @if is_in_queue(delivery) {
            (links::action(label, "redrive-queue", &[("queue", &delivery.dead_letter_arn), ("event", event)]))
        } @else if !delivery.dead_letter_arn.is_empty() {
            (links::action(label, "redrive", &[("bus", owner), ("event", event)]))
        }
    }
}

pub(super) fn for_missed_rule(bus: &str, event: &str, rule: &MissedRule) -> Html {
    let fields = [("bus", rule.event_bus_name.as_str()), ("rule", &rule.rule_name), ("event", event)];
    match rule.diagnosis.as_ref().map(Diagnosis::reason).unwrap_or_default() {
        Reason::OtherBusMatches => {
            let fields =
                [("from", rule.event_bus_name.as_str()), ("bus", bus), ("rule", &rule.rule_name), ("event", event)];
            links::action("Copy the rule to this bus", "copy-rule", &fields)
        }
        _ if rule.event_bus_name != bus => html! {},
        Reason::PatternMismatch => links::action("Edit the pattern", "put-rule", &fields),
        Reason::RuleDisabled => links::action("Enable the rule", "enable-rule", &fields),
        Reason::RuleHasNoTarget => links::action("Add a target", "put-target", &fields),
        _ => html! {},
    }
}
