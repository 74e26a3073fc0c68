//! Decides which records the pipe gets next, what to ask of each leader, and which offsets to commit. It does no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use bascule_egress::Address;
use bascule_model::time::BootMillis;
use bascule_targets::source::{Backlog, Content, FETCH_LIMIT_BYTES, Fetch, Handle, Record, SourceError, SourceResult};

use super::batch::{Damaged, Read, Work};
use super::limits::{
    BUFFER_LIMIT_BYTES, LEADER_LIMIT_REQUESTS, LONG_WAIT, OPEN_LIMIT_REQUESTS, PARTITION_PATIENCE_MS, PAUSED_KEEP_MS,
    RETRY_MS, SHARE_BYTES, SHORT_WAIT, TOPIC_LIMIT_PARTITIONS, TOPIC_PATIENCE_MS, USUAL_FAILURE_MS,
    USUAL_TRANSACTION_MS,
};
use super::partition::{Partition, Trouble};
use super::problems::{self, Damage, Verdict};
use super::record::Origin;
use super::replies::{Fetched, FetchedPartition, Offset};
use crate::kafka::errors;
use crate::kafka::reply::Metadata;

/// A handle is a serial number times this, plus the partition.
const HANDLE_STEP: u64 = TOPIC_LIMIT_PARTITIONS as u64;

/// A request to make. It is open until [`Partitions::finish`] is told how it ended.
#[derive(Debug)]
pub(super) struct Request {
    id: u64,
    pub(super) leader: Address,
    pub(super) wanted: Wanted,
}

#[derive(Debug)]
pub(super) enum Wanted {
    Beginnings(Vec<usize>),
    Records { partitions: Vec<Asked>, wait: Duration },
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Asked {
    pub(super) partition: usize,
    pub(super) offset: i64,
    pub(super) bytes: usize,
}

pub(super) struct Partitions {
    origin: Origin,
    all: Vec<Partition>,
    /// Numbers handles, requests and turns.
    serial: u64,
    /// The partition that is first to hand out records next time.
    turn: usize,
    open_requests: BTreeMap<Address, usize>,
    /// When a leader last answered for a partition without an error.
    answered: BootMillis,
    failure: Option<SourceError>,
}

impl Partitions {
    pub(super) const fn new(origin: Origin, now: BootMillis) -> Self {
        let open_requests = BTreeMap::new();
        Self { origin, all: Vec::new(), serial: 0, turn: 0, open_requests, answered: now, failure: None }
    }

    /// Makes every later fetch fail.
    pub(super) fn fail(&mut self, error: SourceError) {
        self.failure.get_or_insert(error);
    }

    /// Checks that the topic can be read, and returns how many of its partitions are known.
    pub(super) fn check(&self, metadata: &Metadata) -> SourceResult<usize> {
        let (topic, known) = (&self.origin.topic, self.all.len());
        match (metadata.error_code, metadata.leaders.len()) {
            (0, 0) => Err(errors::no_leader(topic, 0).into()),
            (0, count) if count > TOPIC_LIMIT_PARTITIONS => Err(SourceError(format!(
                "Kafka topic `{topic}` has {count} partitions, and a pipe reads at most {TOPIC_LIMIT_PARTITIONS}"
            ))),
            (0, count) if count < known => Err(SourceError(format!(
                "Kafka topic `{topic}` had {known} partitions, and now has {count}. The pipe will connect again"
            ))),
            (0, _) => Ok(known),
            (code, _) => Err(problems::of_topic(code, topic)),
        }
    }

    /// Notes the leaders, and adds one partition for each of `committed`.
    pub(super) fn adopt(&mut self, metadata: &Metadata, committed: &[Option<i64>], now: BootMillis) {
        self.all.extend(committed.iter().copied().map(Partition::new));
        for index in 0..self.all.len() {
            let (partition, leader) = (&mut self.all[index], metadata.leader(index).map(|(_, address)| address));
            if partition.leader.as_ref() != leader {
                // The old leader may never answer.
                (partition.leader, partition.request) = (leader.cloned(), None);
                partition.trouble = partition.trouble.take().map(|trouble| Trouble { retry_at: now, ..trouble });
            }
            if leader.is_none() {
                self.retry(index, &errors::no_leader(&self.origin.topic, index).into(), now);
            }
        }
    }

    /// Returns the partitions of each leader, and one that has none.
    pub(super) fn by_leader(&self) -> (BTreeMap<Address, Vec<usize>>, Option<usize>) {
        let mut led: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (index, partition) in self.all.iter().enumerate() {
            if let Some(leader) = &partition.leader {
                led.entry(leader.clone()).or_default().push(index);
            }
        }
        (led, self.all.iter().position(|partition| partition.leader.is_none()))
    }

