//! Converts the history's own types to those of the API.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::value::RawValue;

use bascule_api::time::timestamp;
use bascule_api::v1::{EventOrigin, EventOriginKind, EventOutcome, HistoryCoverage, RecentEvent};
use bascule_authz::target_authz::EventAttributes;
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_statemachine::codec::shard::{Origin, OriginKind};

use crate::record::{Coverage, EventRecord, Outcome};

/// The most rule names of one event in a search.
const RULE_NAMES_LIMIT_COUNT: usize = 10;
const PREVIEW_LIMIT_CHARS: usize = 200;

pub(super) const OUTCOMES: [(Outcome, EventOutcome); 10] = [
    (Outcome::Unmatched, EventOutcome::Unmatched),
    (Outcome::Refused, EventOutcome::Refused),
    (Outcome::Archived, EventOutcome::Archived),
    (Outcome::Delivered, EventOutcome::Delivered),
    (Outcome::Pending, EventOutcome::Pending),
    (Outcome::Retrying, EventOutcome::Retrying),
    (Outcome::Cancelled, EventOutcome::Cancelled),
    (Outcome::DeadLettered, EventOutcome::DeadLettered),
    (Outcome::Dropped, EventOutcome::Dropped),
    (Outcome::Quarantined, EventOutcome::Quarantined),
];

pub(super) fn origin(origin: &Origin) -> EventOrigin {
    let kind = match origin.kind() {
        OriginKind::Unspecified => EventOriginKind::Unspecified,
        OriginKind::Put => EventOriginKind::Put,
        OriginKind::Schedule => EventOriginKind::Schedule,
        OriginKind::Bus => EventOriginKind::Bus,
        OriginKind::Region => EventOriginKind::Region,
        OriginKind::Audit => EventOriginKind::Audit,
        OriginKind::Finding => EventOriginKind::Finding,
        OriginKind::Alarm => EventOriginKind::Alarm,
        OriginKind::Replay => EventOriginKind::Replay,
        OriginKind::Redrive => EventOriginKind::Redrive,
        OriginKind::Partner => EventOriginKind::Partner,
        OriginKind::Webhook => EventOriginKind::Webhook,
        OriginKind::Pipe => EventOriginKind::Pipe,
        OriginKind::Release => EventOriginKind::Release,
    };
    EventOrigin { kind: kind.into(), name: origin.name.clone(), call_id: origin.request_id.clone() }
}

pub(super) fn coverage(coverage: &Coverage) -> HistoryCoverage {
    // The reason names addresses, which are only for the cluster's operator.
    let silent = coverage.silent.iter().map(|(node, _)| format!("Node {} did not answer", node.0));
    let gaps = silent.chain(coverage.notes.iter().cloned());
    let mut gaps: Vec<String> = gaps.map(sentence).collect();
    if coverage.since_ms == 0 && gaps.is_empty() {
        gaps.push("It is not known how far back the history reaches.".to_owned());
    }
    let complete_since_time = (coverage.since_ms > 0).then(|| timestamp(Millis(coverage.since_ms)));
    HistoryCoverage { complete_since_time, gaps }
}

fn sentence(mut text: String) -> String {
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    format!("{}.", text.trim_end_matches('.'))
}

pub(super) fn recent_event(record: &EventRecord, about: Option<EventAttributes>) -> RecentEvent {
    let (source, detail_type) = about.map(|it| (it.source, it.detail_type)).unwrap_or_default();
    let rules: BTreeSet<&String> = record.targets.iter().map(|it| &it.rule_name).filter(|it| !it.is_empty()).collect();
    let own = record.outcome();
    RecentEvent {
        event_id: EventId::from_slice(&record.event_id).map(|id| id.to_string()).unwrap_or_default(),
        received_time: Some(timestamp(Millis(record.received_ms))),
        source,
        detail_type,
        outcome: OUTCOMES.iter().find(|(it, _)| *it == own).map_or(EventOutcome::Unknown, |(_, it)| *it).into(),
        origin: record.origin.as_ref().map(origin),
        rule_names: rules.into_iter().take(RULE_NAMES_LIMIT_COUNT).cloned().collect(),
        violation: record.violation().to_owned(),
        detail_preview: String::new(),
    }
}

pub(super) fn detail_preview(event: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Envelope<'a> {
        #[serde(borrow)]
        detail: &'a RawValue,
    }
    Some(serde_json::from_str::<Envelope<'_>>(event).ok()?.detail.get().chars().take(PREVIEW_LIMIT_CHARS).collect())
}
