//! Simulates the corruption that a power cut can cause in unsynced data: truncation, missing pages and garbage.
//!
//! The campaign's file system cleanly loses all unsynced bytes, which is the easiest case. This module reads the
//! database files before the cut, and afterwards restores their unsynced tails in corrupted form.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;

const PAGE_BYTES: usize = 4_096;

/// The content of the databases' append-only files before a power cut.
pub struct UnsyncedFiles(BTreeMap<PathBuf, Vec<u8>>);

impl UnsyncedFiles {
    /// Reads the files, including unsynced data. The daemon must not write meanwhile.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn read(data: &Path) -> Outcome<Self> {
        let mut files = BTreeMap::new();
        for folder in ["log", "tables"].map(|name| data.join(name)) {
            for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
                let path = entry?.path();
                let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                if name.ends_with(".log") || name.starts_with("MANIFEST-") {
                    files.insert(path.clone(), fs::read(&path)?);
                }
            }
        }
        Ok(Self(files))
    }

    /// Restores the lost tails in corrupted form. Returns the number of affected files.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn restore_corrupted(self, rng: &mut TestRng) -> Outcome<u64> {
        let mut count = 0;
        for (path, written) in self.0 {
            // A file whose directory entry was not synced is gone entirely.
            let Ok(left) = fs::read(&path) else { continue };
            let synced = left.iter().zip(&written).take_while(|(left, written)| left == written).count();
            if synced < written.len() {
                let mut file = File::create(&path)?;
                file.write_all(&damaged(written, synced, rng))?;
                file.sync_all()?;
                count += 1;
            }
        }
        Ok(count)
    }
}

/// Randomly corrupts the bytes after offset `synced`.
fn damaged(mut written: Vec<u8>, synced: usize, rng: &mut TestRng) -> Vec<u8> {
    let mut at = || synced + usize::try_from(rng.below((written.len() - synced) as u64)).unwrap_or_default();
    let (from, to) = (at(), at());
    let (from, to) = (from.min(to), from.max(to) + 1);
    match rng.below(4) {
        // Truncate within or between records.
        0 => written.truncate(from),
        // Keep the length, but zero the tail.
        1 => written[from..].fill(0),
        // Lose random pages, as if they were written out of order.
        2 => {
            for page in synced / PAGE_BYTES..=(written.len() - 1) / PAGE_BYTES {
                if page == from / PAGE_BYTES || rng.below(3) == 0 {
                    let end = ((page + 1) * PAGE_BYTES).min(written.len());
                    written[(page * PAGE_BYTES).max(synced)..end].fill(0);
                }
            }
        }
        // A record is torn.
        _ => written[from..to].iter_mut().for_each(|byte| *byte = byte.rotate_left(3) ^ 0x5a),
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unsynced_data_is_corrupted() {
        let mut rng = TestRng::seeded(4);
        for length in [1, 100, 4_096, 50_000] {
            for synced in [0, length / 3, length - 1] {
                for _ in 0..40 {
                    let whole = vec![0x77; length];
                    let left = damaged(whole.clone(), synced, &mut rng);
                    assert_eq!(left[..synced], whole[..synced]);
                    assert_ne!(left, whole, "{synced} of {length}");
                }
            }
        }
    }
}
