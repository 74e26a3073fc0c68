//! The data that `doctor` collects. It consists of plain values so that every check can be table-tested.

use std::net::SocketAddr;
use std::path::PathBuf;

use bascule_model::time::Millis;
use bascule_pki::inventory::CertInfo;

use crate::config::sandbox::SandboxMode;
use crate::config::space;

/// An observed value, or the reason why it is unavailable.
pub type Observation<T> = Result<T, String>;

/// All readings.
#[derive(Debug, Clone)]
pub struct Readings {
    /// The configuration.
    pub configuration: ConfigReadings,
    /// The machine, and the resource limits of the daemon or of this process.
    pub host: HostReadings,
    /// Readings that depend on the configuration. `None` if the configuration is invalid.
    pub node: Option<NodeReadings>,
}

/// The result of loading the configuration.
#[derive(Debug, Clone, Default)]
pub struct ConfigReadings {
    /// The configuration file. `None` if no file was given or found at the default path.
    pub file: Option<PathBuf>,
    /// The configuration errors.
    pub problems: Vec<String>,
}

/// Readings about the sandbox.
#[derive(Debug, Clone, Default)]
pub struct SandboxReadings {
    /// The configured mode.
    pub mode: SandboxMode,
    /// Why a restriction cannot be applied.
    pub missing: Option<String>,
    /// Whether a daemon is running without a seccomp filter.
    pub runs_unfiltered: bool,
    /// A folder that the daemon may write to, and that holds the system's programs or settings.
    pub writable_system: Option<PathBuf>,
}

/// A resource limit; `None` means unlimited.
pub type ResourceLimit = Option<u64>;

/// Readings about the machine.
#[derive(Debug, Clone)]
pub struct HostReadings {
    /// The limit on open files.
    pub open_files_limit: Observation<ResourceLimit>,
    /// The size limit for core dumps.
    pub core_limit_bytes: Observation<ResourceLimit>,
    /// Devices and files that pages are swapped to.
    pub swaps: Observation<Vec<String>>,
    /// The swap limit of the daemon's cgroup.
    pub swap_limit_bytes: Observation<ResourceLimit>,
    /// The memory limit of the daemon's cgroup.
    pub memory_limit_bytes: Observation<ResourceLimit>,
    /// The machine's total memory.
    pub memory_bytes: Observation<u64>,
    /// The system time.
    pub wall: Millis,
    /// Whether the clock is known to be synchronized.
    pub synchronised: Observation<bool>,
}

/// Readings that depend on the configuration.
#[derive(Debug, Clone)]
pub struct NodeReadings {
    /// The sandbox.
    pub sandbox: SandboxReadings,
    /// The data folder.
    pub folder: DataDirReadings,
    /// The log target directory, if configured.
    pub log_folder: Option<LogDirReadings>,
    /// The disk of the data folder.
    pub disk: DiskReadings,
    /// The disk of `audit.dir`, if that is outside the data folder.
    pub audit_disk: Option<DiskReadings>,
    /// The disks of the other folders that must be durable.
    pub other_disks: Vec<(DiskUse, DiskReadings)>,
    /// The audit logs, and the copies of others.
    pub audit_files: Observation<bascule_audit_store::Inspection>,
    /// The names of the losses of audit records that nobody has acknowledged.
    pub audit_losses: Observation<Vec<String>>,
    /// Who can use the files and folders that the node relies on.
    pub access: Vec<Observation<PathAccess>>,
    /// The key files.
    pub keys: Vec<KeyFile>,
    /// Their seal.
    pub seal: SealState,
    /// The id of `keys.recovery_public_key`.
    pub recovery_key_id: Option<String>,
    /// The test of `backup.location`, if that is set: a warning, or why it failed.
    pub backup_location: Option<Result<Option<String>, String>>,
    /// Whether the root key decrypts the node keys.
    pub root_key: Observation<RootKeyMatch>,
    /// Whether a node can start from the databases.
    pub stored: Observation<DatabaseHealth>,
    /// Whether the scrub is on.
    pub scrubs: bool,
    /// A description of the events that archives lack, if any.
    pub archive_gaps: Observation<Option<String>>,
    /// The cluster's security settings that are off: the flag of each, and what is possible without it.
    pub cluster_settings: Observation<Vec<(&'static str, &'static str)>>,
    /// Certificates.
    pub trust: TlsReadings,
    /// The other nodes.
    pub peers: PeerReadings,
    /// The gRPC and admin ports.
    pub ports: [PortReadings; 2],
    /// The port for linked regions, if `listen.region` is set.
    pub region_port: Option<PortReadings>,
    /// The port of the AWS endpoint, if there is one.
    pub aws_port: Option<PortReadings>,
    /// The port of the console, if there is one.
    pub console_port: Option<PortReadings>,
    /// The problem with the files of local customer-managed keys, if there is one.
    pub local_keys: Observation<Option<String>>,
    /// `limits.connections`, summed over the API listeners.
    pub connections: u64,
    /// `raft.election_min_ms`.
    pub election_min_ms: u64,
}

