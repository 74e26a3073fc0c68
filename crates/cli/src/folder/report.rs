//! The summary of an export: resource counts and omissions.

use crate::folder::Setup;
use crate::folder::live::parts::LeftOut;
use crate::folder::resource::{Part, Resource};
use crate::output::record::{Item, Record};
use crate::output::{Part as Line, View, visible, warning};

/// Adds the counts and omissions to an export's output.
pub fn added(mut view: View, setup: &Setup, left_out: &[LeftOut]) -> View {
    fn count<M: Resource>(words: &str, part: &Part<M>) -> Option<String> {
        part.as_ref().map(|things| format!("{words}: {}", things.len()))
    }
    let counts = [
        count("managed policies", &setup.policies),
        count("roles", &setup.roles),
        count("users", &setup.users),
        count("control policies", &setup.control_policies),
        count("units", &setup.units),
        count("accounts", &setup.accounts),
    ];
    let counts: Vec<String> = counts.into_iter().flatten().collect();
    if !counts.is_empty() {
        view.add(Line::Line(counts.join(", ")));
    }
    for LeftOut { what, why } in left_out {
        view.add(Line::Line(warning::line(&visible(&format!("not exported: {what}: {why}")))));
    }
    let record = |it: &LeftOut| Item::Record(Record::new().text("Part", &it.what).text("Reason", &it.why));
    view.json = view.json.list("LeftOut", left_out.iter().map(record).collect());
    view
}
