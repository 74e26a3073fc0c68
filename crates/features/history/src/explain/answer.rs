//! Turns the records of an event into an answer. It reads no clock and asks no other node.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bascule_api::time::timestamp;
use bascule_api::v1::{
    Diagnosis, DiagnosisReason as Reason, EventArrival, EventOutcome, ExplainEventResponse, ExplainedDelivery,
    MissedRule,
};
use bascule_authz::target_authz::EventAttributes;
use bascule_ingress::ports::history::ExplainQuery;
use bascule_model::arn::Arn;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_pattern::Event;
use bascule_statemachine::level::resources::SCHEDULE_GROUP;

use super::delivery::{Delivery, with_current_arn};
use super::live::Live;
use super::missed::{NEWER_RULES, Search, is_for_all_rules, may_compare};
use super::reasons::{Names, labelled, quote};
use super::{runs, to_api};
use crate::query::NoPayload;
use crate::record::{Coverage, EventRecord, Outcome, TargetName};

/// The most arrivals in an answer: the first, and the newest.
const ARRIVALS_LIMIT_COUNT: usize = 10;
/// The most deliveries in an answer.
pub(super) const DELIVERIES_LIMIT_COUNT: usize = 50;

/// Identifies a delivery by its event's group and sequence, and its target's uid.
pub(super) type DeliveryKey = (u32, u64, u64);

/// All that is known about an event.
pub(super) struct Facts {
    pub(super) query: ExplainQuery,
    /// Oldest first.
    pub(super) records: Vec<EventRecord>,
    pub(super) coverage: Coverage,
    /// The text of the first record.
    pub(super) content: Result<String, NoPayload>,
    pub(super) live: BTreeMap<DeliveryKey, Live>,
}

/// A delivery, with the position of its arrival.
struct Placed {
    arrival: usize,
    /// Whether a later arrival has gone to the same target.
    is_superseded: bool,
    shown: ExplainedDelivery,
}

/// Returns the targets that the question covers.
pub(super) fn asked_targets<'a>(query: &ExplainQuery, record: &'a EventRecord) -> Vec<&'a TargetName> {
    // The end of a deleted rule's deliveries makes the rule look like one more target. The hidden rule of a schedule
    // has the uid of its target.
    let rules: BTreeSet<u64> = record.targets.iter().map(|it| it.rule_uid).filter(|_| query.runs.is_none()).collect();
    let targets = record.targets.iter().filter(|target| !rules.contains(&target.uid));
    targets.filter(|target| query.rule.as_ref().is_none_or(|rule| *rule == target.rule_name)).collect()
}

pub(super) fn answer(facts: &Facts) -> ExplainEventResponse {
    let Facts { query, records, coverage, content, .. } = facts;
    let (id, mut notes) = (query.id.to_string(), Vec::new());
    let scope = query.view.cluster.as_ref().map(|cluster| cluster.scope.of_account(query.bus.account));
    let (group, rule) = match &query.runs {
        Some(runs) => (runs.group.as_str(), runs::schedule_name(records)),
        None => ("", query.rule.as_deref().unwrap_or_default()),
    };
    let bus_arn = scope.map_or_else(String::new, |scope| match group {
        "" => Arn::bus(&scope, &query.bus.name).to_string(),
        _ => SCHEDULE_GROUP.arn_of(&scope, group),
    });
    let names = Names { id: &id, bus: query.bus.name.as_str(), group, rule, ..Names::default() };
    let deliveries = deliveries(facts, names, &bus_arn);
    let is_answered = query.runs.is_some() || (query.rule.is_some() && !deliveries.is_empty());
    let missed_rules = if is_answered { Vec::new() } else { missed_rules(facts, &mut notes) };
    let diagnosis = match (records.first(), deliveries.first()) {
        (None, _) => not_found(coverage, names),
        (_, Some(worst)) => of_deliveries(&worst.shown, &deliveries, query.runs.is_some()),
        (Some(first), None) => without_delivery(facts, first, names, missed_rules.first()),
    };
    match content {
        _ if records.is_empty() => {}
        Ok(_) if query.shows_content => {}
        Ok(_) => {
            let (owner, read) = match group {
                "" => ("bus", "`bascule:TailEvents`"),
                _ => ("group", "`scheduler:GetSchedule`"),
            };
            notes.push(format!(
                "The event and its values are withheld: they need `bascule:GetEvent` on the {owner}, and no Deny of {read}."
            ));
        }
        Err(why) => notes.push(format!("The event cannot be shown or compared with rules: {why}.")),
    }
    let text = content.as_deref().unwrap_or_default();
    // The text of a run is its input, which has no envelope.
    let about = EventAttributes::of(text).filter(|_| group.is_empty());
    let (source, detail_type) = about.map(|it| (it.source, it.detail_type)).unwrap_or_default();
    let arrivals = arrivals(facts, deliveries, &mut notes);
    ExplainEventResponse {
        event_id: id,
        event_bus_arn: bus_arn,
        diagnosis: Some(diagnosis),
        source,
        detail_type,
        event: if query.shows_content { text.to_owned() } else { String::new() },
        arrivals,
        missed_rules,
        notes,
        coverage: Some(to_api::coverage(coverage)),
    }
}

