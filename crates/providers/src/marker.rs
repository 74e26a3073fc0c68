//! Makes the destruction of a key repeatable at providers that keep no trace of a deleted key.
//!
//! A crash, a timeout or a change of leader can lose the result of a deletion. The next attempt then finds no key, just
//! as it would at the wrong server. So an unused key, the marker, is first created next to the key. Only a provider
//! that had the key can have its marker. A record in the cluster could not show this, because each node has its own
//! provider settings.
//!
//! The marker has the key's name and the suffix `-destroyed`, and is removed afterwards. An operator can delete a
//! marker that remains once the key is destroyed. If the marker cannot be created, the key is still destroyed, but an
//! interrupted destruction then needs `--accept-missing`.

use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};

/// A provider whose keys are identified by names that the caller chooses.
pub(crate) trait NamedKeys: Sync {
    fn exists<'a>(&'a self, name: &'a str) -> StoreFuture<'a, bool>;
    fn add<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()>;
    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()>;
}

/// Later releases must find the markers of earlier ones, so this name cannot change.
fn marker_of(key: &str) -> String {
    format!("{key}-destroyed")
}

/// Deletes a key and leaves its marker.
pub(crate) async fn destroy(keys: &dyn NamedKeys, key: &str) -> Result<Destruction, StoreError> {
    let marker = marker_of(key);
    // The key is looked up first: the marker is created before the key is deleted, so one of them is always found.
    let has_key = keys.exists(key).await?;
    let has_marker = match keys.exists(&marker).await {
        // The credentials may be limited to the key's own name.
        Err(StoreError::Refused(_)) => false,
        found => found?,
    };
    if !has_key {
        return Ok(if has_marker { Destruction::Done } else { Destruction::NotFound });
    }
    // A full token, or credentials that may no longer create keys, must not keep a key alive.
    if !has_marker && let Err(error) = keys.add(&marker).await {
        tracing::warn!(
            key,
            %error,
            "cannot create a marker at the key provider; destroying the key without one, so an interrupted \
             destruction may need `--accept-missing`"
        );
    }
    keys.delete(key).await?;
    Ok(Destruction::Done)
}

/// Deletes the marker of a key, if there is one.
pub(crate) async fn remove(keys: &dyn NamedKeys, key: &str) -> Result<(), StoreError> {
    let marker = marker_of(key);
    if keys.exists(&marker).await? { keys.delete(&marker).await } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use parking_lot::Mutex;

    use super::*;
    use crate::backend::{refused, unavailable};

    #[derive(Default)]
    struct Memory {
        names: Mutex<BTreeSet<String>>,
        /// How many more calls are answered. The next one still takes effect, and later ones do not.
        answers: Mutex<Option<i32>>,
        is_full: bool,
        /// Whether the credentials are limited to the name `k`.
        is_limited: bool,
    }

    impl Memory {
        fn with_key() -> Self {
            Self { names: Mutex::new(BTreeSet::from(["k".to_owned()])), ..Self::default() }
        }

        fn call<T: Send + 'static>(&self, work: impl FnOnce(&mut BTreeSet<String>) -> T) -> StoreFuture<'static, T> {
            let left = self.answers.lock().as_mut().map_or(1, |left| std::mem::replace(left, *left - 1));
            let result = (left >= 0).then(|| work(&mut self.names.lock()));
            Box::pin(std::future::ready(result.filter(|_| left > 0).ok_or_else(|| unavailable("no response"))))
        }

        fn names(&self) -> Vec<String> {
            self.names.lock().iter().cloned().collect()
        }
    }

    impl NamedKeys for Memory {
        fn exists<'a>(&'a self, name: &'a str) -> StoreFuture<'a, bool> {
            if self.is_limited && name != "k" {
                return Box::pin(std::future::ready(Err(refused("permission denied"))));
            }
            self.call(|names| names.contains(name))
        }

        fn add<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
            if self.is_full || self.is_limited {
                return Box::pin(std::future::ready(Err(refused("it is full"))));
            }
            self.call(|names| names.extend([name.to_owned()]))
        }

        fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
            self.call(|names| names.retain(|other| other != name))
        }
    }

    #[tokio::test]
    async fn only_the_right_provider_confirms_a_destruction_that_was_interrupted_at_any_step() {
        // With four answers the attempt succeeds, and its caller fails to record that.
        for answers in 0..=4 {
            let (right, wrong) = (Memory::with_key(), Memory::default());
            *right.answers.lock() = Some(answers);
            assert_eq!(destroy(&right, "k").await.is_ok(), answers == 4, "{answers}");
            *right.answers.lock() = None;
            for _ in 0..2 {
                assert_eq!(destroy(&wrong, "k").await, Ok(Destruction::NotFound), "{answers}");
                assert_eq!(destroy(&right, "k").await, Ok(Destruction::Done), "{answers}");
                assert_eq!(right.names(), ["k-destroyed"], "{answers}");
            }
            assert_eq!(destroy(&right, "other").await, Ok(Destruction::NotFound), "{answers}");
            for provider in [&right, &wrong] {
                remove(provider, "k").await.unwrap();
                assert!(provider.names().is_empty(), "{answers}");
            }
        }
    }

    #[tokio::test]
    async fn key_is_destroyed_even_if_its_marker_cannot_be_created() {
        for (is_full, is_limited) in [(true, false), (false, true)] {
            let provider = Memory { is_full, is_limited, ..Memory::with_key() };
            assert_eq!(destroy(&provider, "k").await, Ok(Destruction::Done));
            assert!(provider.names().is_empty());
            assert_eq!(destroy(&provider, "k").await, Ok(Destruction::NotFound));
        }
    }
}
