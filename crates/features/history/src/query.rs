//! Asks all nodes for their records, and merges those of replicas.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::metrics::Meter;
use prost::Message;

use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::id::EventId;
use bascule_model::uid::Uid;
use bascule_ports::node_queries::{NodeQueries, TOPIC_LIMIT_QUESTIONS, Topic};
use bascule_routing::event_text::{TextPermit, TextReader};
use bascule_routing::steps::Reader;
use bascule_slots::FairSlots;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::ports::propose::Propose;
use bascule_view::View;

use crate::node::{Answer, Asked, Find, MessageIds, NodeHistory, PAGE_LIMIT_EVENTS, Places, Question, Search};
use crate::record::{Coverage, EventRecord, Filter, MessageRecord, Position};
use crate::writer;

pub use crate::node::{HistoryConfig, HistoryPorts};

/// How long a stop waits for the writer.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// The most messages of one event whose steps are looked up, and the most move tasks that each is followed through.
const MESSAGES_LIMIT_COUNT: usize = 50;
const MOVES_LIMIT_COUNT: u32 = 10;

/// A cursor that no search returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the page token is not one that a search returned")]
pub struct BadCursor;

/// Why an event's payload cannot be shown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoPayload {
    /// The record has no frame.
    #[error("its content was not kept")]
    NotKept,
    /// The bus's key is disabled, or its provider does not answer. Holds the reason.
    #[error("the key of its bus cannot be used: {0}")]
    KeyUnavailable(String),
    /// The key was destroyed, or the frame fails authentication.
    #[error("the key that encrypted it was destroyed")]
    KeyDestroyed,
}

/// The history of the whole cluster, as one node reads it.
pub struct History {
    node: Arc<NodeHistory>,
    /// Weak, so that a holder of the history does not keep the databases open.
    peers: OnceLock<Weak<dyn NodeQueries>>,
    questions: FairSlots,
}

impl History {
    /// Opens this node's history and starts its writer. Damaged files and failed writes become gaps, not errors.
    #[must_use]
    pub fn start(config: HistoryConfig, ports: HistoryPorts, meter: &Meter) -> Arc<Self> {
        let node = NodeHistory::start(config, ports);
        node.register_metrics(meter);
        Arc::new(Self { node, peers: OnceLock::new(), questions: FairSlots::new(TOPIC_LIMIT_QUESTIONS) })
    }

    /// Returns the reader that records steps, unless the history is off.
    #[must_use]
    pub fn reader(&self) -> Option<Arc<dyn Reader>> {
        (self.node.config.max_bytes > 0).then(|| Arc::clone(&self.node.recorder) as Arc<dyn Reader>)
    }

