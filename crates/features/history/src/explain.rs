//! Answers "why did my event not arrive?", and lists recent events.
//!
//! In: questions from the API, the records of all nodes, and the leaders' state of pending deliveries.
//! Out: answers in the API's terms. This file gathers the facts, and `answer` decides what they mean.
//! Never: an event's values for a caller who may not read it, or a failure because a node is down.
//!
//! A new way of not arriving gets a value of `DiagnosisReason` in the API. The tests then ask for its texts and an
//! example.

mod answer;
mod delivery;
mod hints;
mod in_queue;
mod live;
mod missed;
mod reasons;
mod runs;
#[cfg(test)]
mod tests;
mod texts;
mod to_api;
mod webhooks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::ExplainEventResponse;
use bascule_authz::target_authz::EventAttributes;
use bascule_ingress::ports::history::{EventHistory, ExplainQuery, SearchPage, SearchQuery};
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::uid::{GroupId, Uid};
use bascule_slots::FairSlots;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::{DeliveryProgress, LeaderQueries, TrackedEvent};
use bascule_view::{Lane, View};

use crate::query::{History, NoPayload};
use crate::record::{Coverage, EventRecord, Filter, TargetName};

use answer::{DELIVERIES_LIMIT_COUNT, DeliveryKey, Facts};
use live::{Leader, Live};

/// How long a leader may take. A group without one must not keep the rest of the answer back.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The most answers that are computed at once. Each may compare an event with every rule of a bus.
const ANSWERS_LIMIT_COUNT: usize = 2;

/// What each leader that answered says: the event, if it has pending deliveries in that group.
type Tracked = BTreeMap<u32, Option<TrackedEvent>>;

/// Serves the API's questions about the history.
pub struct Explainer {
    history: Arc<History>,
    leaders: Arc<dyn LeaderQueries>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    slots: FairSlots,
}

impl Explainer {
    /// Creates one. It starts no task.
    #[must_use]
    pub fn new(
        history: Arc<History>,
        leaders: Arc<dyn LeaderQueries>,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
    ) -> Self {
        Self { history, leaders, clock, spawn, slots: FairSlots::new(ANSWERS_LIMIT_COUNT) }
    }

    async fn gather(&self, query: ExplainQuery) -> Facts {
        let (mut records, mut coverage) = self.history.find(query.bus.uid, query.id).await;
        if records.is_empty() {
            records = self.still_pending(&query, &mut coverage).await;
        }
        let mut live = self.live(&query, &records).await;
        // The delivery may have ended after the history was read.
        if live.values().any(|live| matches!(live.leader, Leader::Ended)) {
            let again = self.history.find(query.bus.uid, query.id).await;
            if !again.0.is_empty() {
                (records, coverage) = again;
            }
        }
        // All groups of an account share one bus.
        if let Some(runs) = &query.runs {
            let lanes = runs.lanes.iter().copied().collect();
            records.retain(|record| record.is_run_of(&lanes, "") && record.received_ms >= runs.since.0);
        }
        if query.view.has(Feature::HandlerErrors) {
            self.history.add_message_steps(&query.view, &mut records, &mut coverage).await;
        }
        let content = match records.first() {
            Some(record) => self.text(&query.view, record).await,
            None => Err(NoPayload::NotKept),
        };
        let mut reader = self.history.text_reader(&query.view, query.texts);
        for record in &mut records {
            texts::read_arrival(&mut reader, record).await;
            texts::read_deliveries(&mut reader, record).await;
            texts::read_messages(&self.history, &query, record).await;
        }
        for live in live.values_mut() {
            texts::read_live(&mut reader, live).await;
        }
        Facts { query, records, coverage, content, live }
    }

    async fn text(&self, view: &View, record: &EventRecord) -> Result<String, NoPayload> {
        Ok(String::from_utf8_lossy(&self.history.payload(view, record).await?.body).into_owned())
    }

