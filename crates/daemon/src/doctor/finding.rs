//! The `doctor` report, as text or JSON: each check's status, observation, explanation and advice.

use serde::Serialize;

/// The version of the JSON format. Increment it when a key is removed or changes meaning, but not when one is added.
const FORMAT: u32 = 1;

/// The result of a check, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckStatus {
    /// The check passed.
    Ok,
    /// The check could not run or does not apply yet.
    Skipped,
    /// The node works, but the setup should be improved.
    Warn,
    /// The node will not start, or may lose data.
    Fail,
}

impl CheckStatus {
    const ALL: [Self; 4] = [Self::Ok, Self::Warn, Self::Fail, Self::Skipped];

    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Skipped => "skipped",
            Self::Warn => "warn",
            Self::Fail => "fail",
        }
    }
}

/// The checks that `doctor` runs. Their names are stable because scripts read them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The configuration.
    Configuration,
    /// The data folder's cluster, mode and owner.
    DataFolder,
    /// The directory for log target output.
    LogFolder,
    /// The file system type of the data folder.
    FileSystem,
    /// The sync latency of the data disk.
    SyncLatency,
    /// Free bytes.
    DiskSpace,
    /// Free inodes.
    Inodes,
    /// The disk of the audit logs.
    AuditDisk,
    /// The disks of the other folders that must outlast a power cut.
    OtherDisks,
    /// Whether the audit logs and the copies of others are intact.
    AuditFiles,
    /// Whether the audit logs have lost records that nobody has acknowledged.
    AuditLosses,
    /// The limit on open files.
    OpenFiles,
    /// Whether the system time is plausible.
    Clock,
    /// Whether a time service synchronizes the clock.
    ClockSync,
    /// The modes and owners of key files.
    KeyFiles,
    /// Whether other users can change the node's files and folders, or read the private ones.
    FileAccess,
    /// Whether a copy of the disk would reveal the keys.
    Seal,
    /// Whether backups are encrypted to a recovery key.
    RecoveryKey,
    /// Whether scheduled backups can be saved.
    BackupLocation,
    /// Whether the root key decrypts the keys in the data folder.
    RootKey,
    /// Whether the local customer-managed keys have their files.
    LocalKeys,
    /// Whether the databases are intact, belong to this node, and are consistent with each other.
    StoredData,
    /// Whether the node looks for damage before the data is needed.
    Scrub,
    /// Whether every event that an archive counts is stored.
    Archives,
    /// Whether the cluster has the security settings of a new one.
    ClusterSettings,
    /// Whether the API listener can load its certificates.
    Certificates,
    /// When certificates and revocation lists expire.
    CertificateExpiry,
    /// Whether the node can renew its certificates automatically.
    CertificateRenewal,
    /// A full TLS handshake for each server name.
    Handshake,
    /// Whether any CA certificates are available for verifying targets.
    TargetTrust,
    /// The gRPC port.
    GrpcPort,
    /// The health and metrics port.
    AdminPort,
    /// The peer port.
    PeerPort,
    /// The port for linked regions.
    RegionPort,
    /// The port of the AWS endpoint.
    AwsPort,
    /// The port of the console.
    ConsolePort,
    /// Whether peers would accept this node's certificate.
    PeerCertificate,
    /// Whether the peers respond.
    Peers,
    /// Whether the peers' clocks agree with this machine's.
    PeerClocks,
    /// Whether a crash writes memory to disk.
    CoreDumps,
    /// Whether memory can be swapped to disk.
    Swap,
    /// The memory limit.
    MemoryLimit,
    /// Landlock and seccomp.
    Sandbox,
}

impl Check {
    /// All checks, in report order.
    pub const ALL: [Self; 43] = [
        Self::Configuration,
        Self::DataFolder,
        Self::LogFolder,
        Self::FileSystem,
        Self::SyncLatency,
        Self::DiskSpace,
        Self::Inodes,
        Self::AuditDisk,
        Self::OtherDisks,
        Self::AuditFiles,
        Self::AuditLosses,
        Self::OpenFiles,
        Self::Clock,
        Self::ClockSync,
        Self::KeyFiles,
        Self::FileAccess,
        Self::Seal,
        Self::RecoveryKey,
        Self::BackupLocation,
        Self::RootKey,
        Self::LocalKeys,
        Self::StoredData,
        Self::Scrub,
        Self::Archives,
        Self::ClusterSettings,
        Self::Certificates,
        Self::CertificateExpiry,
        Self::CertificateRenewal,
        Self::Handshake,
        Self::TargetTrust,
        Self::GrpcPort,
        Self::AdminPort,
        Self::PeerPort,
        Self::RegionPort,
        Self::AwsPort,
        Self::ConsolePort,
        Self::PeerCertificate,
        Self::Peers,
        Self::PeerClocks,
        Self::CoreDumps,
        Self::Swap,
        Self::MemoryLimit,
        Self::Sandbox,
    ];