/// What protects the key files.
#[derive(Debug, Clone)]
pub enum SealState {
    /// It was not checked, for this reason.
    Unknown(String),
    /// The node would not start, for this reason.
    Unusable(String),
    /// These files are not sealed.
    Plain(Vec<PathBuf>),
    /// All files are sealed, and the seal opens.
    Sealed {
        /// A description of the seal.
        by: String,
        /// The operator's secrets that a copy of the node's disks would include.
        on_same_disk: Vec<PathBuf>,
    },
}

/// Readings about the data folder.
#[derive(Debug, Clone)]
pub struct DataDirReadings {
    /// The directory's path.
    pub path: PathBuf,
    /// Whether the directory is initialized and valid.
    pub state: DataDirState,
    /// Permission bits and owner's uid.
    pub access: Observation<FileAccess>,
    /// The holder of the directory lock.
    pub holder: LockHolder,
    /// A file or folder inside that the directory's owner, and so the daemon, cannot read and write.
    pub closed_to_owner: Option<PathBuf>,
}

/// Readings about the log target directory.
#[derive(Debug, Clone)]
pub struct LogDirReadings {
    /// The directory's path.
    pub path: PathBuf,
    /// Whether the directory is inside the data folder after resolving symbolic links.
    pub inside: bool,
    /// The mode and owner, or `None` if the directory does not exist.
    pub access: Observation<Option<FileAccess>>,
}

/// The state of a data folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataDirState {
    /// The directory is missing or empty.
    Uninitialized,
    /// The directory is initialized and matches the configuration.
    Initialized {
        /// The cluster id.
        cluster: String,
    },
    /// The directory is invalid, for the given reason.
    Invalid(String),
    /// This user lacks permission to inspect the directory.
    Inaccessible(String),
}

/// Mode and owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileAccess {
    /// Permission bits.
    pub mode: u32,
    /// The owner's uid.
    pub owner: u32,
    /// The group's gid.
    pub group: u32,
}

/// How a node relies on a path, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathUse {
    /// It is a folder or link on the way to another path.
    Passed,
    /// The node believes its content.
    Trusted,
    /// Its content is also confidential.
    Private,
}

/// Who, apart from root and the daemon's user, has access to a file or folder.
#[derive(Debug, Clone)]
pub struct PathAccess {
    /// The path, without links before its last part.
    pub path: PathBuf,
    /// How the node relies on it.
    pub used: PathUse,
    /// Permission bits.
    pub mode: u32,
    /// Whether it is a folder.
    pub is_folder: bool,
    /// Whether it is mounted read-only.
    pub is_read_only: bool,
    /// Whether it is the top of a volume in a Kubernetes pod.
    pub is_pod_volume: bool,
    /// Its owner, if that is another user.
    pub other_owner: Option<u32>,
    /// The other users and groups that it names, with their rights as in a mode's last digit.
    pub shared_with: Vec<(String, u32)>,
}

/// What a folder outside the data folder's own disk holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskUse {
    /// Keys or certificates.
    Keys,
    /// A part of the data that was moved, or the output of log targets.
    Data,
    /// Backups.
    Backups,
}

/// The holder of a data folder's lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockHolder {
    /// The directory is not locked.
    Unlocked,
    /// The process with this id.
    Process(u32),
    /// A process whose id is not visible in this PID namespace.
    UnknownProcess,
}

/// Readings about the data disk.
#[derive(Debug, Clone)]
pub struct DiskReadings {
    /// The inspected path: the data folder or its nearest existing ancestor.
    pub at: PathBuf,
    /// The file system's magic number.
    pub kind: Observation<u64>,
    /// Whether the file system is mounted read-only.
    pub read_only: bool,
    /// Bytes available to this user, and total bytes.
    pub bytes: Observation<(u64, u64)>,
    /// The configured free space thresholds.
    pub limits: space::SpaceThresholds,
    /// Free and total inodes. The total is zero if the file system does not count them.
    pub inodes: Observation<(u64, u64)>,
    /// The latency of each test sync, in microseconds. Empty if one of them hangs.
    pub syncs_us: Observation<Vec<u64>>,
}

