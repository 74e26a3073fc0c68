//! The names and contents of tiles and entry bundles (c2sp.org/tlog-tiles), and a writer that makes them from records.
//!
//! The client builds the tiles. A node stores only the incomplete tiles at the start of each file, which saves 32
//! incompressible bytes per record.

use super::tree::{TILE_WIDTH, Tree, leaf_hash, level_sizes};

/// The size of a bundle of the largest records. No file of an export is larger.
pub const FILE_LIMIT_BYTES: u64 = TILE_WIDTH * (2 + u16::MAX as u64);

/// Returns the number of items in tile `index` of a level that has `count` items.
pub(super) fn width(index: u64, count: u64) -> u64 {
    count.saturating_sub(index * TILE_WIDTH).min(TILE_WIDTH)
}

/// Returns the path of tile `index` of a level that has `count` items. The level `None` holds the bundles.
#[must_use]
pub fn path(level: Option<usize>, index: u64, count: u64) -> String {
    let level = level.map_or_else(|| "entries".to_owned(), |level| level.to_string());
    let (mut number, mut rest) = (format!("{:03}", index % 1000), index / 1000);
    while rest > 0 {
        number = format!("x{:03}/{number}", rest % 1000);
        rest /= 1000;
    }
    match width(index, count) {
        TILE_WIDTH => format!("tile/{level}/{number}"),
        width => format!("tile/{level}/{number}.p/{width}"),
    }
}

/// Whether `file` is a tile or bundle of a log that has the records from `first` up to `size`.
pub(super) fn belongs(file: &str, first: u64, size: u64) -> bool {
    let expected = || {
        let (level, rest) = file.strip_prefix("tile/")?.split_once('/')?;
        let level: Option<usize> = level.parse().ok();
        let index: u64 = rest.split('.').next()?.replace(['x', '/'], "").parse().ok()?;
        let [first, count] = [first, size].map(|size| level_sizes(size).nth(level.unwrap_or(0)).unwrap_or(0));
        (first / TILE_WIDTH..count.div_ceil(TILE_WIDTH)).contains(&index).then(|| path(level, index, count))
    };
    expected().is_some_and(|expected| expected == file)
}

/// Splits a bundle into its entries, and any bytes after the last complete one.
#[must_use]
pub fn entries(mut bundle: &[u8]) -> (Vec<&[u8]>, &[u8]) {
    let mut entries = Vec::new();
    // Reading more than a valid bundle holds lets the verifier name inserted entries.
    while (entries.len() as u64) < 2 * TILE_WIDTH
        && let Some((length, rest)) = bundle.split_first_chunk::<2>()
        && let Some((entry, rest)) = rest.split_at_checked(u16::from_be_bytes(*length).into())
    {
        entries.push(entry);
        bundle = rest;
    }
    (entries, bundle)
}

/// A path within a log's folder, and the file's content.
pub type TileFile = (String, Vec<u8>);

/// A record does not fit in a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a record has {0} bytes, but the limit is 65535")]
pub struct RecordTooLarge(usize);

/// Turns consecutive records into files. Each method returns the files that it has completed.
#[derive(Debug, Default)]
pub struct TileWriter {
    tree: Tree,
    bundle: Vec<u8>,
}

impl TileWriter {
    /// Continues after the records of `tree`. Those that were not pushed become empty entries.
    pub fn skip_to(&mut self, tree: Tree) -> Vec<TileFile> {
        let (mut at, mut files) = (self.tree.size, Vec::new());
        let last_bundle = tree.size - tree.size % TILE_WIDTH;
        if at < last_bundle {
            if !self.bundle.is_empty() {
                self.pad(TILE_WIDTH - at % TILE_WIDTH);
                files.push((path(None, at / TILE_WIDTH, tree.size), std::mem::take(&mut self.bundle)));
            }
            at = last_bundle;
        }
        self.pad(tree.size.saturating_sub(at));
        self.tree = tree;
        files
    }

    fn pad(&mut self, entries: u64) {
        self.bundle.resize(self.bundle.len() + 2 * entries as usize, 0);
    }

    /// Appends a record.
    ///
    /// # Errors
    /// Fails if it is too large.
    pub fn push(&mut self, record: &[u8]) -> Result<Vec<TileFile>, RecordTooLarge> {
        let length = u16::try_from(record.len()).map_err(|_| RecordTooLarge(record.len()))?;
        self.bundle.extend_from_slice(&length.to_be_bytes());
        self.bundle.extend_from_slice(record);
        let (size, mut files) = (self.tree.size + 1, Vec::new());
        self.tree.push_and_report(leaf_hash(record), |level, hashes| {
            let count = size >> (8 * level);
            files.push((path(Some(level), count / TILE_WIDTH - 1, count), hashes.as_flattened().to_vec()));
        });
        if size.is_multiple_of(TILE_WIDTH) {
            files.push((path(None, size / TILE_WIDTH - 1, size), std::mem::take(&mut self.bundle)));
        }
        Ok(files)
    }

    /// Returns the partial tiles and the partial bundle.
    #[must_use]
    pub fn finish(self) -> Vec<TileFile> {
        let size = self.tree.size;
        let mut files = vec![(path(None, size / TILE_WIDTH, size), self.bundle)];
        for (level, (count, hashes)) in level_sizes(size).zip(&self.tree.levels).enumerate() {
            files.push((path(Some(level), count / TILE_WIDTH, count), hashes.as_flattened().to_vec()));
        }
        files.retain(|(_, content)| !content.is_empty());
        files
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_group_digits_and_mark_partial_tiles() {
        let size = 1_002_003 * 256 + 5;
        assert_eq!(path(Some(0), 7, size), "tile/0/007");
        assert_eq!(path(None, 1_002_003, size), "tile/entries/x001/x002/003.p/5");
        for file in ["tile/0/007", "tile/1/000", "tile/entries/x001/x002/003.p/5"] {
            assert!(belongs(file, 300, size), "{file}");
        }
        for file in ["tile/0/000", "tile/0/7", "tile/9/000", "tile/x/007", "tile/0/007.p/5", "tile/0/x001/x002/004"] {
            assert!(!belongs(file, 300, size), "{file}");
        }
    }
}