    /// Returns the check's stable name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Configuration => "configuration",
            Self::DataFolder => "data_folder",
            Self::LogFolder => "log_folder",
            Self::FileSystem => "file_system",
            Self::SyncLatency => "sync_latency",
            Self::DiskSpace => "disk_space",
            Self::Inodes => "inodes",
            Self::AuditDisk => "audit_disk",
            Self::OtherDisks => "other_disks",
            Self::AuditFiles => "audit_files",
            Self::AuditLosses => "audit_losses",
            Self::OpenFiles => "open_files",
            Self::Clock => "clock",
            Self::ClockSync => "clock_sync",
            Self::KeyFiles => "key_files",
            Self::FileAccess => "file_access",
            Self::Seal => "seal",
            Self::RecoveryKey => "recovery_key",
            Self::BackupLocation => "backup_location",
            Self::RootKey => "root_key",
            Self::StoredData => "stored_data",
            Self::Scrub => "scrub",
            Self::Archives => "archives",
            Self::ClusterSettings => "cluster_settings",
            Self::Certificates => "certificates",
            Self::CertificateExpiry => "certificate_expiry",
            Self::CertificateRenewal => "certificate_renewal",
            Self::Handshake => "handshake",
            Self::TargetTrust => "target_trust",
            Self::GrpcPort => "grpc_port",
            Self::AdminPort => "admin_port",
            Self::PeerPort => "peer_port",
            Self::RegionPort => "region_port",
            Self::AwsPort => "aws_port",
            Self::ConsolePort => "console_port",
            Self::LocalKeys => "local_keys",
            Self::PeerCertificate => "peer_certificate",
            Self::Peers => "peers",
            Self::PeerClocks => "peer_clocks",
            Self::CoreDumps => "core_dumps",
            Self::Swap => "swap",
            Self::MemoryLimit => "memory_limit",
            Self::Sandbox => "sandbox",
        }
    }

    /// Explains why the check matters.
    #[must_use]
    pub const fn why(self) -> &'static str {
        match self {
            Self::Configuration => "a node does not start with an invalid configuration",
            Self::DataFolder => "the data folder stores all acknowledged writes, and only one node may use it",
            Self::LogFolder => {
                "log targets write to this directory, and the node does not start if it cannot create it"
            }
            Self::FileSystem => "acknowledged events are durable only if the file system keeps synced data",
            Self::SyncLatency => "every acknowledgement and every Raft log entry waits for a disk sync",
            Self::DiskSpace => "a node with a full disk rejects events and cannot start",
            Self::Inodes => "the databases constantly create and delete files",
            Self::AuditDisk => "a node that cannot write its audit logs refuses calls",
            Self::AuditFiles => "records in a damaged audit segment cannot be found or verified",
            Self::OtherDisks => "keys, certificates, backups and moved data must outlast a power cut too",
            Self::AuditLosses => "someone may have erased audit records to hide what they did",
            Self::FileAccess => "whoever can change these files or their folders can replace keys, CAs and settings",
            Self::Scrub => "without the scrub, damage is found only when the data is needed",
            Self::OpenFiles => "each connection and each database file needs a file descriptor",
            Self::Clock => "certificates, signatures, schedules and retention depend on the system time",
            Self::ClockSync => "an unsynchronized clock drifts by seconds a day, until certificates are rejected",
            Self::Seal => "a copy of a disk with plain key files decrypts the data, and passes as any node or client",
            Self::BackupLocation => "any node can be the one that saves a scheduled backup",
            Self::RecoveryKey => {
                "without a recovery key, new backups need a new copy of the root key after each rotation"
            }
            Self::KeyFiles => {
                "anyone who can read the key files can decrypt the data or impersonate the node or the operator"
            }
            Self::RootKey => "the data cannot be decrypted without the matching root key",
            Self::StoredData => {
                "a node does not start if its databases are corrupt, mismatched, or missing acknowledged writes"
            }
            Self::Archives => "reads and replays skip archived events that are missing",
            Self::ClusterSettings => "an upgrade does not turn on the security settings that new clusters have",
            Self::Certificates => "the API listener does not start without usable certificates",
            Self::CertificateExpiry => {
                "once a certificate or revocation list expires, all calls that depend on it are rejected"
            }
            Self::CertificateRenewal => "without renewal, the node's certificates expire after a year and are rejected",
            Self::Handshake => "clients verify the certificate chain, names, key usage and dates before they connect",
            Self::TargetTrust => {
                "without trusted CA certificates, HTTPS targets cannot be called and the node does not start"
            }
            Self::GrpcPort => "producers and operators connect to this port",
            Self::AdminPort => "readiness checks and metrics scrapers use this port",
            Self::PeerPort => "peers connect to this port, and join tokens refer to it",
            Self::RegionPort => "linked regions send their events to this port",
            Self::AwsPort => "AWS clients connect to this port",
            Self::ConsolePort => "browsers connect to this port",
            Self::LocalKeys => "no backup holds these keys, and their data is unreadable without them",
            Self::PeerCertificate => "peers reject all requests from a node whose certificate they cannot verify",
            Self::Peers => "without a majority of nodes, writes fail, and after ten seconds all calls are rejected",
            Self::PeerClocks => "a node whose clock is off by more than two seconds gives up leadership of its groups",
            Self::CoreDumps => "a core dump writes unencrypted keys to disk",
            Self::Swap => "swapping can write unencrypted keys to disk",
            Self::MemoryLimit => "the kernel kills a node that exceeds its memory limit; acknowledged data is not lost",
            Self::Sandbox => "the sandbox limits what an exploited bug in the node can do to the host",
        }
    }
}