    async fn track(&self, query: &ExplainQuery, groups: BTreeSet<u32>) -> Tracked {
        let asked = groups.into_iter().map(|group| async move {
            let found = timeout(LEADER_TIMEOUT, self.leaders.event(GroupId(group), query.bus.uid, query.id)).await;
            Some((group, found.ok()?.ok()?))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Makes records of an event that has been pending for longer than the history reaches back.
    async fn still_pending(&self, query: &ExplainQuery, coverage: &mut Coverage) -> Vec<EventRecord> {
        let groups: BTreeSet<u32> = self.leaders.groups().into_iter().map(|group| group.0).collect();
        let count = groups.len();
        let tracked = self.track(query, groups).await;
        if tracked.len() < count {
            coverage.notes.push(format!("The leaders of {} shard groups did not answer", count - tracked.len()));
        }
        let found = tracked.into_iter().filter_map(|(group, it)| Some(record_of(&query.view, group, it?)));
        let records: Vec<EventRecord> = found.collect();
        if !records.is_empty() {
            coverage.notes.push("The history lacks this event, so only its pending deliveries are known".to_owned());
        }
        records
    }

    /// Finds the present state of the deliveries that have not ended, newest arrival first.
    async fn live(&self, query: &ExplainQuery, records: &[EventRecord]) -> BTreeMap<DeliveryKey, Live> {
        let mut open: Vec<(&EventRecord, &Lane)> = Vec::new();
        for record in records.iter().rev() {
            let asked = answer::asked_targets(query, record).into_iter();
            for target in asked.filter(|target| delivery::end_of(record, target).is_none()) {
                open.extend(query.view.lane(Uid(target.uid)).map(|lane| (record, &**lane)));
            }
        }
        let groups: BTreeSet<u32> = open.iter().map(|(record, _)| record.group).collect();
        let tracked = self.track(query, groups).await;
        let mut asked = Vec::new();
        for (record, lane) in open.iter().take(DELIVERIES_LIMIT_COUNT) {
            asked.push(self.leader(record, lane, &tracked));
        }
        let (mut leaders, now) = (join_all(asked).await.into_iter(), self.clock.wall());
        let states = open.into_iter().map(|(record, lane)| {
            let live = Live::of(&query.view, lane, leaders.next().unwrap_or_default(), now);
            ((record.group, record.sequence, lane.uid.0), live)
        });
        states.collect()
    }

    async fn leader(&self, record: &EventRecord, lane: &Lane, tracked: &Tracked) -> Leader {
        let progress = match tracked.get(&record.group) {
            None => return Leader::Silent,
            Some(None) => return Leader::Ended,
            // The leader names only the first of the pending arrivals.
            Some(Some(it)) if it.event.accepted.0 != record.received_ms => None,
            Some(Some(it)) => it.deliveries.iter().find(|(uid, _)| *uid == lane.uid).map(|(_, progress)| progress),
        };
        let parked = match progress {
            Some(DeliveryProgress::Ended) => return Leader::Ended,
            Some(DeliveryProgress::Blocked(head)) => return Leader::Blocked(head.clone()),
            Some(DeliveryProgress::Parked(parked)) => Some(parked.clone()),
            Some(DeliveryProgress::Pending) | None => None,
        };
        let status = self.leaders.target_status(GroupId(record.group), lane.uid, lane.rule, lane.created_at);
        match timeout(LEADER_TIMEOUT, status).await {
            Ok(Ok(backlog)) => Leader::Pending { backlog: Box::new(backlog), parked },
            _ => Leader::Silent,
        }
    }

    async fn explain_event(&self, query: ExplainQuery) -> Result<ExplainEventResponse, Refusal> {
        let facts = self.gather(query).await;
        let slot = self.slots.acquire(Some(facts.query.bus.account)).await;
        let (send, done) = oneshot::channel();
        // The thread holds the slot, so cancelling calls cannot exceed the limit.
        let work = move || {
            drop(send.send(answer::answer(&facts)));
            drop(slot);
        };
        self.spawn.block(TaskKind::Call, Box::new(work));
        done.await.map_err(|_| Refusal::new(Reason::Internal, "the explanation stopped unexpectedly; try again"))
    }

    async fn search_events(&self, query: SearchQuery) -> Option<SearchPage> {
        let SearchQuery { view, bus, filter, texts, shows_preview, limit, cursor } = query;
        let outcomes = to_api::OUTCOMES.iter().filter(|(_, it)| filter.outcomes.contains(it));
        let filter = Filter {
            bus: bus.uid,
            from_ms: filter.from.0,
            to_ms: filter.to.0,
            outcomes: outcomes.map(|(it, _)| *it).collect(),
            source: filter.source,
            detail_type: filter.detail_type,
            pattern: filter.pattern,
            runs: filter.runs,
            invalid_only: filter.invalid_only,
            with_frames: true,
        };
        let (mut records, cursor, coverage) = self.history.search(&filter, limit, cursor.as_deref()).await.ok()?;
        let (mut events, mut is_key_usable) = (Vec::new(), true);
        let mut reader = self.history.text_reader(&view, texts);
        for record in &mut records {
            // A provider that is down may take seconds to fail, so it is asked only once.
            let text = if is_key_usable && filter.runs.is_none() {
                self.text(&view, record).await
            } else {
                Err(NoPayload::NotKept)
            };
            is_key_usable &= !matches!(text, Err(NoPayload::KeyUnavailable(_)));
            texts::read_arrival(&mut reader, record).await;
            let mut event = to_api::recent_event(record, text.as_deref().ok().and_then(EventAttributes::of));
            if shows_preview {
                event.detail_preview = text.as_deref().ok().and_then(to_api::detail_preview).unwrap_or_default();
            }
            // The rules of schedules are hidden.
            event.rule_names.retain(|_| filter.runs.is_none());
            events.push(event);
        }
        Some(SearchPage { events, coverage: to_api::coverage(&coverage), cursor })
    }
}

impl EventHistory for Explainer {
    fn explain(&self, query: ExplainQuery) -> PortFuture<'_, Result<ExplainEventResponse, Refusal>> {
        Box::pin(self.explain_event(query))
    }

    fn search(&self, query: SearchQuery) -> PortFuture<'_, Option<SearchPage>> {
        Box::pin(self.search_events(query))
    }
}

fn record_of(view: &View, group: u32, tracked: TrackedEvent) -> EventRecord {
    let TrackedEvent { event, deliveries } = tracked;
    let pending = deliveries.into_iter().filter(|(_, progress)| *progress != DeliveryProgress::Ended);
    let targets = pending.filter_map(|(uid, _)| {
        let lane = view.lane(uid)?;
        Some(TargetName {
            uid: uid.0,
            rule_uid: lane.rule.0,
            rule_name: view.rule(lane.rule)?.name.as_str().to_owned(),
            target_id: lane.target.id.as_str().to_owned(),
            target_arn: lane.target.arn.to_string(),
        })
    });
    EventRecord {
        event_id: Bytes::copy_from_slice(&event.id.0),
        arrival_id: Bytes::copy_from_slice(&event.arrival.0),
        bus: event.bus.0,
        received_ms: event.accepted.0,
        group,
        control_index: event.stamp.control_index,
        stamp: Some(event.stamp),
        frame: event.frame,
        targets: targets.collect(),
        ..EventRecord::default()
    }
}
