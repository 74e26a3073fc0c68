//! Checks that the settings, metrics, log lines, error codes and source paths mentioned in the manual exist.

use std::collections::BTreeSet;
use std::fs;

use bascule_tests::Outcome;
use serde_json::Value;

use super::pages::{self, root};

/// Checks each piece of inline code. `exists` returns `None` for text of another kind.
fn check_inline_code(at_least: usize, exists: impl Fn(&str) -> Option<bool>) -> Outcome {
    let (mut problems, mut checked) = (Vec::new(), 0);
    for (name, page) in pages::written()? {
        for text in pages::inline_code(&page) {
            let Some(found) = exists(text) else { continue };
            checked += 1;
            if !found {
                problems.push(format!("{name}: `{text}` does not exist"));
            }
        }
    }
    pages::report(&problems, checked, at_least)
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_lowercase() || c == '_'
}

#[test]
fn every_setting_exists() -> Outcome {
    let schema: Value = serde_json::from_str(&fs::read_to_string(root().join("config/basculed.schema.json"))?)?;
    check_inline_code(50, |text| {
        let (section, key) = text.split(' ').next()?.split_once('.')?;
        let keys = &schema["properties"].get(section)?["properties"];
        let is_file = ["pem", "key", "rs", "env"].contains(&key);
        (key.chars().all(is_name_char) && !is_file).then(|| keys.get(key).is_some())
    })
}

#[test]
fn every_error_code_exists() -> Outcome {
    let code = pages::product_code()?;
    // States look like error codes, but only the API definition spells them out.
    let api = String::from_utf8_lossy(bascule_api::FILE_DESCRIPTOR_SET);
    let link = std::fs::read_to_string(root().join("proto/bascule/region/v1/link.proto"))?;
    check_inline_code(30, |text| {
        let is_code = text.contains('_') && text.chars().all(|c| c.is_ascii_uppercase() || c == '_');
        // Environment variables, and the mechanisms of PKCS#11.
        let is_foreign = ["BASCULE_", "AWS_", "NODE_", "OTEL_", "CKM_"].iter().any(|prefix| text.starts_with(prefix));
        (is_code && !is_foreign).then(|| {
            code.contains(text)
                || api.contains(&format!("_STATE_{text}"))
                || ["CERTIFICATE_KIND", "DIAGNOSIS_REASON", "EVENT_OUTCOME", "QUEUE_PROBLEM"]
                    .iter()
                    .any(|kind| api.contains(&format!("{kind}_{text}")))
                || link.contains(&format!("REFUSAL_CODE_{text} "))
        })
    })
}

#[test]
fn every_source_path_and_module_exists() -> Outcome {
    check_inline_code(40, |text| {
        if let Some((name, module)) = text.split_once("::") {
            let sources = ["crates", "crates/features"].map(|folder| root().join(folder).join(name).join("src"));
            let source = sources.into_iter().find(|source| source.is_dir())?;
            let path = source.join(module.replace("::", "/"));
            return Some(path.is_dir() || path.with_extension("rs").is_file());
        }
        let is_path = ["crates/", "tests/", "proto/", "deploy/", "config/"].iter().any(|top| text.starts_with(top));
        is_path.then(|| root().join(text.split("NAME").next().unwrap_or(text)).exists())
    })
}

/// A metric's name without the suffixes that the Prometheus exporter can add.
fn metric_stem(mut name: &str) -> String {
    while let Some(rest) = ["_total", "_bucket", "_seconds", "_bytes"].iter().find_map(|end| name.strip_suffix(end)) {
        name = rest;
    }
    name.to_owned()
}

fn metrics_in(page: &str) -> BTreeSet<String> {
    let words = pages::inline_code(page).flat_map(|text| text.split(|c| !is_name_char(c)));
    let of_pytest = ["bascule_apply", "bascule_emulator", "bascule_settings"];
    words.filter(|word| word.starts_with("bascule_") && !of_pytest.contains(word)).map(metric_stem).collect()
}

#[test]
fn every_metric_exists() -> Outcome {
    let defined = metrics_in(&fs::read_to_string(root().join("docs/reference/metrics.md"))?);
    let mut problems = Vec::new();
    for (name, page) in &pages::written()? {
        problems.extend(metrics_in(page).difference(&defined).map(|it| format!("{name}: there is no metric {it}")));
    }
    pages::report(&problems, defined.len(), 100)
}

#[test]
fn every_log_line_exists() -> Outcome {
    let code = pages::product_code()?;
    let (mut problems, mut checked) = (Vec::new(), 0);
    for (name, page) in pages::written()? {
        let quotes = page.split("og: `").skip(1).filter_map(|rest| rest.split('`').next());
        // `…` stands for a value.
        for part in quotes.flat_map(|quote| quote.split('…')).map(|part| part.trim_matches([' ', ':'])) {
            checked += 1;
            if !code.contains(part) {
                problems.push(format!("{name}: nothing logs `{part}`"));
            }
        }
    }
    pages::report(&problems, checked, 20)
}