    /// Gives a start to those of the partitions that have none. Fails if another is before its offset.
    pub(super) fn begin_at(&mut self, offsets: &[(usize, i64)]) -> SourceResult<()> {
        for (index, offset) in offsets.iter().copied() {
            let Some(partition) = self.all.get_mut(index) else { continue };
            let next = *partition.next.get_or_insert(offset);
            if next < offset {
                return Err(problems::loss(&self.origin, index, next));
            }
        }
        Ok(())
    }

    /// Opens buffered records. The partitions take turns, and get equal parts of the limit.
    pub(super) fn take(&mut self, fetch: &Fetch, now: BootMillis) -> SourceResult<Vec<Record>> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.pause(fetch, now);
        let (mut records, mut size_bytes) = (Vec::new(), 0);
        let mut ready: Vec<_> = (self.turn..self.all.len()).chain(0..self.turn).collect();
        loop {
            ready.retain(|index| self.all[*index].is_ready());
            let (left, left_bytes) = (fetch.limit - records.len(), FETCH_LIMIT_BYTES.saturating_sub(size_bytes));
            if ready.is_empty() || left == 0 || left_bytes == 0 {
                return Ok(records);
            }
            for &index in &ready {
                let until = fetch.limit.min(records.len() + left.div_ceil(ready.len()));
                let until_bytes = FETCH_LIMIT_BYTES.min(size_bytes + left_bytes.div_ceil(ready.len()));
                while records.len() < until && size_bytes < until_bytes {
                    self.serial += 1;
                    let handle = Handle(self.serial * HANDLE_STEP + index as u64);
                    let Some(record) = self.all[index].take(&self.origin, index, handle) else { break };
                    if let Content::Read { fields, body, .. } = &record.content {
                        size_bytes += fields.len() + body.as_deref().unwrap_or_default().len();
                    }
                    records.push(record);
                    self.turn = index + 1;
                }
            }
        }
    }

    /// Notes which partitions are paused. In a full buffer, those that stay paused make room for the others.
    fn pause(&mut self, fetch: &Fetch, now: BootMillis) {
        let mut is_paused = vec![false; self.all.len()];
        for index in fetch.paused.iter().filter_map(|group| group.parse::<usize>().ok()) {
            if let Some(is_paused) = is_paused.get_mut(index) {
                *is_paused = true;
            }
        }
        let is_full = self.room_bytes() == 0;
        for (partition, is_paused) in self.all.iter_mut().zip(is_paused) {
            partition.paused_since = is_paused.then(|| partition.paused_since.unwrap_or(now));
            partition.is_evicted &= is_paused;
            if is_full && partition.paused_since.is_some_and(|since| now.since(since) >= PAUSED_KEEP_MS) {
                partition.evict();
            }
        }
    }

    fn room_bytes(&self) -> usize {
        BUFFER_LIMIT_BYTES.saturating_sub(self.all.iter().map(Partition::buffered_bytes).sum())
    }

    /// How much each partition reads ahead.
    fn share_bytes(&self) -> usize {
        (BUFFER_LIMIT_BYTES / 4 / self.all.len().max(1)).clamp(SHARE_BYTES.0, SHARE_BYTES.1)
    }

    /// Returns the requests to start, so that every partition with room is part of an open one.
    ///
    /// A partition must not wait until a leader answers for its idle ones, so it gets a request of its own. That asks
    /// for the idle ones again, so that a single request remains once all are idle.
    pub(super) fn plan(&mut self, now: BootMillis) -> Vec<Request> {
        if self.room_bytes() == 0 {
            return Vec::new();
        }
        let mut wanting: BTreeMap<(&Address, bool), Vec<usize>> = BTreeMap::new();
        let share_bytes = self.share_bytes();
        for (index, partition) in self.all.iter().enumerate().filter(|(_, it)| it.wants_more(share_bytes, now)) {
            let is_idle = partition.next.is_some_and(|next| next >= partition.end);
            if let Some(leader) = partition.leader.as_ref().filter(|_| partition.request.is_none() || is_idle) {
                wanting.entry((leader, partition.next.is_some())).or_default().push(index);
            }
        }
        wanting.retain(|_, indexes| indexes.iter().any(|index| self.all[*index].request.is_none()));
        let wanting: Vec<_> = wanting.into_iter().map(|((leader, _), indexes)| (leader.clone(), indexes)).collect();
        wanting.into_iter().filter_map(|(leader, indexes)| self.request(leader, indexes)).collect()
    }