/// One check's outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckResult {
    /// The check that ran.
    pub check: Check,
    /// The result.
    pub status: CheckStatus,
    /// What the check observed.
    pub seen: String,
    /// The suggested fix, or an empty string.
    pub advice: String,
}

impl CheckResult {
    /// Creates a finding for a check that passed.
    pub fn ok(check: Check, seen: impl Into<String>) -> Self {
        Self { check, status: CheckStatus::Ok, seen: seen.into(), advice: String::new() }
    }

    /// Creates a finding for a check that could not run.
    pub fn skipped(check: Check, reason: impl Into<String>) -> Self {
        Self { check, status: CheckStatus::Skipped, seen: reason.into(), advice: String::new() }
    }

    /// Creates a warning.
    pub fn warn(check: Check, seen: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { check, status: CheckStatus::Warn, seen: seen.into(), advice: advice.into() }
    }

    /// Creates a failure.
    pub fn fail(check: Check, seen: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { check, status: CheckStatus::Fail, seen: seen.into(), advice: advice.into() }
    }
}

/// The results of all checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DoctorReport {
    /// The configuration file that was checked.
    pub config: Option<String>,
    /// The process id of the daemon that is using the data folder.
    pub running: Option<u32>,
    /// The findings, in the order of [`Check::ALL`].
    pub findings: Vec<CheckResult>,
}

#[derive(Serialize)]
struct JsonReport<'a> {
    format: u32,
    version: &'a str,
    config: Option<&'a str>,
    running_pid: Option<u32>,
    verdict: CheckStatus,
    findings: Vec<JsonFinding<'a>>,
}

#[derive(Serialize)]
struct JsonFinding<'a> {
    check: &'a str,
    status: CheckStatus,
    seen: &'a str,
    why: &'a str,
    advice: &'a str,
}

impl DoctorReport {
    /// Returns the worst status, ignoring skipped checks.
    #[must_use]
    pub fn verdict(&self) -> CheckStatus {
        let judged =
            self.findings.iter().map(|finding| finding.status).filter(|status| *status != CheckStatus::Skipped);
        judged.max().unwrap_or(CheckStatus::Ok)
    }

    /// Renders the report as JSON.
    ///
    /// # Errors
    /// Fails if JSON encoding fails.
    pub fn json(&self, version: &str) -> Result<String, serde_json::Error> {
        let row = |finding: &'_ CheckResult| (finding.check.name(), finding.check.why(), finding.status);
        let rows = self.findings.iter().map(|finding| {
            let (check, why, status) = row(finding);
            JsonFinding { check, status, seen: &finding.seen, why, advice: &finding.advice }
        });
        let written = JsonReport {
            format: FORMAT,
            version,
            config: self.config.as_deref(),
            running_pid: self.running,
            verdict: self.verdict(),
            findings: rows.collect(),
        };
        Ok(serde_json::to_string_pretty(&written)? + "\n")
    }

    /// Renders the report as text, with an explanation and advice for each problem.
    #[must_use]
    pub fn text(&self) -> String {
        let wide = Check::ALL.iter().map(|check| check.name().len()).max().unwrap_or_default();
        let mut text = String::new();
        for finding in &self.findings {
            let (word, name) = (finding.status.word(), finding.check.name());
            text += &format!("{word:<8} {name:<wide$}  {}\n", finding.seen);
            if !finding.advice.is_empty() {
                text += &format!("         why  {}\n         do   {}\n", finding.check.why(), finding.advice);
            }
        }
        let count = |status| self.findings.iter().filter(|finding| finding.status == status).count();
        let counts: Vec<String> =
            CheckStatus::ALL.iter().map(|status| format!("{} {}", count(*status), status.word())).collect();
        text + &counts.join(", ") + "\n"
    }
}
