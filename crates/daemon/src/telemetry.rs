//! Sets up structured logs on stderr and the metrics registry that the admin listener serves.
//!
//! In: `tracing` events and `opentelemetry` measurements from all crates.
//! Out: log lines, log records for OTLP, metrics in Prometheus text format.
//! Never: logs a field named like a secret, logs third-party debug output, or writes to stdout.

mod allocator;
pub mod export;
pub mod groups;
pub mod line;
pub mod metrics;
pub mod output;
mod repeats;

use std::io::IsTerminal;
use std::panic::PanicHookInfo;
use std::sync::{Arc, OnceLock};

use bascule_model::ambient::Clock;
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{FilterExt, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use self::line::LineFormatter;
use self::output::LogOutput;
use self::repeats::{LOG_REPEATS_PERIOD_MS, RepeatLimit};
use crate::config::settings::{LogFormat, LoggingConfig};
use crate::limits::PANIC_LIMIT_CHARS;

static REPEATS: OnceLock<RepeatLimit> = OnceLock::new();

/// A handle for changing the log level at run time.
#[derive(Clone)]
pub struct LogLevelHandle {
    handle: reload::Handle<Targets, Registry>,
    repeats: RepeatLimit,
}

impl LogLevelHandle {
    /// Sets the minimum log level.
    pub fn set(&self, level: Level) {
        // Fails only if the subscriber has been dropped.
        let _ = self.handle.reload(filter(level));
        self.repeats.set_level(level);
    }
}

/// Initializes logging for this process. Log lines include `node` and `zone`.
#[must_use]
pub fn start(log: LoggingConfig, clock: Arc<dyn Clock>, node: u64, zone: &str) -> LogLevelHandle {
    let json = match log.format {
        LogFormat::Json => true,
        LogFormat::Text => false,
        LogFormat::Auto => !std::io::stderr().is_terminal(),
    };
    let (filter, handle) = reload::Layer::new(filter(log.level));
    let repeats = REPEATS.get_or_init(|| RepeatLimit::new(Arc::clone(&clock))).clone();
    repeats.set_level(log.level);
    let lines = LineFormatter::new(Arc::clone(&clock), json, node, zone);
    let layer = fmt::layer().event_format(lines).with_writer(|| LogOutput);
    let layer = Layer::<Registry>::and_then(layer, export::ExportLayer(clock)).with_filter(filter.and(repeats.clone()));
    // Only tests initialize logging twice; the first subscriber stays active.
    let _ = tracing_subscriber::registry().with(layer).try_init();
    std::panic::set_hook(Box::new(panicked));
    LogLevelHandle { handle, repeats }
}

/// Logs how many lines are missing from the log, and why. Call it regularly.
pub fn report_missing_lines() {
    report_lines_missing_for(LOG_REPEATS_PERIOD_MS);
}

/// The same, including the most recent lines. Call it before the process exits.
pub fn report_last_missing_lines() {
    report_lines_missing_for(0);
}

fn report_lines_missing_for(age_ms: u64) {
    output::report_dropped();
    if let Some(repeats) = REPEATS.get() {
        repeats.report(age_ms);
    }
}

/// Applies `level` to Bascule's crates only. At verbose levels, other libraries log headers and frames that contain
/// secrets.
fn filter(level: Level) -> Targets {
    let others = LevelFilter::WARN.min(level.into());
    // openraft warns about every message with a stale vote, which happens at each start, so show its warnings only when
    // debugging.
    let raft = match level {
        Level::TRACE => Level::INFO,
        Level::DEBUG => Level::WARN,
        _ => Level::ERROR,
    };
    // This module logs only errors that it also returns, such as for a peer's message that arrives during a clean stop.
    let raft_calls = if raft == Level::ERROR { LevelFilter::OFF } else { raft.into() };
    Targets::new()
        .with_default(others)
        .with_target("openraft", raft)
        .with_target("openraft::raft::raft_inner", raft_calls)
        .with_target("bascule", level)
}

/// The first panic of this process, for the last line of its log.
static PANIC: OnceLock<String> = OnceLock::new();

/// Returns the message and location of the first panic, if any.
#[must_use]
pub fn panic() -> Option<&'static str> {
    PANIC.get().map(String::as_str)
}

fn panicked(info: &PanicHookInfo<'_>) {
    let payload = info.payload();
    let text = payload.downcast_ref::<&str>().copied().or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    let text: String = text.unwrap_or("no message").chars().take(PANIC_LIMIT_CHARS).collect();
    let place = info.location().map(ToString::to_string).unwrap_or_default();
    let _ = PANIC.set(format!("{text}, at {place}"));
    let thread = std::thread::current();
    tracing::error!(panic = text, place, thread = thread.name().unwrap_or_default(), "a thread panicked");
}
