//! The history of one node: its recorder and store, and its answers to the questions of all nodes.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::metrics::{AsyncInstrument, Meter};
use parking_lot::Mutex;
use prost::{Message, Oneof};
use serde::Deserialize;
use tokio::sync::{oneshot, watch};

use bascule_keyring::at_rest::AtRestCipher;
use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, NodeId, Uid};
use bascule_pattern::{Event, Pattern};
use bascule_ports::node_queries::ANSWER_LIMIT_BYTES;
use bascule_routing::payload_crypto::PayloadCrypto;
use bascule_slots::FairSlots;
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::shard::message_steps::MessageSteps;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::lookup::{Lookup, Scan};
use crate::messages;
use crate::query::NoPayload;
use crate::record::{EventRecord, Outcome, Position};
use crate::recorder::{Recorder, is_below_level};
use crate::segment::Folder;
use crate::store::Store;
use crate::writer;

/// The queries that read files at the same time.
const QUERIES_LIMIT_COUNT: usize = 2;
/// How long a query waits for the writer.
const FLUSH_LIMIT: Duration = Duration::from_secs(3);
/// The most events of one page of a search.
pub(crate) const PAGE_LIMIT_EVENTS: usize = 1_000;
/// The most events that one search compares with its filter, and the most that it reads to find them.
const SCAN_LIMIT_EVENTS: usize = 4_000;
const SCAN_LIMIT_BYTES: u64 = 16 << 20;
/// After this time, a search with a pattern ends its page.
const MATCHING_LIMIT_MS: u64 = 1_000;
/// The size of the records in one answer, which leaves room for its notes.
const RECORDS_LIMIT_BYTES: usize = ANSWER_LIMIT_BYTES - (64 << 10);

/// The settings of a node's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryConfig {
    /// The most disk space to use. Zero turns the history off.
    pub max_bytes: u64,
    /// How long events are kept.
    pub max_age_ms: u64,
    /// How many payloads of a bus this node keeps per second: of stored events, and as many of others.
    pub payloads_per_second: u64,
}

/// What a node's history uses.
pub struct HistoryPorts {
    /// This node.
    pub node: NodeId,
    /// The folder of the segments.
    pub folder: PathBuf,
    /// Encrypts blocks.
    pub cipher: AtRestCipher,
    /// Encrypts and decrypts payloads.
    pub crypto: Arc<PayloadCrypto>,
    /// The view.
    pub views: Arc<ViewStore>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Runs the writer and the queries.
    pub spawn: Arc<dyn Spawn>,
    /// Takes the bytes that the history uses, and returns how many the disk can spare for it. It may block.
    pub disk_allowance: Box<dyn Fn(u64) -> u64 + Send + Sync>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Question {
    #[prost(oneof = "Asked", tags = "1, 2, 3, 4")]
    pub(crate) asked: Option<Asked>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Asked {
    #[prost(message, tag = "1")]
    Find(Find),
    #[prost(message, tag = "2")]
    Search(Search),
    /// The attempts and ends of events that the node may not have itself, such as after a replica has moved to it.
    #[prost(message, tag = "3")]
    Progress(Places),
    /// Since feature level 4.
    #[prost(message, tag = "4")]
    Steps(MessageIds),
}

/// Asks what happened to the messages of an event.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct MessageIds {
    #[prost(uint64, tag = "1")]
    pub(crate) bus: u64,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(crate) ids: Vec<Vec<u8>>,
    /// When the event arrived.
    #[prost(uint64, tag = "3")]
    pub(crate) from_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Find {
    #[prost(uint64, tag = "1")]
    pub(crate) bus: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) event_id: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Search {
    #[prost(uint64, tag = "1")]
    pub(crate) bus: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) from_ms: u64,
    /// Only events below this position.
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) before: Vec<u8>,
    #[prost(string, optional, tag = "4")]
    pub(crate) source: Option<String>,
    #[prost(string, optional, tag = "5")]
    pub(crate) detail_type: Option<String>,
    #[prost(enumeration = "Outcome", repeated, tag = "6")]
    pub(crate) outcomes: Vec<i32>,
    #[prost(bool, tag = "7")]
    pub(crate) with_frames: bool,
    #[prost(uint32, tag = "8")]
    pub(crate) limit: u32,
    #[prost(bool, tag = "9")]
    pub(crate) invalid_only: bool,
    /// Since feature level 3.
    #[prost(string, tag = "10")]
    pub(crate) pattern: String,
    /// Unless empty, only the runs for these lanes.
    #[prost(uint64, repeated, tag = "11")]
    pub(crate) lanes: Vec<u64>,
    /// Unless empty, only the runs of this schedule.
    #[prost(string, tag = "12")]
    pub(crate) schedule_arn: String,
}

