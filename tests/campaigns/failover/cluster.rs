//! The cluster under test: one node per zone, with disks that can simulate power loss.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::nodes::{Nodes, Plan};

use crate::disk::LoopDisk;

/// Maximum unconfirmed deliveries per group, which a failover may duplicate. Equals the default, for realistic
/// throughput.
pub const UNCONFIRMED_DELIVERIES: u64 = 1_024;
/// The number of shard groups. With the control group, each node initially leads one group.
pub const GROUPS: u32 = 2;
/// Nodes of the cluster.
pub const NODES: u32 = 3;

/// How all nodes are started.
#[derive(Debug, Clone, Default)]
pub struct LaunchOptions {
    /// Overrides the daemon binary.
    pub binary: Option<PathBuf>,
    /// An additional environment variable.
    pub environment: Option<(&'static str, &'static str)>,
    /// Whether each node gets a disk that can simulate power loss.
    pub has_disks: bool,
}

/// Nodes and their disks.
pub struct Cluster {
    // Field order matters: stop the processes before unmounting their disks.
    /// The daemons and their network links.
    pub nodes: Nodes,
    disks: BTreeMap<u64, LoopDisk>,
}

impl Cluster {
    /// Forms a cluster in this folder.
    ///
    /// # Errors
    /// Fails if a disk cannot be created, a daemon does not start, or the cluster is not healthy in time.
    pub async fn form(home: &Path, options: &LaunchOptions) -> Outcome<Self> {
        let mut disks = BTreeMap::new();
        if options.has_disks {
            for id in 1..=u64::from(NODES) {
                let (image, mount) = (home.join(format!("image-{id}")), home.join(format!("node-{id}/data")));
                disks.insert(id, LoopDisk::make(&image, &mount)?);
            }
        }
        let mut plan = Plan::zones(NODES).set(&format!("delivery.max_unconfirmed_deliveries={UNCONFIRMED_DELIVERIES}"));
        plan.groups = GROUPS;
        plan.home = Some(home.to_owned());
        plan.binary.clone_from(&options.binary);
        plan.environment.extend(options.environment.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(Self { nodes: Nodes::form(&plan).await?, disks })
    }

    /// Stops the daemons gracefully and unmounts their disks.
    ///
    /// # Errors
    /// Fails if a daemon does not exit cleanly.
    pub fn stop(self) -> Outcome {
        let Self { nodes, disks: _disks } = self;
        nodes.end()
    }

    /// The disk of a node.
    ///
    /// # Errors
    /// Fails if the node has no simulated disk.
    pub fn disk(&self, id: u64) -> Outcome<&LoopDisk> {
        self.disks.get(&id).with_context(|| format!("node {id} has no disk of its own"))
    }
}
