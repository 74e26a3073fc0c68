//! Checks that every replicated message is in a table of feature levels. The compiler then checks its fields.

use std::collections::BTreeMap;

use super::paths::TestOnly;
use super::project::{self, Finding, Source};

const CODEC: &str = "crates/statemachine/src/codec/";
const TABLES: &str = "crates/statemachine/src/level/";
/// The messages around commands in Raft entries, which the tables cannot name, and how many fields they have.
const ENVELOPES: (&str, usize) = ("crates/replication/src/encode.rs", 18);

/// Returns the name and line of each prost message, oneof and enum in a file.
fn prost_types(source: &Source) -> Vec<(String, usize)> {
    let is_prost = |attribute: &syn::Attribute| {
        let derived = attribute.meta.require_list().ok().filter(|list| list.path.is_ident("derive"));
        let derived = derived.map(|list| list.tokens.to_string()).unwrap_or_default();
        ["Message", "Oneof", "Enumeration"].iter().any(|name| derived.contains(name))
    };
    let file = syn::parse_file(&source.text).expect("the codec parses");
    let types = file.items.iter().filter_map(|item| match item {
        syn::Item::Struct(it) => Some((&it.ident, &it.attrs)),
        syn::Item::Enum(it) => Some((&it.ident, &it.attrs)),
        _ => None,
    });
    let types = types.filter(|(_, attributes)| attributes.iter().any(is_prost));
    types.map(|(name, _)| (name.to_string(), name.span().start().line)).collect()
}

/// Returns the type that a line of a table is about, without its modules.
fn listed_type(line: &str) -> Option<&str> {
    let (form, rest) = line.trim_start().split_once(' ')?;
    let (path, _) = rest.split_once(": ").filter(|_| ["struct", "oneof", "enum"].contains(&form))?;
    path.rsplit("::").next()
}

fn findings(sources: &[Source]) -> Vec<Finding> {
    let tests = TestOnly::of(sources);
    // Counted, because types in different modules share names.
    let mut listed: BTreeMap<&str, usize> = BTreeMap::new();
    let tables = sources.iter().filter(|source| source.path.starts_with(TABLES));
    for name in tables.flat_map(|source| source.text.lines()).filter_map(listed_type) {
        *listed.entry(name).or_default() += 1;
    }
    let mut found = Vec::new();
    for source in sources.iter().filter(|source| source.path.starts_with(CODEC) && !tests.has(&source.path)) {
        for (name, line) in prost_types(source) {
            match listed.get_mut(name.as_str()) {
                Some(left) if *left > 0 => *left -= 1,
                _ => {
                    let text = format!("a type named `{name}` has no feature: add a line to a table in {TABLES}");
                    found.push(Finding::new(&source.path, line, text));
                }
            }
        }
    }
    let (path, fields) = ENVELOPES;
    if sources.iter().any(|source| source.path == path && source.text.matches("#[prost(").count() != fields) {
        let text = "a field has changed: write it only when the level enables its feature, then update `ENVELOPES`";
        found.push(Finding::new(path, 1, text));
    }
    found
}

#[test]
fn every_replicated_message_has_a_feature() {
    let sources = project::rust();
    assert!(sources.iter().any(|source| source.path == ENVELOPES.0), "`{}` has moved", ENVELOPES.0);
    project::assert_no_findings(&findings(&sources));
}

#[test]
fn messages_without_a_feature_are_found() {
    let table = Source::new(&format!("{TABLES}a.rs"), "levels! {\n    struct a::Old: Base { id };\n}");
    let codec = format!("{CODEC}a.rs");
    for (path, code, expected) in [
        (codec.as_str(), "#[derive(Message)] struct Old {}", 0),
        (codec.as_str(), "#[derive(Debug)] struct Plain {}", 0),
        (codec.as_str(), "#[derive(Clone, Message)] struct New {}", 1),
        (codec.as_str(), "#[derive(Oneof)] enum A {} #[derive(Enumeration)] enum B {}", 2),
        (codec.as_str(), "#[derive(Message)] struct Old {} #[derive(Message)] struct Old {}", 1),
        (ENVELOPES.0, "struct Entry { #[prost(bool)] new: bool }", 1),
    ] {
        assert_eq!(findings(&[table.clone(), Source::new(path, code)]).len(), expected, "{code}");
    }
}
