//! Checks the host: process limits, the clock, core dumps and swap.

use crate::doctor::checks::bytes;
use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::{HostReadings, Observation, ResourceLimit};
use crate::limits::{CLOCK_MAX_MS, CLOCK_MIN_MS, OPEN_FILES_SPARE_COUNT, OPEN_FILES_WANTED_COUNT};

/// Runs all host checks. `connections` is the configured connection limit.
pub fn all(host: &HostReadings, connections: Option<u64>) -> [CheckResult; 6] {
    [open_files(host, connections), clock(host), clock_sync(host), core_dumps(host), swap(host), memory(host)]
}

fn open_files(host: &HostReadings, connections: Option<u64>) -> CheckResult {
    const CHECK: Check = Check::OpenFiles;
    let limit = match &host.open_files_limit {
        Ok(Some(limit)) => *limit,
        Ok(None) => return CheckResult::ok(CHECK, "no limit"),
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    let seen = format!("the limit is {limit} open files");
    let advice = format!(
        "raise the limit to {OPEN_FILES_WANTED_COUNT} with `LimitNOFILE=` in the systemd unit, or `--ulimit \
         nofile=` for a container"
    );
    match connections.map(|count| count.saturating_add(OPEN_FILES_SPARE_COUNT)) {
        Some(needed) if limit < needed => {
            let seen = format!("{seen}, fewer than the {needed} that `limits.connections` and the databases need");
            CheckResult::fail(CHECK, seen, advice)
        }
        _ if limit < OPEN_FILES_WANTED_COUNT => CheckResult::warn(CHECK, seen, advice),
        _ => CheckResult::ok(CHECK, seen),
    }
}

fn clock(host: &HostReadings) -> CheckResult {
    const CHECK: Check = Check::Clock;
    let seen = format!("the system time is {}", host.wall.rfc3339_seconds());
    if (CLOCK_MIN_MS..CLOCK_MAX_MS).contains(&host.wall.0) {
        return CheckResult::ok(CHECK, seen);
    }
    CheckResult::fail(CHECK, seen, "set the clock and enable time synchronization: `timedatectl set-ntp true`")
}

fn clock_sync(host: &HostReadings) -> CheckResult {
    const CHECK: Check = Check::ClockSync;
    match &host.synchronised {
        Ok(true) => CheckResult::ok(CHECK, "systemd-timesyncd has synchronized the clock in the last day"),
        Ok(false) => CheckResult::warn(
            CHECK,
            "systemd-timesyncd is running but has not synchronized the clock in the last day",
            "run `timedatectl timesync-status`: the time servers may be unreachable",
        ),
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}

fn core_dumps(host: &HostReadings) -> CheckResult {
    const CHECK: Check = Check::CoreDumps;
    let advice = "restart the daemon with this build, which disables core dumps when it starts";
    match &host.core_limit_bytes {
        Ok(Some(0)) => CheckResult::ok(CHECK, "core dumps are disabled"),
        Ok(Some(limit)) => {
            CheckResult::warn(CHECK, format!("core dumps of up to {} are enabled", bytes(*limit)), advice)
        }
        Ok(None) => CheckResult::warn(CHECK, "core dumps are enabled, with no size limit", advice),
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}

fn swap(host: &HostReadings) -> CheckResult {
    const CHECK: Check = Check::Swap;
    let swaps = match &host.swaps {
        Ok(swaps) => swaps,
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    if swaps.is_empty() {
        return CheckResult::ok(CHECK, "no swap is configured");
    }
    let seen = format!("memory can be swapped to {}", swaps.join(", "));
    if host.swap_limit_bytes == Ok(Some(0)) {
        return CheckResult::ok(CHECK, "swap is configured, but disabled for the daemon's cgroup");
    }
    CheckResult::warn(CHECK, seen, "set `MemorySwapMax=0` in the systemd unit, encrypt the swap, or turn it off")
}

/// Informational only, because the memory needed depends on the workload.
fn memory(host: &HostReadings) -> CheckResult {
    const CHECK: Check = Check::MemoryLimit;
    let number =
        |seen: &Observation<u64>| seen.as_ref().map_or_else(|_| "an unknown amount".to_owned(), |count| bytes(*count));
    let machine = number(&host.memory_bytes);
    match &host.memory_limit_bytes {
        Ok(limit) => match limit_below(*limit, &host.memory_bytes) {
            Some(limit) => CheckResult::ok(CHECK, format!("the limit is {}; the machine has {machine}", bytes(limit))),
            None => CheckResult::ok(CHECK, format!("no limit; the machine has {machine}")),
        },
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}

/// Treats a limit at or above the machine's memory as no limit.
fn limit_below(limit: ResourceLimit, machine: &Observation<u64>) -> ResourceLimit {
    limit.filter(|limit| machine.as_ref().map_or(true, |all| limit < all))
}
