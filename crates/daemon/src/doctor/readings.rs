//! The data that `doctor` collects. It consists of plain values so that every check can be table-tested.

use std::net::SocketAddr;
use std::path::PathBuf;

use bascule_model::time::Millis;
use bascule_pki::inventory::Facts;

use crate::space;

/// An observed value, or the reason why it is unavailable.
pub type Seen<T> = Result<T, String>;

/// All readings.
#[derive(Debug, Clone)]
pub struct Readings {
    /// The configuration.
    pub configuration: Configuration,
    /// The machine, and the resource limits of the daemon or of this process.
    pub host: Host,
    /// Readings that depend on the configuration. `None` if the configuration is invalid.
    pub node: Option<Node>,
}

/// The result of loading the configuration.
#[derive(Debug, Clone, Default)]
pub struct Configuration {
    /// The configuration file. `None` if no file was given or found at the default path.
    pub file: Option<PathBuf>,
    /// The configuration errors.
    pub problems: Vec<String>,
}

/// A resource limit; `None` means unlimited.
pub type Limit = Option<u64>;

/// Readings about the machine.
#[derive(Debug, Clone)]
pub struct Host {
    /// The limit on open files.
    pub open_files_limit: Seen<Limit>,
    /// The size limit for core dumps.
    pub core_limit_bytes: Seen<Limit>,
    /// The kernel's `core_pattern` setting.
    pub core_pattern: Seen<String>,
    /// Devices and files that pages are swapped to.
    pub swaps: Seen<Vec<String>>,
    /// The swap limit of the daemon's cgroup.
    pub swap_limit_bytes: Seen<Limit>,
    /// The memory limit of the daemon's cgroup.
    pub memory_limit_bytes: Seen<Limit>,
    /// The machine's total memory.
    pub memory_bytes: Seen<u64>,
    /// The system time.
    pub wall: Millis,
    /// Whether the clock is known to be synchronized.
    pub synchronised: Seen<bool>,
}

/// Readings that depend on the configuration.
#[derive(Debug, Clone)]
pub struct Node {
    /// The data folder.
    pub folder: DataFolder,
    /// The log target directory, if configured.
    pub log_folder: Option<LogFolder>,
    /// The disk of the data folder.
    pub disk: Disk,
    /// The key files.
    pub keys: Vec<KeyFile>,
    /// Whether the root key decrypts the node keys.
    pub root_key: Seen<Opened>,
    /// Whether a node can start from the databases.
    pub stored: Seen<Stored>,
    /// Certificates.
    pub trust: Trust,
    /// The other nodes.
    pub peers: Peers,
    /// The gRPC and admin ports.
    pub ports: [Port; 2],
    /// `limits.connections`.
    pub connections: u64,
    /// `raft.election_min_ms`.
    pub election_min_ms: u64,
}

/// Readings about the data folder.
#[derive(Debug, Clone)]
pub struct DataFolder {
    /// The directory's path.
    pub path: PathBuf,
    /// Whether the directory is initialized and valid.
    pub state: State,
    /// Permission bits and owner's uid.
    pub access: Seen<Access>,
    /// The holder of the directory lock.
    pub holder: Holder,
}

/// Readings about the log target directory.
#[derive(Debug, Clone)]
pub struct LogFolder {
    /// The directory's path.
    pub path: PathBuf,
    /// Whether the directory is inside the data folder after resolving symbolic links.
    pub inside: bool,
    /// The mode and owner, or `None` if the directory does not exist.
    pub access: Seen<Option<Access>>,
}

/// The state of a data folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// The directory is missing or empty.
    Unmade,
    /// The directory is initialized and matches the configuration.
    Made {
        /// The cluster id.
        cluster: String,
    },
    /// The directory is invalid, for the given reason.
    Wrong(String),
    /// This user lacks permission to inspect the directory.
    Unseen(String),
}

/// Mode and owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Access {
    /// Permission bits.
    pub mode: u32,
    /// The owner's uid.
    pub owner: u32,
    /// The group's gid.
    pub group: u32,
}

/// The holder of a data folder's lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holder {
    /// The directory is not locked.
    Nobody,
    /// The process with this id.
    Process(u32),
    /// A process whose id is not visible in this PID namespace.
    Somebody,
}

