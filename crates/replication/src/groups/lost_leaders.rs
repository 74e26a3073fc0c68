//! Notices that a leader's process has died: its streams end, and it takes no new connection. A leader that is paused
//! or cut off closes nothing, and is replaced after the election timeout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use bascule_api::peer::v1::GreetRequest;
use bascule_model::uid::NodeId;
use bascule_statemachine::level::Feature;

use crate::groups::Groups;
use crate::limits::{HEARTBEAT_LIMIT_MS, LOST_LEADER_PAUSE_MS};
use crate::peers::PeerError;

/// The peers of which an append stream has ended since they were last checked.
#[derive(Default)]
pub(super) struct EndedStreams {
    peers: Mutex<BTreeSet<NodeId>>,
    added: Notify,
}

/// Reports the end of a peer's append stream when it is dropped.
pub(super) struct StreamGuard(pub(super) Arc<EndedStreams>, pub(super) NodeId);

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.0.peers.lock().insert(self.1);
        self.0.added.notify_one();
    }
}

/// Checks each peer whose stream has ended, one check at a time for each.
pub(super) async fn run(groups: Arc<Groups>, mut stopped: watch::Receiver<bool>) {
    let (mut checks, mut checked) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        tokio::select! {
            biased;
            _ = stopped.changed() => return,
            Some(peer) = checks.next() => {
                checked.remove(&peer);
            }
            () = groups.ended_streams.added.notified() => {}
        }
        let mut ended = groups.ended_streams.peers.lock();
        for peer in ended.extract_if(.., |peer| checked.insert(*peer)) {
            checks.push(groups.replace_if_lost(peer));
        }
    }
}

impl Groups {
    /// Returns `peer`.
    async fn replace_if_lost(&self, peer: NodeId) -> NodeId {
        let leads = self.all().any(|group| group.leader() == Some(peer));
        if !leads || !self.feature_level().is_ok_and(|(level, _)| Feature::EarlyElections.is_enabled_at(level)) {
            return peer;
        }
        let failed_once = self.cannot_reach(peer).await;
        // The pause also limits the checks of a leader whose streams keep ending.
        tokio::time::sleep(Duration::from_millis(LOST_LEADER_PAUSE_MS)).await;
        if !failed_once || !self.cannot_reach(peer).await {
            return peer;
        }
        self.all().for_each(|group| group.lose_leader(peer));
        if !self.should_not_lead(self.node) {
            join_all(self.all().map(|group| group.elect_early(self.node, &*self.peers))).await;
        }
        peer
    }

    async fn cannot_reach(&self, peer: NodeId) -> bool {
        let call = self.peers.heartbeat(peer, GreetRequest { only_asks: true, ..self.heartbeat_request() });
        let answer = tokio::time::timeout(Duration::from_millis(HEARTBEAT_LIMIT_MS), call).await;
        matches!(answer, Ok(Err(PeerError::Unreachable { .. } | PeerError::Broken { .. })))
    }
}
