//! Enforces the limits on what an account stores and how fast it puts.
//!
//! In: the quotas in the view, the cluster's usage as it was last measured, and what this node has accepted since.
//! Out: a refusal that names the quota.
//! Never: waits for another node, or reveals usage in a refusal, which another account may read.

mod rate;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use bascule_model::name::AccountId;
use bascule_model::size;
use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::ArchiveStamp;
use bascule_view::View;

use rate::Rate;

/// The attribute of a dead letter in a bus's table that names the other account which had put its target. Such a letter
/// never counts against the quota of the bus's account.
pub const GUEST_ATTRIBUTE: &str = "PUT_BY";
/// Work within an account goes on until it stores this many times its limit.
const OWN_WORK_FACTOR: u64 = 2;

/// A limit that was reached.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    /// The account's quota, with its value.
    #[error(
        "account {} has reached its quota `StoredBytes` of {}; it must consume or delete events, or get a higher quota",
        .0, size::format(*.1)
    )]
    StoredBytes(AccountId, u64),
    /// The account's share of a disk that is running low.
    #[error(
        "disk space is low, and account {0} has used up its share (`DiskShare`); it must consume or delete events, or \
         the cluster needs larger disks"
    )]
    DiskShare(AccountId),
    /// An archive's limit, with its name and the value.
    #[error(
        "archive `{}` has reached its limit `MaxBytes` of {}; raise the limit, shorten the retention, or let it drop its \
         oldest events",
        .0, size::format(*.1)
    )]
    ArchiveBytes(String, u64),
    /// The account's share of the tokens.
    #[error(
        "the account has used up its share of the ids kept for deduplication (`DeduplicationIds`); keep them for less \
         time, or ask an operator to raise `limits.deduplication_ids`"
    )]
    DeduplicationIds,
    /// The account's quota, with its value and the time until the put fits.
    #[error("account {0} has reached its quota `EventsPerSecond` of {1}; slow down, or get a higher quota")]
    EventsPerSecond(AccountId, u32, Duration),
}

impl Exceeded {
    /// The quota's name.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::StoredBytes(..) => "StoredBytes",
            Self::DiskShare(_) => "DiskShare",
            Self::ArchiveBytes(..) => "MaxBytes",
            Self::DeduplicationIds => "DeduplicationIds",
            Self::EventsPerSecond(..) => "EventsPerSecond",
        }
    }
}

/// Where a delivery stores its event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Store {
    /// On another bus.
    Buses,
    /// In a queue.
    Queues,
}

/// What one account uses in the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccountUsage {
    /// The bytes of its buses, queues, archives, log groups and tokens, in this order.
    pub bytes: [u64; 5],
    /// The part of its buses' bytes that is kept only for other accounts.
    pub for_others: u64,
    /// The bytes that other accounts' buses keep for it.
    pub elsewhere: u64,
    /// The bytes of its schedules and schemas.
    pub definitions: u64,
    /// What it may store while disk space is low.
    pub disk_share: Option<u64>,
    /// The events that it offered to all nodes in the last second.
    pub events_per_second: u64,
    /// The same for each other node.
    pub rates_elsewhere: Vec<u32>,
}

impl AccountUsage {
    /// All events that it stores. They count against its share of the disk.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }

    /// What counts against its quota.
    #[must_use]
    pub fn counted_bytes(&self) -> u64 {
        self.stored_bytes().saturating_sub(self.for_others) + self.elsewhere + self.definitions
    }
}

/// The size of an archive that has a limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchiveUsage {
    /// Its size.
    pub bytes: u64,
    /// The limit for which `first_minute` was chosen.
    pub max_bytes: u64,
    /// If it drops its oldest events, the minutes before this one do not fit.
    pub first_minute: u64,
}

/// One measurement of the whole cluster.
#[derive(Debug, Default)]
pub struct Usage {
    /// By account.
    pub accounts: BTreeMap<AccountId, AccountUsage>,
    /// By archive.
    pub archives: BTreeMap<Uid, ArchiveUsage>,
    /// The shard groups that did not answer, or are still being counted.
    pub incomplete_groups: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Account(AccountId),
    Archive(Uid),
}

/// What would add to an account's bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Put,
    Run,
    FromOtherAccount,
    Own,
}

#[derive(Default)]
struct State {
    usage: Arc<Usage>,
    /// The number of measurements that have begun.
    begun: u64,
    /// The bytes that this node has accepted since the latest measurement began.
    added: BTreeMap<Owner, u64>,
    /// The bytes accepted before the running measurement began.
    added_earlier: BTreeMap<Owner, u64>,
    rates: BTreeMap<AccountId, Rate>,
    /// The least that the buses of an account have held since it went far above its limit.
    least_bus_bytes: BTreeMap<AccountId, u64>,
}

