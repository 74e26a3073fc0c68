//! The clock, randomness and threads that providers use.

use std::sync::Arc;

use tokio::sync::oneshot;

use bascule_egress::aws::credentials::source::Variables;
use bascule_egress::{Egress, Outbound, Proxy};
use bascule_keyring::key_store::StoreError;
use bascule_model::ambient::{Clock, Entropy, Spawn, TaskKind};
use bascule_pki::client::OutboundConfig;

/// What providers need from the process.
#[derive(Clone)]
pub struct ProviderEnv {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for keys and nonces.
    pub entropy: Arc<dyn Entropy>,
    /// Spawns tasks.
    pub spawn: Arc<dyn Spawn>,
    /// The variables that say where an AWS role's credentials come from.
    pub aws_variables: Variables,
    /// The node's outbound proxy.
    pub proxy: Option<Arc<Proxy>>,
}

impl ProviderEnv {
    /// Unlike a target's address, a provider's comes from the operator, so it may be private.
    pub(crate) fn outbound(&self, roots: OutboundConfig) -> Outbound {
        Outbound::new(roots, Egress::anywhere(), Arc::clone(&self.clock), Arc::clone(&self.spawn))
            .with_proxy(self.proxy.clone())
    }
}

/// Runs `work` on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static, E: From<StoreError> + Send + 'static>(
    spawn: &dyn Spawn,
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, E> {
    let (done, result) = oneshot::channel();
    spawn.block(TaskKind::Call, Box::new(move || drop(done.send(work()))));
    result.await.unwrap_or_else(|_| Err(StoreError::Unavailable("the call was interrupted".to_owned()).into()))
}
