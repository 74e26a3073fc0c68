//! Wall-clock and boot-clock times in milliseconds, with RFC 3339 conversion.

use std::fmt::{self, Write as _};

use jiff::civil::DateTime;
use jiff::{SignedDuration, Timestamp};

/// A `Timestamp` ends 26 hours before the year 9999 does, but its last day is a common way to say "never". Such times
/// are counted from here as calendar times.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Milliseconds since the Unix epoch, UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Millis(pub u64);

/// Milliseconds on the boot-time clock of one machine; not comparable between machines or boots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct BootMillis(pub u64);

/// The text is not an RFC 3339 time between 1970 and 9999.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an RFC 3339 time between 1970 and 9999")]
pub struct NotATime(pub String);

impl Millis {
    /// The end of the year 9999, and of what RFC 3339 can express.
    pub const LAST: Self = Self(253_402_300_799_999);

    /// The whole-second RFC 3339 form that EventBridge writes into `time`, for example `2026-11-23T09:30:00Z`.
    #[must_use]
    pub fn rfc3339_seconds(self) -> String {
        // Some callers add milliseconds.
        let mut text = String::with_capacity("2026-11-23T09:30:00.000Z".len());
        self.push_rfc3339_seconds(&mut text);
        text
    }

    /// Appends what [`Millis::rfc3339_seconds`] returns.
    pub fn push_rfc3339_seconds(self, text: &mut String) {
        let seconds = i64::try_from(self.min(Self::LAST).0 / 1000).unwrap_or_default();
        // Writing to a `String` cannot fail.
        let _ = match Timestamp::from_second(seconds) {
            Ok(stamp) => write!(text, "{stamp}"),
            Err(_) => write!(text, "{}Z", EPOCH.saturating_add(SignedDuration::from_secs(seconds))),
        };
    }

    /// Reads an RFC 3339 time with any offset.
    ///
    /// # Errors
    /// Fails if the text is invalid or the time is before 1970.
    pub fn parse(text: &str) -> Result<Self, NotATime> {
        let last_days = || {
            let time: DateTime =
                text.strip_suffix('Z').filter(|it| it.starts_with("9999-12-3") && it.contains('T'))?.parse().ok()?;
            Some(time.duration_since(EPOCH).as_millis())
        };
        let millis = text.parse::<Timestamp>().ok().map(|stamp| i128::from(stamp.as_millisecond())).or_else(last_days);
        millis.and_then(|millis| u64::try_from(millis).ok()).map(Self).ok_or_else(|| NotATime(text.to_owned()))
    }

    /// Adds `more_ms` milliseconds, saturating on overflow.
    #[must_use]
    pub const fn plus(self, more_ms: u64) -> Self {
        Self(self.0.saturating_add(more_ms))
    }

    /// Returns the milliseconds since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl BootMillis {
    /// Returns the milliseconds since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.rfc3339_seconds())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_round_trip() {
        for (text, millis) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2026-11-23T09:30:00Z", 1_795_426_200_000),
            ("2026-11-23T10:30:00+01:00", 1_795_426_200_000),
            ("9999-12-31T23:59:59Z", Millis::LAST.0 - 999),
        ] {
            let read = Millis::parse(text).unwrap();
            assert_eq!(read, Millis(millis), "{text}");
            assert_eq!(Millis::parse(&read.rfc3339_seconds()).unwrap(), read, "{text}");
        }
        for text in ["", "yesterday", "2026-11-23", "1969-12-31T23:59:59Z", "9999-12-31Z", "9999-12-32T00:00:00Z"] {
            assert_eq!(Millis::parse(text), Err(NotATime(text.to_owned())));
        }
        assert_eq!(Millis(1_795_426_200_999).rfc3339_seconds(), "2026-11-23T09:30:00Z");
        assert_eq!(Millis(u64::MAX).rfc3339_seconds(), "9999-12-31T23:59:59Z");
    }
}
