//! Lint checks for a single field and its matchers.

use crate::ast::{Matcher, Text};
use crate::explain;
use crate::lint::envelope::{DETAIL, FIELDS, FieldSchema, MatchExtent, StringFormat};
use crate::lint::{Code, Findings, cover};
use crate::parse::{OR, RESERVED};

/// Source prefixes that PutEvents rejects.
const SOURCES_RESERVED: [&[u8]; 2] = [b"aws.", b"bascule."];

/// Whether a matcher accepts few enough events to be useful as an index key.
pub fn is_selective(matcher: &Matcher) -> bool {
    !matches!(matcher, Matcher::Exists(_) | Matcher::AnythingBut(_)) && !cover::accepts_every_string(matcher)
}

/// Runs all checks on one field.
pub fn check(path: &[Text], matchers: &[Matcher], findings: &mut Findings) {
    let place = FieldSchema::of(path);
    let share = place.share(matchers);
    if place == FieldSchema::Nothing {
        match share {
            MatchExtent::All => {
                let message = "no event has a value at this path, so the condition is always true; remove it";
                findings.add(Code::AlwaysTrue, path, message);
            }
            _ => findings.add(Code::FieldImpossible, path, impossible_field_message(path)),
        }
        return;
    }
    for matcher in matchers.iter().filter(|matcher| place.of_matcher(matcher) == MatchExtent::None) {
        findings.add(Code::ValueImpossible, path, impossible_value_message(path, place, matcher));
    }
    match share {
        MatchExtent::None => return,
        MatchExtent::All => findings.add(Code::AlwaysTrue, path, "this condition is true for every event; remove it"),
        MatchExtent::Some => check_list(path, matchers, findings),
    }
    hints(path, place, matchers, findings);
}

/// Reports list entries that overlap each other.
fn check_list(path: &[Text], matchers: &[Matcher], findings: &mut Findings) {
    let but = matchers.iter().find(|matcher| matches!(matcher, Matcher::AnythingBut(_)));
    let others = matchers.iter().filter(|matcher| **matcher != Matcher::Exists(false)).count();
    match but {
        _ if others < 2 => {}
        _ if cover::accept_every_value(matchers) => {
            let message = match but {
                Some(_) => {
                    "only one list entry has to match, so together these entries match every value; put all \
                     excluded values in a single `anything-but`"
                }
                None => "`{\"exists\":true}` matches every value; remove the other entries",
            };
            findings.add(Code::AnyValue, path, message);
            return;
        }
        Some(but) => {
            let but = explain::matcher(but);
            let message = format!(
                "only one list entry has to match, and `{but}` matches almost every value; remove the other \
                 entries, or put all excluded values in a single `anything-but`"
            );
            findings.add(Code::AnythingButBeside, path, message);
            return;
        }
        None => {}
    }
    let matchers: Vec<&Matcher> = matchers.iter().collect();
    for (narrow, wide) in cover::covered(&matchers, cover::covers) {
        let (narrow, wide) = (explain::matcher(narrow), explain::matcher(wide));
        let message = match narrow == wide {
            true => format!("`{narrow}` is listed twice; remove one"),
            false => format!("`{narrow}` is already covered by `{wide}`; remove the covered entry"),
        };
        findings.add(Code::ValueCovered, path, message);
    }
}

