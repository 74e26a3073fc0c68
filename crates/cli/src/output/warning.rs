//! Adds the cluster's warnings to a command's output.

use bascule_api::v1::Warning;

use crate::output::record::{Item, Record};
use crate::output::{Part, View};

/// Adds one line per warning, and a `Warnings` list in JSON if there are any.
pub fn add(view: &mut View, warnings: &[Warning]) {
    for it in warnings {
        view.add(Part::Line(line(&it.warning_message)));
    }
    let records = Record::all(warnings).into_iter().map(Item::Record).collect();
    view.json = std::mem::take(&mut view.json).list("Warnings", records);
}

/// Formats a warning as one line.
pub fn line(message: &str) -> String {
    format!("warning: {message}")
}
