//! Tests pages against a map, and messages in pages against the same messages in rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use bascule_model::uid::{Sequence, Uid};

use super::{append, entry, event, run, sized_frame};
use crate::codec;
use crate::codec::frame::counted_bytes;
use crate::codec::shard::{
    CountUsage, Event, Expire, Fail, Item, Kind, Measure, PageRow, Receipt, Receive, Redrive, Settle, Settlement,
    Tombstone,
};
use crate::key::{Key, Part, Range};
use crate::overlay::{InMemory, Overlay};
use crate::ports::tables::Batch;
use crate::shard::facts::Fact;
use crate::shard::pages::{self, OpenPages};
use crate::shard::reply::Reply;
use crate::shard::stored::StoredMessage;
use crate::shard::{Error, apply_on_replica, body_check, messages, payload_rows, read, usage};
use crate::table_ids::Table;

const QUEUES: [u64; 2] = [50, 51];

/// An event whose messages go into pages, or one of the same size from an earlier release, whose messages go into rows.
fn order(number: u64, direct: &[(u64, u64)], is_paged: bool) -> Event {
    let mut frame = sized_frame(1, 5);
    if !is_paged {
        frame = vec![1; counted_bytes(&frame)].into();
    }
    let id = |half: u64| Bytes::from([number.to_be_bytes(), half.to_be_bytes()].concat());
    Event { event_id: id(1), arrival_id: id(2), frame, ..event(1, 1, &[], direct) }
}

fn receive(queue: u64, limit: u32, visibility_ms: u64, redrive: Option<Redrive>) -> Kind {
    Kind::Receive(Receive { queue, limit, visibility_ms, redrive, fifo: None, wait_ms: 0 })
}

fn without_frame(mut message: StoredMessage) -> StoredMessage {
    assert!(!std::mem::take(&mut message.0.frame).is_empty());
    message
}

fn without_frames(mut reply: Reply) -> Reply {
    if let Reply::Received(received) = &mut reply {
        received.iter_mut().for_each(|it| it.message = without_frame(it.message.clone()));
    }
    reply
}

/// All that readers can learn about a queue.
fn observed(rows: &InMemory, queue: Uid, (from, limit): (u64, usize)) -> String {
    let listed = read::dead_letters(rows, queue, (Sequence(from), Uid(20)), limit).unwrap();
    let listed = Vec::from_iter(listed.into_iter().map(|(sequence, target, it)| (sequence, target, without_frame(it))));
    let single = [20, 21].map(|it| read::message(rows, queue, Sequence(from), Uid(it)).unwrap().map(without_frame));
    let first = read::first_message(rows, queue).unwrap().map(without_frame);
    let due = (read::visible_from(rows, queue, from, limit).unwrap(), read::first_due(rows, queue, from).unwrap());
    let old = read::stored_before(rows, queue, Sequence(from), from, 100).unwrap();
    let sizes = (read::counts(rows, queue).unwrap(), usage::stored_bytes(rows).unwrap());
    let in_rows: usize = rows.rows().map(|(key, row)| messages::count_in_row(key, row)).sum();
    let payloads: usize = rows.rows().map(|(key, row)| payload_rows::decode(rows, key, row).unwrap().count()).sum();
    format!("{listed:?} {single:?} {first:?} {due:?} {old:?} {sizes:?} {in_rows} {payloads}")
}

/// A choice of command, a count, and a number that selects the rest.
type Step = (u8, u64, u64);

