//! Decides what a pipe fetches, sends, confirms and releases next. It does no I/O, and time is an argument.
//!
//! In: fetched records, and the outcomes of jobs.
//! Out: fetches, jobs, and the handles to confirm or release.
//! Never: two jobs with records of one group, or a confirmation of a record whose predecessor is not done.
//!
//! When a record fails, all open records of its group go back to the source, and the group is paused. So a failing key
//! takes no room from the others, and its retry sees what an operator has corrected or removed meanwhile.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use bascule_model::time::{BootMillis, Millis};
use bascule_targets::source::{Content, Fetch, Handle, Record};

use crate::limits::{
    BATCH_LIMIT_BYTES, FAILING_LIMIT_RECORDS, FETCH_LIMIT_RECORDS, OPEN_LIMIT_BYTES, OPEN_LIMIT_RECORDS,
    OPEN_QUEUE_LIMIT_RECORDS,
};
use crate::retries::{Failure, Retries};

/// The wait of a fetch while nothing is open.
const IDLE_WAIT_MS: u64 = 20_000;
/// The wait of a fetch while records are open. If one fails, it can be released only after the fetch.
const BUSY_WAIT_MS: u64 = 1_000;
/// The wait of a fetch that leaves out a group because many of its records wait.
const FULL_GROUP_WAIT_MS: u64 = 50;
/// After this many failures in a row, a queue is read slowly. Each receive counts towards its redrive policy.
const SLOW_AFTER_FAILURES: usize = 100;
const SLOW_FETCH_RECORDS: usize = 10;
const SLOW_FETCH_INTERVAL_MS: u64 = 1_000;

/// How a pipe forms its jobs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pacing {
    /// The most records that a job sends.
    pub(crate) job_records: usize,
    /// How long a record may wait for its job to fill.
    pub(crate) batch_window_ms: u64,
    /// The most jobs at a time.
    pub(crate) concurrency: usize,
    /// Whether the source decides itself when a failed record comes again.
    pub(crate) is_queue: bool,
    /// Whether the records of a job must all have the same ordering key, or none.
    pub(crate) has_one_key: bool,
}

/// What is to happen with a fetched record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    Send,
    /// It needs only its confirmation, in its turn.
    Confirm(Done),
    /// It cannot be read or matched.
    Fail(String),
}

/// How a record has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Done {
    Delivered,
    /// The bus took it, and had no rule or archive for it.
    Unmatched,
    Filtered,
    DeadLetter,
    /// It had ended before, and its confirmation failed.
    Earlier,
}

/// What a job did with a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done(Done),
    Failed(Failure),
    /// It goes into a later job.
    NotTried,
}

/// An open record.
pub(crate) struct Open {
    pub(crate) record: Record,
    pub(crate) verdict: Verdict,
    pub(crate) fetched: BootMillis,
}

impl Open {
    fn size_bytes(&self) -> usize {
        match &self.record.content {
            Content::Read { fields, body, .. } => fields.len() + body.as_ref().map_or(0, |body| body.len()),
            Content::Unreadable(_) => 0,
        }
    }
}

/// Records that are sent together. Those of one group follow each other, in their order.
pub(crate) struct Job {
    pub(crate) records: Vec<Open>,
    /// How often its record has failed. A record that has failed is alone in its job.
    pub(crate) failures: u32,
}

impl Job {
    /// Marks the records that are done behind one of their group that is not, so that they are not sent again. Returns
    /// their identities. A bus orders by key, so it stores such records of a partition, and forgets them after a while.
    pub(crate) fn keep_done(&mut self, outcomes: &[Outcome]) -> Vec<String> {
        let (mut identities, mut held_group) = (Vec::new(), None);
        for (Open { record, verdict, .. }, outcome) in self.records.iter_mut().zip(outcomes) {
            match outcome {
                Outcome::Done(done) if held_group == Some(&record.group) => {
                    *verdict = Verdict::Confirm(*done);
                    identities.extend(record.identity.clone());
                }
                Outcome::Done(_) => {}
                Outcome::Failed(_) | Outcome::NotTried => held_group = Some(&record.group),
            }
        }
        identities
    }
}

/// A record that is done and not confirmed.
pub(crate) struct Finished {
    pub(crate) handle: Handle,
    pub(crate) identity: Option<String>,
}

/// The open records of one connection to a source.
pub(crate) struct Window {
    pacing: Pacing,
    /// The records that wait for a job. A group is here as long as it has such records, or a job.
    groups: HashMap<String, VecDeque<Open>>,
    /// The groups that have waiting records and no job, in the order of their turns.
    ready: VecDeque<String>,
    /// The groups whose records are on their way back to the source.
    releasing: HashSet<String>,
    to_release: Vec<Handle>,
    to_confirm: Vec<Finished>,
    /// The oldest creation time in each job, by its first handle.
    jobs: HashMap<Handle, Option<Millis>>,
    open_records: usize,
    /// Of the records that wait or are in a job.
    open_bytes: usize,
    failures_in_a_row: usize,
    last_fetch: BootMillis,
}

