//! Parses one PutEvents entry from JSON. Errors name the line and the key, and never quote the detail.

use std::fmt;

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use bascule_api::v1::PutEventsRequestEntry;
use bascule_cli_io::inputs::Problem;
use bascule_cli_io::inputs::events::Item;
use bascule_cli_io::inputs::json::type_name;
use bascule_cli_io::output::truncate_cell;

use crate::entries;

const KEYS: [&str; 11] = [
    "Source",
    "DetailType",
    "Detail",
    "Resources",
    "Time",
    "EventBusName",
    "TraceHeader",
    "Traceparent",
    "Tracestate",
    "OrderingKey",
    "ClientToken",
];
/// The members of a delivered event that the cluster sets anew.
const ENVELOPE_KEYS: [&str; 5] = ["version", "id", "account", "region", "replay-name"];
/// The start of the year 10000 in Unix seconds. Larger numbers are read as milliseconds.
const SECONDS_END: f64 = 253_402_300_800.0;
/// The year 2286 in Unix milliseconds. Larger numbers are probably in another unit, or dates without separators.
const MILLISECONDS_END: f64 = 1e13;

/// Parses an entry, or a whole event as a target gets it. Letter case, `-` and `_` in keys do not matter, and `null` means absent.
///
/// # Errors
/// The first mistake.
pub fn entry(item: &Item) -> Result<PutEventsRequestEntry, Problem> {
    let text = item.json()?;
    let members = serde_json::Deserializer::from_str(text).deserialize_map(Members);
    let members = members
        .map_err(|_| Problem::new(item.origin.line, format!("expected an event object, found {}", type_name(text))))?;
    let (mut entry, mut seen) = (PutEventsRequestEntry::default(), Vec::new());
    let is_whole_event = members.iter().any(|(name, _)| name == "detail-type");
    for (name, value) in members.into_iter().filter(|(name, _)| !is_whole_event || !ENVELOPE_KEYS.contains(&&**name)) {
        let json = value.get();
        let line = || {
            let offset = json.as_ptr().addr() - text.as_ptr().addr();
            item.origin.line + bascule_model::text::position(text, offset).0 as u64 - 1
        };
        let bare = name.replace(['-', '_'], "");
        let key = KEYS.into_iter().find(|key| key.eq_ignore_ascii_case(&bare));
        let key = key.ok_or_else(|| Problem::unknown_key(line(), &name, &KEYS))?;
        if seen.contains(&key) {
            return Err(Problem::new(line(), format!("the key `{key}` appears twice")).with_hint("keep one of them"));
        }
        seen.push(key);
        if json != "null" {
            set(&mut entry, key, json).map_err(|problem| Problem::new(line(), format!("`{key}`: {problem}")))?;
        }
    }
    Ok(entry)
}

fn set(entry: &mut PutEventsRequestEntry, key: &str, json: &str) -> Result<(), String> {
    match key {
        "Source" => entry.source = string(json)?,
        "DetailType" => entry.detail_type = string(json)?,
        "Detail" if json.starts_with('"') => entry.detail = string(json)?,
        // Copied unchanged, which keeps the key order and the precision of numbers.
        "Detail" => entry.detail = json.to_owned(),
        "Resources" | "Time" if json == "\"\"" => {}
        "Resources" => {
            entry.resources = match serde_json::from_str::<Vec<&RawValue>>(json) {
                Ok(items) => items.iter().map(|item| string(item.get())).collect::<Result<_, _>>()?,
                Err(_) => vec![string(json)?],
            };
        }
        "Time" => entries::set_time(entry, time(json)?),
        "EventBusName" => entry.event_bus_name = string(json)?,
        "OrderingKey" => entry.ordering_key = string(json)?,
        "ClientToken" => entry.client_token = string(json)?,
        "Traceparent" => entry.traceparent = string(json)?,
        "Tracestate" => entry.tracestate = string(json)?,
        _ => entry.trace_header = string(json)?,
    }
    Ok(())
}

fn string(json: &str) -> Result<String, String> {
    let found = if json.starts_with('"') { "an invalid `\\u` escape" } else { type_name(json) };
    serde_json::from_str(json).map_err(|_| format!("expected a string, found {found}"))
}

/// Returns whole Unix seconds, which is the precision that the cluster keeps.
fn time(json: &str) -> Result<u64, String> {
    let unix = |number: f64| match number {
        0.0..SECONDS_END => Some(number as u64),
        SECONDS_END..MILLISECONDS_END => Some(number as u64 / 1_000),
        _ => None,
    };
    let seconds = match string(json) {
        // Digits of any other length are more likely a date, such as 20260102.
        Ok(text) if matches!(text.len(), 10 | 13) => text.parse().ok().and_then(unix),
        Ok(text) => entries::seconds(text.trim()).ok(),
        Err(_) => json.parse().ok().and_then(unix),
    };
    let allowed = "a time with a UTC offset, such as \"2026-01-02T03:04:05Z\", or seconds or milliseconds since 1970";
    seconds.ok_or_else(|| format!("found {}, expected {allowed}", truncate_cell(json)))
}

/// Collects an object's members, including repeated ones.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
