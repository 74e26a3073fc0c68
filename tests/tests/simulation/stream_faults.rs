//! Faults of single append streams. The connection stays up, so heartbeats still work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll;

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;

use bascule_api::peer::v1::AppendRequest;
use bascule_model::uid::{GroupId, NodeId};
use bascule_replication::peers::PeerStream;

/// What happens to a stream once it carries an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamFault {
    /// The request is lost, and the stream ends without an error.
    CleanEnd,
    /// About a third of all requests meet a `CleanEnd`, also those that only carry a commit.
    FrequentEnds,
    /// The request arrives, and then no further one is read.
    SilentHang,
    /// This request and all later ones lose their entries, and are answered as usual.
    NoProgress,
    /// No stream of this term passes on another entry, as if the replication task hung.
    HungTask,
}

pub(crate) const STREAM_FAULTS: [StreamFault; 4] =
    [StreamFault::CleanEnd, StreamFault::SilentHang, StreamFault::NoProgress, StreamFault::HungTask];

/// For a group and follower, the fault and how many more streams it will affect.
type Armed = BTreeMap<(GroupId, NodeId), (StreamFault, u32)>;

/// The faults that wait for a stream. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct StreamFaults {
    armed: Arc<Mutex<Armed>>,
    /// The group, follower and term of each `HungTask`.
    hung: Arc<Mutex<BTreeSet<(u32, NodeId, u64)>>>,
}

impl StreamFaults {
    pub(crate) fn arm(&self, group: GroupId, follower: NodeId, fault: StreamFault, streams: u32) {
        self.armed.lock().insert((group, follower), (fault, streams));
    }

    pub(crate) fn disarm(&self) {
        self.armed.lock().clear();
    }

    fn take(&self, follower: NodeId, request: &AppendRequest) -> Option<StreamFault> {
        let mut armed = self.armed.lock();
        let (fault, left) = armed.get_mut(&(GroupId(request.group), follower))?;
        if *fault == StreamFault::FrequentEnds {
            *left = left.checked_sub(1)?;
            // Irregular, so that every sequence of ended and answered requests occurs.
            return left.count_ones().is_multiple_of(3).then_some(StreamFault::CleanEnd);
        }
        *left = left.checked_sub(1).filter(|_| !request.entries.is_empty())?;
        Some(*fault)
    }

    /// Passes on the requests to `follower` until a fault occurs.
    pub(crate) fn wrap(&self, follower: NodeId, requests: PeerStream<AppendRequest>) -> PeerStream<AppendRequest> {
        let (faults, mut requests) = (self.clone(), Some(requests));
        let (mut fault, mut stuck_at) = (None, None);
        Box::pin(stream::poll_fn(move |context| {
            if fault == Some(StreamFault::SilentHang) {
                return Poll::Pending;
            }
            let Some(open) = &mut requests else { return Poll::Ready(None) };
            let mut request = match open.poll_next_unpin(context) {
                Poll::Ready(Some(request)) => request,
                other => return other,
            };
            if fault.is_none() {
                (fault, stuck_at) = (faults.take(follower, &request), request.previous);
            }
            let task = (request.group, follower, request.vote.map_or(0, |vote| vote.term));
            if fault == Some(StreamFault::HungTask) {
                faults.hung.lock().insert(task);
            }
            if !request.entries.is_empty() && faults.hung.lock().contains(&task) {
                fault = Some(StreamFault::SilentHang);
                return Poll::Pending;
            }
            match fault {
                Some(StreamFault::CleanEnd) => requests = None,
                Some(StreamFault::NoProgress) => (request.previous, request.entries) = (stuck_at, Vec::new()),
                _ => {}
            }
            Poll::Ready(requests.is_some().then_some(request))
        }))
    }
}
