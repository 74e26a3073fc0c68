//! A signal that aborts a connection from another task.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Context;

use futures_util::task::AtomicWaker;

/// A connection's abort signal. Clones share the same signal.
#[derive(Clone, Default)]
pub(crate) struct AbortSignal(Arc<AbortSignalState>);

#[derive(Default)]
struct AbortSignalState {
    off: AtomicBool,
    reader: AtomicWaker,
}

impl std::fmt::Debug for AbortSignal {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("AbortSignal").field(&self.0.off.load(Ordering::Relaxed)).finish()
    }
}

impl AbortSignal {
    /// Aborts the connection, so that its reads and writes fail.
    pub(crate) fn trigger(&self) {
        self.0.off.store(true, Ordering::Release);
        self.0.reader.wake();
    }

    /// Called before every read and write. Registers the task to be woken on abort; one waker suffices because the same
    /// task reads and writes.
    ///
    /// # Errors
    /// Fails with [`io::ErrorKind::ConnectionAborted`] if the connection was aborted.
    pub(super) fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        // Register before checking, so that a concurrent abort wakes the task.
        self.0.reader.register(cx.waker());
        match self.0.off.load(Ordering::Acquire) {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn abort_is_permanent() {
        let abort = AbortSignal::default();
        let check =
            |abort: &AbortSignal| abort.check(&Context::from_waker(Waker::noop())).map_err(|error| error.kind());
        assert_eq!(check(&abort), Ok(()));
        abort.clone().trigger();
        assert_eq!(check(&abort), Err(io::ErrorKind::ConnectionAborted));
        assert_eq!(check(&abort), Err(io::ErrorKind::ConnectionAborted));
    }
}
