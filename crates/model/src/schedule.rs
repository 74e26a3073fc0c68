//! Computes the due times of `rate(…)` and `cron(…)` schedules, in UTC.
//!
//! In: an expression, a time, and the start time of a rate.
//! Out: the next or the most recent due time.
//! Never: returns a cron time that is not a whole minute. Only [`timetable`] uses time zones.
//!
//! Semantics: <https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-scheduled-rule-pattern.html>.

mod cron;
mod field;
pub mod timetable;

use crate::fault::Fault;
use crate::time::Millis;

use cron::Cron;

/// The actions of AWS's SDKs that a schedule's universal target can name.
pub const UNIVERSAL_ACTIONS: [&str; 5] =
    ["sqs:sendMessage", "sns:publish", "lambda:invoke", "sfn:startExecution", "eventbridge:putEvents"];

/// Precedes `Subject` and `MessageStructure` among the attributes of a message for a topic. Users cannot give such names.
pub const TOPIC_MEMBER_PREFIX: &str = "AWS.SNS.";

const MINUTE_MS: u64 = 60_000;

/// A parsed schedule expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Schedule {
    /// A fixed interval in milliseconds, counted from when the schedule was set or the rule was enabled.
    Rate(u64),
    /// A cron schedule.
    Cron(Box<Cron>),
}

impl Schedule {
    /// Parses `rate(VALUE UNIT)` or `cron(MINUTES HOURS DAY-OF-MONTH MONTH DAY-OF-WEEK
    /// YEAR)`. UNIT is `minute(s)`, `hour(s)` or `day(s)`.
    ///
    /// # Errors
    /// Fails if the expression is invalid.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let inner = |name: &str| text.strip_prefix(name)?.strip_prefix('(')?.strip_suffix(')');
        let read = match (inner("rate"), inner("cron")) {
            (Some(rate), _) => read_rate(rate).map(Self::Rate),
            (_, Some(fields)) => Cron::parse(fields).map(|cron| Self::Cron(Box::new(cron))),
            _ => Err("it must be `rate(…)` or `cron(…)`".to_owned()),
        };
        read.map_err(|why| {
            Fault::invalid(
                "ScheduleExpression",
                format!("Parameter ScheduleExpression is not valid. Reason: {why}"),
                text,
            )
        })
    }

    /// Returns the first due time later than `after`, if any. `anchor` is when the schedule was set or the rule was
    /// last enabled.
    #[must_use]
    pub fn next_after(&self, after: Millis, anchor: Millis) -> Option<Millis> {
        match self {
            Self::Rate(every_ms) => {
                let passed = after.since(anchor) / every_ms;
                Some(anchor.plus((passed + 1).saturating_mul(*every_ms)))
            }
            Self::Cron(cron) => cron.next_after(after),
        }
    }

    /// Returns the latest due time in `(after, now]`, if any. Used to catch up after a missed run.
    #[must_use]
    pub fn last_until(&self, now: Millis, after: Millis, anchor: Millis) -> Option<Millis> {
        let first = self.next_after(after, anchor).filter(|due| *due <= now)?;
        match self {
            Self::Rate(every_ms) => Some(anchor.plus(now.since(anchor) / every_ms * every_ms)),
            // Cron times are whole minutes, so binary search over minutes.
            Self::Cron(_) => {
                let (mut due, mut low, mut high) = (first, first.0 / MINUTE_MS, now.0 / MINUTE_MS);
                while low < high {
                    let middle = low + (high - low).div_ceil(2);
                    match self.next_after(Millis(middle * MINUTE_MS - 1), anchor).filter(|next| *next <= now) {
                        Some(next) => (due, low) = (next, next.0 / MINUTE_MS),
                        None => high = middle - 1,
                    }
                }
                Some(due)
            }
        }
    }

    /// Whether it has a wrapping range or `L-n`, which builds below feature level 1 cannot parse.
    #[must_use]
    pub fn uses_extended_syntax(&self) -> bool {
        matches!(self, Self::Cron(cron) if cron.uses_extended_syntax())
    }

    /// Whether a comma ends a field, which builds below feature level 2 cannot parse.
    #[must_use]
    pub fn has_trailing_commas(&self) -> bool {
        matches!(self, Self::Cron(cron) if cron.has_trailing_commas())
    }

    /// Returns `anchor` if this is a rate whose first run, at `anchor` itself, has not `fired` yet.
    ///
    /// That run is skipped once it is a minute late, so that an upgrade does not fire rules that were created long before.
    #[must_use]
    pub fn pending_first_run(&self, now: Millis, fired: Millis, anchor: Millis) -> Option<Millis> {
        (matches!(self, Self::Rate(_)) && fired < anchor && now.since(anchor) < MINUTE_MS).then_some(anchor)
    }

    /// Returns the runs that are still to come at `now`, in order.
    pub fn upcoming(&self, now: Millis, fired: Millis, anchor: Millis) -> impl Iterator<Item = Millis> {
        let first = self.pending_first_run(now, fired, anchor).or_else(|| self.next_after(now, anchor));
        std::iter::successors(first, move |run| self.next_after(*run, anchor))
    }
}

fn read_rate(text: &str) -> Result<u64, String> {
    let (value, unit) = text
        .trim()
        .split_once(char::is_whitespace)
        .ok_or("a rate needs a value and a unit, such as `rate(5 minutes)`")?;
    let digits = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit());
    let value: u32 =
        value.parse().ok().filter(|value| digits && *value > 0).ok_or("a rate's value must be a positive integer")?;
    let minutes = match (unit.trim(), value) {
        ("minute", 1) | ("minutes", 2..) => 1,
        ("hour", 1) | ("hours", 2..) => 60,
        ("day", 1) | ("days", 2..) => 1_440,
        ("minute" | "hour" | "day", _) => return Err("the unit must be plural for a value above 1".to_owned()),
        ("minutes" | "hours" | "days", _) => return Err("the unit must be singular for a value of 1".to_owned()),
        _ => return Err("a rate's unit must be minute, minutes, hour, hours, day or days".to_owned()),
    };
    Ok(u64::from(value) * minutes * MINUTE_MS)
}

#[cfg(test)]
mod tests;
