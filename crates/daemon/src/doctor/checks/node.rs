//! Checks the data folder, the key files and the listen ports.

use bascule_model::file_mode::is_open_to_all;

use crate::doctor::checks::peers;
use crate::doctor::checks::port::port;
use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::{
    DataDirReadings, DataDirState, KeyFile, LockHolder, LogDirReadings, NodeReadings, Observation, RootKeyMatch,
};

/// The bit that lets a file's group read it.
const GROUP_READ: u32 = 0o040;
/// The bits that let other users in. The setgid bit, which a folder inherits from a volume with `fsGroup`, does not.
const OTHER_USERS: u32 = 0o077;

/// Runs all node checks.
pub fn all(node: &NodeReadings) -> Vec<CheckResult> {
    let made = matches!(node.folder.state, DataDirState::Initialized { .. });
    let owner = node.folder.access.as_ref().ok().map(|access| access.owner).filter(|_| made);
    let [grpc, admin] = &node.ports;
    let holder = (!matches!(node.folder.state, DataDirState::Inaccessible(_))).then_some(node.folder.holder);
    let optional_port = |check, tried: &Option<_>, unset| match tried {
        Some(tried) => port(check, tried, holder),
        None => CheckResult::ok(check, unset),
    };
    let mut all = vec![
        folder(&node.folder),
        log_folder(node.log_folder.as_ref(), owner),
        keys(&node.keys, made, owner),
        root_key(&node.root_key),
        port(Check::GrpcPort, grpc, holder),
        port(Check::AdminPort, admin, holder),
        optional_port(
            Check::RegionPort,
            &node.region_port,
            "no listener for other regions: `listen.region` is not set",
        ),
        optional_port(Check::AwsPort, &node.aws_port, "no AWS endpoint: `listen.aws` is not set"),
        optional_port(Check::ConsolePort, &node.console_port, "no console: `listen.console` is not set"),
        local_keys(&node.local_keys),
    ];
    all.extend(peers::all(&node.peers, holder, admin.answer == Some(Ok(()))));
    all
}

fn folder(folder: &DataDirReadings) -> CheckResult {
    const CHECK: Check = Check::DataFolder;
    let path = folder.path.display();
    match &folder.state {
        DataDirState::Uninitialized => CheckResult::skipped(
            CHECK,
            format!("`{path}` is not initialized; for a new node, run `basculed init` or `basculed join`"),
        ),
        DataDirState::Inaccessible(why) => CheckResult::skipped(CHECK, why),
        DataDirState::Invalid(why) => CheckResult::fail(
            CHECK,
            why,
            "see docs/troubleshooting.md#data-folder-lost; never run `init` on a node that had data",
        ),
        DataDirState::Initialized { cluster } => {
            let user = match folder.holder {
                LockHolder::Unlocked => "no basculed is using it".to_owned(),
                LockHolder::Process(id) => format!("process {id} is using it"),
                LockHolder::UnknownProcess => "a basculed process is using it".to_owned(),
            };
            let seen = format!("`{path}` belongs to cluster {cluster}; {user}");
            if let Some(closed) = &folder.closed_to_owner {
                let seen = format!("{seen}; its owner cannot read and write `{}`", closed.display());
                let advice = format!("chown -R --reference={path} {path}, and chmod -R u+rwX {path}; no data is lost");
                return CheckResult::fail(CHECK, seen, advice);
            }
            match &folder.access {
                Ok(access) if access.mode & OTHER_USERS != 0 => {
                    let seen = format!("{seen}; its mode is {:04o}", access.mode);
                    CheckResult::warn(CHECK, seen, format!("chmod 0700 {path}"))
                }
                _ => CheckResult::ok(CHECK, seen),
            }
        }
    }
}

