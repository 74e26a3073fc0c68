//! Stores one backup: the parts that the location does not have yet, and then the index.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use bascule_keyring::secret::Secret;
use bascule_keyring::signature::sha256_hex;
use bascule_model::ambient::Entropy;
use bascule_model::time::Millis;

use crate::limits::{OBJECT_LIMIT_BYTES, PART_CHECK_LIMIT_MS};
use crate::names::Series;
use crate::part::Part;
use crate::store::{Listing, Store};
use crate::{Error, blocking};

/// A backup that is being stored.
pub struct Upload<'a> {
    store: &'a Store,
    series: &'a Series,
    began: Millis,
    entropy: Arc<dyn Entropy>,
    /// The parts of the previous backup that are still there, by their digest.
    known: HashMap<String, Part>,
    numbers: AtomicU64,
    sent_bytes: AtomicU64,
}

/// Whether the location has the part, judging by its name and size.
pub(crate) fn is_present(listing: &Listing, part: &Part) -> bool {
    listing.get(&part.name) == Some(&part.stored_bytes)
}

impl<'a> Upload<'a> {
    /// Starts the backup that `began` then, and that may use the `earlier` parts.
    ///
    /// # Errors
    /// Fails if the location cannot be listed.
    pub async fn start(
        store: &'a Store,
        series: &'a Series,
        (began, earlier): (Millis, Vec<Part>),
        entropy: Arc<dyn Entropy>,
    ) -> Result<Self, Error> {
        let listing = store.list(&series.parts_folder()).await?;
        let known = earlier.into_iter().filter(|part| is_present(&listing, part)).map(|it| (it.digest.clone(), it));
        let (numbers, sent_bytes) = Default::default();
        Ok(Self { store, series, began, entropy, known: known.collect(), numbers, sent_bytes })
    }

    /// The bytes that have been written to the location.
    #[must_use]
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// Returns a part with this record. A new part has been read back, and an old one was not long ago.
    ///
    /// # Errors
    /// Fails if the part cannot be written, or reads back differently.
    pub async fn save(&self, plain: Vec<u8>) -> Result<Part, Error> {
        let (digest, plain) = blocking(&*self.store.spawn, move || Ok((sha256_hex(&plain), plain))).await?;
        match self.known.get(&digest) {
            Some(part) if part.checked.0.abs_diff(self.began.0) < PART_CHECK_LIMIT_MS => return Ok(part.clone()),
            Some(part) => match self.store.get_part(part).await {
                Ok(_) => {
                    let mut part = part.clone();
                    part.checked = self.began;
                    return Ok(part);
                }
                Err(error) => tracing::warn!(%error, "earlier backups may be damaged; this one stores the part again"),
            },
            None => {}
        }
        let (name, began) = (self.series.part(self.began, self.numbers.fetch_add(1, Ordering::Relaxed)), self.began);
        let key = Secret::generate(&*self.entropy).map_err(|error| Error(error.to_string()))?;
        let (part, stored) =
            blocking(&*self.store.spawn, move || Part::encrypt((name, digest), &key, plain, began)).await?;
        self.put(&part.name, stored).await?;
        self.store.get_part(&part).await?;
        Ok(part)
    }

    /// Stores the `index`, which lists these parts, and returns its name.
    ///
    /// # Errors
    /// Fails if a part has gone meanwhile, or the index cannot be written or reads back differently.
    pub async fn finish(&self, parts: &[Part], index: Bytes) -> Result<String, Error> {
        if index.len() > OBJECT_LIMIT_BYTES {
            return Err(Error(format!("its index has {} bytes, but the limit is {OBJECT_LIMIT_BYTES}", index.len())));
        }
        let listing = self.store.list(&self.series.parts_folder()).await?;
        if let Some(gone) = parts.iter().find(|part| !is_present(&listing, part)) {
            return Err(Error(format!("the part `{}` was deleted or changed during the backup", gone.name)));
        }
        let name = self.series.index(self.began);
        self.put(&name, index.clone()).await?;
        if self.store.get(&name).await? != index {
            // It would keep older backups from being deleted.
            self.store.delete(&name).await?;
            return Err(Error(format!("`{name}` differs from what was written")));
        }
        Ok(name)
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.sent_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.store.put(name, bytes).await
    }
}
