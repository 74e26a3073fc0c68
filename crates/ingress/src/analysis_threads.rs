//! Runs the analysis of policies and schemas outside the async runtime, on a bounded number of threads.

use std::sync::LazyLock;

use tokio::sync::oneshot;

use bascule_api::status::Refusal;
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_slots::FairSlots;

use crate::audit::caller_account;
use crate::errors;

/// A limit on the analyses that run at once in this process. The accounts take turns.
pub struct AnalysisThreads(LazyLock<FairSlots>);

/// For questions about an account.
pub static QUERIES: AnalysisThreads = AnalysisThreads(LazyLock::new(|| FairSlots::new(1)));
/// For policies that are being stored, so that they never wait for queries.
pub(crate) static WRITES: AnalysisThreads = AnalysisThreads(LazyLock::new(|| FairSlots::new(2)));
/// For compiling, comparing and searching schemas.
pub static SCHEMAS: AnalysisThreads = AnalysisThreads(LazyLock::new(|| FairSlots::new(2)));

impl AnalysisThreads {
    /// Runs `work` on one of these threads.
    pub async fn run<T: Send + 'static>(
        &'static self,
        spawn: &dyn Spawn,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let slot = self.0.acquire(caller_account()).await;
        let (send, done) = oneshot::channel();
        // The thread holds the slot, so cancelling calls cannot exceed the limit.
        spawn.block(
            TaskKind::Call,
            Box::new(move || {
                drop(send.send(work()));
                drop(slot);
            }),
        );
        done.await.map_err(|_| errors::internal("an analysis stopped unexpectedly"))
    }
}
