//! Queues the steps of events for the writer. This runs inside puts and apply, so it only copies.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_keyring::secret::KeyId;
use bascule_model::ambient::Clock;
use bascule_model::shares::{self, BytesByAccount};
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_routing::steps::{ArrivalResult, EventKey, Reader, Step};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Event, Origin};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::facts::{EndedFact, Fact, StoredFact};
use bascule_statemachine::shard::message_steps::{MessageSteps, StepKind};
use bascule_view::store::ViewStore;
use bascule_view::{Bus, View};

use crate::block::{Arrivals, Block, Ended, Gap, GapCause, KeptEvent, Progress};
use crate::payload_rates::{Burst, PayloadRates};
use crate::record::EndRecord;
use crate::shares::{owner_of, steps_size};

/// What may wait for the writer. Further records are dropped.
const QUEUE_LIMIT_BYTES: usize = 32 << 20;
/// At this size the writer is woken before its time.
const WAKE_BYTES: usize = 1 << 20;
/// A block takes no more records once it has this size.
const BLOCK_BYTES: usize = 64 << 10;
/// The memory of a queued record, without its texts and its frame.
const RECORD_BYTES: usize = 160;
/// The views that one batch keeps alive.
const VIEWS_LIMIT_COUNT: usize = 16;

/// A payload that the writer must encrypt.
pub(crate) struct Plaintext {
    /// The indexes of its block, of its arrivals and of its event.
    pub(crate) place: (usize, usize, usize),
    pub(crate) key: KeyId,
    pub(crate) payload: Payload,
}

/// The records that wait for the writer.
#[derive(Default)]
pub(crate) struct Batch {
    /// Counts the batches of this process.
    pub(crate) number: u64,
    pub(crate) blocks: Vec<Block>,
    pub(crate) plaintexts: Vec<Plaintext>,
    /// The views that were current meanwhile, oldest first. They name targets that have been deleted since.
    pub(crate) views: Vec<Arc<View>>,
    pub(crate) gaps: Vec<Gap>,
    bytes: usize,
    last_block_bytes: usize,
    /// What each account has added beyond the half that any may use.
    reserved_bytes: BytesByAccount,
}

/// An event that was not stored.
pub(crate) struct Unstored<'a> {
    pub(crate) bus: Uid,
    pub(crate) event: EventKey,
    pub(crate) origin: &'a Origin,
    pub(crate) control_index: ControlIndex,
    /// The code and the message. An unmatched event has no code, and a message only if a validator warned of it.
    pub(crate) refusal: (&'a str, &'a str),
}

impl Batch {
    const fn is_half_full(&self) -> bool {
        self.bytes >= QUEUE_LIMIT_BYTES / 2
    }

    /// Returns the block for a record of this size.
    fn block(&mut self, bytes: usize) -> &mut Block {
        if self.blocks.is_empty() || self.last_block_bytes >= BLOCK_BYTES {
            self.blocks.push(Block::default());
            self.last_block_bytes = 0;
        }
        self.bytes += bytes;
        self.last_block_bytes += bytes;
        let last = self.blocks.len() - 1;
        &mut self.blocks[last]
    }

    fn progress(&mut self, group: GroupId, bytes: usize) -> &mut Progress {
        let all = &mut self.block(bytes).progress;
        let at = all.iter().position(|of| of.group == group.0).unwrap_or_else(|| {
            all.push(Progress { group: group.0, ..Progress::default() });
            all.len() - 1
        });
        &mut all[at]
    }

    fn add_steps(&mut self, steps: &MessageSteps) {
        self.block(RECORD_BYTES + steps_size(steps)).messages.push(steps.clone());
    }

