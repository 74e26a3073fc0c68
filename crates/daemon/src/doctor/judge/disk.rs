//! Checks the data disk: file system type, sync latency and free space.

use bascule_statemachine::ports::space::Stage;

use crate::doctor::finding::{Check, Finding};
use crate::doctor::judge::bytes;
use crate::doctor::readings::Disk;
use crate::limits::{INODES_LEAST_COUNT, INODES_WANTED_COUNT, SYNC_BAD_US, SYNC_GOOD_US, SYNC_UNREAL_US};

/// The durability of a file system type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Worth {
    /// Synced data is durable.
    Keeps,
    /// Data is lost on power-off or when the container is removed.
    Forgets,
    /// Durability depends on another machine or process.
    Elsewhere,
}

/// Magic numbers as statfs(2) lists them.
const KINDS: [(u64, &str, Worth); 16] = [
    (0xEF53, "ext4", Worth::Keeps),
    (0x5846_5342, "xfs", Worth::Keeps),
    (0x9123_683E, "btrfs", Worth::Keeps),
    (0x2FC1_2FC1, "zfs", Worth::Keeps),
    (0xF2F5_2010, "f2fs", Worth::Keeps),
    (0xCA45_1A4E, "bcachefs", Worth::Keeps),
    (0x0102_1994, "tmpfs", Worth::Forgets),
    (0x8584_58F6, "ramfs", Worth::Forgets),
    (0x794C_7630, "overlay", Worth::Forgets),
    (0x6969, "nfs", Worth::Elsewhere),
    (0xFF53_4D42, "cifs", Worth::Elsewhere),
    (0xFE53_4D42, "smb", Worth::Elsewhere),
    (0x0102_1997, "9p", Worth::Elsewhere),
    (0x6573_5546, "fuse", Worth::Elsewhere),
    (0x00C3_6400, "ceph", Worth::Elsewhere),
    (0x0BD0_0BD0, "lustre", Worth::Elsewhere),
];

/// Runs all disk checks.
pub fn all(disk: &Disk, election_min_ms: u64) -> [Finding; 4] {
    [kind(disk), syncs(disk, election_min_ms), space(disk), inodes(disk)]
}

fn kind(disk: &Disk) -> Finding {
    const CHECK: Check = Check::FileSystem;
    let magic = match &disk.kind {
        Ok(magic) => *magic,
        Err(why) => return Finding::skipped(CHECK, why),
    };
    let at = disk.at.display();
    if disk.read_only {
        let seen = format!("`{at}` is mounted read-only");
        return Finding::fail(
            CHECK,
            seen,
            "remount it read-write; if the kernel made it read-only, check the kernel log for disk errors",
        );
    }
    let Some((_, name, worth)) = KINDS.iter().find(|(number, ..)| *number == magic) else {
        let seen = format!("`{at}` has an unknown file system type ({magic:#x})");
        return Finding::warn(CHECK, seen, "use ext4 or xfs");
    };
    let seen = format!("`{at}` is {name}");
    match worth {
        Worth::Keeps => Finding::ok(CHECK, seen),
        Worth::Forgets => {
            let advice = "put `node.data` on a persistent disk: data on this file system is lost on power-off or when \
                 the container is removed";
            Finding::warn(CHECK, seen, advice)
        }
        Worth::Elsewhere => {
            let advice = "put `node.data` on a local disk: on this file system, durability depends on another machine or \
                 process";
            Finding::warn(CHECK, seen, advice)
        }
    }
}

fn syncs(disk: &Disk, election_min_ms: u64) -> Finding {
    const CHECK: Check = Check::SyncLatency;
    let mut syncs = match &disk.syncs_us {
        Ok(syncs) => syncs.clone(),
        Err(why) => return Finding::skipped(CHECK, why),
    };
    syncs.sort_unstable();
    let (Some(median), Some(worst)) = (syncs.get(syncs.len() / 2).copied(), syncs.last().copied()) else {
        return Finding::skipped(CHECK, "no sync completed in time");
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
        return Finding::fail(CHECK, seen, advice);
    }
    if worst > election_us / 2 {
        let advice = format!(
            "check for other heavy writers on this disk, or raise `raft.election_min_ms` ({election_min_ms}) \
             to more than twice the worst sync time"
        );
        return Finding::warn(CHECK, seen, advice);
    }
    if median > SYNC_GOOD_US {
        let advice = "put `node.data` on a disk that syncs within 10 ms, such as a server SSD or one with a battery-backed \
             cache";
        return Finding::warn(CHECK, seen, advice);
    }
    if median < SYNC_UNREAL_US {
        let advice =
            "syncs are implausibly fast: make sure that no virtual disk cache or preloaded library ignores them";
        return Finding::warn(CHECK, seen, advice);
    }
    Finding::ok(CHECK, seen)
}

fn millis(us: u64) -> String {
    format!("{:.2} ms", us as f64 / 1_000.0)
}

fn space(disk: &Disk) -> Finding {
    const CHECK: Check = Check::DiskSpace;
    const PAGE: &str = "free up space or enlarge the disk: docs/troubleshooting.md#disk-full";
    let (free, all) = match &disk.bytes {
        Ok(counts) => *counts,
        Err(why) => return Finding::skipped(CHECK, why),
    };
    let space = disk.limits.judge(free, all, Stage::Ample);
    let refuse = bytes(space.refuse_below_bytes);
    let seen = format!("{} of {} are free at `{}`", bytes(free), bytes(all), disk.at.display());
    match space.stage {
        Stage::Ample => Finding::ok(CHECK, seen),
        Stage::Low => Finding::warn(CHECK, format!("{seen}; below {refuse} new events are refused"), PAGE),
        Stage::Refusing => Finding::fail(CHECK, format!("{seen}, less than {refuse}: new events are refused"), PAGE),
        Stage::Paused => {
            Finding::fail(CHECK, format!("{seen}, which is below `storage.pause_free`: all writes are paused"), PAGE)
        }
    }
}

fn inodes(disk: &Disk) -> Finding {
    const CHECK: Check = Check::Inodes;
    let advice = "delete unneeded files, or recreate the file system with more inodes";
    match &disk.inodes {
        Err(why) => Finding::skipped(CHECK, why),
        Ok((_, 0)) => Finding::ok(CHECK, "this file system allocates inodes on demand"),
        Ok((free, all)) => {
            let seen = format!("{free} of {all} are free");
            match *free {
                ..INODES_LEAST_COUNT => Finding::fail(CHECK, seen, advice),
                INODES_LEAST_COUNT..INODES_WANTED_COUNT => Finding::warn(CHECK, seen, advice),
                _ => Finding::ok(CHECK, seen),
            }
        }
    }
}
