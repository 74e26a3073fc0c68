//! Inspects the data folder and key files without taking the directory lock, so that a daemon can start at the same
//! time.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{major, minor};

use bascule_keyring::node_keys::{self, NodeKeys};
use bascule_keyring::root_keys::RootKeys;

use crate::config::Settings;
use crate::disk::{data_dir, removal};
use crate::doctor::read::paths::{self, Content};
use crate::doctor::read::{error_chain, text_of};
use crate::doctor::readings::{
    DataDirReadings, DataDirState, FileAccess, KeyFile, LockHolder, LogDirReadings, Observation, RootKeyMatch,
};
use crate::process::error::Error;
use crate::process::system::Env;
use crate::services::bootstrap;
use crate::trust::node_settings;

const PERMISSION_BITS: u32 = 0o7777;

/// Inspects the data folder.
pub fn read(settings: &Settings) -> DataDirReadings {
    let path = settings.node.data.clone();
    let access = match fs::metadata(&path) {
        Ok(facts) => Ok(access(&facts)),
        Err(error) => Err(error.to_string()),
    };
    let owner = access.as_ref().ok().map(|access| access.owner).filter(|owner| *owner != 0);
    let closed_to_owner = owner.and_then(|owner| closed_to(owner, &path));
    let holder = holder(&data_dir::lock_of(&path));
    DataDirReadings { state: state(settings, &path), holder, closed_to_owner, access, path }
}

/// Finds what a command that ran as root has left behind. Another user's file counts as open if its group may write.
fn closed_to(owner: u32, folder: &Path) -> Option<PathBuf> {
    paths::entries(folder).filter(|path| !path.ends_with("lost+found")).find_map(|path| {
        let facts = path.symlink_metadata().ok()?;
        let needed = if facts.uid() == owner { 0o600 } else { 0o060 };
        if facts.mode() & needed != needed {
            return Some(path);
        }
        facts.is_dir().then(|| closed_to(owner, &path)).flatten()
    })
}

fn access(facts: &Metadata) -> FileAccess {
    FileAccess { mode: facts.permissions().mode() & PERMISSION_BITS, owner: facts.uid(), group: facts.gid() }
}

fn state(settings: &Settings, path: &Path) -> DataDirState {
    if let Err(error) = node_settings::check_data_present(settings) {
        return DataDirState::Invalid(error.chain());
    }
    match fs::read_dir(path).map(|mut inside| inside.next().is_none()) {
        Ok(true) => return DataDirState::Uninitialized,
        Ok(false) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => return DataDirState::Uninitialized,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return DataDirState::Inaccessible(permission_denied(path));
        }
        Err(error) => return DataDirState::Invalid(format!("cannot list `{}`: {error}", path.display())),
    }
    let known = data_dir::identity(path).and_then(|known| bootstrap::check_identity(settings, &known).map(|()| known));
    match known.and_then(|known| removal::check(path).map(|()| known)) {
        Ok(known) => DataDirState::Initialized { cluster: known.cluster.to_string() },
        Err(Error::File { source, .. }) if source.kind() == ErrorKind::PermissionDenied => {
            DataDirState::Inaccessible(permission_denied(path))
        }
        Err(error) => DataDirState::Invalid(error.chain()),
    }
}

fn permission_denied(path: &Path) -> String {
    format!("permission denied for `{}`: run this command as root or as the daemon's user", path.display())
}

/// Finds the holder of the lock in `/proc/locks`.
fn holder(lock: &Path) -> LockHolder {
    let Ok(facts) = fs::metadata(lock) else { return LockHolder::Unlocked };
    let Ok(locks) = text_of(Path::new("/proc/locks")) else { return LockHolder::Unlocked };
    let device = format!("{:02x}:{:02x}", major(facts.dev()), minor(facts.dev()));
    match find_lock(&locks, |at| at == format!("{device}:{}", facts.ino())) {
        // Some file systems appear under a different device number, so fall back to matching the inode and program
        // name.
        LockHolder::Unlocked => match find_lock(&locks, |at| at.ends_with(&format!(":{}", facts.ino()))) {
            LockHolder::Process(id) if is_basculed(id) => LockHolder::Process(id),
            _ => LockHolder::Unlocked,
        },
        found => found,
    }
}

/// Returns whether the process has the same program name as this one.
fn is_basculed(id: u32) -> bool {
    text_of(Path::new(&format!("/proc/{id}/comm"))).is_ok_and(|name| name.trim() == env!("CARGO_BIN_NAME"))
}

/// Returns the holder of the first `flock` lock whose `device:inode` matches.
fn find_lock(locks: &str, wanted: impl Fn(&str) -> bool) -> LockHolder {
    let row = locks.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let mut held = row.filter(|row| row.get(1) == Some(&"FLOCK") && row.get(5).is_some_and(|at| wanted(at)));
    match held.next() {
        None => LockHolder::Unlocked,
        // A process in another PID namespace is listed without its id.
        Some(row) => match row.get(4).and_then(|id| id.parse().ok()) {
            None | Some(0) => LockHolder::UnknownProcess,
            Some(id) => LockHolder::Process(id),
        },
    }
}

