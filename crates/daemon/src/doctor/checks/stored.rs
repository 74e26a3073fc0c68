//! Checks whether a node can start from the stored data.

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
            let read =
                if *is_read_through { "every row was read" } else { "only some rows were read before the time limit" };
            if cuts.is_empty() {
                return CheckResult::ok(CHECK, format!("no acknowledged writes are missing; {read}"));
            }
            let cuts = cuts.join("; ");
            CheckResult::ok(
                CHECK,
                format!(
                    "no acknowledged writes are missing; the next start will discard unsynced data: {cuts}; \
                     {read}"
                ),
            )
        }
    }
}
