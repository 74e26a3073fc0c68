//! Tests recording, storing and looking up together, on real files.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message;
use tempfile::TempDir;

use bascule_keyring::at_rest::AtRestCipher;
use bascule_keyring::secret::Secret;
use bascule_model::ambient::{Entropy, NoEntropy};
use bascule_model::id::{self, ClusterId, EventId};
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_routing::steps::EventKey;
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, Event, FinalStatus, Origin, OriginKind, Stamp};
use bascule_statemachine::shard::facts::{EndedFact, Fact, StoredFact};

use super::*;
use crate::lookup::{Lookup, Scan};
use crate::node::Answer;
use crate::query::merge;
use crate::record::{EventRecord, Outcome, Position};
use crate::recorder::{Batch, Unstored};

const BUS: u64 = 7;
const TARGET: u64 = 9;
const GROUP: GroupId = GroupId(1);
const CALLER: &str = "arn:aws:iam::123456789012:user/shop";
const AMPLE: Retention = Retention { max_bytes: 1 << 30, max_age_ms: 1 << 40 };

struct Counter(AtomicU64);

impl Entropy for Counter {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        buffer.fill(self.0.fetch_add(1, Ordering::Relaxed) as u8);
        Ok(())
    }
}

fn open(home: &TempDir, now_ms: u64) -> Store {
    let cipher =
        AtRestCipher::start(ClusterId([1; 16]), Secret::new([2; 32]), Arc::new(Counter(AtomicU64::new(now_ms))));
    Store::open(Arc::new(Folder::new(home.path().join("history"), cipher.unwrap())), now_ms)
}

fn files(home: &TempDir, kind: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(home.path().join("history")).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = all.filter(|path| path.to_string_lossy().ends_with(kind)).collect();
    files.sort();
    files
}

fn id_of(number: u64) -> [u8; 16] {
    id::hash("test", &[&number.to_be_bytes()])
}

fn stored(sequence: u64, at_ms: u64, frame_bytes: usize) -> Fact {
    let (id, frame) = (Bytes::copy_from_slice(&id_of(sequence)), Bytes::from(vec![5; frame_bytes]));
    let stamp = Some(Stamp { rules: [8].into(), ..Stamp::default() });
    let event = Event { event_id: id.clone(), arrival_id: id, bus: BUS, stamp, frame };
    let origin = Origin::of(OriginKind::Put, CALLER.to_owned());
    Fact::Stored { at_ms, origin, events: vec![StoredFact { sequence, event, skip: Vec::new() }] }
}

fn failed(sequence: u64, number: u32) -> Fact {
    let (started_ms, result) = (1_000 + u64::from(number), AttemptResult::Failed.into());
    Fact::Attempted(vec![Attempt { sequence, target: TARGET, number, started_ms, result, ..Attempt::default() }])
}

fn ended(sequence: u64, at_ms: u64, status: FinalStatus) -> Fact {
    Fact::Ended(EndedFact { at_ms, sequence, target: TARGET, status, reason: String::new(), letter: None })
}

fn add_unmatched(batch: &mut Batch, number: u64, at_ms: u64) {
    let (id, origin) = (EventId(id_of(number)), Origin::of(OriginKind::Put, CALLER.to_owned()));
    let event = EventKey { id, arrival: id.arrival(), received: Millis(at_ms) };
    let unstored =
        Unstored { bus: Uid(BUS), event, origin: &origin, control_index: ControlIndex(3), refusal: ("", "") };
    batch.add_unstored(&unstored, None);
}

fn write(store: &mut Store, facts: &[Fact], retention: Retention, now_ms: u64) -> u64 {
    let mut batch = Batch::default();
    facts.iter().for_each(|fact| batch.add_fact(GROUP, fact));
    store.write(batch.blocks, &[], retention, now_ms)
}

fn find(store: &Store, number: u64) -> Vec<EventRecord> {
    let mut lookup = Lookup::of(store, 1);
    let mut records = lookup.find(BUS, &id_of(number));
    lookup.add_progress(&mut records);
    records
}

