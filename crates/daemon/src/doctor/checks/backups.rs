//! Checks that scheduled backups can be saved.

use crate::doctor::finding::{Check, CheckResult};

/// `tested` is the result of the test of `backup.location`, if that is set.
pub fn evaluate(tested: Option<&Result<Option<String>, String>>) -> CheckResult {
    const CHECK: Check = Check::BackupLocation;
    const ADVICE: &str = "check `[backup]` and the location's permissions, as the daemon's user and with its variables: \
                          docs/operate/scheduled-backups.md#locations";
    match tested {
        None => CheckResult::skipped(CHECK, "`backup.location` is not set, so the cluster makes no backups by itself"),
        Some(Ok(None)) => CheckResult::ok(CHECK, "a test file was written, read, listed and deleted there"),
        Some(Ok(Some(doubt))) => CheckResult::warn(CHECK, doubt, ADVICE),
        Some(Err(why)) => CheckResult::fail(CHECK, why, ADVICE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::CheckStatus;

    #[test]
    fn only_a_location_that_passed_every_step_is_ok() {
        for (tested, expected) in [
            (None, CheckStatus::Skipped),
            (Some(Ok(None)), CheckStatus::Ok),
            (Some(Ok(Some(String::new()))), CheckStatus::Warn),
            (Some(Err(String::new())), CheckStatus::Fail),
        ] {
            assert_eq!(evaluate(tested.as_ref()).status, expected, "{tested:?}");
        }
    }
}
