//! Caches the data keys of customer-managed keys for a limited time.
//!
//! A key in use is fetched again in the background after half its time, so callers wait only at its first use. There is
//! one fetch per key at a time. After a failure, callers fail at once instead of queueing behind a slow provider.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use bascule_keyring::data_keys::DataKey;
use bascule_keyring::key_store::{StoreError, StoreFuture};
use bascule_keyring::secret::KeyId;
use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::time::BootMillis;

/// The pause between a failed fetch and the next one.
const RETRY_MS: u64 = 1_000;
/// How long a failure is remembered if nobody asks for the key again.
const FAILURE_KEPT_MS: u64 = 5_000;

type Fetched = Result<Arc<DataKey>, StoreError>;

#[derive(Default)]
struct Entry {
    /// The key, and when the provider was asked for it.
    key: Option<(Arc<DataKey>, BootMillis)>,
    failure: Option<(StoreError, BootMillis)>,
    /// Why the last fetch failed. Unlike `failure`, it stays until a fetch succeeds, and makes no caller fail.
    unresolved: Option<StoreError>,
    fetch: Option<watch::Receiver<Option<Fetched>>>,
}

impl Entry {
    fn is_fetching(&self) -> bool {
        self.fetch.as_ref().is_some_and(|fetch| fetch.has_changed().is_ok())
    }

    fn needs_fetch(&self, now: BootMillis, limit_ms: u64) -> bool {
        self.key.as_ref().is_none_or(|(_, asked)| now.since(*asked) >= limit_ms / 2)
            && self.failure.as_ref().is_none_or(|(_, failed)| now.since(*failed) >= RETRY_MS)
            && !self.is_fetching()
    }

    fn record(&mut self, fetched: &Fetched, asked: BootMillis, now: BootMillis) {
        let key = match fetched {
            Ok(key) => Some((Arc::clone(key), asked)),
            Err(StoreError::Unavailable(_)) => self.key.take(),
            // The key was withdrawn at the provider.
            Err(StoreError::Refused(_) | StoreError::NotConfigured(_)) => None,
        };
        let unresolved = fetched.clone().err();
        *self = Self { key, failure: unresolved.clone().map(|error| (error, now)), unresolved, fetch: None };
    }
}

/// The cache. It has at most one entry for each data key in the view.
pub(crate) struct KeyCache {
    entries: Arc<Mutex<BTreeMap<KeyId, Entry>>>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
}

impl KeyCache {
    pub(crate) fn new(clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        Self { entries: Arc::default(), clock, spawn }
    }

    /// Returns a key that the provider confirmed within `limit_ms`.
    pub(crate) async fn get(
        &self,
        id: KeyId,
        limit_ms: u64,
        fetch: impl FnOnce() -> StoreFuture<'static, DataKey>,
    ) -> Fetched {
        let now = self.clock.boot();
        let running = {
            let mut entries = self.entries.lock();
            let entry = entries.entry(id).or_default();
            if entry.needs_fetch(now, limit_ms) {
                entry.fetch = Some(self.start(id, now, fetch()));
            }
            match (&entry.key, &entry.failure) {
                (Some((key, asked)), _) if now.since(*asked) < limit_ms => return Ok(Arc::clone(key)),
                (_, Some((error, _))) => return Err(error.clone()),
                _ => entry.fetch.clone(),
            }
        };
        let stopped = || StoreError::Unavailable("the node is shutting down".to_owned());
        let mut running = running.ok_or_else(stopped)?;
        let fetched = running.wait_for(Option::is_some).await.ok().and_then(|fetched| (*fetched).clone());
        fetched.ok_or_else(stopped)?
    }

    /// Fetches in a separate task, so that the result is kept even if the caller gives up.
    fn start(
        &self,
        id: KeyId,
        asked: BootMillis,
        fetch: StoreFuture<'static, DataKey>,
    ) -> watch::Receiver<Option<Fetched>> {
        let (sender, receiver) = watch::channel(None);
        let (entries, clock) = (Arc::clone(&self.entries), Arc::clone(&self.clock));
        let work = async move {
            let fetched = fetch.await.map(Arc::new);
            if let Some(entry) = entries.lock().get_mut(&id) {
                entry.record(&fetched, asked, clock.boot());
            }
            sender.send_replace(Some(fetched));
        };
        self.spawn.spawn(TaskKind::Call, Box::pin(work));
        receiver
    }

    /// Erases the keys that are older than their limit. The limit is `None` for a key that may no longer be used.
    pub(crate) fn expire(&self, limit_ms: impl Fn(KeyId) -> Option<u64>) {
        let (now, mut entries) = (self.clock.boot(), self.entries.lock());
        entries.retain(|id, entry| {
            let (fetching, limit_ms) = (entry.is_fetching(), limit_ms(*id));
            entry.key.take_if(|(_, asked)| now.since(*asked) >= limit_ms.unwrap_or(0));
            entry.unresolved.take_if(|_| limit_ms.is_none());
            entry.failure.take_if(|(_, failed)| !fetching && now.since(*failed) >= FAILURE_KEPT_MS);
            fetching || entry.key.is_some() || entry.failure.is_some() || entry.unresolved.is_some()
        });
    }

    /// Returns the keys whose last fetch failed, and why.
    pub(crate) fn failing(&self) -> Vec<(KeyId, StoreError)> {
        self.entries.lock().iter().filter_map(|(id, entry)| Some((*id, entry.unresolved.clone()?))).collect()
    }

    pub(crate) fn clear(&self) {
        self.entries.lock().clear();
    }
}

#[cfg(test)]
mod tests;