/// Explains every delivery, and sorts the ones that need attention first.
fn deliveries(facts: &Facts, names: Names<'_>, bus_arn: &str) -> Vec<Placed> {
    let (mut all, mut seen, unknown) = (Vec::new(), BTreeSet::new(), Live::default());
    for (arrival, record) in facts.records.iter().enumerate().rev() {
        for target in asked_targets(&facts.query, record) {
            let live = facts.live.get(&(record.group, record.sequence, target.uid)).unwrap_or(&unknown);
            let view = &facts.query.view;
            let current = with_current_arn(view, record, target);
            let mut shown = Delivery { view, record, target: &current, live, names, bus_arn }.explain();
            // A target that is removed and put again has a new uid, but takes the place of the old one.
            let unnamed = (target.rule_name.is_empty() || target.target_id.is_empty()).then_some(target.uid);
            let is_superseded = !seen.insert((&target.rule_name, &target.target_id, unnamed));
            if let Some(diagnosis) = shown.diagnosis.as_mut().filter(|_| is_superseded) {
                diagnosis.advice.clear();
            }
            all.push(Placed { arrival, is_superseded, shown });
        }
    }
    all.sort_by_key(|it| (it.is_superseded, Reverse(it.shown.diagnosis.as_ref().map(severity))));
    all
}

/// Among equal outcomes, one with a cause is worse, and a forwarded event needs more attention than a delivered one.
fn severity(diagnosis: &Diagnosis) -> (EventOutcome, bool) {
    let outcome = Some(diagnosis.outcome()).filter(|outcome| *outcome != EventOutcome::Unknown);
    (outcome.unwrap_or(EventOutcome::Pending), !matches!(diagnosis.reason(), Reason::Delivered | Reason::InProgress))
}

fn of_deliveries(worst: &ExplainedDelivery, all: &[Placed], is_run: bool) -> Diagnosis {
    let mut diagnosis = worst.diagnosis.clone().unwrap_or_default();
    if is_run {
        diagnosis.summary = format!("Schedule `{}`: {}", worst.rule_name, diagnosis.summary);
    } else if !worst.rule_name.is_empty() {
        diagnosis.summary = format!("Rule `{}`, target `{}`: {}", worst.rule_name, worst.target_id, diagnosis.summary);
    }
    let newest = || all.iter().filter(|it| !it.is_superseded).filter_map(|it| it.shown.diagnosis.as_ref());
    let (count, delivered) = (newest().count(), newest().filter(|it| it.outcome() == EventOutcome::Delivered).count());
    if count > 1 {
        diagnosis.summary.push_str(&format!(" {delivered} of {count} targets have the event."));
    }
    diagnosis
}

fn not_found(coverage: &Coverage, names: Names<'_>) -> Diagnosis {
    let gaps = to_api::coverage(coverage).gaps;
    let reason = if gaps.is_empty() { Reason::NotFound } else { Reason::HistoryIncomplete };
    let since = match coverage.since_ms {
        0 => String::new(),
        since_ms => format!("The history reaches back to {}. ", Millis(since_ms).rfc3339_seconds()),
    };
    names.diagnosis(EventOutcome::Unknown, reason, &format!("{since}{}", quote(&gaps.join(" "))))
}