impl State {
    fn added(&self, owner: Owner) -> u64 {
        self.added.get(&owner).into_iter().chain(self.added_earlier.get(&owner)).sum()
    }

    /// Returns whether the account has a limit.
    fn check_account(&self, view: &View, account: AccountId, work: Work) -> Result<bool, Exceeded> {
        let factor = if work == Work::Own { OWN_WORK_FACTOR } else { 1 };
        let (quota, usage) = (view.quotas_of(account).stored_bytes, self.usage.accounts.get(&account));
        let added = self.added(Owner::Account(account));
        let stored = usage.map_or(0, AccountUsage::stored_bytes) + added;
        // Only deliveries reduce what waits elsewhere, so that amount must not stop them.
        // Likewise, a schedule that deletes itself must run first.
        let counted = added
            + usage.map_or(0, |usage| {
                usage.counted_bytes()
                    - match work {
                        Work::Put => 0,
                        Work::Run => usage.definitions,
                        Work::FromOtherAccount | Work::Own => usage.elsewhere + usage.definitions,
                    }
            });
        match usage.and_then(|usage| usage.disk_share) {
            _ if quota > 0 && counted / factor >= quota => Err(Exceeded::StoredBytes(account, quota)),
            Some(share) if stored / factor >= share => Err(Exceeded::DiskShare(account)),
            share => Ok(quota > 0 || share.is_some()),
        }
    }

    /// Only deliveries reduce what an account's buses hold, so that amount must not stop them. However full the account
    /// is, its queues may fill up to its limit, and its buses may grow by that much.
    fn check_own_delivery(&mut self, view: &View, account: AccountId, to: Store) -> Result<(), Exceeded> {
        let Err(exceeded) = self.check_account(view, account, Work::Own) else {
            self.least_bus_bytes.remove(&account);
            return Ok(());
        };
        let usage = self.usage.accounts.get(&account);
        let [buses, queues, ..] = usage.map(|usage| usage.bytes).unwrap_or_default();
        let quota = Some(view.quotas_of(account).stored_bytes).filter(|quota| *quota > 0);
        let limit = quota.into_iter().chain(usage.and_then(|usage| usage.disk_share)).min().unwrap_or_default();
        let used = match to {
            Store::Queues => queues,
            Store::Buses => {
                let least = self.least_bus_bytes.entry(account).or_insert(buses);
                *least = buses.min(*least);
                buses - *least
            }
        };
        if used < limit { Ok(()) } else { Err(exceeded) }
    }

    /// Returns whether the archive has a limit at which it refuses events.
    fn check_archive(&self, view: &View, uid: Uid) -> Result<bool, Exceeded> {
        let limit = view.archive(uid).and_then(|archive| archive.limit);
        let Some(limit) = limit.filter(|limit| !limit.drop_oldest) else { return Ok(false) };
        if self.usage.archives.get(&uid).map_or(0, |it| it.bytes) + self.added(Owner::Archive(uid)) < limit.max_bytes {
            return Ok(true);
        }
        let name = view.archive_resource(uid).map(|archive| archive.name.clone()).unwrap_or_default();
        Err(Exceeded::ArchiveBytes(name, limit.max_bytes))
    }

    fn store(
        &mut self,
        view: &View,
        work: Work,
        account: Option<(AccountId, u64)>,
        archives: Option<&ArchiveStamp>,
    ) -> Result<(), Exceeded> {
        let mut limited = Vec::new();
        if let Some((account, bytes)) = account {
            limited.extend(self.check_account(view, account, work)?.then_some((Owner::Account(account), bytes)));
        }
        for (uid, bytes) in archives.iter().flat_map(|it| it.uids.iter().map(|uid| (Uid(*uid), it.bytes.into()))) {
            limited.extend(self.check_archive(view, uid)?.then_some((Owner::Archive(uid), bytes)));
        }
        for (owner, bytes) in limited {
            *self.added.entry(owner).or_default() += bytes;
        }
        Ok(())
    }
}

/// The quotas of one node.
pub struct QuotaGate {
    state: Mutex<State>,
    /// The number of measurements that have ended.
    ended: watch::Sender<u64>,
    wanted: Notify,
    refusals: Counter<u64>,
}

impl QuotaGate {
    pub(crate) fn new(meter: &Meter) -> Self {
        let refusals = meter.u64_counter("bascule.quota.refusals");
        let refusals = refusals
            .with_description(
                "Events and calls that a quota or share refused, by `quota`: `StoredBytes`, `DiskShare`, `MaxBytes`, \
             `DeduplicationIds` or `EventsPerSecond`.",
            )
            .build();
        for name in ["StoredBytes", "DiskShare", "MaxBytes", "DeduplicationIds", "EventsPerSecond"] {
            refusals.add(0, &[KeyValue::new("quota", name)]);
        }
        Self { state: Mutex::default(), ended: watch::Sender::default(), wanted: Notify::new(), refusals }
    }

