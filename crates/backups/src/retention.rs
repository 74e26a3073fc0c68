//! Deletes the backups beyond those to keep, and then the parts that no backup lists.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::try_join_all;

use bascule_model::time::Millis;

use crate::Error;
use crate::folder::PARTIAL_END;
use crate::limits::CONCURRENT_LIMIT_PARTS;
use crate::names::Series;
use crate::part::Part;
use crate::store::Store;
use crate::upload::is_present;

/// Decrypts an index, and returns the parts that it lists.
pub type ReadIndex<'a> = &'a (dyn Fn(Bytes) -> Result<Vec<Part>, String> + Sync);

/// Keeps the newest `keep` backups that have all their parts, and everything newer than the oldest of them.
///
/// What a backup has written that began at `before` or later stays, and is not counted. So a node that has lost the
/// leadership without noticing cannot harm the work of its successor.
///
/// # Errors
/// Fails, without deleting anything, if an index that should stay cannot be read. Also fails if a deletion does.
pub async fn prune(
    store: &Store,
    series: &Series,
    (keep, before): (usize, Millis),
    read: ReadIndex<'_>,
) -> Result<(), Error> {
    let (top, parts) = (store.list("").await?, store.list(&series.parts_folder()).await?);
    let (mut whole, mut listed, mut old) = (0, BTreeSet::new(), Vec::new());
    let first_new = series.index(before);
    for name in top.keys().rev() {
        if name.strip_suffix(PARTIAL_END).is_some_and(|name| series.has_index(name) && *name < *first_new) {
            old.push(name);
        } else if !series.has_index(name) {
            continue;
        } else if whole >= keep && *name < first_new {
            old.push(name);
        } else {
            let unreadable =
                |why| Error(format!("cannot read `{name}`, so no backup is deleted until it is gone: {why}"));
            let own = read(store.get(name).await?).map_err(unreadable)?;
            if own.iter().all(|part| is_present(&parts, part)) {
                whole += usize::from(*name < first_new);
            } else {
                tracing::warn!(
                    backup = name,
                    "a backup has lost parts and cannot be restored, so an older one is kept"
                );
            }
            listed.extend(own.into_iter().map(|part| part.name));
        }
    }
    delete(store, &old).await?;
    let is_unused = |name: &&String| !listed.contains(*name) && series.time_of_part(name).is_some_and(|it| it < before);
    delete(store, &parts.keys().filter(is_unused).collect::<Vec<_>>()).await
}

async fn delete(store: &Store, names: &[&String]) -> Result<(), Error> {
    for some in names.chunks(CONCURRENT_LIMIT_PARTS) {
        let deletions: Vec<_> = some.iter().map(|name| store.delete(name)).collect();
        try_join_all(deletions).await?;
    }
    Ok(())
}
