//! Checks who uses the few public items that could go around an authorization decision.
//!
//! They are public because another crate needs them, and Rust cannot make an item visible to only one crate.

use super::paths::TestOnly;
use super::project::{self, Finding, Source};

/// A text, and the only places that may have it.
const RESTRICTED: &[(&str, &[&str])] = &[
    // The only permit that takes no decision.
    ("::of_schedules", &["crates/routing/src/put/runs.rs"]),
    // These make an operation need no permission.
    (".free()", &["crates/ingress/src/sessions.rs"]),
    ("::free", &[]),
    ("denial_scope", &["crates/permissions/src/lib.rs", "crates/ingress/src/stack/"]),
    // This can change who a request is from.
    ("Incoming {", &["crates/ingress/", "crates/features/events/src/handlers/event_streams.rs"]),
    // With another type than the feature's `Handlers`, a request would have a second rule that no route names.
    ("RequiresPermissions<", &["crates/permissions/", "crates/ingress/src/stack/", "crates/ingress/src/routes.rs"]),
];
/// Declares a type of the same name. The one that is restricted is a struct.
const OTHER_TYPE: &str = "enum Incoming {";
const ROUTED_RULE: &str = "RequiresPermissions<Handlers>";

fn findings(sources: &[Source]) -> Vec<Finding> {
    let (tests, mut found) = (TestOnly::of(sources), Vec::new());
    for source in sources.iter().filter(|source| !tests.has(&source.path)) {
        for (at, line) in source.text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//")) {
            let line = line.replace(ROUTED_RULE, "").replace(OTHER_TYPE, "");
            for (text, places) in RESTRICTED.iter().filter(|(text, _)| has_whole(&line, text)) {
                if !places.iter().any(|place| source.path.starts_with(place)) {
                    let advice = format!("`{text}` can go around authorization, and is allowed only in {places:?}");
                    found.push(Finding::new(&source.path, at + 1, advice));
                }
            }
        }
    }
    found
}

/// Whether `line` has `text`, other than as a part of a longer name.
fn has_whole(line: &str, text: &str) -> bool {
    let is_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    line.match_indices(text).any(|(at, _)| {
        let joins_before = text.starts_with(is_name) && line[..at].ends_with(is_name);
        let joins_after = text.ends_with(is_name) && line[at + text.len()..].starts_with(is_name);
        !joins_before && !joins_after
    })
}

#[test]
fn only_their_owners_use_the_items_that_skip_a_decision() {
    project::assert_no_findings(&findings(&project::rust()));
}

/// A message can be reworded at any time, and can quote what a user wrote.
#[test]
fn no_code_decides_by_the_text_of_a_refusal() {
    let (sources, mut found) = (project::rust(), Vec::new());
    let tests = TestOnly::of(&sources);
    for source in sources.iter().filter(|source| !tests.has(&source.path)) {
        let product = source.text.lines().take_while(|line| *line != "#[cfg(test)]");
        for (at, line) in product.enumerate() {
            let reads = |how: &&str| line.contains(&format!("message.{how}(\""));
            let is_ours = ![
                "crates/storage/",
                "crates/adapters/",
                "crates/cli-io/src/inputs/json.rs",
                "crates/model/src/older_sentences.rs",
            ]
            .iter()
            .any(|of_others| source.path.starts_with(of_others));
            if is_ours && ["contains", "starts_with", "ends_with", "split_once", "strip_prefix"].iter().any(reads) {
                found.push(Finding::new(&source.path, at + 1, "give the refusal a `Cause`, and test that".to_owned()));
            }
        }
    }
    project::assert_no_findings(&found);
}

#[test]
fn other_users_are_detected() {
    let feature = "crates/features/a/src/access.rs";
    for (path, text, expected) in [
        (feature, "let permit = Permit::of_schedules(account);", 1),
        ("crates/routing/src/put/runs.rs", "let permit = Permit::of_schedules(account);", 0),
        (feature, "Accesses::one(access).free()", 1),
        (feature, "accesses.map(Accesses::free)", 1),
        (feature, "disk::free_bytes()", 0),
        (feature, "Incoming { token: Ok(None), ..request }", 1),
        (feature, "impl RequiresPermissions<Mine> for PutRuleRequest {", 1),
        (feature, "impl RequiresPermissions<Handlers> for PutRuleRequest {", 0),
        (feature, "// Permit::of_schedules", 0),
    ] {
        assert_eq!(findings(&[Source::new(path, text)]).len(), expected, "{path}: {text}");
    }
}
