//! Starts the history of events, and decides how much of the disk it may use.
//!
//! Call [`start`] before the groups start, and add `History::reader` to the readers of steps. Call [`connect`] once the
//! groups run, and [`stop`] after they have stopped.

use std::sync::Arc;

use opentelemetry::metrics::Meter;

use bascule_history::query::{History, HistoryPorts};
use bascule_ports::node_queries::NodeQueries;
use bascule_statemachine::ports::disk_space::{DataDisk, DiskPressure};
use bascule_statemachine::ports::propose::Propose;
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::disk::data_dir::DataDir;
use crate::process::runtimes::Runtimes;
use crate::process::system::Env;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;

/// Opens the history, or deletes it if it is off. It reports its problems as gaps, and does not stop the node.
#[must_use]
pub fn start(
    settings: &Settings,
    folder: &DataDir,
    bootstrap: &Bootstrap,
    views: &Arc<ViewStore>,
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> Arc<History> {
    let (thresholds, data, config) = (settings.space, folder.path().to_owned(), settings.history);
    let disk_allowance = move |used_bytes: u64| {
        let disk = thresholds.measure(&data, DiskPressure::Ample);
        disk.map_or(config.max_bytes, |disk| allowance(config.max_bytes, &disk, used_bytes))
    };
    let ports = HistoryPorts {
        node: bootstrap.identity.node,
        folder: folder.history(),
        cipher: bootstrap.keys.at_rest.clone(),
        crypto: Arc::clone(&bootstrap.payload_crypto),
        views: Arc::clone(views),
        clock: Arc::clone(&env.clock),
        spawn: runtimes.tasks(),
        disk_allowance: Box::new(disk_allowance),
    };
    History::start(config, ports, meter)
}

/// Lets the history ask the other nodes, and answer them.
pub fn connect(history: &Arc<History>, services: &BaseServices) {
    let groups = || Arc::clone(&services.groups);
    history.connect(&(groups() as Arc<dyn NodeQueries>), &(groups() as Arc<dyn Propose>));
}

/// Writes what is queued, and closes the files.
pub async fn stop(history: &History) {
    history.stop().await;
}

/// At most 5 % of the disk. The history shrinks well before the node would refuse events, but keeps a 64th of its size,
/// so that the latest events can still be explained.
fn allowance(max_bytes: u64, disk: &DataDisk, used_bytes: u64) -> u64 {
    let most = max_bytes.min(disk.total_bytes / 20);
    let reserved = disk.refuse_below_bytes.saturating_add(disk.refuse_below_bytes / 4);
    disk.free_bytes.saturating_add(used_bytes).saturating_sub(reserved).clamp(most / 64, most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_gives_way_before_events_are_refused() {
        // The disk's size, its free space, the history's size, and its allowance.
        for (total_bytes, free_bytes, used, expected) in [
            (100_000, 50_000, 0, 1_024),
            (10_000, 9_000, 0, 500),
            (100_000, 5_000, 1_024, 1_024),
            (100_000, 4_500, 1_024, 524),
            (100_000, 4_000, 524, 16),
            (100_000, 0, 16, 16),
        ] {
            let disk = DataDisk { free_bytes, total_bytes, refuse_below_bytes: 4_000, stage: DiskPressure::Ample };
            assert_eq!(allowance(1_024, &disk, used), expected, "{free_bytes} of {total_bytes} free");
        }
    }
}
