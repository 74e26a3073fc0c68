//! Tests the reading of valid, cut, damaged and oversized batches, and the shape of their records.

use bascule_targets::source::{Content, Handle, RECORD_LIMIT_BYTES, Record};
use serde_json::{Value, json};

use super::*;
use crate::kafka::reply::tests::Dice;
use crate::kafka::source::limits::KEY_AND_HEADERS_LIMIT_BYTES;
use crate::kafka::source::tests::{CODECS, Codec, TestBatch, origin, record};

fn read(bytes: &[u8], offset: i64, aborted: &[(i64, i64)]) -> Read {
    let aborted = aborted.iter().map(|&(first_offset, producer)| Aborted { first_offset, producer }).collect();
    let work = Work { partition: 3, offset, batches: 0..bytes.len(), aborted, is_first: true, limit_bytes: usize::MAX };
    read_all(bytes, &[work], usize::MAX).remove(0)
}

fn records(read: &mut Read) -> Vec<Record> {
    let (origin, mut records) = (origin(), Vec::new());
    for batch in &mut read.batches {
        assert!(!batch.is_done());
        records.extend(std::iter::from_fn(|| batch.take(|placed| origin.record(Handle(0), 3, placed))));
        assert!(batch.is_done());
    }
    records
}

/// The offsets of the records, then the next offset and any damage.
fn shown(mut read: Read) -> String {
    let offsets: String = records(&mut read).iter().map(|record| format!("{} ", &record.name[4..])).collect();
    let damage = read.damaged.map(|damaged| format!(" {:?}", damaged.damage)).unwrap_or_default();
    format!("{offsets}>{}{damage}", read.offsets.end)
}

fn at(offsets: &[i64]) -> TestBatch {
    TestBatch::of(offsets, b"value")
}

#[test]
fn only_committed_records_from_the_offset_on_are_read() {
    let of = |producer, offset| at(&[offset]).in_transaction(producer);
    let (commit, abort) = (|p, offset| TestBatch::marker(offset, p, true), |p, at| TestBatch::marker(at, p, false));
    let emptied = |batch| TestBatch { count: 0, records: Vec::new(), ..batch };
    for (batches, offset, aborted, expected) in [
        (vec![at(&[0, 1]), at(&[2])], 0, vec![], "0 1 2 >3"),
        (vec![at(&[0]), at(&[1, 2, 3])], 2, vec![], "2 3 >4"),
        (vec![at(&[5, 9]), at(&[20])], 6, vec![], "9 20 >21"),
        (vec![TestBatch { last_delta: 7, ..at(&[0, 1]) }], 2, vec![], ">8"),
        (vec![emptied(at(&[0, 4]).packed(Codec::Gzip)), at(&[5])], 0, vec![], "5 >6"),
        (vec![of(7, 0), commit(7, 1)], 0, vec![], "0 >2"),
        (vec![of(7, 0), of(8, 1), at(&[2]), abort(7, 3), commit(8, 4)], 0, vec![(0, 7)], "1 2 >5"),
        (vec![of(7, 0), commit(7, 1), of(7, 2), abort(7, 3), of(7, 4), commit(7, 5)], 0, vec![(2, 7)], "0 4 >6"),
        (vec![of(7, 5), abort(7, 6), of(7, 7), abort(7, 8), of(7, 9)], 5, vec![(1, 7), (7, 7)], "9 >10"),
        (vec![of(7, 0), TestBatch { producer: 7, ..at(&[1]) }], 0, vec![(0, 7)], "1 >2"),
        (vec![emptied(commit(7, 0)), at(&[1])], 0, vec![], "1 >2"),
    ] {
        let bytes: Vec<u8> = batches.iter().flat_map(TestBatch::bytes).collect();
        assert_eq!(shown(read(&bytes, offset, &aborted)), expected);
    }
}

