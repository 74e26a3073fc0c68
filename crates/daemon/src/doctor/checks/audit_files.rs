//! Checks whether the audit logs and the copies of others are intact.

use bascule_audit_store::Inspection;

use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::Observation;

/// The report names this many damaged segments.
const NAMED_LIMIT_COUNT: usize = 3;

/// Evaluates the inspection of `audit.dir`.
pub fn evaluate(files: &Observation<Inspection>) -> CheckResult {
    const CHECK: Check = Check::AuditFiles;
    match files {
        Err(why) => CheckResult::skipped(CHECK, why),
        Ok(Inspection { damage, segments: 0, .. }) if !damage.is_empty() => CheckResult::fail(
            CHECK,
            format!("the node has run before, but {}", damage.join("; ")),
            "mount the disk of `audit.dir`, or find out who erased the logs; see docs/troubleshooting.md#audit-log-damaged",
        ),
        Ok(Inspection { damage, segments, .. }) if !damage.is_empty() => {
            let named = damage[..damage.len().min(NAMED_LIMIT_COUNT)].join("; ");
            CheckResult::fail(
                CHECK,
                format!("{} of {segments} segments are damaged: {named}", damage.len()),
                "keep the node running: it fetches what other nodes have; see docs/troubleshooting.md#audit-log-damaged",
            )
        }
        Ok(Inspection { segments: 0, .. }) => {
            CheckResult::skipped(CHECK, "there are no audit files before the first start")
        }
        Ok(Inspection { segments, is_complete: true, .. }) => {
            CheckResult::ok(CHECK, format!("all {segments} segments are intact"))
        }
        Ok(Inspection { segments, .. }) => CheckResult::skipped(
            CHECK,
            format!("only {segments} segments were read before the time limit; they are intact"),
        ),
    }
}

/// Evaluates the losses that nobody has acknowledged.
pub fn losses(open: &Observation<Vec<String>>) -> CheckResult {
    const CHECK: Check = Check::AuditLosses;
    match open {
        Err(why) => CheckResult::skipped(CHECK, why),
        Ok(open) if open.is_empty() => CheckResult::ok(CHECK, "the logs have no loss that is not acknowledged"),
        Ok(open) => CheckResult::warn(
            CHECK,
            format!("records were lost or replaced at {}", open.join(", ")),
            "find out why, then run `bascule audit acknowledge` for each: docs/security/audit-verification.md#gaps",
        ),
    }
}