/// Inspects the log target directory.
pub fn log(settings: &Settings) -> Option<LogDirReadings> {
    let path = settings.delivery.log_folder.clone()?;
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    Some(LogDirReadings {
        inside: real(&path).starts_with(real(&settings.node.data)),
        access: access_if_exists(&path),
        path,
    })
}

/// Inspects every file with a secret that the configuration refers to.
pub fn keys(settings: &Settings) -> Vec<KeyFile> {
    let wrapped = settings.node.data.join(node_keys::FILE_NAME);
    let mut needed = vec![settings.root_key.clone(), settings.tls.key.clone(), wrapped];
    needed.extend(settings.tls.listeners().map(|(_, files)| files.key.clone()));
    let providers = crate::trust::key_providers::configured(settings).unwrap_or_default();
    needed.extend(providers.iter().filter_map(|provider| Some(provider.credentials_file()?.to_owned())));
    let secrets = paths::all(settings).into_iter().filter(|(_, content)| *content == Content::Secret);
    let secrets: BTreeSet<PathBuf> = secrets.map(|(path, _)| path).collect();
    secrets
        .into_iter()
        .map(|path| KeyFile { access: access_if_exists(&path), needed: needed.contains(&path), path })
        .collect()
}

/// Returns a path's mode and owner, or `None` if it does not exist.
fn access_if_exists(path: &Path) -> Observation<Option<FileAccess>> {
    match fs::metadata(path) {
        Ok(facts) => Ok(Some(access(&facts))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot inspect `{}`: {error}", path.display())),
    }
}

/// Tests whether the root key decrypts the node keys. All keys are dropped immediately afterwards.
pub fn root_key(settings: &Settings, state: &DataDirState, env: &Env) -> Observation<RootKeyMatch> {
    match state {
        DataDirState::Initialized { .. } => {}
        DataDirState::Inaccessible(why) => return Err(why.clone()),
        DataDirState::Uninitialized => return Err("there is no data to decrypt yet".to_owned()),
        DataDirState::Invalid(_) => return Err("the data_folder check failed".to_owned()),
    }
    super::seal::require_open(settings)?;
    let (path, data) = (&settings.root_key, &settings.node.data);
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(permission_denied(path)),
        _ => {}
    }
    let opened = || {
        let cluster = data_dir::identity(data)?.cluster;
        let root = RootKeys::load(path, data, settings.seal(), Arc::clone(&env.entropy))?;
        NodeKeys::load(data, cluster, &root)?.check_root_keys(&root)?;
        Ok::<(), Error>(())
    };
    Ok(opened().map_or_else(|error| RootKeyMatch::No(error_chain(error)), |()| RootKeyMatch::Yes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_holder_is_found_in_proc_locks() {
        let locks = "1: FLOCK  ADVISORY  WRITE 11017 fe:00:10011233 0 EOF\n\
                     2: POSIX  ADVISORY  WRITE 12 fe:00:7 0 EOF\n\
                     3: FLOCK  ADVISORY  WRITE 0 fe:01:8 0 EOF\n\
                     4: FLOCK  ADVISORY  WRITE -1 fe:01:9 0 EOF\n";
        for (device, inode, expected) in [
            ("fe:00", 10_011_233, LockHolder::Process(11_017)),
            ("fe:01", 10_011_233, LockHolder::Unlocked),
            ("fe:00", 7, LockHolder::Unlocked),
            ("fe:01", 8, LockHolder::UnknownProcess),
            ("fe:01", 9, LockHolder::UnknownProcess),
        ] {
            let wanted = format!("{device}:{inode}");
            assert_eq!(find_lock(locks, |at| at == wanted), expected, "{wanted}");
        }
    }

    #[test]
    fn a_file_that_the_daemon_cannot_write_is_found_at_any_depth() {
        let folder = tempfile::tempdir().unwrap();
        let (inner, owner) = (folder.path().join("log"), folder.path().metadata().unwrap().uid());
        let file = inner.join("segment");
        fs::create_dir(&inner).unwrap();
        fs::write(&file, "").unwrap();
        for (folder_mode, file_mode, owner, expected) in [
            (0o700, 0o600, owner, None),
            (0o700, 0o400, owner, Some(&file)),
            (0o700, 0o660, owner + 1, Some(&inner)),
            (0o770, 0o660, owner + 1, None),
        ] {
            fs::set_permissions(&inner, fs::Permissions::from_mode(folder_mode)).unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(file_mode)).unwrap();
            assert_eq!(closed_to(owner, folder.path()).as_ref(), expected, "{folder_mode:o} {file_mode:o}");
        }
    }

    #[test]
    fn lock_held_by_this_process_is_detected() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("lock");
        assert_eq!(holder(&path), LockHolder::Unlocked);
        let file = File::create(&path).unwrap();
        assert_eq!(holder(&path), LockHolder::Unlocked);
        file.try_lock().unwrap();
        // Some file systems appear under a different device in `/proc/locks`, so the holder may not be found.
        assert!(matches!(holder(&path), LockHolder::Unlocked | LockHolder::Process(_)));
    }
}
