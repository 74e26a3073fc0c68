//! Sends and handles node heartbeats, which carry the handshake, clock readings and log positions.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;

use bascule_api::peer::v1::{GreetAnswer, GreetRequest};
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::control::topology::ClusterNode;
use bascule_statemachine::level;

use crate::groups::Groups;
use crate::groups::lost_entries::{AckClaim, unmet_claims};
use crate::groups::rebalancer::Topology;
use crate::groups::states::matching;
use crate::limits::{FORMAT, HEARTBEAT_LIMIT_MS, OWN_STATE_LIMIT_MS};
use crate::peer_table;
use crate::peers::PeerError;
use crate::upgrade::UpgradeHold;

/// The outcome of sending a heartbeat to one peer.
#[derive(Debug)]
pub(super) enum HeartbeatOutcome {
    /// The peer responded. Holds what this node acknowledged to the peer but cannot find in its local logs.
    Behind(Vec<AckClaim>),
    /// The peer reports that this node was removed.
    Removed(NodeId),
    /// This build does not support the cluster's feature level.
    TooOld {
        /// The level.
        level: u32,
        /// The build that raised the cluster to this feature level.
        build: String,
    },
    /// The peer did not respond, or rejected the heartbeat.
    Nothing,
}

impl Groups {
    /// Returns all other cluster members, which are the control group's voters and learners.
    #[must_use]
    pub fn others(&self) -> BTreeSet<NodeId> {
        let members = self.control.group.members();
        let all = members.voters.into_iter().flatten().chain(members.learners);
        all.filter(|node| *node != self.node).collect()
    }

    pub(super) fn heartbeat_request(&self) -> GreetRequest {
        let hold = self.upgrade.hold();
        GreetRequest {
            cluster: self.advertised.cluster.0.to_vec().into(),
            node: self.node.0,
            format: FORMAT,
            build: self.advertised.build.to_owned(),
            address: self.advertised.address.clone(),
            clock_ms: self.clock.wall().0,
            groups: self.states(),
            began_ms: self.began_ms,
            only_asks: false,
            highest_level: level::HIGHEST,
            upgrade_held: hold.held,
            upgrade_held_changed_ms: hold.changed.0,
            disk: self.space(self.node).map(peer_table::write_space),
            storage: self.storage_health().map(peer_table::write_storage),
            readiness: self.readiness(self.node).map(peer_table::write_readiness),
            silent_peers: self.silent_peers(),
        }
    }

    /// Handles a heartbeat from a peer. Rejects nodes that are incompatible, removed or from another cluster.
    pub(super) fn handle_heartbeat(&self, peer: NodeId, request: &GreetRequest) -> Result<GreetAnswer, PeerError> {
        let refused = |why: String| {
            if !request.only_asks && self.gate.close(peer, &why) {
                tracing::warn!(
                    peer = peer.0,
                    why,
                    build = request.build,
                    "rejected a peer's heartbeat; replication with it is blocked"
                );
            }
            Err(PeerError::Refused { peer, why })
        };
        if request.cluster.as_ref() != self.advertised.cluster.0 {
            return refused(format!(
                "cluster mismatch: the receiving node belongs to cluster `{}`",
                self.advertised.cluster
            ));
        }
        if request.node != peer.0 {
            return refused(format!("node id mismatch: the certificate belongs to node {}", peer.0));
        }
        if request.format != FORMAT {
            let (theirs, ours) = (&request.build, self.advertised.build);
            return refused(format!(
                "incompatible builds: build `{theirs}` uses format {}, but the receiving node's build \
                 `{ours}` uses format {FORMAT}",
                request.format
            ));
        }
        if self.was_removed(peer) {
            return Err(PeerError::Removed { peer });
        }
        let (level, level_build) = self.feature_level().unwrap_or_default();
        let is_too_old = request.highest_level < level;
        if is_too_old {
            let why = format!(
                "the cluster is at feature level {}, which build `{}` does not support; upgrade that node to \
                 build `{}` or later",
                level, request.build, level_build
            );
            // A build without feature levels would ignore the level in the response and keep running, so return an
            // error.
            if request.highest_level == 0 {
                return refused(why);
            }
            if self.gate.close(peer, &why) {
                tracing::warn!(peer = peer.0, why, "rejected a peer's heartbeat; replication with it is blocked");
            }
        } else if !request.only_asks {
            self.gate.request_heartbeat(peer);
            self.known.record(peer, peer_table::PeerInfo::from_request(request, self.clock.boot()));
            self.upgrade.merge_hold(UpgradeHold {
                held: request.upgrade_held,
                changed: Millis(request.upgrade_held_changed_ms),
            });
        }
        Ok(self.heartbeat_response(peer, level, level_build))
    }