    fn request(&mut self, leader: Address, mut indexes: Vec<usize>) -> Option<Request> {
        let open = self.open_requests.get(&leader).copied().unwrap_or(0);
        let all_open = self.open_requests.values().sum::<usize>();
        if open >= LEADER_LIMIT_REQUESTS || all_open >= OPEN_LIMIT_REQUESTS {
            return None;
        }
        self.open_requests.insert(leader.clone(), open + 1);
        self.serial += 1;
        for index in &indexes {
            self.all[*index].request = Some(self.serial);
        }
        if indexes.iter().all(|index| self.all[*index].next.is_none()) {
            return Some(Request { id: self.serial, leader, wanted: Wanted::Beginnings(indexes) });
        }
        // A leader fills its reply in this order, and sends a large batch only for the first partition.
        indexes.sort_by_key(|index| self.all[*index].served);
        let is_last = open + 1 == LEADER_LIMIT_REQUESTS || all_open + 1 == OPEN_LIMIT_REQUESTS;
        let has_failed = indexes.iter().any(|index| self.all[*index].trouble.is_some());
        let wait = if is_last || has_failed { SHORT_WAIT } else { LONG_WAIT };
        let asked = |index: usize| {
            let bytes = (self.share_bytes() / self.all[index].expansion.max(1)).max(SHARE_BYTES.0);
            Some(Asked { partition: index, offset: self.all[index].next?, bytes })
        };
        let wanted = Wanted::Records { partitions: indexes.into_iter().filter_map(asked).collect(), wait };
        Some(Request { id: self.serial, leader, wanted })
    }

    /// Takes the reply to [`Wanted::Beginnings`].
    pub(super) fn located(&mut self, found: &[Offset], now: BootMillis) {
        for Offset { partition: index, error_code, offset } in found.iter().copied() {
            if error_code != 0 {
                self.retry(index, &problems::of_topic(error_code, &self.origin.topic), now);
            } else if let Some(partition) = self.all.get_mut(index) {
                partition.next.get_or_insert(offset);
                (partition.trouble, self.answered) = (None, now);
            }
        }
    }

    /// Takes the reply to [`Wanted::Records`]. Returns what to unpack, and how many bytes may come of that.
    pub(super) fn answered(&mut self, asked: &[Asked], fetched: Fetched, now: BootMillis) -> (Vec<Work>, usize) {
        let mut asked: BTreeMap<_, _> = asked.iter().map(|asked| (asked.partition, asked.offset)).collect();
        let first = fetched.partitions.iter().find(|found| !found.batches.is_empty()).map(|found| found.partition);
        let (mut work, limit_bytes) = (Vec::new(), 2 * self.share_bytes());
        for FetchedPartition { partition: index, error_code, end, high_watermark, aborted, batches } in
            fetched.partitions
        {
            let Some((offset, partition)) = asked.remove(&index).zip(self.all.get_mut(index)) else { continue };
            if error_code == 0 {
                partition.set_ends(end, high_watermark, now);
                (partition.trouble, self.answered) = (None, now);
            }
            if !partition.waits_for(offset) {
                continue;
            }
            if error_code != 0 {
                self.refused(index, offset, error_code, now);
            } else if !batches.is_empty() {
                let is_first = first == Some(index);
                work.push(Work { partition: index, offset, batches, aborted, is_first, limit_bytes });
            }
        }
        (work, self.room_bytes())
    }

    fn refused(&mut self, index: usize, offset: i64, error_code: i16, now: BootMillis) {
        match problems::of_partition(error_code, &self.origin, index, offset) {
            Verdict::Retry(error) => self.retry(index, &error, now),
            Verdict::Stop(error) => self.fail(error),
            Verdict::Damaged => {
                let damaged = Some(Damaged { damage: Damage::AtBroker, after: None });
                self.store(vec![Read { partition: index, offsets: offset..offset, damaged, ..Read::default() }]);
            }
        }
    }

    /// Buffers what was unpacked. Returns whether any partition has moved on.
    pub(super) fn store(&mut self, reads: Vec<Read>) -> bool {
        let before = self.serial;
        for read in reads {
            if let Some(partition) = self.all.get_mut(read.partition)
                && partition.store(read)
            {
                self.serial += 1;
                partition.served = self.serial;
            }
        }
        self.serial > before
    }

