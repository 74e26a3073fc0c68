//! Commands and progress of a replay in one shard group. All need feature level 1.

use prost::Message;

use super::Event;

/// Starts, slows down or stops a replay in a group. The reply is its progress.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ControlReplay {
    /// The replay's uid.
    #[prost(uint64, tag = "1")]
    pub replay: u64,
    /// The version of the replay that the sender saw. A command with an older version changes nothing.
    #[prost(uint64, tag = "2")]
    pub control_index: u64,
    /// The group's share of the rate limit. Zero stops the replay.
    #[prost(uint64, tag = "3")]
    pub millievents_per_second: u64,
}

/// Appends replayed events and records the new position, or does neither.
#[derive(Clone, PartialEq, Message)]
pub struct AdvanceReplay {
    /// The replay's uid.
    #[prost(uint64, tag = "1")]
    pub replay: u64,
    /// The progress after these events. Its step must follow the stored one.
    #[prost(message, required, tag = "2")]
    pub progress: ReplayProgress,
    /// The events, in order.
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<ReplayedEvent>,
}

/// An event that a replay appends.
#[derive(Clone, PartialEq, Message)]
pub struct ReplayedEvent {
    /// The event, with its new ID and match stamp.
    #[prost(message, required, tag = "1")]
    pub event: Event,
    /// The uids of the matched rules' targets that must not get the event, ascending.
    #[prost(uint64, repeated, tag = "2")]
    pub skip: Vec<u64>,
    /// The dead letter that the event replaces.
    #[prost(message, optional, tag = "3")]
    pub dead_letter: Option<ReplayPosition>,
}

/// A position in an archive or dead-letter table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct ReplayPosition {
    /// The minute in an archive, or a dead letter's sequence number.
    #[prost(uint64, tag = "1")]
    pub major: u64,
    /// The index within the minute, or the uid of a dead letter's target.
    #[prost(uint64, tag = "2")]
    pub minor: u64,
}

/// How far a replay has come in one group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReplayProgress {
    /// The number of steps applied. The first step sets `end` and the total.
    #[prost(uint64, tag = "1")]
    pub step: u64,
    /// The first position that has not been examined.
    #[prost(message, required, tag = "2")]
    pub next: ReplayPosition,
    /// The first position that is not part of the replay.
    #[prost(message, required, tag = "3")]
    pub end: ReplayPosition,
    /// The counts so far.
    #[prost(message, required, tag = "4")]
    pub counts: ReplayCounts,
    /// Why the replay is not advancing; empty if it is.
    #[prost(string, tag = "5")]
    pub waiting_for: String,
}

impl ReplayProgress {
    /// Whether the group has examined all its events.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.step > 0 && self.next >= self.end
    }
}

/// What a replay has done, in one group or in all.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReplayCounts {
    /// Events to examine.
    #[prost(uint64, tag = "1")]
    pub total: u64,
    /// Events examined.
    #[prost(uint64, tag = "2")]
    pub examined: u64,
    /// Events sent to at least one target.
    #[prost(uint64, tag = "3")]
    pub replayed: u64,
    /// Deliveries created.
    #[prost(uint64, tag = "4")]
    pub deliveries: u64,
    /// Selected events that could not be replayed.
    #[prost(uint64, tag = "5")]
    pub skipped: u64,
    /// The latest event time that was selected.
    #[prost(uint64, tag = "6")]
    pub latest_ms: u64,
    /// In a dry run, the events per rule, sorted by name.
    #[prost(message, repeated, tag = "7")]
    pub rules: Vec<RuleCount>,
}

/// The number of events that one rule would get.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RuleCount {
    /// The rule's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The number of events.
    #[prost(uint64, tag = "2")]
    pub events: u64,
}

/// Row of `Replays`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct GroupReplay {
    /// The newest instruction.
    #[prost(message, required, tag = "1")]
    pub control: ControlReplay,
    /// The progress.
    #[prost(message, required, tag = "2")]
    pub progress: ReplayProgress,
}
