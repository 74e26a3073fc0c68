//! Checks whether a node can start from the stored data.

use crate::doctor::finding::{Check, Finding};
use crate::doctor::readings::{Seen, Stored};

/// Evaluates the database inspection.
pub fn judge(stored: &Seen<Stored>) -> Finding {
    const CHECK: Check = Check::StoredData;
    match stored {
        Err(why) => Finding::skipped(CHECK, why),
        Ok(Stored::Damaged(why)) => {
            Finding::fail(CHECK, why, "do not modify the data folder; see docs/troubleshooting.md#data-damaged")
        }
        Ok(Stored::Whole { cuts, is_read_through }) => {
            let read =
                if *is_read_through { "every row was read" } else { "only some rows were read before the time limit" };
            if cuts.is_empty() {
                return Finding::ok(CHECK, format!("no acknowledged writes are missing; {read}"));
            }
            let cuts = cuts.join("; ");
            Finding::ok(
                CHECK,
                format!(
                    "no acknowledged writes are missing; the next start will discard unsynced data: {cuts}; \
                     {read}"
                ),
            )
        }
    }
}
