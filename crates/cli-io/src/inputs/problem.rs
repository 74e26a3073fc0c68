//! A mistake at a line of an input file.

use std::path::Path;

use crate::context::nearest;
use crate::error::Error;
use crate::inputs::{argument, invisible};

/// What is wrong, where, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {text}")]
pub struct Problem {
    /// Counted from 1; 0 until the line is known.
    pub line: u64,
    /// What is wrong.
    pub text: String,
    /// What to do, if there is advice for this particular mistake.
    pub hint: Option<String>,
}

impl Problem {
    /// A problem without a hint.
    pub fn new(line: u64, text: impl Into<String>) -> Self {
        Self { line, text: text.into(), hint: None }
    }

    /// A key that is not one of `allowed`.
    pub fn unknown_key(line: u64, key: &str, allowed: &[&str]) -> Self {
        let meant = allowed.iter().copied().find(|it| it.eq_ignore_ascii_case(key));
        let meant = meant.or_else(|| nearest(key, allowed.iter().copied()));
        let advice = match (key.chars().find_map(invisible::name), meant) {
            (Some(name), _) => format!("remove the {name} from it;"),
            (None, Some(meant)) => format!("did you mean `{meant}`?"),
            (None, None) => "remove it;".to_owned(),
        };
        let hint = format!("{advice} the allowed keys are `{}`", allowed.join("`, `"));
        // Without a space after the colon, YAML parses all of `Password:secret` as a key.
        let key = key.split_inclusive([':', '=']).next().unwrap_or(key);
        Self::new(line, format!("unknown key `{}`", crate::output::truncate_cell(key))).with_hint(hint)
    }

    /// A required key that is absent.
    pub fn missing_key(line: u64, key: &str) -> Self {
        Self::new(line, format!("`{key}` is missing")).with_hint(format!("add `{key}`"))
    }

    /// Sets the hint.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Adds the file name to the problem. `form` describes a valid file and serves as the default hint.
    pub fn in_file(self, path: &Path, form: &str) -> Error {
        let hint = self.hint.unwrap_or_else(|| form.to_owned());
        Error::Input { path: argument::name(path).to_owned(), line: self.line, problem: self.text, hint }
    }
}
