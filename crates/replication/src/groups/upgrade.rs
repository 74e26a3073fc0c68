//! Tracks which feature level each node supports, and raises the cluster's level from the control leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;

use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::cluster::Upgrade;
use bascule_statemachine::codec::control::{Command, Kind, NodeState, RaiseLevel};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::topology;
use bascule_statemachine::level;
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};

use crate::groups::Groups;
use crate::groups::rebalancer::Topology;
use crate::limits::PEER_INFO_TTL_MS;
use crate::upgrade::{self, HoldFile, MemberLevel, UpgradeHold, UpgradeState};

/// This node's state of an upgrade.
pub(super) struct UpgradeTracker {
    file: Arc<dyn HoldFile>,
    notes: Mutex<UpgradeState>,
    /// A level that the cluster is known to have reached. The level never falls, so this saves proposals a table read.
    reached: AtomicU32,
}

impl UpgradeTracker {
    pub(super) fn new(file: Arc<dyn HoldFile>) -> Self {
        let notes = Mutex::new(UpgradeState { hold: file.read(), ready: None });
        Self { file, notes, reached: AtomicU32::default() }
    }

    pub(super) fn hold(&self) -> UpgradeHold {
        self.notes.lock().hold
    }

    /// Adopts `hold` if it is newer than the local value.
    pub(super) fn merge_hold(&self, hold: UpgradeHold) {
        self.update(|notes| UpgradeState { hold: notes.hold.latest(hold), ..notes });
    }

    /// Updates the state. If a changed hold cannot be saved, logs a warning and keeps it in memory only.
    fn update(&self, change: impl FnOnce(UpgradeState) -> UpgradeState) {
        let mut notes = self.notes.lock();
        let next = change(*notes);
        if next.hold != notes.hold
            && let Err(error) = self.file.write(next.hold)
        {
            tracing::warn!(%error, "cannot save whether the upgrade is on hold; this node will lose the setting when it restarts");
        }
        *notes = next;
    }
}

impl Groups {
    /// The feature level applied on this node, and the build that raised it.
    pub(super) fn feature_level(&self) -> Result<(u32, String), ProposeError> {
        let group = GroupId::CONTROL;
        let unknown = |why: String| ProposeError::Unknown { group, why };
        let rows = self.tables.view(group).map_err(|error| unknown(error.to_string()))?;
        let cluster = topology::cluster(&*rows).map_err(|error| unknown(error.to_string()))?;
        Ok(cluster.map(|cluster| (cluster.level, cluster.level_build)).unwrap_or_default())
    }

    /// Rejects a proposal for `group` that needs a higher feature level than the cluster has. It would stop replicas
    /// that run an older build.
    ///
    /// The node that makes a proposal checks it. The leader does not check again, because it may not yet have applied a
    /// raise that the proposer has seen.
    pub(super) async fn check_feature_level(&self, group: GroupId, needed: u32) -> Result<(), ProposeError> {
        if needed <= self.upgrade.reached.load(Ordering::Relaxed) {
            return Ok(());
        }
        // Boxed, so that this rare case does not enlarge the future of every put.
        Box::pin(self.confirm_feature_level(group, needed)).await
    }

    async fn confirm_feature_level(&self, group: GroupId, needed: u32) -> Result<(), ProposeError> {
        let mut level = self.feature_level()?.0;
        if level < needed {
            // The level may just have risen. Callers do not retry the refusal, so it must not come from old rows.
            self.barrier().await.map_err(|_| ProposeError::NotLeading { group, leader: None })?;
            level = self.feature_level()?.0;
        }
        self.upgrade.reached.fetch_max(level, Ordering::Relaxed);
        if level >= needed {
            return Ok(());
        }
        let older = self.topology().map(|topology| self.upgrade_status(&topology).older).unwrap_or_default();
        Err(ProposeError::FeatureNotReady { level, needed, older })
    }

    fn members(&self, topology: &Topology) -> BTreeMap<NodeId, MemberLevel> {
        let there = topology.nodes.iter().filter(|node| node.state != NodeState::Gone).map(|node| node.id);
        let (known, now) = (self.known.all(), self.clock.boot());
        let member = |node: NodeId| {
            if node == self.node {
                return (node, MemberLevel { highest: Some(level::HIGHEST), answers: true });
            }
            let heard = known.get(&node);
            let answers = heard.is_some_and(|heard| now.since(heard.clock.boot) <= PEER_INFO_TTL_MS);
            (node, MemberLevel { highest: heard.map(|heard| heard.highest_level), answers })
        };
        there.chain(self.others()).chain([self.node]).map(member).collect()
    }

    /// Returns the upgrade status as seen by this node.
    pub(super) fn upgrade_status(&self, topology: &Topology) -> Upgrade {
        let (now, members) = (self.clock.wall(), self.members(topology));
        let mut upgrade = Upgrade::default();
        self.upgrade.update(|notes| {
            let (seen, notes) = upgrade::evaluate(now, topology.level, &members, notes);
            upgrade = seen;
            notes
        });
        upgrade
    }

    /// Updates the upgrade state. On the control leader, also raises the feature level when that is due.
    pub(super) async fn advance_upgrade(&self, topology: &Topology) {
        let upgrade = self.upgrade_status(topology);
        let is_due = upgrade.raises_at.is_some_and(|at| at <= self.clock.wall());
        if !is_due || !upgrade.silent.is_empty() {
            return;
        }
        let Some(term) = self.control.group.lease_term() else { return };
        let raise =
            RaiseLevel { level: upgrade.next, build: self.advertised.build.to_owned(), placement_at: topology.at };
        let command = Command { account: topology.account, kind: Some(Kind::RaiseLevel(raise)), ..Command::default() };
        let change = ControlChange { command, record: bytes::Bytes::new(), only_in_term: Some(term) };
        match self.change_locally(change).await.map(|reply| reply.outcome) {
            Ok(Outcome::Done(_)) => tracing::info!(
                feature_level = upgrade.next,
                "raised the cluster's feature level because every node has supported it for a day; \
                 downgrading to older builds is no longer possible"
            ),
            Ok(Outcome::Dropped) => tracing::info!("the leader changed before the feature level was raised"),
            Ok(Outcome::Refused(error)) => {
                tracing::info!(%error, "could not raise the feature level; will retry")
            }
            Err(error) => tracing::info!(%error, "could not raise the feature level; will retry"),
        }
    }

    /// Holds or resumes the automatic raise of the feature level. Reachable nodes know the setting when this returns;
    /// others learn it when they reconnect.
    pub(super) async fn set_hold(&self, held: bool) {
        // Must be later than the previous change, even with skewed clocks.
        let changed = Millis(self.clock.wall().0.max(self.upgrade.hold().changed.0 + 1));
        self.upgrade.merge_hold(UpgradeHold { held, changed });
        self.heartbeat_all().await;
    }
}