fn command((choice, count, pick): Step, receipts: &[Receipt], is_paged: bool) -> Kind {
    let queue = QUEUES[(pick % 2) as usize];
    match choice {
        0..=3 => {
            let direct = [&[(20, 50)][..], &[(20, 50), (21, 50), (22, 51)], &[(22, 51)], &[(21, 50)]];
            let direct = |nth: u64| direct[usize::from(choice) * (1 + (nth % 2) as usize) % direct.len()];
            append((0..count).map(|nth| order(pick + nth, direct(nth), is_paged && (pick + nth) % 11 != 0)))
        }
        4..=6 => {
            let redrive = Redrive { queue: 51, after: 1, source: "arn".to_owned(), keeps_count: true };
            receive(queue, count as u32, pick % 20, (choice == 6).then_some(redrive))
        }
        7..=9 => {
            let chosen = receipts.iter().rev().step_by(1 + (pick % 3) as usize).take(count as usize);
            let (visible_in_ms, unseen) = ((choice == 9).then_some(pick % 9), pick % 5 == 0);
            let settlements = chosen.map(|receipt| Settlement {
                receipt: Some(*receipt),
                visible_in_ms,
                unseen,
                accepts_older: false,
            });
            Kind::Settle(Settle { settlements: settlements.collect() })
        }
        10 => {
            let items = (0..count).map(|nth| Item { sequence: pick + nth, target: 20 + nth % 3 }).collect();
            Kind::Expire(Expire { uid: queue, kept_ms: pick % 7, items })
        }
        11 => Kind::Measure(Measure { queue }),
        12 => Kind::CountUsage(CountUsage {}),
        13 | 14 => Kind::Fail(Fail {
            receipt: receipts.iter().rev().nth((count % 4) as usize).copied().unwrap_or_default(),
            error: "it failed".to_owned(),
            visible_in_ms: (pick % 3 > 0).then_some(pick % 9),
            redrive: (choice == 14).then(|| Redrive {
                queue: 51,
                after: 2,
                source: "arn".to_owned(),
                keeps_count: true,
            }),
            gives_up: pick % 4 == 0,
        }),
        _ => Kind::Tombstone(Tombstone { uid: if pick % 4 == 1 { queue } else { 77 } }),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn messages_in_pages_behave_like_messages_in_rows(entries in vec(vec((0..16_u8, 1..45_u64, 0..90_u64), 1..4), 1..16)) {
        let (mut paged, mut plain, mut receipts) = (InMemory::default(), InMemory::default(), Vec::new());
        for (steps, time_ms) in entries.iter().zip((1..).step_by(6)) {
            let [of_paged, of_plain] =
                [true, false].map(|is_paged| entry(time_ms, steps.iter().map(|it| command(*it, &receipts, is_paged))));
            let mut follower = Overlay::over(&paged);
            let unawaited = apply_on_replica(&mut follower, 1, &of_paged, false).unwrap();
            let mut of_follower = paged.clone();
            of_follower.write(follower.into_batch());

            let (found, expected) = (run(&mut paged, 1, &of_paged), run(&mut plain, 1, &of_plain));
            prop_assert_eq!((&of_follower, &unawaited.effects), (&paged, &found.effects));
            prop_assert_eq!(found.effects, expected.effects);
            let of_messages = |facts: &[Fact]| Vec::from_iter(facts.iter().filter(|it| matches!(it, Fact::Messages(_))).cloned());
            prop_assert_eq!([of_messages(&found.facts), of_messages(&unawaited.facts)], [of_messages(&expected.facts), of_messages(&expected.facts)]);
            for (reply, expected) in found.replies.into_iter().zip(expected.replies) {
                if let Reply::Received(received) = &reply {
                    receipts.extend(received.iter().map(|it| it.receipt));
                }
                prop_assert_eq!(without_frames(reply), without_frames(expected));
            }
            prop_assert_eq!(body_check::check(&paged), Ok(Vec::new()));
            let window = (steps[0].2, steps[0].1 as usize);
            for queue in QUEUES.map(Uid) {
                prop_assert_eq!(observed(&paged, queue, window), observed(&plain, queue, window));
            }
        }
    }

    #[test]
    fn pages_hold_what_a_map_holds(
        entries in vec(vec((0..3_u64, 0..700_u64, proptest::option::of(any::<u64>())), 0..60), 1..6),
        (from, length, limit) in (0..700_u64, 0..700_u64, 0..40_usize),
    ) {
        let (mut rows, mut expected) = (InMemory::default(), BTreeMap::new());
        for changes in entries {
            let (mut overlay, mut open) = (Overlay::over(&rows), OpenPages::<2, [u64; 2]>::new(Table::MessagePages));
            for (owner, number, value) in changes {
                // One owner's numbers are dense, so that they are also replaced and deleted.
                let (key, value) = ([owner, if owner == 0 { number % 40 } else { number }], value.map(|it| [it, !it]));
                prop_assert_eq!(open.get(&overlay, key).unwrap(), expected.remove(&key));
                open.set(&overlay, key, value).unwrap();
                expected.extend(value.map(|value| (key, value)));
            }
            open.write(&mut overlay);
            let batch = overlay.into_batch();
            rows.write(batch);
        }
        let of = |prefix: &[u64]| Range::all(Table::MessagePages, prefix.iter().copied());
        let bounded = Range { from: Some(from), to: Some(from + length), ..of(&[1]) };
        for range in [of(&[]), of(&[0]), bounded, Range { from: Some(1), ..of(&[]) }] {
            let is_wanted = |(key, _): &([u64; 2], _)| range.contains(&Key::new(range.table, key.map(Part::Number)));
            let wanted = Vec::from_iter(expected.clone().into_iter().filter(is_wanted).take(limit));
            prop_assert_eq!(pages::scan::<2, [u64; 2]>(&rows, &range, limit).unwrap(), wanted, "{:?}", range);
        }
    }
}

#[test]
fn a_run_of_messages_takes_few_rows_and_leaves_none() {
    let (mut rows, direct) = (InMemory::default(), Vec::from_iter((50..60).map(|queue| (queue, queue))));
    let in_tables = |rows: &InMemory| {
        let tables = [Table::Messages, Table::MessagePages, Table::VisiblePages, Table::BodyOwners, Table::Bodies];
        tables.map(|table| rows.rows().filter(|(key, _)| key.table == table).count())
    };
    run(&mut rows, 1, &entry(1, [append((1..64).map(|number| order(number, &direct, true)))]));
    assert_eq!(in_tables(&rows), [0, 20, 20, 2, 63]);
    for (_, queue) in direct {
        let Reply::Received(received) = run(&mut rows, 1, &entry(2, [receive(queue, 99, 9, None)])).replies.remove(0)
        else {
            panic!("nothing was received")
        };
        let settlements = received.iter().map(|it| Settlement { receipt: Some(it.receipt), ..Settlement::default() });
        run(&mut rows, 1, &entry(2, [Kind::Settle(Settle { settlements: settlements.collect() })]));
    }
    assert_eq!(in_tables(&rows), [0; 5]);
}

#[test]
fn only_the_replica_that_answers_reads_bodies_and_a_missing_one_stops_it() {
    for count in [1, 20] {
        let mut rows = InMemory::default();
        run(&mut rows, 1, &entry(1, [append((0..count).map(|number| order(number, &[(20, 50)], true)))]));
        rows.write(Batch { changes: vec![(Key::new(Table::Bodies, [Part::Number(count / 2)]), None)] });
        let replies = [false, true].map(|is_awaited| {
            let applied =
                apply_on_replica(&mut Overlay::over(&rows), 1, &entry(2, [receive(50, 99, 9, None)]), is_awaited);
            applied.map(|applied| applied.replies)
        });
        let missing = Error::Inconsistent { table: Table::Bodies, invariant: "SH-21" };
        assert_eq!(replies, [Ok(vec![Reply::Received(Vec::new())]), Err(missing)]);
    }
}

#[test]
fn a_malformed_page_is_an_error() {
    for (numbers, used_slots, bytes, is_valid) in [
        (&[1, 32][..], 0b101, 16, true),
        (&[1, 32], 0b101, 8, false),
        (&[1, 32], 0b101, 17, false),
        (&[1, 32], 0, 0, false),
        (&[1, u64::MAX], 0b101, 16, false),
        (&[32], 0b101, 16, false),
    ] {
        let key = Key::new(Table::VisiblePages, numbers.iter().copied().map(Part::Number));
        let row = codec::encode(&PageRow { used_slots, values: vec![0; bytes].into(), rows: Vec::new() });
        assert_eq!(pages::records::<2, [u64; 1]>(&key, &row).is_ok(), is_valid, "{numbers:?} {used_slots} {bytes}");
    }
    let key = Key::new(Table::EventPages, [Part::Number(32)]);
    for (rows, bytes, is_of_rows, is_of_bits) in
        [(2, 0, true, false), (0, 0, false, true), (1, 0, false, false), (3, 0, false, false), (2, 8, false, false)]
    {
        let page = PageRow { used_slots: 0b101, values: vec![0; bytes].into(), rows: vec![Bytes::new(); rows] };
        let row = codec::encode(&page);
        assert_eq!(pages::records::<1, Bytes>(&key, &row).is_ok(), is_of_rows, "{page:?}");
        assert_eq!(pages::records::<1, [u64; 0]>(&key, &row).is_ok(), is_of_bits, "{page:?}");
    }
}