    pub(super) fn finish(&mut self, request: &Request, result: SourceResult<()>, now: BootMillis) {
        match self.open_requests.get_mut(&request.leader) {
            Some(open) if *open > 1 => *open -= 1,
            _ => drop(self.open_requests.remove(&request.leader)),
        }
        for index in 0..self.all.len() {
            if self.all[index].request.take_if(|id| *id == request.id).is_some()
                && let Err(error) = &result
            {
                self.retry(index, error, now);
            }
        }
    }

    /// Pauses a partition after a failure. Failing the source would stop the others too, so that comes only when the
    /// failure lasts.
    fn retry(&mut self, index: usize, error: &SourceError, now: BootMillis) {
        let Some(partition) = self.all.get_mut(index) else { return };
        let since = partition.trouble.as_ref().map_or(now, |trouble| trouble.since);
        partition.trouble = Some(Trouble { error: error.clone(), since, retry_at: BootMillis(now.0 + RETRY_MS) });
        let is_silent = now.since(self.answered) >= TOPIC_PATIENCE_MS;
        if now.since(since) >= if is_silent { TOPIC_PATIENCE_MS } else { PARTITION_PATIENCE_MS } {
            self.fail(error.clone());
        }
    }

    /// Says why a partition waits, once that has lasted longer than is usual.
    pub(super) fn delay(&self, now: BootMillis) -> Option<String> {
        self.all.iter().enumerate().find_map(|(index, partition)| {
            let name = || format!("partition {index} of Kafka topic `{}`", self.origin.topic);
            if let Some(trouble) = partition.trouble.as_ref().filter(|it| now.since(it.since) >= USUAL_FAILURE_MS) {
                return Some(format!("{} cannot be read: {}", name(), trouble.error));
            }
            let seconds = Some(now.since(partition.held_since?)).filter(|ms| *ms >= USUAL_TRANSACTION_MS)? / 1_000;
            Some(format!(
                "{} has waited for {seconds} s behind an open transaction at offset {}. If its producer has ended, \
                 run `kafka-transactions.sh find-hanging`",
                name(),
                partition.end
            ))
        })
    }

    pub(super) fn has_trouble(&self) -> bool {
        self.all.iter().any(|partition| partition.trouble.is_some())
    }

    pub(super) fn confirm(&mut self, handles: &[Handle]) {
        self.with_each(handles, Partition::confirm);
    }

    pub(super) fn release(&mut self, handles: &[Handle]) {
        self.with_each(handles, Partition::release);
    }

    fn with_each(&mut self, handles: &[Handle], change: fn(&mut Partition, Handle)) {
        for handle in handles {
            if let Some(partition) = self.all.get_mut((handle.0 % HANDLE_STEP) as usize) {
                change(partition, *handle);
            }
        }
    }

    /// The offset to commit for each partition that has one.
    pub(super) fn positions(&self) -> Vec<(usize, i64)> {
        self.all.iter().enumerate().filter_map(|(index, it)| Some((index, it.position()?.offset))).collect()
    }

    /// The positions that the group does not have yet.
    pub(super) fn uncommitted(&self) -> Vec<(usize, i64)> {
        let mut positions = self.positions();
        positions.retain(|(index, offset)| self.all[*index].committed != Some(*offset));
        positions
    }

    pub(super) fn has_moved_on(&self) -> bool {
        self.all.iter().any(|partition| partition.position().map(|place| place.offset) != partition.committed)
    }

    pub(super) fn committed(&mut self, offsets: &[(usize, i64)]) {
        for (index, offset) in offsets {
            if let Some(partition) = self.all.get_mut(*index) {
                partition.committed = Some(*offset);
            }
        }
    }

    /// Counts offsets, as Kafka's tools do. Markers, open or aborted transactions and gaps count until the source has passed them.
    pub(super) fn backlog(&mut self, ends: &[(usize, i64)]) -> Backlog {
        for (index, end) in ends {
            if let Some(partition) = self.all.get_mut(*index) {
                partition.end = *end;
            }
        }
        let is_partial = self.all.iter().any(|partition| partition.high_watermark.is_none());
        let mut backlog = Backlog { is_partial, ..Backlog::default() };
        for partition in &self.all {
            let Some(first) = partition.position() else { continue };
            let end = partition.end.max(partition.high_watermark.unwrap_or(0)).max(partition.next.unwrap_or(0));
            let records = u64::try_from(end.saturating_sub(first.offset)).unwrap_or(0);
            backlog.records = backlog.records.saturating_add(records);
            backlog.oldest = backlog.oldest.into_iter().chain(first.created).min();
        }
        backlog
    }
}

#[cfg(test)]
mod tests;
