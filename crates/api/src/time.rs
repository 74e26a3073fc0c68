//! Converts between `google.protobuf.Timestamp` and milliseconds since the Unix epoch.

use bascule_model::time::Millis;
use prost_types::Timestamp;

/// Converts milliseconds to a timestamp.
#[must_use]
pub fn timestamp(time: Millis) -> Timestamp {
    let seconds = i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX);
    // The remainder is below 1,000, so the cast is lossless.
    Timestamp { seconds, nanos: (time.0 % 1_000) as i32 * 1_000_000 }
}

/// Converts a timestamp to milliseconds. Returns `None` if it is before 1970 or its nanoseconds are out of range.
#[must_use]
pub fn millis(timestamp: &Timestamp) -> Option<Millis> {
    let seconds = u64::try_from(timestamp.seconds).ok()?;
    let nanos = u64::try_from(timestamp.nanos).ok().filter(|nanos| *nanos < 1_000_000_000)?;
    Some(Millis(seconds.checked_mul(1_000)? + nanos / 1_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_round_trip() {
        for time in [0, 1, 999, 1_000, 1_795_426_200_999] {
            assert_eq!(millis(&timestamp(Millis(time))), Some(Millis(time)));
        }
        for (seconds, nanos) in [(-1, 0), (0, -1), (0, 1_000_000_000), (i64::MAX, 0)] {
            assert_eq!(millis(&Timestamp { seconds, nanos }), None, "{seconds} {nanos}");
        }
    }
}
