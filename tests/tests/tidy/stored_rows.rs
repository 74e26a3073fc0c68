//! Checks that only the state machine and a few conversion files use stored row types.

use syn::visit::{self, Visit};

use super::paths::{self, ScanExtent, TestOnly};
use super::project::{self, Finding, Source};

const STATE_MACHINE: &str = "crates/statemachine/";

/// These files build the view. They may accept rows as input, but must not expose them.
const CONVERTERS: &[&str] = &[
    "crates/view/src/membership.rs",
    "crates/view/src/iam_index.rs",
    "crates/view/src/iam_index/entities.rs",
    "crates/view/src/revocations.rs",
    "crates/view/src/lib.rs",
    "crates/view/src/buses.rs",
    "crates/view/src/entries.rs",
    "crates/view/src/keys.rs",
    "crates/view/src/pipes.rs",
    "crates/view/src/resources.rs",
    "crates/view/src/schedule_lanes.rs",
    "crates/view/src/schedules.rs",
];

/// Delivery counters and retry state. They hold no encoded values, and a domain type would only repeat their fields.
const EXEMPT: &[&str] = &["CountRow", "LaneRow", "RefRow", "SizeRow"];

fn is_row(name: &str) -> bool {
    (name == "rows" || name.ends_with("Row")) && !EXEMPT.contains(&name)
}

/// Collects the lines where a field, return type or alias contains a row.
#[derive(Default)]
struct Exposed {
    in_output: bool,
    lines: Vec<usize>,
}

impl Exposed {
    fn check(&mut self, output: &syn::Type) {
        let outer = std::mem::replace(&mut self.in_output, true);
        self.visit_type(output);
        self.in_output = outer;
    }
}

impl Visit<'_> for Exposed {
    fn visit_field(&mut self, field: &syn::Field) {
        self.check(&field.ty);
    }

    fn visit_item_type(&mut self, alias: &syn::ItemType) {
        self.check(&alias.ty);
    }

    fn visit_return_type(&mut self, output: &syn::ReturnType) {
        if let syn::ReturnType::Type(_, output) = output {
            self.check(output);
        }
    }

    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        if module.ident != "tests" {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_ident(&mut self, name: &syn::Ident) {
        if self.in_output && is_row(&name.to_string()) {
            self.lines.push(name.span().start().line);
        }
    }
}

fn lines_with_rows(source: &Source) -> Result<Vec<usize>, String> {
    if CONVERTERS.contains(&source.path.as_str()) {
        let mut exposed = Exposed::default();
        exposed.visit_file(&syn::parse_file(&source.text).map_err(|error| error.to_string())?);
        return Ok(exposed.lines);
    }
    let is_codec = |module: &str| ["control", "shard", "state", "wire"].contains(&module);
    let names = paths::named(source, ScanExtent::OutsideTests)?.into_iter();
    // `ParkedDelivery` is part of a command; the delivery crate imports it as `OwedRow`.
    let rows = names
        .filter(|name| name.path.windows(2).any(|pair| is_codec(&pair[0]) && is_row(&pair[1]) && pair[1] != "OwedRow"));
    Ok(rows.map(|name| name.line).collect())
}

fn findings(sources: &[Source]) -> Vec<Finding> {
    let tests = TestOnly::of(sources);
    let applies = |path: &str| path.starts_with("crates/") && !path.starts_with(STATE_MACHINE) && !tests.has(path);
    let advice =
        "a stored row is used as a domain type: use a type of the view, `control::topology` or `shard::stored`";
    let mut found = Vec::new();
    for source in sources.iter().filter(|source| applies(&source.path)) {
        match lines_with_rows(source) {
            Ok(lines) => found.extend(lines.into_iter().map(|line| Finding::new(&source.path, line, advice))),
            Err(error) => found.push(Finding::new(&source.path, 1, error)),
        }
    }
    found
}

#[test]
fn rows_stay_in_the_files_that_convert_them() {
    project::assert_no_findings(&findings(&project::rust()));
}

#[test]
fn leaked_rows_are_found() {
    let (handler, converter) = ("crates/ingress/src/a.rs", CONVERTERS[0]);
    for (path, code, leaks) in [
        (handler, "use bascule_statemachine::codec::control::rows::Grants;", true),
        (handler, "use bascule_statemachine::codec::shard::{Command, EventRow as Event};", true),
        (handler, "fn f(message: &shard::MessageRow) {}", true),
        (handler, "use bascule_statemachine::codec::shard::{Command, CountRow};", false),
        (handler, "#[cfg(test)]\nmod tests { use codec::control::rows::BusRow; }", false),
        (converter, "fn from_row(row: BusRow) -> Bus { Bus }", false),
        (converter, "pub struct Bus { pub row: BusRow }", true),
        (converter, "impl View { pub fn queue(&self) -> Option<&QueueRow> { None } }", true),
        (converter, "pub type Queue = QueueRow;", true),
        ("crates/statemachine/src/a.rs", "use crate::codec::shard::EventRow;", false),
    ] {
        assert_eq!(!findings(&[Source::new(path, code)]).is_empty(), leaks, "{path}: {code}");
    }
}
