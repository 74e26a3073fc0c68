//! Bitmaps of an event's brackets, colons and commas outside strings, per 64-byte block.

use crate::matcher::block::{BLOCK_BYTES, Block, SelectedKernel};
use crate::matcher::bytes::ByteClasses;
use crate::matcher::grammar;
use crate::matcher::text::MalformedJson;

/// The structure in one block.
#[derive(Debug, Clone, Copy, Default)]
pub struct Outline {
    pub open: u64,
    pub close: u64,
    /// Colons and commas, and perhaps opening brackets.
    pub between: u64,
    /// Opening quotes of keys, and possibly of other strings.
    pub key: u64,
    /// Dots inside strings.
    pub dot: u64,
}

impl Outline {
    /// Whether the string that opens just before the mask `rest` may contain a dot.
    #[inline(always)]
    pub fn may_be_dotted(&self, rest: u64) -> bool {
        let marks = (self.open | self.close | self.between) & rest;
        // Without a later mark, the string may continue in the next block.
        marks == 0 || (marks ^ (marks - 1)) & rest & self.dot != 0
    }
}

/// The structure of a valid text.
pub struct Outlines<'m> {
    blocks: &'m [Outline],
    /// Whether the text contains a backslash.
    pub slashed: bool,
    /// Whether a key may contain a dot.
    pub dotted: bool,
}

impl Outlines<'_> {
    /// Returns the structure of a block. Fails past the end of the text.
    #[inline(always)]
    pub fn outline(&self, number: usize) -> Result<&Outline, MalformedJson> {
        self.blocks.get(number).ok_or(MalformedJson)
    }
}

/// The buffers for reading a text, reused between events.
#[derive(Debug, Clone, Default)]
pub struct Marks {
    pub machine: SelectedKernel,
    /// One outline per block.
    blocks: Vec<Outline>,
    bytes: Box<ByteClasses>,
}

impl Marks {
    /// Returns the size of the buffer that grows with the text.
    pub fn heap_bytes(&self) -> usize {
        self.blocks.capacity() * size_of::<Outline>()
    }

    /// Reads and validates the whole object at the start of `text`. `around` is the number of enclosing objects.
    pub fn read(&mut self, text: &[u8], around: usize) -> Result<Outlines<'_>, MalformedJson> {
        let count = Blocks::count(text);
        if self.blocks.len() < count {
            self.blocks.resize(count, Outline::default());
        }
        let (bytes, outlines) = (&mut *self.bytes, &mut self.blocks[..count]);
        let read = match self.machine {
            #[cfg(target_arch = "x86_64")]
            SelectedKernel::Avx2(kernel) => kernel.read(text, around, bytes, outlines),
            SelectedKernel::Portable(kernel) => grammar::read(kernel, text, around, bytes, outlines),
        }?;
        Ok(Outlines { blocks: &outlines[..read.blocks], slashed: read.slashed, dotted: read.dotted })
    }
}

/// A text in blocks.
pub struct Blocks<'t> {
    whole: &'t [Block],
    last: &'t [u8],
    /// The final partial block, padded with spaces.
    rest: Block,
}

impl<'t> Blocks<'t> {
    /// How many blocks a text has.
    #[inline(always)]
    pub fn count(text: &[u8]) -> usize {
        text.len().div_ceil(BLOCK_BYTES)
    }

    /// Splits `text` into blocks.
    #[inline(always)]
    pub fn new(text: &'t [u8]) -> Self {
        let (whole, last) = text.as_chunks();
        let mut rest = [b' '; BLOCK_BYTES];
        if let Some(ending) = text.last_chunk::<BLOCK_BYTES>() {
            // Two fixed-length copies are faster than one variable-length copy.
            let mut longer = [b' '; 2 * BLOCK_BYTES];
            longer[..BLOCK_BYTES].copy_from_slice(ending);
            rest.copy_from_slice(&longer[BLOCK_BYTES - last.len()..][..BLOCK_BYTES]);
        } else {
            rest[..last.len()].copy_from_slice(last);
        }
        Self { whole, last, rest }
    }

    /// Returns a mask of the block's bytes that are past the end of the text.
    #[inline(always)]
    pub fn behind_end(&self, number: usize) -> u64 {
        if number < self.whole.len() { 0 } else { !0 << self.last.len() }
    }

    #[inline(always)]
    pub fn at(&self, number: usize) -> &Block {
        self.whole.get(number).unwrap_or(&self.rest)
    }
}