    pub(crate) fn counted(&self, exceeded: Exceeded) -> Exceeded {
        self.refusals.add(1, &[KeyValue::new("quota", exceeded.name())]);
        exceeded
    }

    /// Counts new bytes for an account and for archives, unless one of them is full.
    pub(crate) fn store(
        &self,
        view: &View,
        account: Option<(AccountId, u64)>,
        archives: Option<&ArchiveStamp>,
    ) -> Result<(), Exceeded> {
        let stored = self.state.lock().store(view, Work::Put, account, archives);
        stored.map_err(|exceeded| self.counted(exceeded))
    }

    /// Like [`Self::store`], for the run of a schedule.
    pub(crate) fn store_run(&self, view: &View, account: Option<(AccountId, u64)>) -> Result<(), Exceeded> {
        let stored = self.state.lock().store(view, Work::Run, account, None);
        stored.map_err(|exceeded| self.counted(exceeded))
    }

    /// Checks that an account has room for what it causes without a put: replays, logs and scheduled rules.
    ///
    /// # Errors
    /// Fails with the limit that it has reached.
    pub fn check_own_work(&self, view: &View, account: AccountId) -> Result<(), Exceeded> {
        self.state.lock().check_account(view, account, Work::Own).map(drop)
    }

    /// Checks that an account has room for a schedule or a schema that takes `bytes` more, and counts them.
    ///
    /// # Errors
    /// Fails if it has reached its quota. A low disk does not keep it from changing its settings.
    pub fn store_definition(&self, view: &View, account: AccountId, bytes: u64) -> Result<(), Exceeded> {
        let stored = self.state.lock().store(view, Work::Put, Some((account, bytes)), None);
        match stored {
            Err(exceeded @ Exceeded::StoredBytes(..)) => Err(self.counted(exceeded)),
            _ => Ok(()),
        }
    }

    /// Checks a delivery from a bus to a bus or queue of `account`.
    ///
    /// # Errors
    /// Fails with the limit that the account has reached.
    pub fn check_delivery(&self, view: &View, from_bus: Uid, account: AccountId, to: Store) -> Result<(), Exceeded> {
        let is_own = view.bus_by_uid(from_bus).is_some_and(|bus| bus.account == account);
        let mut state = self.state.lock();
        if is_own {
            state.check_own_delivery(view, account, to)
        } else {
            state.check_account(view, account, Work::FromOtherAccount).map(drop)
        }
    }

    /// Counts events against the rate of the account that sends them.
    ///
    /// # Errors
    /// Fails if they exceed this node's part of it.
    pub fn put(&self, view: &View, account: AccountId, events: u32, now: BootMillis) -> Result<(), Exceeded> {
        let quota = view.quotas_of(account).events_per_second;
        let State { usage, rates, .. } = &mut *self.state.lock();
        let elsewhere = usage.accounts.get(&account).map_or(&[][..], |usage| &usage.rates_elsewhere);
        let taken = rates.entry(account).or_default().take(quota, elsewhere, events, now);
        taken.map_err(|wait| self.counted(Exceeded::EventsPerSecond(account, quota, wait)))
    }

    /// Returns the events that each account offered to this node in the last second, by account number.
    #[must_use]
    pub fn offered(&self, now: BootMillis) -> BTreeMap<u64, u32> {
        let state = self.state.lock();
        state.rates.iter().map(|(account, rate)| (account.number(), rate.offered(now))).filter(|it| it.1 > 0).collect()
    }

    /// The latest measurement.
    #[must_use]
    pub fn usage(&self) -> Arc<Usage> {
        Arc::clone(&self.state.lock().usage)
    }

    /// Waits for a measurement that begins after this call.
    pub async fn fresh_usage(&self) -> Arc<Usage> {
        let begun = self.state.lock().begun;
        self.wanted.notify_one();
        let _ = self.ended.subscribe().wait_for(|ended| *ended > begun).await;
        self.usage()
    }

    /// Returns when [`Self::fresh_usage`] was called.
    pub async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Runs a measurement, and enforces its result from then on. Only one may run at a time.
    pub async fn measure(&self, measurement: impl Future<Output = Usage>) {
        {
            let state = &mut *self.state.lock();
            state.added_earlier = std::mem::take(&mut state.added);
            state.begun += 1;
        }
        let usage = Arc::new(measurement.await);
        let mut state = self.state.lock();
        (state.usage, state.added_earlier) = (usage, BTreeMap::new());
        self.ended.send_replace(state.begun);
    }
}
