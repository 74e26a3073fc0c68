//! Ends the peer RPCs of a group before its Raft core stops.
//!
//! openraft cannot tell a clean stop from a failure: if an RPC outlives the core, it logs an error.

use std::future::Future;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_model::uid::NodeId;

use crate::limits::STOP_GATE_LIMIT_MS;
use crate::peers::{PeerError, PeerStream};

/// Counts the users of a group's Raft core, and admits none once it is closed.
#[derive(Default)]
pub(crate) struct StopGate {
    state: Mutex<GateState>,
    /// Wakes waiters in arrival order, which keeps simulations deterministic.
    changed: Notify,
}

#[derive(Default)]
struct GateState {
    is_closed: bool,
    users: usize,
}

/// Delays the stop of the Raft core until it is dropped.
struct Permit(Arc<StopGate>);

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.users -= 1;
        let was_last = state.is_closed && state.users == 0;
        drop(state);
        if was_last {
            self.0.changed.notify_waiters();
        }
    }
}

fn refused(peer: NodeId) -> PeerError {
    PeerError::Refused { peer, why: "the group is stopping".to_owned() }
}

/// The error for an RPC that may have reached the core.
fn interrupted(peer: NodeId) -> PeerError {
    PeerError::Broken { peer, why: "the group is stopping".to_owned() }
}

impl StopGate {
    /// Refuses new RPCs, interrupts the open ones, and waits until none of them uses the core.
    pub(crate) async fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_waiters();
        // A task that takes longer waits for a peer that does not read its responses. It sends the core nothing more.
        let limit = Duration::from_millis(STOP_GATE_LIMIT_MS);
        let _ = tokio::time::timeout(limit, self.wait_until(|state| state.users == 0)).await;
    }

    /// Runs an RPC to or from `peer`.
    ///
    /// # Errors
    /// Fails if the RPC does, or if the gate closes before it is complete.
    pub(crate) async fn call<T>(
        self: &Arc<Self>,
        peer: NodeId,
        call: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, PeerError> {
        let _permit = self.enter().ok_or_else(|| refused(peer))?;
        tokio::select! {
            biased;
            () = self.wait_until(|state| state.is_closed) => Err(interrupted(peer)),
            result = call => result,
        }
    }

    /// Passes a stream of requests from `peer` to `serve`. When the gate closes, the requests end and the responses end
    /// with an error, so that the peer reconnects and repeats what was not answered.
    pub(crate) fn stream<Q: Send + 'static, A: Send + 'static>(
        self: &Arc<Self>,
        peer: NodeId,
        requests: impl Stream<Item = Q> + Send + 'static,
        serve: impl FnOnce(PeerStream<Q>) -> PeerStream<Result<A, PeerError>>,
    ) -> PeerStream<Result<A, PeerError>> {
        let Some(permit) = self.enter() else { return Box::pin(stream::iter([Err(refused(peer))])) };
        // openraft's task keeps the requests until it has passed the last one to the core.
        let requests = requests.take_until(self.closed()).inspect(move |_| {
            let _ = &permit;
        });
        let mut responses = Some(serve(Box::pin(requests)));
        let (gate, mut closed) = (Arc::clone(self), Box::pin(self.closed()));
        Box::pin(stream::poll_fn(move |context| {
            let Some(open) = &mut responses else { return Poll::Ready(None) };
            // Held only during the poll, because the transport may not poll again for a long time.
            let permit = gate.enter();
            if permit.is_some() && closed.poll_unpin(context).is_pending() {
                match open.poll_next_unpin(context) {
                    // The gate may have closed just now, and ended the requests.
                    Poll::Ready(None) if gate.state.lock().is_closed => {}
                    polled => return polled,
                }
            }
            responses = None;
            Poll::Ready(Some(Err(interrupted(peer))))
        }))
    }

    fn enter(self: &Arc<Self>) -> Option<Permit> {
        let mut state = self.state.lock();
        if state.is_closed {
            return None;
        }
        state.users += 1;
        Some(Permit(Arc::clone(self)))
    }

    fn closed(self: &Arc<Self>) -> impl Future<Output = ()> + Send + use<> {
        let gate = Arc::clone(self);
        async move { gate.wait_until(|state| state.is_closed).await }
    }

    async fn wait_until(&self, holds: fn(&GateState) -> bool) {
        loop {
            // Subscribe before checking, so that no change is missed.
            let changed = self.changed.notified();
            if holds(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime;

    const PEER: NodeId = NodeId(2);

    #[tokio::test(start_paused = true)]
    async fn closing_interrupts_open_calls_and_refuses_later_ones() {
        let (gate, start) = (Arc::new(StopGate::default()), runtime::now());
        assert_eq!(gate.call(PEER, async { Ok(1) }).await, Ok(1));
        let (open, ()) = tokio::join!(biased; gate.call::<()>(PEER, std::future::pending()), gate.close());
        assert_eq!((open, runtime::now()), (Err(interrupted(PEER)), start));
        assert_eq!(gate.call(PEER, async { Ok(1) }).await, Err(refused(PEER)));
    }

    #[tokio::test(start_paused = true)]
    async fn closing_waits_a_limited_time_for_the_reader_of_the_requests() {
        for (kept_ms, waited_ms) in [(10, 10), (10 * STOP_GATE_LIMIT_MS, STOP_GATE_LIMIT_MS)] {
            let (gate, start) = (Arc::new(StopGate::default()), runtime::now());
            let _responses = gate.stream::<(), ()>(PEER, stream::pending(), |mut requests| {
                tokio::spawn(async move {
                    requests.next().await;
                    tokio::time::sleep(Duration::from_millis(kept_ms)).await;
                });
                Box::pin(stream::pending())
            });
            gate.close().await;
            assert_eq!(runtime::now() - start, Duration::from_millis(waited_ms));
        }
    }
}
