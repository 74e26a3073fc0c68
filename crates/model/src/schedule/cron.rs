//! Cron expressions with EventBridge's six fields: minutes, hours, day of month, month, day of week, year.

use jiff::civil::{Date, Weekday};
use jiff::tz::Offset;

use super::field::{CronField, CronValues};
use crate::time::Millis;

const MINUTES: CronField = CronField { name: "minutes", least: 0, most: 59, names: &[] };
const HOURS: CronField = CronField { name: "hours", least: 0, most: 23, names: &[] };
const DAYS: CronField = CronField { name: "day-of-month", least: 1, most: 31, names: &[] };
const MONTHS: CronField = CronField {
    name: "month",
    least: 1,
    most: 12,
    names: &["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"],
};
const WEEKDAYS: CronField =
    CronField { name: "day-of-week", least: 1, most: 7, names: &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"] };
const YEARS: CronField = CronField { name: "year", least: 1970, most: 2199, names: &[] };

/// A parsed cron expression, in UTC with one-minute resolution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cron {
    minutes: CronValues,
    hours: CronValues,
    days: Days,
    months: CronValues,
    years: CronValues,
    has_trailing_commas: bool,
}

/// The matching days, from whichever of day-of-month and day-of-week is not `?`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Days {
    /// Days of the month.
    OfMonth(CronValues),
    /// `L`: the last day of the month.
    Last,
    /// `L-2`: two days before the last day.
    BeforeLast(i8),
    /// `LW`: the last weekday (Monday to Friday) of the month.
    LastWorking,
    /// `3W`: the weekday nearest to the 3rd, within the same month.
    NearestWorking(i8),
    /// Days of the week, Sunday first.
    OfWeek(CronValues),
    /// `6L`: the last Friday.
    LastOfWeek(u16),
    /// `6#3`: the third Friday.
    NthOfWeek(u16, i8),
}

impl Cron {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // Stacks for AWS have expressions such as `cron(15, 3, *, *, ?, *)`.
        let fields: Vec<&str> = text.split_whitespace().map(|it| it.strip_suffix(',').unwrap_or(it)).collect();
        let [minutes, hours, day, month, weekday, year] = fields.as_slice() else {
            return Err(format!("a cron expression needs six fields, but this one has {}", fields.len()));
        };
        let days = match (*day, *weekday) {
            ("?", "?") => return Err("day-of-month and day-of-week cannot both be `?`".to_owned()),
            (day, "?") => of_month(day)?,
            ("?", weekday) => of_week(weekday)?,
            _ => return Err("one of day-of-month and day-of-week must be `?`".to_owned()),
        };
        Ok(Self {
            minutes: MINUTES.set(minutes)?,
            hours: HOURS.set(hours)?,
            days,
            months: MONTHS.set(month)?,
            years: YEARS.set(year)?,
            has_trailing_commas: text.split_whitespace().any(|field| field.ends_with(',')),
        })
    }

    pub(super) fn next_after(&self, after: Millis) -> Option<Millis> {
        let start = i64::try_from(after.0 / 60_000).ok()?.checked_add(1)?;
        let start = Offset::UTC.to_datetime(jiff::Timestamp::from_second(start.checked_mul(60)?).ok()?);
        let year_of = |date: Date| u16::try_from(date.year()).ok();
        let (mut year, mut month, mut day) = (year_of(start.date())?, start.month(), start.day());
        let (hour, minute) = (clock(start.hour())?, clock(start.minute())?);
        // Search the rest of the first day, then whole days.
        if self.is_due_on(start.date()) {
            let (hours, minutes) = (&self.hours, &self.minutes);
            let later = |from| Some((hours.first_from(from)?, minutes.first_from(0)?));
            let now = if hours.has(hour) { minutes.first_from(minute).map(|minute| (hour, minute)) } else { None };
            if let Some((hour, minute)) = now.or_else(|| later(hour + 1)) {
                return at(start.date(), hour, minute);
            }
        }
        day += 1;
        let first = (self.hours.first_from(0)?, self.minutes.first_from(0)?);
        loop {
            let next_year = self.years.first_from(year)?;
            if next_year > year {
                (year, month, day) = (next_year, 1, 1);
            }
            let wanted = u16::try_from(month).ok().and_then(|month| self.months.first_from(month));
            let Some(next_month) = wanted.and_then(|month| i8::try_from(month).ok()) else {
                (year, month, day) = (year + 1, 1, 1);
                continue;
            };
            if next_month > month {
                (month, day) = (next_month, 1);
            }
            let start = Date::new(i16::try_from(year).ok()?, month, 1).ok()?;
            let due = (day..=start.days_in_month()).filter_map(|day| Date::new(start.year(), month, day).ok());
            if let Some(date) = due.into_iter().find(|date| self.is_due_on(*date)) {
                return at(date, first.0, first.1);
            }
            (month, day) = (month + 1, 1);
        }
    }

    pub(super) const fn uses_extended_syntax(&self) -> bool {
        let days = match &self.days {
            Days::OfMonth(days) | Days::OfWeek(days) => days.wraps,
            Days::BeforeLast(_) => true,
            _ => false,
        };
        days || self.minutes.wraps || self.hours.wraps || self.months.wraps
    }

    pub(super) const fn has_trailing_commas(&self) -> bool {
        self.has_trailing_commas
    }

    fn is_due_on(&self, date: Date) -> bool {
        let is = |value: i16, set: &CronValues| u16::try_from(value).is_ok_and(|value| set.has(value));
        is(date.year(), &self.years) && is(i16::from(date.month()), &self.months) && self.days.have(date)
    }
}

