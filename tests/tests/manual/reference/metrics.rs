//! The reference of metrics, read from the places that define them.
//!
//! A node exports a metric only once it has a value, so no scrape lists them all.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, anyhow, ensure};
use bascule_tests::Outcome;
use proc_macro2::{TokenStream, TokenTree};

use super::markdown::cell;
use crate::manual::pages::{self, root};

/// The table of the metrics that the API serves too.
const API_METRICS: &str = "crates/ingress/src/ports/metrics/names.rs";
/// Event sources and the like, which are spelled like metrics.
const NOT_METRICS: [&str; 6] =
    ["bascule_", "bascule_findings", "bascule_internal", "bascule_outbox", "bascule_security", "bascule_test"];
const KINDS: [&str; 3] = ["counter", "gauge", "histogram"];
const INTRODUCTION: &str = "# Metrics\n\nTo read these metrics, see [Monitoring](../operate/monitoring.md).\n\n\
    ## Accounts, buses, rules and queues\n\nThe API and `bascule metric get` use the first name. Prometheus uses the \
    names below it. The metric of a rule also exists for its bus and account, and the metric of a bus for its account.\n\n";

enum Token {
    Word(String),
    Text(String),
}

fn flatten(stream: TokenStream, tokens: &mut Vec<Token>) {
    for tree in stream {
        match tree {
            TokenTree::Group(group) if group.stream().to_string().starts_with("doc ") => {}
            TokenTree::Group(group) => flatten(group.stream(), tokens),
            TokenTree::Ident(word) => tokens.push(Token::Word(word.to_string())),
            TokenTree::Literal(literal) => {
                if let syn::Lit::Str(text) = syn::Lit::new(literal) {
                    tokens.push(Token::Text(text.value()));
                }
            }
            TokenTree::Punct(_) => {}
        }
    }
}

fn tokens(source: &str) -> Outcome<Vec<Token>> {
    let mut tokens = Vec::new();
    flatten(source.parse().map_err(|error| anyhow!("{error}"))?, &mut tokens);
    Ok(tokens)
}

fn kind_in(token: &Token) -> Option<&'static str> {
    let Token::Word(word) = token else { return None };
    let word = word.to_lowercase().replace("up_down_counter", "gauge");
    KINDS.into_iter().find(|kind| word.contains(kind))
}

/// The name of the metric in a scrape, which the exporter derives from its name in the code.
fn exported(name: &str, kind: &str) -> String {
    match kind {
        "counter" => format!("{}_total", name.trim_end_matches("_total")),
        "histogram" => format!("{}_seconds", name.trim_end_matches("_seconds")),
        _ => name.to_owned(),
    }
}

/// The kind and description of each metric of a node, by its name in a scrape.
///
/// The kind is the last one that the file mentions before the name, and the description is the next text after it.
fn of_a_node() -> Outcome<BTreeMap<String, (&'static str, String)>> {
    let (mut metrics, mut problems) = (BTreeMap::new(), Vec::new());
    for (path, source) in pages::product_files()? {
        if path == API_METRICS
            || !path.contains("/src/")
            || !source.contains("\"bascule") && !source.contains("\"process_")
        {
            continue;
        }
        let tokens = tokens(&source).context(path.clone())?;
        for (at, token) in tokens.iter().enumerate() {
            let Token::Text(name) = token else { continue };
            let name = name.replace('.', "_");
            let is_name = name.chars().all(|c| c.is_ascii_lowercase() || c == '_') && !NOT_METRICS.contains(&&*name);
            if !is_name || !(name.starts_with("bascule_") || name.starts_with("process_")) {
                continue;
            }
            // A file that builds Prometheus's own types has the exported names.
            let kind = if source.contains("MetricType::") {
                Some(if name.ends_with("_total") { "counter" } else { "gauge" })
            } else {
                tokens[..at].iter().rev().find_map(kind_in)
            };
            let about =
                tokens[at + 1..].iter().find_map(|it| if let Token::Text(text) = it { Some(text) } else { None });
            let (Some(kind), Some(about)) = (kind, about.filter(|text| text.ends_with('.'))) else {
                problems.push(format!(
                    "{path}: `{name}` needs its kind before it, and a description with a period after it"
                ));
                continue;
            };
            metrics.insert(exported(&name, kind), (kind, about.clone()));
        }
    }
    pages::report(&problems, metrics.len(), 100)?;
    Ok(metrics)
}

/// Each row of the table has a name, a kind, a level, a description and the names in Prometheus.
fn api_rows() -> Outcome<String> {
    let source = fs::read_to_string(root().join(API_METRICS))?;
    let table = source.split_once("\nmetrics! {\n").and_then(|(_, rest)| rest.split_once("\n}\n")).unwrap_or_default();
    let mut rows = String::new();
    for row in table.0.split_inclusive("];") {
        let tokens = tokens(row)?;
        let parts: Vec<&str> = tokens.iter().map(|(Token::Word(it) | Token::Text(it))| it.as_str()).collect();
        let [name, _, level, about, names @ ..] = &parts[..] else { continue };
        let exported =
            if names.is_empty() { "not in Prometheus".to_owned() } else { format!("`{}`", names.join("`, `")) };
        rows += &format!("- `{name}`, for each {}: {}.\n  - {exported}\n", level.to_lowercase(), cell(about));
    }
    ensure!(!rows.is_empty(), "{API_METRICS} has no table of metrics");
    Ok(rows)
}

pub fn page() -> Outcome<String> {
    let mut page = format!("{INTRODUCTION}{}", api_rows()?);
    page +=
        "\n## Nodes\n\nOnly Prometheus and OTLP have these metrics.\n\n| Metric | Type | Meaning |\n|---|---|---|\n";
    for (name, (kind, about)) in of_a_node()? {
        page += &format!("| `{name}` | {kind} | {} |\n", cell(&about));
    }
    Ok(page)
}
