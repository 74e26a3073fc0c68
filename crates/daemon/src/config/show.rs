//! Prints the effective configuration with the source of each value, as reloadable TOML or as JSON.

use std::fmt::Write as _;

use serde_json::{Map, Value as Json, json};

use crate::config::keys::KeyDefault;
use crate::config::layers::{ConfigValue, parse};
use crate::config::registry::{KEYS, SECTIONS};
use crate::config::{ConfigSources, InvalidConfig, ValueSource, gather, schema, settings_of};

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigFormat {
    /// TOML, with each value's source in a comment.
    Toml,
    /// JSON.
    Json,
}

/// One key that has a value.
struct EffectiveValue {
    name: &'static str,
    value: ConfigValue,
    layer: &'static str,
    source: Option<String>,
}

/// Renders every effective value. Nothing needs redacting, because the configuration contains only the paths of keys.
///
/// # Errors
/// Fails if the configuration is invalid.
pub fn render(sources: &ConfigSources, form: ConfigFormat) -> Result<String, InvalidConfig> {
    let values = gather(sources);
    settings_of(values.clone())?;
    let rows: Vec<EffectiveValue> = KEYS
        .iter()
        .filter_map(|key| match (values.get(key.name), key.default) {
            (Some((value, source)), _) => {
                let layer = layer(source);
                let source = (layer != "default").then_some(source.to_string());
                Some(EffectiveValue { name: key.name, value: value.clone(), layer, source })
            }
            (None, KeyDefault::Value(text)) => {
                let value = parse(key.kind, text).ok()?;
                Some(EffectiveValue { name: key.name, value, layer: "default", source: None })
            }
            (None, KeyDefault::Unset | KeyDefault::Required) => None,
        })
        .collect();
    Ok(match form {
        ConfigFormat::Toml => toml(&rows),
        ConfigFormat::Json => json_of(&rows),
    })
}

const fn layer(source: &ValueSource) -> &'static str {
    match source {
        ValueSource::Line(..) | ValueSource::File(_) => "file",
        ValueSource::Variable(_) => "environment",
        ValueSource::Flag(_) => "flag",
        ValueSource::Default => "default",
    }
}

fn toml(rows: &[EffectiveValue]) -> String {
    let mut text = String::new();
    for (section, _) in SECTIONS {
        let gap = if text.is_empty() { "" } else { "\n" };
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "{gap}[{section}]");
        for row in rows {
            let Some(name) = row.name.strip_prefix(section).and_then(|rest| rest.strip_prefix('.')) else { continue };
            let from = row.source.as_deref().unwrap_or("default");
            // JSON syntax for strings, numbers and lists is also valid TOML.
            let _ = writeln!(text, "{name} = {} # {from}", schema::json(&row.value));
        }
    }
    text
}

fn json_of(rows: &[EffectiveValue]) -> String {
    let keys: Map<String, Json> = rows
        .iter()
        .map(|row| {
            let told = json!({"value": schema::json(&row.value), "layer": row.layer, "place": row.source});
            (row.name.to_owned(), told)
        })
        .collect();
    format!("{:#}\n", Json::Object(keys))
}
