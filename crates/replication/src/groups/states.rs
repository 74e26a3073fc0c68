//! Builds the group states sent in heartbeats, and compares row digests with those of peers.

use bascule_api::peer::v1::{self as peer, GroupState, Matching};
use bascule_model::uid::{GroupId, NodeId};

use crate::group::{Group, ReplicaProgress};
use crate::groups::Groups;
use crate::row_digest::{DigestMismatch, RowDigest};

fn state(id: GroupId, group: &Group, node: NodeId) -> GroupState {
    let standing = group.log_progress();
    let leader = group.leader();
    // A partitioned node may still think that it leads, so a majority must confirm it. A leader that cannot commit
    // still reports, because only it knows which replicas are at fault.
    let leads = leader == Some(node) && group.confirmed_term().is_some();
    let replica = |replica: ReplicaProgress| peer::Replica {
        node: replica.node.0,
        votes: replica.votes,
        lag_entries: replica.lag_entries,
        caught_up: replica.caught_up,
        stalled: Some(replica.stalled),
    };
    let digest = group.last_digest();
    GroupState {
        group: id.0,
        term: standing.term,
        last: standing.last,
        leads,
        leader: leader.map_or(0, |NodeId(id)| id),
        committed: standing.committed,
        applied: standing.applied,
        replicas: if leads { group.replicas().into_iter().map(replica).collect() } else { Vec::new() },
        applied_term: group.applied_term(),
        digest_index: digest.map_or(0, |digest| digest.index),
        digest: digest.map_or(0, |digest| digest.value),
        archives: None,
    }
}

/// Returns what a peer has acknowledged to this leader. No lease is needed, because acknowledged entries stay on the
/// peer's disk. Only a later leader can truncate them, and then the peer has a higher term.
pub(super) fn matching(id: GroupId, group: &Group, of: NodeId) -> Option<Matching> {
    let term = group.term()?;
    let known = group.replicas().into_iter().find(|replica| replica.node == of)?;
    // A peer that acknowledged any entry has also stored this leader's term.
    let term = if known.lag_entries.is_some() { term } else { 0 };
    Some(Matching { group: id.0, index: known.matched, term })
}

/// Compares a peer's latest row digest with the local one, and logs mismatches.
fn compare(group: &Group, node: NodeId, theirs: &GroupState) {
    if theirs.digest_index == 0 {
        return;
    }
    let digest = RowDigest { index: theirs.digest_index, value: theirs.digest };
    for (node, DigestMismatch { from, to }) in group.compare_digest(node, digest) {
        tracing::error!(
            group = %GroupId(theirs.group), peer = node.0, from, to,
            "this node and node {} store different rows for the same log entries: one of them has a faulty \
             build or disk. Keep the logs of both, run `basculed doctor` on both, and report the problem",
            node.0
        );
    }
}

impl Groups {
    /// Compares the rows of every group with another node's.
    pub(super) fn compare_rows(&self, node: NodeId, theirs: &[GroupState]) {
        for state in theirs {
            if let Ok(group) = self.group(GroupId(state.group)) {
                compare(group, node, state);
            }
        }
    }

    /// Returns the local state of all groups, starting with the control group.
    #[must_use]
    pub fn states(&self) -> Vec<GroupState> {
        let control = state(GroupId::CONTROL, &self.control.group, self.node);
        let shards = self.shards.iter().map(|(id, shard)| state(id, &shard.group, self.node));
        let shards = shards.map(|it| GroupState { archives: self.archive_report_to_send(GroupId(it.group)), ..it });
        [control].into_iter().chain(shards).collect()
    }
}
