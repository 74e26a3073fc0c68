//! What the view needs to know about validators, which are otherwise generic resources.

use prost::{Enumeration, Message};

use bascule_statemachine::level::resources::VALIDATOR;

/// The kind of validators, as in their ARN.
pub const KIND: &str = VALIDATOR.kind;

/// The source or detail type of a validator that applies to any.
pub const ANY: &str = "*";

/// What happens to an invalid event. The numbers are those of the API, and an unknown one reads as the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Mode {
    /// Never stored. It rejects.
    Unspecified = 0,
    /// Events are not validated.
    Off = 1,
    /// It is accepted.
    Warn = 2,
    /// It is refused.
    Reject = 3,
    /// It becomes a dead letter of the bus.
    Quarantine = 4,
}

/// The fields of the API's `CreateValidatorRequest` that decide what is validated, and how.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ValidatorSpec {
    /// The source of its events, or [`ANY`].
    #[prost(string, tag = "4")]
    pub source: String,
    /// Their detail type, or [`ANY`].
    #[prost(string, tag = "5")]
    pub detail_type: String,
    /// The version of the schema; zero for the newest.
    #[prost(uint32, tag = "7")]
    pub schema_version: u32,
    /// Its mode.
    #[prost(enumeration = "Mode", tag = "8")]
    pub mode: i32,
    /// Whether `format` is checked.
    #[prost(bool, tag = "9")]
    pub enforce_formats: bool,
}

impl ValidatorSpec {
    /// Reads these fields from a stored spec, ignoring all others.
    #[must_use]
    pub fn read(spec: &[u8]) -> Option<Self> {
        Self::decode(spec).ok()
    }
}
