//! Reaches the providers that hold the keys of the CA and of role tokens. A provider is opened at its first use.
//!
//! The calls run on a runtime of their own, because the certificate library blocks while it waits for a signature, and
//! commands such as `basculed issue` have no other runtime.

use std::future::Future;
use std::sync::{Arc, LazyLock, PoisonError, mpsc};

use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use bascule_keyring::key_store::{StoreError, StoreFuture};
use bascule_keyring::signer::{ExternalKey, KeyUse, Signers};
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_pki::authority_key;
use bascule_providers::config;
use bascule_providers::env::ProviderEnv;
use bascule_providers::signing::Signer;

use crate::config::signers::NodeSigners;
use crate::process::system::{self, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::trust::{key_providers, outbound_proxy};

/// It is never shut down, since a PKCS#11 module may hang in it. Two threads check signatures for busy targets.
static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| system::runtime("bascule-signer", Some(2)));

type Outcome<T> = Result<T, StoreError>;

fn spawner() -> Outcome<Arc<TaskSpawner>> {
    let runtime =
        RUNTIME.as_ref().map_err(|error| StoreError::Unavailable(format!("cannot start a thread: {error}")))?;
    Ok(Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms)))
}

fn interrupted<T>() -> Outcome<T> {
    Err(StoreError::Unavailable("the call to the signer was interrupted".to_owned()))
}

impl NodeSigners {
    /// Like [`Signers::create`], but blocks.
    ///
    /// # Errors
    /// Fails if the provider is not configured, or fails.
    pub fn create_blocking(&self, provider: &str, purpose: KeyUse) -> Outcome<ExternalKey> {
        self.wait(provider, move |signer| async move { signer.create(purpose).await })
    }

    fn signer(&self, name: &str) -> Result<Arc<Signer>, String> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(signer) = open.get(name) {
            return Ok(Arc::clone(signer));
        }
        let configured = self.providers.as_deref().map_or(Ok(Vec::new()), config::load)?;
        let config = configured.into_iter().find(|config| config.name() == name);
        let config = config.ok_or("`keys.providers` does not define it; add it there, and restart the node")?;
        let env = ProviderEnv {
            clock: Arc::new(System),
            entropy: Arc::new(System),
            spawn: spawner().map_err(|error| error.to_string())?,
            aws_variables: key_providers::aws_variables(),
            proxy: outbound_proxy::with_login(self.proxy.clone()).map_err(|error| error.chain())?,
        };
        let signer = Arc::new(Signer::open(config, &env)?);
        Ok(Arc::clone(open.entry(name.to_owned()).or_insert(signer)))
    }

    /// Starts a call, which runs to its end even if the caller leaves, and gives its outcome to `done`.
    fn start<T, F>(
        &self,
        provider: &str,
        call: impl FnOnce(Arc<Signer>) -> F + Send + 'static,
        done: impl FnOnce(Outcome<T>) + Send + 'static,
    ) -> Outcome<()>
    where
        T: Send + 'static,
        F: Future<Output = Outcome<T>> + Send + 'static,
    {
        let (this, name) = (self.clone(), provider.to_owned());
        let work = async move {
            let outcome = match this.signer(&name) {
                Ok(signer) => call(signer).await,
                Err(why) => Err(StoreError::NotConfigured(format!("signer `{name}` cannot be used: {why}"))),
            };
            done(outcome);
        };
        spawner()?.spawn(TaskKind::Call, Box::pin(work));
        Ok(())
    }

    fn wait<T, F>(&self, provider: &str, call: impl FnOnce(Arc<Signer>) -> F + Send + 'static) -> Outcome<T>
    where
        T: Send + 'static,
        F: Future<Output = Outcome<T>> + Send + 'static,
    {
        // Unlike tokio's channel, this one may also block the thread that starts the node.
        let (done, outcome) = mpsc::sync_channel(1);
        self.start(provider, call, move |it| drop(done.send(it)))?;
        outcome.recv().unwrap_or_else(|_| interrupted())
    }
}

impl Signers for NodeSigners {
    fn create<'a>(&'a self, provider: &'a str, purpose: KeyUse) -> StoreFuture<'a, ExternalKey> {
        let (done, outcome) = oneshot::channel();
        Box::pin(async move {
            let call = move |signer: Arc<Signer>| async move { signer.create(purpose).await };
            self.start(provider, call, move |it| drop(done.send(it)))?;
            outcome.await.unwrap_or_else(|_| interrupted())
        })
    }

    fn sign<'a>(&'a self, key: &'a ExternalKey, message: &'a [u8]) -> StoreFuture<'a, Vec<u8>> {
        let ((done, outcome), owned, message) = (oneshot::channel(), key.clone(), message.to_vec());
        Box::pin(async move {
            let call = move |signer: Arc<Signer>| async move { signer.sign(&owned, &message).await };
            self.start(&key.provider, call, move |it| drop(done.send(it)))?;
            outcome.await.unwrap_or_else(|_| interrupted())
        })
    }
}

impl authority_key::Signer for NodeSigners {
    fn sign_blocking(&self, key: &ExternalKey, message: &[u8]) -> Result<Vec<u8>, String> {
        let (owned, message) = (key.clone(), message.to_vec());
        let signed = self.wait(&key.provider, move |signer| async move { signer.sign(&owned, &message).await });
        signed.map_err(|error| error.to_string())
    }
}
