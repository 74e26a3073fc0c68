//! Decides which backlogs a sample reads, and remembers the others from earlier samples.
//!
//! Accounts take turns, so that one with thousands of queues or a huge backlog leaves time for those of the others.

use std::collections::BTreeMap;

use bascule_model::name::AccountId;
use bascule_model::shares::in_turns;
use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, Uid};

use crate::limits::{BACKLOG_ACCOUNT_LIMIT_MS, BACKLOG_COUNT_LIMIT_MS, BACKLOG_FRESH_READS, BACKLOG_REFRESH_SAMPLES};

/// What has a backlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    Queue(Uid),
    Target(Uid),
}

/// A queue's or target's backlog in one group, during one term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BacklogId {
    pub(super) group: GroupId,
    pub(super) term: u64,
    pub(super) holder: Holder,
}

/// The size of a backlog.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Reading {
    /// Visible messages, or a target's pending deliveries.
    pub(super) waiting: u64,
    /// Hidden messages, including the delayed ones.
    pub(super) hidden: u64,
    pub(super) delayed: u64,
    /// The age of the oldest message or event, if there is one.
    pub(super) age_ms: Option<u64>,
    /// Whether the backlog may be larger.
    pub(super) has_more: bool,
}

/// Reads backlogs from the tables.
pub(super) trait Reader {
    type Error;

    /// Reads a backlog briefly.
    fn read(&mut self, id: BacklogId) -> Result<Reading, Self::Error>;
    /// Continues the count of a large backlog for one slice of time.
    fn count(&mut self, id: BacklogId) -> Result<Reading, Self::Error>;
    /// Returns the current time.
    fn now(&self) -> BootMillis;
}

/// The latest reading of each backlog.
#[derive(Default)]
pub(super) struct Readings {
    sample: u64,
    /// The slices of all samples so far, which decide whose turn is next.
    slices: usize,
    /// Each with the number of the sample that took it.
    latest: BTreeMap<BacklogId, (u64, Reading)>,
}

impl Readings {
    /// Takes a sample of `backlogs`, and forgets all others. One without an earlier reading is always read, because it
    /// would otherwise look empty.
    pub(super) fn refresh<R: Reader>(
        &mut self,
        backlogs: Vec<(AccountId, BacklogId)>,
        reader: &mut R,
    ) -> Result<(), R::Error> {
        self.sample += 1;
        let earlier = std::mem::take(&mut self.latest);
        let mut backlogs = Vec::from_iter(backlogs.into_iter().map(|(account, id)| (account, id, earlier.get(&id))));
        backlogs.sort_by_key(|(.., known)| known.map(|(sample, _)| *sample));
        let mut used_ms: BTreeMap<AccountId, u64> = BTreeMap::new();
        let mut large: BTreeMap<AccountId, Vec<BacklogId>> = BTreeMap::new();
        for (position, (account, id, known)) in in_turns(backlogs, |it| it.0).into_iter().enumerate() {
            let used_ms = used_ms.entry(account).or_default();
            let is_due = |taken: u64| position < BACKLOG_FRESH_READS || self.sample - taken >= BACKLOG_REFRESH_SAMPLES;
            let latest = match known {
                Some(known) if !is_due(known.0) || *used_ms >= BACKLOG_ACCOUNT_LIMIT_MS => *known,
                _ => {
                    let began = reader.now();
                    let reading = reader.read(id)?;
                    *used_ms += reader.now().since(began);
                    (self.sample, reading)
                }
            };
            if latest.1.has_more {
                large.entry(account).or_default().push(id);
            }
            self.latest.insert(id, latest);
        }
        self.count(large.into_values().collect(), reader)
    }

    /// Gives one slice to each account in turn, until all counts are exact or the time is over. An account's backlogs
    /// take turns too.
    fn count<R: Reader>(&mut self, mut accounts: Vec<Vec<BacklogId>>, reader: &mut R) -> Result<(), R::Error> {
        let began = reader.now();
        while !accounts.is_empty() && reader.now().since(began) < BACKLOG_COUNT_LIMIT_MS {
            let (round, account) = (self.slices / accounts.len(), self.slices % accounts.len());
            let position = round % accounts[account].len();
            let id = accounts[account][position];
            let reading = reader.count(id)?;
            self.latest.insert(id, (self.sample, reading));
            self.slices = self.slices.wrapping_add(1);
            if !reading.has_more {
                accounts[account].swap_remove(position);
                accounts.retain(|left| !left.is_empty());
            }
        }
        Ok(())
    }