fn found(store: &Store, numbers: std::ops::RangeInclusive<u64>) -> Vec<u64> {
    numbers.filter(|number| find(store, *number).len() == 1).collect()
}

fn causes(gaps: &[Gap]) -> Vec<GapCause> {
    gaps.iter().map(Gap::cause).collect()
}

#[test]
fn a_record_survives_restarts_and_repeated_entries() {
    let home = TempDir::new().unwrap();
    let mut store = open(&home, 900);
    let mut facts = vec![stored(1, 1_000, 100), stored(2, 1_000, 100)];
    facts.extend((1..=200).map(|number| failed(1, number)));
    write(&mut store, &facts, AMPLE, 2_000);
    assert_eq!(find(&store, 1)[0].outcome(), Outcome::Retrying);
    store.close();

    let mut store = open(&home, 3_000);
    facts.extend([ended(1, 3_000, FinalStatus::DeadLettered), ended(1, 3_000, FinalStatus::DeadLettered)]);
    write(&mut store, &facts, AMPLE, 3_000);
    let records = find(&store, 1);
    let [record] = &records[..] else { panic!("{records:?}") };
    let numbers: Vec<u32> = record.attempts.iter().map(|attempt| attempt.number).collect();
    assert_eq!(numbers, (1..=5).chain(181..=200).collect::<Vec<u32>>());
    assert_eq!((record.outcome(), record.ends.len(), record.frame.len()), (Outcome::DeadLettered, 1, 100));
    assert_eq!(record.origin.as_ref().unwrap().name, CALLER);
    assert!(find(&store, 2)[0].attempts.is_empty());
    assert!(Lookup::of(&store, 1).find(BUS + 1, &id_of(1)).is_empty());
    assert_eq!((store.since_ms(), causes(&store.gaps(0, u64::MAX))), (900, Vec::new()));
    for path in files(&home, "") {
        assert!(!fs::read(&path).unwrap().windows(9).any(|bytes| bytes == b"user/shop"), "{path:?}");
    }
}

#[test]
fn a_reused_sequence_does_not_inherit_an_outcome() {
    let home = TempDir::new().unwrap();
    let mut store = open(&home, 0);
    write(&mut store, &[failed(1, 1), ended(1, 2_000, FinalStatus::Delivered), stored(1, 100_000, 10)], AMPLE, 100_000);
    let record = &find(&store, 1)[0];
    assert_eq!((record.attempts.len(), record.ends.len()), (0, 0));
}

#[test]
fn the_oldest_events_are_deleted_by_size_and_by_age() {
    let home = TempDir::new().unwrap();
    let (mut store, retention) = (open(&home, 0), Retention { max_bytes: 200_000, max_age_ms: 16_000 });
    for number in 1..=100 {
        write(&mut store, &[stored(number, number, 10_000)], retention, number);
        let bytes: u64 = files(&home, "").iter().map(|path| fs::metadata(path).unwrap().len()).sum();
        assert!(bytes <= retention.max_bytes, "{bytes} bytes after {number} events");
    }
    let since_ms = store.since_ms();
    assert!((80..95).contains(&since_ms), "{since_ms}");
    assert_eq!(found(&store, 1..=100), (since_ms..=100).collect::<Vec<_>>());

    write(&mut store, &[stored(101, 101, 10)], retention, 101);
    write(&mut store, &[], retention, 20_000);
    assert_eq!((found(&store, 1..=101), store.since_ms()), (Vec::new(), 102));
    store.close();
    assert_eq!(open(&home, 30_000).since_ms(), 102);
    Store::delete_all(&store.folder);
    assert!(!home.path().join("history").exists());
}

