//! Reads times as programs write them, with a fraction and a zone, and converts them for the Scheduler, which takes
//! neither in `at(…)`.

use bascule_cli_io::clock;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::time;
use bascule_model::schedule::timetable::local_time;
use bascule_model::time::Millis;

const SECOND_MS: u64 = 1_000;
/// The first try uses no offset, the second one near the time, and the third one on the right side of a change.
const OFFSET_TRIES_COUNT: usize = 3;
const UTC: &str = "UTC";

/// A time as it was written.
enum Written {
    /// With `Z` or an offset.
    Instant(Millis),
    /// Without a zone, counted as if it were in UTC.
    Local(Millis),
}

/// Rounds a fraction up to a whole second, so that nothing is due early.
fn read(text: &str) -> Option<Written> {
    let (whole, rest) = text.split_once('.').unwrap_or((text, "0"));
    let (fraction, zone) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    // Only seconds can have a fraction.
    if fraction.is_empty() || (whole != text && whole.matches(':').count() != 2) {
        return None;
    }
    let more_ms = if fraction.bytes().all(|digit| digit == b'0') { 0 } else { SECOND_MS };
    let time = |suffix: &str| Millis::parse(&format!("{whole}{zone}{suffix}")).ok().map(|it| it.plus(more_ms));
    time("").map(Written::Instant).or_else(|| time("Z").map(Written::Local))
}

fn without_zone(time: Millis) -> String {
    time.rfc3339_seconds().trim_end_matches('Z').to_owned()
}

/// What the clocks of `zone` show at `instant`, unless the Scheduler would read that as another instant.
fn in_zone(instant: Millis, zone: &str) -> Option<Millis> {
    let mut shown = instant;
    for _ in 0..OFFSET_TRIES_COUNT {
        let meant = local_time("", &without_zone(shown), zone).ok()?;
        if meant == instant {
            return Some(shown);
        }
        shown = Millis(shown.plus(instant.0).0.checked_sub(meant.0)?);
    }
    None
}

/// Returns an expression and a zone that the Scheduler takes, and that mean the same as the given ones.
///
/// The zone stays, except for an instant in the second pass of an hour that the zone repeats. That needs UTC.
///
/// # Errors
/// Fails if the expression is `at(…)` with an invalid time.
pub fn for_scheduler(expression: &str, zone: &str) -> Result<(String, String), Error> {
    let unchanged = || Ok((expression.to_owned(), zone.to_owned()));
    let parts = expression.trim().strip_suffix(')').and_then(|it| it.split_once('('));
    let Some((_, text)) = parts.filter(|(word, _)| word.trim_end().eq_ignore_ascii_case("at")) else {
        return unchanged();
    };
    let text = text.trim();
    let at = |time: Millis, zone: &str| Ok((format!("at({})", without_zone(time)), zone.to_owned()));
    // The cluster judges what has neither a fraction nor a zone.
    let is_plain = text.bytes().all(|it| it.is_ascii_digit() || b"-:T".contains(&it)) && text.matches('-').count() < 3;
    match read(text) {
        _ if is_plain => unchanged(),
        Some(Written::Local(time)) => at(time, zone),
        Some(Written::Instant(instant)) => {
            // A misspelt zone must not pass as a reason to use UTC.
            local_time("", "2000-01-01", zone)
                .map_err(|fault| Error::Argument { flag: "--time-zone", problem: fault.to_string() })?;
            in_zone(instant, zone).map_or_else(|| at(instant, UTC), |time| at(time, zone))
        }
        None => {
            let problem = format!(
                "`{text:.64}` is not a time in 1970 or later, such as 2027-01-31T09:00:00, 2027-01-31T09:00:00.000Z or \
                 2027-01-31T10:00:00+01:00"
            );
            Err(Error::Argument { flag: "--expression", problem })
        }
    }
}

/// Reads a time with an offset, or else one in the schedule's zone. The API takes the time zero as none.
///
/// # Errors
/// Fails if the time or the zone is invalid.
pub fn time_or_none(flag: &'static str, text: &str, zone: &str) -> Result<Millis, Error> {
    if text.is_empty() {
        return Ok(Millis(0));
    }
    if text == time::NOW {
        return Ok(clock::now());
    }
    let local = match read(text) {
        Some(Written::Instant(instant)) => return Ok(Millis::parse(text).unwrap_or(instant)),
        Some(Written::Local(time)) => without_zone(time),
        None => text.to_owned(),
    };
    local_time(flag, &local, zone).map_err(|fault| {
        let problem = match local_time(flag, &local, "") {
            Ok(_) => fault.to_string(),
            Err(_) => "expected a date such as 2027-11-23, or a time such as 2027-11-23T09:30 or 2027-11-23T09:30:00Z"
                .to_owned(),
        };
        Error::Argument { flag, problem }
    })
}

