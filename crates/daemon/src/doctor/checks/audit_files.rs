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
        Ok(Inspection { damage, segments, .. }) if !damage.is_empty() => {
            let named = damage[..damage.len().min(NAMED_LIMIT_COUNT)].join("; ");
            CheckResult::fail(
                CHECK,
                format!("{} of {segments} segments are damaged: {named}", damage.len()),
                "keep the node running: it fetches what other nodes have; see docs/troubleshooting.md#audit-log-damaged",
            )
        }
        Ok(Inspection { segments: 0, .. }) => CheckResult::skipped(CHECK, "there are no audit files"),
        Ok(Inspection { segments, is_complete: true, .. }) => {
            CheckResult::ok(CHECK, format!("all {segments} segments are intact"))
        }
        Ok(Inspection { segments, .. }) => CheckResult::skipped(
            CHECK,
            format!("only {segments} segments were read before the time limit; they are intact"),
        ),
    }
}
