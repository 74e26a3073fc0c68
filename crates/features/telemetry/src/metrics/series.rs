//! What a series is about, and which ones a node has room for.

use std::collections::BTreeMap;

use bascule_ingress::ports::metrics::{Level, Metric};
use bascule_model::name::AccountId;
use bascule_model::shares;
use bascule_model::uid::Uid;
use bascule_view::View;

use super::limits::{LATENCY_BUCKETS_MS, series_limits};
use super::rows::{Row, Slot, Tally};

/// The key of the row for what concerns the whole node. It is higher than any subject's.
pub(super) const NODE_KEY: u64 = u64::MAX;

/// An account, bus, rule or queue. A resource that is created again under the same name is a new subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    pub(super) level: Level,
    pub(super) account: AccountId,
    /// The uid of the resource, or the account's number.
    pub(super) id: u64,
}

impl Subject {
    pub(super) const fn account(account: AccountId) -> Self {
        Self { level: Level::Account, account, id: account.number() }
    }

    pub(super) const fn bus(account: AccountId, bus: Uid) -> Self {
        Self { level: Level::Bus, account, id: bus.0 }
    }

    pub(super) const fn rule(account: AccountId, rule: Uid) -> Self {
        Self { level: Level::Rule, account, id: rule.0 }
    }

    pub(super) const fn queue(account: AccountId, queue: Uid) -> Self {
        Self { level: Level::Queue, account, id: queue.0 }
    }

    /// Its key in frames. The two bits that are lost are the highest of a uid's incarnation.
    pub(super) const fn key(self) -> u64 {
        (self.id << 2) | self.level as u64
    }

    /// Returns the level and the id in a key.
    pub(super) const fn split_key(key: u64) -> (Level, u64) {
        (Level::ALL[(key & 3) as usize], key >> 2)
    }

    /// Returns the account of the subject with this key, if that still exists.
    pub(super) fn account_of(key: u64, view: &View) -> Option<AccountId> {
        let (level, id) = Self::split_key(key);
        match level {
            Level::Account => AccountId::from_number(id),
            Level::Bus => view.bus_by_uid(Uid(id)).map(|bus| bus.account),
            Level::Rule => view.rule(Uid(id)).map(|rule| rule.account),
            Level::Queue => view.queue_by_uid(Uid(id)).map(|queue| queue.account),
        }
    }

    pub(super) fn exists(self, view: &View) -> bool {
        match self.level {
            Level::Account => true,
            Level::Bus => view.bus_by_uid(Uid(self.id)).is_some(),
            Level::Rule => view.rule(Uid(self.id)).is_some(),
            Level::Queue => view.queue_by_uid(Uid(self.id)).is_some(),
        }
    }

    /// Whether everything that happened to it in a period was counted. `has` tells whether the row with a key has a
    /// slot, or that there is no such row. Without a row it was quiet, unless something of its level found no room.
    pub(super) fn is_complete(self, has: &dyn Fn(u64, Slot) -> Option<bool>) -> bool {
        if let Some(is_incomplete) = has(self.key(), Slot::INCOMPLETE) {
            return !is_incomplete;
        }
        let (account, missed) = (Self::account(self.account), Slot::missed(self.level));
        match self.level {
            Level::Account => has(NODE_KEY, missed) != Some(true),
            Level::Bus | Level::Rule | Level::Queue => {
                account.is_complete(has) && has(account.key(), missed) != Some(true)
            }
        }
    }
}

/// Counts the series per level, on the node and in each account.
#[derive(Debug, Clone, Default)]
pub(super) struct Places {
    /// The number of accounts in the cluster.
    pub(super) accounts: usize,
    on_node: [usize; Level::ALL.len()],
    in_account: BTreeMap<(AccountId, Level), usize>,
}

impl Places {
    /// Takes a place for a new series, if there is room. An account gets its reserved part even beyond the node's limit.
    pub(super) fn take(&mut self, Subject { level, account, .. }: Subject) -> bool {
        let ((node_limit, account_limit), used) = (series_limits(level), self.used(level));
        let held = self.in_account.get(&(account, level)).copied().unwrap_or_default();
        let is_reserved = self.accounts > 1 && (held as u64) < shares::reserved(node_limit as u64, self.accounts);
        let has_room = held < account_limit && used < node_limit + if is_reserved { node_limit / 2 } else { 0 };
        if has_room {
            self.in_account.insert((account, level), held + 1);
            self.on_node[level as usize] += 1;
        }
        has_room
    }

    pub(super) fn release(&mut self, Subject { level, account, .. }: Subject) {
        self.in_account.entry((account, level)).and_modify(|held| *held -= 1);
        self.on_node[level as usize] -= 1;
    }

    pub(super) const fn used(&self, level: Level) -> usize {
        self.on_node[level as usize]
    }
}

/// Everything since the process started, for Prometheus.
#[derive(Debug, Clone, Default)]
pub(super) struct Totals {
    pub(super) row: Row,
    /// The successful deliveries in each bucket of latency alone.
    pub(super) buckets: [u64; LATENCY_BUCKETS_MS.len()],
}

impl Totals {
    pub(super) fn add(&mut self, tallies: &[(Slot, Tally)]) {
        self.row.add(tallies);
        for (_, tally) in
            tallies.iter().filter(|(slot, _)| *slot == Slot::of(Metric::IngestionToInvocationSuccessLatency))
        {
            if let Some(bucket) = self.buckets.get_mut(LATENCY_BUCKETS_MS.partition_point(|bound| *bound < tally.max)) {
                *bucket += tally.count;
            }
        }
    }
}
