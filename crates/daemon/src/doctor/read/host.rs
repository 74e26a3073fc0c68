//! Reads process limits, swap, cgroup limits and the clock status from system files.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use bascule_model::ambient::Clock;
use bascule_model::time::Millis;
use rustix::process::{Resource, getrlimit};

use crate::doctor::read::text_of;
use crate::doctor::readings::{HostReadings, LockHolder, Observation, ResourceLimit};
use crate::limits::{CGROUP_LIMIT_LEVELS, CLOCK_SYNC_LIMIT_MS};

const CGROUPS: &str = "/sys/fs/cgroup";
/// systemd-timesyncd creates this directory when it starts, and touches a file in it at each synchronization.
const TIMESYNC: &str = "/run/systemd/timesync";

/// Inspects the host. Limits are those of the running daemon, or of this process if no daemon is running.
pub fn read(holder: LockHolder, clock: &dyn Clock) -> HostReadings {
    let of_process = |name: &str| match holder {
        LockHolder::Unlocked => text_of(&Path::new("/proc/self").join(name)),
        LockHolder::Process(id) => text_of(Path::new(&format!("/proc/{id}/{name}"))),
        LockHolder::UnknownProcess => Err("the running daemon is in another PID namespace".to_owned()),
    };
    let limits = match holder {
        LockHolder::Unlocked => Ok((getrlimit(Resource::Nofile).current, getrlimit(Resource::Core).current)),
        _ => of_process("limits").map(|text| process_limits(&text)),
    };
    let (open_files_limit, core_limit_bytes) = match limits {
        Ok((files, core)) => (Ok(files), Ok(core)),
        Err(why) => (Err(why.clone()), Err(why)),
    };
    let groups = of_process("cgroup");
    let limit = |one: &str, two: &str| groups.clone().and_then(|text| cgroup_limit(&text, one, two));
    HostReadings {
        open_files_limit,
        core_limit_bytes,
        swaps: text_of(Path::new("/proc/swaps")).map(|text| swaps(&text)),
        swap_limit_bytes: match holder {
            LockHolder::Unlocked => Err("no daemon is running".to_owned()),
            _ => limit("", "memory.swap.max"),
        },
        memory_limit_bytes: limit("memory.limit_in_bytes", "memory.max"),
        memory_bytes: text_of(Path::new("/proc/meminfo")).and_then(|text| memory(&text)),
        wall: clock.wall(),
        synchronised: synchronised(Path::new(TIMESYNC), clock.wall()),
    }
}

/// Parses the soft limits on open files and core size from `/proc/PID/limits`.
fn process_limits(text: &str) -> (ResourceLimit, ResourceLimit) {
    let soft = |name: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse().ok()
    };
    (soft("Max open files"), soft("Max core file size"))
}

/// Parses the swap device names from `/proc/swaps`.
fn swaps(text: &str) -> Vec<String> {
    text.lines().skip(1).filter_map(|line| line.split_whitespace().next().map(str::to_owned)).collect()
}

fn memory(text: &str) -> Observation<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kilobytes: Option<u64> = line.and_then(|line| line.trim().trim_end_matches("kB").trim().parse().ok());
    kilobytes.map(|count| count * 1_024).ok_or_else(|| "`/proc/meminfo` has no valid MemTotal line".to_owned())
}

/// Returns the lowest limit of a cgroup and its ancestors. `one` and `two` are the file names in cgroup v1 and v2; an
/// empty name means unsupported.
fn cgroup_limit(text: &str, one: &str, two: &str) -> Observation<ResourceLimit> {
    let (base, group, name) = locate_cgroup(text, one, two).ok_or("cannot read the cgroup limit")?;
    let mut at = base.join(group.trim_start_matches('/'));
    let mut least: ResourceLimit = None;
    let mut found = false;
    for _ in 0..CGROUP_LIMIT_LEVELS {
        if let Ok(text) = text_of(&at.join(name)) {
            found = true;
            let here: ResourceLimit = text.trim().parse().ok();
            least = [least, here].into_iter().flatten().min();
        }
        if at == base || !at.pop() {
            break;
        }
    }
    // The cgroup v2 root has no limit file and is unlimited. But if this process cannot see the cgroup, the limit is
    // unknown.
    if found || base.join(name).is_file() || base.join("cgroup.controllers").is_file() {
        Ok(least)
    } else {
        Err("cannot read the cgroup limit".to_owned())
    }
}

