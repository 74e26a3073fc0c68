//! The stored form of schedules and their groups. Both are written with `PutResource` and `DeleteResource`.

use prost::Message;

use bascule_model::schedule::timetable::Timing;
use bascule_model::time::Millis;

use super::Target;

/// The kind of groups. A group's spec is its API create request.
pub const GROUP_KIND: &str = "schedule-group";

/// The kind of schedules. A schedule's stored name is `GROUP/NAME`, and its first reference is its group.
///
/// Its rows are in a table of their own, and views keep them apart, because an account can have a million.
pub const SCHEDULE_KIND: &str = "schedule";

/// The group that every account has. Its row is written when it is first needed.
pub const DEFAULT_GROUP: &str = "default";

/// The `unique_key` of a group whose schedules are being deleted. They must not run.
pub const GROUP_DELETING: &str = "deleting";

/// The definition of a schedule. The proposer has validated it.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct ScheduleSpec {
    /// `at(…)`, `rate(…)` or `cron(…)`.
    #[prost(string, tag = "1")]
    pub expression: String,
    /// An IANA time zone, or empty for UTC.
    #[prost(string, tag = "2")]
    pub time_zone: String,
    /// The start date.
    #[prost(uint64, optional, tag = "3")]
    pub start_ms: Option<u64>,
    /// The end date.
    #[prost(uint64, optional, tag = "4")]
    pub end_ms: Option<u64>,
    /// The due time of a one-time schedule, so that readers need no time zone.
    #[prost(uint64, optional, tag = "5")]
    pub at_ms: Option<u64>,
    /// When the schedule got its times or was last enabled. Apply sets it, and other updates keep it.
    #[prost(uint64, tag = "6")]
    pub since_ms: u64,
    /// The length of the flexible window, or zero.
    #[prost(uint32, tag = "7")]
    pub window_minutes: u32,
    /// Whether it does not run.
    #[prost(bool, tag = "8")]
    pub is_disabled: bool,
    /// Whether it is deleted after its last run.
    #[prost(bool, tag = "9")]
    pub deletes_itself: bool,
    /// Its description.
    #[prost(string, tag = "10")]
    pub description: String,
    /// The settings that schedules can share: where runs go, the role, retries and dead letters. It has no input.
    #[prost(message, optional, tag = "11")]
    pub target: Option<Target>,
    /// What the target gets, before placeholders are replaced. Empty means the standard event.
    #[prost(string, tag = "12")]
    pub input: String,
    /// The source of the event for a bus.
    #[prost(string, tag = "13")]
    pub source: String,
    /// The detail type of the event for a bus.
    #[prost(string, tag = "14")]
    pub detail_type: String,
    /// The message group of a queue or topic, or the partition key of a stream. It is text, never a path.
    #[prost(string, tag = "15")]
    pub key: String,
    /// The ARN of a universal target as it was given. The fields above then hold what it and its input mean.
    #[prost(string, tag = "16")]
    pub universal_arn: String,
    /// The input of a universal target as it was given.
    #[prost(string, tag = "17")]
    pub universal_input: String,
    /// The attributes of the message that a universal target sends.
    #[prost(message, repeated, tag = "18")]
    pub attributes: Vec<crate::codec::payload::MessageAttribute>,
    /// Its lane and its next run. Only apply sets it.
    #[prost(message, optional, tag = "30")]
    pub progress: Option<super::schedule_runs::Progress>,
}

impl ScheduleSpec {
    /// Returns what its due times depend on.
    #[must_use]
    pub fn timing(&self) -> Timing<'_> {
        Timing {
            expression: &self.expression,
            time_zone: &self.time_zone,
            start: self.start_ms.map(Millis),
            end: self.end_ms.map(Millis),
            since: Millis(self.since_ms),
        }
    }
}

/// The input is a payload.
impl std::fmt::Debug for ScheduleSpec {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ScheduleSpec").field("expression", &self.expression).finish_non_exhaustive()
    }
}
