//! Tests the source's decisions against a model of brokers, with time as a number.

use std::collections::BTreeSet;

use super::*;
use crate::kafka::reply::tests::{Dice, metadata_of};
use crate::kafka::source::batch;
use crate::kafka::source::replies::Aborted;
use crate::kafka::source::tests::{Codec, TestBatch, origin};

/// The source, with the logs of its partitions and its open requests.
struct World {
    source: Partitions,
    logs: Vec<Vec<TestBatch>>,
    aborted: Vec<Aborted>,
    /// The records of an open transaction at the end of each log.
    uncommitted: i64,
    requests: Vec<Request>,
    now: BootMillis,
}

impl World {
    /// Each partition has the given leader, and the committed offset 0.
    fn new(leaders: &[i32]) -> Self {
        let (now, logs) = (BootMillis(0), vec![Vec::new(); leaders.len()]);
        let mut source = Partitions::new(origin(), now);
        source.adopt(&metadata_of(leaders), &vec![Some(0); leaders.len()], now);
        Self { source, logs, aborted: Vec::new(), uncommitted: 0, requests: Vec::new(), now }
    }

    fn fetch(&mut self, limit: usize, paused: &[usize]) -> SourceResult<Vec<Record>> {
        let fetch = Fetch { limit, paused: paused.iter().map(usize::to_string).collect(), ..Fetch::default() };
        let records = self.source.take(&fetch, self.now)?;
        self.requests.extend(self.source.plan(self.now));
        Ok(records)
    }

    /// Answers one open request with at most four batches for each partition.
    fn answer(&mut self, place: usize, error_code: i16) {
        let request = self.requests.remove(place);
        match &request.wanted {
            Wanted::Beginnings(partitions) => {
                let found = partitions.iter().map(|&partition| Offset { partition, error_code, offset: 0 });
                self.source.located(&found.collect::<Vec<_>>(), self.now);
            }
            Wanted::Records { partitions: asked, .. } => {
                let (mut reply, mut fetched) = (Vec::new(), Fetched::default());
                for &Asked { partition, offset, .. } in asked {
                    let (start, log) = (reply.len(), &self.logs[partition]);
                    let after = |batch: &TestBatch| batch.base + i64::from(batch.last_delta) + 1;
                    reply.extend(log.iter().filter(|it| after(it) > offset).take(4).flat_map(TestBatch::bytes));
                    let (end, batches) = (log.last().map_or(0, after), start..reply.len());
                    let (aborted, high_watermark) = (self.aborted.clone(), end + self.uncommitted);
                    let found = FetchedPartition { partition, error_code, end, high_watermark, aborted, batches };
                    fetched.partitions.push(found);
                }
                let (work, room) = self.source.answered(asked, fetched, self.now);
                self.source.store(batch::read_all(&reply, &work, room));
            }
        }
        self.source.finish(&request, Ok(()), self.now);
    }

    /// Lets one round of requests be answered, and fetches.
    fn round(&mut self, limit: usize, paused: &[usize]) -> Vec<Record> {
        self.requests.extend(self.source.plan(self.now));
        (0..self.requests.len()).for_each(|_| self.answer(0, 0));
        self.fetch(limit, paused).unwrap()
    }

    /// Each open request as its leader, its partitions, and `!` if it must not wait long.
    fn asked(&self) -> String {
        let shown = |request: &Request| match &request.wanted {
            Wanted::Beginnings(partitions) => format!("{}:begin{partitions:?}", request.leader.host),
            Wanted::Records { partitions, wait } => {
                let partitions: String = partitions.iter().map(|asked| asked.partition.to_string()).collect();
                format!("{}:{partitions}{}", request.leader.host, if *wait == SHORT_WAIT { "!" } else { "" })
            }
        };
        self.requests.iter().map(shown).collect::<Vec<_>>().join(" ")
    }
}

fn names(records: &[Record]) -> String {
    records.iter().map(|record| &record.name[2..]).collect::<Vec<_>>().join(" ")
}

fn handles(records: &[Record]) -> Vec<Handle> {
    records.iter().map(|record| record.handle).collect()
}

#[test]
fn partitions_take_turns_and_paused_ones_wait() {
    let mut world = World::new(&[0, 0, 1]);
    world.logs.fill(vec![TestBatch::of(&[0, 1, 2, 3, 4], b"v")]);
    assert_eq!(names(&world.round(2, &[])), "0-0 1-0");
    for (limit, paused, expected) in
        [(1, vec![], "2-0"), (4, vec![1], "0-1 0-2 2-1 2-2"), (9, vec![0], "1-1 1-2 1-3 1-4 2-3 2-4"), (9, vec![0], "")]
    {
        assert_eq!(names(&world.fetch(limit, &paused).unwrap()), expected);
    }
}

