//! Checks whether the node stores every event that its archives count.

use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::Observation;

/// Evaluates the description of the gaps.
pub fn evaluate(gaps: &Observation<Option<String>>) -> CheckResult {
    const CHECK: Check = Check::Archives;
    match gaps {
        Err(why) => CheckResult::skipped(CHECK, why),
        Ok(None) => CheckResult::ok(CHECK, "every event that an archive counts is stored"),
        Ok(Some(gaps)) => {
            let advice =
                "`bascule cluster status` tells whether another node has them; see docs/guides/archives.md#gaps";
            CheckResult::fail(CHECK, gaps, advice)
        }
    }
}
