//! `bascule version`.

use crate::output::View;
use crate::output::record::Record;
use crate::verbs::Outcome;

/// Returns the CLI's version without contacting the cluster.
pub fn run() -> Outcome {
    let version = env!("CARGO_PKG_VERSION");
    Outcome::done(View::line(format!("bascule {version}"), Record::new().text("Version", version)))
}
