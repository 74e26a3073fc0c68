//! Restricts a node with Landlock and seccomp, to limit what an exploited bug could do to the host.
//!
//! In: the settings.
//! Out: restrictions that last until the process exits; one log line.
//! Never: stops a node because the kernel lacks a feature, unless `sandbox.mode` is `strict`.

pub mod plan;

use std::path::Path;

use bascule_sandbox::{files, system_calls};

use crate::config::sandbox::SandboxMode;
use crate::config::{ConfigError, InvalidConfig, Settings, ValueSource};
use crate::disk::data_dir;
use crate::process::error::Error;
use crate::process::notify::SystemdNotifier;

/// Restricts this process. Call it before the first thread starts: on most kernels, Landlock covers only the calling
/// thread and those that it starts later.
///
/// # Errors
/// Fails if the key provider file is invalid, or in strict mode if a restriction is not available.
pub fn enter(settings: &Settings, config_file: Option<&Path>) -> Result<(), Error> {
    if settings.sandbox.mode == SandboxMode::Off {
        tracing::warn!("the sandbox is off, because `sandbox.mode` is `off`");
        return Ok(());
    }
    let plan = plan::of(settings, config_file)?;
    for folder in plan.folders_to_create() {
        // The code that uses the folder reports a failure, if the folder is ever needed.
        let _ = data_dir::create_dir(folder);
    }
    for path in settings.sandbox.write_paths.iter().chain(&settings.sandbox.read_paths).filter(|path| !path.exists()) {
        tracing::warn!(path = %path.display(), "a path in `[sandbox]` does not exist; create it and restart the node");
    }
    // The filter refuses new Unix sockets.
    SystemdNotifier::of_process();
    let results = [files::restrict(&plan), system_calls::restrict(&plan)];
    let [landlock, seccomp] = results.each_ref().map(|result| result.as_ref().err().map_or("on", String::as_str));
    match results.iter().find_map(|result| result.as_ref().err()) {
        None => tracing::info!(landlock, seccomp, writable = ?plan.writable, "the sandbox is on"),
        Some(why) if settings.sandbox.mode == SandboxMode::Strict => {
            let text = format!("`sandbox.mode` is `strict`, but {why}; correct that, or set the mode to `standard`");
            return Err(InvalidConfig(vec![ConfigError { source: ValueSource::Default, text }]).into());
        }
        Some(_) => tracing::warn!(landlock, seccomp, "the sandbox is incomplete"),
    }
    Ok(())
}

/// Warns if a reload moves the certificates to a folder in which the sandbox may prevent their renewal.
pub fn check_reload(now: &Settings, next: &Settings) {
    let is_listed = now.sandbox.write_paths.iter().any(|path| next.tls.folder.starts_with(path));
    if now.sandbox.mode != SandboxMode::Off && now.tls.folder != next.tls.folder && !is_listed {
        tracing::warn!("`tls.folder` changed; restart the node, so that the sandbox lets it renew certificates there");
    }
}
