//! The Merkle tree of RFC 6962, kept as the incomplete tile of each level.

use aws_lc_rs::digest::{Context, SHA256, digest};

/// A SHA-256 hash.
pub type Hash = [u8; 32];

/// The number of hashes in a full tile, and of records in a full bundle.
pub const TILE_WIDTH: u64 = 256;

/// The largest tree. It keeps all arithmetic on indexes far from overflow.
pub const SIZE_LIMIT_RECORDS: u64 = (1 << 56) - 1;

/// Hashes a record.
#[must_use]
pub fn leaf_hash(record: &[u8]) -> Hash {
    let mut context = Context::new(&SHA256);
    context.update(&[0]);
    context.update(record);
    let mut hash = Hash::default();
    hash.copy_from_slice(context.finish().as_ref());
    hash
}

pub(super) fn sha256(bytes: &[u8]) -> Hash {
    let mut hash = Hash::default();
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}

/// Hashes an inner node.
#[must_use]
pub fn node_hash(left: &Hash, right: &Hash) -> Hash {
    let mut input = [1; 65];
    input[1..33].copy_from_slice(left);
    input[33..].copy_from_slice(right);
    sha256(&input)
}

/// Returns the root of the tree whose lowest nodes have these hashes.
#[must_use]
pub fn root_of(hashes: &[Hash]) -> Hash {
    match hashes {
        [] => sha256(&[]),
        [only] => *only,
        _ => {
            let (left, right) = hashes.split_at(hashes.len().next_power_of_two() / 2);
            node_hash(&root_of(left), &root_of(right))
        }
    }
}

/// Returns how many complete hashes each level of tiles has, lowest level first.
pub(super) fn level_sizes(size: u64) -> impl Iterator<Item = u64> {
    std::iter::successors(Some(size), |count| Some(count / TILE_WIDTH)).take_while(|count| *count > 0)
}

/// Enough of a tree to append to it, compute its root, and write every tile that is not yet full.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tree {
    pub(super) size: u64,
    /// For each of [`level_sizes`], the hashes after the last full tile.
    pub(super) levels: Vec<Vec<Hash>>,
}

impl Tree {
    /// Appends the hash of a record.
    pub fn push(&mut self, leaf: Hash) {
        self.push_and_report(leaf, |_, _| {});
    }

    /// Also calls `full` with the level and the hashes of each tile that becomes full.
    pub(super) fn push_and_report(&mut self, leaf: Hash, mut full: impl FnMut(usize, &[Hash])) {
        self.size += 1;
        let mut hash = leaf;
        for (level, tile) in self.levels.iter_mut().enumerate() {
            tile.push(hash);
            if (tile.len() as u64) < TILE_WIDTH {
                return;
            }
            full(level, tile);
            hash = root_of(tile);
            tile.clear();
        }
        self.levels.push(vec![hash]);
    }

    /// The number of records.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Computes the root, which takes up to 255 hashes for each level.
    #[must_use]
    pub fn root(&self) -> Hash {
        // The levels below form the last, incomplete node of each level.
        let root = self.levels.iter().fold(None, |below: Option<Hash>, tile| {
            let nodes = [tile.as_slice(), below.as_slice()].concat();
            (!nodes.is_empty()).then(|| root_of(&nodes))
        });
        root.unwrap_or_else(|| root_of(&[]))
    }

    /// Encodes the size (8 bytes, big-endian) and then the hashes, lowest level first.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.size.to_be_bytes()[..], self.levels.concat().as_flattened()].concat()
    }

    /// Decodes the output of [`Tree::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (size, rest) = bytes.split_first_chunk()?;
        let mut tree = Self { size: u64::from_be_bytes(*size), levels: Vec::new() };
        let (mut hashes, extra) = rest.as_chunks::<32>();
        for count in level_sizes(tree.size) {
            let (tile, later) = hashes.split_at_checked((count % TILE_WIDTH) as usize)?;
            tree.levels.push(tile.to_vec());
            hashes = later;
        }
        (hashes.is_empty() && extra.is_empty() && tree.size <= SIZE_LIMIT_RECORDS).then_some(tree)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roots_follow_the_recursive_definition_and_survive_encoding() {
        let (mut tree, mut leaves) = (Tree::default(), Vec::new());
        for size in (0..20).chain([255, 256, 257, 511, 512, 513, 1000, 65_535, 65_536, 65_537, 66_400]) {
            while tree.size() < size {
                let leaf = leaf_hash(&tree.size().to_be_bytes());
                leaves.push(leaf);
                tree.push(leaf);
            }
            assert_eq!(tree.root(), root_of(&leaves), "{size}");
            let bytes = tree.to_bytes();
            assert_eq!(Tree::from_bytes(&bytes).as_ref(), Some(&tree));
            assert_eq!(Tree::from_bytes(&bytes[..bytes.len() - 1]), None);
            assert_eq!(Tree::from_bytes(&[&bytes[..], &[0; 32]].concat()), None);
        }
    }
}
