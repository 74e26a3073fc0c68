//! Checks the seal of the key files, and the recovery key.

use std::path::PathBuf;

use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::SealState;

const SHOWN_LIMIT_PATHS: usize = 4;

/// Passes only if a copy of the disks holds no key that the settings name.
pub fn evaluate(state: &SealState) -> CheckResult {
    const CHECK: Check = Check::Seal;
    match state {
        SealState::Unknown(why) => CheckResult::skipped(CHECK, why),
        SealState::Unusable(why) => {
            CheckResult::fail(CHECK, why, "correct this before the next start: docs/security/seal.md")
        }
        SealState::Plain(paths) => CheckResult::warn(
            CHECK,
            format!("these key files are not encrypted: {}", list(paths)),
            "configure a seal, and restart the node: docs/security/seal.md",
        ),
        SealState::Sealed { by, on_same_disk } if on_same_disk.is_empty() => {
            CheckResult::ok(CHECK, format!("the key files are sealed by {by}, which opens them"))
        }
        SealState::Sealed { by, on_same_disk } => CheckResult::warn(
            CHECK,
            format!("the key files are sealed by {by}, but the same file system holds {}", list(on_same_disk)),
            "supply these files in memory, as systemd credentials or Kubernetes Secrets: docs/security/seal.md",
        ),
    }
}

/// Only `bascule backup verify` can show that someone has the private half.
pub fn recovery_key(id: Option<&str>) -> CheckResult {
    match id {
        Some(id) => CheckResult::ok(Check::RecoveryKey, format!("`keys.recovery_public_key` is set, with id {id}")),
        None => CheckResult::warn(
            Check::RecoveryKey,
            "`keys.recovery_public_key` is not set",
            "run `basculed recovery-key create FILE` on your own machine: docs/operate/backup.md#the-recovery-key",
        ),
    }
}

fn list(paths: &[PathBuf]) -> String {
    let shown: Vec<_> = paths.iter().take(SHOWN_LIMIT_PATHS).map(|path| format!("`{}`", path.display())).collect();
    match paths.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
