//! Checks that no log call uses the name of a standard log field. The daemon would rename such a field to `field_NAME`.

use super::project::{self, Finding, Source};

const RESERVED: [&str; 6] = ["ts", "level", "target", "msg", "node", "zone"];

fn findings(source: &Source) -> Vec<Finding> {
    let code = source.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let calls =
        ["trace!(", "debug!(", "info!(", "warn!(", "error!("].into_iter().flat_map(|call| code.match_indices(call));
    let reserved = calls.filter_map(|(at, call)| {
        let fields = code[at + call.len()..].split('"').next()?.split(',');
        let mut names = fields.filter_map(|field| field.trim().trim_start_matches(['%', '?']).split(' ').next());
        let text =
            format!("the log field `{}` is reserved: choose another name", names.find(|name| RESERVED.contains(name))?);
        Some(Finding::new(&source.path, code[..at].lines().count(), text))
    });
    reserved.collect()
}

#[test]
fn no_log_field_has_a_reserved_name() {
    let sources = project::rust();
    let found: Vec<Finding> =
        sources.iter().filter(|source| source.path.starts_with("crates/")).flat_map(findings).collect();
    project::assert_no_findings(&found);
}

#[test]
fn reserved_log_fields_are_found() {
    for (fields, expected) in [("node = 1", 1), ("a, %target", 1), ("peer = node.0", 0)] {
        let source = Source::new("crates/a/src/b.rs", &format!("tracing::info!({fields}, \"a, node\");"));
        assert_eq!(findings(&source).len(), expected, "{fields}");
    }
}
