//! Wire format of what an entry carries only for the history of events. No row holds any of it.
//!
//! An append carries the origin of its events, and a checkpoint carries the leader's attempts, which would otherwise be
//! lost with the leader. An entry that holds an origin or an error text is encrypted as a whole, because these name
//! callers and quote targets.

use prost::{Enumeration, Message};

/// How an event came to its bus.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Origin {
    /// The kind of origin.
    #[prost(enumeration = "OriginKind", tag = "1")]
    pub kind: i32,
    /// The ARN of the caller, of the rule that scheduled or forwarded the event, or of the alarm. For a replay, its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The caller's account; zero also if there is no caller.
    #[prost(uint64, tag = "3")]
    pub account: u64,
    /// The id of the call, as in its audit record.
    #[prost(string, tag = "4")]
    pub request_id: String,
}

impl Origin {
    /// An origin that is not a call.
    #[must_use]
    pub fn of(kind: OriginKind, name: String) -> Self {
        Self { kind: kind.into(), name, ..Self::default() }
    }
}

/// The kinds of [`Origin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum OriginKind {
    /// The entry was written before the cluster recorded origins.
    Unspecified = 0,
    /// A call of PutEvents.
    Put = 1,
    /// A scheduled rule.
    Schedule = 2,
    /// A rule of another bus in this region.
    Bus = 3,
    /// A forwarder in another region.
    Region = 4,
    /// The audit log.
    Audit = 5,
    /// An alarm that changed its state.
    Alarm = 6,
    /// A replay.
    Replay = 7,
    /// A dead letter or an event that was sent again.
    Redrive = 8,
    /// A call of PutPartnerEvents.
    Partner = 9,
    /// A request to a webhook source.
    Webhook = 10,
    /// A detector of security findings.
    Finding = 11,
    /// The redrive of a quarantined event.
    Release = 12,
    /// A pipe.
    Pipe = 13,
}

/// The attempts that a leader has made since its previous checkpoint. Applying them changes no row.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attempts {
    /// The attempts, in the order in which they ended.
    #[prost(message, repeated, tag = "1")]
    pub attempts: Vec<Attempt>,
}

/// One attempt to deliver an event to a target.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attempt {
    /// The event's sequence.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The target's uid.
    #[prost(uint64, tag = "2")]
    pub target: u64,
    /// Starts at 1. An attempt that does not count has the number of the next one that does.
    #[prost(uint32, tag = "3")]
    pub number: u32,
    /// When it began, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub started_ms: u64,
    /// How long it took.
    #[prost(uint32, tag = "5")]
    pub took_ms: u32,
    /// How it ended.
    #[prost(enumeration = "AttemptResult", tag = "6")]
    pub result: i32,
    /// The status of a webhook's response; zero without one.
    #[prost(uint32, tag = "7")]
    pub http_status: u32,
    /// The error code that a dead letter would have, or empty.
    #[prost(string, tag = "8")]
    pub code: String,
    /// Why it failed. It is the stored form of a `routing::event_text::EventText`.
    #[prost(string, tag = "9")]
    pub message: String,
    /// When the next attempt was planned; zero if none was, or if it waits for its whole lane.
    #[prost(uint64, tag = "10")]
    pub next_ms: u64,
}

/// How an [`Attempt`] ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum AttemptResult {
    /// Never written.
    Unspecified = 0,
    /// The target accepted the event.
    Delivered = 1,
    /// It failed, and may be repeated if the retry policy allows.
    Failed = 2,
    /// It failed permanently.
    Refused = 3,
    /// A forwarder's region took no events. This and the following results do not count as attempts.
    Unreachable = 4,
    /// A policy denied the delivery.
    Denied = 5,
    /// The event's key could not be used.
    KeyUnavailable = 6,
    /// The event's key was destroyed, or its frame failed authentication.
    Undecryptable = 7,
    /// A temporary problem on the node prevented it.
    Postponed = 8,
}
