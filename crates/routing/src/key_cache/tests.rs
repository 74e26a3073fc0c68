//! Tests the cache against a slow provider, in virtual time.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bascule_keyring::secret::Secret;
use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use tokio::time::{Instant, sleep};

use super::*;

const LIMIT_MS: u64 = 300_000;
const PROVIDER_MS: u64 = 2_000;

struct Virtual(Instant);

impl Clock for Virtual {
    fn wall(&self) -> Millis {
        Millis(0)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(self.0.elapsed().as_millis() as u64)
    }
}

impl Spawn for Virtual {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

struct Fixture {
    cache: KeyCache,
    calls: AtomicU32,
}

impl Fixture {
    fn new() -> Self {
        let ambient = Arc::new(Virtual(Instant::now()));
        Self { cache: KeyCache::new(ambient.clone(), ambient), calls: AtomicU32::new(0) }
    }

    /// After a pause, asks for the key. Returns whether that succeeded, whether it waited, and the calls so far.
    async fn get(&self, pause_s: u64, failure: Option<StoreError>) -> (bool, bool, u32) {
        sleep(Duration::from_secs(pause_s)).await;
        let (id, began) = (KeyId::from_random([1; 12]), Instant::now());
        let fetch = || -> StoreFuture<'static, DataKey> {
            self.calls.fetch_add(1, Ordering::Relaxed);
            Box::pin(async move {
                sleep(Duration::from_millis(PROVIDER_MS)).await;
                failure.map_or_else(|| Ok(DataKey::new(id, Secret::new([2; 32]))), Err)
            })
        };
        let found = self.cache.get(id, LIMIT_MS, fetch).await;
        (found.is_ok(), !began.elapsed().is_zero(), self.calls.load(Ordering::Relaxed))
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_outlasts_an_outage_only_until_its_time_limit() {
    let (it, down) = (Fixture::new(), || Some(StoreError::Unavailable("down".to_owned())));
    assert_eq!(tokio::join!(it.get(0, None), it.get(0, None)), ((true, true, 1), (true, true, 1)));
    assert_eq!(it.get(100, down()).await, (true, false, 1));
    assert_eq!(it.get(100, down()).await, (true, false, 2));
    assert_eq!(it.get(97, down()).await, (true, false, 3));
    assert_eq!(it.get(1, down()).await, (false, false, 3));
    it.cache.expire(|_| Some(LIMIT_MS));
    assert_eq!(it.cache.failing().len(), 1);
    assert_eq!(it.get(3, None).await, (false, false, 4));
    assert_eq!(it.get(3, None).await, (true, false, 4));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_by_the_provider_ends_the_use_of_a_cached_key() {
    let (it, refused) = (Fixture::new(), || Some(StoreError::Refused("disabled".to_owned())));
    assert!(it.get(0, None).await.0 && it.get(150, refused()).await.0);
    assert!(!it.get(5, refused()).await.0);
}

#[tokio::test(start_paused = true)]
async fn an_unused_key_is_erased() {
    let it = Fixture::new();
    it.get(0, None).await;
    for (pause_ms, kept) in [(0, 1), (LIMIT_MS, 0)] {
        sleep(Duration::from_millis(pause_ms)).await;
        it.cache.expire(|_| Some(LIMIT_MS));
        assert_eq!(it.cache.entries.lock().len(), kept);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_reported_until_a_fetch_succeeds_or_the_key_is_disabled() {
    for is_disabled in [false, true] {
        let it = Fixture::new();
        it.get(0, Some(StoreError::Refused("retired".to_owned()))).await;
        sleep(Duration::from_millis(LIMIT_MS)).await;
        it.cache.expire(|_| Some(LIMIT_MS));
        assert_eq!(it.cache.failing().len(), 1);
        if is_disabled {
            it.cache.expire(|_| None);
        } else {
            assert!(it.get(0, None).await.0);
        }
        assert!(it.cache.failing().is_empty());
    }
}
