//! Decides whether an argument is a document itself, or names the file that holds it.
//!
//! `@FILE`, `file://FILE` and `-` always name a file. The functions differ in how they read anything else, because
//! some flags have always taken text, and others a path.
//!
//! A value that is both valid JSON and the name of a file is the file if the help shows the argument as `FILE`.

use std::path::Path;

use bascule_model::text::BOM;

use crate::inputs::{STDIN, expand_home, json};

/// What messages call a document that is given in place of a file.
const INLINE: &str = "<inline>";
/// A word with one of these endings is a file even if it does not exist, so that the error says so.
const ENDINGS: [&str; 4] = [".json", ".jsonl", ".yaml", ".yml"];

/// The file that an argument names in so many words. For free text, nothing else is a file.
pub fn marked_file(value: &str) -> Option<&Path> {
    // A `file://` value that contains a `<placeholder>` is an input template, not a path.
    let url = value.strip_prefix("file://").filter(|path| !path.contains('<'));
    value.strip_prefix('@').or(url).or((value == STDIN).then_some(value)).map(Path::new)
}

/// The file that the argument of a JSON flag names. JSON stays JSON, even if a file has that name.
pub fn document_file(value: &str) -> Option<&Path> {
    marked_file(value).or_else(|| {
        if starts_as_json(value) || json::syntax_error(value).is_none() {
            return None;
        }
        let exists = expand_home(value).metadata().is_ok_and(|it| !it.is_dir());
        let is_named_so = ENDINGS.iter().any(|ending| value.ends_with(ending)) && !value.contains(": ");
        (exists || is_named_so).then(|| Path::new(value))
    })
}

/// The JSON that is given in place of a path. A file stays a file, even if its name starts as JSON does.
pub fn inline(path: &Path) -> Option<&str> {
    path.to_str().filter(|text| starts_as_json(text) && path.symlink_metadata().is_err()).map(without_mark)
}

/// What messages call the document that a path argument gives.
pub fn name(path: &Path) -> &Path {
    if inline(path).is_some() { Path::new(INLINE) } else { path }
}

/// What results call one of several documents that a JSON flag gives: its path, or else its number.
pub fn sample_name(value: &str, number: usize) -> String {
    let plain = || (marked_file(value).is_none() && document_file(value).is_some()).then_some(value);
    value.strip_prefix('@').or_else(plain).map_or_else(|| format!("#{number}"), str::to_owned)
}

/// Removes the byte order mark that `"$(cat FILE)"` brings along.
pub fn without_mark(text: &str) -> &str {
    text.trim_start_matches(BOM)
}

fn starts_as_json(text: &str) -> bool {
    without_mark(text).trim_start().starts_with(['{', '['])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_path_is_a_file_only_where_it_cannot_be_the_value() {
        // Tests run in the folder of their crate.
        for (value, as_text, as_json) in [
            ("-", Some("-"), Some("-")),
            ("@a", Some("a"), Some("a")),
            ("file://a", Some("a"), Some("a")),
            ("file://<a>", None, None),
            ("Cargo.toml", None, Some("Cargo.toml")),
            ("/dev/null", None, Some("/dev/null")),
            ("no such.json", None, Some("no such.json")),
            ("src", None, None),
            ("word", None, None),
            ("", None, None),
            ("7", None, None),
            ("\"a.json\"", None, None),
            ("{broken.json", None, None),
            ("$ref: a.json", None, None),
        ] {
            let found = [marked_file(value), document_file(value)].map(|path| path?.to_str());
            assert_eq!(found, [as_text, as_json], "{value}");
        }
    }

    #[test]
    fn json_in_place_of_a_path_is_the_document() {
        let long = format!("[{}1]", "1,".repeat(5_000));
        for (value, expected) in [
            ("{}", Some("{}")),
            ("\u{feff}\r\n [1]", Some("\r\n [1]")),
            (&long, Some(&long)),
            ("a.json", None),
            ("@{}", None),
        ] {
            assert_eq!(inline(Path::new(value)), expected);
            assert_eq!(name(Path::new(value)), Path::new(expected.map_or(value, |_| INLINE)));
        }
    }
}
