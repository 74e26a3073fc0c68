//! The data folder: its layout, identity file and exclusive lock.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};

use bascule_model::arn::Scope;
use bascule_model::id::ClusterId;
use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::limits::SHARD_GROUPS_LIMIT_COUNT;

use crate::disk::file_copies;
use crate::limits::IDENTITY_LIMIT_BYTES;
use crate::process::error::{Error, file};

const LOCK: &str = "lock";
/// The name of the identity file.
pub const IDENTITY: &str = "identity";
const LOG: &str = "log";
const TABLES: &str = "tables";
const HISTORY: &str = "history";
const MARKER: &str = "synced";
const PEERS_FLAG: &str = "several";
const UPGRADE: &str = "upgrade";
/// A temporary directory for a trial recovery when a start finds damage.
const TRIAL: &str = "trial";
const FORMAT: u32 = 1;

/// How far the node's initialization has progressed. Only the first start of the first node proposes `Init`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InitState {
    /// `init` created the directory, and no start has succeeded yet.
    New,
    /// `Init` has been applied, so the node never forms new groups again.
    Formed,
    /// The node joined an existing cluster, and no start has succeeded yet. It never proposes `Init` or forms a group.
    Joined,
    /// The node joined an existing cluster and has started successfully.
    Member,
}

impl InitState {
    /// Returns whether the node joined an existing cluster.
    #[must_use]
    pub const fn has_joined(self) -> bool {
        matches!(self, Self::Joined | Self::Member)
    }

    /// Returns the state after a successful start.
    #[must_use]
    pub const fn started(self) -> Self {
        if self.has_joined() { Self::Member } else { Self::Formed }
    }
}

/// The permanent identity of a node, stored unencrypted: its ids, the shard group count and the ARN scope.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// How many shard groups there are.
    pub groups: u32,
    /// Partition, region and account of the cluster's ARNs.
    pub scope: Scope,
    /// The initialization state.
    pub begun: InitState,
}

/// What every format of the identity file has.
#[derive(Deserialize)]
struct Head {
    format: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct IdentityFile {
    format: u32,
    cluster: String,
    node: u64,
    groups: u32,
    partition: String,
    region: String,
    account: String,
    begun: InitState,
}

impl NodeIdentity {
    /// The shard groups, ascending.
    #[must_use]
    pub fn shards(&self) -> Vec<GroupId> {
        (1..=self.groups).map(GroupId).collect()
    }

    fn render(&self) -> Result<Vec<u8>, serde_json::Error> {
        let written = IdentityFile {
            format: FORMAT,
            cluster: self.cluster.to_string(),
            node: self.node.0,
            groups: self.groups,
            partition: self.scope.partition().to_owned(),
            region: self.scope.region().to_owned(),
            account: self.scope.account().to_string(),
            begun: self.begun,
        };
        let mut bytes = serde_json::to_vec(&written)?;
        bytes.push(b'\n');
        Ok(bytes)
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let head: Head = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if head.format != FORMAT {
            return Err(format!("unsupported format {}; this build reads {FORMAT}", head.format));
        }
        let written: IdentityFile = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let cluster = ClusterId::parse(&written.cluster).ok_or("the cluster id is invalid")?;
        if written.node == 0 || written.groups == 0 || written.groups > SHARD_GROUPS_LIMIT_COUNT {
            return Err("the node id or group count is out of bounds".to_owned());
        }
        let account = AccountId::parse(&written.account).map_err(|fault| fault.to_string())?;
        let scope = Scope::new(&written.partition, &written.region, account).map_err(|fault| fault.to_string())?;
        Ok(Self { cluster, node: NodeId(written.node), groups: written.groups, scope, begun: written.begun })
    }
}

/// A data folder, locked by this process until the value is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    _lock: File,
}

impl DataDir {
    /// Creates and locks an empty data folder.
    ///
    /// # Errors
    /// Fails with [`Error::PathsExist`] if the directory is not empty, or with [`Error::InUse`] or [`Error::File`].
    pub fn create(path: &Path) -> Result<Self, Error> {
        create_dir(path)?;
        let folder = Self::lock(path)?;
        let inside = fs::read_dir(path).map_err(file("listed", path))?;
        let present: Vec<PathBuf> =
            inside.flatten().map(|entry| entry.path()).filter(|entry| !entry.ends_with(LOCK)).collect();
        if present.is_empty() { Ok(folder) } else { Err(Error::PathsExist { present }) }
    }

