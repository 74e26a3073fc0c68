//! Decides when a backup is due, and when one is overdue.

use bascule_model::time::Millis;

use crate::limits::RETRY_MS;

/// Backups are due at `offset_ms` after midnight UTC of 1970-01-01, and after each interval from then on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timetable {
    /// Above zero.
    pub interval_ms: u64,
    /// The time of day.
    pub offset_ms: u64,
}

impl Timetable {
    /// Whether a backup should begin. `verified` is when the last good one began, and `failed` when a later one failed.
    /// A time in the future, from a wrong clock, holds nothing back for long.
    #[must_use]
    pub fn is_due(&self, verified: Option<Millis>, failed: Option<Millis>, now: Millis) -> bool {
        let period = |time: Millis| time.0.saturating_sub(self.offset_ms) / self.interval_ms;
        let is_current = |began: Millis| period(began) >= period(now) && began.since(now) < self.interval_ms;
        let is_waiting = |failed: Millis| failed.0.abs_diff(now.0) < RETRY_MS.min(self.interval_ms);
        !verified.is_some_and(is_current) && !failed.is_some_and(is_waiting)
    }

    /// Whether a whole interval has passed since the backup after the one from `since` was due at the latest.
    #[must_use]
    pub const fn is_overdue(&self, since: Millis, now: Millis) -> bool {
        now.since(since) > 2 * self.interval_ms
    }
}

/// Parses `HH:MM`.
#[must_use]
pub fn time_of_day_ms(text: &str) -> Option<u64> {
    let (hours, minutes) = text.split_once(':').filter(|(_, minutes)| minutes.len() == 2)?;
    let (hours, minutes) = (hours.parse::<u64>().ok()?, minutes.parse::<u64>().ok()?);
    (hours < 24 && minutes < 60).then(|| (hours * 60 + minutes) * 60_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_once_in_each_period_and_soon_after_a_failure() {
        let at = |minutes: u64| Millis(minutes * 60_000);
        let daily = Timetable { interval_ms: at(1_440).0, offset_ms: at(180).0 };
        let due = 10 * 1_440 + 180;
        for (verified, failed, now, expected) in [
            (None, None, due - 1, true),
            (Some(due - 1_400), None, due - 1, false),
            (Some(due - 1), None, due, true),
            (Some(due), None, due + 1_439, false),
            (Some(due), None, due - 1, false),
            (Some(due + 9_999), None, due, true),
            (Some(due - 1), Some(due), due + 4, false),
            (Some(due - 1), Some(due), due + 5, true),
            (None, Some(due + 9_999), due, true),
        ] {
            assert_eq!(
                daily.is_due(verified.map(at), failed.map(at), at(now)),
                expected,
                "{verified:?} {failed:?} {now}"
            );
        }
        assert_eq!([2_880, 2_881].map(|later| daily.is_overdue(at(due), at(due + later))), [false, true]);
    }
}
