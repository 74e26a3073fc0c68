//! Downloads and caches the keys of registered issuers, using OpenID Connect discovery.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;

use bascule_egress::Http;
use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_model::shares;
use bascule_model::time::BootMillis;

use crate::jwt::{KeySet, WebToken};
use crate::kubernetes::KubernetesApi;
use crate::limits::{
    ISSUER_DOWNLOAD_WAIT_MS, ISSUER_FETCH_INTERVAL_MS, ISSUER_KEYS_LIMIT_MS, ISSUER_OUTAGE_LIMIT_MS,
    ISSUER_REFRESH_WAIT_MS, ISSUERS_LIMIT_COUNT,
};
use crate::provider;

#[derive(Default)]
struct CachedKeys {
    downloaded: Option<(Arc<KeySet>, BootMillis)>,
    last_attempt: Option<BootMillis>,
    /// Whether the last attempt failed.
    is_down: bool,
}

impl CachedKeys {
    /// The keys to check a token with. While the issuer is down, a key that is not among them may be a new one.
    fn usable(&self, token: &WebToken<'_>, now: BootMillis) -> Option<Arc<KeySet>> {
        let (keys, at) = self.downloaded.clone()?;
        (now.since(at) < ISSUER_OUTAGE_LIMIT_MS && (!self.is_down || keys.has_key_for(token))).then_some(keys)
    }

    /// How long a call with this token waits for a download, or `None` if it needs none.
    fn wait(&self, token: &WebToken<'_>, now: BootMillis) -> Option<Duration> {
        let known = self.downloaded.as_ref().filter(|(keys, _)| keys.has_key_for(token));
        // An old failure says nothing about the issuer now, which may have withdrawn the key since.
        let has_just_failed = self.is_down && self.last_attempt.is_some_and(|at| now.since(at) < ISSUER_KEYS_LIMIT_MS);
        match known.map_or(u64::MAX, |(_, at)| now.since(*at)) {
            ..ISSUER_KEYS_LIMIT_MS => None,
            ISSUER_OUTAGE_LIMIT_MS.. => Some(Duration::from_millis(ISSUER_DOWNLOAD_WAIT_MS)),
            _ if has_just_failed => Some(Duration::ZERO),
            _ => Some(Duration::from_millis(ISSUER_REFRESH_WAIT_MS)),
        }
    }
}

#[derive(Default)]
struct IssuerEntry {
    cached: parking_lot::Mutex<CachedKeys>,
    /// Held during a download. Tokens whose key is cached do not wait for it.
    download: Arc<Mutex<()>>,
}

/// With the account, if that has its own rules for addresses: another account's failed download must not count for it.
type IssuerName = (Option<AccountId>, String);

/// The cached issuers, each with the account that uses it, or `None` if several do.
#[derive(Default)]
struct Issuers(HashMap<IssuerName, (Option<AccountId>, Arc<IssuerEntry>)>);

impl Issuers {
    fn entry(&mut self, account: AccountId, issuer: IssuerName) -> Arc<IssuerEntry> {
        if self.0.len() >= ISSUERS_LIMIT_COUNT && !self.0.contains_key(&issuer) {
            let uses = self.0.iter().map(|(name, (user, entry))| (*user, entry.cached.lock().last_attempt, name));
            if let Some(oldest) = shares::to_evict(uses).cloned() {
                self.0.remove(&oldest);
            }
        }
        let (user, entry) = self.0.entry(issuer).or_insert_with(|| (Some(account), Arc::default()));
        user.take_if(|user| *user != account);
        Arc::clone(entry)
    }
}

pub(crate) struct IssuerKeys {
    http: Arc<Http>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    issuers: parking_lot::Mutex<Issuers>,
    pub(crate) kubernetes: Option<KubernetesApi>,
}

impl IssuerKeys {
    pub(crate) fn new(http: Arc<Http>, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        Self { http, clock, spawn, issuers: parking_lot::Mutex::default(), kubernetes: None }
    }

    /// The keys of a registered provider. They are downloaded again if they are old or the token names a new key, and
    /// kept if that fails.
    pub(crate) async fn get(&self, account: AccountId, provider: &str, token: &WebToken<'_>) -> Option<Arc<KeySet>> {
        let http = self.http.for_account(account);
        let entry = self.issuers.lock().entry(account, (http.account(), provider.to_owned()));
        let wait = entry.cached.lock().wait(token, self.clock.boot());
        if let Some(wait) = wait {
            // The download goes on after the wait.
            let _ = tokio::time::timeout(wait, self.refresh(http, provider, &entry)).await;
        }
        entry.cached.lock().usable(token, self.clock.boot())
    }

