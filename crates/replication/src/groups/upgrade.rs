//! Tracks which feature level each node supports, and raises the cluster's level from the control leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::control::{Command, Kind, NodeState, RaiseLevel};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::topology;
use bascule_statemachine::level;
use bascule_statemachine::ports::cluster::Upgrade;
use bascule_statemachine::ports::propose::{Change, ProposeError};

use crate::groups::Groups;
use crate::groups::conductor::Score;
use crate::limits::HEARD_LIMIT_MS;
use crate::upgrade::{self, Hold, HoldFile, Member, Notes};

/// This node's state of an upgrade.
pub(super) struct Remembered {
    file: Arc<dyn HoldFile>,
    notes: Mutex<Notes>,
}

impl Remembered {
    pub(super) fn new(file: Arc<dyn HoldFile>) -> Self {
        let notes = Mutex::new(Notes { hold: file.read(), ready: None });
        Self { file, notes }
    }

    pub(super) fn hold(&self) -> Hold {
        self.notes.lock().hold
    }

    /// Adopts `hold` if it is newer than the local value.
    pub(super) fn heard(&self, hold: Hold) {
        self.note(|notes| Notes { hold: notes.hold.or(hold), ..notes });
    }

    /// Updates the state. If a changed hold cannot be saved, logs a warning and keeps it in memory only.
    fn note(&self, change: impl FnOnce(Notes) -> Notes) {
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

    /// Rejects a command that needs a higher feature level than the cluster has. It would stop replicas that run an
    /// older build.
    pub(super) fn unless_too_new(&self, command: &Command) -> Result<(), ProposeError> {
        let needed = command.kind.as_ref().map_or(0, Kind::needs_level);
        if needed == 0 {
            return Ok(());
        }
        let level = self.feature_level()?.0;
        if level >= needed {
            return Ok(());
        }
        let older = self.score().map(|score| self.look_at_upgrade(&score).older).unwrap_or_default();
        Err(ProposeError::FeatureNotReady { level, needed, older })
    }

    fn members(&self, score: &Score) -> BTreeMap<NodeId, Member> {
        let there = score.nodes.iter().filter(|node| node.state != NodeState::Gone).map(|node| node.id);
        let (known, now) = (self.known.all(), self.clock.boot());
        let member = |node: NodeId| {
            if node == self.node {
                return (node, Member { highest: Some(level::HIGHEST), answers: true });
            }
            let heard = known.get(&node);
            let answers = heard.is_some_and(|heard| now.since(heard.clock.boot) <= HEARD_LIMIT_MS);
            (node, Member { highest: heard.map(|heard| heard.highest_level), answers })
        };
        there.chain(self.others()).chain([self.node]).map(member).collect()
    }

    /// Returns the upgrade status as seen by this node.
    pub(super) fn look_at_upgrade(&self, score: &Score) -> Upgrade {
        let (now, members) = (self.clock.wall(), self.members(score));
        let mut upgrade = Upgrade::default();
        self.upgrade.note(|notes| {
            let (seen, notes) = upgrade::look(now, score.level, &members, notes);
            upgrade = seen;
            notes
        });
        upgrade
    }

    /// Updates the upgrade state. On the control leader, also raises the feature level when that is due.
    pub(super) async fn conduct_upgrade(&self, score: &Score) {
        let upgrade = self.look_at_upgrade(score);
        let is_due = upgrade.raises_at.is_some_and(|at| at <= self.clock.wall());
        if !is_due || !upgrade.silent.is_empty() || self.control.group.holds().is_none() {
            return;
        }
        let raise = RaiseLevel { level: upgrade.next, build: self.face.build.to_owned(), placement_at: score.at };
        let command = Command { account: score.account, kind: Some(Kind::RaiseLevel(raise)), ..Command::default() };
        let change = Change { command, record: bytes::Bytes::new(), only_in_term: self.control.group.term() };
        match self.change_here(change).await.map(|reply| reply.outcome) {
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
        self.upgrade.heard(Hold { held, changed });
        self.greet_all().await;
    }
}
