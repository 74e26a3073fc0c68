//! Finds providers by name, restricts each account to its own keys, and adds timeouts and metrics to every call.
//!
//! A key's reference is `ACCOUNT/IDENTIFIER`, where the identifier is the provider's.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Histogram, Meter};

use bascule_keyring::key_store::{Destruction, KeyFiles, KeyStore, KeyStores, LOCAL_PROVIDER, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::{KeyId, Secret};
use bascule_model::ambient::Clock;
use bascule_model::id::ClusterId;
use bascule_model::name::AccountId;
use bascule_slots::FairSlots;

use crate::aws_kms::AwsKms;
use crate::backend::{Backend, malformed_response, refused, unavailable};
use crate::config::{KindConfig, ProviderConfig};
use crate::env::ProviderEnv;
use crate::limits::{
    CALL_LIMIT_MS, IDENTIFIER_LIMIT_BYTES, LOCAL_CALL_LIMIT_MS, NAME_LIMIT_BYTES, PROVIDER_LIMIT_CALLS, TOKEN_POLL_MS,
};
use crate::local::Local;
use crate::pkcs11::Hsm;
use crate::retry::ACCOUNT;
use crate::vault::Vault;

/// The providers of a node.
pub struct Registry(BTreeMap<String, Arc<Provider>>);

struct Provider {
    name: String,
    accounts: Option<BTreeSet<u64>>,
    backend: Arc<dyn Backend>,
    /// Limits the local provider's operations. An external provider limits its attempts instead.
    slots: Option<FairSlots>,
    limit_ms: u64,
    cluster: ClusterId,
    clock: Arc<dyn Clock>,
    metrics: OnceLock<(Counter<u64>, Histogram<f64>)>,
}

impl Registry {
    /// Sets up the local provider and the external ones, without contacting any.
    ///
    /// # Errors
    /// Fails if a provider's CA file, module or source of credentials is missing or invalid.
    pub fn new(
        cluster: ClusterId,
        external: Vec<ProviderConfig>,
        files: Arc<dyn KeyFiles>,
        env: &ProviderEnv,
    ) -> Result<Self, String> {
        let mut providers = BTreeMap::new();
        let mut add = |name: String, accounts, backend: Arc<dyn Backend>| {
            let (slots, limit_ms) = match name.as_str() {
                LOCAL_PROVIDER => (Some(FairSlots::new(PROVIDER_LIMIT_CALLS)), LOCAL_CALL_LIMIT_MS),
                _ => (None, CALL_LIMIT_MS),
            };
            let clock = Arc::clone(&env.clock);
            providers.insert(
                name.clone(),
                Arc::new(Provider {
                    name,
                    accounts,
                    backend,
                    slots,
                    limit_ms,
                    cluster,
                    clock,
                    metrics: OnceLock::new(),
                }),
            );
        };
        add(LOCAL_PROVIDER.to_owned(), None, Arc::new(Local { files, entropy: Arc::clone(&env.entropy) }));
        for ProviderConfig { name, accounts, kind } in external {
            let backend = open_backend(&name, kind, env)?;
            add(name, accounts, backend);
        }
        Ok(Self(providers))
    }

    /// Keeps the providers' tokens from expiring, also while nothing uses them. Never ends.
    pub async fn renew_logins(self: Arc<Self>) {
        join_all(self.0.values().map(|provider| provider.renew_login())).await;
    }

    /// Starts recording metrics.
    pub fn record_metrics(&self, meter: &Meter) {
        let calls = meter
            .u64_counter("bascule.key_provider.calls")
            .with_description(
                "Calls to key providers, by `provider`, `operation` and `outcome`: `ok`, `refused` or `unavailable`.",
            )
            .build();
        let durations = meter
            .f64_histogram("bascule.key_provider.call.duration")
            .with_description("Duration of a call to a key provider, by `provider`.")
            .with_unit("s")
            .build();
        for provider in self.0.values() {
            provider.metrics.get_or_init(|| (calls.clone(), durations.clone()));
        }
    }
}

pub(crate) fn open_backend(name: &str, kind: KindConfig, env: &ProviderEnv) -> Result<Arc<dyn Backend>, String> {
    let backend = match kind {
        KindConfig::Kms(config) => AwsKms::open(config, env),
        KindConfig::Vault(config) => Vault::open(config, env),
        KindConfig::Pkcs11(config) => Hsm::open(config, env),
    };
    backend.map_err(|why| format!("provider `{name}`: {why}"))
}

impl KeyStores for Registry {
    fn get(&self, name: &str, account: u64) -> Result<Arc<dyn KeyStore>, StoreError> {
        let is_allowed =
            |provider: &&Arc<Provider>| provider.accounts.as_ref().is_none_or(|accounts| accounts.contains(&account));
        if let Some(provider) = self.0.get(name).filter(is_allowed) {
            let (provider, owner) = (Arc::clone(provider), AccountId::from_number(account));
            return Ok(Arc::new(AccountStore { provider, account: format!("{account:012}"), owner }));
        }
        let allowed: Vec<&str> = self.0.values().filter(is_allowed).map(|provider| provider.name.as_str()).collect();
        Err(StoreError::NotConfigured(format!(
            "this node has no key provider `{name:.NAME_LIMIT_BYTES$}` for account {account:012}; it has: {}. An operator can add one in `keys.providers`",
            allowed.join(", ")
        )))
    }
}

impl Provider {
    async fn renew_login(&self) {
        loop {
            let _ = tokio::time::timeout(Duration::from_millis(self.limit_ms), self.backend.renew_login()).await;
            tokio::time::sleep(Duration::from_millis(TOKEN_POLL_MS)).await;
        }
    }

    async fn call<T>(
        &self,
        owner: Option<AccountId>,
        operation: &'static str,
        work: StoreFuture<'_, T>,
    ) -> Result<T, StoreError> {
        let (name, began) = (&self.name, self.clock.boot());
        let limited = async {
            let _slot = match &self.slots {
                Some(slots) => Some(slots.acquire(owner).await),
                None => None,
            };
            ACCOUNT.scope(owner, work).await
        };
        let result = tokio::time::timeout(Duration::from_millis(self.limit_ms), limited).await;
        let (outcome, result) = match result.unwrap_or_else(|_| Err(unavailable("it did not respond in time"))) {
            Ok(value) => ("ok", Ok(value)),
            Err(StoreError::Refused(why)) => ("refused", Err(refused(format!("key provider `{name}` refused: {why}")))),
            Err(why) => ("unavailable", Err(unavailable(format!("key provider `{name}` is unavailable: {why}")))),
        };
        if let Some((calls, durations)) = self.metrics.get() {
            let labels = [
                KeyValue::new("provider", name.clone()),
                KeyValue::new("operation", operation),
                KeyValue::new("outcome", outcome),
            ];
            calls.add(1, &labels);
            durations.record(Duration::from_millis(self.clock.boot().since(began)).as_secs_f64(), &labels[..1]);
        }
        result
    }
}

struct AccountStore {
    provider: Arc<Provider>,
    account: String,
    owner: Option<AccountId>,
}

impl AccountStore {
    fn identifier<'a>(&self, reference: &'a str) -> Result<&'a str, StoreError> {
        match reference.split_once('/') {
            Some((account, identifier)) if account == self.account => Ok(identifier),
            _ => Err(refused("the key belongs to another account")),
        }
    }
}

