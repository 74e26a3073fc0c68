//! Adds the cluster's warnings to a command's output.

use bascule_api::v1::Warning;

use crate::output::record::{Record, RecordValue};
use crate::output::{CommandOutput, OutputBlock};

/// Adds one line per warning, and a `Warnings` list in JSON if there are any.
pub fn add(view: &mut CommandOutput, warnings: &[Warning]) {
    for it in warnings {
        view.add(OutputBlock::Line(line(&it.warning_message)));
    }
    let records = Record::all(warnings).into_iter().map(RecordValue::Record).collect();
    view.json = std::mem::take(&mut view.json).list("Warnings", records);
}

/// Formats a warning as one line.
pub fn line(message: &str) -> String {
    format!("warning: {message}")
}
