//! Runs the HTTP library's tasks through the `Spawn` port.

use std::sync::Arc;

use bascule_model::ambient::{Spawn, TaskKind};

/// Spawns hyper's background tasks.
#[derive(Clone)]
pub(super) struct PeerExecutor(pub(super) Arc<dyn Spawn>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for PeerExecutor {
    fn execute(&self, work: F) {
        self.0.spawn(TaskKind::Call, Box::pin(work));
    }
}
