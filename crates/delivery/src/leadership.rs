//! Tracks which groups this node leads, and wakes dispatchers and queue consumers when entries are applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_ports::backlogs::{Backlogs, GroupBacklog};
use bascule_ports::shard_observer::{AppliedEntries, ShardObserver};
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::shard::reply::Effect;

use crate::first_due::FirstDue;
use crate::last_attempts::AttemptTracker;
use crate::new_heads::NewHeads;
use crate::recent_events::RecentEvents;
use crate::row_counts::{CountedTables, RowCounts};

/// Changes that a dispatcher has not processed yet.
#[derive(Debug, Default)]
pub(crate) struct AppliedChanges {
    /// The last sequence that was appended.
    pub(crate) last: Sequence,
    /// Targets that have new references.
    pub(crate) references: BTreeSet<Uid>,
    pub(crate) events: RecentEvents,
    pub(crate) heads: NewHeads,
}

/// Tells a group's dispatcher and the receivers of its queues of applied changes.
#[derive(Debug, Default)]
pub(crate) struct ApplySignal {
    changes: Mutex<AppliedChanges>,
    wake: Notify,
    pub(crate) first_due: FirstDue,
}

impl ApplySignal {
    /// Takes the changes since the last call. The last sequence number is not reset.
    pub(crate) fn take(&self) -> AppliedChanges {
        let mut changes = self.changes.lock();
        let emptied = AppliedChanges { last: changes.last, ..AppliedChanges::default() };
        std::mem::replace(&mut changes, emptied)
    }

    /// Waits for the next change.
    pub(crate) async fn changed(&self) {
        self.wake.notified().await;
    }
}

/// This node's leadership of one group.
#[derive(Debug, Clone)]
pub(crate) struct GroupLeadership {
    pub(crate) term: u64,
    pub(crate) signal: Arc<ApplySignal>,
    /// The targets whose circuit breaker is open. The dispatcher writes it, and queries read it.
    pub(crate) open_breakers: Arc<Mutex<BTreeSet<Uid>>>,
    /// The latest sample of the backlog in this term.
    backlog: Arc<Mutex<Option<GroupBacklog>>>,
}

/// The groups that this node leads. Create it before starting the groups, which update it. Updates never block.
#[derive(Default)]
pub struct Leadership {
    leadership: watch::Sender<BTreeMap<GroupId, GroupLeadership>>,
    /// Notifiers for queues that have waiters. An entry is removed with its last waiter.
    queues: Mutex<BTreeMap<Uid, Arc<Notify>>>,
    /// Written by attempts and read by queries to the leader.
    pub(crate) attempts: Arc<AttemptTracker>,
    /// The remembered counts of large backlogs.
    pub(crate) counts: Arc<RowCounts>,
}

impl Leadership {
    /// Creates an instance with no groups.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    /// Returns the tables that the groups must commit to. Otherwise, the counts of large backlogs miss their changes.
    #[must_use]
    pub fn observe_commits(&self, below: Arc<dyn Tables>) -> Arc<dyn Tables> {
        Arc::new(CountedTables { below, counts: Arc::clone(&self.counts) })
    }

    /// Subscribes to the set of groups that this node leads.
    pub(crate) fn watch(&self) -> watch::Receiver<BTreeMap<GroupId, GroupLeadership>> {
        self.leadership.subscribe()
    }

    /// Returns the groups that this node leads, sorted by id.
    pub(crate) fn led(&self) -> Vec<GroupId> {
        self.leadership.borrow().keys().copied().collect()
    }

    /// Returns the signal of the current term, if this node leads the group.
    pub(crate) fn signal(&self, group: GroupId) -> Option<Arc<ApplySignal>> {
        self.leadership.borrow().get(&group).map(|lead| Arc::clone(&lead.signal))
    }

    /// Returns the term if this node leads the group.
    pub(crate) fn term(&self, group: GroupId) -> Option<u64> {
        self.leadership.borrow().get(&group).map(|lead| lead.term)
    }

    /// Whether the target's circuit breaker is open in a group that this node leads.
    pub(crate) fn is_breaker_open(&self, group: GroupId, target: Uid) -> bool {
        self.leadership.borrow().get(&group).is_some_and(|lead| lead.open_breakers.lock().contains(&target))
    }

    /// Replaces a group's sample, unless the term has ended.
    pub(crate) fn set_backlog(&self, group: GroupId, term: u64, backlog: Option<GroupBacklog>) {
        if let Some(lead) = self.leadership.borrow().get(&group).filter(|lead| lead.term == term) {
            *lead.backlog.lock() = backlog;
        }
    }