    pub(crate) fn add_fact(&mut self, group: GroupId, fact: &Fact) {
        match fact {
            Fact::Stored { at_ms, origin, events } => {
                let keep = |stored: &StoredFact| KeptEvent {
                    sequence: stored.sequence,
                    event: stored.event.clone(),
                    skip: stored.skip.clone(),
                    targets: Vec::new(),
                };
                let size = |stored: &StoredFact| {
                    let uids = stored.event.stamp.as_ref().map_or(0, |it| it.rules.len() + 3 * it.direct.len());
                    RECORD_BYTES + stored.event.frame.len() + 8 * (uids + stored.skip.len())
                };
                self.block(RECORD_BYTES + events.iter().map(size).sum::<usize>()).arrivals.push(Arrivals {
                    group: group.0,
                    received_ms: *at_ms,
                    origin: Some(origin.clone()),
                    events: events.iter().map(keep).collect(),
                    ..Arrivals::default()
                });
            }
            Fact::Messages(steps) => self.add_steps(steps),
            Fact::Enqueued { .. } => {}
            Fact::Attempted(attempts) => {
                for attempt in attempts {
                    self.progress(group, RECORD_BYTES + attempt.message.len()).attempts.push(attempt.clone());
                }
            }
            Fact::Ended(EndedFact { at_ms, sequence, target, status, reason, letter }) => {
                let (queue, attributes) =
                    letter.as_ref().map(|letter| (letter.queue, letter.attributes.clone())).unwrap_or_default();
                let bytes = RECORD_BYTES + attributes.iter().map(|it| it.name.len() + it.value.len()).sum::<usize>();
                let (status, reason) = (i32::from(*status), reason.clone());
                let end = EndRecord { at_ms: *at_ms, target: *target, status, reason, queue, attributes };
                self.progress(group, bytes).ends.push(Ended { sequence: *sequence, end });
            }
        }
    }

    /// The entries of one call share their `Arrivals`, so each further one without a payload takes 16 bytes.
    pub(crate) fn add_unstored(&mut self, unstored: &Unstored<'_>, payload: Option<(KeyId, &Payload)>) {
        let Unstored { bus, event, origin, control_index, refusal: (code, message) } = *unstored;
        let is_bare = payload.is_none() && event.id.0 == event.arrival.0;
        let payload_bytes = payload.map_or(0, |(_, payload)| payload.body.len());
        let all = &mut self.block(if is_bare { 16 } else { 2 * RECORD_BYTES + payload_bytes }).arrivals;
        let continues = all.last().is_some_and(|last| {
            (last.bus, last.received_ms, last.control_index) == (bus.0, event.received.0, control_index.0)
                && (last.refusal_code.as_str(), last.refusal_message.as_str()) == (code, message)
                && last.origin.as_ref() == Some(origin)
        });
        if !continues {
            all.push(Arrivals {
                received_ms: event.received.0,
                origin: Some(origin.clone()),
                bus: bus.0,
                control_index: control_index.0,
                refusal_code: code.to_owned(),
                refusal_message: message.to_owned(),
                ..Arrivals::default()
            });
        }
        let at = all.len() - 1;
        let arrivals = &mut all[at];
        let number = arrivals.events.len();
        if is_bare {
            arrivals.bare_ids.extend_from_slice(&event.id.0);
        } else {
            let (event_id, arrival_id) =
                (Bytes::copy_from_slice(&event.id.0), Bytes::copy_from_slice(&event.arrival.0));
            let event = Event { event_id, arrival_id, bus: bus.0, ..Event::default() };
            arrivals.events.push(KeptEvent { event, ..KeptEvent::default() });
        }
        if !continues {
            let bytes = RECORD_BYTES + origin.name.len() + message.len();
            self.bytes += bytes;
            self.last_block_bytes += bytes;
        }
        if let Some((key, payload)) = payload {
            let place = (self.blocks.len() - 1, at, number);
            self.plaintexts.push(Plaintext { place, key, payload: payload.clone() });
        }
    }
}

struct Queue {
    batch: Batch,
    /// For events that were not stored.
    payload_rates: PayloadRates,
}

/// The history's reader of steps.
pub(crate) struct Recorder {
    queue: Mutex<Queue>,
    views: Arc<ViewStore>,
    clock: Arc<dyn Clock>,
    pub(crate) wake: Notify,
    /// The events, attempts and ends that were not recorded.
    pub(crate) dropped: AtomicU64,
}

/// Whether the cluster's level is known to be too low. A starting node applies entries before its view has a level.
pub(crate) fn is_below_level(view: &View) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| !cluster.has(Feature::History))
}

fn follows_messages(view: &View) -> bool {
    view.cluster.as_ref().is_none_or(|cluster| cluster.has(Feature::HandlerErrors))
}