fn without_delivery(facts: &Facts, first: &EventRecord, names: Names<'_>, closest: Option<&MissedRule>) -> Diagnosis {
    let Facts { query, records, content, .. } = facts;
    let Some(first) = records.iter().find(|record| record.outcome().was_matched()) else {
        return not_admitted(records.iter().find(|it| it.outcome() == Outcome::Quarantined).unwrap_or(first), names);
    };
    // The rule matched, but its targets were gone before their names could be recorded.
    let matched = matched_rules(records);
    let asked = query.rule.as_ref().and_then(|name| query.bus.rules.get(name.as_str()));
    if asked.map_or(query.rule.is_none() && !matched.is_empty(), |rule| matched.contains(&rule.uid.0)) {
        return names.diagnosis(EventOutcome::Cancelled, Reason::TargetRemoved, "");
    }
    let is_archived = query.rule.is_none() && first.outcome() == Outcome::Archived;
    let outcome = if is_archived { EventOutcome::Archived } else { EventOutcome::Unmatched };
    if let Some(MissedRule { rule_name, diagnosis: Some(diagnosis), .. }) = closest {
        let summary = format!("Rule `{rule_name}`: {}", diagnosis.summary);
        return Diagnosis { outcome: outcome.into(), summary, ..diagnosis.clone() };
    }
    let has_pattern = match &query.rule {
        Some(_) => asked.is_some_and(|rule| rule.pattern.is_some()),
        None => query.bus.rules.values().any(|rule| rule.pattern.is_some()),
    };
    match content {
        _ if !has_pattern => names.diagnosis(outcome, Reason::NoRule, ""),
        _ if !records.iter().any(is_for_all_rules) => names.diagnosis(outcome, Reason::RuleNotAddressed, ""),
        Ok(_) if !query.bus.rules.values().all(|rule| may_compare(query, first, rule)) => {
            names.diagnosis(outcome, Reason::ContentUnavailable, NEWER_RULES)
        }
        Ok(_) => names.diagnosis(outcome, Reason::ContentUnavailable, "It is too large to compare with the rules."),
        Err(why) => names.diagnosis(outcome, Reason::ContentUnavailable, &labelled("Cause", "", &why.to_string())),
    }
}

fn not_admitted(record: &EventRecord, names: Names<'_>) -> Diagnosis {
    let cause = labelled("Cause", "", record.violation());
    match record.outcome() {
        Outcome::Quarantined => names.diagnosis(EventOutcome::Quarantined, Reason::Quarantined, &cause),
        _ if record.refusal_code == bascule_routing::put::SOURCE_DEACTIVATED => {
            names.diagnosis(EventOutcome::Refused, Reason::SourceDeactivated, "")
        }
        _ if !cause.is_empty() => names.diagnosis(EventOutcome::Refused, Reason::SchemaViolated, &cause),
        _ => {
            let detail = labelled("Error", &record.refusal_code, &record.refusal_message);
            names.diagnosis(EventOutcome::Refused, Reason::PutRefused, &detail)
        }
    }
}

fn matched_rules(records: &[EventRecord]) -> BTreeSet<u64> {
    let stamps = records.iter().filter_map(|record| record.stamp.as_ref());
    stamps.flat_map(|stamp| stamp.rules.iter().copied().chain(stamp.direct.iter().map(|it| it.rule))).collect()
}

fn missed_rules(facts: &Facts, notes: &mut Vec<String>) -> Vec<MissedRule> {
    let offered = facts.records.iter().find(|it| is_for_all_rules(it) && it.outcome().was_matched());
    let (Some(record), Ok(text)) = (offered, &facts.content) else { return Vec::new() };
    let Ok(event) = Event::parse(text) else { return Vec::new() };
    Search { query: &facts.query, record, text, event: &event, matched: &matched_rules(&facts.records) }.run(notes)
}

fn arrivals(facts: &Facts, deliveries: Vec<Placed>, notes: &mut Vec<String>) -> Vec<EventArrival> {
    let mut arrivals: Vec<EventArrival> = facts.records.iter().map(|record| arrival(facts, record)).collect();
    if deliveries.len() > DELIVERIES_LIMIT_COUNT {
        let all = deliveries.len();
        notes.push(format!("{DELIVERIES_LIMIT_COUNT} of {all} deliveries are shown. Name a rule to see its own."));
    }
    for placed in deliveries.into_iter().take(DELIVERIES_LIMIT_COUNT) {
        if let Some(arrival) = arrivals.get_mut(placed.arrival) {
            arrival.deliveries.push(placed.shown);
        }
    }
    if arrivals.len() > ARRIVALS_LIMIT_COUNT {
        let left_out = arrivals.len() - ARRIVALS_LIMIT_COUNT;
        arrivals.drain(1..=left_out);
        notes.push(format!("{left_out} arrivals after the first are left out."));
    }
    arrivals
}

fn arrival(facts: &Facts, record: &EventRecord) -> EventArrival {
    let archives = record.stamp.iter().filter_map(|stamp| stamp.archives.as_ref()).flat_map(|it| &it.uids);
    let archives = archives.filter_map(|uid| facts.query.view.archive_resource(Uid(*uid)));
    EventArrival {
        received_time: Some(timestamp(Millis(record.received_ms))),
        origin: record.origin.as_ref().map(to_api::origin),
        error_code: record.refusal_code.clone(),
        error_message: if record.refusal_code.is_empty() { String::new() } else { quote(&record.refusal_message) },
        violation: quote(record.violation()),
        archives: archives.map(|archive| archive.name.clone()).collect(),
        deliveries: Vec::new(),
    }
}
