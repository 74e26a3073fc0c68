//! Reads the files of an export, and returns only those tiles that lead to the signed root.

use std::io;

use super::manifest::{ListedLog, TreeHead};
use super::tiles;
use super::tree::{Hash, TILE_WIDTH, Tree, level_sizes, root_of};

/// The files of an export, by their paths within it.
pub trait ExportFiles {
    /// Returns a file, or `None` if there is none. It may be cut anywhere after [`tiles::FILE_LIMIT_BYTES`].
    ///
    /// # Errors
    /// Fails if the file exists but cannot be read.
    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>>;

    /// Calls `visit` with the path of every file.
    ///
    /// # Errors
    /// Fails if a folder cannot be read.
    fn list(&self, visit: &mut dyn FnMut(&str)) -> io::Result<()>;
}

pub(super) enum TileError {
    Io(io::Error),
    /// Says which tile is missing or wrong.
    Bad(String),
}

pub(super) struct TileReader<'a> {
    files: &'a dyn ExportFiles,
    log: &'a ListedLog,
    /// The partial tiles, once they are known to give the root.
    partial: Option<Tree>,
    /// The index and hashes of the last verified full tile of each level.
    recent: [Option<(u64, Vec<Hash>)>; 8],
}

impl<'a> TileReader<'a> {
    pub(super) fn new(files: &'a dyn ExportFiles, log: &'a ListedLog) -> Self {
        Self { files, log, partial: None, recent: Default::default() }
    }

    /// Returns a verified tile. It must not lie beyond the partial tile of its level, which may be empty.
    pub(super) fn tile(&mut self, level: usize, index: u64) -> Result<Vec<Hash>, TileError> {
        let count = self.log.head.size >> (8 * level);
        if index == count / TILE_WIDTH {
            return Ok(self.partial_tiles()?.levels.get(level).cloned().unwrap_or_default());
        }
        if let Some((_, hashes)) = self.recent[level].as_ref().filter(|(recent, _)| *recent == index) {
            return Ok(hashes.clone());
        }
        let parent = self.tile(level + 1, index / TILE_WIDTH)?;
        let hashes = self.read(level, index, count)?;
        if parent.get((index % TILE_WIDTH) as usize) != Some(&root_of(&hashes)) {
            let path = tiles::path(Some(level), index, count);
            return Err(TileError::Bad(format!("{path} does not lead to the signed root")));
        }
        self.recent[level] = Some((index, hashes.clone()));
        Ok(hashes)
    }

    /// Computes the head that the log had at `size`, which must be between its first record and its size.
    pub(super) fn head_at(&mut self, size: u64) -> Result<TreeHead, TileError> {
        let mut tree = Tree { size, levels: Vec::new() };
        for (level, count) in level_sizes(size).enumerate() {
            let mut hashes = self.tile(level, count / TILE_WIDTH)?;
            hashes.truncate((count % TILE_WIDTH) as usize);
            tree.levels.push(hashes);
        }
        Ok(TreeHead::of(&tree))
    }

    pub(super) fn partial_tiles(&mut self) -> Result<&Tree, TileError> {
        if let Some(tree) = self.partial.take() {
            return Ok(self.partial.insert(tree));
        }
        let size = self.log.head.size;
        let levels = level_sizes(size).enumerate().map(|(level, count)| self.read(level, count / TILE_WIDTH, count));
        let tree = Tree { size, levels: levels.collect::<Result<_, _>>()? };
        if tree.root() != self.log.head.root {
            return Err(TileError::Bad("the partial tiles do not lead to the signed root".to_owned()));
        }
        Ok(self.partial.insert(tree))
    }

    fn read(&self, level: usize, index: u64, count: u64) -> Result<Vec<Hash>, TileError> {
        let (path, width) = (tiles::path(Some(level), index, count), tiles::width(index, count));
        if width == 0 {
            return Ok(Vec::new());
        }
        match self.files.read(&format!("{}/{path}", self.log.name)).map_err(TileError::Io)? {
            Some(bytes) if bytes.len() as u64 == width * 32 => Ok(bytes.as_chunks::<32>().0.to_vec()),
            Some(_) => Err(TileError::Bad(format!("{path} has the wrong length"))),
            None => Err(TileError::Bad(format!("{path} is missing"))),
        }
    }
}