/// Reports possible mistakes and needlessly expensive conditions.
fn hints(path: &[Text], place: FieldSchema, matchers: &[Matcher], findings: &mut Findings) {
    if let Some(name) = operator(path) {
        let message = format!(
            "`{name}` is treated as a field name here; to use the operator, put it in a list: \
                 `[{{\"{name}\":…}}]`"
        );
        findings.add(Code::OperatorAsField, path, message);
    }
    if let [Matcher::AnythingBut(_)] = matchers {
        let arrays = "an array matches if at least one of its values is not excluded";
        let absent = "events without this field do not match unless you add `{\"exists\":false}` to the list";
        let message = match place {
            FieldSchema::Anything => Some(format!("{absent}; {arrays}")),
            FieldSchema::OptionalText => Some(absent.to_owned()),
            FieldSchema::Texts => Some(format!("{arrays}, and an empty array does not match")),
            _ => None,
        };
        message.into_iter().for_each(|message| findings.add(Code::AnythingButPartial, path, message));
    }
    for matcher in matchers {
        let spelled = || explain::matcher(matcher);
        if let Matcher::String(text) | Matcher::Prefix(text) | Matcher::Suffix(text) = matcher {
            if text.contains(&b'*') {
                let message = format!(
                    "the `*` in `{}` is matched literally; use `{{\"wildcard\":…}}` to match any text",
                    spelled()
                );
                findings.add(Code::StarLiteral, path, message);
            }
            if path == [Text::from(*b"source")] && SOURCES_RESERVED.iter().any(|first| text.starts_with(first)) {
                let message = "PutEvents rejects sources that start with `aws.` or `bascule.`, so only the cluster itself \
                     could send such an event; use one of your own sources";
                findings.add(Code::SourceReserved, path, message);
            }
        }
        if let Matcher::Wildcard(pieces) = matcher
            && let [first, inner @ .., last] = &pieces[..]
            && first.is_empty()
            && last.is_empty()
            && !inner.is_empty()
        {
            let message = format!(
                "`{}` starts and ends with `*`, so every value must be searched; add a fixed prefix or suffix \
                 to make it faster",
                spelled()
            );
            findings.add(Code::WildcardUnanchored, path, message);
        }
    }
}

/// Returns the operator that has the same name as the field, if any.
fn operator(path: &[Text]) -> Option<&'static str> {
    let [_, .., last] = path else { return None };
    let known = RESERVED.into_iter().chain([OR]).find(|name| *name == &**last)?;
    std::str::from_utf8(known).ok()
}

/// Explains why no event has a value at `path`, and suggests a correction.
fn impossible_field_message(path: &[Text]) -> String {
    let name = |key: &Text| String::from_utf8_lossy(key).into_owned();
    let (Some(first), below) = (path.first().map(name), path.len() > 1) else { return String::new() };
    let is_known = FIELDS.iter().any(|(known, _)| *known == first);
    match operator(path) {
        _ if first == "$or" => {
            "`$or` is treated as a field name here; to use the operator, give it a list of at least two objects"
                .to_owned()
        }
        Some(name) if is_known => format!(
            "`{name}` is treated as a field name here, but `{first}` has no fields; to use the operator, put \
             it in a list: `\"{first}\":[{{\"{name}\":…}}]`"
        ),
        _ if first == DETAIL => {
            "`detail` is an object, but conditions apply only to leaf values; name a field inside `detail`".to_owned()
        }
        _ if is_known && below => {
            format!("`{first}` has no fields, so this condition never matches; put the list directly under `{first}`")
        }
        _ => match FIELDS.iter().find(|(known, _)| normalize_name(known) == normalize_name(&first)) {
            Some((known, _)) => {
                format!("events have no field `{first}`, so this condition never matches; use `{known}`")
            }
            None => format!(
                "events have no top-level field `{first}`, so this condition never matches; put the \
                 publisher's own fields under `detail`"
            ),
        },
    }
}

/// Normalizes case, punctuation and a plural `s`, to recognize misspelled names.
fn normalize_name(name: &str) -> String {
    let letters = name.chars().filter(char::is_ascii_alphanumeric);
    letters.collect::<String>().to_ascii_lowercase().trim_end_matches('s').to_owned()
}

/// Explains why an existing field never has a value that `matcher` accepts.
fn impossible_value_message(path: &[Text], place: FieldSchema, matcher: &Matcher) -> String {
    let (name, spelled) = (explain::joined(path), explain::matcher(matcher));
    let is = match place {
        FieldSchema::Text(StringFormat::Template(model)) if !model.contains(['9', 'f']) => {
            format!("is always \"{model}\"")
        }
        FieldSchema::Text(StringFormat::Template(model)) => match &name[..] {
            "account" => "is a string of 12 digits".to_owned(),
            "time" => "is a string such as \"2026-11-23T09:30:00Z\"".to_owned(),
            _ => format!("is a string such as \"{}\"", model.replace('f', "7")),
        },
        FieldSchema::OptionalText => "is a non-empty string or absent".to_owned(),
        FieldSchema::Texts => "contains only strings".to_owned(),
        _ => "is always a non-empty string".to_owned(),
    };
    format!("`{spelled}` never matches, because `{name}` {is}; correct or remove it")
}
