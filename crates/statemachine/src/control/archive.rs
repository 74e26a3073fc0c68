//! What the control state and the view need to know about archives, which are otherwise generic resources.

use prost::Message;

/// The kind of archives, as in their ARN.
pub const KIND: &str = "archive";

/// The kind by which a generic resource refers to a bus.
pub const BUS_KIND: &str = "event-bus";

/// The fields of the API's `CreateArchiveRequest` that decide which events are kept and for how long.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ArchiveSpec {
    /// The event pattern, or empty for all events.
    #[prost(string, tag = "4")]
    pub event_pattern: String,
    /// The retention period. Zero means forever.
    #[prost(uint32, tag = "5")]
    pub retention_days: u32,
}

/// The fields of the same request that limit an archive's size. Since feature level 3.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SizeLimit {
    /// The limit. Zero means none.
    #[prost(uint64, tag = "9")]
    pub max_bytes: u64,
    /// Whether a full archive deletes its oldest events, instead of refusing new ones.
    #[prost(bool, tag = "10")]
    pub drop_oldest: bool,
}

impl SizeLimit {
    /// Reads these fields from a stored spec, ignoring all others.
    #[must_use]
    pub fn read(spec: &[u8]) -> Option<Self> {
        Self::decode(spec).ok()
    }
}

impl ArchiveSpec {
    /// Reads these fields from a stored spec, ignoring all others.
    #[must_use]
    pub fn read(spec: &[u8]) -> Option<Self> {
        Self::decode(spec).ok()
    }
}
