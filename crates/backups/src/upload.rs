//! Stores one backup: the parts that the location does not have yet, and then the index.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use bascule_keyring::secret::Secret;
use bascule_keyring::signature::sha256_hex;
use bascule_model::ambient::Entropy;
use bascule_model::time::Millis;

use crate::inspection::Inspection;
use crate::limits::OBJECT_LIMIT_BYTES;
use crate::names::Series;
use crate::part::Part;
use crate::store::{Listing, Store};
use crate::unlisted::Unlisted;
use crate::{Error, blocking};

/// A backup that is being stored.
pub struct Upload<'a> {
    store: &'a Store,
    series: &'a Series,
    unlisted: &'a Unlisted,
    began: Millis,
    entropy: Arc<dyn Entropy>,
    /// The parts of the previous backup, by their digest.
    intact: HashMap<String, Part>,
    damaged: HashMap<String, Part>,
    numbers: AtomicU64,
    sent_bytes: AtomicU64,
}

/// Whether the location has the part, judging by its name and size.
pub(crate) fn is_present(listing: &Listing, part: &Part) -> bool {
    listing.get(&part.name) == Some(&part.stored_bytes)
}

impl<'a> Upload<'a> {
    /// Starts the backup that `began` then, and that may use the `earlier` and the `unlisted` parts.
    #[must_use]
    pub fn start(
        (store, series): (&'a Store, &'a Series),
        began: Millis,
        (earlier, unlisted): (Inspection, &'a Unlisted),
        entropy: Arc<dyn Entropy>,
    ) -> Self {
        let by_digest = |parts: Vec<Part>| parts.into_iter().map(|part| (part.digest.clone(), part)).collect();
        let (numbers, sent_bytes) = Default::default();
        let (intact, damaged) = (by_digest(earlier.intact), by_digest(earlier.damaged));
        Self { store, series, unlisted, began, entropy, intact, damaged, numbers, sent_bytes }
    }

    /// The bytes that have been written to the location.
    #[must_use]
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// Returns a part with this record. Unless the previous backup has it intact, it has just been read back.
    ///
    /// # Errors
    /// Fails if the part cannot be written, or reads back differently.
    pub async fn save(&self, plain: Vec<u8>) -> Result<Part, Error> {
        let (digest, plain) = blocking(&*self.store.spawn, move || Ok((sha256_hex(&plain), plain))).await?;
        if let Some(part) = self.intact.get(&digest) {
            return Ok(part.clone());
        }
        if let Some(part) = self.unlisted.get(&digest) {
            self.unlisted.add(&part, self.began);
            if let Some(part) = unless_unusable(self.read_back(part).await)? {
                return Ok(part);
            }
        }
        if let Some(part) = self.damaged.get(&digest)
            && let Some(part) = unless_unusable(self.repair(part.clone(), plain.clone()).await)?
        {
            return Ok(part);
        }
        let (name, began) = (self.series.part(self.began, self.numbers.fetch_add(1, Ordering::Relaxed)), self.began);
        let key = Secret::generate(&*self.entropy).map_err(|error| Error::new(error.to_string()))?;
        let (part, stored) =
            blocking(&*self.store.spawn, move || Part::encrypt((name, digest), &key, plain, began)).await?;
        self.put(&part.name, stored).await?;
        // If only the response to a write is lost, the next attempt deletes that part and writes a new one.
        self.unlisted.add(&part, self.began);
        self.read_back(part).await
    }

    /// Writes a damaged part again under its own name, which also repairs the earlier backups that list it.
    async fn repair(&self, part: Part, plain: Vec<u8>) -> Result<Part, Error> {
        let (stored, part) = blocking(&*self.store.spawn, move || Ok((part.encrypt_again(plain)?, part))).await?;
        self.put(&part.name, stored).await?;
        self.read_back(part).await
    }

    async fn read_back(&self, mut part: Part) -> Result<Part, Error> {
        self.store.get_part(&part).await?;
        part.checked = self.began;
        Ok(part)
    }

    /// Stores the `index`, which lists these parts, and returns its name.
    ///
    /// # Errors
    /// Fails if a part has gone meanwhile, or the index cannot be written or reads back differently.
    pub async fn finish(&self, parts: &[Part], index: Bytes) -> Result<String, Error> {
        if index.len() > OBJECT_LIMIT_BYTES {
            return Err(Error::new(format!(
                "its index has {} bytes, but the limit is {OBJECT_LIMIT_BYTES}",
                index.len()
            )));
        }
        let listing = self.store.list(&self.series.parts_folder()).await?;
        if let Some(gone) = parts.iter().find(|part| !is_present(&listing, part)) {
            return Err(Error::new(format!("the part `{}` was deleted or changed during the backup", gone.name)));
        }
        let name = self.series.index(self.began);
        self.put(&name, index.clone()).await?;
        if self.store.get(&name).await? != index {
            // It would keep older backups from being deleted.
            self.store.delete(&name).await?;
            return Err(Error::new(format!("`{name}` differs from what was written")));
        }
        self.unlisted.clear();
        Ok(name)
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.sent_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.store.put(name, bytes).await
    }
}

/// Returns `None` if this part is the trouble, so that a new one may do better.
fn unless_unusable(result: Result<Part, Error>) -> Result<Option<Part>, Error> {
    match result {
        Err(error) if error.cause.concerns_one_object() => Ok(None),
        other => other.map(Some),
    }
}