impl Window {
    pub(crate) fn new(pacing: Pacing) -> Self {
        Self {
            pacing,
            groups: HashMap::new(),
            ready: VecDeque::new(),
            releasing: HashSet::new(),
            to_release: Vec::new(),
            to_confirm: Vec::new(),
            jobs: HashMap::new(),
            open_records: 0,
            open_bytes: 0,
            failures_in_a_row: 0,
            last_fetch: BootMillis(0),
        }
    }

    pub(crate) const fn set_job_records(&mut self, records: usize) {
        self.pacing.job_records = records;
    }

    /// Returns how many more records fit, if that is enough to be worth a fetch.
    fn room(&self) -> Option<usize> {
        let Pacing { job_records, concurrency, is_queue, .. } = self.pacing;
        let limit = if is_queue {
            (2 * concurrency * job_records).clamp(10, OPEN_QUEUE_LIMIT_RECORDS)
        } else {
            OPEN_LIMIT_RECORDS
        };
        let limit = limit.max(2 * job_records);
        let room = limit.saturating_sub(self.open_records).min(FETCH_LIMIT_RECORDS);
        (room >= (limit / 2).min(FETCH_LIMIT_RECORDS / 4) && self.open_bytes < OPEN_LIMIT_BYTES).then_some(room)
    }

    /// Returns the next fetch, if one is to start now. None may start before the last release has ended.
    pub(crate) fn next_fetch(&mut self, retries: &Retries, now: BootMillis) -> Option<Fetch> {
        let mut limit = self.room().filter(|_| self.releasing.is_empty())?;
        let mut wait_ms = if self.open_records == 0 { IDLE_WAIT_MS } else { BUSY_WAIT_MS };
        let mut paused = Default::default();
        if self.pacing.is_queue && self.failures_in_a_row >= SLOW_AFTER_FAILURES {
            limit = limit.min(SLOW_FETCH_RECORDS);
            (now.since(self.last_fetch) >= SLOW_FETCH_INTERVAL_MS).then_some(())?;
        } else if !self.pacing.is_queue {
            if retries.all().len() >= FAILING_LIMIT_RECORDS {
                limit = Some(limit.min(retries.count_due(|group| self.has(group), now))).filter(|it| *it > 0)?;
            }
            let first_due;
            (paused, first_due) = retries.paused(now);
            // A retry that is due is forgotten only after a fetch, so none may be long.
            wait_ms = wait_ms.min(first_due.map_or(IDLE_WAIT_MS, |due| due.since(now)));
            wait_ms = if retries.all().len() > paused.len() { wait_ms.min(BUSY_WAIT_MS) } else { wait_ms };
            let full = FETCH_LIMIT_RECORDS.max(self.pacing.job_records);
            for (group, _) in self.groups.iter().filter(|(_, waiting)| waiting.len() >= full) {
                paused.insert(group.clone());
                wait_ms = wait_ms.min(FULL_GROUP_WAIT_MS);
            }
        }
        self.last_fetch = now;
        Some(Fetch { limit, wait: Duration::from_millis(wait_ms), paused })
    }

    /// Takes the records of a fetch.
    pub(crate) fn add(&mut self, records: impl Iterator<Item = Open>, retries: &mut Retries, now: BootMillis) {
        for open in records {
            self.open_records += 1;
            let group = &open.record.group;
            // The fetch began before an earlier record of the group failed.
            if self.releasing.contains(group) {
                self.to_release.push(open.record.handle);
                continue;
            }
            self.open_bytes += open.size_bytes();
            match self.groups.get_mut(group) {
                Some(waiting) => waiting.push_back(open),
                None => {
                    self.ready.push_back(group.clone());
                    self.groups.insert(group.clone(), VecDeque::from([open]));
                }
            }
        }
        retries.forget_missing(|group| self.has(group), self.pacing.is_queue, now);
    }

    /// Returns when the next job may start. It can be in the past.
    pub(crate) fn next_job_due(&self) -> Option<BootMillis> {
        let first = self.groups.get(self.ready.front()?)?.front()?.fetched;
        if self.jobs.len() >= self.pacing.concurrency {
            return None;
        }
        let is_filled = || {
            let waiting = self.ready.iter().filter_map(|group| self.groups.get(group)).flatten();
            waiting.filter(|it| it.verdict == Verdict::Send).nth(self.pacing.job_records - 1).is_some()
        };
        let waits = self.pacing.batch_window_ms > 0 && self.room().is_some() && !is_filled();
        Some(BootMillis(first.0 + if waits { self.pacing.batch_window_ms } else { 0 }))
    }

