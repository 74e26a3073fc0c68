//! Finds out whether a node with these settings can restrict itself on this kernel.

use std::path::{Path, PathBuf};

use bascule_sandbox::files;

use crate::config::Settings;
use crate::doctor::read::{error_chain, text_of};
use crate::doctor::readings::{LockHolder, SandboxReadings};
use crate::trust::sandbox::plan;

/// Inspects the kernel and the running daemon. Restricts nothing.
pub fn read(settings: &Settings, holder: &LockHolder) -> SandboxReadings {
    let plan = plan::of(settings, None).map_err(error_chain);
    let landlock = plan.as_ref().map_err(String::clone).and_then(files::prepare);
    let holds_system = |folder: &PathBuf| ["/etc", "/usr/bin"].iter().any(|path| Path::new(path).starts_with(folder));
    let no_seccomp = || seccomp_mode("self").is_none().then(|| "the kernel has no seccomp".to_owned());
    SandboxReadings {
        mode: settings.sandbox.mode,
        missing: landlock.err().or_else(no_seccomp),
        writable_system: plan
            .iter()
            .flat_map(|plan| &plan.writable)
            .flat_map(|it| it.canonicalize())
            .find(holds_system),
        runs_unfiltered: matches!(holder, LockHolder::Process(id) if seccomp_mode(&id.to_string()) == Some(0)),
    }
}

fn seccomp_mode(process: &str) -> Option<u8> {
    let status = text_of(Path::new(&format!("/proc/{process}/status"))).ok()?;
    status.lines().find_map(|line| line.strip_prefix("Seccomp:"))?.trim().parse().ok()
}
