//! Tests that remembered counts stay exact while rows change, and that they save reading.

use std::cell::Cell;

use bascule_model::time::Millis;
use bascule_model::uid::ControlIndex;
use bascule_statemachine::codec::frame::{SIZED_FORMAT, SLOT_BYTES};
use bascule_statemachine::codec::shard::{
    Append, Checkpoint, Command, Detach, DetachReason, Entry, Event, FinalStatus, Kind, NewMessage, Outcome, Receive,
    SendMessages, Stamp,
};
use bascule_statemachine::overlay::{InMemory, Overlay};
use bascule_statemachine::shard;
use bascule_statemachine::shard::reply::Reply;
use bytes::Bytes;

use super::backlog::{CountedTarget, quick_backlog, quick_depth};
use super::*;

const GROUP: GroupId = GroupId(1);
const QUEUE: Uid = Uid(50);
const TARGET: CountedTarget = CountedTarget { target: Uid(11), rule: Uid(10), created_at: ControlIndex(1) };

#[derive(Default)]
struct Memory(Mutex<InMemory>);

impl Tables for Memory {
    fn view(&self, _: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        Ok(Box::new(self.0.lock().clone()))
    }

    fn applied(&self, _: GroupId) -> Result<AppliedState, TableError> {
        Ok(AppliedState::default())
    }

    fn commit(&self, _: GroupId, batch: Batch, _: AppliedState) -> Result<(), TableError> {
        self.0.lock().write(batch);
        Ok(())
    }
}

struct Leader {
    memory: Arc<Memory>,
    tables: CountedTables,
    term: u64,
}

impl Leader {
    fn new() -> Self {
        let memory = Arc::new(Memory::default());
        Self { tables: CountedTables { below: Arc::clone(&memory) as _, counts: Arc::default() }, memory, term: 1 }
    }

    fn run(&self, time_ms: u64, kinds: Vec<Kind>) {
        let commands = kinds.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
        let batch = {
            let rows = self.memory.0.lock();
            let mut overlay = Overlay::over(&*rows);
            let applied = shard::apply(&mut overlay, 1, &Entry { time_ms, only_in_term: 0, commands }).unwrap();
            assert!(!applied.replies.iter().any(|it| matches!(it, Reply::Refused(_))), "{:?}", applied.replies);
            overlay.into_batch()
        };
        self.tables.commit(GROUP, batch, AppliedState::default()).unwrap();
    }

    fn send(&self, time_ms: u64, count: usize, delay_s: u32) {
        let message = NewMessage {
            id: Bytes::from_static(&[1; 16]),
            frame: Bytes::from_static(b"m"),
            delay_s,
            ..NewMessage::default()
        };
        self.run(
            time_ms,
            vec![Kind::SendMessages(SendMessages { queue: QUEUE.0, messages: vec![message; 10] }); count / 10],
        );
    }

    fn append(&self, rule: u64, count: usize, frame: &Bytes) {
        let id = Bytes::from_static(&[7; 16]);
        let stamp = Some(Stamp { control_index: 5, rules: [rule].into(), ..Stamp::default() });
        let event = Event { event_id: id.clone(), arrival_id: id, bus: 1, stamp, frame: frame.clone() };
        self.run(
            9,
            vec![
                Kind::Append(Append {
                    events: vec![event; 10],
                    token: None,
                    origin: None,
                    guards: None,
                    defers_index: false
                });
                count / 10
            ],
        );
    }

    fn source(&self) -> CountSource<'_> {
        CountSource { tables: &self.tables, group: GROUP, term: self.term, now: BootMillis(0) }
    }

    /// The visible, hidden and delayed messages, and the number of segments that were counted.
    fn depth(&self, now_ms: u64) -> ([u64; 3], usize) {
        let reads = Cell::new(0);
        let has_time = || reads.replace(reads.get() + 1) < usize::MAX;
        let depth = self.tables.counts.depth(self.source(), (QUEUE, Millis(now_ms)), &has_time).unwrap();
        assert!(!depth.more);
        ([depth.visible, depth.in_flight, depth.delayed], reads.get())
    }

    fn pending(&self) -> u64 {
        let backlog = self.tables.counts.backlog(self.source(), TARGET, &|| true).unwrap();
        assert!(!backlog.more);
        assert_eq!(backlog.oldest_ms, 9);
        backlog.pending
    }
}

