//! Writes, reads, lists and deletes whole files or objects at a location.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;

use bascule_model::ambient::Spawn;

use crate::bucket::Bucket;
use crate::limits::{CONCURRENT_LIMIT_PARTS, REQUEST_LIMIT_MS};
use crate::names::PARTS_FOLDER;
use crate::part::Part;
use crate::{Error, blocking, folder};

/// Names, each with its size in bytes.
pub type Listing = BTreeMap<String, u64>;

/// An open location.
pub struct Store {
    place: Place,
    pub(crate) spawn: Arc<dyn Spawn>,
    threads: Arc<Semaphore>,
}

enum Place {
    Folder(PathBuf),
    Bucket(Box<Bucket>),
}

impl Store {
    /// A folder, which must exist.
    #[must_use]
    pub fn in_folder(path: PathBuf, spawn: Arc<dyn Spawn>) -> Self {
        Self { place: Place::Folder(path), spawn, threads: Arc::new(Semaphore::new(CONCURRENT_LIMIT_PARTS)) }
    }

    /// A bucket, which must exist.
    #[must_use]
    pub fn in_bucket(bucket: Bucket, spawn: Arc<dyn Spawn>) -> Self {
        Self {
            place: Place::Bucket(Box::new(bucket)),
            spawn,
            threads: Arc::new(Semaphore::new(CONCURRENT_LIMIT_PARTS)),
        }
    }

    /// The folders whose permissions may differ, as far as they exist.
    pub(crate) async fn folders(&self) -> Result<Vec<&'static str>, Error> {
        let Place::Folder(root) = &self.place else { return Ok(vec![""]) };
        let has_parts =
            self.on_disk(root, PARTS_FOLDER, |root, name| Ok(root.join(name.trim_end_matches('/')).exists())).await?;
        Ok(if has_parts { vec!["", PARTS_FOLDER] } else { vec![""] })
    }

    /// Stores `bytes` durably. The name never shows a part of them.
    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        match &self.place {
            Place::Bucket(bucket) => bucket.put(name, bytes).await,
            Place::Folder(root) => self.on_disk(root, name, move |root, name| folder::write(root, name, &bytes)).await,
        }
    }

    /// Reads a file or object.
    ///
    /// # Errors
    /// Fails if it is missing, too large or cannot be read.
    pub async fn get(&self, name: &str) -> Result<Bytes, Error> {
        match &self.place {
            Place::Bucket(bucket) => bucket.get(name).await,
            Place::Folder(root) => self.on_disk(root, name, folder::read).await,
        }
    }

    /// Reads and decrypts a part.
    ///
    /// # Errors
    /// Fails if it is missing, damaged or cannot be read.
    pub async fn get_part(&self, part: &Part) -> Result<Bytes, Error> {
        let (stored, part) = (self.get(&part.name).await?, part.clone());
        blocking(&*self.spawn, move || part.decrypt(&stored)).await
    }

    /// Lists what lies directly in `folder`, which is empty or ends with `/`. The names start with it.
    ///
    /// # Errors
    /// Fails if the location cannot be read.
    pub async fn list(&self, folder: &str) -> Result<Listing, Error> {
        match &self.place {
            Place::Bucket(bucket) => bucket.list(folder).await,
            Place::Folder(root) => self.on_disk(root, folder, folder::list).await,
        }
    }

    /// Succeeds also if the name is missing.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), Error> {
        match &self.place {
            Place::Bucket(bucket) => bucket.delete(name).await,
            Place::Folder(root) => self.on_disk(root, name, |root, name| folder::delete(&root.join(name))).await,
        }
    }

    /// A network file system can block for ever. The caller then gets an error, and only a few threads are lost.
    async fn on_disk<T: Send + 'static>(
        &self,
        root: &Path,
        name: &str,
        work: impl FnOnce(&Path, &str) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (path, name) = (root.to_owned(), name.to_owned());
        let run = async {
            let thread = Arc::clone(&self.threads).acquire_owned().await;
            blocking(&*self.spawn, move || (work(&path, &name), thread).0).await
        };
        let hung =
            || Error::outage(format!("`{}` has not responded for {} s", root.display(), REQUEST_LIMIT_MS / 1_000));
        tokio::time::timeout(Duration::from_millis(REQUEST_LIMIT_MS), run).await.unwrap_or_else(|_| Err(hung()))
    }
}
