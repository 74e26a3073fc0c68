//! Stalls replication on purpose, so that tests of whole daemons can watch it recover. Only in debug builds.

use std::sync::Arc;

use futures_util::{StreamExt, future};
use parking_lot::Mutex;

use bascule_api::peer::v1::AppendRequest;
use bascule_model::uid::NodeId;

use crate::peers::PeerStream;

/// The node whose replica is stalled.
const VICTIM: NodeId = NodeId(3);
/// The stall begins after the first entry of a shard group with this size, so that a test can choose the moment.
const TRIGGER_BYTES: usize = 65_536;

/// A stall that happens once, if it is armed.
#[derive(Default)]
pub(super) struct InjectedStall(Arc<Mutex<State>>);

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum State {
    #[default]
    Off,
    Armed,
    Stalled {
        group: u32,
        term: u64,
    },
}

impl InjectedStall {
    pub(super) fn arm(&self) {
        *self.0.lock() = State::Armed;
    }

    /// After the trigger, ends each stream of that group and term at its first entry, so that only a new term helps.
    pub(super) fn wrap(&self, peer: NodeId, requests: PeerStream<AppendRequest>) -> PeerStream<AppendRequest> {
        if peer != VICTIM || *self.0.lock() == State::Off {
            return requests;
        }
        let state = Arc::clone(&self.0);
        Box::pin(requests.take_while(move |request| {
            let mut state = state.lock();
            let here = State::Stalled { group: request.group, term: request.vote.map_or(0, |vote| vote.term) };
            let passes = *state != here || request.entries.is_empty();
            let is_large = request.entries.iter().any(|entry| entry.payload.len() >= TRIGGER_BYTES);
            if *state == State::Armed && request.group != 0 && is_large {
                *state = here;
            }
            future::ready(passes)
        }))
    }
}
