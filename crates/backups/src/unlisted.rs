//! Remembers the parts that are stored but in no index yet, so that the next attempt of a backup goes on from there.
//!
//! Their keys are only in this node's memory. So another leader, or this one after a restart, sends them again.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bascule_model::time::Millis;

use crate::limits::UNLISTED_LIMIT_MS;
use crate::part::Part;

/// Those parts.
#[derive(Default)]
pub struct Unlisted(Mutex<State>);

#[derive(Default)]
struct State {
    root_key: Option<String>,
    /// By their digests, each with when the last attempt began that needed it.
    parts: BTreeMap<String, (Part, Millis)>,
}

impl Unlisted {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets what an attempt under this root key must not use, and what no attempt has needed for long.
    pub fn begin(&self, root_key: Option<String>, now: Millis) {
        let mut state = self.state();
        let has_same_key = state.root_key == root_key;
        state.parts.retain(|_, (_, needed)| has_same_key && now.since(*needed) < UNLISTED_LIMIT_MS);
        state.root_key = root_key;
    }

    /// The names of the parts, which must not be deleted.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.state().parts.values().map(|(part, _)| part.name.clone()).collect()
    }

    pub(crate) fn get(&self, digest: &str) -> Option<Part> {
        self.state().parts.get(digest).map(|(part, _)| part.clone())
    }

    pub(crate) fn add(&self, part: &Part, now: Millis) {
        self.state().parts.insert(part.digest.clone(), (part.clone(), now));
    }

    pub(crate) fn clear(&self) {
        self.state().parts.clear();
    }
}
