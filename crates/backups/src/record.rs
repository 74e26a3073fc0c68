//! Wire format of the state of scheduled backups. It is the spec of one generic resource, which apply never reads.

use prost::Message;

/// That state. A time of zero means never.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BackupRecord {
    /// The last verified backup, with its location.
    #[prost(string, tag = "1")]
    pub verified: String,
    /// When it began.
    #[prost(uint64, tag = "2")]
    pub verified_ms: u64,
    /// The size of all its parts.
    #[prost(uint64, tag = "3")]
    pub size_bytes: u64,
    /// What had to be written for it.
    #[prost(uint64, tag = "4")]
    pub sent_bytes: u64,
    /// Why a later backup, or the deletion of old ones, failed.
    #[prost(string, tag = "5")]
    pub failure: String,
    /// When that happened.
    #[prost(uint64, tag = "6")]
    pub failed_ms: u64,
    /// When a running backup last reported its progress.
    #[prost(uint64, tag = "7")]
    pub progress_ms: u64,
    /// How much it had saved by then.
    #[prost(uint64, tag = "8")]
    pub progress_bytes: u64,
    /// The recovery key that opens the last verified backup.
    #[prost(string, optional, tag = "9")]
    pub recovery_key_id: Option<String>,
}