    /// Lets this node ask all nodes, and answer them. `groups` says which groups other nodes lead.
    pub fn connect(&self, peers: &Arc<dyn NodeQueries>, groups: &Arc<dyn Propose>) {
        self.node.groups.get_or_init(|| Arc::downgrade(groups));
        self.peers.get_or_init(|| Arc::downgrade(peers));
        let node = Arc::downgrade(&self.node);
        let answer = move |body: Bytes| -> PortFuture<'static, Result<Bytes, String>> {
            let node = node.upgrade().ok_or_else(|| "it is shutting down".to_owned());
            Box::pin(async move { node?.answer(body).await })
        };
        peers.serve(Topic::History, Arc::new(answer));
    }

    /// Writes what is queued, closes the files and ends the writer.
    pub async fn stop(&self) {
        self.node.is_stopping.store(true, Ordering::SeqCst);
        self.node.wait_for_batches(u64::MAX, STOP_LIMIT).await;
    }

    /// Returns the answers, and adds to `coverage` what they lack.
    async fn ask(&self, asked: Asked, coverage: &mut Coverage) -> Vec<Answer> {
        let body = Bytes::from(Question { asked: Some(asked) }.encode_to_vec());
        let replies = match self.peers.get().and_then(Weak::upgrade) {
            Some(peers) => peers.ask_all(Topic::History, body).await,
            None => vec![(self.node.ports.node, Err("it is starting or shutting down".to_owned()))],
        };
        let mut answers = Vec::new();
        for (node, reply) in replies {
            match reply.and_then(|body| Answer::decode(body).map_err(|_| "its answer cannot be read".to_owned())) {
                Ok(answer) => {
                    // Only the node that received an unmatched event knows it, so the shortest history counts.
                    coverage.since_ms = coverage.since_ms.max(answer.since_ms);
                    answers.push(answer);
                }
                Err(why) if coverage.silent.iter().all(|(known, _)| *known != node) => {
                    coverage.silent.push((node, why))
                }
                Err(_) => {}
            }
        }
        answers
    }

    /// Returns up to `limit` merged records, newest first, and their floor if there may be more.
    async fn gather(&self, asked: Asked, limit: usize) -> (Vec<EventRecord>, Option<Position>, Coverage) {
        let _slot = self.questions.acquire(self.node.account_of(&asked)).await;
        let mut coverage = Coverage::default();
        let answers = self.ask(asked, &mut coverage).await;
        coverage.notes = answers.iter().flat_map(|answer| answer.notes.clone()).collect();
        let has_peers = answers.len() > 1;
        let (mut merged, floor) = merge(answers, limit);
        // A node that lags or has a gap sees a finished delivery as pending, and the others may not have sent theirs.
        let records: Vec<_> = merged.values().rev().filter(|it| !it.is_finished()).map(EventRecord::place).collect();
        if has_peers && !records.is_empty() {
            let answers = self.ask(Asked::Progress(Places { records }), &mut coverage).await;
            for record in answers.into_iter().flat_map(|answer| answer.records) {
                if let Some(known) = merged.get_mut(&record.position()) {
                    known.merge_from(record);
                }
            }
        }
        // If only followers have answered, the names may be missing.
        let view = self.node.ports.views.current();
        for target in merged.values_mut().flat_map(|record| &mut record.targets).filter(|it| it.rule_uid == 0) {
            if let Some(named) = writer::name_of(&view, Uid(target.uid)) {
                *target = named;
            }
        }
        (merged.into_values().rev().collect(), floor, coverage)
    }

    /// Returns one record per arrival of the event on the bus, oldest first, with frames.
    pub async fn find(&self, bus: Uid, id: EventId) -> (Vec<EventRecord>, Coverage) {
        let asked = Asked::Find(Find { bus: bus.0, event_id: id.0.to_vec() });
        let (mut records, floor, mut coverage) = self.gather(asked, PAGE_LIMIT_EVENTS).await;
        if floor.is_some() {
            coverage.notes.push(format!("only the newest {} arrivals of this event are shown", records.len()));
        }
        records.reverse();
        (records, coverage)
    }

    /// Adds all steps of an event's messages in the queues of its bus's account.
    pub(crate) async fn add_message_steps(&self, view: &View, records: &mut [EventRecord], coverage: &mut Coverage) {
        let Some((bus, from_ms)) = records.first().map(|first| (first.bus, first.received_ms)) else { return };
        let account = view.bus_by_uid(Uid(bus)).map(|bus| bus.account);
        let is_own_queue = |arn: &str| {
            Arn::parse("Arn", arn).is_ok_and(|arn| arn.service() == "sqs" && view.account_here(&arn) == account)
        };
        // For each message: the position of its record, and its target.
        let mut wanted = BTreeMap::new();
        for (at, record) in records.iter().enumerate().rev() {
            let queues = record.targets.iter().filter(|target| is_own_queue(&target.target_arn));
            let ids = queues.filter_map(|target| Some((record.message_id(target.uid)?.0.to_vec(), (at, target.uid))));
            wanted.extend(ids.take(MESSAGES_LIMIT_COUNT.saturating_sub(wanted.len())));
        }
        // These are found again, with their errors.
        for (at, target) in wanted.values() {
            records[*at].messages.retain(|it| it.target != *target);
        }
        let _slot = self.questions.acquire(account).await;
        for moves in 0..=MOVES_LIMIT_COUNT {
            if wanted.is_empty() {
                break;
            }
            let asked = Asked::Steps(MessageIds { bus, ids: wanted.keys().cloned().collect(), from_ms });
            let mut next = BTreeMap::new();
            for step in self.ask(asked, coverage).await.into_iter().flat_map(|answer| answer.steps) {
                let Some(&(at, target)) = wanted.get(&step.ids) else { continue };
                // A target can have got another ARN while the event waited.
                if view.queue_by_uid(Uid(step.queue)).is_none_or(|queue| Some(queue.account) == account) {
                    next.extend((!step.new_id.is_empty()).then(|| (step.new_id.clone(), (at, target))));
                    records[at].messages.push(MessageRecord { target, moves, step });
                }
            }
            wanted = next;
        }
        records.iter_mut().for_each(EventRecord::normalize);
    }

    /// Returns up to `limit` events, and at most 1,000, newest first. The work per call is bounded, so a page may be
    /// short or empty and still have a cursor. No event is skipped or repeated between pages.
    ///
    /// # Errors
    /// Fails if the cursor is malformed.
    pub async fn search(
        &self,
        filter: &Filter,
        limit: usize,
        cursor: Option<&[u8]>,
    ) -> Result<(Vec<EventRecord>, Option<Vec<u8>>, Coverage), BadCursor> {
        let (end, limit) = (Position::first_at(filter.to_ms), limit.clamp(1, PAGE_LIMIT_EVENTS));
        let before = cursor.map_or(Some(end), Position::parse).ok_or(BadCursor)?.min(end);
        let search = Search {
            bus: filter.bus.0,
            from_ms: filter.from_ms,
            before: before.to_bytes(),
            source: filter.source.clone(),
            detail_type: filter.detail_type.clone(),
            outcomes: filter.outcomes.iter().map(|outcome| i32::from(*outcome)).collect(),
            with_frames: filter.with_frames,
            limit: limit as u32,
            invalid_only: filter.invalid_only,
            pattern: filter.pattern.clone(),
            lanes: filter.runs.iter().flat_map(|runs| runs.lanes.clone()).collect(),
            schedule_arn: filter.runs.iter().map(|runs| runs.schedule_arn.as_str()).collect(),
        };
        let (mut records, floor, coverage) = self.gather(Asked::Search(search), limit).await;
        records.retain(|record| filter.outcomes.is_empty() || filter.outcomes.contains(&record.outcome()));
        // Older nodes send the runs of all groups.
        if let Some(runs) = &filter.runs {
            let lanes = runs.lanes.iter().copied().collect();
            records.retain(|record| record.is_run_of(&lanes, &runs.schedule_arn));
        }
        Ok((records, floor.map(Position::to_bytes), coverage))
    }

    /// Decrypts a record's frame.
    ///
    /// # Errors
    /// Fails if there is no frame, or its key cannot be used.
    pub async fn payload(&self, view: &View, record: &EventRecord) -> Result<Payload, NoPayload> {
        self.node.payload(view, record).await
    }

    pub(crate) fn text_reader<'a>(&'a self, view: &'a View, permit: Option<TextPermit>) -> TextReader<'a> {
        TextReader::new(&self.node.ports.crypto, view, permit)
    }
}

/// Merges the newest `limit` records down to the highest floor, since below it some node has not looked yet.
pub(crate) fn merge(answers: Vec<Answer>, limit: usize) -> (BTreeMap<Position, EventRecord>, Option<Position>) {
    let mut floor = answers.iter().filter_map(|answer| Position::parse(&answer.floor)).max();
    let mut merged = BTreeMap::new();
    for record in answers.into_iter().flat_map(|answer| answer.records) {
        if Some(record.position()) >= floor {
            record.merge_into(&mut merged);
        }
    }
    while merged.len() > limit {
        merged.pop_first();
        floor = merged.keys().next().copied();
    }
    (merged, floor)
}