    /// Returns the next job, if one is to start now.
    pub(crate) fn next_job(&mut self, retries: &Retries, now: BootMillis) -> Option<Job> {
        self.next_job_due().filter(|due| *due <= now)?;
        let (mut job, mut sent, mut bytes) = (Job { records: Vec::new(), failures: 0 }, 0, 0);
        let mut is_full = false;
        while !is_full && let Some(waiting) = self.ready.front().and_then(|group| self.groups.get_mut(group)) {
            let (before, failures) = (job.records.len(), waiting.front().map_or(0, |it| retries.attempts(&it.record)));
            // Alone, a record that the target cannot take fails no others with it.
            if failures > 0 && before > 0 {
                break;
            }
            let firsts = job.records.first().zip(waiting.front());
            if self.pacing.has_one_key && firsts.is_some_and(|(one, other)| one.record.key != other.record.key) {
                break;
            }
            while !is_full && let Some(open) = waiting.pop_front() {
                if open.verdict == Verdict::Send {
                    (sent, bytes) = (sent + 1, bytes + open.size_bytes());
                    if sent > 1 && bytes > BATCH_LIMIT_BYTES {
                        waiting.push_front(open);
                        is_full = true;
                        break;
                    }
                }
                job.records.push(open);
                is_full = failures > 0 || sent >= self.pacing.job_records;
            }
            if job.records.len() > before {
                job.failures = failures;
                self.ready.pop_front();
            }
        }
        let oldest = job.records.iter().filter_map(|it| it.record.created).min();
        self.jobs.insert(job.records.first()?.record.handle, oldest);
        Some(job)
    }

    /// Takes the outcome of each record of a job. `count` gets those that are final for their record or attempt.
    pub(crate) fn finish(
        &mut self,
        (job, outcomes): (Job, Vec<Outcome>),
        retries: &mut Retries,
        count: &mut dyn FnMut(&Outcome),
        now: BootMillis,
    ) {
        if let Some(first) = job.records.first() {
            self.jobs.remove(&first.record.handle);
        }
        let outcomes = outcomes.into_iter().chain(std::iter::repeat(Outcome::NotTried));
        let mut records = job.records.into_iter().zip(outcomes).peekable();
        while let Some(group) = records.peek().map(|(open, _)| open.record.group.clone()) {
            let (mut rest, mut has_failed) = (VecDeque::new(), false);
            while let Some((open, outcome)) = records.next_if(|(open, _)| open.record.group == group) {
                if !rest.is_empty() || outcome == Outcome::NotTried {
                    rest.push_back(open);
                    continue;
                }
                count(&outcome);
                if let Outcome::Failed(failure) = outcome {
                    retries.fail(&open.record, failure, now);
                    (has_failed, self.failures_in_a_row) = (true, self.failures_in_a_row + 1);
                    rest.push_back(open);
                    continue;
                }
                if outcome == Outcome::Done(Done::Delivered) {
                    self.failures_in_a_row = 0;
                }
                retries.succeed(&group);
                self.open_bytes -= open.size_bytes();
                self.to_confirm.push(Finished { handle: open.record.handle, identity: open.record.identity });
            }
            self.continue_group(group, rest, has_failed);
        }
    }

    /// Gives a group its next turn, or releases it. `rest` are the records of its job that are not done.
    fn continue_group(&mut self, group: String, rest: VecDeque<Open>, has_failed: bool) {
        let mut waiting = self.groups.remove(&group).unwrap_or_default();
        rest.into_iter().rev().for_each(|open| waiting.push_front(open));
        if has_failed {
            self.open_bytes -= waiting.iter().map(Open::size_bytes).sum::<usize>();
            self.to_release.extend(waiting.iter().map(|open| open.record.handle));
            self.releasing.insert(group);
        } else if !waiting.is_empty() {
            self.ready.push_back(group.clone());
            self.groups.insert(group, waiting);
        }
    }

    /// Returns the records to confirm. They stay open until [`Self::closed`].
    pub(crate) fn take_finished(&mut self) -> Vec<Finished> {
        std::mem::take(&mut self.to_confirm)
    }

    /// Returns the records to release. Call it between two fetches, and end the release before the next one.
    pub(crate) fn take_releases(&mut self) -> Vec<Handle> {
        self.releasing.clear();
        std::mem::take(&mut self.to_release)
    }

    /// Notes that the source has confirmed or released this many records.
    pub(crate) const fn closed(&mut self, count: usize) {
        self.open_records -= count;
    }

    fn has(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.open_records == 0
    }

    pub(crate) fn has_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// Returns the records that wait for a job.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Record> {
        self.groups.values().flatten().map(|open| &open.record)
    }

    /// Returns when the source got the oldest record that waits or is in a job.
    pub(crate) fn oldest(&self) -> Option<Millis> {
        let heads = self.groups.values().filter_map(|waiting| waiting.front()?.record.created);
        heads.chain(self.jobs.values().flatten().copied()).min()
    }
}
