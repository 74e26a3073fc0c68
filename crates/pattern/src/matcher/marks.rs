//! Bitmaps of an event's brackets, colons and commas outside strings, per 64-byte block.

use crate::matcher::block::{BLOCK_BYTES, Block, SelectedKernel};
use crate::matcher::bytes::ByteClasses;
use crate::matcher::grammar::{self, TextSummary};
use crate::matcher::text::MalformedJson;

/// The structure in one block.
#[derive(Debug, Clone, Copy, Default)]
pub struct Outline {
    pub open: u64,
    pub close: u64,
    /// Colons and commas, and perhaps opening brackets.
    pub between: u64,
    /// Opening quotes of the keys that rules use, and possibly of other strings.
    pub key: u64,
}

/// The structure of a valid text.
pub struct Outlines<'m> {
    blocks: &'m [Outline],
    /// Whether the text contains a backslash.
    pub slashed: bool,
    /// No key that rules use begins at or after this position.
    pub keys_end: usize,
}

impl Outlines<'_> {
    /// Returns the structure of a block. Fails past the end of the text.
    #[inline(always)]
    pub fn outline(&self, number: usize) -> Result<&Outline, MalformedJson> {
        self.blocks.get(number).ok_or(MalformedJson)
    }

    /// Returns the position of the brace that closes the object.
    pub fn end(&self) -> Option<usize> {
        let mut depth = 0_u32;
        for (number, Outline { open, close, .. }) in self.blocks.iter().enumerate() {
            let mut brackets = open | close;
            while brackets != 0 {
                let bit = brackets.trailing_zeros();
                depth = if open >> bit & 1 == 1 { depth + 1 } else { depth.checked_sub(1)? };
                if depth == 0 {
                    return Some(number * BLOCK_BYTES + bit as usize);
                }
                brackets &= brackets - 1;
            }
        }
        None
    }
}

/// The buffers for reading a text, reused between events.
#[derive(Debug, Clone, Default)]
pub struct Marks {
    pub machine: SelectedKernel,
    /// One outline per block.
    blocks: Vec<Outline>,
    bytes: Box<ByteClasses>,
    /// Used only by the AVX-512 reader.
    tokens: Vec<u8>,
}

impl Marks {
    /// Empty buffers for this kernel.
    pub fn new(machine: SelectedKernel) -> Self {
        Self { machine, ..Self::default() }
    }

    /// Returns the size of the buffers that grow with the text.
    pub fn heap_bytes(&self) -> usize {
        self.blocks.capacity() * size_of::<Outline>() + self.tokens.capacity()
    }

    /// Reads and validates the whole object at the start of `text`. `around` is the number of enclosing objects.
    /// `begins` is [`Paths::begins`](crate::matcher::paths::Paths::begins).
    pub fn read(&mut self, text: &[u8], around: usize, begins: u64) -> Result<Outlines<'_>, MalformedJson> {
        let count = Blocks::count(text);
        if self.blocks.len() < count {
            self.blocks.resize(count, Outline::default());
        }
        let (bytes, outlines) = (&mut *self.bytes, &mut self.blocks[..count]);
        let TextSummary { blocks, slashed, keys_end } = match self.machine {
            #[cfg(target_arch = "x86_64")]
            SelectedKernel::Avx2(kernel) => match kernel.read_common(text, begins, outlines) {
                Some(read) => Ok(read),
                None => kernel.read(text, around, bytes, outlines),
            },
            #[cfg(target_arch = "x86_64")]
            SelectedKernel::Avx512(reader) => match reader.read(text, begins, &mut self.tokens, outlines) {
                Some(read) => Ok(read),
                None => reader.avx2().read(text, around, bytes, outlines),
            },
            #[cfg(target_arch = "aarch64")]
            SelectedKernel::Neon(kernel) => match kernel.read_common(text, begins, outlines) {
                Some(read) => Ok(read),
                None => grammar::read(kernel, text, around, bytes, outlines),
            },
            SelectedKernel::Portable(kernel) => grammar::read(kernel, text, around, bytes, outlines),
        }?;
        Ok(Outlines { blocks: &outlines[..blocks], slashed, keys_end })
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