/// Returns the memory controller's mount point, the process's cgroup path, and the limit file's name.
fn locate_cgroup<'a>(text: &'a str, one: &'a str, two: &'a str) -> Option<(PathBuf, &'a str, &'a str)> {
    let fields = || text.lines().map(|line| line.splitn(3, ':').collect::<Vec<_>>());
    let first = fields().find_map(|fields| match fields.as_slice() {
        [_, controllers, path] if controllers.split(',').any(|name| name == "memory") => Some(*path),
        _ => None,
    });
    if let Some(path) = first {
        return (!one.is_empty()).then(|| (Path::new(CGROUPS).join("memory"), path, one));
    }
    let second = fields().find_map(|fields| match fields.as_slice() {
        ["0", "", path] => Some(*path),
        _ => None,
    });
    second.map(|path| (PathBuf::from(CGROUPS), path, two))
}

fn synchronised(folder: &Path, now: Millis) -> Observation<bool> {
    if let Ok(touched) = folder.join("synchronized").metadata().and_then(|facts| facts.modified()) {
        let touched_ms = touched.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        return Ok(u128::from(now.0) < touched_ms + u128::from(CLOCK_SYNC_LIMIT_MS));
    }
    if folder.is_dir() {
        return Ok(false);
    }
    Err("systemd-timesyncd is not running, and other time services cannot be detected: check `chronyc tracking` \
         or `ntpq -p`"
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_parse() {
        let limits = "Limit                     Soft Limit           Hard Limit           Units     \n\
                      Max core file size        0                    unlimited            bytes     \n\
                      Max open files            1024                 524288               files     \n";
        assert_eq!(process_limits(limits), (Some(1_024), Some(0)));
        assert_eq!(
            process_limits("Max open files            unlimited            unlimited            files"),
            (None, None)
        );
        let heading = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n";
        assert!(swaps(heading).is_empty());
        assert_eq!(swaps(&format!("{heading}/dev/dm-1   partition\t8388604\t0\t-2\n")), ["/dev/dm-1"]);
        assert_eq!(memory("MemTotal:       24576 kB\nMemFree: 1 kB\n"), Ok(24_576 * 1_024));
        assert!(memory("").is_err());
    }

    #[test]
    fn memory_cgroup_is_found_in_v1_and_v2() {
        let two = "0::/system.slice/basculed.service\n";
        let one = "3:cpuset:/\n4:memory,hugetlb:/box/7\n0::/\n";
        for (text, expected) in [
            (two, Some(("/sys/fs/cgroup", "/system.slice/basculed.service", "two"))),
            (one, Some(("/sys/fs/cgroup/memory", "/box/7", "one"))),
            ("", None),
        ] {
            let found = locate_cgroup(text, "one", "two");
            let found = found.as_ref().map(|(base, group, name)| (base.to_str().unwrap(), *group, *name));
            assert_eq!(found, expected, "{text}");
        }
        assert_eq!(locate_cgroup(one, "", "two"), None);
    }

    #[test]
    fn clock_sync_marker_is_detected() {
        let folder = tempfile::tempdir().unwrap();
        assert!(synchronised(&folder.path().join("none"), Millis(0)).is_err());
        assert_eq!(synchronised(folder.path(), Millis(0)), Ok(false));
        std::fs::File::create(folder.path().join("synchronized")).unwrap().set_modified(UNIX_EPOCH).unwrap();
        assert_eq!(synchronised(folder.path(), Millis(CLOCK_SYNC_LIMIT_MS - 1)), Ok(true));
        assert_eq!(synchronised(folder.path(), Millis(CLOCK_SYNC_LIMIT_MS)), Ok(false));
    }

    #[test]
    fn local_host_can_be_inspected() {
        let host = read(LockHolder::Unlocked, &crate::process::system::System);
        assert!(host.open_files_limit.is_ok() && host.memory_bytes.is_ok_and(|bytes| bytes > 0));
        // Reading this process's limits through `/proc` gives the same values as `getrlimit`.
        let own = read(LockHolder::Process(std::process::id()), &crate::process::system::System);
        assert_eq!((own.open_files_limit, own.core_limit_bytes), (host.open_files_limit, host.core_limit_bytes));
        // This process's limits say nothing about a daemon elsewhere.
        let hidden = read(LockHolder::UnknownProcess, &crate::process::system::System);
        assert!(hidden.core_limit_bytes.is_err() && hidden.swap_limit_bytes.is_err() && host.swap_limit_bytes.is_err());
    }
}
