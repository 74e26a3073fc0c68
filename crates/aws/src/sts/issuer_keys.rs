//! Downloads and caches the keys of registered issuers, using OpenID Connect discovery.

use std::collections::HashMap;
use std::sync::Arc;

use http::header::{ACCEPT, USER_AGENT};
use http_body_util::Full;
use serde_json::Value;
use tokio::sync::Mutex;

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::time::BootMillis;
use bascule_targets::http::Http;

use crate::limits::{ISSUER_DOCUMENT_LIMIT_BYTES, ISSUER_FETCH_INTERVAL_MS, ISSUER_KEYS_LIMIT_MS, ISSUERS_LIMIT_COUNT};
use crate::sts::jwt::{KeySet, WebToken, provider_name};

#[derive(Default)]
struct CachedKeys {
    downloaded: Option<(Arc<KeySet>, BootMillis)>,
    last_attempt: Option<BootMillis>,
}

#[derive(Default)]
struct IssuerEntry {
    cached: parking_lot::Mutex<CachedKeys>,
    /// Held during a download. Tokens whose key is cached do not wait for it.
    download: Arc<Mutex<()>>,
}

impl IssuerEntry {
    fn keys(&self, now: BootMillis) -> Option<Arc<KeySet>> {
        let (keys, at) = self.cached.lock().downloaded.clone()?;
        (now.since(at) < ISSUER_KEYS_LIMIT_MS).then_some(keys)
    }
}

pub(super) struct IssuerKeys {
    http: Arc<Http>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    issuers: parking_lot::Mutex<HashMap<String, Arc<IssuerEntry>>>,
}

impl IssuerKeys {
    pub(super) fn new(http: Http, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        Self { http: Arc::new(http), clock, spawn, issuers: parking_lot::Mutex::default() }
    }

    /// The keys of a registered provider. They are downloaded again if the token names a new key.
    pub(super) async fn get(&self, provider: &str, token: &WebToken<'_>) -> Option<Arc<KeySet>> {
        let entry = self.entry(provider);
        if let Some(keys) = entry.keys(self.clock.boot()).filter(|keys| keys.has_key_for(token)) {
            return Some(keys);
        }
        let guard = Arc::clone(&entry.download).lock_owned().await;
        let last_attempt = entry.cached.lock().last_attempt;
        if last_attempt.is_none_or(|at| self.clock.boot().since(at) >= ISSUER_FETCH_INTERVAL_MS) {
            let (http, clock) = (Arc::clone(&self.http), Arc::clone(&self.clock));
            let (provider, shared) = (provider.to_owned(), Arc::clone(&entry));
            let refresh = async move {
                match discover(&http, &provider).await {
                    Ok(keys) => shared.cached.lock().downloaded = Some((Arc::new(keys), clock.boot())),
                    Err(error) => tracing::warn!(provider, error, "cannot download the keys of an OIDC provider"),
                }
                shared.cached.lock().last_attempt = Some(clock.boot());
                drop(guard);
            };
            // A separate task, so that a client cannot cancel and restart downloads by disconnecting.
            self.spawn.spawn(TaskKind::Call, Box::pin(refresh));
            drop(entry.download.lock().await);
        }
        entry.keys(self.clock.boot())
    }

    fn entry(&self, provider: &str) -> Arc<IssuerEntry> {
        let mut issuers = self.issuers.lock();
        if issuers.len() >= ISSUERS_LIMIT_COUNT && !issuers.contains_key(provider) {
            let oldest = issuers.iter().min_by_key(|(_, entry)| entry.cached.lock().last_attempt);
            if let Some(name) = oldest.map(|(name, _)| name.clone()) {
                issuers.remove(&name);
            }
        }
        Arc::clone(issuers.entry(provider.to_owned()).or_default())
    }
}

async fn discover(http: &Http, provider: &str) -> Result<KeySet, String> {
    let url = format!("https://{}/.well-known/openid-configuration", provider.trim_end_matches('/'));
    let configuration = download(http, &url).await?;
    if provider_name(&configuration["issuer"]) != Some(provider) {
        return Err(format!("`issuer` in {url} is not https://{provider}"));
    }
    let keys_url = configuration["jwks_uri"].as_str().filter(|url| url.starts_with("https://"));
    let keys_url = keys_url.ok_or_else(|| format!("{url} has no `jwks_uri` that starts with https://"))?;
    KeySet::parse(&download(http, keys_url).await?).ok_or_else(|| "the document at `jwks_uri` has no `keys`".to_owned())
}

/// Uses the client for HTTP targets, which follows no redirects and applies `delivery.allow_private`.
async fn download(http: &Http, url: &str) -> Result<Value, String> {
    let failed = |problem: &dyn std::fmt::Display| format!("GET {url:.512}: {problem}");
    let request = http::Request::get(url).header(ACCEPT, "application/json, */*").header(USER_AGENT, "bascule");
    let request = request.body(Full::default()).map_err(|error| failed(&error))?;
    let response =
        http.call(request, ISSUER_DOCUMENT_LIMIT_BYTES).await.map_err(|error| failed(&format!("{error:?}")))?;
    if response.status != 200 {
        return Err(failed(&format!("HTTP status {}", response.status)));
    }
    serde_json::from_slice(&response.body)
        .map_err(|_| failed(&format!("expected JSON of at most {ISSUER_DOCUMENT_LIMIT_BYTES} bytes")))
}
