//! The row that holds a shard group's counters.

use prost::Message;

/// Row of `Meta`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct MetaRow {
    /// The sequence that the next event gets; the first is 1.
    #[prost(uint64, tag = "1")]
    pub next_sequence: u64,
    /// All deliveries of events below this sequence number are finished or stored as references.
    #[prost(uint64, tag = "2")]
    pub watermark: u64,
    /// Group time of the last entry.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
    /// The number of rows in `Lanes`, so that appends can skip the table when it is empty.
    #[prost(uint64, tag = "4")]
    pub lanes: u64,
    /// The number of rows in `Outcomes`, used to enforce its limit.
    #[prost(uint64, tag = "5")]
    pub outcomes: u64,
    /// The number of rows in `Tokens` that count for no account, used to enforce their limit.
    #[prost(uint64, tag = "6")]
    pub tokens: u64,
    /// The number of rows in `TransferLanes` and `TransferArrivals`, which is limited. Since feature level 2.
    #[prost(uint64, tag = "20")]
    pub transfer_rows: u64,
    /// The highest `run_floor` of a token. Since feature level 2.
    #[prost(uint64, tag = "31")]
    pub run_floor: u64,
    /// Set once the group tracks stored bytes. Since feature level 3.
    #[prost(message, optional, tag = "32")]
    pub usage: Option<super::UsageCursor>,
    /// If nonzero, no token expires earlier, so a scan need not step over deleted ones. Since feature level 3.
    #[prost(uint64, tag = "33")]
    pub tokens_from_ms: u64,
    /// The number of bodies so far, and so the next one's number. Since feature level 3.
    #[prost(uint64, tag = "34")]
    pub bodies: u64,
    /// No key of `PutAttempts` starts with a lower number. Since feature level 3.
    #[prost(uint64, tag = "35")]
    pub attempts_from: u64,
    /// No attempt is closed from this time on, so that puts need not look. Since feature level 3.
    #[prost(uint64, tag = "36")]
    pub closed_until_ms: u64,
    /// The number of rows in `LeavingSlots`, so that appends can skip the table when it is empty. Since feature level 4.
    #[prost(uint32, tag = "37")]
    pub leaving_slots: u32,
    /// No token of an event with a slot expires later. Since feature level 4.
    #[prost(uint64, tag = "38")]
    pub slot_tokens_until_ms: u64,
}
