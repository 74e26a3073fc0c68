//! A replay as the control group stores it, in the settings of a generic resource.

use prost::{Enumeration, Message};

use crate::codec::shard::replay::ReplayCounts;
use crate::codec::starter::Starter;

/// The resource kind, as in a replay's ARN.
pub const KIND: &str = "replay";
/// The most unfinished replays per account, as in EventBridge.
pub const ACTIVE_LIMIT_REPLAYS: u32 = 10;

/// The state of a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum ReplayState {
    /// The events are being counted.
    Starting = 0,
    /// Events are being replayed.
    Running = 1,
    /// Some shard groups have not confirmed the pause.
    Pausing = 2,
    /// Nothing is replayed until the replay is resumed.
    Paused = 3,
    /// Some shard groups have not confirmed the cancellation.
    Cancelling = 4,
    /// Stopped permanently by a caller.
    Cancelled = 5,
    /// All events were examined. Deliveries may still be pending.
    Completed = 6,
    /// Stopped permanently, because something that the replay needs was deleted.
    Failed = 7,
}

impl ReplayState {
    /// Whether the state is final.
    #[must_use]
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Cancelled | Self::Completed | Self::Failed)
    }

    /// Whether events may be replayed.
    #[must_use]
    pub const fn is_running(self) -> bool {
        matches!(self, Self::Starting | Self::Running)
    }
}

/// A replay's definition and status.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReplayRecord {
    /// The owner's description.
    #[prost(string, tag = "1")]
    pub description: String,
    /// The ARN of the archive, or of the bus for dead letters.
    #[prost(string, tag = "2")]
    pub source_arn: String,
    /// The archive's uid; zero for dead letters.
    #[prost(uint64, tag = "3")]
    pub archive: u64,
    /// The bus's ARN.
    #[prost(string, tag = "4")]
    pub bus_arn: String,
    /// The bus's uid.
    #[prost(uint64, tag = "5")]
    pub bus: u64,
    /// The first event time.
    #[prost(uint64, tag = "6")]
    pub from_ms: u64,
    /// The first event time that is left out; `u64::MAX` for none.
    #[prost(uint64, tag = "7")]
    pub to_ms: u64,
    /// The ARNs of the chosen rules.
    #[prost(string, repeated, tag = "8")]
    pub rule_arns: Vec<String>,
    /// Their uids; empty for all rules.
    #[prost(uint64, repeated, tag = "9")]
    pub rules: Vec<u64>,
    /// The ID of the chosen target.
    #[prost(string, tag = "10")]
    pub target_id: String,
    /// Its uid; zero for all targets.
    #[prost(uint64, tag = "11")]
    pub target: u64,
    /// The IDs of the chosen events, in lower case; empty for all.
    #[prost(string, repeated, tag = "12")]
    pub event_ids: Vec<String>,
    /// The rate limit, for all groups together.
    #[prost(uint32, tag = "13")]
    pub rate_per_second: u32,
    /// Whether events are only counted.
    #[prost(bool, tag = "14")]
    pub dry_run: bool,
    /// The request ID of the last change by a caller.
    #[prost(string, tag = "15")]
    pub request_id: String,
    /// The state.
    #[prost(enumeration = "ReplayState", tag = "16")]
    pub state: i32,
    /// Explains the state.
    #[prost(string, tag = "17")]
    pub reason: String,
    /// The sums of all groups.
    #[prost(message, required, tag = "18")]
    pub counts: ReplayCounts,
    /// The estimated time to finish; zero if unknown.
    #[prost(uint64, tag = "19")]
    pub remaining_s: u64,
    /// When the state became final.
    #[prost(uint64, tag = "20")]
    pub ended_ms: u64,
    /// Who started it. `None` if that was below feature level 3.
    #[prost(message, optional, tag = "21")]
    pub starter: Option<Starter>,
    /// The first rules, by name, that were disabled or lost a target while it ran. Since feature level 4.
    #[prost(string, repeated, tag = "22")]
    pub interrupted_rules: Vec<String>,
}

impl ReplayRecord {
    /// Whether the replay sends events to this target of this rule.
    #[must_use]
    pub fn chooses(&self, rule: u64, target: u64) -> bool {
        (self.rules.is_empty() || self.rules.contains(&rule)) && (self.target == 0 || self.target == target)
    }
}
