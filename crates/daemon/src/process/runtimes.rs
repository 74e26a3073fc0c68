//! The node's two async runtimes and their task spawners.

use std::sync::Arc;

use tokio::runtime::Handle;

use bascule_model::ambient::Spawn;
use bascule_replication::groups::stop_cause::StopCauseSlot;

use crate::process::system::{self, TaskMonitor, TaskSpawner};

/// The two runtimes. Raft has its own so that load on other services cannot delay heartbeats.
#[derive(Clone)]
pub struct Runtimes {
    /// The runtime for everything except Raft.
    pub main: Handle,
    /// The Raft runtime.
    pub raft: Handle,
    /// Records unexpected exits of critical tasks.
    pub monitor: TaskMonitor,
    /// Records why the groups stopped.
    pub ending: StopCauseSlot,
}

impl Runtimes {
    /// Returns a spawner for the main runtime.
    #[must_use]
    pub fn tasks(&self) -> Arc<dyn Spawn> {
        Arc::new(TaskSpawner::on(&self.main, &self.monitor, system::LeaderTaskLifetime::Terms))
    }

    /// Returns a spawner for main runtime tasks that must run as long as the daemon.
    #[must_use]
    pub fn permanent_tasks(&self) -> Arc<dyn Spawn> {
        Arc::new(TaskSpawner::on(&self.main, &self.monitor, system::LeaderTaskLifetime::Groups))
    }

    /// Returns a spawner for the Raft runtime.
    #[must_use]
    pub fn groups(&self) -> Arc<dyn Spawn> {
        Arc::new(TaskSpawner::on(&self.raft, &self.monitor, system::LeaderTaskLifetime::Groups))
    }
}
