//! Elects a new leader without waiting for the election timeout, once a majority has lost its connection to the old one.
//!
//! A refused connection does not prove that the leader is dead. So the winner takes proposals at once, but uses its
//! lease only after the old one has ended; see [`crate::leases`].

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};

use bascule_model::uid::NodeId;

use crate::group::Group;
use crate::limits::EARLY_ELECTION_TURN_MS;
use crate::peers::Peers;
use crate::raft::{Types, Vote};
use crate::runtime;
use crate::wire::{self, VoteKind};

impl Group {
    /// Records that `leader` cannot be reached, if it leads this group. From now on this node supports an early election.
    pub(crate) fn lose_leader(&self, leader: NodeId) {
        if self.leader() == Some(leader) {
            self.leases.lose_leader();
        }
    }

    /// Tries to replace a lost leader until the usual election could begin. The voters take turns, so that they do not
    /// split the vote.
    pub(crate) async fn elect_early(&self, node: NodeId, peers: &dyn Peers) {
        let (old, deadline) = (self.current_vote(), runtime::now() + self.lease());
        let mut voters: BTreeSet<NodeId> = self.members().voters.into_iter().flatten().collect();
        voters.remove(&NodeId(old.leader_id.voted_for));
        let Some(place) = voters.iter().position(|voter| *voter == node).filter(|_| old.committed) else { return };
        // Each group begins with another voter, which spreads the new leaders.
        let first_turn = (place + self.id.0 as usize) % voters.len();
        let turn = Duration::from_millis(EARLY_ELECTION_TURN_MS);
        let is_wanted = || self.leases.is_leader_lost() && self.current_vote() == old && runtime::now() < deadline;
        let mut pause = turn * first_turn as u32;
        while is_wanted() {
            tokio::time::sleep(pause).await;
            pause = turn * voters.len() as u32;
            let is_supported = || tokio::time::timeout(self.lease() / 2, self.has_support(node, &voters, old, peers));
            if is_wanted() && is_supported().await == Ok(true) && is_wanted() {
                tracing::info!(
                    group = %self.id,
                    leader = old.leader_id.voted_for,
                    "a majority has lost its connection to the leader; starting an election"
                );
                // For openraft, only a transfer can start an election during a lease. If the group has stopped, the
                // node does too.
                let _ = self.raft.handle_transfer_leader(TransferLeaderRequest::new(old, node.0, None)).await;
                return;
            }
        }
    }

    /// Whether a majority would vote for this node now. Asking changes nothing.
    async fn has_support(&self, node: NodeId, voters: &BTreeSet<NodeId>, old: Vote, peers: &dyn Peers) -> bool {
        let last_log_id = self.raft.data_metrics().borrow_watched().last_log;
        let vote = Vote::new(old.leader_id.term + 1, node.0);
        let request = VoteRequest { vote, last_log_id, leadership_transfer_from: Some(old) };
        let request = wire::campaign(self.id, &request, VoteKind::PreVote);
        let ask = |voter: NodeId| async move { (voter, peers.vote(voter, request).await.is_ok_and(|it| it.granted)) };
        let mut answers: FuturesUnordered<_> = voters.iter().copied().filter(|voter| *voter != node).map(ask).collect();
        let (configs, mut support) = (self.members().voters, BTreeSet::from([node]));
        while let Some((voter, is_granted)) = answers.next().await {
            support.extend(is_granted.then_some(voter));
            if configs.iter().all(|voters| 2 * voters.intersection(&support).count() > voters.len()) {
                return true;
            }
        }
        false
    }

    /// Whether to grant a pre-vote that openraft has refused, perhaps only because of the lease.
    pub(super) fn supports_early(&self, request: &VoteRequest<Types>, own: &VoteResponse<Types>) -> bool {
        request.leadership_transfer_from == Some(own.vote)
            && self.leases.is_leader_lost()
            && request.last_log_id >= own.last_log_id
            && self.term().is_none()
    }
}
