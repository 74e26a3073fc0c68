//! Checks that each threat in the threat model names tests that exist.

use std::fs;

use bascule_tests::Outcome;

use super::pages::{self, root};

/// Whether the source has a test of this name that is not ignored.
fn has_test(source: &str, name: &str) -> bool {
    let Some((before, _)) = source.split_once(&format!("fn {name}(")) else {
        return name.starts_with("test_") && source.contains(&format!("\ndef {name}("));
    };
    let attributes: String = before.rsplit('\n').skip(1).take_while(|line| line.trim().starts_with("#[")).collect();
    (attributes.contains("#[test]") || attributes.contains("#[tokio::test")) && !attributes.contains("#[ignore")
}

#[test]
fn every_threat_names_tests_that_exist() -> Outcome {
    let page = fs::read_to_string(root().join("docs/security/threat-model.md"))?;
    let rows: Vec<_> = page.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| Threat |")).collect();
    let mut problems = Vec::new();
    for row in &rows {
        for link in row.trim_end_matches(" |").rsplit(" | ").next().unwrap_or_default().split(", ") {
            let (name, path) = link.trim_matches(['[', ')']).split_once("](../../").unwrap_or_default();
            if !fs::read_to_string(root().join(path)).is_ok_and(|source| has_test(&source, name)) {
                problems.push(format!("`{link}` is not a link to a test"));
            }
        }
    }
    pages::report(&problems, rows.len(), 30)
}

#[test]
fn other_functions_and_ignored_tests_do_not_count() {
    let source =
        "#[test]\nfn a() {}\nfn b() {}\n#[test]\n#[ignore]\nfn c() {}\n#[tokio::test]\nasync fn d() {}\ndef test_e():";
    assert_eq!(
        ["a", "b", "c", "d", "test_e", "f"].map(|name| has_test(source, name)),
        [true, false, false, true, true, false]
    );
}
