//! A request stream that can be dropped while the HTTP library still holds it.
//!
//! While flow control blocks a request, the library keeps the stream without polling it. While openraft's stream reads the
//! log, it holds a lock that the next stream to that peer needs, so replication could stall unless the stream is dropped.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;
use parking_lot::Mutex;

use crate::peers::PeerStream;

type Shared<T> = Arc<Mutex<Option<PeerStream<T>>>>;

/// A guard that drops the request stream when it goes out of scope.
pub(super) struct CancelOnDrop<T>(Shared<T>);

/// The stream given to the HTTP library.
pub(super) struct CancellableRequests<T>(Shared<T>);

/// Wraps a request stream and returns a guard that cancels it.
pub(super) fn cancellable<T>(requests: PeerStream<T>) -> (CancelOnDrop<T>, CancellableRequests<T>) {
    let shared = Arc::new(Mutex::new(Some(requests)));
    (CancelOnDrop(Arc::clone(&shared)), CancellableRequests(shared))
}

impl<T> Drop for CancelOnDrop<T> {
    fn drop(&mut self) {
        let requests = self.0.lock().take();
        drop(requests);
    }
}

impl<T> Stream for CancellableRequests<T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.lock().as_mut().map_or(Poll::Ready(None), |requests| requests.as_mut().poll_next(context))
    }
}
