//! The groups' part in a repair: no elections below the term floor, and the report of damage to peers.

use std::sync::Arc;
use std::time::Duration;

use bascule_model::uid::GroupId;
use bascule_ports::cluster::StorageHealth;
use bascule_ports::log::Log;

use crate::group::{Group, RaftRole};
use crate::groups::{Groups, GroupsSettings};
use crate::limits::TERM_FLOOR_POLL_MS;
use crate::logstore::LogStore;

impl Groups {
    /// Sets what heartbeats and the cluster's status say about this node's files.
    pub fn set_storage_health(&self, health: StorageHealth) {
        *self.storage.lock() = Some(health);
    }

    pub(super) fn storage_health(&self) -> Option<StorageHealth> {
        self.storage.lock().clone()
    }
}

/// Returns a group's log with its term floor.
pub(super) fn log_of(group: GroupId, log: &Arc<dyn Log>, settings: &GroupsSettings) -> LogStore {
    let floor = settings.term_floors.get(&group).copied().unwrap_or_default();
    LogStore::new(Arc::clone(log), group).with_term_floor(floor)
}

/// Allows elections once the log has reached its term floor. Blocking vote requests is not enough: the first node of a
/// cluster is the only voter in the first entries that it receives, and would elect itself without asking anyone.
pub(super) async fn allow_elections_at_floor(group: Group, log: LogStore) {
    while group.role() != RaftRole::Stopped {
        if log.has_reached_term_floor() {
            return group.allow_elections();
        }
        tokio::time::sleep(Duration::from_millis(TERM_FLOOR_POLL_MS)).await;
    }
}
