//! Tracks which groups this node leads, and wakes dispatchers and queue consumers when entries are applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_statemachine::ports::follow::Follow;
use bascule_statemachine::shard::reply::Effect;

use crate::last_attempts::AttemptTracker;

/// Changes that a dispatcher has not processed yet. Bounded by the number of targets.
#[derive(Debug, Default)]
pub(crate) struct News {
    /// The last sequence that was appended.
    pub(crate) last: Sequence,
    /// Targets that have new references.
    pub(crate) references: BTreeSet<Uid>,
}

/// Notifies a group's dispatcher of applied changes.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    news: Mutex<News>,
    wake: Notify,
}

impl Signal {
    /// Takes the changes since the last call. The last sequence number is not reset.
    pub(crate) fn take(&self) -> News {
        let mut news = self.news.lock();
        News { last: news.last, references: std::mem::take(&mut news.references) }
    }

    /// Waits for the next change.
    pub(crate) async fn heard(&self) {
        self.wake.notified().await;
    }
}

/// This node's leadership of one group.
#[derive(Debug, Clone)]
pub(crate) struct Lead {
    pub(crate) term: u64,
    pub(crate) signal: Arc<Signal>,
}

/// The groups that this node leads. Create it before starting the groups, which update it. Updates never block.
#[derive(Default)]
pub struct Leads {
    leads: watch::Sender<BTreeMap<GroupId, Lead>>,
    /// Notifiers for queues that have waiters. An entry is removed with its last waiter.
    queues: Mutex<BTreeMap<Uid, Arc<Notify>>>,
    /// Written by attempts and read by queries to the leader.
    pub(crate) attempts: Arc<AttemptTracker>,
}

impl Leads {
    /// Creates an instance with no groups.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    /// Subscribes to the set of groups that this node leads.
    pub(crate) fn watch(&self) -> watch::Receiver<BTreeMap<GroupId, Lead>> {
        self.leads.subscribe()
    }

    /// Returns the groups that this node leads, sorted by id.
    pub(crate) fn led(&self) -> Vec<GroupId> {
        self.leads.borrow().keys().copied().collect()
    }

    /// Returns the term if this node leads the group.
    pub(crate) fn term(&self, group: GroupId) -> Option<u64> {
        self.leads.borrow().get(&group).map(|lead| lead.term)
    }

    /// Returns a waiter that is notified when a message in the queue becomes visible or is scheduled to.
    pub(crate) fn queue(&self, queue: Uid) -> Waiter<'_> {
        let told = Arc::clone(self.queues.lock().entry(queue).or_default());
        Waiter { leads: self, queue, told }
    }
}

/// A consumer waiting on a queue. Dropping the last one removes the queue's entry.
pub(crate) struct Waiter<'a> {
    leads: &'a Leads,
    queue: Uid,
    pub(crate) told: Arc<Notify>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut queues = self.leads.queues.lock();
        // The two references are this waiter's and the map's.
        if Arc::strong_count(&self.told) <= 2 {
            queues.remove(&self.queue);
        }
    }
}

impl Follow for Leads {
    fn leading(&self, group: GroupId, term: u64) {
        self.leads.send_modify(|leads| {
            leads.insert(group, Lead { term, signal: Arc::default() });
        });
    }

    fn stopped(&self, group: GroupId) {
        self.leads.send_modify(|leads| {
            leads.remove(&group);
        });
    }

    fn applied(&self, group: GroupId, _: u64, effects: Vec<Effect>) {
        let signal = self.leads.borrow().get(&group).map(|lead| Arc::clone(&lead.signal));
        // Only the leader acts on effects. A new leader reads the rows when it starts.
        let Some(signal) = signal else { return };
        let mut heard = false;
        for effect in effects {
            match effect {
                Effect::Appended { last, .. } => {
                    let mut news = signal.news.lock();
                    news.last = news.last.max(last);
                    heard = true;
                }
                Effect::RefsAdded { target } => {
                    signal.news.lock().references.insert(target);
                    heard = true;
                }
                Effect::MessagesVisible { queue, .. } => {
                    if let Some(waiting) = self.queues.lock().get(&queue) {
                        waiting.notify_waiters();
                    }
                }
                Effect::LaneChanged { .. } | Effect::Ended { .. } => {}
            }
        }
        if heard {
            signal.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_follower_hears_what_its_group_applied() {
        let leads = Leads::new();
        let group = GroupId(1);
        let appended = |last| Effect::Appended { first: Sequence(1), last: Sequence(last) };
        leads.applied(group, 1, vec![appended(3)]);
        leads.leading(group, 7);
        let lead = leads.watch().borrow().get(&group).cloned().unwrap();
        assert_eq!(
            (lead.term, lead.signal.take().last),
            (7, Sequence(0)),
            "what came before the lead is read from rows"
        );
        leads.applied(group, 2, vec![appended(9), Effect::RefsAdded { target: Uid(5) }]);
        lead.signal.heard().await;
        let news = lead.signal.take();
        assert_eq!((news.last, news.references.len()), (Sequence(9), 1));
        assert!(lead.signal.take().references.is_empty());
        leads.stopped(group);
        assert!(leads.led().is_empty());
    }

    #[tokio::test]
    async fn a_queue_is_forgotten_with_its_last_waiter() {
        let leads = Leads::new();
        leads.leading(GroupId(1), 1);
        let (first, second) = (leads.queue(Uid(3)), leads.queue(Uid(3)));
        {
            let told = first.told.notified();
            tokio::pin!(told);
            told.as_mut().enable();
            leads.applied(GroupId(1), 1, vec![Effect::MessagesVisible { queue: Uid(3), at_ms: 5 }]);
            told.await;
        }
        drop(second);
        assert_eq!(leads.queues.lock().len(), 1);
        drop(first);
        assert!(leads.queues.lock().is_empty());
    }
}
