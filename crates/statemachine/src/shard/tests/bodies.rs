//! Tests that rows share one body, and that it goes with the last of them.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use bascule_model::uid::{Sequence, Uid};

use super::{append, entry, event, run, sized_frame};
use crate::codec;
use crate::codec::frame::{counted_bytes, only_slot};
use crate::codec::shard::{
    ArchiveStamp, Checkpoint, DeadLetter, Detach, Event, Expire, ExpireArchive, Item, Kind, NewMessage, PageRow,
    ParkedDelivery, Receive, Redeliver, SendMessages, Settle, Settlement, Tombstone, stamp_hash,
};
use crate::key::{Key, Part};
use crate::level::NeedsLevel as _;
use crate::limits::ARCHIVE_EXPIRE_LIMIT_ROWS;
use crate::overlay::{InMemory, Overlay};
use crate::ports::tables::Batch;
use crate::shard::archive_read::MINUTE_MS;
use crate::shard::body_check::{self, BodyFault};
use crate::shard::reply::{LeasedMessage, Reply};
use crate::shard::{apply, read};
use crate::table_ids::Table;

const ARCHIVE: u64 = 70;

/// An event of bus 1 for these queues, each of which has a target with its own uid.
fn order(rules: &[u64], queues: &[u64], archives: &[u64]) -> Event {
    let direct = Vec::from_iter(queues.iter().map(|queue| (*queue, *queue)));
    let mut event = Event { frame: sized_frame(1, 5), ..event(1, 1, rules, &direct) };
    let archives = (!archives.is_empty()).then(|| ArchiveStamp { uids: archives.to_vec(), ..ArchiveStamp::default() });
    event.stamp.as_mut().unwrap().archives = archives;
    event
}

fn step(rows: &mut InMemory, time_ms: u64, kind: Kind) -> Reply {
    let reply = run(rows, 1, &entry(time_ms, [kind])).replies.remove(0);
    assert_eq!(body_check::check(rows), Ok(Vec::new()));
    reply
}

fn receive(queue: u64) -> Kind {
    Kind::Receive(Receive { queue, limit: 10, visibility_ms: 1, redrive: None, fifo: None, wait_ms: 0 })
}

/// Receives and deletes up to ten messages.
fn consume(rows: &mut InMemory, time_ms: u64, queue: u64) -> Vec<LeasedMessage> {
    let Reply::Received(messages) = step(rows, time_ms, receive(queue)) else { return Vec::new() };
    let deletions = messages.iter().map(|it| Settlement { receipt: Some(it.receipt), ..Settlement::default() });
    step(rows, time_ms, Kind::Settle(Settle { settlements: deletions.collect() }));
    messages
}

/// The tables of the rows that contain the ciphertext of [`order`].
fn copies(rows: &InMemory) -> Vec<Table> {
    let holding = rows.rows().filter(|(_, row)| row.windows(100).any(|window| window == [5; 100]));
    holding.map(|(key, _)| key.table).collect()
}

fn expire_archive() -> Kind {
    Kind::ExpireArchive(ExpireArchive { archive: ARCHIVE, kept_ms: 1, first_minute: 0 })
}

#[test]
fn queues_and_pending_deliveries_share_one_body_until_the_last_is_done() {
    for (archives, table) in [(&[][..], Table::Bodies), (&[ARCHIVE], Table::ArchiveEvents)] {
        let (mut rows, queues) = (InMemory::default(), Vec::from_iter(50..60));
        let put = order(&[10], &queues, archives);
        step(&mut rows, 1, append([put.clone()]));
        // The archive's events expire first, so its row must stay for the others.
        step(&mut rows, 2 * MINUTE_MS, expire_archive());
        for queue in queues {
            assert_eq!(copies(&rows), [table]);
            let message = consume(&mut rows, 2 * MINUTE_MS, queue).remove(0).message;
            assert_eq!((message.frame(), &message.0.event_id), (&put.frame, &put.event_id));
            assert_eq!(message.stamp_hash(), put.stamp.as_ref().map(stamp_hash));
        }
        assert_eq!(read::event(&rows, Sequence(1)).unwrap().unwrap().frame, put.frame);
        step(&mut rows, 2 * MINUTE_MS, Kind::Checkpoint(Checkpoint { watermark: 2, outcomes: Vec::new() }));
        assert_eq!(copies(&rows), []);
    }
}

