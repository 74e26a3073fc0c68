//! Describes events that an archive counts, but that a replica does not store.

use std::fmt;

use bascule_model::time::Millis;

use crate::shard::archive_read::{Position, Window};

/// A range of times that includes both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeSpan {
    /// The start.
    pub first: Millis,
    /// The end.
    pub last: Millis,
}

impl TimeSpan {
    /// Builds a span from milliseconds since the Unix epoch.
    #[must_use]
    pub const fn from_ms(first_ms: u64, last_ms: u64) -> Self {
        Self { first: Millis(first_ms), last: Millis(last_ms) }
    }

    /// Whether any of its times is in `window`.
    #[must_use]
    pub fn overlaps(self, window: Window) -> bool {
        self.last >= window.from && self.first < window.to
    }

    fn merge(self, other: Self) -> Self {
        Self { first: self.first.min(other.first), last: self.last.max(other.last) }
    }
}

/// Missing events. Their number is exact. Their times are lost with them, so the spans are bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// The position of the first one.
    pub position: Position,
    /// How many are missing.
    pub events: u64,
    /// When the group accepted them.
    pub accepted: TimeSpan,
    /// Their `time` fields.
    pub times: TimeSpan,
}

impl Gap {
    /// Returns one gap that covers both.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            position: self.position.min(other.position),
            events: self.events.saturating_add(other.events),
            accepted: self.accepted.merge(other.accepted),
            times: self.times.merge(other.times),
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.events == 1 { "event" } else { "events" };
        let (first, last) = (self.times.first.rfc3339_seconds(), self.times.last.rfc3339_seconds());
        write!(out, "{} {noun} with a time from {first} to {last}", self.events)
    }
}
