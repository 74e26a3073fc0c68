//! Tests how many dead letters a bus keeps, and how one leaves a queue for its target.

use bytes::Bytes;

use bascule_model::uid::{Sequence, Uid};

use crate::codec::shard::{
    Append, Attribute, Command, DeadLetter, Entry, Event, Expire, Kind, Receive, Redeliver, Stamp,
};
use crate::level::NeedsLevel;
use crate::limits::{BUS_DEAD_LETTERS_KEPT_MS, BUS_DEAD_LETTERS_LIMIT_ROWS};
use crate::overlay::{InMemory, Overlay};
use crate::shard::reply::{Reply, StoredIn};
use crate::shard::{apply, read};

const BUS: u64 = 2;
const TARGET: u64 = 4;
const QUEUE: u64 = 5;
const ID: Bytes = Bytes::from_static(&[7; 16]);

/// Returns the last reply.
fn run(rows: &mut InMemory, time_ms: u64, kinds: impl IntoIterator<Item = Kind>) -> Reply {
    let commands = kinds.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
    let mut overlay = Overlay::over(rows);
    let mut replies = apply(&mut overlay, 1, &Entry { time_ms, only_in_term: 0, commands }).unwrap().replies;
    let batch = overlay.into_batch();
    rows.write(batch);
    replies.pop().unwrap()
}

fn event() -> Event {
    Event {
        event_id: ID,
        arrival_id: ID,
        bus: BUS,
        stamp: Some(Stamp { rules: [3].into(), ..Stamp::default() }),
        frame: ID,
    }
}

fn with_events(count: u64) -> InMemory {
    let mut rows = InMemory::default();
    run(&mut rows, 1, [Kind::Append(Append { events: (0..count).map(|_| event()).collect(), ..Append::default() })]);
    rows
}

fn letter(sequence: u64, queue: u64, is_unlimited: bool) -> Kind {
    let attributes = vec![Attribute { name: "ERROR_CODE".to_owned(), value: "TIMEOUT".to_owned() }];
    Kind::DeadLetter(DeadLetter { sequence, target: TARGET, queue, attributes, is_unlimited, ..DeadLetter::default() })
}

#[test]
fn from_level_3_a_bus_keeps_every_dead_letter_until_it_expires() {
    let (limit, kept_ms) = (BUS_DEAD_LETTERS_LIMIT_ROWS, BUS_DEAD_LETTERS_KEPT_MS);
    let mut rows = with_events(limit + 2);
    run(&mut rows, 1, (1..=limit).map(|sequence| letter(sequence, 0, false)));
    for (kind, level, place) in [
        (letter(limit + 1, 0, false), 0, StoredIn::Full(Uid(BUS))),
        (letter(limit + 2, 0, true), 3, StoredIn::Bus(Uid(BUS))),
    ] {
        assert_eq!((kind.needs_level(), run(&mut rows, 1, [kind])), (level, Reply::Stored(place)));
    }
    let (mut first, mut left) = (Sequence(0), limit + 1);
    while left > 0 {
        let items = read::stored_before(&rows, Uid(BUS), first, 2, 256).unwrap();
        assert_eq!(items.len() as u64, left.min(256));
        (first, left) = (Sequence(items.last().unwrap().sequence), left.saturating_sub(256));
        run(&mut rows, kept_ms + 1, [Kind::Expire(Expire { uid: BUS, kept_ms, items })]);
        assert_eq!(read::counts(&rows, Uid(BUS)).unwrap().held, left);
    }
}

#[test]
fn a_dead_letter_leaves_its_queue_once_and_not_while_a_consumer_holds_it() {
    let mut rows = with_events(1);
    let receive =
        Kind::Receive(Receive { queue: QUEUE, limit: 1, visibility_ms: 10, redrive: None, fifo: None, wait_ms: 0 });
    run(&mut rows, 1, [letter(1, QUEUE, false), receive]);
    let redeliver =
        Redeliver { sequence: 1, target: TARGET, queue: QUEUE, event: Some(event()), ..Redeliver::default() };
    assert_eq!(redeliver.needs_level(), 3);
    for (time_ms, sequences, left) in [(10, vec![Sequence(0)], 1), (11, vec![Sequence(2)], 0), (12, Vec::new(), 0)] {
        assert_eq!(run(&mut rows, time_ms, [Kind::Redeliver(redeliver.clone())]), Reply::Appended(sequences));
        let listed = read::dead_letters(&rows, Uid(QUEUE), (Sequence(0), Uid(0)), 9).unwrap();
        assert_eq!(listed.iter().filter(|(.., message)| message.is_dead_letter()).count(), left);
        assert_eq!(read::visible(&rows, Uid(QUEUE), 9).unwrap().len(), left);
        assert_eq!(read::event(&rows, Sequence(2)).unwrap().is_some(), left == 0);
    }
}

#[test]
fn a_check_says_whether_a_dead_letter_could_be_replaced_and_keeps_it() {
    for queue in [0, QUEUE] {
        let mut rows = with_events(1);
        run(&mut rows, 1, [letter(1, queue, false)]);
        let redeliver = Redeliver { sequence: 1, target: TARGET, queue, event: Some(event()), ..Redeliver::default() };
        let check = Kind::Redeliver(Redeliver { is_check: true, ..redeliver.clone() });
        assert_eq!(check.needs_level(), 4);
        assert_eq!(run(&mut rows, 1, [check.clone()]), Reply::Noted);
        if queue != 0 {
            let receive = Kind::Receive(Receive { queue, limit: 1, visibility_ms: 10, ..Receive::default() });
            assert_eq!(run(&mut rows, 1, [receive, check.clone()]), Reply::Appended(vec![Sequence(0)]));
        }
        assert_eq!(run(&mut rows, 11, [Kind::Redeliver(redeliver)]), Reply::Appended(vec![Sequence(2)]));
        assert_eq!(run(&mut rows, 11, [check]), Reply::Appended(Vec::new()));
    }
}
