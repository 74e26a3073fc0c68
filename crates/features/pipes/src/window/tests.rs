//! Tests of the window, alone and against a source that keeps order.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::id;
use bascule_targets::source::BodyEncoding;

use super::*;
use crate::item::tests::record;

const PACING: Pacing =
    Pacing { job_records: 3, batch_window_ms: 0, concurrency: 2, is_queue: false, has_one_key: false };
const START: BootMillis = BootMillis(100_000);

fn open(number: u64, group: &str, verdict: Verdict) -> Open {
    Open { record: record(number, group, b"{}", BodyEncoding::Text), verdict, fetched: START }
}

/// A window with one record for each letter, which is its group. A capital is filtered out.
fn filled(pacing: Pacing, groups: &str) -> (Window, Retries) {
    let (mut window, mut retries) = (Window::new(pacing), Retries::default());
    let records = (0..).zip(groups.chars()).map(|(number, letter)| {
        let verdict = if letter.is_uppercase() { Verdict::Confirm(Done::Filtered) } else { Verdict::Send };
        open(number, &letter.to_lowercase().to_string(), verdict)
    });
    window.add(records, &mut retries, START);
    (window, retries)
}

fn numbers(job: &Job) -> Vec<u64> {
    job.records.iter().map(|it| it.record.handle.0).collect()
}

fn failed() -> Outcome {
    Outcome::Failed(Failure::temporary("no".to_owned()))
}

#[test]
fn jobs_are_limited_and_never_share_a_group() {
    for (groups, expected) in [
        ("aaaaa", vec![vec![0, 1, 2]]),
        ("abcdefgh", vec![vec![0, 1, 2], vec![3, 4, 5]]),
        ("ababab", vec![vec![0, 2, 4], vec![1, 3, 5]]),
        ("aAAabBc", vec![vec![0, 1, 2, 3, 4], vec![6]]),
    ] {
        let (mut window, retries) = filled(PACING, groups);
        let jobs: Vec<_> = std::iter::from_fn(|| window.next_job(&retries, START)).map(|it| numbers(&it)).collect();
        assert_eq!(jobs, expected, "{groups}");
    }
}

#[test]
fn a_job_can_be_limited_to_one_key() {
    let (mut window, retries) = filled(Pacing { has_one_key: true, ..PACING }, "abab");
    let jobs: Vec<_> = std::iter::from_fn(|| window.next_job(&retries, START)).map(|it| numbers(&it)).collect();
    assert_eq!(jobs, [[0, 2], [1, 3]]);
}

#[test]
fn a_batch_waits_for_its_window_unless_it_is_full() {
    let pacing = Pacing { batch_window_ms: 2_000, ..PACING };
    for (groups, due_ms) in [("ab", 2_000), ("abCD", 2_000), ("abc", 0)] {
        assert_eq!(filled(pacing, groups).0.next_job_due(), Some(BootMillis(START.0 + due_ms)), "{groups}");
    }
}

#[test]
fn what_a_bus_has_stored_behind_a_blocked_record_is_not_sent_again() {
    let (mut window, mut retries) = filled(Pacing { job_records: 4, ..PACING }, "aaab");
    let (mut job, done) = (window.next_job(&retries, START).unwrap(), Outcome::Done(Done::Delivered));
    let outcomes = vec![done.clone(), Outcome::NotTried, done.clone(), done];
    assert_eq!(job.keep_done(&outcomes), ["r2"]);
    window.finish((job, outcomes), &mut retries, &mut |_| {}, START);
    let verdicts: Vec<_> = window.next_job(&retries, START).unwrap().records.into_iter().map(|it| it.verdict).collect();
    assert_eq!(verdicts, [Verdict::Send, Verdict::Confirm(Done::Delivered)]);
}

#[test]
fn a_failure_releases_the_rest_of_its_group_and_pauses_only_that() {
    let (mut window, mut retries) = filled(Pacing { job_records: 4, ..PACING }, "baaaa");
    let (job, done) = (window.next_job(&retries, START).unwrap(), Outcome::Done(Done::Delivered));
    window.finish((job, vec![done.clone(), done.clone(), failed(), done]), &mut retries, &mut |_| {}, START);
    assert_eq!(window.take_finished().iter().map(|it| it.handle.0).collect::<Vec<_>>(), [0, 1]);
    // This comes from a fetch that was open during the failure.
    window.add([open(5, "a", Verdict::Send)].into_iter(), &mut retries, START);
    assert!(window.next_fetch(&retries, START).is_none() && window.next_job(&retries, START).is_none());
    assert_eq!(window.take_releases(), [2, 3, 4, 5].map(Handle));
    let fetch = window.next_fetch(&retries, START).unwrap();
    assert_eq!((fetch.paused, fetch.wait), (BTreeSet::from(["a".to_owned()]), Duration::from_millis(250)));
    window.add([2, 3].map(|number| open(number, "a", Verdict::Send)).into_iter(), &mut retries, START);
    let retry = window.next_job(&retries, START).unwrap();
    assert_eq!((numbers(&retry), retry.failures), (vec![2], 1));
}

