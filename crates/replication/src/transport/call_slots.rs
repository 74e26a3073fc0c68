//! Limits the concurrent calls to one peer by kind, so that clients cannot use up what elections and leases need.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::slot_wait::wait_for_slot;
use crate::transport::limits::{CONNECTION_LIMIT_STREAMS, LINK_LIMIT_CALLS, LINK_LIMIT_QUERIES};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    /// Votes, heartbeats and all else whose number does not depend on clients.
    Cluster,
    Proposal,
    /// Which groups have messages for a queue. Every receive asks this first.
    Hint,
    /// Any other query to a group's leader.
    LeaderQuery,
    /// A query about a node's audit log, history or counts.
    NodeQuery,
    /// A wait for a queue's next message. These have a connection of their own.
    Wait,
}

pub(super) struct CallSlots([Semaphore; 6]);

impl CallSlots {
    pub(super) fn new() -> Self {
        let waits = CONNECTION_LIMIT_STREAMS as usize;
        Self(
            [LINK_LIMIT_CALLS, LINK_LIMIT_CALLS, LINK_LIMIT_QUERIES, LINK_LIMIT_QUERIES, LINK_LIMIT_QUERIES, waits]
                .map(Semaphore::new),
        )
    }

    /// Proposals and queries to leaders wait in line, so that one client's burst only delays others. A proposal waits
    /// briefly, because another group may take it.
    pub(super) async fn take(&self, kind: CallKind) -> Option<SemaphorePermit<'_>> {
        let slots = &self.0[kind as usize];
        match kind {
            CallKind::Hint | CallKind::LeaderQuery => slots.acquire().await.ok(),
            CallKind::Proposal => wait_for_slot(slots).await,
            CallKind::Cluster | CallKind::NodeQuery | CallKind::Wait => slots.try_acquire().ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::limits::SLOT_WAIT_LIMIT_MS;

    #[tokio::test(start_paused = true)]
    async fn a_proposal_waits_briefly_for_a_slot() {
        let (slots, mut held) = (CallSlots::new(), Vec::new());
        while let Some(slot) = slots.take(CallKind::Proposal).await {
            held.push(slot);
        }
        assert_eq!(held.len(), LINK_LIMIT_CALLS);
        assert!(slots.take(CallKind::Cluster).await.is_some());
        let release = async {
            tokio::time::sleep(Duration::from_millis(SLOT_WAIT_LIMIT_MS / 2)).await;
            held.clear();
        };
        assert!(tokio::join!(slots.take(CallKind::Proposal), release).0.is_some());
    }
}
