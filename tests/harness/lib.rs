//! The harness for integration tests: daemons, clients, receivers and delivery accounting.
//!
//! In: environment variables, and the programs built next to the test binary.
//! Out: running processes and their output; one line per skipped test, which `./x test` counts.
//! Never: a fixed port, a wait without a deadline, a process that outlives its test, or a test that is silently not run.

use std::env;

pub use bascule_skip::skip;

pub mod another_day;
pub mod archives;
pub mod audit;
pub mod backlog;
pub mod backup;
pub mod binaries;
pub mod browser;
pub mod certificates;
pub mod chance;
pub mod client;
pub mod collector;
pub mod command;
pub mod contract;
pub mod costs;
pub mod daemon;
pub mod failures;
pub mod history;
pub mod https;
pub mod hung_disk;
pub mod ledger;
pub mod linear;
pub mod links;
pub mod load;
pub mod nodes;
pub mod orders;
pub mod peers;
pub mod pipes;
mod preload;
pub mod principals;
pub mod process;
pub mod producers;
pub mod receiver;
pub mod regions;
pub mod released;
pub mod repository;
pub mod schedules;
pub mod signature;
pub mod small_disk;
pub mod table_size;
pub mod tasks;
pub mod wait;

/// The result type of tests. Any error fails the test.
pub type Outcome<T = ()> = anyhow::Result<T>;

/// Whether tests run at their full size, as in `./x test --long`.
#[must_use]
pub fn is_long() -> bool {
    env::var_os("BASCULE_LONG").is_some()
}