#[test]
fn damage_costs_only_its_blocks_and_is_reported() {
    use GapCause::{Crash, Damaged};
    // The file, the offset of a changed byte or else a cut end, whether the stop was clean, and what is left.
    type Case = (&'static str, Option<u64>, bool, &'static [u64], &'static [GapCause]);
    let cases: [Case; 7] = [
        ("blocks", None, false, &[1, 2], &[Damaged, Crash]),
        ("blocks", None, true, &[1, 2], &[Damaged]),
        ("blocks", Some(1_500), false, &[1, 3], &[Damaged, Crash]),
        ("blocks", Some(1_500), true, &[1, 3], &[Damaged]),
        ("blocks", Some(0), true, &[], &[Damaged]),
        ("index", None, true, &[1, 2, 3], &[Crash]),
        ("index", Some(10), true, &[1, 2, 3], &[]),
    ];
    for case @ (kind, offset, is_clean, left, expected) in cases {
        let home = TempDir::new().unwrap();
        let mut store = open(&home, 0);
        for number in 1..=3 {
            write(&mut store, &[stored(number, number, 1_000)], AMPLE, number);
        }
        if is_clean {
            store.close();
        }
        let path = &files(&home, kind)[0];
        let (bytes, file) = (fs::read(path).unwrap(), File::options().write(true).open(path).unwrap());
        match offset {
            Some(offset) => file.write_all_at(&[!bytes[offset as usize]], offset).unwrap(),
            None => file.set_len(bytes.len() as u64 - 20).unwrap(),
        }
        let mut store = open(&home, 10);
        write(&mut store, &[stored(4, 11, 10)], AMPLE, 11);
        assert_eq!(found(&store, 1..=4), [left, &[4]].concat(), "{case:?}");
        let mut lookup = Lookup::of(&store, 1);
        lookup.find(BUS, &id_of(1));
        store.gaps(0, u64::MAX).into_iter().for_each(|gap| gap.add_to(&mut lookup.gaps));
        assert_eq!(causes(&lookup.gaps), expected, "{case:?}");
    }
}

#[test]
fn a_failed_write_becomes_a_gap_that_is_written_later() {
    let home = TempDir::new().unwrap();
    fs::write(home.path().join("history"), "not a folder").unwrap();
    let mut store = open(&home, 0);
    assert_eq!(write(&mut store, &[stored(1, 5, 10), failed(1, 1)], AMPLE, 6), 2);
    fs::remove_file(home.path().join("history")).unwrap();
    assert_eq!(write(&mut store, &[stored(2, 7, 10)], AMPLE, 8), 0);
    store.close();
    let store = open(&home, 9);
    assert_eq!((found(&store, 1..=2), store.gaps(0, 5)), (vec![2], vec![Gap::new(GapCause::WriteFailed, 5, 6)]));
    assert!(store.gaps(7, 9).is_empty());
}

#[test]
fn the_index_in_memory_is_below_a_thousandth_of_the_size() {
    let home = TempDir::new().unwrap();
    let mut store = open(&home, 0);
    let mut batch = Batch::default();
    for number in 1..=20_000 {
        add_unmatched(&mut batch, 100_000 + number, number / 10);
    }
    for number in 1..=2_000 {
        batch.add_fact(GROUP, &stored(number, number, 400));
        batch.add_fact(GROUP, &ended(number, number, FinalStatus::Delivered));
    }
    store.write(batch.blocks, &[], AMPLE, 3_000);
    store.close();
    for store in [store, open(&home, 4_000)] {
        let memory: usize = store.segments.iter().map(|it| it.summary.encoded_len() + 8 * it.ids.capacity()).sum();
        assert!(memory as u64 * 1_000 < store.disk_bytes(), "{memory} bytes for {}", store.disk_bytes());
        assert_eq!(find(&store, 1_234)[0].outcome(), Outcome::Delivered);
        assert_eq!(find(&store, 112_345)[0].outcome(), Outcome::Unmatched);
        assert_eq!(store.segments[0].pages_with(&store.folder, &id_of(112_345)).unwrap().len(), 1);
        assert_eq!(store.segments[0].pages_with(&store.folder, &id_of(50_000)), Some(Vec::new()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each event has a time, in no order, and a set of the three nodes that have it; none means it is unmatched.
    #[test]
    fn paging_returns_each_event_once_newest_first(
        events in prop::collection::vec((1..15_u64, 0..8_u8), 0..40),
        limit in 1..8_usize,
        limit_events in 1..8_usize,
        limit_bytes in 1..3_000_u64,
    ) {
        let homes = [(); 3].map(|()| TempDir::new().unwrap());
        let mut stores: Vec<Store> = homes.iter().map(|home| open(home, 0)).collect();
        for (number, (at_ms, holders)) in (1_u64..).zip(events.iter().copied()) {
            for (node, store) in stores.iter_mut().enumerate() {
                let mut batch = Batch::default();
                if holders & (1 << node) != 0 {
                    batch.add_fact(GROUP, &stored(number, at_ms, 300));
                } else if holders == 0 && number as usize % 3 == node {
                    add_unmatched(&mut batch, number, at_ms);
                }
                store.write(batch.blocks, &[], AMPLE, 20);
                if number as usize % (node + 2) == 1 {
                    store.close();
                }
            }
        }
        let (mut listed, mut cursor) = (Vec::<EventRecord>::new(), Some(Position::first_at(13)));
        while let Some(before) = cursor {
            let positions = Position::first_at(3)..before;
            let scan = Scan { bus: BUS, positions, outcomes: Vec::new(), invalid_only: false, limit_events, limit_bytes };
            let answers = stores.iter().map(|store| Lookup::of(store, 1).scan(&scan));
            let (page, floor) = merge(answers.map(|(records, floor)| Answer::of(records, floor, limit)).collect(), limit);
            prop_assert!(page.len() <= limit && floor < cursor);
            listed.extend(page.into_values().rev());
            cursor = floor;
        }
        prop_assert!(listed.is_sorted_by(|a, b| a.position() > b.position()));
        let mut ids: Vec<Vec<u8>> = listed.iter().map(|record| record.event_id.to_vec()).collect();
        let in_period = (1..).zip(&events).filter(|(_, (at_ms, _))| (3..13).contains(at_ms));
        let mut expected: Vec<Vec<u8>> = in_period.map(|(number, _)| id_of(number).to_vec()).collect();
        ids.sort();
        expected.sort();
        prop_assert_eq!(ids, expected);
    }
}

#[test]
fn a_quiet_account_keeps_its_events_through_a_flood_until_they_expire() {
    let (home, retention) = (TempDir::new().unwrap(), Retention { max_bytes: 1 << 20, max_age_ms: 100_000 });
    let write_as = |store: &mut Store, account, facts: &[Fact], now_ms| {
        let mut batch = Batch::default();
        facts.iter().for_each(|fact| batch.add_fact(GROUP, fact));
        batch.blocks.iter_mut().for_each(|block| block.note_owners(|_| Some(account)));
        store.write(batch.blocks, &[], retention, now_ms);
        assert!(store.disk_bytes() <= retention.max_bytes);
    };
    let mut store = open(&home, 900);
    write_as(&mut store, 1, &[stored(1, 1_000, 100), failed(1, 1), ended(1, 1_500, FinalStatus::Delivered)], 2_000);
    let before = find(&store, 1);
    assert_eq!(before[0].outcome(), Outcome::Delivered);
    for (first, now_ms, is_kept) in [(100, 50_000, true), (200, 60_000, true), (300, 102_000, false)] {
        store = open(&home, now_ms);
        (first..first + 100).for_each(|number| write_as(&mut store, 2, &[stored(number, now_ms, 30_000)], now_ms));
        assert!(find(&store, first).is_empty() && store.since_ms() >= now_ms);
        assert!(find(&store, 1) == if is_kept { before.clone() } else { Vec::new() }, "at {now_ms}");
    }
}
