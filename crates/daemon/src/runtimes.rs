//! The node's two async runtimes and their task spawners.

use std::sync::Arc;

use tokio::runtime::Handle;

use bascule_model::ambient::Spawn;
use bascule_replication::groups::ending::Ending;

use crate::ambient::{self, Ends, Tasks};

/// The two runtimes. Raft has its own so that load on other services cannot delay heartbeats.
#[derive(Clone)]
pub struct Runtimes {
    /// The runtime for everything except Raft.
    pub rooms: Handle,
    /// The Raft runtime.
    pub raft: Handle,
    /// Records unexpected exits of critical tasks.
    pub ends: Ends,
    /// Records why the groups stopped.
    pub ending: Ending,
}

impl Runtimes {
    /// Returns a spawner for the main runtime.
    #[must_use]
    pub fn tasks(&self) -> Arc<dyn Spawn> {
        Arc::new(Tasks::on(&self.rooms, &self.ends, ambient::Leads::Terms))
    }

    /// Returns a spawner for main runtime tasks that must run as long as the daemon.
    #[must_use]
    pub fn lasting(&self) -> Arc<dyn Spawn> {
        Arc::new(Tasks::on(&self.rooms, &self.ends, ambient::Leads::Groups))
    }

    /// Returns a spawner for the Raft runtime.
    #[must_use]
    pub fn groups(&self) -> Arc<dyn Spawn> {
        Arc::new(Tasks::on(&self.raft, &self.ends, ambient::Leads::Groups))
    }
}
