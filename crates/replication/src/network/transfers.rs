//! Tracks the append streams and snapshots that one group is sending, for the check of its progress.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use bascule_model::uid::NodeId;

use super::request_activity::RequestActivity;

/// What one group is sending to its peers.
#[derive(Default)]
pub(crate) struct Transfers {
    streams: Mutex<BTreeMap<NodeId, Weak<RequestActivity>>>,
    snapshots: Mutex<Vec<Weak<NodeId>>>,
    chunks: AtomicU64,
    refusals: AtomicU64,
}

impl Transfers {
    /// Registers the newest append stream to `peer`.
    pub(super) fn opened(&self, peer: NodeId, stream: &Arc<RequestActivity>) {
        let mut streams = self.streams.lock();
        streams.retain(|_, stream| stream.strong_count() > 0);
        streams.insert(peer, Arc::downgrade(stream));
    }

    /// Makes the append stream to `peer` fail, if there is one, so that openraft opens another.
    pub(crate) fn abort_stream(&self, peer: NodeId) {
        if let Some(stream) = self.streams.lock().get(&peer).and_then(Weak::upgrade) {
            stream.abort();
        }
    }

    /// Registers a snapshot for `peer` until the result is dropped.
    pub(super) fn begin_snapshot(&self, peer: NodeId) -> Arc<NodeId> {
        let (mut snapshots, snapshot) = (self.snapshots.lock(), Arc::new(peer));
        snapshots.retain(|snapshot| snapshot.strong_count() > 0);
        snapshots.push(Arc::downgrade(&snapshot));
        snapshot
    }

    pub(super) fn count_chunk(&self) {
        self.chunks.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_refusal(&self) {
        self.refusals.fetch_add(1, Ordering::Relaxed);
    }

    /// How many snapshot chunks the group has sent.
    pub(crate) fn chunks(&self) -> u64 {
        self.chunks.load(Ordering::Relaxed)
    }

    /// While a snapshot is on its way to `peer`, returns a number that changes unless the snapshot hangs. Snapshots
    /// take turns, so one also waits while this node sends others (`node_chunks`) or the peer refuses it.
    pub(crate) fn snapshot_activity(&self, peer: NodeId, node_chunks: u64) -> Option<u64> {
        let is_sending = self.snapshots.lock().iter().filter_map(Weak::upgrade).any(|to| *to == peer);
        is_sending.then(|| node_chunks.wrapping_add(self.refusals.load(Ordering::Relaxed)))
    }
}
