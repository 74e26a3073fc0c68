//! Checks regularly that the node's keys and certificates are still usable on disk.
//!
//! A running node has them in memory, so a damaged or deleted file would otherwise show only at its next start.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::sync::oneshot;

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_ports::cluster::CANNOT_START;
use bascule_providers::folder::key_file;
use bascule_view::View;

use crate::config::Settings;
use crate::limits::{FILE_CHECK_CONFIRM_MS, FILE_CHECK_INTERVAL_MS};
use crate::services::preflight;
use crate::services::readiness::Readiness;

const HELP: &str = "docs/troubleshooting.md#files-unusable";

/// Starts the checks, which end with the node's services.
pub fn start(settings: &Settings, readiness: &Arc<Readiness>, meter: &Meter, spawn: &Arc<dyn Spawn>) {
    let unusable = meter
        .u64_gauge("bascule_files_unusable")
        .with_description(
            "1 if a key, certificate or revocation list that the node needs is missing or invalid on disk.",
        )
        .build();
    let (settings, readiness, blocking) = (Arc::new(settings.clone()), Arc::clone(readiness), Arc::clone(spawn));
    let checking = async move {
        let (mut last, mut reported) = (None, None);
        while let Some(view) = readiness.view() {
            let (settings, (done, result)) = (Arc::clone(&settings), oneshot::channel());
            blocking.block(TaskKind::Maintenance, Box::new(move || drop(done.send(find_problem(&settings, &view)))));
            let Ok(found) = result.await else { return };
            // Files are replaced one by one, and a new key takes a moment to reach every node.
            let is_unconfirmed = found.is_some() && last.is_none();
            if !is_unconfirmed {
                if let Some(problem) = found.as_ref().filter(|_| found != reported) {
                    tracing::error!("this node {problem}");
                }
                unusable.record(u64::from(found.is_some()), &[]);
                readiness.set_file_check(found.clone().map_or(Ok(()), Err));
                reported.clone_from(&found);
            }
            let pause_ms = if found.is_some() { FILE_CHECK_CONFIRM_MS } else { FILE_CHECK_INTERVAL_MS };
            last = found;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    };
    spawn.spawn(TaskKind::Maintenance, Box::pin(checking));
}

/// The text continues "this node".
fn find_problem(settings: &Settings, view: &View) -> Option<String> {
    let Err(error) = preflight::keys_and_certificates(settings) else { return missing_keys(settings, view) };
    Some(format!("{CANNOT_START}: {}. Do not restart it until this is corrected ({HELP})", error.chain()))
}

/// Reports the versions of local customer-managed keys that have no file. The text continues "this node".
#[must_use]
pub fn missing_keys(settings: &Settings, view: &View) -> Option<String> {
    let files = view.keys.local_versions().filter_map(|version| key_file(&settings.key_folder, version));
    let missing: Vec<_> = files.filter(|path| !path.exists()).collect();
    let (first, count) = (missing.first()?.display(), missing.len());
    Some(format!(
        "lacks {count} of the files of local customer-managed keys, such as `{first}`, and cannot decrypt their data \
         without them ({HELP})"
    ))
}
