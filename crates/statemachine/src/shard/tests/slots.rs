//! Moves a slot between two groups while events are put, repeated and delivered, and its leader is replaced at any step.

use std::collections::BTreeMap;

use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::{entry, event, run};
use crate::codec::control::layout::GroupLayout;
use crate::codec::control::rows::MetaRow;
use crate::codec::shard::slots::MoveSlots;
use crate::codec::shard::{
    Append, AppendTransfer, Checkpoint, EventGuard, FinalStatus, Guards, Kind, OrderStamp, Outcome, SEQUENCE_COUNTER,
    StoreCode, Token,
};
use crate::control::topology::Cluster;
use crate::limits::{
    MOVE_LANES_LIMIT_ROWS, MOVE_LANES_PAUSE_MS, SLOTS_COUNT, TRANSFER_LANE_KEPT_MS, TRANSFER_REPEAT_MS,
    TRANSFER_UNREPORTED_HOLD_MS,
};
use crate::overlay::InMemory;
use crate::shard::read;
use crate::shard::reply::{Reply, TransferResult};
use crate::shard::slot_mover::{MoveAction, SlotMover};

const TARGET: u64 = 11;
const TOKEN_KEPT_MS: u64 = 10;

#[derive(Debug, Clone, Copy)]
enum Step {
    /// An event with a key, and with a token unless that is zero.
    Put(u8, u8),
    /// Delivers the oldest event of a key.
    Deliver(u8),
    Move,
    ReplaceLeader,
    Wait(u64),
    /// The fault that the checks must find: the destination gets the slot before its owner has finished with it.
    HandOverEarly,
}

/// Slot 0 is to move from group 1 to group 2.
struct Model {
    cluster: Cluster,
    groups: [InMemory; 2],
    mover: SlotMover,
    now_ms: u64,
    /// The key, the group and the sequence number of each waiting event, oldest first.
    waiting: Vec<(u8, usize, u64)>,
    last_sequences: BTreeMap<u8, u64>,
    /// When each key's tokens expire.
    tokens: BTreeMap<(u8, u8), u64>,
}

impl Model {
    fn new() -> Self {
        let owners = vec![0; SLOTS_COUNT as usize];
        let destinations = [&[1], &owners[1..]].concat().into();
        let layout =
            GroupLayout { key_groups: vec![1, 2], owners: owners.into(), destinations, ..GroupLayout::default() };
        let row = MetaRow {
            cluster_id: Bytes::from_static(&[9; 16]),
            partition: "aws".to_owned(),
            region: "us-east-1".to_owned(),
            groups: vec![1, 2],
            layout: Some(Box::new(layout)),
            ..MetaRow::default()
        };
        Self {
            cluster: Cluster::from_row(&row).unwrap(),
            groups: Default::default(),
            mover: SlotMover::default(),
            now_ms: 1,
            waiting: Vec::new(),
            last_sequences: BTreeMap::new(),
            tokens: BTreeMap::new(),
        }
    }

    fn apply(&mut self, group: usize, kind: Kind) -> Reply {
        run(&mut self.groups[group], 1, &entry(self.now_ms, [kind])).replies.remove(0)
    }

