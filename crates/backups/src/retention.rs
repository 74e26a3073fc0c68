//! Deletes the backups beyond those to keep, and then the parts that no backup lists.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::join_all;

use bascule_model::time::Millis;

use crate::folder::PARTIAL_END;
use crate::limits::CONCURRENT_LIMIT_PARTS;
use crate::names::Series;
use crate::part::Part;
use crate::store::Store;
use crate::upload::is_present;
use crate::{Cause, Error};

/// Decrypts an index, and returns the parts that it lists. Returns `None` if its root key has been destroyed.
pub type ReadIndex<'a> = &'a (dyn Fn(Bytes) -> Result<Option<Vec<Part>>, String> + Sync);

/// What must stay.
#[derive(Debug, Clone, Default)]
pub struct Retention {
    /// This many whole backups, and everything newer than the oldest of them.
    pub keep: usize,
    /// What a backup has written that began at this time or later. It is not counted. So a node that has lost the
    /// leadership without noticing cannot harm the work of its successor.
    pub before: Millis,
    /// Parts that the next attempt will use.
    pub unlisted: Vec<String>,
    /// A backup that lists one of these parts is not whole.
    pub damaged: Vec<String>,
    /// The newest whole backup among these stays, however old it is.
    pub preferred: BTreeSet<String>,
}

/// What has stayed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Remains {
    /// The kept backups that list a missing or damaged part, newest first.
    pub spoiled: Vec<String>,
    /// The damaged parts that are still listed.
    pub damaged: Vec<String>,
    /// How many files or objects the location refused to delete.
    pub locked_count: u64,
    /// The first of those refusals.
    pub refusal: String,
    /// The one of [`Retention::preferred`] that has stayed.
    pub preferred: Option<String>,
}

/// Deletes all that need not stay. A backup whose index is locked keeps its parts.
///
/// A backup under a destroyed root key still opens with a saved copy of that key. It does not count as whole, and while
/// it stays, so do all parts that it could list.
///
/// # Errors
/// Fails, without deleting any part, if an index that stays cannot be read. Also fails if a deletion does, unless the
/// location has refused it.
pub async fn prune(store: &Store, series: &Series, rule: Retention, read: ReadIndex<'_>) -> Result<Remains, Error> {
    let (top, parts) = (store.list("").await?, store.list(&series.parts_folder()).await?);
    let (mut whole, mut listed, mut old) = (0, BTreeSet::new(), Vec::new());
    let (first_new, mut remains) = (series.index(rule.before), Remains::default());
    let mut newest_closed: Option<String> = None;
    for name in top.keys().rev() {
        let preferred = (remains.preferred.is_none() && rule.preferred.contains(name)).then(|| name.clone());
        if name.strip_suffix(PARTIAL_END).is_some_and(|name| series.has_index(name) && *name < *first_new) {
            old.push(name);
        } else if !series.has_index(name) {
            continue;
        } else if whole >= rule.keep && *name < first_new && preferred.is_none() {
            old.push(name);
        } else {
            let Some(own) = parts_of(store, name, read).await? else {
                newest_closed = newest_closed.max(Some(name.clone()));
                remains.preferred = remains.preferred.or(preferred);
                continue;
            };
            if own.iter().all(|part| is_present(&parts, part) && !rule.damaged.contains(&part.name)) {
                whole += usize::from(*name < first_new);
                remains.preferred = remains.preferred.or(preferred);
            } else {
                tracing::warn!(
                    backup = name,
                    "a backup has lost parts and cannot be restored, so an older one is kept"
                );
                remains.spoiled.push(name.clone());
            }
            listed.extend(own.into_iter().map(|part| part.name));
        }
    }
    for name in delete(store, &old, &mut remains).await? {
        if series.has_index(&name) {
            match parts_of(store, &name, read).await? {
                Some(own) => listed.extend(own.into_iter().map(|part| part.name)),
                None => newest_closed = newest_closed.max(Some(name)),
            }
        }
    }
    remains.damaged = rule.damaged.into_iter().filter(|name| listed.contains(name)).collect();
    listed.extend(rule.unlisted);
    let may_be_listed = |began: Millis| newest_closed.as_ref().is_some_and(|index| series.index(began) <= *index);
    let is_old =
        |name: &str| series.time_of_part(name).is_some_and(|began| began < rule.before && !may_be_listed(began));
    let unused: Vec<&String> = parts.keys().filter(|name| !listed.contains(*name) && is_old(name)).collect();
    delete(store, &unused, &mut remains).await?;
    Ok(remains)
}

async fn parts_of(store: &Store, name: &str, read: ReadIndex<'_>) -> Result<Option<Vec<Part>>, Error> {
    let unreadable = |why| Error::new(format!("cannot read `{name}`, so no backup is deleted until it is gone: {why}"));
    read(store.get(name).await?).map_err(unreadable)
}

/// Returns the names that the location has refused to delete, and counts them.
async fn delete(store: &Store, names: &[&String], remains: &mut Remains) -> Result<Vec<String>, Error> {
    let mut locked = Vec::new();
    for some in names.chunks(CONCURRENT_LIMIT_PARTS) {
        let deletions: Vec<_> = some.iter().map(|name| store.delete(name)).collect();
        let results = join_all(deletions).await;
        for (name, result) in some.iter().zip(results) {
            match result {
                Err(error) if error.cause == Cause::Refused => {
                    if remains.locked_count == 0 {
                        remains.refusal = error.text;
                    }
                    remains.locked_count += 1;
                    locked.push((*name).clone());
                }
                other => other?,
            }
        }
    }
    Ok(locked)
}
