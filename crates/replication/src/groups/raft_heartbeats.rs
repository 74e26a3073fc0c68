//! Runs the Raft heartbeats of all groups in one task. A group that does not take its heartbeat delays no other.

use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::watch;

use crate::groups::Groups;
use crate::runtime;

/// Runs until the node begins to stop. From then on, each group uses its own timer.
pub(super) async fn run(groups: Arc<Groups>, mut stopped: watch::Receiver<bool>) {
    let start = runtime::now();
    loop {
        tokio::select! {
            biased;
            _ = stopped.changed() => return,
            () = groups.shards.added.notified() => {}
            _ = join_all(groups.all().map(|group| group.send_heartbeats_from(start))) => return,
        }
    }
}
