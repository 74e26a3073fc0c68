//! Tests that accounts take turns at a provider.

use futures_util::future::join_all;
use parking_lot::Mutex;

use bascule_egress::aws::credentials::source::Variables;
use bascule_model::ambient::{Entropy, NoEntropy, PortFuture, Spawn, TaskKind};
use bascule_model::time::{BootMillis, Millis};

use super::*;
use crate::retry::Retry;

struct Still;

impl Clock for Still {
    fn wall(&self) -> Millis {
        Millis(0)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

impl Entropy for Still {
    fn fill(&self, _: &mut [u8]) -> Result<(), NoEntropy> {
        Ok(())
    }
}

impl Spawn for Still {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

    fn block(&self, _: TaskKind, _: Box<dyn FnOnce() + Send>) {}
}

/// Notes the keys in the order in which their destruction begins.
struct Recording {
    retry: Retry,
    keys: Mutex<Vec<String>>,
}

impl Backend for Recording {
    fn create<'a>(&'a self, _: &'a str) -> StoreFuture<'a, String> {
        Box::pin(std::future::pending())
    }

    fn wrap<'a>(&'a self, _: &'a str, _: &'a KeyContext, _: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        Box::pin(std::future::pending())
    }

    fn unwrap<'a>(&'a self, _: &'a str, _: &'a KeyContext, _: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        Box::pin(std::future::pending())
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(self.retry.run(move || async move {
            self.keys.lock().push(key.to_owned());
            tokio::task::yield_now().await;
            Ok(Destruction::Done)
        }))
    }
}

#[tokio::test]
async fn an_account_does_not_wait_for_all_calls_of_another() {
    let still = Arc::new(Still);
    let env = ProviderEnv {
        clock: Arc::clone(&still) as _,
        entropy: Arc::clone(&still) as _,
        spawn: still,
        aws_variables: Variables::default(),
        proxy: None,
    };
    // The local provider has slots for its operations, and the others for their attempts.
    for slots in [Some(FairSlots::new(PROVIDER_LIMIT_CALLS)), None] {
        let backend = Arc::new(Recording { retry: Retry::new(&env), keys: Mutex::default() });
        let provider = Provider {
            name: "any".to_owned(),
            accounts: None,
            backend: Arc::clone(&backend) as _,
            slots,
            limit_ms: 3_600_000,
            cluster: ClusterId([1; 16]),
            clock: Arc::clone(&env.clock),
            metrics: OnceLock::new(),
        };
        let registry = Registry(BTreeMap::from([("any".to_owned(), Arc::new(provider))]));
        let destroy = async |account: u64| {
            let reference = format!("{account:012}/key-{account}");
            registry.get("any", account).unwrap().destroy(&reference).await.unwrap()
        };
        join_all([1; 200].into_iter().chain([2]).map(destroy)).await;
        let position = backend.keys.lock().iter().position(|key| key == "key-2").unwrap();
        assert!(position < 4 * PROVIDER_LIMIT_CALLS, "{position}");
    }
}
