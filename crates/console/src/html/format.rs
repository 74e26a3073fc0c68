//! Writes numbers, states, JSON and command lines as plain text.

use std::fmt::Debug;

use bascule_model::quote;

use crate::limits::{INDENT_LIMIT_BYTES, INDENT_LIMIT_LEVELS};

/// The name of an enum's variant in lower-case words.
pub(crate) fn words(variant: impl Debug) -> String {
    let name = format!("{variant:?}");
    let letters = name.chars().flat_map(|it| [it.is_uppercase().then_some(' '), Some(it.to_ascii_lowercase())]);
    letters.flatten().skip(1).collect()
}

/// A whole number with separators.
pub(crate) fn count(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1_000), number % 1_000),
    }
}

/// A count with its noun, whose plural ends in `s`.
pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", count(number), if number == 1 { "" } else { "s" })
}

/// A measurement, with a decimal place only if it is small.
pub(crate) fn number(value: f64) -> String {
    if value < 10.0 && value.fract() != 0.0 { format!("{value:.1}") } else { count(value.round() as u64) }
}

pub(crate) fn duration(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// The last part of an ARN.
pub(crate) fn name_of(arn: &str) -> &str {
    arn.rsplit([':', '/']).next().unwrap_or_default()
}

/// Returns the characters of valid JSON without the white space between tokens, and whether each is inside a string.
fn significant(json: &str) -> Option<impl Iterator<Item = (char, bool)>> {
    serde_json::from_str::<&serde_json::value::RawValue>(json).ok()?;
    let (mut is_in_string, mut is_escaped) = (false, false);
    Some(json.chars().filter_map(move |it| {
        let was_in_string = is_in_string;
        is_in_string ^= it == '"' && !is_escaped;
        is_escaped = it == '\\' && !is_escaped;
        (was_in_string || !it.is_whitespace()).then_some((it, was_in_string))
    }))
}

/// Removes the white space between the tokens of JSON. Other text stays as it is.
pub(crate) fn compact(json: &str) -> String {
    significant(json).map_or_else(|| json.trim().to_owned(), |chars| chars.map(|(it, _)| it).collect())
}

/// Indents JSON. Only white space between tokens changes, so numbers, escapes and repeated keys stay as they are.
pub(crate) fn indent(json: &str) -> String {
    let Some(chars) = significant(json).filter(|_| json.len() <= INDENT_LIMIT_BYTES) else { return json.to_owned() };
    let (mut out, mut open, mut depth, mut previous) = (String::new(), Vec::new(), 0, ' ');
    for (it, is_in_string) in chars {
        if !is_in_string {
            if matches!(it, '}' | ']') {
                depth -= usize::from(open.pop() == Some('{'));
            }
            // Objects get a line for each member. Lists, which are short in patterns and events, stay on their line.
            if (previous == '{') != (it == '}') || (previous == ',' && open.last() == Some(&'{')) {
                out.push('\n');
                out.push_str(&"  ".repeat(depth.min(INDENT_LIMIT_LEVELS)));
            } else if matches!(previous, ',' | ':') {
                out.push(' ');
            }
            if matches!(it, '{' | '[') {
                open.push(it);
                depth += usize::from(it == '{');
            }
            previous = it;
        }
        out.push(it);
    }
    out
}

/// A command of the CLI. Flags with an empty value are left out.
pub(crate) fn command(verb: &str, arguments: &[&str], flags: &[(&str, &str)]) -> String {
    let mut words = vec![format!("bascule {verb}")];
    // A word that starts with a dash would be read as a flag.
    let needs_separator = arguments.iter().any(|argument| argument.starts_with('-'));
    let arguments = arguments.iter().filter(|argument| !argument.is_empty()).map(|argument| quote::word(argument));
    let flags = flags.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| {
        let separator = if value.starts_with('-') && *value != "-" { '=' } else { ' ' };
        format!("--{name}{separator}{}", quote::word(value))
    });
    match needs_separator {
        true => words.extend(flags.chain(["--".to_owned()]).chain(arguments)),
        false => words.extend(arguments.chain(flags)),
    }
    words.join(" ")
}

/// A command that reads `input`.
pub(crate) fn piped(input: &str, command: &str) -> String {
    format!("printf %s {} | {command}", quote::word(input))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn numbers_are_easy_to_read() {
        assert_eq!([0, 999, 1_000, 12_003_040].map(count), ["0", "999", "1,000", "12,003,040"]);
        assert_eq!([0.0, 0.26, 3.0, 1_234.5].map(number), ["0", "0.3", "3", "1,235"]);
        assert_eq!([119, 120, 7_200, 172_800].map(duration), ["119 s", "2 min", "2 h", "2 days"]);
    }

    #[test]
    fn json_keeps_its_tokens() {
        for (json, expected) in [
            (r#"{"a":[1.50,"},\"["],"a":{}}"#, "{\n  \"a\": [1.50, \"},\\\"[\"],\n  \"a\": {}\n}"),
            (r#"{ "a" : [{"b":1}] }"#, "{\n  \"a\": [{\n    \"b\": 1\n  }]\n}"),
            ("{not JSON", "{not JSON"),
        ] {
            assert_eq!(indent(json), expected);
        }
    }

    #[test]
    fn values_stay_single_words_in_commands() {
        assert_eq!(command("rule put", &["a"], &[("bus", "b; c"), ("none", "")]), "bascule rule put a --bus 'b; c'");
        assert_eq!(command("rule put", &["--help"], &[("bus", "-b")]), "bascule rule put --bus=-b -- --help");
    }

    proptest! {
        #[test]
        fn indented_json_has_the_same_value(key in r#"[{}\[\],:"\\ a]*"#, text: String) {
            let value = json!({key: [text, {"a": [[], {}]}], "z": null});
            let indented = indent(&value.to_string());
            prop_assert_eq!(compact(&indented), value.to_string());
            prop_assert_eq!(serde_json::from_str::<Value>(&indented).unwrap(), value);
        }
    }
}
