//! Adds local diagnostics to an event pattern: the position of an error, and lint warnings.

use bascule_api::reasons::Reason;
use bascule_api::v1::Warning;
use bascule_pattern::Pattern;
use bascule_pattern::lint::{Code, Severity, lint};

use crate::error::Error;
use crate::inputs::invisible;

/// The line and column of the mistake in an invalid pattern.
pub fn error_position(text: &str) -> Option<String> {
    Pattern::error_offset(text).map(|offset| invisible::place(text, offset))
}

/// Adds the position to an error about the pattern `text`, which was given as `--pattern argument`.
pub fn locate(error: Error, argument: &str, text: &str) -> Error {
    let is_invalid = matches!(error, Error::Pattern { .. }) || error.reason() == Some(Reason::EventPatternInvalid);
    let Some(position) = error_position(text).filter(|_| is_invalid) else { return error };
    let location = match super::argument::document_file(argument) {
        Some(path) => format!("{position} of `{}`", path.display()),
        None => format!("{position} of `--pattern`"),
    };
    Error::Located { location, source: Box::new(error) }
}

/// Returns the errors and warnings that `pattern lint` would report. Omits the finding that a pattern matches
/// everything, which is usually intended.
pub fn warnings(text: &str) -> Vec<Warning> {
    let findings = lint(text).unwrap_or_default().into_iter();
    findings
        .filter(|it| it.code.severity() >= Severity::Warning && it.code != Code::MatchesEverything)
        .map(|it| {
            let field = if it.path.is_empty() { String::new() } else { format!(" field `{}`", it.path) };
            Warning {
                warning_code: it.code.word().to_owned(),
                warning_message: format!("pattern{field}: {} ({})", it.message, it.code.word()),
                ..Warning::default()
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_point_at_the_mistake() {
        for (text, expected) in [
            ("{\"a\":[1]}", None),
            ("{\n\"ü\":[1],}", Some("line 2, column 9")),
            ("{\"a\": \"b\"}", Some("line 1, column 7")),
            ("{\"a\":\u{a0}[1]}", Some("the no-break space (U+00A0) at line 1, column 6")),
            ("{\"a\":[1,\n {\"prefx\":1}]}", Some("line 2, column 3")),
        ] {
            assert_eq!(error_position(text).as_deref(), expected, "{text}");
        }
    }
}
