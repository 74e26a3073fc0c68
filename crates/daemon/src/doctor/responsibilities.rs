//! Says who must secure what, and which of `doctor`'s checks show that it is done.

use std::fmt::Write as _;

use serde::Serialize;

use crate::doctor::finding::{Check, CheckResult, CheckStatus, DoctorReport};
use Evidence::{ByHand, Checks};
use Party::{AccountOwner, Bascule, Operator};

/// Who is responsible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Party {
    Bascule,
    Operator,
    AccountOwner,
}

/// The parties in report order, with their headings.
const PARTIES: [(Party, &str); 3] = [
    (Bascule, "What Bascule secures"),
    (Operator, "What the operator must do"),
    (AccountOwner, "What an account's owner must do"),
];

/// What shows that a responsibility is met.
enum Evidence {
    Checks(&'static [Check]),
    /// `doctor` cannot check it; the text says where a person can look.
    ByHand(&'static str),
}

/// Each responsibility's owner, stable name, description and evidence.
const RESPONSIBILITIES: &[(Party, &str, &str, Evidence)] = &[
    (
        Bascule,
        "encrypted_data",
        "Encrypts the events and settings in its data folder under the root key",
        Checks(&[Check::RootKey]),
    ),
    (
        Bascule,
        "intact_data",
        "Keeps acknowledged writes, and detects damage to them",
        Checks(&[Check::StoredData, Check::Scrub, Check::Archives]),
    ),
    (
        Bascule,
        "client_tls",
        "Requires TLS and a certificate from every gRPC client",
        Checks(&[Check::Certificates, Check::Handshake]),
    ),
    (Bascule, "peer_tls", "Authenticates the nodes to each other", Checks(&[Check::PeerCertificate, Check::Peers])),
    (Bascule, "renewal", "Renews the cluster's own certificates", Checks(&[Check::CertificateRenewal])),
    (Bascule, "audit_log", "Keeps an intact record of calls", Checks(&[Check::AuditFiles, Check::AuditLosses])),
    (
        Bascule,
        "process",
        "Restricts its own process, and writes no core dumps",
        Checks(&[Check::Sandbox, Check::CoreDumps]),
    ),
    (
        Bascule,
        "authorization",
        "Authorizes every call and delivery",
        ByHand("ask for a decision with `bascule authz simulate`"),
    ),
    (
        Operator,
        "key_files",
        "Keep keys and data closed to other users of the machine",
        Checks(&[Check::KeyFiles, Check::FileAccess, Check::DataFolder]),
    ),
    (Operator, "seal", "Seal the key files, and set a recovery key", Checks(&[Check::Seal, Check::RecoveryKey])),
    (Operator, "settings", "Keep the security settings of a new cluster on", Checks(&[Check::ClusterSettings])),
    (Operator, "swap", "Keep keys out of swap", Checks(&[Check::Swap])),
    (
        Operator,
        "disks",
        "Provide disks that keep synced data and have room",
        Checks(&[Check::FileSystem, Check::DiskSpace, Check::Inodes, Check::AuditDisk, Check::OtherDisks]),
    ),
    (Operator, "time", "Keep the clocks right", Checks(&[Check::Clock, Check::ClockSync, Check::PeerClocks])),
    (
        Operator,
        "expiry",
        "Replace the node's certificates and revocation lists before they expire",
        Checks(&[Check::CertificateExpiry]),
    ),
    (
        Operator,
        "backups",
        "Make backups, and store the root key apart from them",
        ByHand("run `bascule backup verify` with the stored copy of the key"),
    ),
    (
        Operator,
        "firewall",
        "Let only those who need a port reach it, above all `listen.admin`, `listen.aws` and `listen.console`",
        ByHand("try the ports from another network"),
    ),
    (
        Operator,
        "zones",
        "Run the nodes in zones that fail independently",
        ByHand("compare `bascule cluster members` with where the machines are"),
    ),
    (
        Operator,
        "updates",
        "Install updates of Bascule and of the operating system",
        ByHand("`bascule cluster members` shows the builds"),
    ),
    (Operator, "audit_review", "Verify the audit log, and keep a copy elsewhere", ByHand("run `bascule audit verify`")),
    (
        Operator,
        "removed_nodes",
        "Erase removed nodes, and retire the keys that they held",
        ByHand("run `bascule cluster rotation status`"),
    ),
    (
        AccountOwner,
        "least_privilege",
        "Grant users and roles only what they need",
        ByHand("run `bascule analyze unused`"),
    ),
    (
        AccountOwner,
        "sharing",
        "Share buses, queues and roles only on purpose",
        ByHand("run `bascule analyze external`"),
    ),
    (
        AccountOwner,
        "credentials",
        "Protect and replace client keys, access keys and the secrets of connections",
        ByHand("`bascule key list` shows when a key was made"),
    ),
    (
        AccountOwner,
        "content",
        "Decide what events contain, and where targets and logs send them",
        ByHand("review the output of `bascule export`"),
    ),
    (
        AccountOwner,
        "failures",
        "Watch for failed deliveries, and handle repeated ones",
        ByHand("run `bascule alarm list`"),
    ),
];

/// One responsibility on this node.
#[derive(Debug, Serialize)]
pub(super) struct Assessment {
    owner: Party,
    pub(super) name: &'static str,
    description: &'static str,
    /// A check's status, or `not_checkable`.
    pub(super) status: &'static str,
    pub(super) checks: Vec<&'static str>,
    /// What the checks that did not pass have found, or where to look.
    notes: Vec<String>,
}

pub(super) fn assess(report: &DoctorReport) -> Vec<Assessment> {
    let assess = |(owner, name, description, evidence): &(Party, &'static str, &'static str, Evidence)| {
        let (status, checks, notes) = match evidence {
            ByHand(advice) => ("not_checkable", Vec::new(), vec![(*advice).to_owned()]),
            Checks(checks) => {
                let results: Vec<CheckResult> = checks.iter().map(|check| result_of(report, *check)).collect();
                // A skipped check ranks below a passed one, so only a complete answer is `ok`.
                let worst = results.iter().map(|it| it.status).max().unwrap_or(CheckStatus::Skipped);
                let notes = results.iter().filter(|it| it.status != CheckStatus::Ok).map(note).collect();
                (worst.word(), checks.iter().map(|check| check.name()).collect(), notes)
            }
        };
        Assessment { owner: *owner, name, description, status, checks, notes }
    };
    RESPONSIBILITIES.iter().map(assess).collect()
}

fn result_of(report: &DoctorReport, check: Check) -> CheckResult {
    let found = report.findings.iter().find(|it| it.check == check);
    found.cloned().unwrap_or_else(|| CheckResult::skipped(check, "the check did not run"))
}

fn note(result: &CheckResult) -> String {
    let separator = if result.advice.is_empty() { "" } else { "; " };
    format!("{}: {}{separator}{}", result.check.name(), result.seen, result.advice)
}

/// Renders the responsibilities as text, by owner.
pub fn text(report: &DoctorReport) -> String {
    let assessments = assess(report);
    let section = |(owner, heading): (Party, &str)| {
        let mut text = format!("{heading}\n");
        for it in assessments.iter().filter(|it| it.owner == owner) {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "  {:<14} {}", it.status.replace('_', " "), it.description);
            for note in &it.notes {
                let _ = writeln!(text, "  {:<14}   {note}", "");
            }
        }
        text
    };
    PARTIES.map(section).join("\n")
}

/// Renders the responsibilities as JSON.
///
/// # Errors
/// Fails if JSON encoding fails.
pub fn json(report: &DoctorReport) -> Result<String, serde_json::Error> {
    let document = serde_json::json!({"format": 1, "responsibilities": serde_json::to_value(assess(report))?});
    Ok(format!("{document:#}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(findings: Vec<CheckResult>) -> DoctorReport {
        DoctorReport { config: None, running: None, findings }
    }

    #[test]
    fn a_responsibility_is_ok_only_if_all_its_checks_passed() {
        let passed = CheckResult::ok(Check::Sandbox, "on");
        for (other, status, notes) in [
            (Some(CheckResult::ok(Check::CoreDumps, "off")), "ok", &[][..]),
            (Some(CheckResult::skipped(Check::CoreDumps, "unknown")), "skipped", &["core_dumps: unknown"]),
            (None, "skipped", &["core_dumps: the check did not run"]),
            (Some(CheckResult::warn(Check::CoreDumps, "on", "restart")), "warn", &["core_dumps: on; restart"]),
            (Some(CheckResult::fail(Check::CoreDumps, "on", "restart")), "fail", &["core_dumps: on; restart"]),
        ] {
            let assessments = assess(&report([passed.clone()].into_iter().chain(other).collect()));
            let process = assessments.iter().find(|it| it.name == "process").unwrap();
            assert!(process.status == status && process.notes == notes, "{process:?}");
        }
    }

    #[test]
    fn what_no_check_covers_is_never_ok() {
        for it in assess(&report(Check::ALL.map(|check| CheckResult::ok(check, "")).to_vec())) {
            assert_eq!(it.status, if it.checks.is_empty() { "not_checkable" } else { "ok" }, "{it:?}");
        }
    }

    #[test]
    fn the_manual_lists_the_same_responsibilities() {
        let mut tables = String::new();
        for (owner, heading) in PARTIES {
            write!(tables, "\n## {heading}\n\n| Responsibility | Checks of `doctor` |\n|---|---|\n").unwrap();
            for (_, _, description, evidence) in RESPONSIBILITIES.iter().filter(|it| it.0 == owner) {
                let evidence = match evidence {
                    Checks(checks) => checks.iter().map(|it| format!("`{}`", it.name())).collect::<Vec<_>>().join(", "),
                    ByHand(advice) => format!("not checkable: {advice}"),
                };
                writeln!(tables, "| {description} | {evidence} |").unwrap();
            }
        }
        let page = include_str!("../../../../docs/security/responsibilities.md");
        assert!(page.ends_with(&tables), "docs/security/responsibilities.md must end with:\n{tables}");
    }
}