#[test]
fn damage_ends_a_read_before_its_batch() {
    let changed = |place: usize, bytes: &[u8]| {
        let mut batch = at(&[1, 2]).bytes();
        batch[place..place + bytes.len()].copy_from_slice(bytes);
        batch
    };
    let bomb = TestBatch { records: vec![0; BATCH_LIMIT_BYTES + 1], ..at(&[1]) }.packed(Codec::Zstd);
    for (batch, expected) in [
        (changed(70, b"x"), "Checksum"),
        (changed(16, &[1]), "OldFormat"),
        (changed(8, &[0xff]), "Malformed"),
        (changed(8, &[0; 4]), "Malformed"),
        (changed(8, &[0x7f]), "StoredTooLarge"),
        (changed(0, &[0; 8]), "Malformed"),
        (changed(0, &i64::MAX.to_be_bytes()), "Malformed"),
        (TestBatch { count: i32::MAX, ..at(&[1]) }.bytes(), "Malformed"),
        (TestBatch { count: 1, ..at(&[1, 2]) }.bytes(), "Malformed"),
        (TestBatch { last_delta: 0, ..at(&[1, 2]) }.bytes(), "Malformed"),
        (at(&[1, 3, 2, 4]).bytes(), "Malformed"),
        (TestBatch { attributes: 0x30, ..at(&[1]) }.bytes(), "Malformed"),
        (TestBatch { attributes: 5, ..at(&[1]) }.bytes(), "UnknownCompression"),
        (bomb.bytes(), "UnpackedTooLarge"),
    ] {
        let bytes = [at(&[0]).bytes(), batch, at(&[9]).bytes()].concat();
        assert_eq!(shown(read(&bytes, 0, &[])), format!("0 >1 {expected}"));
    }
}

#[test]
fn a_cut_batch_is_damaged_only_if_the_broker_had_to_send_all_of_it() {
    let (first, second) = (at(&[0]).bytes(), at(&[1]).bytes());
    for length in 1..second.len() {
        let cut = &second[..length];
        assert_eq!(shown(read(&[&first, cut].concat(), 0, &[])), "0 >1");
        assert_eq!(shown(read(cut, 1, &[])), ">1 Malformed");
        let later = Work { offset: 1, batches: 0..length, limit_bytes: 1, ..Work::default() };
        assert_eq!(shown(read_all(cut, &[later], 1).remove(0)), ">1");
    }
}

#[test]
fn unpacking_stops_at_the_share_of_a_partition_and_at_the_room_for_all() {
    let bytes: Vec<u8> = (0..9).flat_map(|offset| TestBatch::of(&[offset], &[0; 1_000]).bytes()).collect();
    let work = || Work { batches: 0..bytes.len(), limit_bytes: 2_500, ..Work::default() };
    let reads = read_all(&bytes, &[work(), work(), work()], 3_500);
    assert_eq!(reads.iter().map(|read| read.offsets.end).collect::<Vec<_>>(), [3, 1, 0]);
}

#[test]
fn every_codec_unpacks_up_to_the_limit_and_no_further() {
    let plain: Vec<u8> = (0..300_000_u32).map(|number| (number / 700) as u8).collect();
    for codec in CODECS {
        let packed = codec.pack(&plain);
        let unpack = |packed, limit| compression::unpack(codec.id(), packed, limit).map(|found| *found == *plain);
        assert_eq!(unpack(&packed, plain.len()), Ok(true), "{codec:?}");
        for limit in [0, 1_000, plain.len() - 1] {
            assert_eq!(unpack(&packed, limit), Err(Damage::UnpackedTooLarge), "{codec:?} {limit}");
        }
        assert_ne!(unpack(&packed[..packed.len() / 2], plain.len()), Ok(true), "{codec:?}");
        assert_eq!(shown(read(&at(&[4, 5, 7]).packed(codec).bytes(), 5, &[])), "5 7 >8", "{codec:?}");
    }
    assert_eq!(compression::unpack(2, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0], 1 << 20), Err(Damage::UnpackedTooLarge));
}

