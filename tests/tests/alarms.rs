//! Tests alarms, and the Prometheus alerts and the dashboard in `deploy/`.
//!
//! In: daemons, the files in `deploy/`, and promtool if it is installed.
//! Out: a failure for each alarm or alert that is missed, repeated or false.
//! Never: an hour of real time. The crate `telemetry` and promtool run their healthy hours in virtual time.

mod commands;
mod events;
mod prometheus;

use std::path::{Path, PathBuf};

fn deploy(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(path)
}
