//! Turns readings into findings. Each check is a pure function.
//!
//! In: readings and command-line options.
//! Out: one finding per check, in report order.
//! Never: accesses a file, clock or socket, or prints file contents, keys or configuration lines.

mod access;
mod archives;
mod audit_files;
mod backups;
mod cluster_settings;
mod disk;
mod expiry;
mod host;
mod node;
mod peers;
mod port;
mod sandbox;
mod seal;
mod stored;
mod trust;

pub use bascule_model::size::format as bytes;

use crate::doctor::finding::{Check, CheckResult, DoctorReport};
use crate::doctor::readings::{ConfigReadings, LockHolder, Readings};

/// Command-line options that affect the checks.
#[derive(Debug, Clone, Copy, Default)]
pub struct CheckOptions {
    /// How long before a certificate or revocation list expires to warn. `None` leaves that to its lifetime.
    pub expiry_seconds: Option<i64>,
}

/// Evaluates all checks.
#[must_use]
pub fn evaluate(readings: &Readings, options: CheckOptions) -> DoctorReport {
    let mut findings = vec![configuration(&readings.configuration)];
    match &readings.node {
        Some(node) => {
            findings.extend(node::all(node));
            findings.extend(disk::all(&node.disk, node.election_min_ms));
            findings.push(disk::audit(node.audit_disk.as_ref(), node.election_min_ms));
            findings.push(disk::others(&node.other_disks));
            findings.extend([audit_files::evaluate(&node.audit_files), audit_files::losses(&node.audit_losses)]);
            findings.push(access::evaluate(&node.access));
            findings.extend([stored::evaluate(&node.stored), stored::scrub(node.scrubs)]);
            findings.push(archives::evaluate(&node.archive_gaps));
            findings.push(cluster_settings::evaluate(&node.cluster_settings));
            findings.extend([seal::evaluate(&node.seal), seal::recovery_key(node.recovery_key_id.as_deref())]);
            findings.push(backups::evaluate(node.backup_location.as_ref()));
            findings.push(sandbox::evaluate(&node.sandbox));
            findings.extend(trust::all(&node.trust, readings.host.wall, options));
        }
        None => findings.extend(NODE_CHECKS.map(|check| CheckResult::skipped(check, "the configuration is invalid"))),
    }
    findings.extend(host::all(&readings.host, readings.node.as_ref().map(|node| node.connections)));
    findings.sort_by_key(|finding| finding.check);
    let running = readings.node.as_ref().and_then(|node| match node.folder.holder {
        LockHolder::Process(id) => Some(id),
        LockHolder::Unlocked | LockHolder::UnknownProcess => None,
    });
    let config = readings.configuration.file.as_ref().map(|path| path.display().to_string());
    DoctorReport { config, running, findings }
}

/// The checks that need a valid configuration.
const NODE_CHECKS: [Check; 36] = [
    Check::DataFolder,
    Check::LogFolder,
    Check::FileSystem,
    Check::SyncLatency,
    Check::DiskSpace,
    Check::Inodes,
    Check::AuditDisk,
    Check::OtherDisks,
    Check::AuditFiles,
    Check::AuditLosses,
    Check::KeyFiles,
    Check::FileAccess,
    Check::Seal,
    Check::RecoveryKey,
    Check::BackupLocation,
    Check::RootKey,
    Check::LocalKeys,
    Check::StoredData,
    Check::Scrub,
    Check::Archives,
    Check::ClusterSettings,
    Check::Certificates,
    Check::CertificateExpiry,
    Check::CertificateRenewal,
    Check::Handshake,
    Check::TargetTrust,
    Check::GrpcPort,
    Check::AdminPort,
    Check::PeerPort,
    Check::RegionPort,
    Check::AwsPort,
    Check::ConsolePort,
    Check::PeerCertificate,
    Check::Peers,
    Check::PeerClocks,
    Check::Sandbox,
];

fn configuration(seen: &ConfigReadings) -> CheckResult {
    const CHECK: Check = Check::Configuration;
    match (seen.problems.as_slice(), &seen.file) {
        ([], Some(path)) => CheckResult::ok(CHECK, format!("`{}` is valid", path.display())),
        ([], None) => {
            let text = "no configuration file was given or found at the default path; using the defaults and the \
                 environment";
            CheckResult::skipped(CHECK, text)
        }
        (problems, _) => CheckResult::fail(
            CHECK,
            problems.join("; "),
            "fix these errors, then verify with `basculed check --config FILE`",
        ),
    }
}
