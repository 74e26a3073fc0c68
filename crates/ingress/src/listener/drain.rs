//! A signal that drains a connection: in-flight calls finish, and streams ask their client to reconnect.

use std::sync::Arc;

use tokio::sync::watch;

/// A connection's drain signal. Clones share the same signal.
#[derive(Clone)]
pub(crate) struct DrainSignal(Arc<watch::Sender<bool>>);

impl Default for DrainSignal {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(false)))
    }
}

impl std::fmt::Debug for DrainSignal {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("DrainSignal").field(&*self.0.borrow()).finish()
    }
}

impl DrainSignal {
    /// Starts draining the connection.
    pub(crate) fn trigger(&self) {
        self.0.send_replace(true);
    }

    /// Resolves when draining starts.
    pub(crate) fn triggered(&self) -> impl Future<Output = ()> + Send + use<> {
        let (kept, mut asked) = (self.clone(), self.0.subscribe());
        async move {
            // This future keeps the sender alive, so the wait cannot fail.
            let _ = asked.wait_for(|asked| *asked).await;
            drop(kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn drain_signal_reaches_current_and_later_waiters() {
        let drain = DrainSignal::default();
        let mut waits = Box::pin(drain.triggered());
        let mut cx = Context::from_waker(Waker::noop());
        assert!(waits.as_mut().poll(&mut cx).is_pending());
        drain.clone().trigger();
        assert!(waits.as_mut().poll(&mut cx).is_ready());
        assert!(Box::pin(drain.triggered()).as_mut().poll(&mut cx).is_ready());
    }
}
