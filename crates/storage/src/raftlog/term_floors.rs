//! Stores, in the log that a repair creates, the term from which each of its replicas may vote again.

use std::collections::BTreeMap;

use bascule_model::uid::GroupId;
use bytes::Bytes;

use crate::error::Error;
use crate::raftlog::layout::{self, TERM_FLOOR, VOTE};
use crate::raftlog::state::binding;
use crate::raftlog::{Disk, DiskOp};
use crate::record;

/// What replaces the vote and the entries that a replica has forgotten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermFloor {
    /// The group.
    pub group: GroupId,
    /// A term whose leader has committed an entry without this node.
    pub term: u64,
    /// The encoded vote for that leader.
    pub vote: Bytes,
}

/// Returns the writes that put `floors` into an empty log.
pub(crate) fn changes(floors: &[TermFloor]) -> Vec<DiskOp> {
    let put = |key: Vec<u8>, parts: &[&[u8]]| {
        let value = record::write(&binding(&key), 0, parts);
        DiskOp::Put(key, value)
    };
    let mut changes = Vec::new();
    for floor in floors {
        changes.push(put(layout::key(floor.group, VOTE, 0), &[&1_u64.to_be_bytes(), &floor.vote]));
        changes.push(put(layout::key(floor.group, TERM_FLOOR, 0), &[&floor.term.to_be_bytes()]));
    }
    changes
}

/// Reads the floors of the control group and of `shard_groups` shard groups. A log has none unless a repair created it.
///
/// # Errors
/// Fails with [`Error::Corrupt`].
pub fn read(disk: &dyn Disk, shard_groups: u32) -> Result<BTreeMap<GroupId, u64>, Error> {
    let corrupt = |why: String| Error::Corrupt { what: "log database", why };
    let mut floors = BTreeMap::new();
    for group in (0..=shard_groups).map(GroupId) {
        let key = layout::key(group, TERM_FLOOR, 0);
        let Some(value) = disk.get(&key).map_err(|error| corrupt(error.to_string()))? else { continue };
        let term = record::read(&binding(&key), &value).ok().and_then(|(_, body)| <[u8; 8]>::try_from(body).ok());
        let term = term.ok_or_else(|| corrupt(format!("the term floor of {group} is invalid")))?;
        floors.insert(group, u64::from_be_bytes(term));
    }
    Ok(floors)
}
