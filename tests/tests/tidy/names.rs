//! Bans vague catch-all names for crates, folders and files.

use std::collections::BTreeSet;

use super::project::{self, Finding};

const BANNED: &[&str] =
    &["common", "util", "utils", "helper", "helpers", "misc", "shared", "core", "types", "manager", "impl", "v2"];

/// Checks each folder and file name once, split into words at `_`, `-` and `.`.
fn findings(paths: &[String]) -> Vec<Finding> {
    let mut found = BTreeSet::new();
    for path in paths {
        let mut upto = String::new();
        for name in path.split('/') {
            upto = if upto.is_empty() { name.to_owned() } else { format!("{upto}/{name}") };
            if let Some(word) = name.split(['_', '-', '.']).find(|word| BANNED.contains(word)) {
                let text = format!("`{word}` is too vague: name it after what it does");
                found.insert(Finding::new(&upto, 1, text));
            }
        }
    }
    found.into_iter().collect()
}

#[test]
fn file_and_folder_names_are_specific() {
    let paths: Vec<String> = project::rust().into_iter().map(|source| source.path).collect();
    project::assert_no_findings(&findings(&paths));
}

#[test]
fn injected_names_are_detected() {
    let rows = [
        ("crates/common/src/lib.rs", Some("crates/common")),
        ("crates/a/src/utils.rs", Some("crates/a/src/utils.rs")),
        ("crates/a/src/queue_manager.rs", Some("crates/a/src/queue_manager.rs")),
        ("crates/a/src/types/b.rs", Some("crates/a/src/types")),
        ("tests/harness/helpers.rs", Some("tests/harness/helpers.rs")),
        ("crates/a/src/commonly.rs", None),
        ("crates/a/src/score.rs", None),
    ];
    for (path, expected) in rows {
        let found = findings(&[path.to_owned()]);
        assert_eq!(found.first().map(|finding| finding.path.as_str()), expected, "{path}: {found:?}");
    }
}