    /// Returns the readings of one group. One that is long overdue no longer counts as exact.
    pub(super) fn of(&self, group: GroupId) -> impl Iterator<Item = (Holder, Reading)> {
        let first = BacklogId { group, term: 0, holder: Holder::Queue(Uid(0)) };
        self.latest.range(first..).take_while(move |(id, _)| id.group == group).map(|(id, (taken, reading))| {
            let is_overdue = self.sample - taken >= 2 * BACKLOG_REFRESH_SAMPLES;
            (id.holder, Reading { has_more: reading.has_more || is_overdue, ..*reading })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;
    use crate::limits::COUNT_SLICE_MS;

    const GROUP: GroupId = GroupId(1);

    /// Reports the number of the sample as each backlog's size.
    #[derive(Default)]
    struct Fake {
        sample: u64,
        now_ms: u64,
        read_ms: u64,
        /// The slices that each large backlog still needs.
        large: BTreeMap<Holder, usize>,
    }

    impl Reader for Fake {
        type Error = Infallible;

        fn read(&mut self, id: BacklogId) -> Result<Reading, Infallible> {
            self.now_ms += self.read_ms;
            let has_more = self.large.get(&id.holder).is_some_and(|slices| *slices > 0);
            Ok(Reading { waiting: self.sample, has_more, ..Reading::default() })
        }

        fn count(&mut self, id: BacklogId) -> Result<Reading, Infallible> {
            self.now_ms += COUNT_SLICE_MS;
            *self.large.get_mut(&id.holder).unwrap() -= 1;
            self.read(id)
        }

        fn now(&self) -> BootMillis {
            BootMillis(self.now_ms)
        }
    }

    impl Fake {
        /// Samples `many` queues of one account, followed by one queue for each of the `others`.
        fn sample(&mut self, readings: &mut Readings, (many, others): (u64, u64), term: u64) -> Vec<Reading> {
            let account = |uid: u64| AccountId::parse(&format!("{:012}", if uid < many { 0 } else { uid })).unwrap();
            let id = |uid| BacklogId { group: GROUP, term, holder: Holder::Queue(Uid(uid)) };
            self.sample += 1;
            let Ok(()) = readings.refresh((0..many + others).map(|uid| (account(uid), id(uid))).collect(), self);
            readings.of(GROUP).map(|(_, reading)| reading).collect()
        }
    }

    #[test]
    fn many_queues_of_one_account_delay_only_its_own_readings() {
        // Its queues, other accounts, the time of a read, and how many samples old a reading gets.
        for (many, others, read_ms, oldest) in
            [(900, 1, 0, 0), (2_500, 1, 0, 2), (11_000, 1, 0, 5), (4_000, 960, 0, 5), (70, 1, 100, 13)]
        {
            let (mut readings, mut reader) = (Readings::default(), Fake { read_ms, ..Fake::default() });
            let ages = (1..=16).map(|sample| {
                let all = reader.sample(&mut readings, (many, others), 1);
                let of_others = all[many as usize..].iter().filter(|it| it.waiting == sample);
                assert_eq!(of_others.count() as u64, others);
                assert!(all.iter().all(|it| it.has_more == (sample - it.waiting >= 12)));
                sample - all.iter().map(|it| it.waiting).min().unwrap()
            });
            assert_eq!(ages.max(), Some(oldest), "{many}");
        }
    }

    #[test]
    fn what_has_no_reading_is_read_in_spite_of_the_time() {
        let (mut readings, mut reader) = (Readings::default(), Fake { read_ms: 1_000, ..Fake::default() });
        for (many, term, expected) in [(3, 1, vec![1; 3]), (5, 1, vec![1, 1, 1, 2, 2]), (2, 2, vec![3; 2])] {
            let all = reader.sample(&mut readings, (many, 0), term);
            assert_eq!(Vec::from_iter(all.iter().map(|it| it.waiting)), expected);
        }
    }

    #[test]
    fn huge_backlogs_leave_time_to_count_the_others() {
        // The small backlog is of another account, of the last of many accounts, and of the same account.
        for ((many, others), samples) in [((20, 1), 1), ((1, 14), 5), ((5, 0), 2)] {
            let small = many + others - 1;
            let large = (0..=small).map(|uid| (Holder::Queue(Uid(uid)), if uid == small { 3 } else { 1_000 }));
            let (mut readings, mut reader) = (Readings::default(), Fake { large: large.collect(), ..Fake::default() });
            let is_exact = |_: &u64| !reader.sample(&mut readings, (many, others), 1)[small as usize].has_more;
            assert_eq!((1..10).find(is_exact), Some(samples));
            assert_eq!(reader.now_ms, samples * BACKLOG_COUNT_LIMIT_MS);
        }
    }
}
