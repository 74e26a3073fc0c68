//! Tests alarms, and the Prometheus alerts and the dashboard in `deploy/`.
//!
//! In: daemons, the files in `deploy/`, and promtool if it is installed.
//! Out: a failure for each alarm or alert that is missed, repeated or false.
//! Never: an hour of real time. The crate `telemetry` and promtool run their healthy hours in virtual time.

mod commands;
mod events;
mod prometheus;

use std::path::PathBuf;

use bascule_tests::repository::in_repository;

fn deploy(path: &str) -> PathBuf {
    in_repository("deploy").join(path)
}
