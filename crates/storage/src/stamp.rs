//! Stamps each database with its owner and the node's start count, to detect parts that come from different nodes or
//! backups.
//!
//! Each start stamps and syncs the log, then the tables, then the marker. The log's count is therefore always the
//! highest, even after a crash, unless an older log was restored. The first release (commit 0de5cab) neither writes nor
//! reads stamps.

use std::path::Path;

use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;

use crate::error::Error;
use crate::record;

/// The key of a database's stamp, which sorts after all group keys.
pub const KEY: &[u8] = b"\xffstamp";
/// Size of an encoded stamp: cluster id, node id and start count.
pub const STAMP_BYTES: usize = 16 + 8 + 8;

/// The cluster and node that own a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StorageOwner {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
}

/// The owner and start count recorded in a database or marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnerStamp {
    /// The owning node.
    pub owner: StorageOwner,
    /// The node's start count when the stamp was written.
    pub starts: u64,
}

impl OwnerStamp {
    /// Encodes the stamp for the marker.
    #[must_use]
    pub fn to_bytes(self) -> [u8; STAMP_BYTES] {
        let mut bytes = [0; STAMP_BYTES];
        bytes[..16].copy_from_slice(&self.owner.cluster.0);
        bytes[16..24].copy_from_slice(&self.owner.node.0.to_be_bytes());
        bytes[24..].copy_from_slice(&self.starts.to_be_bytes());
        bytes
    }

    /// Decodes the output of [`OwnerStamp::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (cluster, rest) = bytes.split_first_chunk::<16>()?;
        let (node, starts) = rest.split_first_chunk::<8>()?;
        let owner = StorageOwner { cluster: ClusterId(*cluster), node: NodeId(u64::from_be_bytes(*node)) };
        Some(Self { owner, starts: u64::from_be_bytes(starts.try_into().ok()?) })
    }

    /// Encodes the stamp as a database record.
    #[must_use]
    pub fn to_row(self) -> Vec<u8> {
        record::write(KEY, 0, &[&self.to_bytes()])
    }

    /// Decodes the output of [`OwnerStamp::to_row`].
    #[must_use]
    pub fn from_row(row: &[u8]) -> Option<Self> {
        record::read(KEY, row).ok().and_then(|(_, body)| Self::from_bytes(body))
    }
}

/// The stamps found in a data folder.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OwnerStamps {
    /// The log database's stamp, if any.
    pub log: Option<OwnerStamp>,
    /// The table database's stamp, if any.
    pub tables: Option<OwnerStamp>,
    /// The marker's stamp, if any.
    pub marker: Option<OwnerStamp>,
}

impl OwnerStamps {
    /// Checks that every stamp names `owner`.
    ///
    /// # Errors
    /// Fails with [`Error::WrongOwner`].
    pub fn check_owner(&self, owner: StorageOwner, [log, tables, marker]: [&Path; 3]) -> Result<(), Error> {
        let parts = [("log database", log, self.log), ("table database", tables, self.tables)];
        for (what, path, stamp) in parts.into_iter().chain([("synced marker", marker, self.marker)]) {
            if let Some(OwnerStamp { owner: found, .. }) = stamp.filter(|stamp| stamp.owner != owner) {
                return Err(Error::WrongOwner { what, path: path.to_owned(), found, owner });
            }
        }
        Ok(())
    }

    /// Checks the start counts. A database's count must be at least that of every part that is stamped after it.
    ///
    /// # Errors
    /// Fails with [`Error::StaleCopy`].
    pub fn check_order(&self) -> Result<(), Error> {
        let starts = |stamp: Option<OwnerStamp>| stamp.map_or(0, |stamp| stamp.starts);
        let log = ("log database", starts(self.log));
        let tables = ("table database", starts(self.tables));
        let marker = ("synced marker", starts(self.marker));
        for ((what, starts), (beside, other)) in [(log, tables), (log, marker), (tables, marker)] {
            if starts < other {
                return Err(Error::StaleCopy { what, beside, starts, other });
            }
        }
        Ok(())
    }

    /// Returns the stamp for a new start.
    #[must_use]
    pub fn next(&self, owner: StorageOwner) -> OwnerStamp {
        let starts = [self.log, self.tables, self.marker].into_iter().flatten().map(|stamp| stamp.starts).max();
        OwnerStamp { owner, starts: starts.unwrap_or_default().saturating_add(1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: StorageOwner = StorageOwner { cluster: ClusterId([7; 16]), node: NodeId(3) };

    fn stamp(starts: u64) -> Option<OwnerStamp> {
        Some(OwnerStamp { owner: OWNER, starts })
    }

    #[test]
    fn owner_stamps_round_trip_and_invalid_ones_are_rejected() {
        let stamp = OwnerStamp { owner: OWNER, starts: 9 };
        assert_eq!(OwnerStamp::from_row(&stamp.to_row()), Some(stamp));
        assert_eq!(OwnerStamp::from_bytes(&stamp.to_bytes()[1..]), None);
        assert_eq!(OwnerStamp::from_row(&stamp.to_bytes()), None);
    }

    #[test]
    fn older_database_is_detected_by_its_start_count() {
        for (log, tables, marker, older) in [
            (None, None, None, None),
            // Starts that were interrupted partway through stamping.
            (stamp(1), None, None, None),
            (stamp(2), stamp(1), stamp(1), None),
            (stamp(2), stamp(2), stamp(1), None),
            // A build without stamps last wrote the marker.
            (stamp(2), stamp(2), None, None),
            (stamp(1), stamp(2), stamp(1), Some(("log database", "table database"))),
            (stamp(1), stamp(1), stamp(2), Some(("log database", "synced marker"))),
            (stamp(2), stamp(1), stamp(2), Some(("table database", "synced marker"))),
            (None, stamp(1), None, Some(("log database", "table database"))),
        ] {
            let found = OwnerStamps { log, tables, marker }.check_order();
            let found = found.err().map(|error| match error {
                Error::StaleCopy { what, beside, .. } => (what, beside),
                other => panic!("{other}"),
            });
            assert_eq!(found, older, "{log:?} {tables:?} {marker:?}");
        }
        assert_eq!(OwnerStamps { log: stamp(4), tables: stamp(3), marker: None }.next(OWNER), stamp(5).unwrap());
    }

    #[test]
    fn every_part_with_another_owner_is_reported() {
        let paths = ["log", "tables", "synced"].map(Path::new);
        let other = StorageOwner { node: NodeId(4), ..OWNER };
        let foreign = Some(OwnerStamp { owner: other, starts: 1 });
        let rows = [
            (OwnerStamps { log: foreign, ..OwnerStamps::default() }, "log"),
            (OwnerStamps { tables: foreign, ..OwnerStamps::default() }, "tables"),
            (OwnerStamps { log: stamp(1), marker: foreign, ..OwnerStamps::default() }, "synced"),
        ];
        for (stamps, expected) in rows {
            match stamps.check_owner(OWNER, paths) {
                Err(Error::WrongOwner { path, found, .. }) => {
                    assert_eq!((path.to_str(), found), (Some(expected), other))
                }
                found => panic!("{expected}: {found:?}"),
            }
        }
        OwnerStamps { log: stamp(1), tables: None, marker: stamp(1) }.check_owner(OWNER, paths).unwrap();
    }
}
