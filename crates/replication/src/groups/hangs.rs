//! Shares each node's readiness with its peers, and keeps leadership and their requests away from a node that hangs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::cluster::NodeReadiness;
use bascule_statemachine::ports::propose::ProposeError;

use crate::activity::GroupActivities;
use crate::group::Group;
use crate::groups::Groups;
use crate::limits::{HUNG_ANSWER_LIMIT_MS, HUNG_HAND_OVER_INTERVAL_MS, PEER_INFO_TTL_MS};

/// What this node last reported about itself.
#[derive(Default)]
pub(super) struct OwnReadiness {
    latest: Mutex<Option<NodeReadiness>>,
    /// Unlike a watch channel, this draws no random numbers, which keeps simulations deterministic.
    changed: Notify,
}

impl OwnReadiness {
    async fn wait_for(&self, condition: impl Fn(&NodeReadiness) -> bool) -> NodeReadiness {
        loop {
            // Subscribe before checking, so that no change is missed.
            let changed = self.changed.notified();
            let found = self.latest.lock().as_ref().filter(|it| condition(it)).cloned();
            match found {
                Some(readiness) => return readiness,
                None => changed.await,
            }
        }
    }
}

impl Groups {
    /// Records this node's readiness. Peers hear of a change at once, and a hung node hands over its groups.
    pub fn set_readiness(&self, readiness: NodeReadiness) {
        let mut latest = self.readiness.latest.lock();
        if latest.as_ref() != Some(&readiness) {
            self.spaces.cannot_store.store(readiness.cannot_store, Ordering::Release);
            *latest = Some(readiness);
            self.readiness.changed.notify_waiters();
        }
    }

    /// Returns a node's readiness, if it was reported in the last few seconds.
    #[must_use]
    pub fn readiness(&self, node: NodeId) -> Option<NodeReadiness> {
        if node == self.node {
            self.readiness.latest.lock().clone()
        } else {
            self.known.readiness(node, self.clock.boot(), PEER_INFO_TTL_MS)
        }
    }

    /// Whether another node responds and reports no problem, so that clients could use it instead of this one.
    #[must_use]
    pub fn has_healthy_peer(&self) -> bool {
        self.fresh()
            .into_values()
            .any(|peer| peer.readiness.is_none_or(|it| !it.is_hung && it.not_ready_reason.is_none()))
    }

    /// Returns the work that can hang, of each group after the first `known`.
    #[must_use]
    pub fn activities(&self, known: usize) -> Vec<(GroupId, GroupActivities)> {
        self.all().skip(known).map(|group| (group.id(), group.activities())).collect()
    }

    /// Why a peer gets no answer.
    pub(super) fn hang_message(&self) -> String {
        format!("a disk of node {} hangs", self.node.0)
    }

    pub(super) fn is_hung(&self, node: NodeId) -> bool {
        self.readiness(node).is_some_and(|it| it.is_hung)
    }

    pub(super) fn cannot_store(&self, node: NodeId) -> bool {
        self.readiness(node).is_some_and(|it| it.cannot_store)
    }

    /// Runs a peer's request. While `is_affected` holds for this node, gives up on one that does not end at once.
    pub(super) async fn answer_unless<T>(
        &self,
        is_affected: fn(&NodeReadiness) -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let given_up = async {
            self.readiness.wait_for(is_affected).await;
            tokio::time::sleep(Duration::from_millis(HUNG_ANSWER_LIMIT_MS)).await;
        };
        tokio::select! {
            biased;
            answer = work => Some(answer),
            () = given_up => None,
        }
    }

    /// Runs a forwarded proposal, unless this node cannot store it. The peer then tries another group or leader.
    pub(super) async fn propose_for_peer<T>(
        &self,
        group: GroupId,
        proposal: impl Future<Output = Result<T, ProposeError>>,
    ) -> Result<T, ProposeError> {
        if self.cannot_store(self.node) {
            return Err(ProposeError::NotLeading { group, leader: None });
        }
        let unknown = || Err(ProposeError::Unknown { group, why: self.hang_message() });
        self.answer_unless(|it| it.cannot_store, proposal).await.unwrap_or_else(unknown)
    }

    /// Without a healthy successor the node keeps the group, because an election would only add to the outage.
    async fn hand_over_to_healthy(&self, group: &Group) {
        // No term is confirmed once a transfer has begun.
        if group.confirmed_term().is_some()
            && let Some(to) =
                self.successor(group, Self::should_not_lead).or_else(|| self.successor(group, Self::is_hung))
        {
            // A Raft core that waits for its disk takes no commands. It sends no heartbeats either, and is replaced.
            let began = tokio::time::timeout(Duration::from_millis(HUNG_HAND_OVER_INTERVAL_MS), group.hand_over(to));
            if let Ok(Ok(())) = began.await {
                tracing::info!(group = %group.id(), to = to.0, "this node hangs; transferring leadership to another node");
            }
        }
    }

    /// A hung node may still win an election, since it may be the only one with the whole log. So this repeats.
    async fn hand_over_while_hung(&self) {
        loop {
            self.readiness.wait_for(|it| it.is_hung).await;
            self.hand_over_to_healthy(&self.control.group).await;
            join_all(self.shards.values().map(|shard| self.hand_over_to_healthy(&shard.group))).await;
            tokio::time::sleep(Duration::from_millis(HUNG_HAND_OVER_INTERVAL_MS)).await;
        }
    }

    async fn announce_changes(&self) {
        let mut announced = None;
        loop {
            let next = self.readiness.wait_for(|it| announced.as_ref() != Some(it)).await;
            announced = Some(next);
            self.heartbeat_all().await;
        }
    }
}

/// Acts on this node's readiness until the node stops.
pub(super) async fn run(groups: Arc<Groups>, mut stopped: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        _ = stopped.changed() => {}
        () = groups.announce_changes() => {}
        () = groups.hand_over_while_hung() => {}
    }
}
