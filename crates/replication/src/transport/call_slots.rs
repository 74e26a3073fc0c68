//! Limits the concurrent calls to one peer by kind, so that clients cannot use up what elections and leases need.

use std::time::Duration;

use futures_util::future::Either;
use tokio::sync::{Semaphore, SemaphorePermit};

use bascule_model::name::AccountId;
use bascule_slots::{FairSlots, Slot};

use crate::limits::SLOT_WAIT_LIMIT_MS;
use crate::transport::limits::{CONNECTION_LIMIT_STREAMS, LINK_LIMIT_CALLS, LINK_LIMIT_QUERIES};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    /// Votes, heartbeats and all else whose number does not depend on clients.
    Cluster,
    Proposal(Option<AccountId>),
    /// Which groups have messages for a queue. Every receive asks this first.
    Hint,
    /// Any other query to a group's leader.
    LeaderQuery,
    /// A query about a node's audit log, history or counts.
    NodeQuery,
    /// A wait for a queue's next message. These have a connection of their own.
    Wait,
    /// A receive that waits for it. These use the same connection.
    WaitingReceive,
}

pub(super) struct CallSlots {
    cluster: Semaphore,
    proposals: FairSlots,
    hints: Semaphore,
    leader_queries: Semaphore,
    node_queries: Semaphore,
    waits: Semaphore,
    waiting_receives: Semaphore,
}

impl CallSlots {
    pub(super) fn new() -> Self {
        Self {
            cluster: Semaphore::new(LINK_LIMIT_CALLS),
            proposals: FairSlots::new(LINK_LIMIT_CALLS),
            hints: Semaphore::new(LINK_LIMIT_QUERIES),
            leader_queries: Semaphore::new(LINK_LIMIT_QUERIES),
            node_queries: Semaphore::new(LINK_LIMIT_QUERIES),
            waits: Semaphore::new(CONNECTION_LIMIT_STREAMS as usize - LINK_LIMIT_CALLS),
            waiting_receives: Semaphore::new(LINK_LIMIT_CALLS),
        }
    }

    /// Proposals and queries to leaders wait in line, so that one client's burst only delays others. A proposal waits
    /// briefly, because another group may take it.
    pub(super) async fn take(&self, kind: CallKind) -> Option<Either<SemaphorePermit<'_>, Slot>> {
        let permit = match kind {
            CallKind::Proposal(account) => {
                let limit = Duration::from_millis(SLOT_WAIT_LIMIT_MS);
                return tokio::time::timeout(limit, self.proposals.acquire(account)).await.ok().map(Either::Right);
            }
            CallKind::Hint => self.hints.acquire().await.ok(),
            CallKind::LeaderQuery => self.leader_queries.acquire().await.ok(),
            CallKind::Cluster => self.cluster.try_acquire().ok(),
            CallKind::NodeQuery => self.node_queries.try_acquire().ok(),
            CallKind::Wait => self.waits.try_acquire().ok(),
            CallKind::WaitingReceive => self.waiting_receives.try_acquire().ok(),
        };
        permit.map(Either::Left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_proposal_waits_briefly_for_a_slot() {
        let (slots, mut held) = (CallSlots::new(), Vec::new());
        while let Some(slot) = slots.take(CallKind::Proposal(None)).await {
            held.push(slot);
        }
        assert_eq!(held.len(), LINK_LIMIT_CALLS);
        assert!(slots.take(CallKind::Cluster).await.is_some());
        let release = async {
            tokio::time::sleep(Duration::from_millis(SLOT_WAIT_LIMIT_MS / 2)).await;
            held.clear();
        };
        assert!(tokio::join!(slots.take(CallKind::Proposal(None)), release).0.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn one_accounts_proposals_do_not_get_that_of_another_refused() {
        let slots = CallSlots::new();
        let propose = async |account| {
            let slot = slots.take(CallKind::Proposal(AccountId::from_number(account))).await;
            tokio::time::sleep(Duration::from_millis(SLOT_WAIT_LIMIT_MS * 3 / 4)).await;
            slot.is_some()
        };
        let accounts = std::iter::repeat_n(1, 3 * LINK_LIMIT_CALLS).chain([2]);
        let sent = futures_util::future::join_all(accounts.map(propose)).await;
        assert!(sent.contains(&false) && sent.ends_with(&[true]));
    }
}