    /// Returns a waiter that is notified when a message in the queue becomes visible or is scheduled to.
    pub(crate) fn queue(&self, queue: Uid) -> QueueWaiter<'_> {
        let notify = Arc::clone(self.queues.lock().entry(queue).or_default());
        QueueWaiter { leadership: self, queue, notify }
    }
}

impl Backlogs for Leadership {
    fn sampled(&self) -> Vec<GroupBacklog> {
        self.leadership.borrow().values().filter_map(|lead| lead.backlog.lock().clone()).collect()
    }
}

/// A consumer waiting on a queue. Dropping the last one removes the queue's entry.
pub(crate) struct QueueWaiter<'a> {
    leadership: &'a Leadership,
    queue: Uid,
    pub(crate) notify: Arc<Notify>,
}

impl Drop for QueueWaiter<'_> {
    fn drop(&mut self) {
        let mut queues = self.leadership.queues.lock();
        // The two references are this waiter's and the map's.
        if Arc::strong_count(&self.notify) <= 2 {
            queues.remove(&self.queue);
        }
    }
}

impl ShardObserver for Leadership {
    fn leading(&self, group: GroupId, term: u64) {
        self.leadership.send_modify(|leadership| {
            let (signal, open_breakers, backlog) = Default::default();
            leadership.insert(group, GroupLeadership { term, signal, open_breakers, backlog });
        });
    }

    fn stopped(&self, group: GroupId) {
        self.leadership.send_modify(|leadership| {
            leadership.remove(&group);
        });
    }

    fn applied(&self, group: GroupId, _: u64, entries: AppliedEntries) {
        // Only the leader acts on effects. A new leader reads the rows when it starts.
        let Some(signal) = self.signal(group) else { return };
        let mut heard = false;
        let mut changes = signal.changes.lock();
        for effect in &entries.effects {
            match *effect {
                Effect::Appended { last, .. } => {
                    changes.last = changes.last.max(last);
                    heard = true;
                }
                Effect::RefsAdded { target } => {
                    changes.references.insert(target);
                    heard = true;
                }
                Effect::MessagesVisible { queue, at_ms } => {
                    signal.first_due.added(queue, at_ms);
                    if let Some(waiting) = self.queues.lock().get(&queue) {
                        waiting.notify_waiters();
                    }
                }
                Effect::Head { target, sequence, news } => {
                    changes.heads.add(target, sequence, news);
                    heard = true;
                }
                Effect::LaneChanged { .. } => {}
            }
        }
        if heard {
            changes.events.applied(entries);
            drop(changes);
            signal.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(effects: Vec<Effect>) -> AppliedEntries {
        AppliedEntries { effects, ..AppliedEntries::default() }
    }

    #[tokio::test]
    async fn leader_is_notified_of_applied_effects() {
        let leadership = Leadership::new();
        let group = GroupId(1);
        let appended = |last| Effect::Appended { first: Sequence(1), last: Sequence(last) };
        leadership.applied(group, 1, entries(vec![appended(3)]));
        leadership.leading(group, 7);
        let lead = leadership.watch().borrow().get(&group).cloned().unwrap();
        assert_eq!(
            (lead.term, lead.signal.take().last),
            (7, Sequence(0)),
            "what came before the lead is read from rows"
        );
        leadership.applied(group, 2, entries(vec![appended(9), Effect::RefsAdded { target: Uid(5) }]));
        lead.signal.changed().await;
        let changes = lead.signal.take();
        assert_eq!((changes.last, changes.references.len()), (Sequence(9), 1));
        assert!(lead.signal.take().references.is_empty());
        leadership.stopped(group);
        assert!(leadership.led().is_empty());
    }

    #[tokio::test]
    async fn queue_entry_is_removed_with_its_last_waiter() {
        let leadership = Leadership::new();
        leadership.leading(GroupId(1), 1);
        let (first, second) = (leadership.queue(Uid(3)), leadership.queue(Uid(3)));
        {
            let notify = first.notify.notified();
            tokio::pin!(notify);
            notify.as_mut().enable();
            leadership.applied(GroupId(1), 1, entries(vec![Effect::MessagesVisible { queue: Uid(3), at_ms: 5 }]));
            notify.await;
        }
        drop(second);
        assert_eq!(leadership.queues.lock().len(), 1);
        drop(first);
        assert!(leadership.queues.lock().is_empty());
    }
}
