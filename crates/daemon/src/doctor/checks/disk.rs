//! Checks the node's disks: file system type, sync latency and free space.

use bascule_statemachine::ports::disk_space::DiskPressure;

use crate::doctor::checks::bytes;
use crate::doctor::finding::{Check, CheckResult, CheckStatus};
use crate::doctor::readings::{DiskReadings, DiskUse};
use crate::limits::{
    INODES_MIN_COUNT, INODES_WANTED_COUNT, KEYS_FREE_MIN_BYTES, SYNC_BAD_US, SYNC_GOOD_US, SYNC_IMPLAUSIBLE_US,
};

const IGNORED_SYNCS: &str =
    "syncs are implausibly fast: make sure that no virtual disk cache or preloaded library ignores them";

/// The durability of a file system type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FsDurability {
    /// Synced data is durable.
    Durable,
    /// Data is lost on power-off or when the container is removed.
    Volatile,
    /// Durability depends on another machine or process.
    Remote,
}

/// Magic numbers as statfs(2) lists them.
const KINDS: [(u64, &str, FsDurability); 16] = [
    (0xEF53, "ext4", FsDurability::Durable),
    (0x5846_5342, "xfs", FsDurability::Durable),
    (0x9123_683E, "btrfs", FsDurability::Durable),
    (0x2FC1_2FC1, "zfs", FsDurability::Durable),
    (0xF2F5_2010, "f2fs", FsDurability::Durable),
    (0xCA45_1A4E, "bcachefs", FsDurability::Durable),
    (0x0102_1994, "tmpfs", FsDurability::Volatile),
    (0x8584_58F6, "ramfs", FsDurability::Volatile),
    (0x794C_7630, "overlay", FsDurability::Volatile),
    (0x6969, "nfs", FsDurability::Remote),
    (0xFF53_4D42, "cifs", FsDurability::Remote),
    (0xFE53_4D42, "smb", FsDurability::Remote),
    (0x0102_1997, "9p", FsDurability::Remote),
    (0x6573_5546, "fuse", FsDurability::Remote),
    (0x00C3_6400, "ceph", FsDurability::Remote),
    (0x0BD0_0BD0, "lustre", FsDurability::Remote),
];

/// Runs all disk checks.
pub fn all(disk: &DiskReadings, election_min_ms: u64) -> [CheckResult; 4] {
    [kind(disk), syncs(disk, election_min_ms), space(disk), inodes(disk)]
}

/// Runs the same checks on a separate audit disk, and reports the worst result.
pub fn audit(disk: Option<&DiskReadings>, election_min_ms: u64) -> CheckResult {
    const CHECK: Check = Check::AuditDisk;
    let Some(disk) = disk else { return CheckResult::ok(CHECK, "the audit logs are in the data folder") };
    if let Err(why) = &disk.syncs_us {
        return CheckResult::fail(CHECK, why, "free some space, or give the daemon's user access to `audit.dir`");
    }
    let problems = all(disk, election_min_ms).into_iter().filter(|result| result.status != CheckStatus::Ok);
    let worst = problems.max_by_key(|result| result.status).unwrap_or_else(|| space(disk));
    CheckResult { check: CHECK, advice: worst.advice.replace("node.data", "audit.dir"), ..worst }
}

/// Checks the folders of keys, moved data and backups. They only need to be durable, writable and not full.
pub fn others(disks: &[(DiskUse, DiskReadings)]) -> CheckResult {
    const CHECK: Check = Check::OtherDisks;
    let mut problems: Vec<String> = disks.iter().filter_map(|(used, disk)| other_problem(*used, disk)).collect();
    problems.dedup();
    if !problems.is_empty() {
        return CheckResult::warn(CHECK, problems.join("; "), "put these folders on a persistent disk with free space");
    }
    match disks.iter().find_map(|(_, disk)| disk.kind.as_ref().and(disk.bytes.as_ref()).err()) {
        Some(why) => CheckResult::skipped(CHECK, why),
        None => CheckResult::ok(CHECK, format!("{} folders are on durable disks that have room", disks.len())),
    }
}

fn other_problem(used: DiskUse, disk: &DiskReadings) -> Option<String> {
    let (at, magic) = (disk.at.display(), *disk.kind.as_ref().ok()?);
    let Some((_, name, worth)) = KINDS.iter().find(|(number, ..)| *number == magic) else {
        return Some(format!("`{at}` has an unknown file system type ({magic:#x})"));
    };
    match (worth, used) {
        // systemd and Kubernetes supply a key in this way at each start.
        (FsDurability::Volatile, DiskUse::Keys) if disk.read_only => return None,
        (FsDurability::Durable, _) | (FsDurability::Remote, DiskUse::Backups) => {}
        _ => return Some(format!("`{at}` is {name}")),
    }
    if disk.read_only {
        return Some(format!("`{at}` is mounted read-only"));
    }
    let (free, all) = *disk.bytes.as_ref().ok()?;
    let is_low = match used {
        DiskUse::Keys => free < KEYS_FREE_MIN_BYTES,
        DiskUse::Data | DiskUse::Backups => {
            !matches!(disk.limits.classify(free, all, DiskPressure::Ample).stage, DiskPressure::Ample)
        }
    };
    if is_low {
        return Some(format!("only {} are free at `{at}`", bytes(free)));
    }
    (inodes(disk).status == CheckStatus::Fail).then(|| format!("`{at}` has almost no free inodes"))
}

