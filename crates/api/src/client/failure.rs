//! What a handler says about a message that it could not process, and when that message comes again.

use std::any::type_name;
use std::fmt::Display;
use std::time::Duration;

use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;

use crate::limits::{BACKOFF_INITIAL_DEFAULT_S, BACKOFF_MAX_DEFAULT_S, FAILURE_TEXT_MAX_CHARS};
use crate::v1::FailMessageRequest;

/// Why a handler failed, and what happens to its message next. `?` turns any error that can be displayed into an
/// ordinary failure, which is why this type does not implement `Display` itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    reason: String,
    next: Next,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Retry,
    RetryAfter(Duration),
    GiveUp,
}

impl Failure {
    /// An ordinary failure. The message comes again after the [`Backoff`], or else when its visibility timeout ends.
    pub fn new(reason: impl Display) -> Self {
        Self::of(&reason, Next::Retry)
    }

    /// The message comes again after `delay`, which is rounded up to seconds, and is at most 12 hours.
    pub fn retry_after(delay: Duration, reason: impl Display) -> Self {
        Self::of(&reason, Next::RetryAfter(delay))
    }

    /// The message moves to the queue's dead-letter queue now. If there is none, it is retried.
    pub fn give_up(reason: impl Display) -> Self {
        Self::of(&reason, Next::GiveUp)
    }

    /// The text that the message keeps, at most 1,024 characters.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }

    fn of(reason: &dyn Display, next: Next) -> Self {
        // With `#`, errors such as anyhow's include their causes.
        Self { reason: format!("{reason:#}").chars().take(FAILURE_TEXT_MAX_CHARS).collect(), next }
    }

    /// Gives an ordinary failure this delay.
    pub(super) fn or_after(self, delay: Option<Duration>) -> Self {
        match (self.next, delay) {
            (Next::Retry, Some(delay)) => Self { next: Next::RetryAfter(delay), ..self },
            _ => self,
        }
    }

    pub(super) fn into_request(self, queue_name: &str, receipt_handle: &str) -> FailMessageRequest {
        FailMessageRequest {
            queue_name: queue_name.to_owned(),
            receipt_handle: receipt_handle.to_owned(),
            error: self.reason,
            retry_delay_seconds: match self.next {
                Next::RetryAfter(delay) => Some(whole_seconds(delay).min(VISIBILITY_LIMIT_SECONDS)),
                Next::Retry | Next::GiveUp => None,
            },
            give_up: self.next == Next::GiveUp,
            ..FailMessageRequest::default()
        }
    }
}

impl<E: Display> From<E> for Failure {
    fn from(error: E) -> Self {
        let name = type_name::<E>();
        // The type of a string or of a boxed error says nothing.
        let is_opaque = ["&", "alloc::", "anyhow::", "eyre::"].iter().any(|start| name.starts_with(start));
        if is_opaque { Self::new(error) } else { Self::new(format_args!("{name}: {error:#}")) }
    }
}

/// Exponential backoff with jitter. After an ordinary failure, the delay is random between half of and the whole of
/// `min(max, initial * 2^(receive_count - 1))`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The longest delay after the first receive. The default is a second.
    pub initial: Duration,
    /// The longest delay after any receive. The default is 15 minutes.
    pub max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self {
            initial: Duration::from_secs(BACKOFF_INITIAL_DEFAULT_S),
            max: Duration::from_secs(BACKOFF_MAX_DEFAULT_S),
        }
    }
}

impl Backoff {
    pub(super) fn delay(self, receive_count: u32, random: u64) -> Duration {
        let factor = 2_u128.saturating_pow(receive_count.saturating_sub(1));
        let whole_ms = self.initial.as_millis().saturating_mul(factor).min(self.max.as_millis());
        let whole_ms = u64::try_from(whole_ms).unwrap_or(u64::MAX);
        Duration::from_millis(whole_ms - random % (whole_ms / 2 + 1))
    }
}

pub(super) fn whole_seconds(time: Duration) -> u32 {
    u32::try_from(time.as_nanos().div_ceil(1_000_000_000)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn times_are_rounded_up_and_never_wrap() {
        for (time_ms, seconds) in [(0, 0), (1, 1), (1_000, 1), (1_001, 2), (u64::MAX, u32::MAX)] {
            assert_eq!(whole_seconds(ms(time_ms)), seconds, "{time_ms}");
        }
    }

    #[test]
    fn backoff_doubles_up_to_its_maximum_and_jitter_takes_at_most_half() {
        let rows = [
            (0, 0, 1_000),
            (1, 0, 1_000),
            (1, 500, 500),
            (1, 501, 1_000),
            (4, 0, 8_000),
            (4, 4_000, 4_000),
            (11, 0, 900_000),
            (u32::MAX, 450_000, 450_000),
        ];
        for (receive_count, random, delay_ms) in rows {
            assert_eq!(Backoff::default().delay(receive_count, random), ms(delay_ms), "{receive_count} {random}");
        }
        assert_eq!(Backoff { initial: Duration::ZERO, max: Duration::MAX }.delay(9, 7), Duration::ZERO);
        assert_eq!(Backoff { initial: Duration::MAX, max: Duration::MAX }.delay(u32::MAX, 0), ms(u64::MAX));
    }

    #[test]
    fn what_the_handler_says_wins_over_backoff() {
        let rows = [
            (Failure::new("a"), None, None, false),
            (Failure::new("a"), Some(ms(1_500)), Some(2), false),
            (Failure::retry_after(Duration::ZERO, "a"), Some(ms(9_000)), Some(0), false),
            (Failure::retry_after(Duration::MAX, "a"), None, Some(43_200), false),
            (Failure::give_up("a"), Some(ms(9_000)), None, true),
        ];
        for (nth, (failure, backoff, delay, gives_up)) in rows.into_iter().enumerate() {
            let request = failure.or_after(backoff).into_request("q", "h");
            assert_eq!((request.retry_delay_seconds, request.give_up), (delay, gives_up), "{nth}");
        }
    }

    #[test]
    fn a_reason_has_the_type_and_the_start_of_the_message() {
        let boxed: Box<dyn std::error::Error> = "boxed".into();
        assert_eq!(Failure::from(boxed).reason(), "boxed");
        assert_eq!(Failure::from("text").reason(), "text");
        assert_eq!(Failure::from("😀".repeat(2_000)).reason(), "😀".repeat(1_024));
        let typed = Failure::from("x".parse::<u8>().unwrap_err());
        assert!(typed.reason().ends_with("ParseIntError: invalid digit found in string"), "{typed:?}");
    }
}
