//! Finds out whether a backup could be saved at a location, with each kind of request that a backup makes.

use std::time::Duration;

use bytes::Bytes;

use crate::limits::PROBE_LIMIT_MS;
use crate::store::Store;
use crate::{Cause, Error};

const CONTENT: &[u8] = b"Bascule wrote this to test its access. It can be deleted.\n";

/// Writes, reads, lists and deletes a small file or object whose name has `unique` in it. Returns why it stays, if the
/// location refuses to delete it, which does not prevent backups.
///
/// # Errors
/// Fails if any other step does.
pub async fn probe(store: &Store, unique: &str) -> Result<Option<String>, Error> {
    let steps = async {
        let mut refusal = None;
        for folder in store.folders().await? {
            refusal = refusal.or(probe_folder(store, folder, &format!("{folder}probe-{unique}")).await?);
        }
        Ok::<_, Error>(refusal)
    };
    let late = || Error::outage(format!("it has not responded for {} s", PROBE_LIMIT_MS / 1_000));
    tokio::time::timeout(Duration::from_millis(PROBE_LIMIT_MS), steps).await.unwrap_or_else(|_| Err(late()))
}

async fn probe_folder(store: &Store, folder: &str, name: &str) -> Result<Option<String>, Error> {
    store.put(name, Bytes::from_static(CONTENT)).await?;
    let (read, listing) = (store.get(name).await, store.list(folder).await);
    let deleted = store.delete(name).await;
    if read? != CONTENT || !listing?.contains_key(name) {
        return Err(Error::new(format!("`{name}` was written, but then it was changed or not listed")));
    }
    match deleted {
        Err(error) if error.cause == Cause::Refused => Ok(Some(error.text)),
        other => other.map(|()| None),
    }
}
