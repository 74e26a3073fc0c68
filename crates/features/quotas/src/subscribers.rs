//! Finds what a bus stores only for other accounts, so that it counts against their quotas and not the bus's.
//!
//! In: the tables of a shard, and the view.
//! Out: bytes by the account of the bus, and by the account that they wait for.
//! Never: a write, or more than a bounded read in one round.
//!
//! Rows do not say who they wait for, so a leader reads them: the newest first, and some of the others in each round.
//! The result for a large backlog can therefore be some minutes old. Rows that were not read yet never stop a bus.

mod payers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, read};
use bascule_view::View;

use crate::limits::{SUBSCRIBER_CHUNK_ROWS, SUBSCRIBER_ROUND_LIMIT_BYTES};
use payers::{Payers, Standing};

/// Bytes that the buses of one account store for others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Moved {
    /// By the account of the bus.
    pub(crate) from: BTreeMap<AccountId, u64>,
    /// By the account that they wait for. An event counts for each.
    pub(crate) to: BTreeMap<AccountId, u64>,
    /// The bytes that were read, and stay with the account of their bus.
    pub(crate) kept: BTreeMap<AccountId, u64>,
    /// The accounts whose buses have a backlog for others, and rows that were not read yet.
    pub(crate) unfinished: BTreeSet<AccountId>,
}

impl Moved {
    /// `others` has the payer, if any, of each other account's target that the row waits for. It is empty for the owner's.
    fn add(&mut self, owner: AccountId, others: &BTreeSet<Option<AccountId>>, bytes: u64) {
        *if others.is_empty() { &mut self.kept } else { &mut self.from }.entry(owner).or_default() += bytes;
        others.iter().flatten().for_each(|payer| *self.to.entry(*payer).or_default() += bytes);
    }
}

/// Consecutive rows of a table.
#[derive(Default)]
struct Chunk {
    moved: Moved,
    /// The sequence number of its last row, or `None` if it has none.
    last: Option<u64>,
    rows: usize,
    bytes: u64,
}

/// What is known of one table.
#[derive(Default)]
struct Sweep {
    /// By the sequence number of each chunk's last row.
    chunks: BTreeMap<u64, Moved>,
    /// Where the next round reads again.
    next: u64,
}

impl Sweep {
    /// Returns whether every row has been read at some time.
    fn advance(&mut self, read: &dyn Fn(u64) -> Result<Chunk, Error>) -> Result<bool, Error> {
        let unread = self.read_from(self.chunks.last_key_value().map_or(0, |(last, _)| last + 1), read)?;
        self.next = self.read_from(self.next, read)?;
        Ok(unread == 0)
    }

    /// Returns where to go on, which is zero after the last row.
    fn read_from(&mut self, mut from: u64, read: &dyn Fn(u64) -> Result<Chunk, Error>) -> Result<u64, Error> {
        let mut work = 0;
        while work < SUBSCRIBER_ROUND_LIMIT_BYTES {
            let Chunk { moved, last, rows, bytes } = read(from)?;
            let end = last.filter(|_| rows >= SUBSCRIBER_CHUNK_ROWS).unwrap_or(u64::MAX);
            self.chunks.extract_if(from..=end, |_, _| true).for_each(drop);
            self.chunks.extend(last.map(|last| (last, moved)));
            let Some(next) = end.checked_add(1) else { return Ok(0) };
            (from, work) = (next, work + bytes + rows as u64 * 1_024);
        }
        Ok(from)
    }
}

/// The targets that lead to another account. All groups of a round share them.
pub(crate) type Standings = OnceLock<BTreeMap<Uid, Standing>>;

/// What is known of one shard group.
#[derive(Default)]
pub(crate) struct Subscribers {
    /// Of its events under `None`, and of the dead letters of each bus.
    sweeps: BTreeMap<Option<Uid>, Sweep>,
    payers: Payers,
}

impl Subscribers {
    /// Reads some more rows, and returns the sums.
    pub(crate) fn advance(
        &mut self,
        rows: &dyn Read,
        view: &View,
        standings: &Standings,
        now: Millis,
    ) -> Result<Moved, Error> {
        if !view.has(Feature::ReceiversOwnDeliveries) || view.iam.account_count() < 2 {
            return Ok(Moved::default());
        }
        self.payers.update(rows, standings.get_or_init(|| payers::standings(view, now)))?;
        let payers = &self.payers;
        let bus_of = |lane: &Uid| view.bus_by_uid(view.lane(*lane)?.bus);
        let waiting = if payers.0.is_empty() { BTreeSet::new() } else { read::targets_with_backlog(rows)? };
        let owners = waiting.iter().filter(|lane| payers.0.contains_key(lane)).filter_map(bus_of);
        // Each table, with the accounts whose buses it has.
        let mut tables = BTreeMap::from([(None, BTreeSet::from_iter(owners.map(|bus| bus.account)))]);
        // A bus with a quota can have the dead letters of a subscriber that has left.
        let limited = view.every_bus().filter(|bus| view.quotas_of(bus.account).stored_bytes > 0);
        let buses = payers.0.keys().filter_map(bus_of).chain(limited).map(|bus| (bus.uid, bus.account));
        for (bus, account) in BTreeSet::from_iter(buses) {
            tables.extend((read::counts(rows, bus)?.held > 0).then(|| (Some(bus), BTreeSet::from([account]))));
        }
        tables.retain(|_, owners| !owners.is_empty());
        self.sweeps.retain(|table, _| tables.contains_key(table));
        let mut sum = Moved::default();
        for (table, owners) in tables {
            let sweep = self.sweeps.entry(table).or_default();
            let is_finished = sweep.advance(&|from| match table {
                None => payers.events(rows, view, from),
                Some(bus) => payers.dead_letters(rows, view, bus, from),
            })?;
            sum.unfinished.extend(owners.into_iter().filter(|_| !is_finished));
            for chunk in sweep.chunks.values() {
                for (sums, part) in
                    [(&mut sum.from, &chunk.from), (&mut sum.to, &chunk.to), (&mut sum.kept, &chunk.kept)]
                {
                    part.iter().for_each(|(account, bytes)| *sums.entry(*account).or_default() += bytes);
                }
            }
        }
        Ok(sum)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// Advances over rows of 1 MiB with these sequence numbers, and returns how many are counted.
    fn counted(sweep: &mut Sweep, stored: Range<u64>) -> u64 {
        let account = AccountId::default();
        let read = |from: u64| {
            let found = stored.clone().filter(|it| *it >= from).take(SUBSCRIBER_CHUNK_ROWS);
            let (rows, mut moved) = (found.clone().count(), Moved::default());
            moved.add(account, &BTreeSet::from([Some(account)]), rows as u64);
            Ok(Chunk { moved, last: found.last(), rows, bytes: (rows as u64) << 20 })
        };
        sweep.advance(&read).unwrap();
        sweep.chunks.values().map(|moved| moved.from.get(&account).unwrap_or(&0)).sum()
    }

    #[test]
    fn a_sweep_does_bounded_work_and_follows_a_backlog_that_grows_and_drains() {
        let mut sweep = Sweep::default();
        assert!(counted(&mut sweep, 1..1_001) < 1_000);
        for stored in [1..1_001, 1..1_500, 700..1_500, 1_490..1_500, 0..0] {
            let last = (0..200).map(|_| counted(&mut sweep, stored.clone())).last().unwrap();
            assert_eq!(last, stored.end - stored.start);
        }
    }
}
