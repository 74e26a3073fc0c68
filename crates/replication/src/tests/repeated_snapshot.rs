//! Tests what happens when a leader sends a snapshot again.

use futures_util::{StreamExt, stream};
use openraft::RaftNetworkFactory;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::Snapshot;
use tokio::time::timeout;

use super::*;
use crate::network::RaftNetworkAdapter;
use crate::raft::{Entry, LogId, Payload, SnapshotMeta, StoredMembership, Vote};
use crate::snapshot::SnapshotRows;
use crate::wire;

const LEADER: NodeId = NodeId(2);

/// The leader counts the answer towards a majority.
#[tokio::test(start_paused = true)]
async fn snapshot_of_committed_entries_is_confirmed_only_after_their_sync() {
    let log = Arc::new(MemoryLog::default());
    let group = group_over(&log, &MemoryTables::default()).await;
    let (vote, last) = (Vote::new_committed(1, LEADER.0), LogId::new_term_index(1, 0));
    let append = |entries, leader_commit| {
        let request = wire::append(GROUP, AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit });
        group.append(LEADER, Box::pin(stream::iter([request])))
    };
    append(Vec::new(), None).next().await.unwrap().unwrap();

    *log.unsynced.lock().unwrap() = Some(Vec::new());
    let mut answers = append(vec![Entry { log_id: last, payload: Payload::Blank }], Some(last));
    assert!(timeout(Duration::from_secs(1), answers.next()).await.is_err(), "the entry is not synced");
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::default() };
    let mut confirmed =
        Box::pin(group.install_snapshot(LEADER, vote, Snapshot { meta, snapshot: SnapshotRows::Present }));
    assert!(timeout(Duration::from_secs(1), &mut confirmed).await.is_err(), "confirmed before the sync");

    let waiting = log.unsynced.lock().unwrap().take().unwrap();
    waiting.into_iter().for_each(|synced| synced(Ok(())));
    assert_eq!(confirmed.await.unwrap().vote, Some(wire::vote(&vote)));
}

#[tokio::test]
async fn an_interrupted_snapshot_keeps_its_number_while_the_rows_are_unchanged() {
    let group = group_over(&Arc::default(), &MemoryTables::default()).await;
    let mut network = RaftNetworkAdapter::new(Arc::new(NoPeers), GROUP, NODE, LIMIT, Arc::default());
    let mut connection = network.new_snapshot_client(2, &Peer::default()).await;
    let mut numbers = Vec::new();
    for last in [5, 5, 6, 6] {
        let SnapshotRows::Pinned(rows) = group.snapshots().pin(false).await.unwrap().snapshot else { panic!() };
        numbers.push(connection.rows_to_send(Some(LogId::new_term_index(1, last)), rows).number);
    }
    assert_eq!(numbers, [0, 0, 2, 2]);
}