/// The checksum is written after the damage, so that the damage reaches the codecs and the records.
#[test]
fn mutated_batches_yield_ordered_json_records_or_damage() {
    let mut dice = Dice::default();
    let full = |delta| record(delta, Some(b"key"), Some(&[b'v'; 40]), &[(b"name", Some(b"value")), (b"null", None)]);
    let valid = TestBatch { records: [full(0), full(1), full(3)].concat(), ..at(&[1, 2, 4]) };
    for codec in CODECS {
        let packed = valid.clone().packed(codec);
        for round in 0..3_000 {
            let mut batch = if round % 3 == 0 { valid.clone() } else { packed.clone() };
            if round % 3 < 2 {
                dice.damage(&mut batch.records);
            }
            let mut bytes = if round % 3 == 0 { batch.packed(codec) } else { batch }.bytes();
            if round % 3 == 2 {
                dice.damage(&mut bytes);
            }
            let mut read = read(&bytes, 2, &[]);
            let mut lowest = 2;
            for record in records(&mut read) {
                let offset = fields(&record)["offset"].as_i64().unwrap();
                assert!((lowest..read.offsets.end).contains(&offset), "{bytes:?}");
                lowest = offset + 1;
            }
            assert!(read.unpacked_bytes <= 1_000, "{bytes:?}");
        }
    }
}

fn fields(record: &Record) -> Value {
    match &record.content {
        Content::Read { fields, .. } => serde_json::from_str(fields).unwrap(),
        Content::Unreadable(why) => json!(why),
    }
}

fn only(attributes: i16, stored: Vec<u8>) -> Record {
    let batch = TestBatch { last_delta: 5, attributes, records: stored, ..at(&[10]) };
    records(&mut read(&batch.bytes(), 0, &[])).remove(0)
}

#[test]
fn records_have_the_shape_of_aws() {
    let headers: [(&[u8], _); 3] = [(b"a\"\xff", Some(&b"h\xff"[..])), (b"[", None), (b"[", Some(b""))];
    let found = only(0, record(5, Some(b"order"), Some(b"hello"), &headers));
    let expected = json!({
        "eventSource": "SelfManagedKafka", "bootstrapServers": "a:1,[::1]:2", "eventSourceKey": "t-3", "topic": "t",
        "partition": 3, "offset": 15, "timestamp": 1005, "timestampType": "CREATE_TIME", "key": "b3JkZXI=",
        "headers": [{"a\"\u{fffd}": [104, -1]}, {"[": null}, {"[": []}],
    });
    assert_eq!(fields(&found), expected);
    assert!(matches!(&found.content, Content::Read { member: "value", body: Some(body), .. } if body == "hello"));
    let names = [Some(found.name), found.identity, Some(found.group), found.key].map(Option::unwrap);
    assert_eq!(names, ["t-3-15", "t-3-15@1005", "3", "order"]);

    let found = only(LOG_APPEND_TIME, record(0, None, None, &[]));
    let shown = fields(&found);
    assert_eq!((&shown["timestamp"], &shown["timestampType"]), (&json!(2000), &json!("LOG_APPEND_TIME")));
    assert!(shown.get("key").is_none() && found.key.is_none());
    assert!(matches!(found.content, Content::Read { body: None, .. }));
    assert_eq!(only(0, record(0, Some(b"\xff"), None, &[])).key.unwrap(), "/w==");
}

#[test]
fn an_oversized_record_says_how_to_skip_it() {
    let large = vec![0; RECORD_LIMIT_BYTES + 1];
    assert!(fields(&only(0, record(0, None, Some(&large[1..]), &[]))).is_object());
    for (stored, expected) in [
        (record(0, None, Some(&large), &[]), "its value exceeds 1048576 bytes"),
        (record(0, Some(&large[..KEY_AND_HEADERS_LIMIT_BYTES]), None, &[]), "its key and headers exceed"),
        (record(0, None, None, &[(b"h", Some(&large))]), "its key and headers exceed"),
    ] {
        let why = fields(&only(0, stored)).to_string();
        assert!(
            why.contains(expected) && why.contains("--group g --topic t:3 --reset-offsets --to-offset 11"),
            "{why}"
        );
    }
}
