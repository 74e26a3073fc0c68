//! Checks whether a node can start from the stored data, and whether it looks for damage.

use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::{DatabaseHealth, Observation};

/// Evaluates the database inspection.
pub fn evaluate(stored: &Observation<DatabaseHealth>) -> CheckResult {
    const CHECK: Check = Check::StoredData;
    match stored {
        Err(why) => CheckResult::skipped(CHECK, why),
        Ok(DatabaseHealth::Damaged(why)) => {
            CheckResult::fail(CHECK, why, "do not modify the data folder; see docs/troubleshooting.md#data-damaged")
        }
        Ok(DatabaseHealth::Intact { cuts, is_read_through }) => {
            let mut seen = "no acknowledged writes are missing".to_owned();
            if !cuts.is_empty() {
                seen += &format!("; the next start will discard unsynced data: {}", cuts.join("; "));
            }
            if *is_read_through {
                CheckResult::ok(CHECK, format!("{seen}; every row was read"))
            } else {
                CheckResult::skipped(CHECK, format!("{seen}; only some rows were read before the time limit"))
            }
        }
    }
}

/// Evaluates the setting of the scrub.
pub fn scrub(is_on: bool) -> CheckResult {
    if is_on {
        return CheckResult::ok(Check::Scrub, "a running node reads its files to find damage");
    }
    CheckResult::warn(Check::Scrub, "`storage.scrub_mib_per_second` is 0", "remove that setting, and restart")
}
