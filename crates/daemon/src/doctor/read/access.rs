//! Finds out which users can read or change the node's files, and the folders on the way to them.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{StatVfsMountFlags, getxattr, statvfs};

use crate::config::Settings;
use crate::doctor::read::paths::{self, Content};
use crate::doctor::read::users::{self, Insiders};
use crate::doctor::readings::{Observation, PathAccess, PathUse};

/// Linux follows no more links than this.
const LINKS_LIMIT_COUNT: usize = 40;
/// Holds an access control list of 500 entries.
const ACL_LIMIT_BYTES: usize = 4_096;

/// Inspects every path that exists.
pub fn read(settings: &Settings, config_file: Option<&Path>) -> Vec<Observation<PathAccess>> {
    let mut uses = BTreeMap::new();
    let mut readings = Vec::new();
    let config = config_file.map(|path| (path.to_owned(), Content::Other));
    for (path, content) in paths::all(settings).into_iter().chain(config) {
        let used = if matches!(content, Content::Secret | Content::Data) { PathUse::Private } else { PathUse::Trusted };
        match std::path::absolute(&path).and_then(|path| walk(&path, used, &mut uses)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                readings.push(Err(format!("cannot inspect `{}`: {error}", path.display())));
            }
            _ => {}
        }
    }
    let insiders = Insiders::read(&settings.node.data);
    // A running node deletes files meanwhile.
    let existing = uses.into_iter().filter_map(|(path, used)| Some((path.symlink_metadata().ok()?, path, used)));
    readings.extend(existing.map(|(facts, path, used)| Ok(inspect(path, used, &facts, &insiders))));
    readings
}

/// Resolves an absolute path as the kernel does, and notes each folder and link that it passes. Whoever can change
/// one of them can put another file in its place.
fn walk(path: &Path, used: PathUse, uses: &mut BTreeMap<PathBuf, PathUse>) -> io::Result<()> {
    let mut note = |path: &Path, used: PathUse| {
        let known = uses.entry(path.to_owned()).or_insert(used);
        *known = used.max(*known);
    };
    let (mut reached, mut rest, mut links) = (PathBuf::new(), path.to_owned(), 0);
    loop {
        let mut parts = rest.components();
        let Some(part) = parts.next() else { break };
        let (next, after) = (reached.join(part), parts.as_path().to_owned());
        if !next.symlink_metadata()?.is_symlink() {
            // This only removes `.` and `..`, because `reached` has no links.
            reached = next.canonicalize()?;
            note(&reached, PathUse::Passed);
            rest = after;
            continue;
        }
        note(&next, PathUse::Passed);
        links += 1;
        if links > LINKS_LIMIT_COUNT {
            return Err(rustix::io::Errno::LOOP.into());
        }
        rest = fs::read_link(&next)?.join(after);
    }
    // Such as /dev/null or /dev/stdout for a log.
    if reached.is_file() || reached.is_dir() {
        note(&reached, used);
    }
    Ok(())
}

fn inspect(path: PathBuf, used: PathUse, facts: &Metadata, insiders: &Insiders) -> PathAccess {
    // The mode of a link has no effect, and neither has that of a device that only takes output.
    let has_mode = facts.is_file() || facts.is_dir();
    let mode = if has_mode { facts.mode() & 0o7777 } else { 0 };
    let mut acl = [0_u8; ACL_LIMIT_BYTES];
    let length = getxattr(&path, "system.posix_acl_access", &mut acl[..]).unwrap_or(0);
    let grants = users::grants(mode, facts.gid(), &acl[..length]).into_iter();
    let is_mounted = path.parent().and_then(|above| above.metadata().ok()).is_some_and(|it| it.dev() != facts.dev());
    PathAccess {
        used,
        mode,
        is_folder: facts.is_dir(),
        is_read_only: statvfs(&path).is_ok_and(|seen| seen.f_flag.contains(StatVfsMountFlags::RDONLY)),
        is_pod_volume: facts.is_dir() && is_mounted && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
        other_owner: Some(facts.uid()).filter(|owner| !insiders.has_user(*owner)),
        shared_with: grants.filter_map(|(grantee, rights)| Some((insiders.outsider(grantee)?, rights))).collect(),
        path,
    }
}
