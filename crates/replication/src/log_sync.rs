//! Lets apply wait until this node has synced a group's log. Raft applies an entry once a majority has it, and that
//! majority need not include this node.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The sync of a group's latest append. Appends are synced in order. Clones share it, and only one task may wait.
#[derive(Clone, Default)]
pub(crate) struct LogSync(Arc<Mutex<Option<oneshot::Receiver<()>>>>);

impl LogSync {
    /// Call this before an append. Send when it is synced, and drop the sender if it fails.
    pub(crate) fn begin_append(&self) -> oneshot::Sender<()> {
        let (synced, latest) = oneshot::channel();
        *self.0.lock() = Some(latest);
        synced
    }

    /// Waits until all appends so far are synced.
    pub(crate) async fn wait(&self) -> io::Result<()> {
        let Some(latest) = self.0.lock().take() else { return Ok(()) };
        latest.await.map_err(|_| io::Error::other("cannot apply entries, because the Raft log could not be synced"))
    }
}