    fn heartbeat_response(&self, peer: NodeId, level: u32, level_build: String) -> GreetAnswer {
        let hold = self.upgrade.hold();
        let control = matching(GroupId::CONTROL, &self.control.group, peer);
        let shards = self.shards.iter().filter_map(|(id, shard)| matching(id, &shard.group, peer));
        GreetAnswer {
            node: self.node.0,
            build: self.advertised.build.to_owned(),
            address: self.advertised.address.clone(),
            clock_ms: self.clock.wall().0,
            groups: self.states(),
            matching: control.into_iter().chain(shards).collect(),
            began_ms: self.began_ms,
            highest_level: level::HIGHEST,
            upgrade_held: hold.held,
            upgrade_held_changed_ms: hold.changed.0,
            level,
            level_build,
            disk: self.space(self.node).map(peer_table::write_space),
            storage: self.storage_health().map(peer_table::write_storage),
            readiness: self.readiness(self.node).map(peer_table::write_readiness),
            silent_peers: self.silent_peers(),
        }
    }

    /// Whether the local rows show that `node` was removed.
    fn was_removed(&self, node: NodeId) -> bool {
        let gone = |member: &ClusterNode| member.id == node && member.state == NodeState::Gone;
        self.topology().is_ok_and(|topology| topology.nodes.iter().any(gone))
    }

    /// Sends a heartbeat to all other members now, and waits until each has responded or timed out.
    pub(super) async fn heartbeat_all(&self) {
        join_all(self.others().into_iter().map(|node| self.send_heartbeat(node))).await;
    }

    /// Sends a heartbeat to one peer.
    pub(super) async fn send_heartbeat(&self, peer: NodeId) -> HeartbeatOutcome {
        let request = self.heartbeat_request();
        let began = self.clock.boot();
        let limit = Duration::from_millis(HEARTBEAT_LIMIT_MS);
        let answer = match tokio::time::timeout(limit, self.peers.heartbeat(peer, request)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(PeerError::Removed { .. })) => return HeartbeatOutcome::Removed(peer),
            Ok(Err(PeerError::Refused { why, .. })) => {
                if self.gate.close(peer, &why) {
                    tracing::warn!(
                        peer = peer.0,
                        why,
                        "a peer rejected this node's heartbeat; replication with it is blocked"
                    );
                }
                return HeartbeatOutcome::Nothing;
            }
            // The transport logs connection failures, and the next heartbeat follows in a second.
            Ok(Err(_)) | Err(_) => return HeartbeatOutcome::Nothing,
        };
        if answer.level > level::HIGHEST {
            return HeartbeatOutcome::TooOld { level: answer.level, build: answer.level_build };
        }
        self.upgrade
            .merge_hold(UpgradeHold { held: answer.upgrade_held, changed: Millis(answer.upgrade_held_changed_ms) });
        self.compare_rows(peer, &answer.groups);
        // Read the local state after the response, so that it includes all acknowledged entries. It can lag briefly, so
        // check twice.
        let mut behind = unmet_claims(peer, &answer, &self.states());
        if !behind.is_empty() {
            tokio::time::sleep(Duration::from_millis(OWN_STATE_LIMIT_MS)).await;
            behind.retain(|claim| claim.check_against(&self.states()).is_some());
        }
        self.known.record(peer, peer_table::PeerInfo::from_response(answer, began, self.clock.boot()));
        HeartbeatOutcome::Behind(behind)
    }

    /// Notes which groups are out of reach after a round of heartbeats to the peers in `asked`.
    pub(super) fn record_reach(&self, asked: &BTreeSet<NodeId>, answered: &BTreeSet<NodeId>) {
        let (leaders, now) = (self.shard_leaders(), self.clock.boot());
        let mut reach = self.heartbeat_reach.lock();
        for peer in asked {
            reach.asked(*peer, answered.contains(peer), now);
        }
        reach.observe(&leaders, now);
    }

    /// Whether to believe the peers in `by` that this node was removed. One member is enough: after a quorum recovery
    /// only the survivor knows, and the lost nodes must not continue as a second cluster if they come back.
    pub(super) fn is_removed(&self, by: &BTreeSet<NodeId>) -> bool {
        if by.is_empty() {
            return false;
        }
        let leaves = |topology: Topology| {
            let member = topology.nodes.into_iter().find(|member| member.id == self.node);
            member.is_some_and(|member| matches!(member.state, NodeState::Leaving | NodeState::Gone))
        };
        self.topology().is_ok_and(leaves) || !self.others().is_disjoint(by)
    }
}
