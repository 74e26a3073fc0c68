//! Lets the responses of calls that end together share one system call and one packet.
//!
//! The runtime runs a connection's task directly after the call that woke it, so it would write each response alone.

use std::io::IoSlice;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

/// A larger write gains little. A write of several slices gains nothing: the HTTP/2 library adds no frames to it.
const SMALL_WRITE_BYTES: usize = 1_024;

/// The state of one connection.
#[derive(Default)]
pub(super) struct WriteDelay {
    open_calls: Arc<()>,
    has_yielded: bool,
}

impl WriteDelay {
    /// Returns what each unary call of the connection must own while it is open.
    pub(super) fn open_calls(&self) -> Weak<()> {
        Arc::downgrade(&self.open_calls)
    }

    /// Lets the tasks that are ready run once before a small write, unless no other call is open.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<()> {
        let is_small = matches!(parts, [only] if only.len() < SMALL_WRITE_BYTES);
        self.has_yielded = !self.has_yielded && is_small && Arc::strong_count(&self.open_calls) > 1;
        if self.has_yielded { pin!(tokio::task::yield_now()).poll(cx) } else { Poll::Ready(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_small_write_beside_an_open_call_waits_and_only_once() {
        for (sizes, is_call_open, expected) in
            [(&[100][..], true, 2), (&[100], false, 1), (&[SMALL_WRITE_BYTES], true, 1), (&[9, 300], true, 1)]
        {
            let mut delay = WriteDelay::default();
            let _call = delay.open_calls().upgrade().filter(|_| is_call_open);
            let parts: Vec<_> = sizes.iter().map(|size| IoSlice::new(&[0; SMALL_WRITE_BYTES][..*size])).collect();
            for write in 0..2 {
                let mut polls = 0;
                std::future::poll_fn(|cx| {
                    polls += 1;
                    delay.poll(cx, &parts)
                })
                .await;
                assert_eq!(polls, expected, "write {write} of {sizes:?}, {is_call_open}");
            }
        }
    }
}
