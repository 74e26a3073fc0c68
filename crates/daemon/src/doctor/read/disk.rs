//! Inspects the disks of the node's folders, which may not exist yet, and measures their sync latency.

use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{StatVfsMountFlags, statfs, statvfs};

use crate::config::Settings;
use crate::config::space::SpaceThresholds;
use crate::disk::data_dir;
use crate::doctor::read::paths;
use crate::doctor::readings::{DiskReadings, DiskUse};
use crate::limits::{PROBE_LIMIT_MS, PROBE_LIMIT_SYNCS, PROBE_WRITE_BYTES};
use crate::process::system::{self, System};

/// The disk hangs if the test syncs take this long.
const HANG_LIMIT: Duration = Duration::from_secs(5);

/// Inspects the disk that contains `data`.
pub fn read(data: &Path, limits: SpaceThresholds) -> DiskReadings {
    let disk = describe(nearest_existing(data), limits);
    let folder = disk.at.clone();
    let syncs = system::within(HANG_LIMIT, move || probe(&folder, &System)).map(Option::unwrap_or_default);
    let syncs_us = syncs.map_err(|error| format!("cannot write in `{}`: {error}", disk.at.display()));
    DiskReadings { syncs_us, ..disk }
}

/// Inspects the disks of the other folders whose content must outlast a power cut. Writes nothing to them.
pub fn others(settings: &Settings) -> Vec<(DiskUse, DiskReadings)> {
    let data = &settings.node.data;
    let device = |path: &Path| path.metadata().ok().map(|facts| facts.dev());
    let moved = paths::entries(data).filter(|part| part.exists() && device(part) != device(data));
    let keys = [&settings.root_key, &settings.key_folder, &settings.tls.folder];
    let mut folders = keys.map(|path| (DiskUse::Keys, path.clone())).to_vec();
    folders.extend(moved.chain(settings.delivery.log_folder.clone()).map(|path| (DiskUse::Data, path)));
    folders.extend(settings.backup.folder().map(|path| (DiskUse::Backups, path.clone())));
    // A link can lead to another disk.
    let inspect = |path: PathBuf| describe(nearest_existing(&path.canonicalize().unwrap_or(path)), settings.space);
    folders.into_iter().map(|(used, path)| (used, inspect(path))).collect()
}

fn describe(at: PathBuf, limits: SpaceThresholds) -> DiskReadings {
    let failed = |error: rustix::io::Errno| format!("cannot inspect `{}`: {error}", at.display());
    let counts = statvfs(&at).map_err(failed);
    // The magic number has 32 bits, although the field's type varies by platform.
    let kind = statfs(&at).map(|seen| (seen.f_type as u64) & 0xFFFF_FFFF).map_err(failed);
    DiskReadings {
        kind,
        read_only: counts.as_ref().is_ok_and(|seen| seen.f_flag.contains(StatVfsMountFlags::RDONLY)),
        bytes: counts.as_ref().map_err(String::clone).map(|seen| {
            let of = |blocks: u64| blocks.saturating_mul(seen.f_frsize);
            (of(seen.f_bavail), of(seen.f_blocks))
        }),
        limits,
        inodes: counts.map(|seen| (seen.f_favail, seen.f_files)),
        syncs_us: Err("the syncs were not measured".to_owned()),
        at,
    }
}

/// Returns `data` if it exists, otherwise its nearest existing ancestor.
fn nearest_existing(data: &Path) -> PathBuf {
    let there = data.ancestors().find(|path| path.is_dir());
    there.filter(|path| !path.as_os_str().is_empty()).unwrap_or(Path::new(".")).to_owned()
}

/// Syncs a small file repeatedly, up to a count and time limit, and returns each latency in microseconds.
fn probe(folder: &Path, clock: &System) -> io::Result<Vec<u64>> {
    let mut file = data_dir::unnamed_file(folder)?;
    let page = [0xB5; PROBE_WRITE_BYTES];
    let began = clock.monotonic_us();
    let mut syncs = Vec::with_capacity(PROBE_LIMIT_SYNCS);
    while syncs.len() < PROBE_LIMIT_SYNCS && clock.monotonic_us() - began < PROBE_LIMIT_MS * 1_000 {
        file.write_all(&page)?;
        let before = clock.monotonic_us();
        file.sync_data()?;
        syncs.push(clock.monotonic_us() - before);
    }
    Ok(syncs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_syncs_and_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let syncs = probe(folder.path(), &System).unwrap();
        assert!(!syncs.is_empty() && syncs.len() <= PROBE_LIMIT_SYNCS);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(probe(&folder.path().join("none"), &System).is_err());
    }

    #[test]
    fn missing_folder_is_inspected_through_its_nearest_ancestor() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(nearest_existing(&folder.path().join("a/b")), folder.path());
        assert_eq!(nearest_existing(folder.path()), folder.path());
        assert_eq!(nearest_existing(Path::new("nowhere/at/all")), Path::new("."));
        let disk = read(&folder.path().join("a"), SpaceThresholds::default());
        assert!(disk.kind.is_ok() && disk.bytes.is_ok_and(|(free, all)| free <= all) && !disk.read_only);
    }
}
