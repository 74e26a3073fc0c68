//! `basculed doctor`: checks the machine, disk, files, certificates and ports, and suggests fixes.
//!
//! In: a configuration and the system's state, before `init` or with the daemon stopped or running.
//! Out: a text or JSON report on stdout, and an exit code.
//! Never: changes anything, blocks a running daemon, or prints secrets or event contents.

pub mod checks;
pub mod finding;
pub mod read;
pub mod readings;
mod responsibilities;

use std::sync::Arc;

use crate::config::ConfigSources;
use crate::process::error::{EXIT_CONFIG, Error};
use crate::process::system::{Env, System};
use crate::services::preflight;
use crate::trust::node_settings;

use checks::CheckOptions;
use finding::{CheckStatus, DoctorReport};
use readings::ConfigReadings;

/// Exit code if a check fails.
const EXIT_FAIL: u8 = 2;
/// Exit code for warnings with `--fail-on warn`.
const EXIT_WARN: u8 = 1;

/// Exit with a non-zero code if any check has this severity or worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum FailOn {
    /// Warnings and failures.
    Warn,
    /// Failures only.
    Fail,
}

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportFormat {
    /// Human-readable text.
    Text,
    /// JSON.
    Json,
}

/// The options of `basculed doctor`.
#[derive(Debug, Clone)]
pub struct DoctorOptions {
    /// The configuration sources.
    pub sources: ConfigSources,
    /// The output format.
    pub form: ReportFormat,
    /// Whether to report by responsibility instead of by check.
    pub by_responsibility: bool,
    /// Exit with a non-zero code if any check has this severity or worse.
    pub fail_on: FailOn,
    /// How long before a certificate expires to warn.
    pub expiry_seconds: Option<i64>,
}

/// Runs all checks and returns the report and exit code.
///
/// # Errors
/// Fails if the report cannot be encoded as JSON.
pub fn doctor(options: DoctorOptions) -> Result<(String, u8), Error> {
    let DoctorOptions { mut sources, form, by_responsibility, fail_on, expiry_seconds } = options;
    let read = node_settings::read(&mut sources);
    let problems = read.as_ref().err().map(|refused| refused.0.iter().map(ToString::to_string).collect());
    let of_start = |settings| preflight::problems(settings).into_iter().filter(|it| !preflight::awaits_systemd(it));
    let problems = problems.or_else(|| read.as_ref().ok().map(|settings| of_start(settings).collect()));
    let configuration = ConfigReadings { file: sources.file.clone(), problems: problems.unwrap_or_default() };
    let air = Env { clock: Arc::new(System), entropy: Arc::new(System) };
    let readings = read::read(configuration, read.as_ref().ok(), &air);
    let report = checks::evaluate(&readings, CheckOptions { expiry_seconds });
    let exit = if read.is_err() { EXIT_CONFIG } else { exit(&report, fail_on) };
    let text = match (form, by_responsibility) {
        (ReportFormat::Text, false) => Ok(report.text()),
        (ReportFormat::Text, true) => Ok(responsibilities::text(&report)),
        (ReportFormat::Json, false) => report.json(env!("CARGO_PKG_VERSION")),
        (ReportFormat::Json, true) => responsibilities::json(&report),
    };
    let text = text.map_err(|error| Error::System { what: "the JSON report", source: error.into() })?;
    Ok((text, exit))
}

fn exit(report: &DoctorReport, fail_on: FailOn) -> u8 {
    match (report.verdict(), fail_on) {
        (CheckStatus::Fail, _) => EXIT_FAIL,
        (CheckStatus::Warn, FailOn::Warn) => EXIT_WARN,
        _ => 0,
    }
}

#[cfg(test)]
mod tests;