#[test]
fn a_commit_passes_markers_and_aborted_records_but_no_open_record() {
    let mut world = World::new(&[0]);
    let aborted = TestBatch::of(&[3], b"v").in_transaction(7);
    world.logs[0] = vec![TestBatch::of(&[0, 1, 2], b"v"), aborted, TestBatch::marker(4, 7, false)];
    world.aborted = vec![Aborted { first_offset: 3, producer: 7 }];
    let open = handles(&world.round(9, &[]));
    assert_eq!(world.source.backlog(&[]).oldest.map(|time| time.0), Some(1_000));
    for (confirmed, expected, backlog) in [(1, vec![], 5), (0, vec![(0, 2)], 3), (2, vec![(0, 5)], 0)] {
        world.source.confirm(&[open[confirmed]]);
        assert_eq!((world.source.uncommitted(), world.source.backlog(&[]).records), (expected, backlog));
    }
    world.source.committed(&[(0, 5)]);
    assert!(!world.source.has_moved_on());
}

#[test]
fn damage_holds_back_only_its_partition_and_is_read_again_after_a_release() {
    let mut world = World::new(&[0, 0]);
    world.logs.fill((0..3).map(|offset| TestBatch::of(&[offset], b"v")).collect());
    world.logs[0][1].count = 2;
    let records = world.round(9, &[]);
    assert_eq!(names(&records), "0-0 0-1 1-0 1-1 1-2");
    assert!(matches!(&records[1].content, Content::Unreadable(why) if why.contains("--to-offset 2")));
    assert_eq!((names(&world.round(9, &[])), world.asked()), (String::new(), "b0:1".to_owned()));
    world.source.release(&[records[1].handle]);
    world.logs[0][1].count = 1;
    assert_eq!(names(&world.round(9, &[])), "0-1 0-2");
}

#[test]
fn a_waiting_request_delays_no_partition_and_idle_ones_end_up_in_one() {
    let mut world = World::new(&[0, 0, 1]);
    world.logs[0] = vec![TestBatch::of(&[0], &vec![0; SHARE_BYTES.1])];
    assert!(world.round(9, &[0]).is_empty());
    assert_eq!(world.asked(), "b0:1 b1:2");
    assert_eq!(names(&world.fetch(9, &[]).unwrap()), "0-0");
    assert_eq!(world.asked(), "b0:1 b1:2 b0:10");
    world.answer(0, 0);
    world.fetch(9, &[]).unwrap();
    assert_eq!(world.asked(), "b1:2 b0:10");
}

#[test]
fn new_partitions_start_at_their_beginning_and_new_leaders_are_asked_at_once() {
    let mut world = World::new(&[0]);
    world.fetch(9, &[]).unwrap();
    world.logs.push(vec![TestBatch::of(&[0], b"v")]);
    world.source.adopt(&metadata_of(&[1, 1]), &[None], world.now);
    world.fetch(9, &[]).unwrap();
    assert_eq!(world.asked(), "b0:0 b1:begin[1] b1:0");
    world.round(9, &[]);
    assert_eq!(names(&world.round(9, &[])), "1-0");
    assert!(world.source.check(&metadata_of(&[1])).unwrap_err().0.contains("had 2 partitions, and now has 1"));
}

#[test]
fn errors_fail_the_source_at_once_or_when_they_last() {
    for (leaders, error_code, after_ms, expected) in [
        (vec![0, 1], 1, 0, "records may be lost: partition 0 of Kafka topic `t` does not have offset 0"),
        (vec![0, 1], 29, 0, "Allow the connection's user to read the topic"),
        (vec![0, 1], 3, 0, "the topic does not exist"),
        (vec![0, 1], 6, PARTITION_PATIENCE_MS, "the leader of a partition is changing"),
        (vec![0, 0], 6, TOPIC_PATIENCE_MS, "the leader of a partition is changing"),
    ] {
        let mut world = World::new(&leaders);
        let error = loop {
            world.fetch(1, &[]).unwrap();
            while let Some(request) = world.requests.first() {
                world.answer(0, if request.leader.host == "b0" { error_code } else { 0 });
            }
            if let Err(error) = world.fetch(1, &[]) {
                break error;
            }
            assert!(!world.asked().contains("b0"));
            world.now.0 += RETRY_MS;
        };
        assert!(error.0.contains(expected) && world.now.0 == after_ms, "{error} at {:?}", world.now);
    }
}

