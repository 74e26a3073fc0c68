//! Wire format of the state of scheduled backups. It is the spec of one generic resource, which apply never reads.

use std::collections::BTreeSet;

use prost::Message;

use bascule_model::time::Millis;

use crate::limits::{DAMAGE_REPORT_MS, DAMAGED_LIMIT_PARTS};
use crate::part::Part;
use crate::retention::Remains;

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
    /// What backups have found at the location. Since feature level 4.
    #[prost(message, optional, tag = "240")]
    pub findings: Option<Findings>,
    /// Set if one root key is enough to open the last verified backup. Since feature level 4.
    #[prost(message, optional, tag = "220")]
    pub sole_root_key: Option<SoleRootKey>,
    /// The customer-managed keys that were given up before the last verified backup began. Since feature level 4.
    #[prost(uint64, repeated, tag = "221")]
    pub given_up_keys: Vec<u64>,
}

/// A root key that opens backups without the help of earlier ones.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SoleRootKey {
    /// Its public id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// When the first of those backups began.
    #[prost(uint64, tag = "2")]
    pub since_ms: u64,
}

impl BackupRecord {
    /// Returns when the first backup began that needs only the root key with this id.
    #[must_use]
    pub fn first_with_only(&self, root_key_id: &str) -> Option<Millis> {
        self.sole_root_key.as_ref().filter(|key| key.id == root_key_id).map(|key| Millis(key.since_ms))
    }
}

/// Damage and locks at the location.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Findings {
    /// When a backup last found damaged parts.
    #[prost(uint64, tag = "1")]
    pub damage_ms: u64,
    /// How many it found.
    #[prost(uint64, tag = "2")]
    pub damage_parts: u64,
    /// Some names of parts that are still damaged.
    #[prost(string, repeated, tag = "3")]
    pub damaged: Vec<String>,
    /// How many kept backups list a missing or damaged part.
    #[prost(uint64, tag = "4")]
    pub spoiled_backups: u64,
    /// The newest of them.
    #[prost(string, tag = "5")]
    pub newest_spoiled: String,
    /// How many files or objects the location refused to delete.
    #[prost(uint64, tag = "6")]
    pub locked_objects: u64,
    /// The first of those refusals.
    #[prost(string, tag = "7")]
    pub refusal: String,
}

impl Findings {
    /// Adds the parts that a backup has `found` damaged. It has repaired those that it lists among its `parts`.
    pub fn add_damage(&mut self, found: &[String], parts: &[Part], now: Millis) {
        if !found.is_empty() {
            (self.damage_ms, self.damage_parts) = (now.0, found.len() as u64);
        }
        let repaired: BTreeSet<&String> = parts.iter().map(|part| &part.name).collect();
        let damaged = found.iter().chain(&self.damaged).filter(|name| !repaired.contains(name));
        self.damaged = damaged.take(DAMAGED_LIMIT_PARTS).cloned().collect();
    }

    /// Returns the findings after old backups were deleted.
    #[must_use]
    pub fn with_remains(self, remains: Remains) -> Self {
        Self {
            damaged: remains.damaged,
            spoiled_backups: remains.spoiled.len() as u64,
            newest_spoiled: remains.spoiled.into_iter().next().unwrap_or_default(),
            locked_objects: remains.locked_count,
            refusal: remains.refusal,
            ..self
        }
    }

    /// Whether the status reports damage.
    #[must_use]
    pub const fn has_damage(&self, now: Millis) -> bool {
        self.spoiled_backups > 0 || (self.damage_ms > 0 && now.since(Millis(self.damage_ms)) < DAMAGE_REPORT_MS)
    }
}