    fn put(&mut self, key: u8, token: u8) -> Result<(), &'static str> {
        let (mut event, mac) = (event(1, 1, &[10], &[]), Bytes::from([key, token].repeat(8)));
        let order =
            OrderStamp { key: vec![key; 16].into(), targets: vec![TARGET], slot: Some(0), ..OrderStamp::default() };
        event.stamp.as_mut().unwrap().order = Some(Box::new(order));
        let own = Token {
            bus: 1,
            content: mac.clone(),
            event_id: mac.clone(),
            mac,
            kept_ms: TOKEN_KEPT_MS,
            ..Token::default()
        };
        let guard = EventGuard { token: (token > 0).then(|| Box::new(own)), ..EventGuard::default() };
        let guards = Some(Guards { events: vec![guard], ..Guards::default() });
        let kind = Kind::Append(Append { events: vec![event], guards, ..Append::default() });
        let mut group = usize::from(self.cluster.layout.owners[0]);
        let result = loop {
            let Reply::Results(mut results) = self.apply(group, kind.clone()) else { panic!("no results") };
            if results[0].code() != StoreCode::Moved {
                break results.remove(0);
            }
            group += 1;
        };
        let is_known = token > 0 && self.tokens.get(&(key, token)).is_some_and(|until_ms| *until_ms > self.now_ms);
        if result.code() != if is_known { StoreCode::Repeated } else { StoreCode::Stored } {
            return Err("a token was forgotten");
        }
        if is_known {
            return Ok(());
        }
        if self.waiting.iter().any(|it| it.0 == key && it.1 != group) {
            return Err("a key waits in two groups");
        }
        self.tokens.insert((key, token), self.now_ms + TOKEN_KEPT_MS);
        self.waiting.push((key, group, result.sequence & SEQUENCE_COUNTER));
        let is_rising = self.last_sequences.insert(key, result.sequence) < Some(result.sequence);
        is_rising.then_some(()).ok_or("a sequence number fell")
    }

    /// Sends group 1 an event from another region. No ordered target gets it, so it pins no key.
    fn transfer(&mut self, slot: u32, sequence: u64, floor: u64) -> TransferResult {
        self.transfer_as(report(1, floor), slot, sequence)
    }

    fn transfer_as(&mut self, header: AppendTransfer, slot: u32, sequence: u64) -> TransferResult {
        let mut event = event(1, 1, &[10], &[]);
        let order = OrderStamp { key: vec![1; 16].into(), slot: Some(slot), ..OrderStamp::default() };
        event.stamp.as_mut().unwrap().order = Some(Box::new(order));
        let kind = Kind::AppendTransfer(AppendTransfer { events: vec![event], sequences: vec![sequence], ..header });
        let Reply::Transferred(mut results) = self.apply(0, kind) else { panic!("no results") };
        results.remove(0)
    }

    fn has_moved_after(&mut self, wait_ms: u64) -> bool {
        self.now_ms += wait_ms;
        self.play(&[Step::Move; 10]).unwrap();
        self.has_moved()
    }

    fn deliver(&mut self, key: u8) {
        let Some(at) = self.waiting.iter().position(|it| it.0 == key) else { return };
        let (_, group, sequence) = self.waiting.remove(at);
        let outcomes =
            vec![Outcome { sequence, target: TARGET, terminal: FinalStatus::Delivered.into(), reason: String::new() }];
        let watermark = read::meta(&self.groups[group]).unwrap().next_sequence;
        self.apply(group, Kind::Checkpoint(Checkpoint { watermark, outcomes }));
    }

    fn step(&mut self, step: Step) -> Result<(), &'static str> {
        match step {
            Step::Put(key, token) => self.put(key, token)?,
            Step::Deliver(key) => self.deliver(key),
            Step::ReplaceLeader => self.mover = SlotMover::default(),
            Step::Wait(ms) => self.now_ms += ms,
            Step::HandOverEarly => self.cluster.layout.owners = self.cluster.layout.destinations.clone(),
            Step::Move => {
                let next =
                    self.mover.next((GroupId(1), &self.groups[0]), (&self.cluster, &|_, _| None), Millis(self.now_ms));
                match next.unwrap() {
                    None | Some(MoveAction::Continue) => {}
                    Some(MoveAction::Finish(_)) => {
                        self.cluster.layout.owners = self.cluster.layout.destinations.clone()
                    }
                    Some(MoveAction::Propose(GroupId(to), step)) => {
                        assert_eq!(
                            self.apply(to as usize - 1, Kind::MoveSlots(MoveSlots { step: Some(step) })),
                            Reply::Noted
                        );
                    }
                }
            }
        }
        Ok(())
    }

    fn play(&mut self, steps: &[Step]) -> Result<(), &'static str> {
        steps.iter().try_for_each(|step| self.step(*step))
    }

    fn has_moved(&self) -> bool {
        self.cluster.moving_slots().count() == 0
    }
}

#[test]
fn a_blocked_key_holds_back_only_itself() {
    let mut model = Model::new();
    model.play(&[Step::Put(1, 0), Step::Put(2, 0), Step::Deliver(2)]).unwrap();
    model.play(&[Step::Move; 10]).unwrap();
    model.play(&[Step::Put(1, 0), Step::Put(2, 0)]).unwrap();
    assert_eq!(Vec::from_iter(model.waiting.iter().map(|it| (it.0, it.1))), [(1, 0), (1, 0), (2, 1)]);
    assert!(!model.has_moved());
    model.play(&[Step::Deliver(1), Step::Deliver(1), Step::Move, Step::Move]).unwrap();
    assert!(model.has_moved());
}

