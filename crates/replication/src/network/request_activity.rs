//! Observes how the transport reads the requests of an append stream.
//!
//! openraft builds a request only when the transport asks for one. If the transport stops asking, no request is
//! outstanding and nothing times out, although entries are waiting. Raft heartbeats use another stream and still work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;

use futures_util::task::AtomicWaker;
use futures_util::{StreamExt, stream};

use crate::peers::PeerStream;

/// What the transport has done with one stream of requests.
#[derive(Default)]
pub(super) struct RequestActivity {
    sent: AtomicU64,
    was_polled: AtomicBool,
    is_aborted: AtomicBool,
    reader: AtomicWaker,
}

impl RequestActivity {
    /// Returns the stream to give to the transport, and its activity.
    pub(super) fn observe<T: 'static>(mut requests: PeerStream<T>) -> (PeerStream<T>, Arc<Self>) {
        let activity = Arc::new(Self::default());
        let observed = Arc::clone(&activity);
        let requests = stream::poll_fn(move |context| {
            observed.reader.register(context.waker());
            observed.was_polled.store(true, Ordering::Release);
            let polled = requests.poll_next_unpin(context);
            if matches!(polled, Poll::Ready(Some(_))) {
                observed.sent.fetch_add(1, Ordering::AcqRel);
            }
            polled
        });
        (Box::pin(requests), activity)
    }

    /// How many requests the transport has taken.
    pub(super) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Acquire)
    }

    /// Marks the stream as failed. Its reader notices at the next response or timeout.
    pub(super) fn abort(&self) {
        self.is_aborted.store(true, Ordering::Release);
    }

    pub(super) fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::Acquire)
    }

    /// Whether the transport has asked for a request since the last probe. Wakes it, so that it asks again before the
    /// next probe if it is waiting for one.
    pub(super) fn probe(&self) -> bool {
        let was_polled = self.was_polled.swap(false, Ordering::AcqRel);
        self.reader.wake();
        was_polled
    }
}