impl Search {
    const fn compares_content(&self) -> bool {
        self.source.is_some() || self.detail_type.is_some() || !self.pattern.is_empty()
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Places {
    /// Records that have only their bus and the fields of their position.
    #[prost(message, repeated, tag = "1")]
    pub(crate) records: Vec<EventRecord>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Answer {
    #[prost(message, repeated, tag = "1")]
    pub(crate) records: Vec<EventRecord>,
    /// The position down to which `records` is complete; empty if there is nothing more.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) floor: Vec<u8>,
    /// Zero if the node keeps no history.
    #[prost(uint64, tag = "3")]
    pub(crate) since_ms: u64,
    #[prost(string, repeated, tag = "4")]
    pub(crate) notes: Vec<String>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) steps: Vec<MessageSteps>,
}

impl Answer {
    /// Keeps as many of the records as fit, which must be newest first.
    pub(crate) fn of(mut records: Vec<EventRecord>, mut floor: Option<Position>, limit: usize) -> Self {
        let (mut bytes, mut count) = (0, 0);
        for record in records.iter_mut().take(limit) {
            record.shrink_to(RECORDS_LIMIT_BYTES / 2);
            // The node that asked may decrypt the whole page.
            bytes += record.encoded_len() + counted_bytes(&record.frame).saturating_sub(record.frame.len()) + 8;
            if bytes > RECORDS_LIMIT_BYTES && count > 0 {
                break;
            }
            count += 1;
        }
        if count < records.len() {
            records.truncate(count);
            floor = records.last().map(EventRecord::position);
        }
        Self { records, floor: floor.map(Position::to_bytes).unwrap_or_default(), ..Self::default() }
    }
}

/// Keeps the newest steps that fit into an answer.
fn fitting(mut steps: Vec<MessageSteps>) -> Vec<MessageSteps> {
    let mut bytes = 0;
    let surplus = steps.iter().rposition(|step| {
        bytes += step.encoded_len() + 4;
        bytes > RECORDS_LIMIT_BYTES
    });
    steps.drain(..surplus.map_or(0, |at| at + 1));
    steps
}

/// The fields of an event that a search compares.
#[derive(Deserialize)]
struct Heading<'a> {
    #[serde(borrow)]
    source: Cow<'a, str>,
    #[serde(borrow, rename = "detail-type")]
    detail_type: Cow<'a, str>,
}

pub(crate) struct NodeHistory {
    pub(crate) config: HistoryConfig,
    pub(crate) ports: HistoryPorts,
    pub(crate) recorder: Arc<Recorder>,
    /// Only threads that may block lock it.
    pub(crate) store: Mutex<Store>,
    /// The number of batches that the writer has finished; the maximum once it has stopped.
    pub(crate) written_batches: watch::Sender<u64>,
    pub(crate) is_stopping: AtomicBool,
    /// Copies of the store's values, for the metrics.
    pub(crate) disk_bytes: AtomicU64,
    pub(crate) since_ms: AtomicU64,
    /// Weak, so that the history does not keep the databases open.
    pub(crate) groups: OnceLock<Weak<dyn Propose>>,
    folder: Arc<Folder>,
    queries: FairSlots,
}

impl NodeHistory {
    /// Opens the store and starts the writer, or deletes the store if the history is off.
    pub(crate) fn start(config: HistoryConfig, ports: HistoryPorts) -> Arc<Self> {
        let folder = Arc::new(Folder::new(ports.folder.clone(), ports.cipher.clone()));
        if config.max_bytes == 0 {
            Store::delete_all(&folder);
        }
        let store = Store::open(Arc::clone(&folder), ports.clock.wall().0);
        let node = Arc::new(Self {
            config,
            recorder: Arc::new(Recorder::new(
                Arc::clone(&ports.views),
                Arc::clone(&ports.clock),
                config.payloads_per_second,
            )),
            ports,
            written_batches: watch::Sender::new(if config.max_bytes == 0 { u64::MAX } else { 0 }),
            is_stopping: AtomicBool::new(false),
            disk_bytes: AtomicU64::new(store.disk_bytes()),
            since_ms: AtomicU64::new(store.since_ms()),
            store: Mutex::new(store),
            groups: OnceLock::new(),
            folder,
            queries: FairSlots::new(QUERIES_LIMIT_COUNT),
        });
        if config.max_bytes > 0 {
            node.ports.spawn.spawn(TaskKind::Maintenance, Box::pin(writer::run(Arc::downgrade(&node))));
        }
        node
    }