/// Readings about the data disk.
#[derive(Debug, Clone)]
pub struct Disk {
    /// The inspected path: the data folder or its nearest existing ancestor.
    pub at: PathBuf,
    /// The file system's magic number.
    pub kind: Seen<u64>,
    /// Whether the file system is mounted read-only.
    pub read_only: bool,
    /// Bytes available to this user, and total bytes.
    pub bytes: Seen<(u64, u64)>,
    /// The configured free space thresholds.
    pub limits: space::Limits,
    /// Free and total inodes. The total is zero if the file system does not count them.
    pub inodes: Seen<(u64, u64)>,
    /// The latency of each test sync, in microseconds.
    pub syncs_us: Seen<Vec<u64>>,
}

/// Readings about a key file.
#[derive(Debug, Clone)]
pub struct KeyFile {
    /// The file's path.
    pub path: PathBuf,
    /// Whether the node needs this key to run.
    pub needed: bool,
    /// The mode and owner, or `None` if the file does not exist.
    pub access: Seen<Option<Access>>,
}

/// The result of decrypting the node keys with the root key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Opened {
    /// Decryption succeeded.
    Yes,
    /// Decryption failed, or the root key is invalid.
    No(String),
}

/// The state of the databases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stored {
    /// All acknowledged writes are present.
    Whole {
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
pub struct Trust {
    /// Whether the API certificates are managed externally.
    pub foreign: bool,
    /// Whether the listener can load its certificates. The outer error means that they are not yet created or not
    /// accessible.
    pub listener: Seen<Result<(), String>>,
    /// The certificate files.
    pub files: Vec<Chain>,
    /// The earliest expiry of any revocation list.
    pub lists_until_unix_s: Option<i64>,
    /// Whether the node can renew certificates from the cluster CA. The outer error means that this could not be
    /// checked.
    pub renewal: Seen<Result<(), String>>,
    /// The result of loading the CA certificates for targets.
    pub targets: Result<(), String>,
    /// The result of a handshake with the operator certificate, for each server name.
    pub handshakes: Seen<Vec<(String, Result<(), String>)>>,
}

/// The certificates of one file.
#[derive(Debug, Clone)]
pub struct Chain {
    /// The file's purpose, as shown in the report.
    pub purpose: &'static str,
    /// The file's path.
    pub path: PathBuf,
    /// Whether the certificates are independent, so that an expired one is skipped and the rest still work.
    pub bundle: bool,
    /// The parsed certificates, or the reason why the file cannot be read.
    pub facts: Seen<Vec<Facts>>,
}

/// Readings about peers.
#[derive(Debug, Clone)]
pub struct Peers {
    /// The peer port, or `None` if there is no peer listener.
    pub port: Option<Port>,
    /// The node id that peers would accept the certificate for, or why they would reject it. The outer error means that
    /// this could not be checked.
    pub certificate: Seen<Result<u64, String>>,
    /// The responses of the probed peers.
    pub seeds: Seen<Vec<Seed>>,
}

/// A node whose address is configured.
#[derive(Debug, Clone)]
pub struct Seed {
    /// The node id.
    pub node: u64,
    /// The peer address.
    pub address: String,
    /// The peer's response.
    pub answer: Seen<Answer>,
}

/// A peer's response to a probe.
#[derive(Debug, Clone)]
pub struct Answer {
    /// How far the peer's clock is ahead of this machine's, in milliseconds.
    pub clock_ahead_ms: i64,
    /// The peer's version.
    pub build: String,
}

/// Readings about a listen port.
#[derive(Debug, Clone)]
pub struct Port {
    /// The configuration key that sets the address.
    pub key: &'static str,
    /// The address.
    pub address: SocketAddr,
    /// The result of a test bind.
    pub tried: Tried,
    /// The readiness response, if this is the admin port and it is in use.
    pub answer: Option<Result<(), String>>,
}

/// The result of a test bind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tried {
    /// The port is available.
    Free,
    /// The system chooses the port.
    Chosen,
    /// The port is in use.
    Held,
    /// Permission was denied.
    Denied,
    /// No interface has this address.
    NoSuchAddress,
    /// The bind failed for another reason.
    Failed(String),
}
