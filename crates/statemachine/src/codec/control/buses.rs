//! Wire format of the commands that create and update buses.

use prost::{Enumeration, Message};

use bascule_model::delivery_log as model;

use crate::codec::control::partners::Consent;
use crate::codec::control::{DataKey, Pair};

/// A new bus.
#[derive(Clone, PartialEq, Message)]
pub struct Bus {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Free text.
    #[prost(string, tag = "2")]
    pub description: String,
    /// Customer-managed key; empty for the cluster's own.
    #[prost(string, tag = "3")]
    pub key_identifier: String,
    /// ARN of its dead-letter queue, or empty.
    #[prost(string, tag = "4")]
    pub dead_letter: String,
    /// Its first data key.
    #[prost(message, optional, tag = "5")]
    pub data_key: Option<DataKey>,
    /// Its first tags, ascending by key.
    #[prost(message, repeated, tag = "6")]
    pub tags: Vec<Pair>,
    /// Whether the audit log records its events in full. Since feature level 1.
    #[prost(bool, tag = "8")]
    pub audit_full_events: bool,
    /// Whether its rules may deliver only within this region. Since feature level 2.
    #[prost(bool, tag = "9")]
    pub region_only: bool,
    /// Its delivery log. Since feature level 2.
    #[prost(message, optional, tag = "10")]
    pub log: Option<LogConfig>,
    /// Set if it accepts a partner event source. Since feature level 2.
    #[prost(message, optional, tag = "11")]
    pub consent: Option<Consent>,
    /// Whether its events are stored without compression. Since feature level 3.
    #[prost(bool, tag = "12")]
    pub store_uncompressed: bool,
    /// Where events have their ordering key, or empty. Since feature level 3.
    #[prost(string, tag = "13")]
    pub ordering_key_path: String,
    /// Where events have their client token, or empty. Since feature level 3.
    #[prost(string, tag = "14")]
    pub client_token_path: String,
    /// How long a client token is kept; zero for the default. Since feature level 3.
    #[prost(uint32, tag = "15")]
    pub deduplication_seconds: u32,
    /// Whether a bus of this name is deleted first, even the default bus. Since feature level 4.
    #[prost(bool, tag = "16")]
    pub replaces_existing: bool,
}

/// Updates a bus. Absent fields are left unchanged.
#[derive(Clone, PartialEq, Message)]
pub struct UpdateBus {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Free text.
    #[prost(string, optional, tag = "2")]
    pub description: Option<String>,
    /// Customer-managed key; empty for the cluster's own.
    #[prost(string, optional, tag = "3")]
    pub key_identifier: Option<String>,
    /// ARN of its dead-letter queue, or empty for none.
    #[prost(string, optional, tag = "4")]
    pub dead_letter: Option<String>,
    /// A new data key. Earlier keys are kept to decrypt existing data.
    #[prost(message, optional, tag = "5")]
    pub data_key: Option<DataKey>,
    /// Whether the audit log records its events in full. Since feature level 1.
    #[prost(bool, optional, tag = "6")]
    pub audit_full_events: Option<bool>,
    /// Whether its rules may deliver only within this region. Since feature level 2.
    #[prost(bool, optional, tag = "7")]
    pub region_only: Option<bool>,
    /// Its delivery log. Since feature level 2.
    #[prost(message, optional, tag = "8")]
    pub log: Option<LogConfig>,
    /// Activates or deactivates its partner event source. Since feature level 2.
    #[prost(bool, optional, tag = "9")]
    pub is_source_active: Option<bool>,
    /// Whether its events are stored without compression. Since feature level 3.
    #[prost(bool, optional, tag = "10")]
    pub store_uncompressed: Option<bool>,
    /// Where events have their ordering key, or empty. Since feature level 3.
    #[prost(string, optional, tag = "11")]
    pub ordering_key_path: Option<String>,
    /// Where events have their client token, or empty. Since feature level 3.
    #[prost(string, optional, tag = "12")]
    pub client_token_path: Option<String>,
    /// How long a client token is kept; zero for the default. Since feature level 3.
    #[prost(uint32, optional, tag = "13")]
    pub deduplication_seconds: Option<u32>,
}

/// The stored form of `model::delivery_log::LogConfig`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LogConfig {
    /// The steps to log.
    #[prost(enumeration = "LogLevel", tag = "1")]
    pub level: i32,
    /// Whether records hold event content.
    #[prost(bool, tag = "2")]
    pub is_full: bool,
    /// Where the records go. Absent in an update, it keeps the bus's destinations; elsewhere it means the default.
    #[prost(message, optional, tag = "3")]
    pub destinations: Option<LogDestinations>,
    /// Whether the request has named the level.
    #[prost(bool, tag = "4")]
    pub has_level: bool,
    /// Whether it has named the level, but not the detail.
    #[prost(bool, tag = "5")]
    pub omits_detail: bool,
}

impl LogConfig {
    /// Converts it to the model type. Absent destinations become `kept`.
    #[must_use]
    pub fn to_model(&self, kept: &model::LogDestinations) -> model::LogConfig {
        let level = match self.level() {
            LogLevel::Off => model::LogLevel::Off,
            LogLevel::Error => model::LogLevel::Error,
            LogLevel::Info => model::LogLevel::Info,
            LogLevel::Trace => model::LogLevel::Trace,
        };
        let destinations = self.destinations.clone().map_or_else(
            || kept.clone(),
            |LogDestinations { log_group, file, otlp }| model::LogDestinations { log_group, file, otlp },
        );
        let Self { is_full, has_level, omits_detail, .. } = *self;
        model::LogConfig { level, is_full, destinations, has_level, omits_detail }
    }

    /// Whether it equals the settings of a bus that never had a log.
    #[must_use]
    pub fn is_initial(&self) -> bool {
        self.to_model(&model::LogDestinations::default()) == model::LogConfig::default()
    }
}

/// The stored form of `model::delivery_log::LogDestinations`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LogDestinations {
    /// The name of a log group; empty for the bus's default group.
    #[prost(string, optional, tag = "1")]
    pub log_group: Option<String>,
    /// The node's file.
    #[prost(bool, tag = "2")]
    pub file: bool,
    /// The node's OpenTelemetry collector.
    #[prost(bool, tag = "3")]
    pub otlp: bool,
}

/// The stored form of `model::delivery_log::LogLevel`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum LogLevel {
    /// Nothing.
    Off = 0,
    /// Failures.
    Error = 1,
    /// The main steps too.
    Info = 2,
    /// Every step.
    Trace = 3,
}
