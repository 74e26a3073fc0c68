//! The daemon's errors and their exit codes.
//!
//! In: errors from all components, and the recorded causes of disk, group and thread failures.
//! Out: an exit code, and one line that says what happened, why, and what to do.
//! Never: includes a secret in a message.

pub(crate) mod advice;

use std::io;
use std::path::PathBuf;

use bascule_model::ambient::NoEntropy;
use bascule_model::uid::{GroupId, NodeId};
use bascule_replication::group::StartError;
use bascule_replication::groups::stop_cause::GroupStopCause;

use crate::config;
use crate::process::system::TaskExit;

/// `EX_CONFIG` from sysexits: restarting without a change will fail in the same way.
pub const EXIT_CONFIG: u8 = 78;
/// The exit code for all other failures.
pub const EXIT_FAILURE: u8 = 1;

/// An error that stops the daemon or a subcommand. No variant contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] config::InvalidConfig),
    /// `BASCULE_PLANT` names a fault that this build cannot inject.
    #[error("BASCULE_PLANT is `{value}`: {why}")]
    InjectedFault {
        /// The variable's value.
        value: String,
        /// The reason why the value is invalid.
        why: &'static str,
    },
    /// The data folder is not initialized.
    #[error(
        "`{}` is not an initialized data folder. If this node has run before, check that its disk is mounted; \
         if the disk was wiped, rejoin with `basculed join` and remove the old node with `bascule cluster \
         replace`. Run `basculed init` only to create a new cluster", folder.display()
    )]
    NotInitialised {
        /// The data folder.
        folder: PathBuf,
    },
    /// The node's keys exist, but its data does not.
    #[error(
        "the data folder `{}` holds no data, but this node's keys exist. Is the disk mounted? Do not run `basculed init`. If the data \
         is lost, restore a backup (single node), or move the keys aside, run `basculed join` and then `bascule cluster replace`",
        folder.display()
    )]
    DataMissing {
        /// The data folder.
        folder: PathBuf,
    },
    /// The audit logs are damaged, or belong to another node.
    #[error("cannot use the audit logs in `{}`: {why}", folder.display())]
    AuditFolder {
        /// The audit folder.
        folder: PathBuf,
        /// The reason.
        why: String,
    },
    /// Files that the command would create already exist.
    #[error("nothing was created; these paths already exist: {}", paths(present))]
    PathsExist {
        /// The existing paths.
        present: Vec<PathBuf>,
    },
    /// The join token or request was rejected.
    #[error("cannot join the cluster: {why}")]
    NotAdmitted {
        /// The reason.
        why: String,
    },
    /// `join` could not reach any cluster member.
    #[error("cannot join the cluster, and nothing was created: {why}")]
    NoMember {
        /// The error for each member.
        why: String,
    },
    /// The cluster admitted the node, but the node could not store its credentials.
    #[error(
        "the cluster admitted this node, but its files could not be saved: remove {}, and join again with the \
         same token",
        paths(made)
    )]
    HalfJoined {
        /// The paths that were created.
        made: Vec<PathBuf>,
        /// The underlying error.
        #[source]
        source: Box<Error>,
    },
    /// `issue` or `revoke` received invalid arguments.
    #[error("nothing was issued or revoked: {why}")]
    NotIssued {
        /// The reason.
        why: String,
    },
    /// Archives in a backup count events that it does not hold.
    #[error(
        "the backup `{}` is incomplete: {gaps}. The cluster lacked them when it was backed up: see \
         docs/guides/archives.md#gaps. The rest is intact and can be restored; `--allow-archive-gaps` accepts that",
        path.display()
    )]
    BackupGaps {
        /// The backup file.
        path: PathBuf,
        /// The missing events.
        gaps: String,
    },
    /// A bucket for backups has no source of credentials.
    #[error("there are no credentials for the bucket with the backups: {why}")]
    BackupCredentials {
        /// What is wrong with the variables.
        why: String,
    },
    /// The CAs for a bucket are unusable.
    #[error("cannot use the CAs in `{}` for the bucket with the backups", path.display())]
    BackupTrust {
        /// The PEM file.
        path: PathBuf,
        /// What is wrong with it.
        source: bascule_pki::Error,
    },
    /// A backup cannot be verified or restored.
    #[error("cannot use the backup `{}`: {why}", path.display())]
    Backup {
        /// The backup file.
        path: PathBuf,
        /// The reason, and what to do.
        why: String,
    },
    /// A quorum recovery was refused, has failed, or is unfinished.
    #[error("{why} (see docs/operate/recovery.md)")]
    Recovery {
        /// What happened, and what to do.
        why: String,
    },
    /// The data folder is incomplete or inconsistent.
    #[error("the data folder `{}` is incomplete or inconsistent: {why}", folder.display())]
    InconsistentDataDir {
        /// The data folder.
        folder: PathBuf,
        /// The inconsistency.
        why: String,
    },
    /// The configuration does not match the identity stored in the data folder.
    #[error("`{key}` is `{configured}`, but the data folder was initialized with `{made}`, which cannot be changed")]
    IdentityMismatch {
        /// The configuration key.
        key: &'static str,
        /// The configured value.
        configured: String,
        /// The value stored in the data folder.
        made: String,
    },
    /// Another process is using the data folder.
    #[error("`{}` is in use by another basculed", folder.display())]
    InUse {
        /// The data folder.
        folder: PathBuf,
    },
    /// The emulator was given the data of a node that `dev` did not create.
    #[error("`{}` has the data of a production node, which the emulator would serve without authentication", folder.display())]
    ProductionFolder {
        /// The folder.
        folder: PathBuf,
    },
    /// The folder of `dev --apply` was not applied.
    #[error("the folder `{}` of `--apply` was not applied: {why}", folder.display())]
    NotApplied {
        /// The folder.
        folder: PathBuf,
        /// What the CLI said, or why it did not run.
        why: String,
    },
    /// The node of one of the emulator's regions failed.
    #[error("the emulator's node in `{}` failed: {why}", folder.display())]
    EmulatorNode {
        /// The node's folder.
        folder: PathBuf,
        /// Its error, with advice.
        why: String,
    },
    /// `dev` was given a non-loopback listen address.
    #[error("`{address}` is not a loopback address: `basculed dev` listens only on loopback")]
    NotLoopback {
        /// The address.
        address: std::net::SocketAddr,
    },
    /// A file could not be read or written.
    #[error("`{}` could not be {verb}", path.display())]
    File {
        /// The failed operation as a past participle, such as `read` or `written`.
        verb: &'static str,
        /// The file's path.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// The file of the delivery logs is in a place where it must not be.
    #[error("`delivery.log_file` is `{}`, which {why}", path.display())]
    LogFileRefused {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: &'static str,
    },
    /// The log target directory is inside the data folder, which must not contain unencrypted user data.
    #[error("`delivery.log_folder` is `{}`, inside the data folder `{}`", folder.display(), data.display())]
    LogFolderInside {
        /// The log target directory.
        folder: PathBuf,
        /// The data folder.
        data: PathBuf,
    },
    /// Keys could not be loaded or created.
    #[error("cannot load or create the encryption keys")]
    Keys(#[from] bascule_keyring::error::Error),
    /// The seal of the key files cannot be opened or changed.
    #[error("{why}")]
    Seal {
        /// What happened.
        why: String,
    },
    /// A file with a secret that the operator supplies is missing or invalid.
    #[error("cannot use `{}` ({name}): {why}", path.display())]
    SuppliedSecret {
        /// The setting or flag.
        name: &'static str,
        /// The file.
        path: PathBuf,
        /// The problem.
        why: String,
    },
    /// A listener's own certificate cannot be loaded.
    #[error("cannot load `tls.{listener}_certificate` and `tls.{listener}_key`")]
    ListenerCertificate {
        /// The listener's name in `[listen]`.
        listener: &'static str,
        /// The underlying error.
        #[source]
        source: bascule_pki::Error,
    },
    /// The system could not provide random bytes.
    #[error(transparent)]
    Entropy(#[from] NoEntropy),
    /// Certificates could not be loaded or issued.
    #[error("certificate error")]
    Pki(#[from] bascule_pki::Error),
    /// The CA certificates that verify HTTPS targets could not be loaded.
    #[error("cannot load the CA certificates for HTTPS targets")]
    TargetTrust(#[source] bascule_pki::Error),
    /// The certificates of the API could not be read.
    #[error("cannot load the API certificates from `{}`, `{}` and `{}`", chain.display(), key.display(), authorities.display())]
    Listener {
        /// The server certificate chain file.
        chain: PathBuf,
        /// The server key file.
        key: PathBuf,
        /// The client CA file.
        authorities: PathBuf,
        /// The underlying error.
        #[source]
        source: bascule_pki::Error,
    },
    /// `delivery.allow_private` contains an invalid range.
    #[error("`delivery.allow_private` is invalid")]
    Egress(#[from] bascule_egress::rules::Error),
    /// A secret that the node reads while it runs is accessible to all users.
    #[error("`{}` is open to all users: it has mode `{mode:04o}`; {}", path.display(), bascule_model::file_mode::CLOSE_ADVICE)]
    SecretExposed {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file `keys.providers` is invalid.
    #[error("`keys.providers` (`{}`) is invalid: {why}", path.display())]
    KeyProviders {
        /// The file.
        path: PathBuf,
        /// The problem.
        why: String,
    },
    /// `delivery.lend_aws_credentials` is set, but the node has no source of AWS credentials.
    #[error("`delivery.lend_aws_credentials` is set, but the node has no AWS credentials: {why}")]
    NothingToLend {
        /// The problem.
        why: String,
    },
    /// The databases could not be opened.
    #[error("cannot open the databases")]
    Storage(#[from] bascule_storage::error::Error),
    /// The stored data is corrupt or belongs to another node.
    #[error("the data is damaged, and restarting will not help (see docs/troubleshooting.md#data-damaged)")]
    Damaged(#[source] bascule_storage::error::Error),
    /// Corruption was detected while the node was running.
    #[error(
        "the node stopped because its data is damaged, and restarting will not help (see \
         docs/troubleshooting.md#data-damaged): {what}"
    )]
    DamageDetected {
        /// The first corruption error, including the file name.
        what: String,
    },
    /// The log is missing writes that had been synced.
    #[error(
        "acknowledged writes are missing from the disk; restore the data, or start once with `--accept-loss` \
         to give them up permanently (see docs/troubleshooting.md#data-damaged)"
    )]
    Loss(#[source] bascule_storage::error::Error),
    /// The log is missing synced writes on a node of a multi-node cluster.
    #[error(
        "acknowledged writes are missing from this node's disk, but its peers have them; restore the data, or \
         rejoin with an empty data folder and remove node {} with `bascule cluster replace`. If no other node is \
         left, keep the folder, and restore a backup", node.0
    )]
    LossOfMember {
        /// This node.
        node: NodeId,
        /// The error that describes the missing writes.
        #[source]
        source: bascule_storage::error::Error,
    },
    /// `--accept-loss` was used in a multi-node cluster.
    #[error(
        "`--accept-loss` is only for single-node clusters, and this node's peers still have the missing data. \
         Rejoin with an empty data folder, and remove node {} with `bascule cluster replace`. If no other node is \
         left, keep the folder, and restore a backup", node.0
    )]
    LossInCluster {
        /// This node.
        node: NodeId,
    },
    /// A group did not start.
    #[error("cannot start the Raft groups")]
    Groups(#[from] StartError),
    /// The control group's rows could not be read at the start.
    #[error("cannot read the stored state of {group}: {why}")]
    Rows {
        /// The group.
        group: GroupId,
        /// The reason.
        why: String,
    },
    /// The data was written at a feature level, or in a format, that this build does not support.
    #[error("this build cannot open the data in `{folder}`: {why}")]
    NewerLevel {
        /// The data folder.
        folder: PathBuf,
        /// The required feature level and a build that supports it.
        why: String,
    },
    /// The cluster could not be initialized.
    #[error("cannot initialize the cluster: {why}")]
    Init {
        /// The reason.
        why: String,
    },
    /// A listen address could not be bound.
    #[error("cannot listen on `{address}` (`{key}`)")]
    Socket {
        /// The configuration key that sets the address.
        key: &'static str,
        /// The address.
        address: std::net::SocketAddr,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// Metrics could not be set up.
    #[error("metrics could not be set up: {why}")]
    Metrics {
        /// The reason.
        why: String,
    },
    /// The operating system could not provide a resource, such as a thread or signal handler.
    #[error("cannot create {what}")]
    System {
        /// The resource that could not be created.
        what: &'static str,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// A database write or sync failed, so the databases accept no more writes.
    #[error("the data could not be written: {why}")]
    Disk {
        /// The system's error message.
        why: String,
    },
    /// A Raft group has failed on this node.
    #[error("{group} has failed on this node: {why}")]
    GroupStopped {
        /// The group.
        group: GroupId,
        /// The reason.
        why: String,
    },
    /// A critical thread panicked.
    #[error("a thread panicked: {why}")]
    Panicked {
        /// The panic message and location.
        why: String,
    },
    /// A critical task exited, and no cause was recorded.
    #[error("critical task `{:?}` {}", .0.kind, if .0.panicked { "panicked" } else { "exited unexpectedly" })]
    TaskExited(TaskExit),
    /// This node was removed from the cluster.
    #[error(
        "this node was removed from the cluster and cannot rejoin; to reuse the machine, empty its folders and join it \
         as a new node"
    )]
    Removed,
    /// This node's build is too old for the cluster, or its log conflicts with what its peers have recorded.
    #[error("{why}")]
    Excluded {
        /// Why the node cannot continue under its id, and what to do.
        why: String,
    },
    /// The readiness check failed.
    #[error("no node is ready at {address}: {why}")]
    NotReady {
        /// The address of the admin listener.
        address: std::net::SocketAddr,
        /// The node's response, or the connection error.
        why: String,
    },
    /// The error was already reported in the log or on stdout.
    #[error("see the log")]
    AlreadyReported {
        /// The exit code.
        exit: u8,
    },
    /// The shutdown timed out.
    #[error("the shutdown did not finish within `limits.stop_ms`; the next start recovers from the logs")]
    ShutdownTimeout,
}

impl Error {
    /// Returns the process exit code for this error.
    #[must_use]
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::AlreadyReported { exit } => *exit,
            Self::Config(_)
            | Self::InjectedFault { .. }
            | Self::NotInitialised { .. }
            | Self::DataMissing { .. }
            | Self::AuditFolder { .. }
            | Self::PathsExist { .. }
            | Self::NotAdmitted { .. }
            | Self::NotIssued { .. }
            | Self::Recovery { .. }
            | Self::InconsistentDataDir { .. }
            | Self::NewerLevel { .. }
            | Self::IdentityMismatch { .. }
            | Self::NotLoopback { .. }
            | Self::ProductionFolder { .. }
            | Self::NotApplied { .. }
            | Self::LogFileRefused { .. }
            | Self::LogFolderInside { .. }
            | Self::Keys(_)
            | Self::Seal { .. }
            | Self::SuppliedSecret { .. }
            | Self::ListenerCertificate { .. }
            | Self::Pki(_)
            | Self::TargetTrust(_)
            | Self::Listener { .. }
            | Self::Egress(_)
            | Self::KeyProviders { .. }
            | Self::NothingToLend { .. }
            | Self::BackupCredentials { .. }
            | Self::BackupTrust { .. }
            | Self::SecretExposed { .. }
            | Self::Damaged(_)
            | Self::DamageDetected { .. }
            | Self::Loss(_)
            | Self::LossOfMember { .. }
            | Self::LossInCluster { .. }
            | Self::Removed
            | Self::Excluded { .. } => EXIT_CONFIG,
            Self::InUse { .. }
            | Self::NoMember { .. }
            | Self::HalfJoined { .. }
            | Self::Backup { .. }
            | Self::BackupGaps { .. }
            | Self::File { .. }
            | Self::Entropy(_)
            | Self::Storage(_)
            | Self::Groups(_)
            | Self::Rows { .. }
            | Self::Init { .. }
            | Self::Socket { .. }
            | Self::Metrics { .. }
            | Self::System { .. }
            | Self::Disk { .. }
            | Self::GroupStopped { .. }
            | Self::Panicked { .. }
            | Self::TaskExited(_)
            | Self::NotReady { .. }
            | Self::EmulatorNode { .. }
            | Self::ShutdownTimeout => EXIT_FAILURE,
        }
    }

    /// Replaces a generic error, such as a task exit, with its recorded root cause: node removal, a disk failure, a
    /// panic or a group failure.
    #[must_use]
    pub fn with_root_cause(self, failure: Option<String>, cause: Option<&GroupStopCause>, panic: Option<&str>) -> Self {
        if !matches!(
            self,
            Self::TaskExited(_) | Self::ShutdownTimeout | Self::Groups(_) | Self::Rows { .. } | Self::Init { .. }
        ) {
            return self;
        }
        match (cause, failure, panic, &self) {
            (Some(GroupStopCause::Removed), ..) => Self::Removed,
            (Some(GroupStopCause::Excluded(why)), ..) => Self::Excluded { why: why.clone() },
            (_, Some(why), ..) => Self::Disk { why },
            (_, _, Some(why), Self::TaskExited(TaskExit { panicked: true, .. })) => {
                Self::Panicked { why: why.to_owned() }
            }
            (Some(GroupStopCause::Stopped { group, why }), _, _, Self::TaskExited(_)) => {
                Self::GroupStopped { group: *group, why: why.clone() }
            }
            _ => self,
        }
    }

    /// Formats the error and its chain of causes on one line.
    #[must_use]
    pub fn chain(&self) -> String {
        let mut text = self.to_string();
        let mut next = std::error::Error::source(self);
        while let Some(error) = next {
            text.push_str(": ");
            text.push_str(&error.to_string());
            next = error.source();
        }
        text
    }
}

/// Returns a function that wraps an I/O error with the path and operation.
pub fn file(verb: &'static str, path: &std::path::Path) -> impl FnOnce(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::File { verb, path, source }
}

fn paths(present: &[PathBuf]) -> String {
    present.iter().map(|path| format!("`{}`", path.display())).collect::<Vec<_>>().join(", ")
}