    /// Opens and locks an initialized data folder.
    ///
    /// # Errors
    /// Fails with [`Error::NotInitialised`], [`Error::InUse`] or [`Error::File`].
    pub fn open(path: &Path) -> Result<Self, Error> {
        // The directory may be an unmounted mount point, so check it before creating even the lock file.
        match fs::metadata(path.join(IDENTITY)) {
            Ok(_) => Self::lock(path),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(Error::NotInitialised { folder: path.to_owned() }),
            Err(error) => Err(file("read", &path.join(IDENTITY))(error)),
        }
    }

    /// Locks an existing folder, whatever is in it.
    ///
    /// # Errors
    /// Fails with [`Error::InUse`] or [`Error::File`].
    pub fn lock(path: &Path) -> Result<Self, Error> {
        let at = path.join(LOCK);
        let opened = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&at);
        let lock = opened.map_err(file("opened", &at))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(Error::InUse { folder: path.to_owned() }),
            Err(TryLockError::Error(error)) => Err(file("locked", &at)(error)),
        }
    }

    /// Returns the directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the log database.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// Returns the path of the table database.
    #[must_use]
    pub fn tables(&self) -> PathBuf {
        self.path.join(TABLES)
    }

    /// The folder of the event history.
    #[must_use]
    pub fn history(&self) -> PathBuf {
        self.path.join(HISTORY)
    }

    /// Returns the path of the flag file that is created when the node first sees a peer. It is never removed.
    #[must_use]
    pub fn peers_flag(&self) -> PathBuf {
        self.path.join(PEERS_FLAG)
    }

    /// Returns the path of the file that records whether an upgrade is on hold.
    #[must_use]
    pub fn upgrade(&self) -> PathBuf {
        self.path.join(UPGRADE)
    }

    /// Returns the path of the sync marker.
    #[must_use]
    pub fn marker(&self) -> PathBuf {
        self.path.join(MARKER)
    }

    /// Reads the identity file.
    ///
    /// # Errors
    /// Fails like [`identity`].
    pub fn identity(&self) -> Result<NodeIdentity, Error> {
        identity(&self.path)
    }

    /// Writes the identity file atomically.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn set_identity(&self, identity: &NodeIdentity) -> Result<(), Error> {
        let (path, next) = (self.path.join(IDENTITY), self.path.join(format!("{IDENTITY}.next")));
        let bytes = identity.render().map_err(|error| file("written", &path)(error.into()))?;
        file_copies::forget(&self.path, IDENTITY)
            .and_then(|()| replace(&path, &next, &bytes))
            .map_err(file("written", &path))
    }
}

/// Reads the identity file without locking the directory. If the node has started before, also checks that both
/// databases exist, so that a lost one is not silently recreated.
///
/// # Errors
/// Fails with [`Error::NotInitialised`], [`Error::InconsistentDataDir`] or [`Error::File`].
pub fn identity(folder: &Path) -> Result<NodeIdentity, Error> {
    let identity = read_identity(folder)?;
    let Some(part) = missing_database(folder, &identity) else { return Ok(identity) };
    let why = format!("the node has run before, but there is no database in `{part}`");
    Err(Error::InconsistentDataDir { folder: folder.to_owned(), why })
}

/// Returns the name of a database that is missing although the node has started before. The storage crate handles a
/// missing marker, because `--accept-loss` can override that.
#[must_use]
pub fn missing_database(folder: &Path, identity: &NodeIdentity) -> Option<&'static str> {
    let has_started = identity.begun == identity.begun.started();
    [LOG, TABLES].into_iter().find(|part| has_started && !folder.join(part).join("CURRENT").exists())
}

/// Whether the bytes are a valid identity file.
#[must_use]
pub fn is_identity(bytes: &[u8]) -> bool {
    NodeIdentity::parse(bytes).is_ok()
}

/// Returns the format of an identity file that a newer build has written.
#[must_use]
pub fn newer_format(bytes: &[u8]) -> Option<u32> {
    serde_json::from_slice::<Head>(bytes).ok().map(|head| head.format).filter(|format| *format > FORMAT)
}

