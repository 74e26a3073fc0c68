//! `bascule version`.

use crate::output::CommandOutput;
use crate::output::record::Record;
use crate::verbs::CliOutcome;

/// Returns the CLI's version without contacting the cluster.
pub fn run() -> CliOutcome {
    let version = env!("CARGO_PKG_VERSION");
    CliOutcome::done(CommandOutput::line(format!("bascule {version}"), Record::new().text("Version", version)))
}