#[test]
fn a_slot_stays_until_another_region_has_finished_its_events() {
    let mut model = Model::new();
    assert_eq!(model.transfer(0, 5, 5), TransferResult::Stored);
    assert!(!model.has_moved_after(100 * TRANSFER_REPEAT_MS), "the link is down");
    assert_eq!(model.transfer(0, 5, 5), TransferResult::Repeated);
    assert_eq!(model.transfer(0, 6, 5), TransferResult::Moved);
    assert!(!model.has_moved_after(TRANSFER_REPEAT_MS), "the floor has not passed the event");
    assert_eq!(model.transfer(1, 7, 6), TransferResult::Stored);
    assert!(!model.has_moved_after(TRANSFER_REPEAT_MS - 1), "a copy can still be under way");
    assert!(model.has_moved_after(1), "the event of another slot does not count");
}

#[test]
fn a_slot_waits_only_as_long_as_another_region_can_repeat() {
    for (reports_floors, hold_ms) in [(true, TRANSFER_LANE_KEPT_MS), (false, TRANSFER_UNREPORTED_HOLD_MS)] {
        let mut model = Model::new();
        assert_eq!(model.transfer_as(AppendTransfer { reports_floors, ..report(1, 5) }, 0, 5), TransferResult::Stored);
        assert!(!model.has_moved_after(hold_ms - 1));
        assert!(!model.has_moved_after(MOVE_LANES_PAUSE_MS - 1), "the lanes are not read again so soon");
        assert!(model.has_moved_after(1));
    }
}

/// A floor without events.
fn report(lane: u64, floor: u64) -> AppendTransfer {
    let lane = lane.to_be_bytes().repeat(2).into();
    AppendTransfer { lane, floor, reports_floors: true, ..AppendTransfer::default() }
}

#[test]
fn an_idle_lane_releases_its_slots_with_a_report() {
    for (lane, floor, moves) in [(1, 6, true), (1, 5, false), (2, 6, false)] {
        let mut model = Model::new();
        assert_eq!(model.transfer(0, 5, 5), TransferResult::Stored);
        assert!(!model.has_moved_after(TRANSFER_REPEAT_MS));
        let rows = read::meta(&model.groups[0]).unwrap().transfer_rows;
        assert_eq!(model.apply(0, Kind::AppendTransfer(report(lane, floor))), Reply::Transferred(Vec::new()));
        assert_eq!(read::meta(&model.groups[0]).unwrap().transfer_rows, rows, "a report adds and deletes no row");
        assert_eq!(model.transfer(0, 5, 5), TransferResult::Repeated);
        assert!(!model.has_moved_after(TRANSFER_REPEAT_MS - 1), "a copy can still be under way");
        assert_eq!(model.has_moved_after(MOVE_LANES_PAUSE_MS), moves, "lane {lane}, floor {floor}");
    }
}

#[test]
fn a_lane_on_a_later_page_holds_its_slot() {
    let (mut model, last) = (Model::new(), 2 * MOVE_LANES_LIMIT_ROWS as u64);
    for lane in 1..=last {
        assert_eq!(model.transfer_as(report(lane, 5), u32::from(lane != last), 5), TransferResult::Stored);
    }
    assert!(!model.has_moved_after(TRANSFER_REPEAT_MS));
    model.apply(0, Kind::AppendTransfer(report(last, 6)));
    assert!(model.has_moved_after(TRANSFER_REPEAT_MS));
}

#[test]
fn an_early_hand_over_is_found() {
    use Step::{Deliver, HandOverEarly, Move, Put};
    for (steps, expected) in [
        (&[Put(1, 0), Move, Move, HandOverEarly, Put(1, 0)][..], "a key waits in two groups"),
        (&[Put(1, 1), Deliver(1), Move, Move, HandOverEarly, Put(1, 1)], "a token was forgotten"),
        (&[Put(1, 0), Deliver(1), HandOverEarly, Put(1, 0)], "a sequence number fell"),
    ] {
        assert_eq!(Model::new().play(steps), Err(expected));
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (0..3_u8, 0..3_u8).prop_map(|(key, token)| Step::Put(key, token)),
        4 => (0..3_u8).prop_map(Step::Deliver),
        5 => Just(Step::Move),
        1 => Just(Step::ReplaceLeader),
        2 => (1..8_u64).prop_map(Step::Wait),
    ]
}

proptest! {
    #[test]
    fn order_and_tokens_hold_at_every_step_and_the_move_ends(steps in vec(step(), 1..80)) {
        let mut model = Model::new();
        prop_assert_eq!(model.play(&steps), Ok(()));
        while let Some(&(key, ..)) = model.waiting.first() {
            model.deliver(key);
        }
        model.now_ms += TOKEN_KEPT_MS;
        model.play(&[Step::Move; 10]).unwrap();
        prop_assert!(model.has_moved());
    }
}
