//! The advice that follows each error in the daemon's final message.

use std::io::{self, ErrorKind};

use bascule_replication::group::StartError;

use crate::config::space::is_full;
use crate::process::error::Error;

const CERTIFICATE_ADVICE: &str = "Check that the certificate, key and CA files are readable by the daemon's user, match \
     each other and have not expired. `basculed doctor` finds the problem, and `basculed renew` reissues the node's \
     certificates";

impl Error {
    /// Formats the error, its causes and the advice on one line.
    #[must_use]
    pub fn with_advice(&self) -> String {
        let what = self.chain();
        match self.advice() {
            "" => what,
            advice => format!("{}. {advice}", what.trim_end_matches('.')),
        }
    }

    /// Returns the advice, or an empty string if the error message already includes it.
    fn advice(&self) -> &'static str {
        match self {
            Self::Config(_) => "Fix these errors, then verify the configuration with `basculed check`",
            Self::InjectedFault { .. } => "Unset the variable",
            Self::PathsExist { .. } => "Choose other paths, or move these away if they are no longer needed",
            Self::InconsistentDataDir { .. } => {
                "Restore the data folder, or replace the node: docs/troubleshooting.md#data-folder-lost"
            }
            Self::IdentityMismatch { .. } => "Correct the configuration, or point `node.data` to the matching folder",
            Self::AuditFolder { .. } => "See docs/troubleshooting.md#audit-log-unusable",
            Self::InUse { .. } => "Stop the other process first, or use another data folder",
            Self::NotLoopback { .. } => {
                "Use 127.0.0.1 or [::1], or set up a node for remote clients with `basculed init`. For tests, \
                 `--emulator` lets `--aws` be any address"
            }
            Self::ProductionFolder { .. } => "Give `--data` an empty folder, or one that `basculed dev` has created",
            Self::LogFileRefused { .. } | Self::LogFolderInside { .. } => "Choose another path outside the data folder",
            Self::Keys(_) => {
                "Check that `keys.root` points to this cluster's root key, and that the daemon's user can read it, \
                 but not all users"
            }
            Self::TargetTrust(bascule_pki::Error::NoSystemRoots) => {
                "Install the system's CA certificates (Debian: `apt install ca-certificates`), or set `delivery.roots` \
                 to a PEM file of CAs. If SSL_CERT_FILE or SSL_CERT_DIR is set, check it too"
            }
            Self::TargetTrust(_) => "Check that `delivery.roots` is a PEM file of unexpired CA certificates",
            Self::Pki(bascule_pki::Error::Signer(_)) => "See docs/security/signer.md",
            Self::Pki(_) | Self::Listener { .. } => CERTIFICATE_ADVICE,
            Self::Seal { .. } => "See docs/security/seal.md",
            Self::SuppliedSecret { .. } | Self::ListenerCertificate { .. } => "Correct the file or its path",
            Self::KeyProviders { .. } => "Correct the file; docs/security/key-providers.md describes it",
            Self::NothingToLend { .. } => {
                "Correct the variables, or remove the setting; see docs/guides/aws-targets.md"
            }
            Self::BackupTrust { .. } => "Correct `backup.ca_file` or `AWS_CA_BUNDLE`",
            Self::BackupCredentials { .. } => "Set `backup.credentials_file`; see docs/operate/backup.md",
            Self::SecretExposed { .. } => "Replace the secret if another user may have read it",
            Self::Egress(_) => "Correct the ranges",
            Self::File { source, .. } => file_advice(source),
            Self::Socket { source, .. } => socket_advice(source),
            Self::Storage(_) | Self::Rows { .. } | Self::Disk { .. } => disk_advice(&self.chain()),
            Self::Groups(StartError::Timing { .. }) => "Correct the section `[raft]` of the configuration",
            Self::Groups(_) | Self::GroupStopped { .. } | Self::Init { .. } => {
                "Start the node again. If the error repeats, run `basculed doctor` and see \
                 docs/troubleshooting.md#node-does-not-start"
            }
            Self::Entropy(_) | Self::Metrics { .. } | Self::System { .. } => {
                "Check the process limits on threads, open files and memory, and run `basculed doctor`"
            }
            Self::Panicked { .. } | Self::TaskExited(_) => {
                "This is a bug in basculed; please report this line. After a restart, the node recovers from \
                 its logs"
            }
            // These messages already include their advice.
            Self::NotInitialised { .. }
            | Self::DataMissing { .. }
            | Self::NewerLevel { .. }
            | Self::NotAdmitted { .. }
            | Self::NoMember { .. }
            | Self::HalfJoined { .. }
            | Self::Backup { .. }
            | Self::BackupGaps { .. }
            | Self::NotIssued { .. }
            | Self::Recovery { .. }
            | Self::Loss(_)
            | Self::LossOfMember { .. }
            | Self::LossInCluster { .. }
            | Self::Damaged(_)
            | Self::DamageDetected { .. }
            | Self::Removed
            | Self::Excluded { .. }
            | Self::NotReady { .. }
            | Self::NotApplied { .. }
            | Self::EmulatorNode { .. }
            | Self::AlreadyReported { .. }
            | Self::ShutdownTimeout => "",
        }
    }
}

