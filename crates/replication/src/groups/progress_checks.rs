//! Checks the progress of all groups twice a second: of those that this node leads, and of those that peers report.

use std::sync::Arc;

use tokio::sync::watch;

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::disk_space::DiskPressure;

use crate::group::CheckContext;
use crate::groups::Groups;

impl Groups {
    /// Whether a node cannot store a group's entries, because its disk is full or hangs. No leader can change that.
    fn has_paused(&self, group: GroupId, node: NodeId) -> bool {
        let is_full = self.space(node).is_some_and(|space| space.stage == DiskPressure::Paused);
        (group != GroupId::CONTROL && is_full) || self.cannot_store(node)
    }

    async fn check_led_groups(&self) {
        let snapshot_chunks = self.all().map(|group| group.snapshot_chunks()).sum();
        let is_paused = |group: GroupId, node: NodeId| self.has_paused(group, node);
        let is_hung = |node: NodeId| self.is_hung(node);
        let context = CheckContext { node: self.node, snapshot_chunks, is_paused: &is_paused, is_hung: &is_hung };
        for group in self.all() {
            group.check_progress(context).await;
        }
    }

    fn check_reports(&self) {
        let known = self.known.all();
        let mut reported = self.reported.lock();
        reported.retain(|node, _| known.contains_key(node));
        for (node, heard) in &known {
            let progress = reported.entry(*node).or_default();
            progress.observe(heard.clock.boot, &heard.groups, &|group, node| self.has_paused(group, node));
        }
    }
}

/// Runs the checks until the node stops.
pub(super) async fn run(groups: Arc<Groups>, mut stopped: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(groups.control.group.check_interval());
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = stopped.changed() => return,
            _ = ticks.tick() => {}
        }
        groups.check_led_groups().await;
        groups.check_reports();
    }
}