impl Recorder {
    pub(crate) fn new(views: Arc<ViewStore>, clock: Arc<dyn Clock>, payloads_per_second: u64) -> Self {
        let queue = Queue { batch: Batch::default(), payload_rates: PayloadRates::new(payloads_per_second) };
        Self { queue: Mutex::new(queue), views, clock, wake: Notify::new(), dropped: AtomicU64::new(0) }
    }

    fn now_us(&self) -> u64 {
        self.clock.boot().0 * 1_000
    }

    /// Takes all that waits.
    pub(crate) fn take(&self) -> Batch {
        let (now_us, mut queue) = (self.now_us(), self.queue.lock());
        queue.payload_rates.forget_idle_buses(now_us);
        let next = Batch { number: queue.batch.number + 1, ..Batch::default() };
        std::mem::replace(&mut queue.batch, next)
    }

    /// The number of the batch that takes records now.
    pub(crate) fn open_batch(&self) -> u64 {
        self.queue.lock().batch.number
    }

    /// Runs `add` unless the queue or the account's share of it is full. `owner` returns the account and the number of
    /// accounts, and `lost` the number of records and the time of the oldest.
    fn enqueue(
        &self,
        queue: &mut Queue,
        owner: impl FnOnce() -> Option<(u64, usize)>,
        add: impl FnOnce(&mut Queue),
        lost: impl FnOnce() -> (usize, u64),
    ) {
        let before = queue.batch.bytes;
        let owner = queue.batch.is_half_full().then(owner).flatten();
        let is_beyond_share = owner.is_some_and(|(account, count)| {
            queue.batch.reserved_bytes.get(&account) >= Some(&shares::reserved(QUEUE_LIMIT_BYTES as u64, count))
        });
        if before >= QUEUE_LIMIT_BYTES || is_beyond_share {
            let (count, from_ms) = lost();
            self.dropped.fetch_add(count as u64, Ordering::Relaxed);
            Gap::new(GapCause::QueueFull, from_ms, self.clock.wall().0).add_to(&mut queue.batch.gaps);
            return;
        }
        add(queue);
        if let Some((account, _)) = owner {
            *queue.batch.reserved_bytes.entry(account).or_default() += (queue.batch.bytes - before) as u64;
        }
        if before < WAKE_BYTES && queue.batch.bytes >= WAKE_BYTES {
            self.wake.notify_one();
        }
    }

    fn add_facts(&self, view: &View, group: GroupId, facts: &[Fact]) {
        let mut queue = self.queue.lock();
        let views = &mut queue.batch.views;
        if views.last().is_none_or(|last| last.index < view.index) && views.len() < VIEWS_LIMIT_COUNT {
            views.push(self.views.current());
        }
        let owner = |uid| Some((owner_of(view, Uid(uid))?, view.iam.account_count()));
        // Older nodes record no steps of messages, and some of the steps would mislead.
        let is_wanted = |fact: &&Fact| !matches!(fact, Fact::Messages(_)) || follows_messages(view);
        facts.iter().filter(is_wanted).for_each(|fact| self.add_fact(&mut queue, group, fact, &owner));
    }

    fn add_fact(&self, queue: &mut Queue, group: GroupId, fact: &Fact, owner: &impl Fn(u64) -> Option<(u64, usize)>) {
        let (uid, lost) = match fact {
            Fact::Stored { at_ms, events, .. } => (events.first().map(|it| it.event.bus), (events.len(), *at_ms)),
            // They can belong to several accounts.
            Fact::Attempted(attempts) if attempts.len() > 1 && queue.batch.is_half_full() => {
                return attempts
                    .chunks(1)
                    .for_each(|one| self.add_fact(queue, group, &Fact::Attempted(one.to_vec()), owner));
            }
            Fact::Attempted(attempts) => (attempts.first().map(|it| it.target), (attempts.len(), u64::MAX)),
            Fact::Ended(ended) => (Some(ended.target), (1, u64::MAX)),
            Fact::Messages(steps) => (Some(steps.queue), (steps.count(), steps.at_ms)),
            Fact::Enqueued { .. } => return,
        };
        self.enqueue(queue, || uid.and_then(owner), |queue| queue.batch.add_fact(group, fact), || lost);
    }
}

