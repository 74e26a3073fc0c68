//! Simulates the corruption that a power cut can cause in unsynced data: truncation, missing pages and garbage.
//!
//! The campaign's file system cleanly loses all unsynced bytes, which is the easiest case. This module reads the
//! database files before the cut, and afterwards restores their unsynced tails in corrupted form.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;

const PAGE_BYTES: usize = 4_096;

/// The content of the databases' logs and manifests before a power cut.
pub struct UnsyncedFiles(BTreeMap<PathBuf, Vec<u8>>);

impl UnsyncedFiles {
    /// Reads the files, including unsynced data. The daemon must be paused.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn read(data: &Path) -> Outcome<Self> {
        let mut files = BTreeMap::new();
        for folder in ["audit/data", "audit/management", "log", "tables"].map(|name| data.join(name)) {
            for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
                let path = entry?.path();
                let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                if name.ends_with(".segment") || name.ends_with(".log") || name.starts_with("MANIFEST-") {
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
        let newest = self.0.keys().rfind(|path| path.extension().is_some_and(|end| end == "segment")).cloned();
        for (path, mut written) in self.0 {
            // A file whose directory entry was not synced is gone entirely.
            let Ok(left) = fs::read(&path) else { continue };
            let synced = left.iter().zip(&written).take_while(|(left, written)| left == written).count();
            if synced < written.len() {
                // A segment is longer than its records, so aim at the part that was changed.
                let changed = (synced..written.len()).rfind(|at| written[*at] != left.get(*at).copied().unwrap_or(0));
                let rest = written.split_off(changed.unwrap_or(synced) + 1);
                let length = written.len();
                let mut bytes = damaged(written, synced, rng);
                if bytes.len() == length {
                    bytes.extend(rest);
                }
                let mut file = File::create(&path)?;
                file.write_all(&bytes)?;
                file.sync_all()?;
                count += 1;
            } else if Some(&path) == newest.as_ref() {
                add_torn_record(&path, &left, rng)?;
                count += 1;
            }
        }
        Ok(count)
    }
}

/// Adds a partly written record after the last one. A stopping process finishes its sync, so it rarely leaves one.
fn add_torn_record(path: &Path, segment: &[u8], rng: &mut TestRng) -> Outcome {
    const HEADER_BYTES: usize = 28;
    let number: u64 = path.file_stem().unwrap_or_default().to_string_lossy().parse()?;
    let position = |offset: usize| [&number.to_be_bytes()[..], &(offset as u32).to_be_bytes()].concat();
    let mut end = 0;
    while let Some(header) = segment.get(end..end + HEADER_BYTES).filter(|header| header[4..16] == position(end)) {
        end += HEADER_BYTES + u32::from_be_bytes(header[24..].try_into()?) as usize;
    }
    let length = rng.below(20_000) as u32;
    let mut record = vec![0x77; HEADER_BYTES + length as usize];
    record[4..16].copy_from_slice(&position(end));
    record[24..HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
    let file = File::options().write(true).open(path)?;
    file.write_all_at(&damaged(record, 0, rng), end as u64)?;
    Ok(file.sync_all()?)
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
