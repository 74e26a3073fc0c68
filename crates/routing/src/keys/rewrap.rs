//! Moves data keys from one customer-managed key to another.
//!
//! A rewrap has no job record. Each call derives from the view what is left, so an interrupted one is simply repeated.

use std::collections::BTreeSet;

use bascule_keyring::secret::KeyId;
use bascule_model::ambient::Clock;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::control::keys::RewrapDataKeys;
use bascule_view::{EncryptionKey, View, WrappedDataKey};

use crate::customer_keys::CustomerKeys;
use crate::error::PayloadCryptoError;
use crate::keys::owners::Owner;

/// The most data keys in one command. A provider's form can have 8 KiB.
const BATCH_LIMIT_KEYS: usize = 64;
/// After this time a batch takes no further data key, so that a slow provider does not make the call time out.
const BATCH_LIMIT_MS: u64 = 3_000;

/// A rewrap between two keys of one account.
#[derive(Debug, Clone, Copy)]
pub struct Rewrap<'a> {
    /// The key to give up.
    pub from: &'a EncryptionKey,
    /// The key that takes over.
    pub to: &'a EncryptionKey,
    /// Whether it also takes the data keys of resources that were deleted or have no customer-managed key now.
    pub includes_keyless: bool,
}

impl Rewrap<'_> {
    /// Returns the data keys that are left. A resource that has a key is never moved to another one than that, so the
    /// data key that it uses for new data is not among them.
    #[must_use]
    pub fn due<'v>(&self, view: &'v View) -> Vec<(KeyId, &'v WrappedDataKey)> {
        let existing: BTreeSet<Uid> = Owner::all(view, self.from.account).map(Owner::uid).collect();
        let is_chosen = |owner: Uid| match view.keys.key_of(owner).filter(|_| existing.contains(&owner)) {
            Some(key) => key.uid == self.to.uid,
            None => self.includes_keyless,
        };
        let is_under_old = |stored: &WrappedDataKey| stored.wrapped_by.is_some_and(|(key, _)| key == self.from.uid);
        view.keys.data_keys().filter(|(_, stored)| is_under_old(stored) && is_chosen(stored.owner)).collect()
    }

    /// Builds the command for the next data keys. It is empty if none is left.
    ///
    /// # Errors
    /// Fails if a key is not enabled, or if no data key could be rewrapped. One that fails does not hold up the others.
    pub async fn next_batch(
        &self,
        keys: &CustomerKeys,
        view: &View,
        clock: &dyn Clock,
    ) -> Result<RewrapDataKeys, PayloadCryptoError> {
        self.from.check_enabled()?;
        self.to.check_enabled()?;
        let cluster = view.cluster.as_ref().ok_or(PayloadCryptoError::NoKey)?.id;
        let (began, mut data_keys, mut failure) = (clock.boot(), Vec::new(), None);
        for data_key in self.due(view) {
            match keys.rewrap(cluster, data_key, self.from, self.to).await {
                Ok(new) => data_keys.push(new),
                Err(error) => failure = Some(error),
            }
            if data_keys.len() == BATCH_LIMIT_KEYS || clock.boot().since(began) >= BATCH_LIMIT_MS {
                break;
            }
        }
        if let Some(error) = failure.filter(|_| data_keys.is_empty()) {
            return Err(error);
        }
        let (from, to) = (self.from.name.clone(), self.to.name.clone());
        Ok(RewrapDataKeys { data_keys, from, to, to_version: self.to.version(), step_at: 0 })
    }
}