impl KeyStore for AccountStore {
    fn create(&self, id: KeyId) -> StoreFuture<'_, String> {
        Box::pin(async move {
            let name = format!("bascule-{}-{}-{id}", hex::encode(self.provider.cluster.0), self.account);
            let identifier = self.provider.call(self.owner, "create", self.provider.backend.create(&name)).await?;
            if identifier.len() > IDENTIFIER_LIMIT_BYTES {
                return Err(malformed_response());
            }
            Ok(format!("{}/{identifier}", self.account))
        })
    }

    fn wrap<'a>(
        &'a self,
        reference: &'a str,
        context: &'a KeyContext,
        secret: &'a Secret,
    ) -> StoreFuture<'a, WrappedKey> {
        Box::pin(async move {
            let key = self.identifier(reference)?;
            self.provider.call(self.owner, "wrap", self.provider.backend.wrap(key, context, secret)).await
        })
    }

    fn unwrap<'a>(
        &'a self,
        reference: &'a str,
        context: &'a KeyContext,
        wrapped: &'a WrappedKey,
    ) -> StoreFuture<'a, Secret> {
        Box::pin(async move {
            let key = self.identifier(reference)?;
            self.provider.call(self.owner, "unwrap", self.provider.backend.unwrap(key, context, wrapped)).await
        })
    }

    fn destroy<'a>(&'a self, reference: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(async move {
            let key = self.identifier(reference)?;
            self.provider.call(self.owner, "destroy", self.provider.backend.destroy(key)).await
        })
    }

    fn remove_marker<'a>(&'a self, reference: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let key = self.identifier(reference)?;
            self.provider.call(self.owner, "remove_marker", self.provider.backend.remove_marker(key)).await
        })
    }
}