/// Readings about a key file.
#[derive(Debug, Clone)]
pub struct KeyFile {
    /// The file's path.
    pub path: PathBuf,
    /// Whether the node needs this key to run.
    pub needed: bool,
    /// The mode and owner, or `None` if the file does not exist.
    pub access: Observation<Option<FileAccess>>,
}

/// The result of decrypting the node keys with the root key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RootKeyMatch {
    /// Decryption succeeded.
    Yes,
    /// Decryption failed, or the root key is invalid.
    No(String),
}

/// The state of the databases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DatabaseHealth {
    /// All acknowledged writes are present.
    Intact {
        /// Unsynced file tails that the next start will truncate.
        cuts: Vec<String>,
        /// Whether every row was read within the time limit.
        is_read_through: bool,
    },
    /// The node would refuse to start, for the given reason.
    Damaged(String),
}

/// The report's label for client CAs.
pub const CLIENTS: &str = "client CA";
/// The report's label for the cluster CA when clients use a different CA.
pub const OWN_AUTHORITY: &str = "cluster CA";

/// Readings about certificates.
#[derive(Debug, Clone)]
pub struct TlsReadings {
    /// Whether the API certificates are managed externally.
    pub external: bool,
    /// Whether the operator provides any listener's certificate.
    pub has_provided_keys: bool,
    /// Whether the listener can load its certificates. The outer error means that they are not yet created or not
    /// accessible.
    pub listener: Observation<Result<(), String>>,
    /// The certificate files.
    pub files: Vec<CertFile>,
    /// The files of revocation lists.
    pub lists: Vec<ListFile>,
    /// Whether the node can renew certificates from the cluster CA. The outer error means that this could not be
    /// checked.
    pub renewal: Observation<Result<(), String>>,
    /// The result of loading the CA certificates for targets.
    pub targets: Result<(), String>,
    /// The result of a handshake with the operator certificate, for each server name.
    pub handshakes: Observation<Vec<(String, Result<(), String>)>>,
}

/// The certificates of one file.
#[derive(Debug, Clone)]
pub struct CertFile {
    /// The file's purpose, as shown in the report.
    pub purpose: &'static str,
    /// The file's path.
    pub path: PathBuf,
    /// Whether the certificates are independent, so that an expired one is skipped and the rest still work.
    pub bundle: bool,
    /// The parsed certificates, or the reason why the file cannot be read.
    pub facts: Observation<Vec<CertInfo>>,
}

/// The revocation lists of one file.
#[derive(Debug, Clone)]
pub struct ListFile {
    /// The file's path.
    pub path: PathBuf,
    /// Whether the cluster signs it. Clients can connect even after such a list has expired.
    pub is_own: bool,
    /// When each list was issued and when it expires, in seconds since the Unix epoch.
    pub periods: Observation<Vec<(i64, i64)>>,
}

/// Readings about peers.
#[derive(Debug, Clone)]
pub struct PeerReadings {
    /// The peer port, or `None` if there is no peer listener.
    pub port: Option<PortReadings>,
    /// The node id that peers would read from the certificate, or the reason why they would reject it. The outer error
    /// means that the check could not run.
    pub certificate: Observation<Result<u64, String>>,
    /// The responses of the probed peers.
    pub seeds: Observation<Vec<PeerProbe>>,
}

/// A node whose address is configured.
#[derive(Debug, Clone)]
pub struct PeerProbe {
    /// The node id.
    pub node: u64,
    /// The peer address.
    pub address: String,
    /// The peer's response.
    pub answer: Observation<ProbeResponse>,
}

/// A peer's response to a probe.
#[derive(Debug, Clone)]
pub struct ProbeResponse {
    /// How far the peer's clock is ahead of this machine's, in milliseconds.
    pub clock_ahead_ms: i64,
    /// The peer's version.
    pub build: String,
}

/// Readings about a listen port.
#[derive(Debug, Clone)]
pub struct PortReadings {
    /// The configuration key that sets the address.
    pub key: &'static str,
    /// The address.
    pub address: SocketAddr,
    /// The result of a test bind.
    pub tried: BindResult,
    /// The readiness response, if this is the admin port and it is in use.
    pub answer: Option<Result<(), String>>,
}

/// The result of a test bind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BindResult {
    /// The port is available.
    Free,
    /// The system chooses the port.
    Ephemeral,
    /// The port is in use.
    InUse,
    /// Permission was denied.
    Denied,
    /// No interface has this address.
    NoSuchAddress,
    /// The bind failed for another reason.
    Failed(String),
}
