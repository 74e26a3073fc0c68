//! Checks that the sandbox is enabled and that the kernel supports it.

use crate::config::sandbox::SandboxMode;
use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::SandboxReadings;

/// Evaluates the sandbox.
pub fn evaluate(seen: &SandboxReadings) -> CheckResult {
    const CHECK: Check = Check::Sandbox;
    match (seen.mode, &seen.missing) {
        (SandboxMode::Off, _) => {
            CheckResult::warn(CHECK, "`sandbox.mode` is `off`", "set it to `standard` and restart")
        }
        (SandboxMode::Strict, Some(why)) => {
            CheckResult::fail(CHECK, why, "correct that, or set `sandbox.mode` to `standard`")
        }
        (SandboxMode::Standard, Some(why)) => CheckResult::skipped(CHECK, why),
        (_, None) if seen.runs_unfiltered => CheckResult::warn(
            CHECK,
            "the running daemon has no seccomp filter",
            "restart it with this build and these settings",
        ),
        (_, None) => match &seen.writable_system {
            Some(folder) => CheckResult::warn(
                CHECK,
                format!("the daemon may write to all of `{}`", folder.display()),
                "name a narrower folder in `sandbox.write_paths`, or give the node's files a folder of their own",
            ),
            None => CheckResult::ok(CHECK, "enabled, and the kernel has Landlock and seccomp"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::CheckStatus;

    #[test]
    fn a_missing_kernel_feature_fails_only_in_strict_mode() {
        for (mode, missing, runs_unfiltered, expected) in [
            (SandboxMode::Standard, false, false, CheckStatus::Ok),
            (SandboxMode::Standard, false, true, CheckStatus::Warn),
            (SandboxMode::Standard, true, false, CheckStatus::Skipped),
            (SandboxMode::Strict, true, false, CheckStatus::Fail),
            (SandboxMode::Off, false, false, CheckStatus::Warn),
        ] {
            let seen =
                SandboxReadings { mode, missing: missing.then(String::new), runs_unfiltered, writable_system: None };
            assert_eq!(evaluate(&seen).status, expected, "{seen:?}");
        }
    }
}
