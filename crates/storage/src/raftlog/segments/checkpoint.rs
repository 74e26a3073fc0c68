//! Checkpoints: records that let a start prove that damage before them did not touch anything that is still needed.
//!
//! A checkpoint repeats all metadata and all deletions, and then states a digest of the contents. If a replay that has
//! skipped damaged records arrives at the same digest, they held only purged or replaced data. It uses only operations
//! that every build with segments knows, and changes nothing in an intact log.

use std::collections::BTreeSet;

use crate::raftlog::DiskOp;
use crate::raftlog::layout::{self, ENTRY, successor};
use crate::raftlog::segments::contents::Contents;

/// The key under which the digest is put. The same record deletes it again.
pub const DIGEST_KEY: &[u8] = b"\xffdigest";

/// Returns a digest of the locations of all entries, and of the metadata.
pub fn digest(contents: &Contents) -> Vec<u8> {
    let pairs = contents.metadata.iter();
    let metadata = pairs.fold(0, |sum, (key, value)| crc32c::crc32c_append(crc32c::crc32c_append(sum, key), value));
    [&contents.entries.digest().to_be_bytes()[..], &metadata.to_be_bytes()].concat()
}

/// Returns the changes of a checkpoint.
pub fn changes(contents: &Contents) -> Vec<DiskOp> {
    let mut changes: Vec<_> =
        contents.metadata.iter().map(|(key, value)| DiskOp::Put(key.clone(), value.to_vec())).collect();
    let groups: BTreeSet<_> =
        contents.metadata.keys().filter_map(|key| layout::parse(key)).map(|(group, ..)| group).collect();
    for group in groups {
        let (from, to) = (layout::key(group, ENTRY, 0), layout::entries_end(group));
        let first = contents.entries.first_from(&from).filter(|(key, _)| key.as_slice() < to.as_slice());
        match first.zip(contents.entries.last_before(&to)) {
            Some(((first, _), (last, _))) => {
                changes.extend([DiskOp::DeleteRange(from, first.to_vec()), DiskOp::DeleteRange(successor(&last), to)]);
            }
            None => changes.push(DiskOp::DeleteRange(from, to)),
        }
    }
    changes.extend([DiskOp::Put(DIGEST_KEY.to_vec(), digest(contents)), DiskOp::Delete(DIGEST_KEY.to_vec())]);
    changes
}
