//! Tests that a group works again after any run of its rows was lost.

use std::sync::Mutex;

use bytes::Bytes;

use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};

use super::{append, entry, event, run, sized_frame};
use crate::codec::shard::{
    ArchiveStamp, Checkpoint, DeadLetter, Event, ExpireArchive, FifoMessage, FinalStatus, Kind, NewMessage, OrderStamp,
    Outcome, Receive, SendMessages, Settle, Settlement, Tombstone,
};
use crate::key::Range;
use crate::overlay::InMemory;
use crate::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use crate::shard::archive_read::MINUTE_MS;
use crate::shard::reply::Reply;
use crate::shard::{body_check, read, salvage};
use crate::table_ids::Table;

const EVENTS: u64 = 150;
const BUS: u64 = 1;
const ORDERED_TARGET: u64 = 11;
const QUEUE: u64 = 50;
const FIFO_QUEUE: u64 = 51;
const ARCHIVE: u64 = 70;

struct OneGroup(Mutex<InMemory>);

impl Tables for OneGroup {
    fn view(&self, _: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        Ok(Box::new(self.0.lock().unwrap().clone()))
    }

    fn applied(&self, _: GroupId) -> Result<AppliedState, TableError> {
        Ok(AppliedState::default())
    }

    fn commit(&self, _: GroupId, batch: Batch, _: AppliedState) -> Result<(), TableError> {
        self.0.lock().unwrap().write(batch);
        Ok(())
    }
}

fn step(rows: &mut InMemory, time_ms: u64, kind: Kind) -> Reply {
    run(rows, 1, &entry(time_ms, [kind])).replies.remove(0)
}

/// Each event waits for an ordered target and in a queue, and every other one is archived.
fn full_group() -> InMemory {
    let mut rows = InMemory::default();
    for number in 0..EVENTS {
        let key = Bytes::from(vec![(number % 3) as u8; 16]);
        let mut put = Event { frame: sized_frame(1, 5), ..event(BUS, 1, &[10], &[(QUEUE, QUEUE)]) };
        let stamp = put.stamp.as_mut().unwrap();
        stamp.archives = (number % 2 == 0).then(|| ArchiveStamp { uids: vec![ARCHIVE], ..ArchiveStamp::default() });
        stamp.order =
            Some(Box::new(OrderStamp { key: key.clone(), targets: vec![ORDERED_TARGET], ..OrderStamp::default() }));
        step(&mut rows, MINUTE_MS + number * 1_000, append([put]));
        let fifo = Some(Box::new(FifoMessage { group: key, ..FifoMessage::default() }));
        let message = NewMessage { id: vec![1; 16].into(), frame: sized_frame(1, 6), fifo, ..NewMessage::default() };
        step(&mut rows, 0, Kind::SendMessages(SendMessages { queue: FIFO_QUEUE, messages: vec![message] }));
    }
    step(&mut rows, 0, Kind::DeadLetter(DeadLetter { sequence: 1, target: 12, ..DeadLetter::default() }));
    rows
}

/// Receives and deletes all messages, and returns their number.
fn drain(rows: &mut InMemory, queue: u64) -> u64 {
    let (fifo, mut count) = ((queue == FIFO_QUEUE).then(Default::default), 0);
    let receive = Receive { queue, limit: 10, visibility_ms: 1_000, redrive: None, fifo, wait_ms: 0 };
    while let Reply::Received(messages) = step(rows, 0, Kind::Receive(receive.clone()))
        && !messages.is_empty()
    {
        count += messages.len() as u64;
        let deletions = messages.iter().map(|it| Settlement { receipt: Some(it.receipt), ..Settlement::default() });
        step(rows, 0, Kind::Settle(Settle { settlements: deletions.collect() }));
    }
    count
}

/// Ends all deliveries to the ordered target, and returns their number.
fn deliver(rows: &mut InMemory) -> u64 {
    let (watermark, mut count) = (read::meta(rows).unwrap().next_sequence, 0);
    loop {
        let heads = rows.scan(&Range::all(Table::Refs, [ORDERED_TARGET]), usize::MAX).unwrap();
        let outcome = |sequence| Outcome {
            sequence,
            target: ORDERED_TARGET,
            terminal: FinalStatus::Delivered as i32,
            ..Outcome::default()
        };
        let outcomes = heads.iter().filter_map(|(key, _)| key.numbers().last()).map(outcome).collect();
        step(rows, 0, Kind::Checkpoint(Checkpoint { watermark, outcomes }));
        if heads.is_empty() {
            return count;
        }
        count += heads.len() as u64;
    }
}

#[test]
fn whatever_rows_are_lost_the_rest_can_be_used_up() {
    let full = full_group();
    let keys = Vec::from_iter(full.rows().map(|(key, _)| key.clone()));
    let runs = keys.chunk_by(|one, next| one.table == next.table).chain(keys.chunks(97)).chain([&keys[..0], &keys[..]]);
    for lost in runs {
        let mut rows = full.clone();
        rows.write(Batch { changes: lost.iter().map(|key| (key.clone(), None)).collect() });
        let group = OneGroup(rows.into());
        let dropped = salvage::rebuild(&group, GroupId(1), &AppliedState::default(), Millis(4 * MINUTE_MS)).unwrap();
        let (mut rows, what) = (group.0.into_inner().unwrap(), format!("{:?}", lost.first()));
        assert_eq!(body_check::check(&rows), Ok(Vec::new()), "{what}");

        let letters = read::counts(&rows, Uid(BUS)).unwrap().held;
        let used = letters + drain(&mut rows, QUEUE) + drain(&mut rows, FIFO_QUEUE) + deliver(&mut rows);
        let owners = [Table::Events, Table::EventPages, Table::Messages, Table::MessagePages, Table::DeadLetters];
        if !lost.iter().any(|key| owners.contains(&key.table)) {
            assert_eq!(used + dropped, 3 * EVENTS + 1, "{what}");
            let has_bodies = lost.iter().any(|key| matches!(key.table, Table::Bodies | Table::ArchiveEvents));
            assert_eq!(dropped > 0, has_bodies, "{what}");
        }
        step(&mut rows, 0, Kind::Tombstone(Tombstone { uid: BUS }));
        step(
            &mut rows,
            9 * MINUTE_MS,
            Kind::ExpireArchive(ExpireArchive { archive: ARCHIVE, kept_ms: 1, first_minute: 0 }),
        );
        let rest = [Table::Meta, Table::Counts, Table::Tombstones, Table::Outcomes];
        assert_eq!(rows.rows().map(|(key, _)| key).find(|key| !rest.contains(&key.table)), None, "{what}");
    }
}
