//! The Raft state of a group that is restored from a backup: one voter, and a log that was purged up to the rows.
//!
//! Because the log does not start at its first entry, nodes that join later receive the rows as a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use openraft::storage::RaftLogStorage;

use bascule_model::uid::NodeId;
use bascule_statemachine::ports::tables::AppliedState;

use crate::encode;
use crate::logstore::LogStore;
use crate::raft::{LogId, Membership, Peer, StoredMembership, Vote};

const TERM: u64 = 1;
const INDEX: u64 = 1;

/// Returns the applied state to store with the restored rows.
///
/// # Errors
/// Fails if openraft rejects the membership.
pub fn applied_state(node: NodeId, peer: Peer) -> io::Result<AppliedState> {
    let id = LogId::new_term_index(TERM, INDEX);
    let members = Membership::new(vec![BTreeSet::from([node.0])], BTreeMap::from([(node.0, peer)]));
    let members = StoredMembership::new(Some(id), members.map_err(|error| io::Error::other(error.to_string()))?);
    Ok(AppliedState { log_id: encode::log_id(&id), membership: encode::stored_membership(&members) })
}

/// Makes an empty log continue after [`applied_state`]. The rows must already be on disk.
///
/// # Errors
/// Fails if the log cannot be written.
pub async fn start_log(mut log: LogStore, node: NodeId) -> io::Result<()> {
    log.purge(LogId::new_term_index(TERM, INDEX)).await?;
    // Saving the vote waits for the disk, so it comes last.
    log.save_vote(&Vote::new(TERM, node.0)).await
}
