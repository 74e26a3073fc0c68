//! A watch channel that wakes waiters in arrival order. Tokio's wakes them in random order, which would make
//! simulations nondeterministic.

use std::sync::Arc;

use openraft::async_runtime::watch::{self, RecvError, SendError, Watch};
use openraft::{OptionalSend, OptionalSync};
use tokio::sync::Notify;
use tokio::sync::watch as tokio_watch;

/// The watch channel implementation.
#[derive(Debug)]
pub struct FifoWatch;

/// The sending half. Dropping the last sender closes the channel.
pub struct Sender<T> {
    /// Declared first, so that the channel closes before the next field's drop wakes the receivers.
    value: tokio_watch::Sender<T>,
    moved: NotifyOnDrop,
}

/// Wakes all waiters when dropped.
struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

/// The receiving half.
pub struct Receiver<T> {
    value: tokio_watch::Receiver<T>,
    moved: Arc<Notify>,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self { value: self.value.clone(), moved: NotifyOnDrop(Arc::clone(&self.moved.0)) }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self { value: self.value.clone(), moved: Arc::clone(&self.moved) }
    }
}

impl Watch for FifoWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = tokio_watch::Ref<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let (send, receive) = tokio_watch::channel(init);
        let moved = Arc::new(Notify::new());
        (Sender { value: send, moved: NotifyOnDrop(Arc::clone(&moved)) }, Receiver { value: receive, moved })
    }
}

impl<T: OptionalSend + OptionalSync> watch::WatchSender<FifoWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        let sent = self.value.send(value).map_err(|error| SendError(error.0));
        self.moved.0.notify_waiters();
        sent
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        let modified = self.value.send_if_modified(modify);
        if modified {
            self.moved.0.notify_waiters();
        }
        modified
    }

    fn borrow_watched(&self) -> tokio_watch::Ref<'_, T> {
        self.value.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver { value: self.value.subscribe(), moved: Arc::clone(&self.moved.0) }
    }
}

impl<T: OptionalSend + OptionalSync> watch::WatchReceiver<FifoWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            // Subscribe before checking, so that no change is missed.
            let moved = self.moved.notified();
            match self.value.has_changed() {
                Ok(true) => {
                    self.value.mark_unchanged();
                    return Ok(());
                }
                Ok(false) => moved.await,
                // The channel is closed, so this immediately returns an unseen change or an error.
                Err(_) => return self.value.changed().await.map_err(|_| RecvError(())),
            }
        }
    }

    fn borrow_watched(&self) -> tokio_watch::Ref<'_, T> {
        self.value.borrow()
    }

    fn borrow_and_update(&mut self) -> tokio_watch::Ref<'_, T> {
        self.value.borrow_and_update()
    }
}
