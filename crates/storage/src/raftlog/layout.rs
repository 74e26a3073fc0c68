//! Keys of the log database: group as u64, kind and index, all big-endian. The format may only be extended.

use bascule_model::uid::GroupId;

/// Key kind for the vote count and latest vote.
pub const VOTE: u8 = 0;
/// Key kind for a log entry.
pub const ENTRY: u8 = 1;
/// Key kind for the last purged log id.
pub const PURGED: u8 = 2;
/// Key kind for the committed log id, which is only a hint.
pub const COMMITTED: u8 = 3;
/// Key kind for the active generation of the group's tables.
pub const GENERATION: u8 = 4;
/// Key kind for the term from which a repaired replica may vote again.
pub const TERM_FLOOR: u8 = 5;

/// The key of `kind` at `index`; every kind but [`ENTRY`] has only index 0.
#[must_use]
pub fn key(group: GroupId, kind: u8, index: u64) -> Vec<u8> {
    [&u64::from(group.0).to_be_bytes()[..], &[kind], &index.to_be_bytes()].concat()
}

/// Returns the exclusive upper bound of a group's entry keys.
#[must_use]
pub fn entries_end(group: GroupId) -> Vec<u8> {
    [&u64::from(group.0).to_be_bytes()[..], &[ENTRY + 1]].concat()
}

/// Returns the least key that sorts after `key`.
#[must_use]
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Parses a key into group, kind and index. Returns `None` if it is malformed.
#[must_use]
pub fn parse(key: &[u8]) -> Option<(GroupId, u8, u64)> {
    let (group, rest) = key.split_first_chunk::<8>()?;
    let (&kind, index) = rest.split_first()?;
    let group = u32::try_from(u64::from_be_bytes(*group)).ok()?;
    Some((GroupId(group), kind, u64::from_be_bytes(index.try_into().ok()?)))
}

/// Returns the key that stores the active generation of a group's tables.
#[must_use]
pub fn generation_key(group: GroupId) -> Vec<u8> {
    key(group, GENERATION, 0)
}
