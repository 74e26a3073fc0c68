//! Notices between two backups that the last one has gone, for example with its volume or by a bucket's lifecycle rule.

use crate::names::Series;
use crate::part::Part;
use crate::store::Store;
use crate::upload::is_present;
use crate::{Cause, Error};

/// Whether the index `name`, or a part that `read` finds in it, is missing. An outage says nothing about that.
pub async fn is_lost(
    store: &Store,
    series: &Series,
    name: &str,
    read: impl FnOnce(&[u8]) -> Option<Vec<Part>>,
) -> bool {
    let is_whole = async {
        if !store.list("").await?.contains_key(name) {
            return Ok(false);
        }
        let Some(parts) = read(&store.get(name).await?) else { return Ok(false) };
        let listing = store.list(&series.parts_folder()).await?;
        Ok::<_, Error>(parts.iter().all(|part| is_present(&listing, part)))
    };
    is_whole.await.map_or_else(|error| error.cause == Cause::Lost, |is_whole| !is_whole)
}
