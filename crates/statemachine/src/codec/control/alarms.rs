//! Wire format of what the control leader stores about alarms, in hidden generic resources.
//!
//! The state is apart from the settings, so that neither a change of settings nor an evaluation can undo the other.

use bytes::Bytes;
use prost::{Enumeration, Message};

/// The kind of an alarm.
pub const KIND: &str = "alarm";
/// The kind of an alarm's [`AlarmRecord`], which has the alarm's account and name.
pub const RECORD_KIND: &str = "alarm-record";
/// The kind and the name of the cluster's only [`AlarmRound`], which is in the management account.
pub const ROUND_KIND: &str = "alarm-round";

/// The states of an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum AlarmValue {
    /// There is too little data to decide. Every alarm begins here.
    InsufficientData = 0,
    /// Too few periods breach.
    Ok = 1,
    /// Enough periods breach.
    Alarm = 2,
}

impl AlarmValue {
    /// CloudWatch's name for it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::InsufficientData => "INSUFFICIENT_DATA",
            Self::Ok => "OK",
            Self::Alarm => "ALARM",
        }
    }
}

/// A state, since when and why.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AlarmStatus {
    /// The state.
    #[prost(enumeration = "AlarmValue", tag = "1")]
    pub value: i32,
    /// When it began. Each state of an alarm has a later time than the one before.
    #[prost(uint64, tag = "2")]
    pub since_ms: u64,
    /// Why.
    #[prost(string, tag = "3")]
    pub reason: String,
}

/// The result of evaluating an alarm. It is stored only when it changes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AlarmRecord {
    /// The alarm's uid. A record with another uid is left over from a deleted alarm.
    #[prost(uint64, tag = "1")]
    pub owner_uid: u64,
    /// A hash of the settings that were evaluated.
    #[prost(bytes = "bytes", tag = "2")]
    pub settings_hash: Bytes,
    /// When they were evaluated.
    #[prost(uint64, tag = "3")]
    pub evaluated_ms: u64,
    /// The last state whose event is on the bus, then those whose events may not be. The last is the current state.
    #[prost(message, repeated, tag = "4")]
    pub states: Vec<AlarmStatus>,
    /// Why the data was incomplete, or empty.
    #[prost(string, tag = "5")]
    pub note: String,
}

/// Shows that alarms are being evaluated, without a write for each.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AlarmRound {
    /// Every alarm was evaluated at this time or later.
    #[prost(uint64, tag = "1")]
    pub evaluated_ms: u64,
}