#[cfg(test)]
mod tests {
    use bascule_model::schedule::timetable::{Timetable, Timing};

    use super::*;

    const BERLIN: &str = "Europe/Berlin";

    #[test]
    fn a_time_with_a_zone_or_a_fraction_becomes_a_whole_second_in_the_zone_of_the_schedule() {
        for (given, zone, time, new_zone) in [
            ("2027-01-31T09:00:00.000Z", "", "2027-01-31T09:00:00", ""),
            ("2027-01-31T09:00:00.123Z", "", "2027-01-31T09:00:01", ""),
            ("2027-01-31T09:00:00.000001+00:00", "", "2027-01-31T09:00:01", ""),
            ("2027-01-31T09:00:00-05:00", "", "2027-01-31T14:00:00", ""),
            ("2027-01-31T09:00+0530", "UTC", "2027-01-31T03:30:00", "UTC"),
            ("2027-12-31T23:59:59.999999", BERLIN, "2028-01-01T00:00:00", BERLIN),
            ("2027-01-31 09:00:00", BERLIN, "2027-01-31T09:00:00", BERLIN),
            ("2027-07-01T09:00:00Z", BERLIN, "2027-07-01T11:00:00", BERLIN),
            ("2027-10-31T00:30:00Z", BERLIN, "2027-10-31T02:30:00", BERLIN),
            ("2027-10-31T01:30:00Z", BERLIN, "2027-10-31T01:30:00", "UTC"),
        ] {
            let expected = (format!("at({time})"), new_zone.to_owned());
            assert_eq!(for_scheduler(&format!(" AT ( {given} )"), zone).unwrap(), expected, "{given}");
        }
    }

    #[test]
    fn every_instant_around_a_change_of_the_clocks_stays_the_same() {
        let york = "America/New_York";
        for (zone, day) in [(BERLIN, "03-27"), (BERLIN, "10-30"), (york, "03-13"), (york, "11-06")] {
            let start = Millis::parse(&format!("2027-{day}T12:00:00Z")).unwrap();
            for instant in (0..96).map(|step| start.plus(step * 900_000)) {
                let (expression, time_zone) = &for_scheduler(&format!("at({instant})"), zone).unwrap();
                let table = Timetable::parse(&Timing { expression, time_zone, ..Timing::default() }).unwrap();
                assert_eq!(table.only_time(), Some(instant), "{expression} {time_zone}");
            }
        }
    }

    #[test]
    fn other_expressions_are_left_to_the_cluster_and_bad_times_are_refused() {
        for text in ["at(2027-01-31T09:00)", "at(2027-02-30T09:00:00)", "rate(1.5 days)", "cron(0 9 * * ? *)", "at", ""]
        {
            assert_eq!(for_scheduler(text, "Mars").unwrap(), (text.to_owned(), "Mars".to_owned()));
        }
        for (time, zone, flag) in [
            ("2027-02-30T09:00:00Z", "", "--expression"),
            ("2027-01-31T09:00:00.Z", "", "--expression"),
            ("2027-01-31T09:00.5Z", "", "--expression"),
            ("1969-12-31T09:00:00Z", "", "--expression"),
            ("tomorrow", "", "--expression"),
            ("2027-01-31T09:00:00Z", "Mars", "--time-zone"),
        ] {
            let error = for_scheduler(&format!("at({time})"), zone).unwrap_err().to_string();
            assert!(error.starts_with(&format!("`{flag}`")), "{time}: {error}");
        }
    }

    #[test]
    fn a_start_or_end_may_have_a_fraction_with_or_without_a_zone() {
        for (text, expected) in [
            ("1970-01-02T00:00:00.250Z", Some(86_400_250)),
            ("1970-01-02T01:00:00.250000", Some(86_401_000)),
            ("1970-01-02T01:00", Some(86_400_000)),
            ("1970-01-02", Some(82_800_000)),
            ("", Some(0)),
            ("soon", None),
        ] {
            assert_eq!(time_or_none("--start", text, BERLIN).ok(), expected.map(Millis), "{text}");
        }
    }
}
