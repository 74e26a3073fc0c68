//! Checks that the architecture page lists every crate, and that every listed crate exists.

use std::fs;

use super::project::{self, Finding};

const MAP: &str = "docs/architecture.md";
const HEADING: &str = "## Crates";

/// `crates` are the folders under crates/. Each must be in the table's first column. A placeholder crate may instead be
/// named in that section's text.
fn findings(map: &str, crates: &[String]) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut named = Vec::new();
    let mut heading_line = 1;
    let mut inside = false;
    for (at, line) in map.lines().enumerate() {
        if line.starts_with("## ") {
            inside = line == HEADING;
            if inside {
                heading_line = at + 1;
            }
        }
        if !inside {
            continue;
        }
        named.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        let Some(crate_name) = line.strip_prefix("| `").and_then(|rest| rest.split('`').next()) else { continue };
        if !crates.iter().any(|folder| folder == crate_name) {
            let text = format!(
                "the map lists `{crate_name}`, but crates/{crate_name} is not there: build it or take the row out"
            );
            found.push(Finding::new(MAP, at + 1, text));
        }
    }
    for folder in crates.iter().filter(|folder| !named.contains(folder)) {
        let text = format!("crates/{folder} is not on the map: add a row for `{folder}` under `{HEADING}`");
        found.push(Finding::new(MAP, heading_line, text));
    }
    found
}

#[test]
fn architecture_page_matches_the_crates() {
    let map = fs::read_to_string(project::root().join(MAP)).expect("the map is there");
    let entries = fs::read_dir(project::root().join("crates")).expect("crates/ can be listed").flatten();
    let crate_names = entries.filter(|entry| entry.path().join("Cargo.toml").is_file());
    let mut crates: Vec<String> = crate_names.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    crates.sort();
    project::assert_no_findings(&findings(&map, &crates));
}

#[test]
fn gaps_in_the_architecture_page_are_detected() {
    let map = "# House\n\n`c` elsewhere\n\n## Crates\n\n| room | is |\n|---|---|\n| `a` | one |\n\nBegun: `b`.\n\n## After\n`c`\n";
    let rows: [(&[&str], &[usize]); 5] =
        [(&["a"], &[]), (&["a", "b"], &[]), (&["a", "c"], &[5]), (&["b"], &[9]), (&["c"], &[9, 5])];
    for (crates, expected) in rows {
        let crates: Vec<String> = crates.iter().map(|name| (*name).to_owned()).collect();
        let found = findings(map, &crates);
        let lines: Vec<usize> = found.iter().map(|finding| finding.line).collect();
        assert_eq!(lines, expected, "{crates:?}: {found:?}");
    }
}
