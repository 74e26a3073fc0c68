//! A trie of the paths that rules use, which lets the scan skip all other parts of an event.

use crate::ast::Text;
use crate::matcher::text::same;

/// The index of a node in the trie.
pub type PathId = u32;

/// Marks a path outside the trie: no rule uses it or anything below it.
pub const OUTSIDE: PathId = u32::MAX;

#[derive(Debug, Clone)]
struct Child {
    /// The key's first eight bytes, padded with zeros.
    head: u64,
    /// Selects the key's bytes in `head`. A key with a quote or backslash never matches this way, because JSON text
    /// escapes those characters.
    mask: u64,
    key: Text,
    node: PathId,
}

#[derive(Debug, Clone, Default)]
struct TrieNode {
    parent: PathId,
    depth: u32,
    asked: bool,
    /// Bit set of the first bytes of the children's keys, modulo 64.
    begins: u64,
    /// Ascending by head, length and key.
    children: Vec<Child>,
}

/// The path trie. Nodes are never removed, so node numbers are stable.
#[derive(Debug, Clone)]
pub struct Paths {
    places: Vec<TrieNode>,
    begins: u64,
}

impl Default for Paths {
    fn default() -> Self {
        // Any key can be written with an escape at its start.
        Self { places: vec![TrieNode::default()], begins: bit(b'\\') }
    }
}

/// How a key in an event relates to the children of a node.
pub enum KeyMatch {
    Child(PathId),
    /// The key is that of a child, a dot, and more.
    Dotted,
    Other,
}

/// A key to be looked up.
#[derive(Clone, Copy)]
pub struct PathKey<'t> {
    pub bytes: &'t [u8],
    head: u64,
}

impl<'t> PathKey<'t> {
    #[inline]
    pub fn new(bytes: &'t [u8]) -> Self {
        Self { bytes, head: head(bytes) }
    }

    /// Creates a key from a slice of `text`. Faster than `new`, because it can load eight bytes and mask the excess.
    #[inline]
    pub fn within(text: &'t [u8], start: usize, len: usize) -> Self {
        let bytes = &text[start..start + len];
        let Some(chunk) = text[start..].first_chunk::<8>() else { return Self::new(bytes) };
        let behind = 64 - 8 * len.min(8) as u32;
        let head = u64::from_le_bytes(*chunk).checked_shl(behind).unwrap_or(0) >> (behind % 64);
        Self { bytes, head }
    }

    /// Whether the key contains a dot.
    #[inline]
    pub fn has_point(self) -> bool {
        let last = self.bytes.last_chunk::<8>().map_or(0, |chunk| u64::from_le_bytes(*chunk));
        has_point(self.head) || has_point(last) || (self.bytes.len() > 16 && self.bytes.contains(&b'.'))
    }
}

/// One in each byte.
const ONES: u64 = 0x0101_0101_0101_0101;

/// Whether any byte of `word` is a dot.
#[inline]
fn has_point(word: u64) -> bool {
    let others = word ^ (ONES * u64::from(b'.'));
    others.wrapping_sub(ONES) & !others & (ONES << 7) != 0
}

/// Maximum number of children for a linear search.
const LINEAR_SEARCH_CHILDREN: usize = 16;

impl Paths {
    /// The root.
    pub const ROOT: PathId = 0;

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Returns the bytes, modulo 64, that can follow the opening quote of a key that rules use, as a bit set.
    pub fn begins(&self) -> u64 {
        self.begins
    }

    /// Returns the child of `node` for a key without dots.
    #[inline]
    pub fn child(&self, node: PathId, key: &[u8]) -> Option<PathId> {
        self.step(node, PathKey::new(key))
    }

    /// Like [`Paths::child`], for a prepared key.
    #[inline]
    pub fn step(&self, node: PathId, PathKey { bytes: key, head }: PathKey<'_>) -> Option<PathId> {
        let children = &self.places[node as usize].children;
        if children.len() <= LINEAR_SEARCH_CHILDREN {
            let is = |child: &&Child| {
                child.head == head && child.key.len() == key.len() && (key.len() <= 8 || *child.key == *key)
            };
            return children.iter().find(is).map(|child| child.node);
        }
        self.search(node, head, key).ok().map(|at| children[at].node)
    }

    /// Whether a node has few enough children for [`Paths::child_at`].
    #[inline(always)]
    pub fn has_few(&self, node: PathId) -> bool {
        self.places[node as usize].children.len() <= LINEAR_SEARCH_CHILDREN
    }

    /// Compares the quote-terminated key at `start` in `text` with the children. The key must have no escapes.
    #[inline(always)]
    pub fn child_at(&self, node: PathId, text: &[u8], start: usize) -> KeyMatch {
        let rest = text.get(start..).unwrap_or_default();
        let place = &self.places[node as usize];
        if rest.first().is_none_or(|first| place.begins & bit(*first) == 0) {
            return KeyMatch::Other;
        }
        let word = rest.first_chunk().map_or_else(|| head(rest), |chunk| u64::from_le_bytes(*chunk));
        for child in place.children.iter().filter(|child| word & child.mask == child.head) {
            let len = child.key.len();
            if let Some(end @ (b'"' | b'.')) = rest.get(len)
                && (len <= 8 || same(&rest[..len], &child.key))
            {
                return if *end == b'"' { KeyMatch::Child(child.node) } else { KeyMatch::Dotted };
            }
        }
        KeyMatch::Other
    }

