//! Decides when RocksDB may rewrite the files of payloads that have no older file below them.
//!
//! By default, it writes each such file once more, only to clear its sequence numbers. That doubles the writes of a
//! backlog or an archive. But the same compaction frees the rows that were deleted while a backup or a snapshot needed
//! them. So it is off, except while such a file contains deletions. While it is on, RocksDB goes through all such files
//! of the family in the order of their keys, including those without deletions.

use std::collections::BTreeSet;

use bascule_statemachine::ports::tables::TableError;
use parking_lot::Mutex;
use rocksdb::LiveFile;

use crate::families::Family;
use crate::tables::Database;

/// RocksDB's option for how many seconds it leaves such a file alone.
pub(crate) const DELAY_OPTION: &str = "bottommost_file_compaction_delay";
/// The delay that turns the compaction off.
pub(crate) const NEVER: &str = "4294967295";

/// The families in which the compaction is on.
pub(crate) type Enabled = Mutex<BTreeSet<String>>;

/// Whether a file below level 0 has deletions, and overlaps no file of a deeper level. Ordinary compactions empty level 0.
fn has_kept_deletions(files: &[LiveFile]) -> bool {
    let is_last = |file: &LiveFile| {
        let mut older = files.iter().filter(|other| other.level > file.level);
        older.all(|other| other.end_key < file.start_key || file.end_key < other.start_key)
    };
    files.iter().any(|file| file.level > 0 && file.num_deletions > 0 && is_last(file))
}

impl Database {
    /// Turns the compaction on or off in each family of payloads. It takes one file at a time, so it needs little space.
    pub(crate) fn switch_last_file_compactions(&self) -> Result<(), TableError> {
        let (families, mut enabled) = (self.files_by_family(), self.last_file_compactions.lock());
        enabled.retain(|name| self.db.cf_handle(name).is_some());
        let mut outcome = Ok(());
        for name in BTreeSet::from_iter(families.keys().chain(enabled.iter()).cloned()) {
            let Some(((family, group, _), handle)) = Family::parse(&name).zip(self.db.cf_handle(&name)) else {
                continue;
            };
            let is_needed = family != Family::Main && families.get(&name).is_some_and(|it| has_kept_deletions(it));
            if is_needed != enabled.contains(&name) {
                let result = self.db.set_options_cf(&handle, &[(DELAY_OPTION, if is_needed { "0" } else { NEVER })]);
                // RocksDB applies the option even if it then cannot write its file of options, as on a full disk.
                if !enabled.remove(&name) {
                    enabled.insert(name);
                }
                let to_error =
                    |error: rocksdb::Error| TableError::Disk { group, verb: "written", why: error.to_string() };
                outcome = outcome.and(result.map_err(to_error));
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletions_count_only_where_no_older_file_can_hold_their_rows() {
        let file = |name: &str, level, [start, end]: [u8; 2], num_deletions| LiveFile {
            column_family_name: String::new(),
            name: name.to_owned(),
            size: 1,
            level,
            start_key: Some(vec![start]),
            end_key: Some(vec![end]),
            num_entries: 100,
            num_deletions,
        };
        for (level, keys, deletions, expected) in [
            (6, [30, 40], 0, false),
            (6, [30, 40], 1, true),
            (5, [21, 40], 1, true),
            (5, [20, 40], 1, false),
            (5, [1, 10], 1, false),
            (5, [1, 9], 1, true),
            (0, [1, 9], 1, false),
        ] {
            let files = [file("a", 6, [10, 20], 0), file("b", level, keys, deletions), file("c", 0, [35, 36], 0)];
            assert_eq!(has_kept_deletions(&files), expected, "{level} {keys:?} {deletions}");
        }
    }
}
