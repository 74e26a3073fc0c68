//! Tests that a cluster repairs damaged files without a person, and that no node gives up the only good copy.
//!
//! In: whole daemons, and single bits flipped in the files of their data folders.
//! Out: the cluster's status, metrics and logs, and the events that are still there.
//! Never: a command that helps the damaged node.

mod kept;
mod repaired;

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bascule_api::admin::v1::NodeStorage;
use bascule_tests::Outcome;
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{LONG_PAUSE, until_every};

pub const SCRUB_OFTEN: &str = "storage.scrub_pause_ms=500";

fn three_nodes() -> Plan {
    Plan::zones(3).set(SCRUB_OFTEN)
}

/// Returns the files in `folder` whose name contains `part`, in the order of their names.
fn files(folder: &Path, part: &str) -> Outcome<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| folder.display().to_string())?.flatten();
    let mut paths: Vec<_> =
        entries.filter(|it| it.file_name().to_string_lossy().contains(part)).map(|it| it.path()).collect();
    paths.sort();
    Ok(paths)
}

/// Flips one bit in place, as a disk would.
fn flip(path: &Path, offset: u64) -> Outcome {
    let (file, mut byte) = (OpenOptions::new().read(true).write(true).open(path)?, [0]);
    file.read_exact_at(&mut byte, offset).with_context(|| path.display().to_string())?;
    Ok(file.write_all_at(&[byte[0] ^ 4], offset)?)
}

/// Flips a bit in the list of table files, which makes all tables unusable.
pub fn flip_manifest(data: &Path) -> Outcome {
    flip(files(&data.join("tables"), "MANIFEST")?.first().context("there is no manifest")?, 20)
}

/// Flips a bit in the value of the first entry of the control group that the newest segments hold. No test writes
/// enough to that group for a purge.
pub fn flip_needed_entry(data: &Path) -> Outcome {
    // A put with a key of 17 bytes: group 0 and the kind of an entry. The index and the value's length follow.
    let put = [1, 0, 0, 0, 17, 0, 0, 0, 0, 0, 0, 0, 0, 1];
    for path in files(&data.join("log"), ".segment")?.iter().rev() {
        if let Some(at) = fs::read(path)?.windows(put.len()).position(|bytes| bytes == put) {
            return flip(path, (at + put.len() + 8 + 4 + 7) as u64);
        }
    }
    anyhow::bail!("no segment in {} has an entry of the control group", data.display())
}

fn has_logged(daemon: &Daemon, words: &str) -> Outcome<bool> {
    Ok(fs::read_to_string(daemon.log_path())?.contains(words))
}

/// Waits until node `asked` reports something about the files of `node` that satisfies `is_expected`.
pub async fn await_storage(
    nodes: &Nodes,
    (asked, node): (u64, u64),
    is_expected: impl Fn(&NodeStorage) -> bool,
) -> Outcome<NodeStorage> {
    let mut last = None;
    let found = until_every(LONG_PAUSE, "the expected report on a node's files", FORM_LIMIT, async || {
        let status = nodes.status(asked).await.ok();
        last = status.and_then(|status| status.storage.into_iter().find(|it| it.node_id == node));
        Ok(last.clone().filter(&is_expected))
    });
    let found = found.await;
    found.with_context(|| {
        format!("node {node}: {last:?}\n{}", nodes.node(node).map(Daemon::log_tail).unwrap_or_default())
    })
}