#[test]
fn an_archive_keeps_no_count_once_the_other_rows_are_gone() {
    let mut rows = InMemory::default();
    step(&mut rows, 1, append([order(&[], &[50], &[ARCHIVE])]));
    consume(&mut rows, 1, 50);
    assert_eq!(copies(&rows), [Table::ArchiveEvents]);
    assert!(rows.rows().all(|(key, _)| key.table != Table::BodyOwners));
}

#[test]
fn a_dead_letter_of_an_archived_event_refers_to_the_archive() {
    let mut rows = InMemory::default();
    step(&mut rows, 1, append([order(&[10], &[], &[ARCHIVE])]));
    step(&mut rows, 1, Kind::DeadLetter(DeadLetter { sequence: 1, target: 11, ..DeadLetter::default() }));
    assert_eq!(copies(&rows), [Table::ArchiveEvents]);
}

#[test]
fn an_archive_with_its_own_key_shares_nothing() {
    let (mut rows, mut put) = (InMemory::default(), order(&[], &[50], &[ARCHIVE]));
    put.frame = sized_frame(2, 5);
    put.stamp.as_mut().unwrap().archives.as_mut().unwrap().own_key = vec![ARCHIVE];
    step(&mut rows, 1, append([put.clone()]));
    assert_eq!(copies(&rows), [Table::ArchiveEvents, Table::Bodies]);
    assert_eq!(consume(&mut rows, 1, 50)[0].message.frame(), &sized_frame(1, 5));
    assert_eq!(counted_bytes(&only_slot(&put.frame, 1)), 1_154);
}

#[test]
fn receiving_and_hiding_write_no_body() {
    let mut rows = InMemory::default();
    let sent =
        NewMessage { id: Bytes::from_static(&[3; 16]), frame: sized_frame(1, 5), delay_s: 0, ..NewMessage::default() };
    step(&mut rows, 1, Kind::SendMessages(SendMessages { queue: 50, messages: vec![sent] }));
    step(&mut rows, 1, append([order(&[], &[50], &[])]));
    let mut overlay = Overlay::over(&rows);
    let Reply::Received(messages) = apply(&mut overlay, 1, &entry(2, [receive(50)])).unwrap().replies.remove(0) else {
        panic!("nothing was received")
    };
    let hidden = messages.iter().map(|it| Settlement {
        receipt: Some(it.receipt),
        visible_in_ms: Some(9),
        unseen: false,
        accepts_older: false,
    });
    apply(&mut overlay, 1, &entry(2, [Kind::Settle(Settle { settlements: hidden.collect() })])).unwrap();
    let mut written = InMemory::default();
    written.write(overlay.into_batch());
    assert_eq!((messages.len(), copies(&written)), (2, Vec::new()));
}

#[test]
fn an_event_gets_a_body_when_it_has_to_wait_and_its_dead_letters_share_it() {
    let mut rows = InMemory::default();
    step(&mut rows, 1, append([order(&[10], &[], &[])]));
    assert_eq!(copies(&rows), [Table::EventPages]);
    let pending = vec![ParkedDelivery { sequence: 1, ..ParkedDelivery::default() }];
    step(&mut rows, 1, Kind::Detach(Detach { target: 11, rule: 10, pending, why: 2, ..Detach::default() }));
    for (target, queue) in [(11, 0), (12, 0), (13, 50)] {
        assert_eq!(copies(&rows), [Table::Bodies]);
        step(&mut rows, 1, Kind::DeadLetter(DeadLetter { sequence: 1, target, queue, ..DeadLetter::default() }));
    }
    step(&mut rows, 1, Kind::Checkpoint(Checkpoint { watermark: 2, outcomes: Vec::new() }));
    let letters = read::dead_letters(&rows, Uid(1), (Sequence(0), Uid(0)), 9).unwrap();
    assert!(letters.len() == 2 && letters.iter().all(|(.., letter)| *letter.frame() == sized_frame(1, 5)));
    let event = Some(Event { frame: sized_frame(1, 6), ..order(&[10], &[], &[]) });
    for kind in [
        Kind::Redeliver(Redeliver { sequence: 1, target: 11, event, ..Redeliver::default() }),
        Kind::Expire(Expire { uid: 1, kept_ms: 0, items: vec![Item { sequence: 1, target: 12 }] }),
        Kind::Tombstone(Tombstone { uid: 50 }),
    ] {
        assert_eq!(copies(&rows), [Table::Bodies]);
        step(&mut rows, 1, kind);
    }
    assert_eq!(copies(&rows), []);
}

