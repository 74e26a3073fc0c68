//! Parses times given as arguments.

use bascule_model::time::Millis;

/// Parses an RFC 3339 time, or a date, which means its start in UTC.
///
/// # Errors
/// Fails with a message that shows both forms.
pub fn parse(text: &str) -> Result<Millis, String> {
    Millis::parse(text).or_else(|_| Millis::parse(&format!("{text}T00:00:00Z"))).map_err(|_| {
        "expected a time with an offset, such as 2026-11-23T09:30:00Z, or a date, such as 2026-11-23, in 1970 or later"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_need_an_offset_and_dates_are_in_utc() {
        for (text, expected) in [
            ("1970-01-02", Some(86_400_000)),
            ("1970-01-01T01:00:01.5+01:00", Some(1_500)),
            ("1970-01-01T01:00:00", None),
            ("1969-12-31", None),
            ("2026-02-30", None),
            ("", None),
        ] {
            assert_eq!(parse(text).ok(), expected.map(Millis), "{text}");
        }
    }
}
