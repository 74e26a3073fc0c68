//! Verifies the files of the open table database.
//!
//! The open database answers from its caches, and never reads its manifest or the indexes of its files again. The scrub
//! therefore opens the folder a second time, read-only.

use std::collections::BTreeMap;

use rocksdb::{Options, ReadOptions};

use crate::error::Error;
use crate::files::{manifest, sst};
use crate::limits::{SCRUB_OPEN_FILES, SCRUB_RETRIES_COUNT, SCRUB_SLICE_BYTES};
use crate::reader::Rocks;
use crate::scrub::{Pace, Verdict, is_unreadable};
use crate::tables::Database;

/// How far a column family has been read.
#[derive(Default)]
struct Progress {
    next_key: Vec<u8>,
    bytes: usize,
}

/// Why the reading of a slice ended.
enum SliceEnd {
    Family,
    Limit,
    Stopped,
}

impl Database {
    /// Verifies the manifest and the checksums of all blocks with rows.
    pub fn scrub(&self, pace: &mut Pace<'_>) -> Verdict {
        let before = self.manifest_damage();
        let verdict = self.scrub_families(pace);
        // A record that is being written looks like damage for a moment.
        match before {
            Some(what) if self.manifest_damage().as_ref() == Some(&what) => Verdict::Damaged(what),
            _ => verdict,
        }
    }

    fn manifest_damage(&self) -> Option<String> {
        let folder = self.db.path();
        let error = match manifest::read(folder) {
            Ok(Some(found)) => {
                let damage = found.damage?;
                Error::Damaged { file: found.path, position: damage.position, why: damage.why.to_owned() }
            }
            Ok(None) => return Some(format!("`{}` is missing", folder.join("CURRENT").display())),
            Err(error) if error.is_permanent() || is_unreadable(&error.to_string()) => error,
            Err(_) => return None,
        };
        Some(error.to_string())
    }

    fn scrub_families(&self, pace: &mut Pace<'_>) -> Verdict {
        let Ok(files) = self.db.live_files() else { return Verdict::Incomplete };
        let mut sizes: BTreeMap<String, usize> = BTreeMap::new();
        for file in files {
            *sizes.entry(file.column_family_name).or_default() += file.size;
        }
        let mut verdict = Verdict::Intact;
        for (family, size) in sizes {
            let mut progress = Progress::default();
            match self.scrub_family(&family, &mut progress, pace) {
                Verdict::Intact => {}
                Verdict::Incomplete => verdict = Verdict::Incomplete,
                damaged @ Verdict::Damaged(_) => return damaged,
            }
            // Deleted rows and indexes were read too, but not counted.
            if !pace(size.saturating_sub(progress.bytes)) {
                return Verdict::Incomplete;
            }
        }
        verdict
    }

    fn scrub_family(&self, family: &str, progress: &mut Progress, pace: &mut Pace<'_>) -> Verdict {
        let mut failures = 0;
        while failures < SCRUB_RETRIES_COUNT {
            let before = progress.bytes;
            match self.read_slice(family, progress, pace) {
                Ok(SliceEnd::Family) => return Verdict::Intact,
                Ok(SliceEnd::Stopped) => break,
                Ok(SliceEnd::Limit) => {}
                // A snapshot has replaced the family.
                Err(_) if self.db.cf_handle(family).is_none() => return Verdict::Intact,
                Err(error) => {
                    if let Some(what) = self.damage_in_live_file(&error) {
                        return Verdict::Damaged(what);
                    }
                    tracing::debug!(family, %error, "the scrub could not read a column family");
                }
            }
            failures = if progress.bytes > before { 0 } else { failures + 1 };
        }
        Verdict::Incomplete
    }

    /// Reads a limited number of bytes, because the second instance keeps deleted files from freeing their space.
    fn read_slice(
        &self,
        family: &str,
        progress: &mut Progress,
        pace: &mut Pace<'_>,
    ) -> Result<SliceEnd, rocksdb::Error> {
        let mut options = Options::default();
        options.set_max_open_files(SCRUB_OPEN_FILES);
        options.set_max_file_opening_threads(1);
        options.set_skip_stats_update_on_db_open(true);
        options.set_wal_recovery_mode(rocksdb::DBRecoveryMode::SkipAnyCorruptedRecord);
        let second = Rocks::open_cf_for_read_only(&options, self.db.path(), [family], false)?;
        let Some(handle) = second.cf_handle(family) else { return Ok(SliceEnd::Stopped) };
        let mut reading = ReadOptions::default();
        reading.fill_cache(false);
        let mut rows = second.raw_iterator_cf_opt(&handle, reading);
        rows.seek(&progress.next_key);
        let limit = progress.bytes + SCRUB_SLICE_BYTES;
        while let Some((key, value)) = rows.item() {
            key.clone_into(&mut progress.next_key);
            progress.next_key.push(0);
            progress.bytes += key.len() + value.len();
            if !pace(key.len() + value.len()) {
                return Ok(SliceEnd::Stopped);
            }
            if progress.bytes >= limit {
                return Ok(SliceEnd::Limit);
            }
            rows.next();
        }
        rows.status()?;
        Ok(SliceEnd::Family)
    }

    /// Describes the damage, unless the error is only that a compaction has deleted a file in the meantime.
    fn damage_in_live_file(&self, error: &rocksdb::Error) -> Option<String> {
        let text = error.to_string();
        let is_damage = crate::damage::is_damage(error) || is_unreadable(&text);
        let (place, why) = sst::locate_damage(&text).filter(|_| is_damage)?;
        let is_live =
            self.db.live_files().ok()?.iter().any(|file| place.file.ends_with(file.name.trim_start_matches('/')));
        is_live.then(|| place.damaged(why).to_string())
    }
}
