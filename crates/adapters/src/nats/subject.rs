//! Builds a subject from an event, whose values must not choose more than their own part of it.

use bascule_targets::key_template::KeyTemplate;
use bascule_targets::outcome::AttemptOutcome;

use crate::failures::invalid;

/// Fills in the template, and refuses the event if the result is not a subject for applications.
pub fn render(template: &KeyTemplate, event: &[u8]) -> Result<String, AttemptOutcome> {
    let subject = template.render(event, check_value)?;
    let why = if !subject.split('.').all(is_token) {
        "it has an empty token, a wildcard or white space"
    } else if subject.starts_with('$') || subject.starts_with("_INBOX") {
        "NATS uses subjects that begin with `$` or `_INBOX` itself"
    } else {
        return Ok(subject);
    };
    Err(invalid(&format!("the subject cannot be used: {why}")))
}

/// A subject with wildcards that covers all results of the template.
pub fn filter(template: &KeyTemplate) -> String {
    let marked = template.filled("*");
    marked.split('.').map(|token| if token.contains('*') { "*" } else { token }).collect::<Vec<_>>().join(".")
}

fn check_value(value: &str) -> Result<(), &'static str> {
    if is_token(value) && !value.starts_with('$') {
        return Ok(());
    }
    Err("in a subject, it must not be empty, begin with `$`, or contain `.`, `*`, `>` or white space")
}

/// Whether the text is one part of a subject, and no wildcard.
pub fn is_token(text: &str) -> bool {
    let is_special = |letter: char| letter.is_whitespace() || letter.is_control() || matches!(letter, '.' | '*' | '>');
    !text.is_empty() && !text.contains(is_special)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_add_tokens_or_lines_or_reach_the_servers_subjects() {
        for (template, value, expected) in [
            ("orders.<$.v>", "eu-1", Some("orders.eu-1")),
            ("$.v", "größe$", Some("größe$")),
            ("orders.<$.v>", "a.b", None),
            ("orders.<$.v>", "*", None),
            ("orders.<$.v>", ">", None),
            ("orders.<$.v>", "", None),
            ("orders.<$.v>", "a b", None),
            ("orders.<$.v>", "a\t0\r\nPING", None),
            ("orders.<$.v>", "a\0", None),
            ("<$.v>.API.STREAM.DELETE.ORDERS", "$JS", None),
            ("$<$.v>.REQ.SERVER.PING", "SYS", None),
            ("<$.v>.a", "_INBOX", None),
            ("$JS.API.INFO", "", None),
            ("a..b", "", None),
        ] {
            let event = serde_json::json!({ "v": value }).to_string();
            let found = render(&KeyTemplate::parse("Subject", template).unwrap(), event.as_bytes());
            assert_eq!(found.as_deref().ok(), expected, "{template} with {value:?}");
            assert!(matches!(found, Ok(_) | Err(AttemptOutcome::Refused { .. })), "{found:?}");
        }
        assert_eq!(filter(&KeyTemplate::parse("Subject", "a.b<$.c.d>.e").unwrap()), "a.*.e");
    }
}