    pub(crate) fn register_metrics(self: &Arc<Self>, meter: &Meter) {
        let callback = |value: fn(&Self) -> u64| {
            let node = Arc::downgrade(self);
            move |instrument: &dyn AsyncInstrument<u64>| {
                if let Some(node) = node.upgrade() {
                    instrument.observe(value(&node), &[]);
                }
            }
        };
        let gauge = |name: &'static str, description: &'static str, value: fn(&Self) -> u64| {
            meter.u64_observable_gauge(name).with_description(description).with_callback(callback(value)).build();
        };
        let counter = |name: &'static str, description: &'static str, value: fn(&Self) -> u64| {
            meter.u64_observable_counter(name).with_description(description).with_callback(callback(value)).build();
        };
        gauge("bascule_history_bytes", "Size of this node's history of events.", |it| {
            it.disk_bytes.load(Ordering::Relaxed)
        });
        gauge("bascule_history_reach_seconds", "How far the history of events reaches back.", |it| {
            let reach_ms = it.ports.clock.wall().0.saturating_sub(it.since_ms.load(Ordering::Relaxed));
            if it.config.max_bytes == 0 { 0 } else { reach_ms.min(it.config.max_age_ms) / 1_000 }
        });
        counter(
            "bascule_history_dropped",
            "Events, attempts and outcomes that the history lacks because the disk was too slow, full or failing.",
            |it| it.recorder.dropped.load(Ordering::Relaxed),
        );
        counter("bascule_history_damaged_reads", "Reads that found a part of the history damaged.", |it| {
            it.folder.damaged_reads.load(Ordering::Relaxed)
        });
    }

    /// Returns the shard groups that another node leads.
    pub(crate) fn followed_groups(&self) -> Vec<GroupId> {
        self.groups.get().and_then(Weak::upgrade).map(|groups| groups.remote_groups()).unwrap_or_default()
    }

    /// Runs work on a thread that may block. Returns `None` if the node stops first.
    pub(crate) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let (node, (send, done)) = (Arc::clone(self), oneshot::channel());
        self.ports.spawn.block(TaskKind::Maintenance, Box::new(move || drop(send.send(work(&node)))));
        done.await.ok()
    }

    /// Wakes the writer, and returns whether it finishes this many batches in time.
    pub(crate) async fn wait_for_batches(&self, count: u64, limit: Duration) -> bool {
        let mut written = self.written_batches.subscribe();
        self.recorder.wake.notify_one();
        let reached = async { written.wait_for(|written| *written >= count).await.is_ok() };
        tokio::time::timeout(limit, reached).await == Ok(true)
    }

    pub(crate) async fn payload(&self, view: &View, record: &EventRecord) -> Result<Payload, NoPayload> {
        if record.frame.is_empty() {
            return Err(NoPayload::NotKept);
        }
        let binding = writer::binding(record.bus, &record.event_id, record.stamp.as_ref());
        self.ports.crypto.decrypt(view, binding, &record.frame).await.map_err(|error| match error.key_error() {
            _ if error.is_final() => NoPayload::KeyDestroyed,
            Some(error) => NoPayload::KeyUnavailable(error.message),
            None => NoPayload::KeyUnavailable(error.to_string()),
        })
    }

