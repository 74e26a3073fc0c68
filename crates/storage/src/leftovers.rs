//! Compacts what RocksDB's own compactions leave: deleted rows on an idle node, and many small files.

use std::collections::BTreeMap;

use bascule_statemachine::ports::tables::TableError;
use parking_lot::Mutex;
use rocksdb::LiveFile;

use crate::families::Family;
use crate::limits::{
    LEFTOVER_KEPT_LIMIT_BYTES, LEFTOVER_LIMIT_BYTES, LEFTOVER_PAUSE_BYTES, LEFTOVER_PAUSE_CALLS,
    LEFTOVER_SMALLEST_BYTES, SMALL_FILE_BYTES, SMALL_FILES_COUNT,
};
use crate::tables::Database;

fn bytes_of(files: &[LiveFile]) -> usize {
    files.iter().map(|file| file.size).sum()
}

/// Whether at least half of the rows are deleted, and the others are cheap to write again. Each deletion is taken to
/// remove one row of average size.
fn is_mostly_deleted(files: &[LiveFile]) -> bool {
    let bytes = bytes_of(files);
    let deletions: u64 = files.iter().map(|file| file.num_deletions).sum();
    let rows = files.iter().map(|file| file.num_entries).sum::<u64>().saturating_sub(deletions);
    let kept_bytes = bytes as u128 * u128::from(rows.saturating_sub(deletions)) / u128::from(rows.max(1));
    bytes >= LEFTOVER_SMALLEST_BYTES
        && deletions > 0
        && 2 * deletions >= rows
        && kept_bytes <= LEFTOVER_KEPT_LIMIT_BYTES as u128
}

/// Returns the first run of small files. Files whose keys only grow never overlap, so RocksDB would keep one for each
/// flush, and each of them open.
fn small_run(files: &mut [LiveFile]) -> Option<&[LiveFile]> {
    files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
    files.split(|file| file.size >= SMALL_FILE_BYTES).find_map(|run| run.get(..SMALL_FILES_COUNT))
}

/// The families whose last compaction freed little, each with the number of calls that still leave it alone. That
/// happens while a backup or a snapshot needs the deleted rows, or if the deletions were of small rows.
pub(crate) type Pauses = Mutex<BTreeMap<String, u32>>;

impl Database {
    /// Frees the space of deleted rows where that is cheap, and merges small files. No compaction needs more than
    /// `spare_bytes` of temporary space. Call it after flushes.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn compact_leftovers(&self, spare_bytes: u64) -> Result<(), TableError> {
        let mut pauses = self.leftover_pauses.lock();
        pauses.retain(|_, calls| {
            *calls -= 1;
            *calls > 0
        });
        let fits = |files: &[LiveFile]| bytes_of(files) as u64 <= spare_bytes.min(LEFTOVER_LIMIT_BYTES);
        for (name, mut files) in self.files_by_family() {
            let Some(((family, ..), handle)) = Family::parse(&name).zip(self.db.cf_handle(&name)) else { continue };
            if is_mostly_deleted(&files) && fits(&files) && !pauses.contains_key(&name) {
                self.compact(&handle, None, None)?;
                let after = self.db.get_column_family_metadata_cf(&handle).size;
                if after > (bytes_of(&files) as u64 / 4 * 3).max(LEFTOVER_PAUSE_BYTES) {
                    pauses.insert(name, LEFTOVER_PAUSE_CALLS);
                }
            } else if let Some(run) = small_run(&mut files).filter(|run| family != Family::Main && fits(run)) {
                // A file with deletions can reach far beyond the run, so the keys at which files start are the bounds.
                let [first, last] = [run.first(), run.last()].map(|file| file?.start_key.as_deref());
                self.compact(&handle, first, last)?;
            }
        }
        self.switch_last_file_compactions()
    }

    pub(crate) fn files_by_family(&self) -> BTreeMap<String, Vec<LiveFile>> {
        let mut families: BTreeMap<String, Vec<LiveFile>> = BTreeMap::new();
        for file in self.db.live_files().unwrap_or_default() {
            families.entry(file.column_family_name.clone()).or_default().push(file);
        }
        families
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn file(start: u8, size: usize, rows: u64, deletions: u64) -> LiveFile {
        LiveFile {
            column_family_name: String::new(),
            name: String::new(),
            size,
            level: 6,
            start_key: Some(vec![start]),
            end_key: Some(vec![start]),
            num_entries: rows + deletions,
            num_deletions: deletions,
        }
    }

    #[test]
    fn deleted_rows_are_compacted_only_when_little_must_be_written_again() {
        for (size, rows, deletions, expected) in [
            (MIB, 100, 0, false),
            (MIB, 100, 49, false),
            (MIB, 100, 50, true),
            (MIB, 0, 50, true),
            (1_000, 100, 100, false),
            (1_000 * MIB, 100, 90, false),
            (1_000 * MIB, 100, 99, true),
        ] {
            let files = [file(1, size, rows, 0), file(1, 100, 0, deletions)];
            assert_eq!(is_mostly_deleted(&files), expected, "{size} {rows} {deletions}");
        }
    }

    #[test]
    fn only_neighbouring_small_files_are_merged() {
        for (large_at, expected) in [(31, Some(32)), (32, Some(0)), (100, Some(0))] {
            let size = |start| if start == large_at { SMALL_FILE_BYTES } else { 1 };
            let mut files: Vec<_> = (0..70).rev().map(|start| file(start, size(start), 1, 0)).collect();
            let run = small_run(&mut files).map(|run| (run[0].start_key.clone().unwrap()[0], run.len()));
            assert_eq!(run, expected.map(|start| (start, SMALL_FILES_COUNT)), "{large_at}");
        }
        assert!(small_run(&mut Vec::from_iter((0..31).map(|start| file(start, 1, 1, 0)))).is_none());
    }
}
