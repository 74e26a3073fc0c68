//! Suspends all of a node's listeners while its disk hangs, so that callers go elsewhere instead of waiting.
//!
//! Every call of every listener must be admitted to the audit log, so that is where calls are refused. These refusals
//! are only counted in memory, and their summary is written afterwards.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_audit::record::{Log, Record};
use bascule_audit::recorder::{Priority, Recorder, Unwritable};
use bascule_model::ambient::PortFuture;
use bascule_model::name::AccountId;

/// How long work that has begun may still take. It may not need the disk that hangs.
const GRACE: Duration = Duration::from_millis(250);

/// Why the node serves no calls, if so. Clones share the state.
#[derive(Debug, Clone, Default)]
pub struct Suspension(watch::Sender<Option<String>>);

impl Suspension {
    /// Suspends the node, or lets it serve again. Callers of all accounts see the reason.
    pub fn set(&self, reason: Option<String>) {
        if *self.0.borrow() != reason {
            self.0.send_replace(reason);
        }
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    /// Waits until the node is suspended, and returns the reason.
    pub(crate) async fn begun(&self) -> String {
        let mut state = self.0.subscribe();
        // `self` owns the sender, so the wait cannot fail.
        state.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Waits until the node serves calls.
    pub(crate) async fn ended(&self) {
        let _ = self.0.subscribe().wait_for(Option::is_none).await;
    }

    /// Runs `work`, but fails with the reason shortly after the node is suspended.
    pub(crate) async fn interrupt<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        let interrupted = async {
            let reason = self.begun().await;
            tokio::time::sleep(GRACE).await;
            reason
        };
        tokio::select! {
            biased;
            output = work => Ok(output),
            reason = interrupted => Err(reason),
        }
    }
}

/// The error for a call that had no effect. Clients of all releases try another node after this reason.
pub(crate) fn refused(reason: &str) -> Refusal {
    Refusal::new(Reason::Draining, format!("this node serves no calls for now, because {reason}; try another node"))
}

/// The error for a change that was interrupted.
pub(crate) fn outcome_unknown(reason: &str) -> Refusal {
    let message =
        format!("this node gave up on the call, because {reason}. It may still take effect; use another node");
    Refusal::new(Reason::OutcomeUnknown, message)
}

/// Admits no call and waits for no sync while the node is suspended.
pub(crate) struct SuspendableRecorder {
    pub(crate) inner: Arc<dyn Recorder>,
    pub(crate) suspension: Suspension,
}

impl Recorder for SuspendableRecorder {
    fn admit(&self, log: Log, priority: Priority) -> Result<(), Unwritable> {
        self.inner.admit(log, priority)?;
        self.suspension.reason().map_or(Ok(()), |reason| Err(Unwritable(reason)))
    }

    fn has_share(&self, log: Log, account: AccountId, accounts: usize) -> bool {
        self.inner.has_share(log, account, accounts)
    }

    fn append(&self, record: &Record<'_>) {
        self.inner.append(record);
    }

    fn sync(&self, log: Log) -> PortFuture<'_, Result<(), Unwritable>> {
        let synced = self.inner.sync(log);
        Box::pin(async move { self.suspension.interrupt(synced).await.map_err(Unwritable)? })
    }
}
