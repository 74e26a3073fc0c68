//! Errors from opening a node's databases.

use std::path::PathBuf;

use bascule_model::uid::GroupId;
use bascule_ports::log::LogError;

use crate::files::FileOffset;
use crate::stamp::StorageOwner;

/// An error that prevents a start. None of these errors causes data to be deleted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A database or file could not be opened, read or written.
    #[error("the {what} could not be opened: {why}")]
    Open {
        /// `log database`, `table database` or `synced marker`.
        what: &'static str,
        /// The underlying error message.
        why: String,
    },
    /// A file is corrupt, and restarting will not help.
    #[error("`{}` is damaged at byte {position}: {why}", file.display())]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The byte offset of the damage.
        position: u64,
        /// The kind of damage.
        why: String,
    },
    /// An intact file has a format that this build does not know.
    #[error("`{}` was written by a newer version of basculed: {why}", file.display())]
    NewerFormat {
        /// The file or folder.
        file: PathBuf,
        /// What is unknown.
        why: String,
    },
    /// RocksDB reported corruption.
    #[error("the {what} is damaged: {why}")]
    Corrupt {
        /// `log database` or `table database`.
        what: &'static str,
        /// RocksDB's message, including the file name.
        why: String,
    },
    /// Acknowledged writes are missing after a known file position.
    #[error("{missing}; {why} at byte {} of `{}`", place.position, place.file.display())]
    MissingAfter {
        /// Where the log ends, or is damaged.
        place: FileOffset,
        /// The problem at that position.
        why: &'static str,
        /// The error that describes the missing writes.
        missing: Box<Error>,
    },
    /// Part of the data folder belongs to another cluster or node.
    #[error(
        "the {what} `{}` belongs to node {} of cluster {}, but this is node {} of cluster {}",
        path.display(), found.node.0, found.cluster, owner.node.0, owner.cluster
    )]
    WrongOwner {
        /// `log database`, `table database` or `synced marker`.
        what: &'static str,
        /// The path of that part.
        path: PathBuf,
        /// The recorded owner.
        found: StorageOwner,
        /// The expected owner.
        owner: StorageOwner,
    },
    /// A database has no recorded owner and cannot be decrypted with this cluster's keys.
    #[error("the {what} `{}` cannot be decrypted with the keys of this cluster: it belongs to another cluster or is \
         damaged", path.display())]
    WrongKeys {
        /// `log database` or `table database`.
        what: &'static str,
        /// The database's path.
        path: PathBuf,
    },
    /// Accepting data loss was requested, but peers have the missing data.
    #[error("data loss cannot be accepted on a node of a multi-node cluster")]
    LossOfMember,
    /// A database was replaced by an older copy or lost synced writes.
    #[error(
        "the {what} is older than the {beside}: it was last opened at start {starts} of this node, but the \
         {beside} at start {other}"
    )]
    StaleCopy {
        /// `log database` or `table database`.
        what: &'static str,
        /// `table database` or `synced marker`.
        beside: &'static str,
        /// The node's start count when the database was last opened, or 0 if it predates the counter.
        starts: u64,
        /// The start count recorded in the newer part.
        other: u64,
    },
    /// The tables have applied more entries than the log contains.
    #[error(
        "the tables of {group} have applied entry {applied}, but its log {}: acknowledged entries are missing",
        describe_end(*log)
    )]
    TablesAhead {
        /// The group.
        group: GroupId,
        /// The last entry that is applied.
        applied: u64,
        /// The last entry of the log, if it has any.
        log: Option<u64>,
    },
    /// The log has purged entries that the tables have not applied.
    #[error(
        "the applied state of {group} {}, but its log is purged through entry {purged}: the tables are an \
         older copy or have lost data",
        describe_end(*applied)
    )]
    TablesBehind {
        /// The group.
        group: GroupId,
        /// The last entry that is applied, if any is.
        applied: Option<u64>,
        /// The last purged entry.
        purged: u64,
    },
    /// Both slots of the `synced` marker are corrupt.
    #[error("the synced marker is damaged in both slots (at bytes 0 and 65536)")]
    MarkerDamaged,
    /// The logs have records, but the `synced` marker is missing.
    #[error("the synced marker is missing, although the logs contain records")]
    MarkerMissing,
    /// The log lost records that were acknowledged as synced.
    #[error("the log of {group} {}, but entry {marker} was synced", describe_end(*log))]
    LogBehindMarker {
        /// The group.
        group: GroupId,
        /// The last synced index according to the marker.
        marker: u64,
        /// The log's last index, counting purged entries.
        log: Option<u64>,
    },
    /// Records after the damage show that the damaged data had been synced.
    #[error("the log database has lost records that were synced")]
    SyncedDamaged,
    /// The log's vote or last synced record differs from the marker's.
    #[error("the {what} of {group} is not the one that was synced")]
    MarkerMismatch {
        /// The group.
        group: GroupId,
        /// `vote` or `last record`.
        what: &'static str,
    },
    /// A group has tables, but not those of the active generation.
    #[error("the active generation {generation} of the tables of {group} is missing, although other generations exist")]
    GenerationMissing {
        /// The group.
        group: GroupId,
        /// The active generation.
        generation: u64,
    },
    /// A log could not be read.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl Error {
    /// Returns whether the error is a loss of acknowledged writes that a single node could accept.
    #[must_use]
    pub fn is_loss(&self) -> bool {
        match self {
            Self::MissingAfter { missing, .. } => missing.is_loss(),
            Self::MarkerDamaged
            | Self::MarkerMissing
            | Self::LogBehindMarker { .. }
            | Self::MarkerMismatch { .. }
            | Self::SyncedDamaged
            | Self::StaleCopy { .. }
            | Self::TablesAhead { .. } => true,
            _ => false,
        }
    }

    /// Returns whether the error is permanent, so that a restart would fail in the same way.
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        match self {
            Self::Damaged { .. }
            | Self::NewerFormat { .. }
            | Self::Corrupt { .. }
            | Self::WrongOwner { .. }
            | Self::WrongKeys { .. }
            | Self::LossOfMember
            | Self::TablesBehind { .. }
            | Self::GenerationMissing { .. }
            | Self::Log(LogError::Damaged { .. }) => true,
            Self::MissingAfter { missing, .. } => missing.is_permanent(),
            _ => self.is_loss(),
        }
    }
}

fn describe_end(last: Option<u64>) -> String {
    last.map_or_else(|| "is empty".to_owned(), |last| format!("ends at entry {last}"))
}