fn kind(disk: &DiskReadings) -> CheckResult {
    const CHECK: Check = Check::FileSystem;
    let magic = match &disk.kind {
        Ok(magic) => *magic,
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    let at = disk.at.display();
    if disk.read_only {
        let seen = format!("`{at}` is mounted read-only");
        return CheckResult::fail(
            CHECK,
            seen,
            "remount it read-write; if the kernel made it read-only, check the kernel log for disk errors",
        );
    }
    let Some((_, name, worth)) = KINDS.iter().find(|(number, ..)| *number == magic) else {
        let seen = format!("`{at}` has an unknown file system type ({magic:#x})");
        return CheckResult::warn(CHECK, seen, "use ext4 or xfs");
    };
    let seen = format!("`{at}` is {name}");
    match worth {
        FsDurability::Durable if ignores_syncs(disk) => {
            CheckResult::warn(CHECK, format!("{seen}, but its syncs take no time"), IGNORED_SYNCS)
        }
        FsDurability::Durable => CheckResult::ok(CHECK, seen),
        FsDurability::Volatile => {
            let advice = "put `node.data` on a persistent disk: data on this file system is lost on power-off or when \
                 the container is removed";
            CheckResult::warn(CHECK, seen, advice)
        }
        FsDurability::Remote => {
            let advice = "put `node.data` on a local disk: on this file system, durability depends on another machine or \
                 process";
            CheckResult::warn(CHECK, seen, advice)
        }
    }
}

fn syncs(disk: &DiskReadings, election_min_ms: u64) -> CheckResult {
    const CHECK: Check = Check::SyncLatency;
    let mut syncs = match &disk.syncs_us {
        Ok(syncs) => syncs.clone(),
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    syncs.sort_unstable();
    let (Some(median), Some(worst)) = (syncs.get(syncs.len() / 2).copied(), syncs.last().copied()) else {
        let seen = format!("a sync in `{}` hangs", disk.at.display());
        return CheckResult::fail(CHECK, seen, "check the disk and `dmesg`: docs/troubleshooting.md#disk-hangs");
    };
    let seen = format!(
        "{} syncs of 4 KiB in `{}`: median {}, worst {}",
        syncs.len(),
        disk.at.display(),
        millis(median),
        millis(worst)
    );
    let election_us = election_min_ms.saturating_mul(1_000);
    if median > SYNC_BAD_US {
        let advice = "put `node.data` on a faster disk: every acknowledgement waits for at least one sync";
        return CheckResult::fail(CHECK, seen, advice);
    }
    if worst > election_us / 2 {
        let advice = format!(
            "check for other heavy writers on this disk, or raise `raft.election_min_ms` ({election_min_ms}) \
             to more than twice the worst sync time"
        );
        return CheckResult::warn(CHECK, seen, advice);
    }
    if median > SYNC_GOOD_US {
        let advice = "put `node.data` on a disk that syncs within 10 ms, such as a server SSD or one with a battery-backed \
             cache";
        return CheckResult::warn(CHECK, seen, advice);
    }
    if ignores_syncs(disk) {
        return CheckResult::warn(CHECK, seen, IGNORED_SYNCS);
    }
    CheckResult::ok(CHECK, seen)
}

/// Whether most syncs are too fast to have reached a disk.
fn ignores_syncs(disk: &DiskReadings) -> bool {
    let syncs = disk.syncs_us.as_deref().unwrap_or_default();
    syncs.iter().filter(|us| **us < SYNC_IMPLAUSIBLE_US).count() > syncs.len() / 2
}

fn millis(us: u64) -> String {
    format!("{:.2} ms", us as f64 / 1_000.0)
}

fn space(disk: &DiskReadings) -> CheckResult {
    const CHECK: Check = Check::DiskSpace;
    const PAGE: &str = "free up space or enlarge the disk: docs/troubleshooting.md#disk-full";
    let (free, all) = match &disk.bytes {
        Ok(counts) => *counts,
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    let space = disk.limits.classify(free, all, DiskPressure::Ample);
    let refuse = bytes(space.refuse_below_bytes);
    let seen = format!("{} of {} are free at `{}`", bytes(free), bytes(all), disk.at.display());
    match space.stage {
        DiskPressure::Ample => CheckResult::ok(CHECK, seen),
        DiskPressure::Low => CheckResult::warn(CHECK, format!("{seen}; below {refuse} new events are refused"), PAGE),
        DiskPressure::Refusing => {
            CheckResult::fail(CHECK, format!("{seen}, less than {refuse}: new events are refused"), PAGE)
        }
        DiskPressure::Paused => CheckResult::fail(
            CHECK,
            format!("{seen}, which is below `storage.pause_free`: all writes are paused"),
            PAGE,
        ),
    }
}

fn inodes(disk: &DiskReadings) -> CheckResult {
    const CHECK: Check = Check::Inodes;
    let advice = "delete unneeded files, or recreate the file system with more inodes";
    match &disk.inodes {
        Err(why) => CheckResult::skipped(CHECK, why),
        Ok((_, 0)) => CheckResult::ok(CHECK, "this file system allocates inodes on demand"),
        Ok((free, all)) => {
            let seen = format!("{free} of {all} are free");
            match *free {
                ..INODES_MIN_COUNT => CheckResult::fail(CHECK, seen, advice),
                INODES_MIN_COUNT..INODES_WANTED_COUNT => CheckResult::warn(CHECK, seen, advice),
                _ => CheckResult::ok(CHECK, seen),
            }
        }
    }
}