    /// Returns the account whose turn a question uses: that of its bus.
    pub(crate) fn account_of(&self, asked: &Asked) -> Option<AccountId> {
        let bus = match asked {
            Asked::Find(find) => find.bus,
            Asked::Search(search) => search.bus,
            Asked::Progress(places) => places.records.first()?.bus,
            Asked::Steps(asked) => asked.bus,
        };
        self.ports.views.current().bus_by_uid(Uid(bus)).map(|bus| bus.account)
    }

    /// Answers an encoded [`Question`] with an encoded [`Answer`].
    pub(crate) async fn answer(self: Arc<Self>, body: Bytes) -> Result<Bytes, String> {
        let asked = Question::decode(body).ok().and_then(|question| question.asked);
        let asked = asked.ok_or("it does not understand the question")?;
        let node = self.ports.node.0;
        let answer = if self.config.max_bytes == 0 {
            let notes = vec![format!("node {node} keeps no history, because its `history.max_mib` is 0")];
            Answer { notes, ..Answer::default() }
        } else if is_below_level(&self.ports.views.current()) {
            let notes = vec![format!("node {node} keeps no history until the cluster has feature level 2")];
            Answer { notes, ..Answer::default() }
        } else {
            let is_flushed = self.wait_for_batches(self.recorder.open_batch() + 1, FLUSH_LIMIT).await;
            let mut answer = self.look_up(asked).await.ok_or("it is shutting down")?;
            answer.notes.extend((!is_flushed).then(|| format!("node {node} has not written its latest records yet")));
            answer
        };
        Ok(answer.encode_to_vec().into())
    }

    async fn look_up(self: &Arc<Self>, asked: Asked) -> Option<Answer> {
        let search = if let Asked::Search(search) = &asked { Some(search.clone()) } else { None };
        let slot = self.queries.acquire(self.account_of(&asked)).await;
        let read = move |node: &Self| {
            let _slot = slot;
            node.read(asked)
        };
        let (mut records, mut floor, mut about) = self.blocking(read).await?;
        let mut limit = PAGE_LIMIT_EVENTS;
        if let Some(search) = search {
            limit = (search.limit as usize).clamp(1, limit);
            floor = floor.max(self.filter(&search, &mut records, limit, &mut about.notes).await);
        }
        Some(Answer {
            since_ms: about.since_ms,
            notes: about.notes,
            steps: about.steps,
            ..Answer::of(records, floor, limit)
        })
    }

    /// Returns the records, newest first; their floor; and an answer that has the rest.
    fn read(&self, asked: Asked) -> (Vec<EventRecord>, Option<Position>, Answer) {
        let node = self.ports.node.0;
        let oldest_ms = self.ports.clock.wall().0.saturating_sub(self.config.max_age_ms);
        let mut lookup = Lookup::of(&self.store.lock(), node);
        let (mut period, mut steps) = ((oldest_ms, u64::MAX), Vec::new());
        let (mut records, floor) = match asked {
            Asked::Find(Find { bus, event_id }) => {
                let mut records = lookup.find(bus, &event_id);
                records.retain(|record| record.received_ms >= oldest_ms);
                period.0 = records.first().map_or(oldest_ms, |first| first.received_ms);
                records.reverse();
                (records, None)
            }
            Asked::Search(search) => {
                let before = Position::parse(&search.before).unwrap_or_default();
                period = (oldest_ms.max(search.from_ms), before.time_ms());
                let is_filtered = search.compares_content() || !search.outcomes.is_empty() || !search.lanes.is_empty();
                let page_events = (search.limit as usize).clamp(1, PAGE_LIMIT_EVENTS);
                lookup.scan(&Scan {
                    bus: search.bus,
                    positions: Position::first_at(period.0)..before,
                    outcomes: search.outcomes().collect(),
                    invalid_only: search.invalid_only,
                    limit_events: if is_filtered { SCAN_LIMIT_EVENTS } else { page_events },
                    limit_bytes: SCAN_LIMIT_BYTES,
                })
            }
            Asked::Progress(places) => (places.records, None),
            Asked::Steps(MessageIds { ids, from_ms, .. }) => {
                steps = fitting(lookup.find_steps(&ids, from_ms));
                (Vec::new(), None)
            }
        };
        lookup.add_progress(&mut records);
        let queues = messages::queues_of(&self.ports.views.current(), &records);
        lookup.add_message_outcomes(&mut records, &queues);
        // Read last, because segments may have been deleted meanwhile.
        let store = self.store.lock();
        store.gaps(period.0, period.1).into_iter().for_each(|gap| gap.add_to(&mut lookup.gaps));
        let mut notes: Vec<String> = lookup.gaps.iter().map(|gap| gap.describe(node)).collect();
        if lookup.is_cut {
            notes.push(format!("node {node} has too many records about these events to read them all"));
        }
        (records, floor, Answer { since_ms: store.since_ms().max(oldest_ms), notes, steps, ..Answer::default() })
    }

