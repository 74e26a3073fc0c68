//! Reads back a share of the parts that a backup may reuse, so that damage does not pass from one backup to the next.

use futures_util::future::join_all;

use bascule_model::time::Millis;

use crate::Error;
use crate::limits::{CHECKED_MIN_BYTES, CHECKED_ONE_IN_PARTS, CONCURRENT_LIMIT_PARTS, PART_CHECK_LIMIT_MS};
use crate::names::Series;
use crate::part::Part;
use crate::store::Store;
use crate::upload::is_present;

/// The parts of an earlier backup.
#[derive(Default)]
pub struct Inspection {
    /// Those in which no damage was found.
    pub intact: Vec<Part>,
    /// Those that are missing, damaged or unreadable.
    pub damaged: Vec<Part>,
}

/// Reads the parts that have been unread for longest. Damage seldom comes alone, so after any it reads all.
///
/// # Errors
/// Fails if the location does, which says nothing about a part.
pub async fn inspect(store: &Store, series: &Series, parts: Vec<Part>, now: Millis) -> Result<Inspection, Error> {
    let listing = store.list(&series.parts_folder()).await?;
    let (mut present, mut damaged): (Vec<Part>, Vec<Part>) = parts.into_iter().partition(|it| is_present(&listing, it));
    present.sort_by_key(|part| part.checked);
    let due = due_count(&Vec::from_iter(present.iter().map(|part| (part.checked, part.stored_bytes))), now);
    let (mut unread, mut intact, mut read_count) = (present.into_iter(), Vec::new(), 0);
    while unread.len() > 0 && (read_count < due || !damaged.is_empty()) {
        let some: Vec<Part> = unread.by_ref().take(CONCURRENT_LIMIT_PARTS).collect();
        let reads: Vec<_> = some.iter().map(|part| store.get_part(part)).collect();
        let results = join_all(reads).await;
        read_count += some.len();
        for (mut part, result) in some.into_iter().zip(results) {
            match result {
                Ok(_) => {
                    part.checked = now;
                    intact.push(part);
                }
                Err(error) if !error.cause.concerns_one_object() => return Err(error),
                Err(error) => {
                    tracing::warn!(%error, "a stored part of earlier backups cannot be used");
                    damaged.push(part);
                }
            }
        }
    }
    intact.extend(unread);
    Ok(Inspection { intact, damaged })
}

/// Returns how many parts to read, given when each was last read and its size, oldest first.
fn due_count(parts: &[(Millis, u64)], now: Millis) -> usize {
    let share = (parts.len() as u64).div_ceil(CHECKED_ONE_IN_PARTS) as usize;
    let (mut due, mut bytes) = (0, 0);
    for (nth, (checked, stored_bytes)) in parts.iter().enumerate() {
        if nth < share || bytes < CHECKED_MIN_BYTES || checked.0.abs_diff(now.0) >= PART_CHECK_LIMIT_MS {
            due = nth + 1;
        }
        bytes += stored_bytes;
    }
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_reads_a_share_a_minimum_and_all_that_is_old() {
        let now = Millis(PART_CHECK_LIMIT_MS);
        // Parts of 1 MiB that are a week old, and new ones.
        for (old, new, expected) in [(0, 0, 0), (0, 10, 10), (0, 100, 64), (0, 801, 101), (300, 500, 300)] {
            let parts = [vec![(Millis(0), 1 << 20); old], vec![(now, 1 << 20); new]].concat();
            assert_eq!(due_count(&parts, now), expected, "{old} {new}");
        }
    }
}
