//! Limits the concurrent calls to one peer by kind, so that clients cannot use up what elections and leases need.

use tokio::sync::{Semaphore, SemaphorePermit};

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

    /// Queries to leaders wait in line until their caller's deadline, so that one client's burst only delays others.
    pub(super) async fn take(&self, kind: CallKind) -> Option<SemaphorePermit<'_>> {
        let slots = &self.0[kind as usize];
        if matches!(kind, CallKind::Hint | CallKind::LeaderQuery) {
            slots.acquire().await.ok()
        } else {
            slots.try_acquire().ok()
        }
    }
}