#[test]
fn only_changed_segments_of_a_queue_are_counted_again() {
    let mut leader = Leader::new();
    (1..=30).for_each(|second| leader.send(second * 1_000, 500, 0));
    // More messages with one due time than a segment holds.
    leader.send(31_000, 5_000, 60);
    assert!(quick_depth(&*leader.tables.view(GROUP).unwrap(), QUEUE, Millis(31_000)).unwrap().more);
    let (counts, first_reads) = leader.depth(31_000);
    assert_eq!(counts, [15_000, 5_000, 5_000]);
    assert_eq!(leader.depth(31_000), (counts, 0));
    leader.run(
        32_000,
        vec![Kind::Receive(Receive {
            queue: QUEUE.0,
            limit: 10,
            visibility_ms: 5_000,
            redrive: None,
            fifo: None,
            wait_ms: 0,
        })],
    );
    let (counts, reads) = leader.depth(32_000);
    assert_eq!(counts, [14_990, 5_010, 5_000]);
    assert!(reads <= 3 && first_reads >= 8, "{reads} of {first_reads}");
    // Messages become visible without any change.
    assert_eq!(leader.depth(37_000), ([15_000, 5_000, 5_000], 0));
    assert_eq!(leader.depth(91_000), ([20_000, 0, 0], 0));
    // Between two terms, a snapshot can replace the rows.
    *leader.memory.0.lock() = InMemory::default();
    leader.term = 3;
    assert_eq!(leader.depth(91_000).0, [0; 3]);
}

#[test]
fn a_count_that_runs_out_of_time_says_so_and_is_continued() {
    let leader = Leader::new();
    (1..=12).for_each(|second| leader.send(second * 1_000, 500, 0));
    let step = || leader.tables.counts.depth(leader.source(), (QUEUE, Millis(12_000)), &|| false).unwrap();
    let steps = [step(), step(), step()].map(|depth| (depth.visible, depth.more));
    assert_eq!(steps, [(2_000, true), (4_000, true), (6_000, false)]);
    leader.tables.counts.forget_unused(BootMillis(COUNT_KEPT_MS));
    assert!(leader.tables.counts.group(GROUP).changed.lock().is_empty());
    assert_eq!(step().visible, 2_000);
}

#[test]
fn pending_events_are_counted_with_and_without_references() {
    assert_counted(&Bytes::from_static(b"e"));
}

#[test]
fn pending_events_in_pages_are_counted_too() {
    assert_counted(&[&[SIZED_FORMAT, 1, 0, 0, 0, 100, 0][..], &[0; SLOT_BYTES], &[5; 100]].concat().into());
}

fn assert_counted(frame: &Bytes) {
    let leader = Leader::new();
    leader.append(TARGET.rule.0, 6_000, frame);
    leader.append(99, 3_000, frame);
    assert!(quick_backlog(&*leader.tables.view(GROUP).unwrap(), TARGET).unwrap().more);
    assert_eq!(leader.pending(), 6_000);
    let checkpoint = |watermark, sequences: &[u64]| {
        let terminal = FinalStatus::Delivered as i32;
        let outcome = |sequence: &u64| Outcome { sequence: *sequence, target: 11, terminal, reason: String::new() };
        vec![Kind::Checkpoint(Checkpoint { watermark, outcomes: sequences.iter().map(outcome).collect() })]
    };
    leader.run(9, checkpoint(3, &[1, 2, 5_000]));
    assert_eq!(leader.pending(), 5_997);
    // Each detach gives some thousands of events a reference.
    for followed in [0, 4_000, 8_000] {
        let why = DetachReason::Failing as i32;
        let detach = Detach { target: 11, rule: 10, pending: Vec::new(), followed, lane: true, why, created_at: 1 };
        leader.run(9, vec![Kind::Detach(detach)]);
        assert_eq!(leader.pending(), 5_997, "after {followed}");
    }
    leader.append(TARGET.rule.0, 100, frame);
    assert_eq!(leader.pending(), 6_097);
    leader.run(9, checkpoint(4_000, &[3, 3_000, 9_100]));
    assert_eq!(leader.pending(), 6_094);
}
