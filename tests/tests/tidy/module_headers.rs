//! Checks that every file starts with a module header, and that crate roots and folder modules have `In`, `Out` and
//! `Never` lines.

use super::paths::TestOnly;
use super::project::{self, Finding, Source};

const LINES: [&str; 3] = ["//! In: ", "//! Out: ", "//! Never: "];

fn findings(sources: &[Source]) -> Vec<Finding> {
    let tests = TestOnly::of(sources);
    let mut found = Vec::new();
    for source in sources {
        let first = source.text.lines().next().unwrap_or_default();
        if first.strip_prefix("//! ").is_none_or(|sentence| sentence.trim().len() < 10) {
            let text = "no module header: begin with `//!` and one sentence that says what the file is for";
            found.push(Finding::new(&source.path, 1, text));
            continue;
        }
        if !is_folder(source, sources, &tests) {
            continue;
        }
        let header: Vec<&str> = source.text.lines().take_while(|line| line.starts_with("//!")).collect();
        for wanted in LINES {
            if !header.iter().any(|line| line.starts_with(wanted)) {
                let text = format!("the header of a folder module needs a line `{wanted}…`");
                found.push(Finding::new(&source.path, header.len(), text));
            }
        }
    }
    found
}

/// Whether the file is the root of a crate or folder module: lib.rs, mod.rs, or `name.rs` next to a folder `name`. A
/// folder that contains only tests does not count.
fn is_folder(source: &Source, sources: &[Source], tests: &TestOnly) -> bool {
    let (_, name) = source.path.rsplit_once('/').unwrap_or(("", &source.path));
    let inside = format!("{}/", source.path.trim_end_matches(".rs"));
    // All files in the test packages are test-only, so the exemption applies only under crates/.
    let own_tests = |path: &str| path.starts_with("crates/") && tests.has(path);
    let beside = sources.iter().any(|other| other.path.starts_with(&inside) && !own_tests(&other.path));
    matches!(name, "lib.rs" | "mod.rs") && !own_tests(&source.path) || beside
}

#[test]
fn every_file_has_a_module_header() {
    project::assert_no_findings(&findings(&project::rust()));
}

#[test]
fn missing_headers_are_found() {
    let full = "//! What this room is for.\n//!\n//! In: a.\n//! Out: b.\n//! Never: c.\n";
    let plain = "//! What this file is for.\n";
    let tested = "//! What this file is for.\n#[cfg(test)]\nmod tests;\n";
    let rows: [(&[(&str, &str)], usize); 9] = [
        (&[("crates/a/src/lib.rs", full)], 0),
        (&[("crates/a/src/lib.rs", plain)], 3),
        (&[("crates/a/src/b/mod.rs", plain)], 3),
        (&[("crates/a/src/b.rs", plain)], 0),
        (&[("crates/a/src/b.rs", "use std::fmt;\n")], 1),
        (&[("crates/a/src/b.rs", "")], 1),
        (&[("crates/a/src/b.rs", "//!\n")], 1),
        (&[("crates/a/src/b.rs", plain), ("crates/a/src/b/c.rs", plain)], 3),
        (&[("crates/a/src/b.rs", tested), ("crates/a/src/b/tests.rs", plain)], 0),
    ];
    for (files, expected) in rows {
        let sources: Vec<Source> = files.iter().map(|(path, text)| Source::new(path, text)).collect();
        let found = findings(&sources);
        assert_eq!(found.len(), expected, "{files:?}: {found:?}");
    }
}