#[test]
fn a_long_transaction_and_a_failing_partition_are_named() {
    let mut world = World::new(&[0]);
    assert!(world.source.backlog(&[]).is_partial);
    for (uncommitted, error_code, after_ms, expected) in [
        (5, 0, 0, None),
        (5, 0, USUAL_TRANSACTION_MS, Some("60 s behind an open transaction at offset 0")),
        (0, 0, 0, None),
        (0, 6, 0, None),
        (0, 6, USUAL_FAILURE_MS, Some("partition 0 of Kafka topic `t` cannot be read")),
        (0, 0, RETRY_MS, None),
    ] {
        (world.uncommitted, world.now.0) = (uncommitted, world.now.0 + after_ms);
        world.fetch(1, &[]).unwrap();
        world.answer(0, error_code);
        let delay = world.source.delay(world.now);
        assert_eq!(
            delay.as_ref().map(|it| it.contains(expected.unwrap_or_default())),
            expected.map(|_| true),
            "{delay:?}"
        );
        assert_eq!(world.source.backlog(&[]), Backlog { records: uncommitted.cast_unsigned(), ..Backlog::default() });
    }
}

#[test]
fn paused_partitions_give_up_a_full_buffer() {
    let mut world = World::new(&[0, 0, 0]);
    let large = TestBatch::of(&(0..20).collect::<Vec<_>>(), &vec![0; 1_000_000]).packed(Codec::Zstd);
    world.logs = vec![vec![large.clone()], vec![large], vec![TestBatch::of(&[0], b"v")]];
    assert_eq!((names(&world.round(99, &[0, 1])), world.asked()), (String::new(), String::new()));
    world.now.0 += PAUSED_KEEP_MS;
    world.fetch(99, &[0, 1]).unwrap();
    assert_eq!((world.asked().as_str(), world.source.room_bytes()), ("b0:2", BUFFER_LIMIT_BYTES));
    assert_eq!(names(&world.round(99, &[0, 1])), "2-0");
    world.fetch(99, &[1]).unwrap();
    assert_eq!(names(&world.round(99, &[1])), "0-0 0-1 0-2 0-3 0-4");
}

/// Replies come in any order or fail, leaders move, and the pipe pauses, confirms and releases at random.
#[test]
fn every_record_is_confirmed_once_in_order_and_no_commit_passes_one_before() {
    const RECORDS: i64 = 90;
    let mut dice = Dice::default();
    for _ in 0..40 {
        let mut world = World::new(&[0, 0, 1]);
        world.logs.fill((0..RECORDS).step_by(3).map(|at| TestBatch::of(&[at, at + 1, at + 2], b"v")).collect());
        let (mut open, mut confirmed, mut seen) = ([const { Vec::new() }; 3], [0; 3], BTreeSet::new());
        for step in 0.. {
            assert!(step < 20_000, "{confirmed:?} {}", world.asked());
            let (index, count) = (dice.below(3), dice.below(6));
            let count = count.min(open[index].len());
            match dice.below(12) {
                0 => world.source.release(&handles(&open[index].split_off(count))),
                1 => world.source.adopt(&metadata_of(&[0; 3].map(|_| dice.below(2) as i32)), &[], world.now),
                2..=4 => {
                    for record in open[index].drain(..count) {
                        assert_eq!(record.name, format!("t-{index}-{}", confirmed[index]));
                        world.source.confirm(&[record.handle]);
                        confirmed[index] += 1;
                    }
                }
                5..=7 if !world.requests.is_empty() => {
                    world.answer(dice.below(world.requests.len()), if dice.below(9) == 0 { 6 } else { 0 });
                }
                _ => {
                    for record in world.fetch(1 + dice.below(9), &[dice.below(5)]).unwrap() {
                        assert!(seen.insert(record.handle));
                        open[record.group.parse::<usize>().unwrap()].push(record);
                    }
                }
            }
            world.now.0 += 5;
            assert_eq!(world.source.positions(), confirmed.into_iter().enumerate().collect::<Vec<_>>());
            assert!(world.requests.len() <= 2 * LEADER_LIMIT_REQUESTS);
            if confirmed == [RECORDS; 3] {
                break;
            }
        }
    }
}
