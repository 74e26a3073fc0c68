//! Checks whether the cluster has the security settings of a new one.

use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::Observation;

/// Names what is open, and the command that closes it.
pub fn evaluate(open: &Observation<Vec<(&str, &str)>>) -> CheckResult {
    const CHECK: Check = Check::ClusterSettings;
    let (flags, gaps): (Vec<_>, Vec<_>) = match open {
        Ok(open) => open.iter().copied().unzip(),
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    if flags.is_empty() {
        return CheckResult::ok(CHECK, "the cluster has all security settings of a new one");
    }
    let command = format!("bascule cluster settings {} true", flags.join(" true "));
    CheckResult::warn(CHECK, gaps.join("; "), format!("read docs/security/cluster-settings.md, then run `{command}`"))
}
