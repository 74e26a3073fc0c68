//! Checks the host: process limits, the clock, core dumps and swap.

use crate::doctor::finding::{Check, Finding};
use crate::doctor::judge::bytes;
use crate::doctor::readings::{Host, Limit, Seen};
use crate::limits::{CLOCK_LEAST_MS, CLOCK_MOST_MS, OPEN_FILES_SPARE_COUNT, OPEN_FILES_WANTED_COUNT};

/// Runs all host checks. `connections` is the configured connection limit.
pub fn all(host: &Host, connections: Option<u64>) -> [Finding; 6] {
    [open_files(host, connections), clock(host), clock_sync(host), core_dumps(host), swap(host), memory(host)]
}

fn open_files(host: &Host, connections: Option<u64>) -> Finding {
    const CHECK: Check = Check::OpenFiles;
    let limit = match &host.open_files_limit {
        Ok(Some(limit)) => *limit,
        Ok(None) => return Finding::ok(CHECK, "no limit"),
        Err(why) => return Finding::skipped(CHECK, why),
    };
    let seen = format!("the limit is {limit} open files");
    let advice = format!(
        "raise the limit to {OPEN_FILES_WANTED_COUNT} with `LimitNOFILE=` in the systemd unit, or `--ulimit \
         nofile=` for a container"
    );
    match connections.map(|count| count.saturating_add(OPEN_FILES_SPARE_COUNT)) {
        Some(needed) if limit < needed => {
            let seen = format!("{seen}, fewer than the {needed} that `limits.connections` and the databases need");
            Finding::fail(CHECK, seen, advice)
        }
        _ if limit < OPEN_FILES_WANTED_COUNT => Finding::warn(CHECK, seen, advice),
        _ => Finding::ok(CHECK, seen),
    }
}

fn clock(host: &Host) -> Finding {
    const CHECK: Check = Check::Clock;
    let seen = format!("the system time is {}", host.wall.rfc3339_seconds());
    if (CLOCK_LEAST_MS..CLOCK_MOST_MS).contains(&host.wall.0) {
        return Finding::ok(CHECK, seen);
    }
    Finding::fail(CHECK, seen, "set the clock and enable time synchronization: `timedatectl set-ntp true`")
}

fn clock_sync(host: &Host) -> Finding {
    const CHECK: Check = Check::ClockSync;
    match &host.synchronised {
        Ok(true) => Finding::ok(CHECK, "systemd-timesyncd has synchronized the clock since boot"),
        Ok(false) => Finding::warn(
            CHECK,
            "systemd-timesyncd is running but has not synchronized the clock yet",
            "run `timedatectl timesync-status`: the time servers may be unreachable",
        ),
        Err(why) => Finding::skipped(CHECK, why),
    }
}

fn core_dumps(host: &Host) -> Finding {
    const CHECK: Check = Check::CoreDumps;
    let (limit, pattern) = match (&host.core_limit_bytes, &host.core_pattern) {
        (Ok(limit), Ok(pattern)) => (*limit, pattern.as_str()),
        (Err(why), _) | (_, Err(why)) => return Finding::skipped(CHECK, why),
    };
    let advice = "set `LimitCORE=0` in the systemd unit, or run `ulimit -c 0` before starting the daemon";
    match (limit, pattern.strip_prefix('|')) {
        (Some(0), None) => Finding::ok(CHECK, "core dumps are disabled"),
        // systemd-coredump honors the process limit, although the kernel does not enforce it for pipes.
        (Some(0), Some(program)) if program.contains("systemd-coredump") => {
            Finding::ok(CHECK, "core dumps are disabled")
        }
        (Some(0), Some(_)) => Finding::warn(
            CHECK,
            "the kernel pipes core dumps to a program, regardless of the process limit",
            "make sure that the program in /proc/sys/kernel/core_pattern discards core dumps of basculed",
        ),
        (Some(limit), _) => Finding::warn(CHECK, format!("core dumps of up to {} are enabled", bytes(limit)), advice),
        (None, _) => Finding::warn(CHECK, "core dumps are enabled, with no size limit", advice),
    }
}

fn swap(host: &Host) -> Finding {
    const CHECK: Check = Check::Swap;
    let swaps = match &host.swaps {
        Ok(swaps) => swaps,
        Err(why) => return Finding::skipped(CHECK, why),
    };
    if swaps.is_empty() {
        return Finding::ok(CHECK, "no swap is configured");
    }
    let seen = format!("memory can be swapped to {}", swaps.join(", "));
    if host.swap_limit_bytes == Ok(Some(0)) {
        return Finding::ok(CHECK, "swap is configured, but disabled for the daemon's cgroup");
    }
    Finding::warn(CHECK, seen, "set `MemorySwapMax=0` in the systemd unit, encrypt the swap, or turn it off")
}

/// Informational only, because the memory needed depends on the workload.
fn memory(host: &Host) -> Finding {
    const CHECK: Check = Check::MemoryLimit;
    let number =
        |seen: &Seen<u64>| seen.as_ref().map_or_else(|_| "an unknown amount".to_owned(), |count| bytes(*count));
    let machine = number(&host.memory_bytes);
    match &host.memory_limit_bytes {
        Ok(limit) => match limit_below(*limit, &host.memory_bytes) {
            Some(limit) => Finding::ok(CHECK, format!("the limit is {}; the machine has {machine}", bytes(limit))),
            None => Finding::ok(CHECK, format!("no limit; the machine has {machine}")),
        },
        Err(why) => Finding::skipped(CHECK, why),
    }
}

/// Treats a limit at or above the machine's memory as no limit.
fn limit_below(limit: Limit, machine: &Seen<u64>) -> Limit {
    limit.filter(|limit| machine.as_ref().map_or(true, |all| limit < all))
}
