//! Bitmaps of an event's brackets, colons and commas outside strings, per 64-byte block.

use crate::matcher::block::{BLOCK_BYTES, Block, Kernel, SelectedKernel};
use crate::matcher::bytes::{ByteClasses, StringState};
use crate::matcher::grammar;
use crate::matcher::text::MalformedJson;

/// Blocks read at a time in early-exit mode.
const EXTEND_BLOCKS: usize = 2;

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

/// Supplies the structure of a text to a scan.
pub trait OutlineSource {
    /// If true, the whole text is scanned and all values of a repeated key count. If false, the scan stops once every
    /// needed key has been seen.
    const WHOLE: bool;
    /// Returns the structure of a block. Fails past the end of the text.
    fn outline(&mut self, number: usize) -> Result<&Outline, MalformedJson>;
    /// Whether the text read so far contains a backslash.
    fn slashed(&self) -> bool;
    /// Whether a key may contain a dot.
    fn dotted(&self) -> bool;
}

/// The structure of a text that has already been validated.
pub struct ValidatedOutlines<'m> {
    outlines: &'m [Outline],
    slashed: bool,
    dotted: bool,
}

impl OutlineSource for ValidatedOutlines<'_> {
    const WHOLE: bool = true;

    #[inline(always)]
    fn outline(&mut self, number: usize) -> Result<&Outline, MalformedJson> {
        self.outlines.get(number).ok_or(MalformedJson)
    }

    #[inline(always)]
    fn slashed(&self) -> bool {
        self.slashed
    }

    #[inline(always)]
    fn dotted(&self) -> bool {
        self.dotted
    }
}

/// The structure of a text, computed on demand.
pub struct LazyOutlines<'m, 't> {
    pub marks: &'m mut Marks,
    pub text: &'t [u8],
}

impl OutlineSource for LazyOutlines<'_, '_> {
    const WHOLE: bool = false;

    #[inline(always)]
    fn outline(&mut self, number: usize) -> Result<&Outline, MalformedJson> {
        while number >= self.marks.count {
            self.marks.more(self.text)?;
        }
        Ok(&self.marks.blocks[number])
    }

    #[inline(always)]
    fn slashed(&self) -> bool {
        self.marks.slashed
    }

    #[inline(always)]
    fn dotted(&self) -> bool {
        true
    }
}

/// The structure of the text read so far. Its buffers are reused between events.
#[derive(Debug, Clone, Default)]
pub struct Marks {
    pub machine: SelectedKernel,
    /// One outline per block. Entries from `count` on are stale.
    blocks: Vec<Outline>,
    count: usize,
    bytes: Box<ByteClasses>,
    strings: StringState,
    slashed: bool,
}

impl Marks {
    /// Resets the state for a new text.
    pub fn clear(&mut self) {
        self.count = 0;
        self.strings = StringState::default();
        self.slashed = false;
    }

    /// Returns the size of the buffer that grows with the text.
    pub fn heap_bytes(&self) -> usize {
        self.blocks.capacity() * size_of::<Outline>()
    }

    /// Reads and validates the whole object at the start of `text`. `around` is the number of enclosing objects.
    pub fn read(&mut self, text: &[u8], around: usize) -> Result<ValidatedOutlines<'_>, MalformedJson> {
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
        Ok(ValidatedOutlines { outlines: &outlines[..read.blocks], slashed: read.slashed, dotted: read.dotted })
    }

    /// Reads more blocks without validating them. Fails at the end of the text.
    #[cold]
    pub fn more(&mut self, text: &[u8]) -> Result<(), MalformedJson> {
        let before = self.count;
        match self.machine {
            #[cfg(target_arch = "x86_64")]
            SelectedKernel::Avx2(kernel) => kernel.extend(text, self),
            SelectedKernel::Portable(kernel) => self.extend(kernel, text),
        }
        if self.count > before { Ok(()) } else { Err(MalformedJson) }
    }

    /// Reads more blocks with the given kernel.
    #[inline(always)]
    pub fn extend(&mut self, kernel: impl Kernel, text: &[u8]) {
        let end = Blocks::count(text).min(self.count + EXTEND_BLOCKS);
        let blocks = Blocks::upto(text, end);
        if self.blocks.len() < end {
            self.blocks.resize(end, Outline::default());
        }
        for (number, outline) in self.blocks[..end].iter_mut().enumerate().skip(self.count) {
            let signs = kernel.signs(blocks.at(number));
            let found = self.strings.next(kernel, signs.quote, signs.backslash);
            let outside = !(found.inside | found.quotes);
            self.slashed |= signs.backslash != 0;
            *outline = Outline {
                open: signs.open & outside,
                close: signs.close & outside,
                between: signs.between & outside,
                key: found.quotes & found.inside,
                dot: signs.point & found.inside,
            };
        }
        self.count = end;
    }
}

/// A text in blocks.
pub struct Blocks<'t> {
    whole: &'t [Block],
    last: &'t [u8],
    /// The final partial block, padded with spaces. Filled only if needed.
    rest: Block,
}

impl<'t> Blocks<'t> {
    /// How many blocks a text has.
    #[inline(always)]
    pub fn count(text: &[u8]) -> usize {
        text.len().div_ceil(BLOCK_BYTES)
    }

    /// Returns the first `end` blocks of `text`. Does not touch later bytes, to avoid cache misses.
    #[inline(always)]
    pub fn upto(text: &'t [u8], end: usize) -> Self {
        let (whole, last) = text.as_chunks();
        let mut rest = [b' '; BLOCK_BYTES];
        if end <= whole.len() {
            return Self { whole, last, rest };
        }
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
