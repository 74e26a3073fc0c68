//! Checks that policy warnings and authorization use the same actions and condition keys.

use std::collections::{BTreeMap, BTreeSet};

use bascule_policy::catalog;

use super::paths::TestOnly;
use super::project::{self, Finding, Source};

/// The paths where requests declare their required permissions.
const ASKED: [&str; 9] = [
    "crates/policy/src/catalog/narrow_actions.rs",
    "crates/policy/src/catalog/operations.rs",
    "crates/permissions/",
    "crates/ingress/src/sessions.rs",
    "crates/ingress/src/stack/aws_reference",
    "crates/handlers/src/resources",
    "crates/features/",
    "crates/authz/",
    "crates/targets/src/kinds/",
];
/// It names actions of AWS's SDKs, which look like those of policies.
const NOT_ASKED: &str = "crates/permissions/src/universal_targets.rs";
/// The sources of records in AWS's shapes, which look like condition keys.
const EVENT_SOURCES: [&str; 2] = ["aws:rmq", "aws:sqs"];
const CATALOG: &str = "crates/policy/src/catalog.rs";

/// Returns each string such as `"events:PutRule"` outside tests, with its first location.
fn asked(sources: &[Source]) -> BTreeMap<String, (String, usize)> {
    let tests = TestOnly::of(sources);
    let mut found = BTreeMap::new();
    for source in sources.iter().filter(|source| ASKED.iter().any(|path| source.path.starts_with(path))) {
        if tests.has(&source.path) || source.path == NOT_ASKED {
            continue;
        }
        let code = source.text.split("\n#[cfg(test)]\nmod").next().unwrap_or_default();
        for (at, line) in code.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//")) {
            for text in line.split('"').skip(1).step_by(2).filter(|text| is_name(text) && !EVENT_SOURCES.contains(text))
            {
                found.entry(text.to_owned()).or_insert_with(|| (source.path.clone(), at + 1));
            }
        }
    }
    found
}

fn is_name(text: &str) -> bool {
    let (service, name) = text.split_once(':').unwrap_or_default();
    let word =
        |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-.".contains(&byte));
    word(service) && word(name) && (service == "execute-api" || service.bytes().all(|byte| byte.is_ascii_lowercase()))
}

fn findings(sources: &[Source], catalogue: &BTreeSet<String>, everywhere: &BTreeSet<String>) -> Vec<Finding> {
    let asked = asked(sources);
    let unknown = asked.iter().filter(|(name, _)| !catalogue.contains(*name) && !everywhere.contains(*name));
    let mut found: Vec<_> = unknown
        .map(|(name, (path, line))| {
            let text = format!("`{name}` is not in {CATALOG}: add it, or policies with it are warned about");
            Finding::new(path, *line, text)
        })
        .collect();
    let idle = catalogue.iter().filter(|name| !asked.contains_key(*name));
    found.extend(idle.map(|name| Finding::new(CATALOG, 1, format!("no request asks for `{name}`: take it out"))));
    found
}

#[test]
fn action_catalogue_matches_required_permissions() {
    let catalogue = catalog::actions().chain(catalog::KEYS.iter().map(|key| (*key).to_owned())).collect();
    let everywhere = catalog::keys_of_every_request().map(str::to_owned).collect();
    project::assert_no_findings(&findings(&project::rust(), &catalogue, &everywhere));
}

#[test]
fn injected_names_are_detected() {
    let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    let path = "crates/permissions/src/a.rs";
    for (path, text, expected) in [
        (path, "const A: &str = \"a:Do\";", vec![]),
        (path, "f(\"a:Do\", \"aws:username\", \"a: b\", \"a:{b}\", \"a:\");", vec![]),
        (path, "f(\"a:Do\");\ng(\"b:More\");", vec![(path, 2)]),
        (path, "f(\"a:Do\");\n#[cfg(test)]\nmod tests { f(\"b:More\"); }", vec![]),
        (path, "// \"a:Do\"", vec![(CATALOG, 1)]),
        ("crates/other/src/a.rs", "f(\"a:Do\");", vec![(CATALOG, 1)]),
    ] {
        let found = findings(&[Source::new(path, text)], &set(&["a:Do"]), &set(&["aws:username"]));
        let places: Vec<_> = found.iter().map(|one| (one.path.as_str(), one.line)).collect();
        assert_eq!(places, expected, "{text}");
    }
}