/// Reads the identity file alone.
///
/// # Errors
/// Fails like [`identity`], or with [`Error::NewerLevel`].
pub fn read_identity(folder: &Path) -> Result<NodeIdentity, Error> {
    let path = folder.join(IDENTITY);
    let mut bytes = Vec::new();
    let opened = File::open(&path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => Error::NotInitialised { folder: folder.to_owned() },
        _ => file("read", &path)(error),
    })?;
    opened.take(IDENTITY_LIMIT_BYTES).read_to_end(&mut bytes).map_err(file("read", &path))?;
    let broken = |why: String| Error::InconsistentDataDir { folder: folder.to_owned(), why };
    if let Some(format) = newer_format(&bytes) {
        let why = format!(
            "it was written by a newer version of basculed: `{IDENTITY}` has format {format}, and this build reads \
             {FORMAT}. Install that version"
        );
        return Err(Error::NewerLevel { folder: folder.to_owned(), why });
    }
    NodeIdentity::parse(&bytes).map_err(|why| broken(format!("invalid `{IDENTITY}` file: {why}")))
}

/// Returns the paths of the log database, table database, sync marker and trial recovery directory.
#[must_use]
pub fn databases(folder: &Path) -> [PathBuf; 4] {
    [LOG, TABLES, MARKER, TRIAL].map(|part| folder.join(part))
}

/// Returns whether the node that owns this data folder has ever seen a peer.
#[must_use]
pub fn has_seen_peers(folder: &Path) -> bool {
    folder.join(PEERS_FLAG).exists()
}

/// Returns the path of a data folder's lock file.
#[must_use]
pub fn lock_of(folder: &Path) -> PathBuf {
    folder.join(LOCK)
}

/// Creates a directory and any missing parents with mode 0700.
///
/// # Errors
/// Fails if the directory cannot be created.
pub fn create_dir(path: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(file("created", path))
}

/// Creates and syncs a file with the given mode. Never overwrites a file.
///
/// # Errors
/// Fails if the file exists or cannot be written.
pub fn write_new(path: &Path, mode: u32, bytes: &[u8]) -> Result<(), Error> {
    let write = || {
        let mut out = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        out.write_all(bytes)?;
        out.sync_all()?;
        sync_parent(path)
    };
    write().map_err(file("written", path))
}

/// Replaces `path` atomically, using `next` as the temporary file.
///
/// # Errors
/// Fails on an I/O error. The old file is never left partly written.
pub fn replace(path: &Path, next: &Path, bytes: &[u8]) -> std::io::Result<()> {
    stage(next, bytes)?;
    commit_staged(next, path)
}

/// Writes and syncs a replacement file. This is the only step of a replacement that needs disk space.
///
/// # Errors
/// Fails on an I/O error.
pub fn stage(next: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let mut out = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(next)?;
    out.write_all(bytes)?;
    out.sync_all()
}

/// Renames a staged file to `path` and syncs the directory.
///
/// # Errors
/// Fails if the rename or the sync fails. A failed rename leaves the old file in place.
pub fn commit_staged(next: &Path, path: &Path) -> std::io::Result<()> {
    rename_staged(next, path)?;
    sync_parent(path)
}

/// Renames a staged file to `path`. If root wrote it, it is first given to the folder's owner, because a daemon that
/// runs as that user could not read it otherwise.
///
/// # Errors
/// Fails if the owner cannot be changed or the rename fails. The old file then stays in place.
pub fn rename_staged(next: &Path, path: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::{MetadataExt, lchown};
    let folder = fs::metadata(next.with_file_name("."))?;
    if rustix::process::geteuid().is_root() && folder.uid() != 0 {
        lchown(next, Some(folder.uid()), Some(folder.gid()))?;
    }
    fs::rename(next, path)
}

/// Syncs the folder that contains `path`.
pub fn sync_parent(path: &Path) -> std::io::Result<()> {
    match path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        Some(folder) => File::open(folder)?.sync_all(),
        None => File::open(".")?.sync_all(),
    }
}