    async fn refresh(&self, http: Http, provider: &str, entry: &Arc<IssuerEntry>) {
        let guard = Arc::clone(&entry.download).lock_owned().await;
        let last_attempt = entry.cached.lock().last_attempt;
        if last_attempt.is_some_and(|at| self.clock.boot().since(at) < ISSUER_FETCH_INTERVAL_MS) {
            return;
        }
        let (clock, kubernetes) = (Arc::clone(&self.clock), self.kubernetes.clone());
        let (provider, shared) = (provider.to_owned(), Arc::clone(entry));
        let download = async move {
            let own = match &kubernetes {
                Some(api) => api.keys(http.outbound(), &provider).await,
                None => None,
            };
            let result = match own {
                Some(result) => result,
                None => provider::keys(&http, &provider).await,
            };
            let mut cached = shared.cached.lock();
            (cached.last_attempt, cached.is_down) = (Some(clock.boot()), result.is_err());
            match result {
                Ok(keys) => cached.downloaded = Some((Arc::new(keys), clock.boot())),
                Err(error) => tracing::warn!(provider, error, "cannot download the keys of an OIDC provider"),
            }
            drop(guard);
        };
        // A separate task, so that a client cannot cancel and restart downloads by disconnecting.
        self.spawn.spawn(TaskKind::Call, Box::pin(download));
        drop(entry.download.lock().await);
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use serde_json::json;

    use super::*;

    #[test]
    fn many_issuers_of_one_account_evict_none_that_another_uses() {
        let mut issuers = Issuers::default();
        let mut entry =
            |account, name: &str| issuers.entry(AccountId::from_number(account).unwrap(), (None, name.to_owned()));
        entry(1, "common");
        let kept = ["own", "common"].map(|name| (name, entry(2, name)));
        for number in 0..2 * ISSUERS_LIMIT_COUNT {
            entry(1, &number.to_string()).cached.lock().last_attempt = Some(BootMillis(1));
        }
        assert!(kept.iter().all(|(name, before)| Arc::ptr_eq(before, &entry(2, name))));
        assert_eq!(issuers.0.len(), ISSUERS_LIMIT_COUNT);
    }

    #[test]
    fn old_keys_are_used_without_waiting_while_the_issuer_is_down() {
        let keys = json!({"keys": [{"kty": "RSA", "kid": "known", "n": "AQAB", "e": "AQAB"}]});
        let keys = Arc::new(KeySet::parse(&keys).unwrap());
        for (key, age_ms, is_down, wait_ms, is_usable) in [
            ("known", ISSUER_KEYS_LIMIT_MS - 1, false, None, true),
            ("known", ISSUER_KEYS_LIMIT_MS, false, Some(ISSUER_REFRESH_WAIT_MS), true),
            ("known", ISSUER_OUTAGE_LIMIT_MS - 1, true, Some(0), true),
            ("known", ISSUER_OUTAGE_LIMIT_MS, true, Some(ISSUER_DOWNLOAD_WAIT_MS), false),
            ("new", 0, false, Some(ISSUER_DOWNLOAD_WAIT_MS), true),
            ("new", 0, true, Some(ISSUER_DOWNLOAD_WAIT_MS), false),
        ] {
            let text = format!("{}.e30.", URL_SAFE_NO_PAD.encode(json!({"kid": key}).to_string()));
            let (token, now) = (WebToken::parse(&text).ok().unwrap(), BootMillis(age_ms));
            let downloaded = Some((Arc::clone(&keys), BootMillis(0)));
            let cached = CachedKeys { downloaded, last_attempt: Some(now), is_down };
            let found = (cached.wait(&token, now), cached.usable(&token, now).is_some());
            assert_eq!(found, (wait_ms.map(Duration::from_millis), is_usable), "{key} {age_ms} {is_down}");

            let failed_long_ago = CachedKeys { last_attempt: Some(BootMillis(0)), ..cached };
            assert_ne!(failed_long_ago.wait(&token, now), Some(Duration::ZERO), "{key} {age_ms} {is_down}");
        }
    }
}