impl Days {
    fn have(&self, date: Date) -> bool {
        let (day, last) = (date.day(), date.days_in_month());
        let weekday = u16::from(date.weekday().to_sunday_one_offset().unsigned_abs());
        match self {
            Self::OfMonth(days) => days.has(u16::from(day.unsigned_abs())),
            Self::Last => day == last,
            Self::BeforeLast(days) => day == last - days,
            Self::LastWorking => is_nearest_working(date, last),
            Self::NearestWorking(to) => *to <= last && is_nearest_working(date, *to),
            Self::OfWeek(days) => days.has(weekday),
            Self::LastOfWeek(of) => weekday == *of && day > last - 7,
            Self::NthOfWeek(of, nth) => weekday == *of && (day - 1) / 7 + 1 == *nth,
        }
    }
}

/// Whether `date` is the weekday nearest to day `to`, within the same month.
fn is_nearest_working(date: Date, to: i8) -> bool {
    let Ok(asked) = Date::new(date.year(), date.month(), to) else {
        return false;
    };
    let last = date.days_in_month();
    let nearest = match asked.weekday() {
        Weekday::Saturday if to == 1 => 3,
        Weekday::Saturday => to - 1,
        Weekday::Sunday if to == last => to - 2,
        Weekday::Sunday => to + 1,
        _ => to,
    };
    date.day() == nearest
}

fn of_month(text: &str) -> Result<Days, String> {
    if let Some(days) = text.strip_prefix("L-") {
        let days = DAYS.value(days).ok().filter(|days| *days < DAYS.most);
        return days
            .map(|days| Days::BeforeLast(small(days)))
            .ok_or_else(|| format!("`{text}` must be `L-1` to `L-30`"));
    }
    match text {
        "L" => Ok(Days::Last),
        "LW" => Ok(Days::LastWorking),
        _ => match text.strip_suffix('W') {
            Some(day) => DAYS.value(day).map(|day| Days::NearestWorking(small(day))),
            None => DAYS.set(text).map(Days::OfMonth),
        },
    }
}

fn of_week(text: &str) -> Result<Days, String> {
    if text == "L" {
        return WEEKDAYS.set("7").map(Days::OfWeek);
    }
    if let Some((day, nth)) = text.split_once('#') {
        let nth = match nth {
            "1" | "2" | "3" | "4" | "5" => small(u16::from(nth.as_bytes()[0] - b'0')),
            other => return Err(format!("`#{other}` is invalid: the week must be 1 to 5")),
        };
        return WEEKDAYS.value(day).map(|day| Days::NthOfWeek(day, nth));
    }
    match text.strip_suffix('L') {
        Some(day) => WEEKDAYS.value(day).map(Days::LastOfWeek),
        None => WEEKDAYS.set(text).map(Days::OfWeek),
    }
}

fn small(value: u16) -> i8 {
    i8::try_from(value).unwrap_or(i8::MAX)
}

fn clock(value: i8) -> Option<u16> {
    u16::try_from(value).ok()
}

fn at(date: Date, hour: u16, minute: u16) -> Option<Millis> {
    let time = date.at(i8::try_from(hour).ok()?, i8::try_from(minute).ok()?, 0, 0);
    let stamp = Offset::UTC.to_timestamp(time).ok()?;
    u64::try_from(stamp.as_millisecond()).ok().map(Millis)
}