    /// Keeps the first `limit` records that match. Returns the position of the last if others were not examined.
    async fn filter(
        self: &Arc<Self>,
        search: &Search,
        records: &mut Vec<EventRecord>,
        limit: usize,
        notes: &mut Vec<String>,
    ) -> Option<Position> {
        let view = self.ports.views.current();
        let (followed, mut unreadable, mut floor) = (self.followed_groups(), 0, None);
        let (mut decrypted_bytes, mut last_decrypted) = (0, None);
        let (lanes, began) = (search.lanes.iter().copied().collect::<BTreeSet<_>>(), self.ports.clock.boot());
        let pattern = (!search.pattern.is_empty()).then(|| Pattern::parse(&search.pattern).ok().map(Arc::new));
        for mut record in std::mem::take(records) {
            if !lanes.is_empty() && !record.is_run_of(&lanes, &search.schedule_arn) {
                continue;
            }
            if !search.outcomes.is_empty() && !search.outcomes.contains(&i32::from(record.outcome())) {
                continue;
            }
            if records.len() == limit {
                floor = records.last().map(EventRecord::position);
                break;
            }
            if search.compares_content() {
                let is_late = pattern.is_some() && self.ports.clock.boot().since(began) > MATCHING_LIMIT_MS;
                if decrypted_bytes >= SCAN_LIMIT_BYTES || (is_late && last_decrypted.is_some()) {
                    floor = last_decrypted;
                    break;
                }
                decrypted_bytes += counted_bytes(&record.frame) as u64;
                last_decrypted = Some(record.position());
                tokio::task::coop::consume_budget().await;
                let is_match = self.matches(search, pattern.as_ref(), self.payload(&view, &record).await.ok()).await;
                // The leader of its group may have the frame, and says so if it has not.
                unreadable += usize::from(is_match.is_none() && !followed.contains(&GroupId(record.group)));
                if is_match != Some(true) {
                    continue;
                }
            }
            if !search.with_frames {
                record.frame = Bytes::new();
            }
            records.push(record);
        }
        if unreadable > 0 {
            notes.push(format!(
                "node {} could not compare the content of {unreadable} of its events, because it was not kept, is too \
                 complex for the pattern, or their key cannot be used",
                self.ports.node.0
            ));
        }
        floor
    }

    /// Returns `None` if the content cannot be compared. So it does if there is a `pattern` that could not be read.
    async fn matches(
        self: &Arc<Self>,
        search: &Search,
        pattern: Option<&Option<Arc<Pattern>>>,
        payload: Option<Payload>,
    ) -> Option<bool> {
        let body = payload?.body;
        if search.source.is_some() || search.detail_type.is_some() {
            let heading = serde_json::from_slice::<Heading<'_>>(&body).ok()?;
            let differs = |wanted: Option<&str>, found: &str| wanted.is_some_and(|wanted| wanted != found);
            if differs(search.source.as_deref(), &heading.source)
                || differs(search.detail_type.as_deref(), &heading.detail_type)
            {
                return Some(false);
            }
        }
        let Some(pattern) = pattern.cloned() else { return Some(true) };
        // Wildcards and arrays can take long.
        self.blocking(move |_| pattern?.matches(&Event::parse(std::str::from_utf8(&body).ok()?).ok()?).ok()).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_limited_by_the_size_of_its_events_without_compression() {
        let frame = Bytes::from([&[2, 1, 0, 16, 0, 0, 1][..], &[0; 200]].concat());
        let answer = Answer::of(vec![EventRecord { frame, ..EventRecord::default() }; 1_000], None, 1_000);
        assert_eq!(answer.records.len(), RECORDS_LIMIT_BYTES >> 20);
        assert!(!answer.floor.is_empty());
    }
}