impl Reader for Recorder {
    fn read(&self, view: &View, step: Step<'_>) {
        match step {
            Step::Committed(group, _, facts) if !facts.is_empty() && !is_below_level(view) => {
                self.add_facts(view, group, facts);
            }
            // Every replica reports the other kinds as facts.
            Step::Messages(steps) if steps.kind() == StepKind::Received && follows_messages(view) => {
                let owner = || Some((owner_of(view, Uid(steps.queue))?, view.iam.account_count()));
                self.enqueue(
                    &mut self.queue.lock(),
                    owner,
                    |queue| queue.batch.add_steps(steps),
                    || (steps.count(), steps.at_ms),
                );
            }
            Step::Arrived(arrival) if !is_below_level(view) => {
                let refusal = match arrival.result {
                    ArrivalResult::Stored(_) | ArrivalResult::Quarantined => return,
                    ArrivalResult::Unmatched => ("", arrival.violation.unwrap_or_default()),
                    ArrivalResult::Refused { code, message } => (code, message),
                };
                let (bus, event) = (arrival.bus.uid, arrival.event);
                let unstored = Unstored { bus, event, origin: arrival.origin, control_index: view.index, refusal };
                let add = |queue: &mut Queue| {
                    // The payload may be there because another reader wanted it.
                    let payload = arrival.payload.filter(|payload| {
                        queue.payload_rates.take(bus, payload.body.len(), Burst::Short, self.now_us())
                    });
                    queue.batch.add_unstored(&unstored, payload.map(|payload| (arrival.bus.key, payload)));
                };
                let owner = || Some((arrival.bus.account.number(), view.iam.account_count()));
                self.enqueue(&mut self.queue.lock(), owner, add, || (1, event.received.0));
            }
            _ => {}
        }
    }

    fn wants_dropped_payload(&self, _: &View, bus: &Bus) -> bool {
        self.queue.lock().payload_rates.is_left(bus.uid, Burst::Short, self.now_us())
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
    use bascule_model::time::{BootMillis, Millis};

    use super::*;

    /// A clock that stands still, and a spawner that runs nothing.
    struct Idle;

    impl Clock for Idle {
        fn wall(&self) -> Millis {
            Millis(2_000)
        }

        fn boot(&self) -> BootMillis {
            BootMillis(0)
        }
    }

    impl Spawn for Idle {
        fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

        fn block(&self, _: TaskKind, _: Box<dyn FnOnce() + Send>) {}
    }

    #[test]
    fn one_account_leaves_room_in_the_queue_for_the_others() {
        let recorder = Recorder::new(ViewStore::start(Arc::new(Idle)), Arc::new(Idle), 500);
        let kept = [1, 2].map(|bus| {
            let event = Event { bus, frame: Bytes::from(vec![0; 1 << 20]), ..Event::default() };
            let events = vec![StoredFact { sequence: 1, event, skip: Vec::new() }];
            let fact = Fact::Stored { at_ms: 1_000, origin: Origin::default(), events };
            (0..40)
                .for_each(|_| recorder.add_fact(&mut recorder.queue.lock(), GroupId(1), &fact, &|bus| Some((bus, 4))));
            40 - recorder.dropped.swap(0, Ordering::Relaxed)
        });
        assert_eq!(kept, [20, 4]);
    }

    #[test]
    fn a_full_queue_drops_records_and_says_so() {
        let recorder = Recorder::new(ViewStore::start(Arc::new(Idle)), Arc::new(Idle), 500);
        let event = Event { frame: Bytes::from(vec![0; 1 << 20]), ..Event::default() };
        let events = vec![StoredFact { sequence: 1, event, skip: Vec::new() }];
        let facts = [Fact::Stored { at_ms: 1_000, origin: Origin::default(), events }];
        let commit = || recorder.read(&View::default(), Step::Committed(GroupId(1), 1, &facts));
        (0..40).for_each(|_| commit());
        let batch = recorder.take();
        assert_eq!(batch.blocks.iter().map(Block::count).sum::<u64>(), 32);
        assert_eq!(recorder.dropped.load(Ordering::Relaxed), 8);
        assert_eq!(batch.gaps, [Gap::new(GapCause::QueueFull, 1_000, 2_000)]);
        commit();
        let batch = recorder.take();
        assert_eq!((batch.number, batch.blocks.len(), batch.gaps.len()), (1, 1, 0));
    }
}