    fn search(&self, node: PathId, head: u64, key: &[u8]) -> Result<usize, usize> {
        let of = |child: &Child| (child.head, child.key.len());
        let children = &self.places[node as usize].children;
        children.binary_search_by(|child| of(child).cmp(&(head, key.len())).then_with(|| (*child.key).cmp(key)))
    }

    /// Returns the node of `path`, if a rule uses that path.
    pub fn find(&self, path: &[Text]) -> Option<PathId> {
        let node = path.iter().try_fold(Self::ROOT, |node, key| self.child(node, key))?;
        self.is_used(node).then_some(node)
    }

    /// Adds a path that a rule uses.
    pub fn insert(&mut self, path: &[Text]) -> PathId {
        let mut node = Self::ROOT;
        for key in path {
            let head = head(key);
            node = match self.search(node, head, key) {
                Ok(at) => self.places[node as usize].children[at].node,
                Err(at) => {
                    let new = self.places.len() as u32;
                    let place = &mut self.places[node as usize];
                    let depth = place.depth + 1;
                    // An empty key is followed by its closing quote, or by the dot of `.a`.
                    place.begins |= key.first().map_or(bit(b'"') | bit(b'.'), |first| bit(*first));
                    self.begins |= place.begins;
                    place.children.insert(at, Child { head, mask: mask(key), key: key.clone(), node: new });
                    self.places.push(TrieNode { parent: node, depth, ..TrieNode::default() });
                    new
                }
            };
        }
        self.places[node as usize].asked = true;
        node
    }

    /// Whether a rule has a condition on this node.
    #[inline]
    pub fn is_used(&self, node: PathId) -> bool {
        self.places[node as usize].asked
    }

    /// Whether a rule has a condition below this node.
    #[inline]
    pub fn has_children(&self, node: PathId) -> bool {
        !self.places[node as usize].children.is_empty()
    }

    /// Returns the number of keys in a node's path.
    #[inline]
    pub fn depth(&self, node: PathId) -> u32 {
        self.places[node as usize].depth
    }

    /// Returns the length of the common prefix of two nodes' paths.
    pub fn shared(&self, one: PathId, other: PathId) -> u32 {
        let (mut one, mut other) = (one, other);
        while one != other {
            if self.depth(one) >= self.depth(other) {
                one = self.places[one as usize].parent;
            } else {
                other = self.places[other as usize].parent;
            }
        }
        self.depth(one)
    }

    /// Returns the heap memory used.
    pub fn heap_bytes(&self) -> usize {
        let of = |place: &TrieNode| {
            place.children.capacity() * size_of::<Child>()
                + place.children.iter().map(|child| child.key.len()).sum::<usize>()
        };
        self.places.capacity() * size_of::<TrieNode>() + self.places.iter().map(of).sum::<usize>()
    }
}

/// The bit of a byte in a set of first bytes.
#[inline]
fn bit(byte: u8) -> u64 {
    1 << (byte % 64)
}

/// Returns a mask for the first eight bytes of `key`, or fewer if it is shorter. A key that needs escapes must never
/// match raw text, so it gets a zero mask. If its head is zero, it gets a full mask instead, because JSON never
/// contains eight zero bytes.
fn mask(key: &[u8]) -> u64 {
    if key.iter().any(|byte| matches!(byte, b'"' | b'\\')) {
        return if head(key) == 0 { !0 } else { 0 };
    }
    (!0_u64).checked_shr(64 - 8 * key.len().min(8) as u32).unwrap_or(0)
}

#[inline]
fn head(key: &[u8]) -> u64 {
    if let Some(chunk) = key.first_chunk::<8>() {
        return u64::from_le_bytes(*chunk);
    }
    key.iter().rev().fold(0, |head, byte| head << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inserted_paths_can_be_looked_up() {
        let text = |text: &str| Text::from(text.as_bytes());
        let mut paths = Paths::default();
        let mut all = Vec::new();
        for number in 0..40 {
            let path = vec![text("detail"), text(&format!("longer-than-eight-{number}")), text("")];
            all.push((paths.insert(&path), path));
        }
        for (node, path) in &all.clone() {
            assert_eq!((paths.find(path), paths.find(&path[..2])), (Some(*node), None));
            assert_eq!(paths.insert(path), *node);
        }
        assert_eq!(paths.child(0, b"detai"), None);
        assert_eq!((paths.shared(all[0].0, all[1].0), paths.depth(all[0].0)), (1, 3));
        // Appending a zero byte to a short key does not change its head.
        let short = paths.insert(&[text("a")]);
        assert_ne!(paths.insert(&[text("a\0")]), short);
        assert_eq!(paths.child(0, b"a"), Some(short));
    }

    #[test]
    fn key_sliced_from_text_equals_a_standalone_key() {
        let text = b"abcdefghij/-mnopqrst";
        for start in 0..=text.len() {
            for len in 0..=text.len() - start {
                let (within, alone) = (PathKey::within(text, start, len), PathKey::new(&text[start..start + len]));
                assert_eq!((within.bytes, within.head), (alone.bytes, alone.head), "{start} {len}");
                for place in 0..len {
                    let mut key = alone.bytes.to_vec();
                    assert!(!PathKey::new(&key).has_point());
                    key[place] = b'.';
                    assert!(PathKey::new(&key).has_point(), "{start} {len} {place}");
                }
            }
        }
    }
}
