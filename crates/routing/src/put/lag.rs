//! Tells whether the work that follows a put keeps up, so that a node can use more groups, or else slow its producers down
//! before it stalls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bascule_model::uid::GroupId;
use bascule_statemachine::ports::propose::LedGroup;
use parking_lot::Mutex;

use super::EventPublisher;

/// Puts take turns among as many groups as keep each dispatcher at most this busy.
const BUSY_LIMIT_PERCENT: usize = 50;
/// One dispatcher keeps up with the puts that this many threads can take. More groups would only make batches smaller.
const THREADS_PER_DISPATCHER: usize = 4;

/// The part of a node that is slower than its puts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lag {
    /// Writing rows to the table database, usually because compaction is behind.
    Storage,
    /// Starting deliveries. A slow target does not cause this, because its lane is detached.
    Delivery,
}

/// How much one group's dispatcher has to do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DispatcherLoad {
    /// The share of the last second in which it worked.
    pub busy_percent: usize,
    /// Whether many events have waited for it for some time.
    pub is_behind: bool,
}

/// The loads of a node's dispatchers. Every put reads them, so the conclusions are kept outside the lock.
#[derive(Debug, Default)]
pub struct DispatcherLoads {
    by_group: Mutex<BTreeMap<GroupId, DispatcherLoad>>,
    most_groups: usize,
    wanted_groups: AtomicUsize,
    is_any_behind: AtomicBool,
    turn: AtomicUsize,
}

impl DispatcherLoads {
    pub(super) fn new(threads: usize) -> Self {
        Self { most_groups: threads.div_ceil(THREADS_PER_DISPATCHER), ..Self::default() }
    }

    /// Records the load of a group's dispatcher, or that it has stopped.
    pub fn report(&self, group: GroupId, load: Option<DispatcherLoad>) {
        let mut all = self.by_group.lock();
        all.remove(&group);
        all.extend(load.map(|load| (group, load)));
        let busy_percent: usize = all.values().map(|load| load.busy_percent).sum();
        self.wanted_groups.store(busy_percent.div_ceil(BUSY_LIMIT_PERCENT).min(self.most_groups), Ordering::Relaxed);
        self.is_any_behind.store(all.values().any(|load| load.is_behind), Ordering::Relaxed);
    }

    /// Returns the last report of each dispatcher.
    #[must_use]
    pub fn all(&self) -> BTreeMap<GroupId, DispatcherLoad> {
        self.by_group.lock().clone()
    }

    /// Puts the group first that should get the next put. At low load the order stays, so that one group gets all.
    pub(super) fn prefer_idle(&self, led: &mut [LedGroup]) {
        let count = self.wanted_groups.load(Ordering::Relaxed).min(led.len());
        if count > 1 {
            led[..count].rotate_left(self.turn.fetch_add(1, Ordering::Relaxed) % count);
        }
        if self.most_groups > 1 && self.is_any_behind.load(Ordering::Relaxed) {
            let all = self.by_group.lock();
            led.sort_by_key(|led| all.get(&led.group).is_some_and(|load| load.is_behind));
        }
    }
}

impl EventPublisher {
    /// Returns what is behind on this node, if anything.
    #[must_use]
    pub fn lag(&self) -> Option<Lag> {
        if self.propose.is_storage_behind() {
            return Some(Lag::Storage);
        }
        self.dispatchers.is_any_behind.load(Ordering::Relaxed).then_some(Lag::Delivery)
    }

    /// Returns where this node's dispatchers report their loads.
    #[must_use]
    pub const fn dispatchers(&self) -> &Arc<DispatcherLoads> {
        &self.dispatchers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn puts_spread_only_over_as_many_groups_as_the_dispatchers_need() {
        for (threads, reported, expected) in [
            (16, &[(50, false)][..], [1, 1, 1, 1]),
            (16, &[(90, false)], [1, 2, 1, 2]),
            (16, &[(60, false), (60, false)], [1, 2, 3, 1]),
            (16, &[(100, true), (40, false)], [2, 2, 3, 2]),
            (8, &[(100, false), (100, false)], [1, 2, 1, 2]),
            (4, &[(100, true)], [1, 1, 1, 1]),
        ] {
            let loads = DispatcherLoads::new(threads);
            for (id, &(busy_percent, is_behind)) in (1..).zip(reported) {
                loads.report(GroupId(id), Some(DispatcherLoad { busy_percent, is_behind }));
            }
            let first = || {
                let mut led =
                    [1, 2, 3].map(|id| LedGroup { group: GroupId(id), term: 1, waiting_bytes: 0, limit_bytes: 1 });
                loads.prefer_idle(&mut led);
                led[0].group.0
            };
            assert_eq!([(); 4].map(|()| first()), expected, "{threads} {reported:?}");
            (1..=3).for_each(|id| loads.report(GroupId(id), None));
            assert_eq!([(); 2].map(|()| first()), [1, 1]);
        }
    }
}