#[test]
fn a_minute_that_expires_in_several_steps_keeps_the_bodies_that_are_needed() {
    let mut rows = InMemory::default();
    let queues = |nth: usize| if nth.is_multiple_of(1_000) { &[50][..] } else { &[] };
    step(&mut rows, 1, append((0..ARCHIVE_EXPIRE_LIMIT_ROWS + 100).map(|nth| order(&[], queues(nth), &[ARCHIVE]))));
    while step(&mut rows, 2 * MINUTE_MS, expire_archive()) != Reply::Expired(0) {}
    assert_eq!((copies(&rows).len(), consume(&mut rows, 2 * MINUTE_MS, 50).len()), (5, 5));
    assert_eq!(copies(&rows), []);
}

#[test]
fn older_builds_are_never_sent_a_frame_that_they_cannot_read() {
    let sent = NewMessage { frame: sized_frame(1, 5), ..NewMessage::default() };
    for kind in [
        append([order(&[10], &[], &[])]),
        Kind::SendMessages(SendMessages { queue: 50, messages: vec![sent] }),
        Kind::DeadLetter(DeadLetter { frame: sized_frame(1, 5), ..DeadLetter::default() }),
    ] {
        assert_eq!(kind.needs_level(), 3, "{kind:?}");
    }
}

#[test]
fn the_check_finds_each_kind_of_fault() {
    let key = |table, numbers: &[u64]| Key::new(table, numbers.iter().copied().map(Part::Number));
    let (body, count) = (key(Table::Bodies, &[0]), key(Table::BodyOwners, &[0, 0, 0]));
    let (other_count, page) =
        (key(Table::BodyOwners, &[0, 0, 32]), PageRow { used_slots: 1, values: vec![2; 16].into(), rows: Vec::new() });
    for (changed, row, expected) in [
        (body.clone(), None, BodyFault::Missing(body.clone())),
        (count, None, BodyFault::Miscounted(body)),
        (other_count.clone(), Some(codec::encode(&page)), BodyFault::Leaked(other_count)),
        (key(Table::Bodies, &[9]), Some(Bytes::new()), BodyFault::Leaked(key(Table::Bodies, &[9]))),
    ] {
        let mut rows = InMemory::default();
        step(&mut rows, 1, append([order(&[], &[50, 51], &[])]));
        rows.write(Batch { changes: vec![(changed, row)] });
        assert_eq!(body_check::check(&rows), Ok(vec![expected]));
    }
}

proptest! {
    #[test]
    fn nothing_is_lost_or_left_in_any_order_of_puts_expiries_and_deletions(steps in vec((0..12_u8, 0..40_000_u64), 0..50)) {
        let (mut rows, mut time_ms, mut owed) = (InMemory::default(), 1, 0);
        for (choice, later_ms) in steps {
            time_ms += later_ms;
            let kind = match choice {
                0..=4 => {
                    owed += 1;
                    append([order(&[], &[50, 51], [&[][..], &[ARCHIVE], &[ARCHIVE, 71]][usize::from(choice % 3)])])
                }
                5 | 6 => {
                    owed -= consume(&mut rows, time_ms, 50).len();
                    continue;
                }
                7..=9 => expire_archive(),
                _ => Kind::Tombstone(Tombstone { uid: if choice == 10 { 51 } else { ARCHIVE } }),
            };
            step(&mut rows, time_ms, kind);
        }
        for uid in [51, ARCHIVE, 71] {
            step(&mut rows, time_ms, Kind::Tombstone(Tombstone { uid }));
        }
        prop_assert_eq!(copies(&rows).len(), owed);
        prop_assert_eq!((0..5).map(|_| consume(&mut rows, time_ms, 50).len()).sum::<usize>(), owed);
        prop_assert_eq!(copies(&rows), []);
    }
}