#[test]
fn a_queue_is_read_slowly_while_everything_fails() {
    let (mut window, mut retries) = filled(Pacing { job_records: 200, is_queue: true, ..PACING }, "");
    window.next_fetch(&retries, START).unwrap();
    window.add((0..100).map(|number| open(number, &number.to_string(), Verdict::Send)), &mut retries, START);
    let job = window.next_job(&retries, START).unwrap();
    window.finish((job, vec![failed(); 100]), &mut retries, &mut |_| {}, START);
    let released = window.take_releases().len();
    window.closed(released);
    let limit = |window: &mut Window, ms| window.next_fetch(&retries, BootMillis(START.0 + ms)).map(|it| it.limit);
    assert_eq!([limit(&mut window, 999), limit(&mut window, 1_000)], [None, Some(10)]);
}

/// Fetches, jobs and confirmations end in a random order. The key `0` always fails, and other records fail at random.
#[test]
fn every_key_arrives_whole_and_in_order_beside_one_that_always_fails() {
    for seed in 0..40_u64 {
        let mut drawn = 0_u64;
        let mut draw = |below: usize| {
            drawn += 1;
            u128::from_be_bytes(id::hash("test", &[&seed.to_be_bytes(), &drawn.to_be_bytes()])) as usize % below
        };
        // The failing key has more records than the window holds, and they come first.
        let key_of = |number: u64| if number < 4_200 { 0 } else { 1 + number % 7 }.to_string();
        let mut table: BTreeSet<u64> = (0..4_500).collect();
        let pacing = Pacing { job_records: 1 + draw(8), concurrency: 1 + draw(4), ..PACING };
        let (mut window, mut retries) = (Window::new(pacing), Retries::default());
        let (mut taken, mut jobs, mut fetch) = (BTreeSet::<u64>::new(), Vec::<Job>::new(), None::<Fetch>);
        let (mut arrived, mut now) = (BTreeMap::<String, Vec<u64>>::new(), START);
        while table.len() > 4_200 {
            now.0 += 100;
            assert!(now.since(START) < 3_600_000, "seed {seed}: {} records are left", table.len());
            jobs.extend(window.next_job(&retries, now));
            match (draw(3), fetch.take()) {
                (0, None) => {
                    let released = window.take_releases();
                    released.iter().for_each(|handle| assert!(taken.remove(&handle.0)));
                    window.closed(released.len());
                    fetch = window.next_fetch(&retries, now);
                }
                (0, Some(Fetch { limit, paused, .. })) => {
                    let from = if paused.contains("0") { 4_200 } else { 0 };
                    let wanted =
                        table.range(from..).filter(|it| !taken.contains(*it) && !paused.contains(&key_of(**it)));
                    let found: Vec<u64> = wanted.take(limit).copied().collect();
                    taken.extend(&found);
                    window.add(found.into_iter().map(|it| open(it, &key_of(it), Verdict::Send)), &mut retries, now);
                }
                (step, waiting) => {
                    fetch = waiting;
                    if step == 1 && !jobs.is_empty() {
                        let job: Job = jobs.swap_remove(draw(jobs.len()));
                        let outcomes = job.records.iter().map(|it| match draw(12) {
                            _ if it.record.group == "0" => failed(),
                            0 => failed(),
                            1 => Outcome::NotTried,
                            _ => Outcome::Done(Done::Delivered),
                        });
                        let outcomes = outcomes.collect();
                        window.finish((job, outcomes), &mut retries, &mut |_| {}, now);
                    }
                    for Finished { handle, .. } in window.take_finished() {
                        assert!(table.remove(&handle.0) && taken.remove(&handle.0));
                        arrived.entry(key_of(handle.0)).or_default().push(handle.0);
                        window.closed(1);
                    }
                }
            }
            assert!(taken.len() <= OPEN_LIMIT_RECORDS);
        }
        assert!(arrived.values().all(|numbers| numbers.is_sorted()) && !arrived.contains_key("0"), "seed {seed}");
        assert_eq!(retries.all().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["r0"]);
    }
}