/// Checks that the owner of the data folder can write to the log target directory.
fn log_folder(folder: Option<&LogDirReadings>, owner: Option<u32>) -> CheckResult {
    const CHECK: Check = Check::LogFolder;
    const OTHERS_WRITE: u32 = 0o002;
    let Some(folder) = folder else { return CheckResult::ok(CHECK, "no folder is set for log targets") };
    let path = folder.path.display();
    if folder.inside {
        let advice = "set `delivery.log_folder` to a directory outside `node.data`: log target output is not encrypted";
        return CheckResult::fail(CHECK, format!("`{path}` is inside the data folder"), advice);
    }
    let access = match &folder.access {
        Err(why) => return CheckResult::skipped(CHECK, why),
        Ok(None) => return CheckResult::ok(CHECK, format!("`{path}` will be created at startup")),
        Ok(Some(access)) => access,
    };
    let external = owner.filter(|owner| *owner != 0 && *owner != access.owner && access.mode & OTHERS_WRITE == 0);
    match external {
        None => CheckResult::ok(CHECK, format!("`{path}` exists")),
        Some(owner) => {
            let seen =
                format!("`{path}` belongs to user {}, but the data folder belongs to user {owner}", access.owner);
            CheckResult::warn(
                CHECK,
                seen,
                format!("chown {owner} {path}, unless the daemon has write access through the group"),
            )
        }
    }
}

/// Returns the problem with a key file, if any, and how to fix it.
fn complaint(file: &KeyFile, made: bool, owner: Option<u32>) -> Option<(String, String)> {
    let path = file.path.display();
    let Ok(Some(access)) = &file.access else {
        let missing = made && file.needed && file.access == Ok(None);
        let advice = format!("restore {path} from a backup: docs/troubleshooting.md#key-file");
        return missing.then(|| (format!("`{path}` is missing"), advice));
    };
    if is_open_to_all(access.mode) {
        return Some((format!("`{path}` has mode {:04o}", access.mode), format!("chmod 0600 {path}")));
    }
    // The daemon runs as the data folder's owner, so it reads another user's key only as root or through the group.
    let is_private = access.mode & GROUP_READ == 0;
    let owner = owner.filter(|owner| file.needed && is_private && *owner != 0 && *owner != access.owner)?;
    let seen = format!("`{path}` belongs to user {}, but the data folder belongs to user {owner}", access.owner);
    Some((seen, format!("chown {owner} {path}")))
}

fn keys(files: &[KeyFile], made: bool, owner: Option<u32>) -> CheckResult {
    const CHECK: Check = Check::KeyFiles;
    let (seen, advice): (Vec<String>, Vec<String>) =
        files.iter().filter_map(|file| complaint(file, made, owner)).unzip();
    if !seen.is_empty() {
        return CheckResult::fail(CHECK, seen.join("; "), advice.join("; "));
    }
    if let Some(why) = files.iter().find_map(|file| file.access.as_ref().err()) {
        return CheckResult::skipped(CHECK, why);
    }
    let groups: Vec<String> = files.iter().filter_map(group_access).collect();
    match files.iter().filter(|file| file.access != Ok(None)).count() {
        0 => CheckResult::skipped(CHECK, "no key files exist yet"),
        count if groups.is_empty() => CheckResult::ok(CHECK, format!("{count} found, each readable only by its owner")),
        count => CheckResult::ok(CHECK, format!("{count} found, none open to all users; {}", groups.join("; "))),
    }
}

/// Names the group that can read a key file. Only the operator knows who belongs in it.
fn group_access(file: &KeyFile) -> Option<String> {
    let Ok(Some(access)) = &file.access else { return None };
    (access.mode & GROUP_READ != 0).then(|| format!("group {} can read `{}`", access.group, file.path.display()))
}

fn root_key(opened: &Observation<RootKeyMatch>) -> CheckResult {
    const CHECK: Check = Check::RootKey;
    match opened {
        Ok(RootKeyMatch::Yes) => CheckResult::ok(CHECK, "the root key decrypts the keys in the data folder"),
        Ok(RootKeyMatch::No(why)) => CheckResult::fail(
            CHECK,
            why,
            "fix this error, or restore the root key that belongs to this data: docs/troubleshooting.md#key-file",
        ),
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}

fn local_keys(problem: &Observation<Option<String>>) -> CheckResult {
    const CHECK: Check = Check::LocalKeys;
    match problem {
        Ok(None) => CheckResult::ok(CHECK, "no file of a local customer-managed key is missing"),
        Ok(Some(problem)) => CheckResult::fail(
            CHECK,
            format!("this node {problem}"),
            "restore the file, or repair the key at its provider",
        ),
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}
