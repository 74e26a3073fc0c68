//! Remembers which records are failing, and when each is due again. The records themselves stay in the source.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::time::{BootMillis, Millis};
use bascule_targets::source::Record;

use crate::limits::{ASKED_PAUSE_LIMIT_MS, BACKOFF_LIMIT_MS, FAILING_LIMIT_RECORDS, FIRST_BACKOFF_MS};

/// How long after it was due a record is forgotten if the source has not returned it. Someone has then removed it.
const FORGOTTEN_AFTER_MS: u64 = 10_000;
/// The same for a queue, which returns a message only after its visibility timeout.
const QUEUE_FORGOTTEN_AFTER_MS: u64 = 120_000;

/// Returns the pause after this many failures in a row, at least one.
pub(crate) fn backoff_ms(failures: u32, limit_ms: u64) -> u64 {
    (FIRST_BACKOFF_MS << failures.saturating_sub(1).min(16)).min(limit_ms)
}

/// Why a record was not delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// It quotes no content.
    pub(crate) why: String,
    /// Whether a retry would fail too, unless something is changed.
    pub(crate) is_permanent: bool,
    /// The pause that the target asked for.
    pub(crate) wait_ms: u64,
}

impl Failure {
    pub(crate) const fn permanent(why: String) -> Self {
        Self { why, is_permanent: true, wait_ms: 0 }
    }

    pub(crate) const fn temporary(why: String) -> Self {
        Self { why, is_permanent: false, wait_ms: 0 }
    }
}

/// The first unconfirmed record of a group, which has failed.
pub(crate) struct Failing {
    pub(crate) name: String,
    pub(crate) identity: Option<String>,
    pub(crate) created: Option<Millis>,
    pub(crate) attempts: u32,
    pub(crate) why: String,
    pub(crate) since: BootMillis,
    due: BootMillis,
}

/// The failing records of a pipe, by their group. They outlast a connection to the source.
#[derive(Default)]
pub(crate) struct Retries(BTreeMap<String, Failing>);

impl Retries {
    /// Returns how often this record has failed.
    pub(crate) fn attempts(&self, record: &Record) -> u32 {
        self.0.get(&record.group).filter(|it| it.name == record.name).map_or(0, |it| it.attempts)
    }

    pub(crate) fn fail(&mut self, record: &Record, failure: Failure, now: BootMillis) {
        let old = self.0.remove(&record.group).filter(|old| old.name == record.name);
        let (attempts, since) = old.map_or((1, now), |old| (old.attempts.saturating_add(1), old.since));
        let pause_ms = backoff_ms(attempts, BACKOFF_LIMIT_MS).max(failure.wait_ms.min(ASKED_PAUSE_LIMIT_MS));
        let (name, identity, created) = (record.name.clone(), record.identity.clone(), record.created);
        let failing =
            Failing { name, identity, created, attempts, why: failure.why, since, due: BootMillis(now.0 + pause_ms) };
        self.0.insert(record.group.clone(), failing);
    }

    /// Notes that a record of this group is done, so that none before it is failing.
    pub(crate) fn succeed(&mut self, group: &str) {
        self.0.remove(group);
    }

    /// Forgets the records that the source no longer has. Call it after a fetch.
    pub(crate) fn forget_missing(&mut self, is_open: impl Fn(&str) -> bool, is_queue: bool, now: BootMillis) {
        let limit_ms = if is_queue { QUEUE_FORGOTTEN_AFTER_MS } else { FORGOTTEN_AFTER_MS };
        self.0.retain(|group, it| now.since(it.due) < limit_ms || is_open(group));
        // A queue keeps its own counts, so these are only for the status.
        while is_queue && self.0.len() > FAILING_LIMIT_RECORDS {
            self.0.pop_last();
        }
    }

    /// Forgets all, because the source is empty.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the groups that are not due yet, and when the first of them is.
    pub(crate) fn paused(&self, now: BootMillis) -> (BTreeSet<String>, Option<BootMillis>) {
        let paused = || self.0.iter().filter(|(_, it)| it.due > now);
        (paused().map(|(group, _)| group.clone()).collect(), paused().map(|(_, it)| it.due).min())
    }

    /// Counts the groups that are due, and have no open record.
    pub(crate) fn count_due(&self, is_open: impl Fn(&str) -> bool, now: BootMillis) -> usize {
        self.0.iter().filter(|(group, it)| it.due <= now && !is_open(group)).count()
    }

    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = &Failing> {
        self.0.values()
    }
}
