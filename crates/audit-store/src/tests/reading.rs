//! Compares look-ups and reads with a scan of all records.

use bascule_audit::attributes::Attribute;
use bascule_audit::reader::ReadError;

use super::*;
use crate::index::filter_bits;
use crate::limits::PAGE_BYTES;
use crate::lookup::lookup;

const SIZE: u64 = 1_700;

fn with(attributes: &[(Attribute, &str)]) -> Filter {
    Filter {
        attributes: attributes.iter().map(|(key, value)| (*key, (*value).to_owned())).collect(),
        ..Filter::default()
    }
}

fn cases() -> Vec<(Filter, Vec<u64>)> {
    let those = |keep: fn(&u64) -> bool| (0..SIZE).filter(keep).collect::<Vec<_>>();
    let period = Filter { start: Some(Millis(80)), end: Some(Millis(120)), ..Filter::default() };
    vec![
        (with(&[]), those(|_| true)),
        (with(&[(Attribute::EventName, "PutRule"), (Attribute::AccountId, "000000000003")]), those(|it| it % 15 == 3)),
        (with(&[(Attribute::Refused, "true")]), those(|it| it % 97 == 96)),
        (with(&[(Attribute::RequestId, &record(17).request_id.to_string())]), vec![17]),
        (with(&[(Attribute::EventId, &record(17).request_id.to_string())]), vec![]),
        (with(&[(Attribute::EventName, "Put")]), vec![]),
        (period, those(|it| (80..=120).contains(&record(*it).time.0))),
    ]
}

#[test]
fn pages_hold_every_match_once_newest_first() {
    let (folder, written) = log_with(&[600, 1_112, 1_120, SIZE]);
    let restarted = open(&folder).unwrap();
    for (filter, mut expected) in cases() {
        expected.sort_by_key(|it| std::cmp::Reverse((record(*it).time, record(*it).event_id.0)));
        for (log, limit, work) in [(&written, 37, usize::MAX), (&restarted, 50, 1), (&restarted, 5_000, 200_000)] {
            let (mut found, mut before) = (Vec::new(), None);
            loop {
                let page = lookup(log.snapshot(), &filter, before, limit, work).unwrap();
                assert!(page.records.len() <= limit && page.damage.is_none());
                assert!(before.is_none() || page.next < before);
                assert!(page.records.iter().all(|it| Some(it.key) >= page.next && it.json == json(it.index)));
                found.extend(page.records.iter().map(|it| it.index));
                before = page.next;
                if before.is_none() {
                    break;
                }
            }
            assert_eq!(found, expected, "{filter:?} {limit} {work}");
        }
    }
}

#[test]
fn batches_hold_every_match_once_in_order() {
    let (_, log) = log_with(&[600, 1_112, 1_120, SIZE]);
    for (filter, expected) in cases() {
        for (limit, work) in [(37, usize::MAX), (5_000, 1)] {
            let (mut found, mut from) = (Vec::new(), 0);
            while from < SIZE {
                let batch = log.snapshot().read(&filter, from, limit, work).unwrap();
                assert!(batch.next > from && batch.records.len() <= limit.min(256));
                found.extend(batch.records.iter().map(|it| it.index));
                from = batch.next;
            }
            assert_eq!(found, expected, "{filter:?} {limit} {work}");
        }
    }
    for size in [0, 1, 256, 599, 600, 1_119, SIZE - 1, SIZE] {
        assert_eq!(log.snapshot().tree_at(size), Ok(tree(size)));
    }
    assert_eq!(log.snapshot().read(&with(&[]), SIZE + 1, 1, 1), Err(ReadError::PastEnd { size: SIZE }));
}

#[test]
fn large_records_shorten_a_page() {
    let (_, mut log) = log_with(&[]);
    let parameters = format!(r#"{{"text":"{}"}}"#, "a".repeat(30_000));
    (0..100).for_each(|number| log.append(&Record { parameters: &parameters, ..record(number) }, NOW));
    log.sync(NOW).unwrap();
    let page = lookup(log.snapshot(), &with(&[]), None, 100, usize::MAX).unwrap();
    assert!(page.next.is_some());
    for records in [page.records, log.snapshot().read(&with(&[]), 0, 100, usize::MAX).unwrap().records] {
        assert!(records.iter().map(|it| it.json.len()).sum::<usize>().abs_diff(PAGE_BYTES) < 32_000);
    }
}

#[test]
fn the_index_rules_out_almost_all_absent_values() {
    let (_, log) = log_with(&[256]);
    let segment = log.snapshot().segments().next().unwrap();
    let filters = (256..5_256).map(|number| with(&[(Attribute::RequestId, &record(number).request_id.to_string())]));
    let wasted: usize = filters.map(|filter| log.snapshot().spans(segment, &filter, &mut 0).unwrap().len()).sum();
    assert!(wasted < 10, "{wasted}");
}

#[test]
fn the_hash_of_stored_filters_does_not_change() {
    assert_eq!(filter_bits(1, b"CreateEventBus"), [(810, 128), (1732, 32), (1987, 2), (1592, 32)]);
}