fn file_advice(source: &io::Error) -> &'static str {
    match source.kind() {
        ErrorKind::NotFound => "Provide the missing file, or correct the path in the configuration",
        ErrorKind::PermissionDenied => "Give the user that runs basculed access to it",
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "Free some space or grow the disk: docs/troubleshooting.md#disk-full"
        }
        ErrorKind::ReadOnlyFilesystem => {
            "Remount the disk read-write; if the kernel made it read-only, check the kernel log for disk errors"
        }
        _ => "Check the kernel log for disk errors",
    }
}

fn socket_advice(source: &io::Error) -> &'static str {
    match source.kind() {
        ErrorKind::AddrInUse => {
            "Another process uses this port: find it with `ss -ltnp` and stop it, or set another port"
        }
        ErrorKind::AddrNotAvailable => "Use an address that belongs to this machine",
        ErrorKind::PermissionDenied => "Set a port above 1023, or allow the daemon's user to listen on this one",
        _ => "Check the address and the machine's network configuration",
    }
}

fn disk_advice(why: &str) -> &'static str {
    if is_full(why) {
        "Free some space or grow the disk: docs/troubleshooting.md#disk-full"
    } else {
        "Check the kernel log for disk errors. Do not delete anything in the data folder: after a restart, \
         the node recovers from its logs. If that fails, see docs/troubleshooting.md#node-does-not-start"
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::path::PathBuf;

    use bascule_model::ambient::TaskKind;
    use bascule_model::uid::GroupId;
    use bascule_replication::groups::stop_cause::GroupStopCause;

    use super::*;
    use crate::process::system::TaskExit;

    fn file(kind: ErrorKind) -> Error {
        Error::File { verb: "read", path: PathBuf::from("/etc/bascule/pki/server.pem"), source: kind.into() }
    }

    fn socket(kind: ErrorKind) -> Error {
        Error::Socket { key: "listen.grpc", address: SocketAddr::from(([127, 0, 0, 1], 6470)), source: kind.into() }
    }

    #[test]
    fn each_error_says_what_happened_and_what_to_do() {
        let disk = |why: &str| Error::Disk { why: why.to_owned() };
        for (error, parts) in [
            (file(ErrorKind::NotFound), ["server.pem` could not be read", "correct the path"]),
            (file(ErrorKind::PermissionDenied), ["server.pem` could not be read", "Give the user"]),
            (socket(ErrorKind::AddrInUse), ["cannot listen on `127.0.0.1:6470` (`listen.grpc`)", "ss -ltnp"]),
            (socket(ErrorKind::AddrNotAvailable), ["`127.0.0.1:6470`", "belongs to this machine"]),
            (disk("IO error: No space left on device"), ["No space left", "troubleshooting.md#disk-full"]),
            (disk("IO error: Input/output error"), ["Input/output error", "kernel log"]),
            (Error::InUse { folder: "/data".into() }, ["`/data` is in use", "Stop the other process"]),
        ] {
            let line = error.with_advice();
            assert!(parts.iter().all(|part| line.contains(part)) && !line.contains('\n'), "{line}");
        }
    }

    #[test]
    fn task_exit_is_replaced_by_its_root_cause() {
        let ended = |panicked| Error::TaskExited(TaskExit { kind: TaskKind::Leading, panicked });
        let full = || Some("No space left on device".to_owned());
        let stopped = GroupStopCause::Stopped { group: GroupId(3), why: "an unknown command".to_owned() };
        for (error, failure, cause, panic, expected) in [
            (ended(false), full(), Some(&stopped), None, "No space left"),
            (ended(false), None, Some(&stopped), None, "shard-3 has failed on this node: an unknown command"),
            (ended(false), full(), Some(&GroupStopCause::Removed), None, "this node was removed"),
            (ended(true), None, None, Some("index out of bounds, at a.rs:1:1"), "a.rs:1:1"),
            (ended(false), None, None, None, "exited unexpectedly"),
            (Error::ShutdownTimeout, full(), None, None, "No space left"),
            (Error::ShutdownTimeout, None, None, None, "limits.stop_ms"),
            // A specific error is not replaced by a recorded cause.
            (socket(ErrorKind::AddrInUse), full(), Some(&stopped), None, "127.0.0.1:6470"),
        ] {
            let line = error.with_root_cause(failure, cause, panic).with_advice();
            assert!(line.contains(expected), "{line}, not {expected}");
        }
    }
}