/// Creates a file without a name, so that nothing is left behind if the process is killed.
///
/// # Errors
/// Fails if the folder cannot be written.
pub fn unnamed_file(folder: &Path) -> std::io::Result<File> {
    if let Ok(file) = rustix::fs::open(folder, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::WUSR) {
        return Ok(file.into());
    }
    // Not every file system supports that.
    let path = folder.join(format!(".basculed-probe-{}", std::process::id()));
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

/// Exists in the data folder from before the first change until after the last. It holds the report, which a repeated
/// run could no longer work out.
pub(crate) const UNFINISHED: &str = "recovering";

/// Refuses a data folder of which only some groups may be recovered.
///
/// # Errors
/// Fails with [`Error::Recovery`].
pub fn check_not_interrupted(data: &Path) -> Result<(), Error> {
    let path = data.join(UNFINISHED);
    if path.try_exists().map_err(file("read", &path))? {
        let why = "a recovery of this node was interrupted. Finish it with `bascule cluster recover --yes`";
        return Err(Error::Recovery { why: why.to_owned() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_file_belongs_to_the_owner_of_its_folder() {
        use std::os::unix::fs::{MetadataExt, chown};
        let folder = tempfile::tempdir().unwrap();
        if rustix::process::geteuid().is_root() {
            chown(folder.path(), Some(65_534), Some(65_534)).unwrap();
        }
        let path = folder.path().join("revoked.pem");
        replace(&path, &folder.path().join("next"), b"list").unwrap();
        assert_eq!(fs::metadata(path).unwrap().uid(), fs::metadata(folder.path()).unwrap().uid());
    }

    fn identity(begun: InitState) -> NodeIdentity {
        let scope = Scope::new("aws", "us-east-1", AccountId::default()).unwrap();
        NodeIdentity { cluster: ClusterId([7; 16]), node: NodeId(3), groups: 12, scope, begun }
    }

    #[test]
    fn identity_file_round_trips_and_invalid_content_is_rejected() {
        let text = String::from_utf8(identity(InitState::New).render().unwrap()).unwrap();
        for begun in [InitState::New, InitState::Formed, InitState::Joined, InitState::Member] {
            assert_eq!(NodeIdentity::parse(&identity(begun).render().unwrap()), Ok(identity(begun)));
        }
        for (from, to) in [
            ("\"format\":1", "\"format\":2"),
            ("\"new\"", "\"old\""),
            ("\"node\":3", "\"node\":0"),
            ("\"groups\":12", "\"groups\":0"),
            ("0707-", "0707"),
            ("\"us-east-1\"", "\"moon\""),
            ("\"000000000000\"", "\"0\""),
            ("{", "{\"more\":1,"),
            ("}", ""),
        ] {
            let changed = text.replacen(from, to, 1);
            assert_ne!(changed, text);
            assert!(NodeIdentity::parse(changed.as_bytes()).is_err(), "{changed}");
        }
    }

    #[test]
    fn data_folder_is_created_once_and_locked_exclusively() {
        let outer = tempfile::tempdir().unwrap();
        let path = outer.path().join("a/data");
        assert!(matches!(DataDir::open(&path), Err(Error::NotInitialised { .. })));
        assert!(!path.exists(), "a look made something");
        let folder = DataDir::create(&path).unwrap();
        assert!(matches!(DataDir::create(&path), Err(Error::InUse { .. })));
        folder.set_identity(&identity(InitState::New)).unwrap();
        assert!(matches!(DataDir::open(&path), Err(Error::InUse { .. })));
        drop(folder);
        assert!(matches!(DataDir::create(&path), Err(Error::PathsExist { .. })));
        assert_eq!(DataDir::open(&path).unwrap().identity().unwrap(), identity(InitState::New));
    }

    #[test]
    fn lost_databases_are_not_silently_recreated() {
        let outer = tempfile::tempdir().unwrap();
        let folder = DataDir::create(outer.path()).unwrap();
        folder.set_identity(&identity(InitState::Joined)).unwrap();
        assert_eq!(folder.identity().unwrap(), identity(InitState::Joined), "nothing is there before the first start");
        folder.set_identity(&identity(InitState::Joined.started())).unwrap();
        assert!(folder.identity().unwrap_err().to_string().contains("no database in `log`"));
        folder.set_identity(&identity(InitState::Formed)).unwrap();
        for (part, other) in [(folder.log(), "log"), (folder.tables(), "tables")] {
            let lacks = folder.identity().unwrap_err();
            assert!(lacks.to_string().contains(&format!("no database in `{other}`")), "{lacks}");
            fs::create_dir(&part).unwrap();
            fs::write(part.join("CURRENT"), b"").unwrap();
        }
        assert_eq!(folder.identity().unwrap(), identity(InitState::Formed));
    }
}
