//! Classifies the bytes of a batch of blocks, first by value and then by context.

use crate::matcher::block::{BlockStep, Kernel};
use crate::matcher::marks::{Blocks, Outline};
use crate::matcher::plane::Plane;

/// Byte classes for up to [`PLANE_BLOCKS`](crate::matcher::plane::PLANE_BLOCKS) blocks. Reused between events.
#[derive(Debug, Clone, Default)]
pub struct ByteClasses {
    /// One plane per bit position of a byte.
    bits: [Plane; 8],
    quote: Plane,
    backslash: Plane,
    /// Strings, including both quotes.
    pub string: Plane,
    /// Opening quotes.
    pub begin: Plane,
    pub open: Plane,
    pub close: Plane,
    pub colon: Plane,
    /// Commas and opening brackets.
    pub lead: Plane,
    pub white: Plane,
    /// Numbers, literals and all bytes that belong to no other class.
    pub scalar: Plane,
    pub digit: Plane,
    pub minus: Plane,
    pub point: Plane,
    /// Zeros that a number begins with.
    pub zero: Plane,
    /// Backslashes that start an escape.
    pub escape: Plane,
    /// Positions after a colon, skipping whitespace. `behind_lead` is the same for commas and opening brackets.
    pub behind_colon: Plane,
    pub behind_lead: Plane,
    /// Positions where a value is unexpected or missing.
    pub odd: Plane,
    /// Strings that may be keys: those after a comma or an opening bracket.
    pub key: Plane,
    /// Positions that are valid only inside an array.
    pub element: Plane,
    /// Positions that are always invalid.
    pub fault: Plane,
    pub has: ClassFlags,
}

/// Flags for the byte classes that occur in a batch of blocks.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClassFlags {
    pub backslash: bool,
    /// White space outside of strings.
    pub white: bool,
    /// Literals, exponents or invalid characters.
    pub words: bool,
    /// Unexpected or missing values.
    pub odd: bool,
}

impl ByteClasses {
    /// Finds the strings in `count` blocks, starting at block `from`.
    #[inline(always)]
    pub fn strings(
        &mut self,
        kernel: impl Kernel,
        strings: &mut StringState,
        blocks: &Blocks<'_>,
        (from, count): (usize, usize),
    ) {
        for number in 0..count {
            let bits = kernel.bits(blocks.at(from + number));
            for (plane, bits) in self.bits.iter_mut().zip(bits) {
                plane.set(number, bits);
            }
        }
        self.has = ClassFlags::default();
        for at in (0..count).step_by(4) {
            kernel.step::<FindQuotes>(self, at);
        }
        for number in 0..count {
            let found = strings.next(kernel, self.quote.get(number), self.backslash.get(number));
            self.string.set(number, found.inside | found.quotes);
            self.begin.set(number, found.inside & found.quotes);
            self.escape.set(number, found.escapes);
        }
        // Treat the padding after the text as a string, so later steps ignore it.
        if let Some(last) = count.checked_sub(1) {
            self.string.set(last, self.string.get(last) | blocks.behind_end(from + last));
        }
        for number in count..count.next_multiple_of(4) {
            self.string.set(number, !0);
            self.begin.set(number, 0);
        }
    }

    /// The structure of a block.
    #[inline(always)]
    pub fn outline(&self, number: usize) -> Outline {
        let between = self.colon.get(number) | self.lead.get(number);
        Outline { open: self.open.get(number), close: self.close.get(number), between, key: self.key.get(number) }
    }

    /// Returns a mask that distinguishes braces from square brackets. Only meaningful at bracket positions.
    #[inline(always)]
    pub fn curly(&self, number: usize) -> u64 {
        self.bits[5].get(number)
    }
}

/// Finds quotes and backslashes.
struct FindQuotes;

impl BlockStep for FindQuotes {
    #[inline(always)]
    fn run(bytes: &mut ByteClasses, at: usize) {
        let [b0, b1, b2, b3, b4, b5, b6, b7] = bytes.bits.each_ref().map(|plane| plane.four(at));
        let quote = b5 & b1 & !(b0 | b2 | b3 | b4 | b6 | b7);
        let backslash = b6 & b4 & b3 & b2 & !(b0 | b1 | b5 | b7);
        bytes.quote.set_four(at, quote);
        bytes.backslash.set_four(at, backslash);
        bytes.has.backslash |= !backslash.is_none();
    }
}

/// Finds brackets, colons and commas outside of strings.
pub struct FindStructure;

impl BlockStep for FindStructure {
    #[inline(always)]
    fn run(bytes: &mut ByteClasses, at: usize) {
        let [b0, b1, b2, b3, b4, b5, b6, b7] = bytes.bits.each_ref().map(|plane| plane.four(at));
        let outside = !(bytes.string.four(at) | b7) & b3;
        // `[`, `{` and `]`, `}`: each pair differs in one bit.
        let bracket = outside & b6 & b4 & b0;
        let (open, close) = (bracket & b1 & !b2, bracket & b2 & !b1);
        let mark = outside & b5 & !(b6 | b0);
        let (colon, comma) = (mark & b4 & b1 & !b2, mark & b2 & !(b4 | b1));
        bytes.open.set_four(at, open);
        bytes.close.set_four(at, close);
        bytes.colon.set_four(at, colon);
        bytes.lead.set_four(at, comma | open);
    }
}

/// Finds whitespace and the characters of numbers.
pub struct FindValues;

impl BlockStep for FindValues {
    #[inline(always)]
    fn run(bytes: &mut ByteClasses, at: usize) {
        let [b0, b1, b2, b3, b4, b5, b6, b7] = bytes.bits.each_ref().map(|plane| plane.four(at));
        let string = bytes.string.four(at);
        let high = b6 | b7;
        // Tab, line feed, carriage return.
        let rare = !(high | b5 | b4) & b3 & ((b0 ^ b1) & !b2 | (b0 & b2 & !b1));
        let space = b5 & !(high | b4 | b3 | b2 | b1 | b0);
        let white = (rare | space) & !string;
        let control = !(high | b5) & !white;
        let marks = bytes.lead.four(at) | bytes.close.four(at) | bytes.colon.four(at);
        let scalar = !(string | white | marks);
        let low = scalar & b5 & !high;
        let digit = low & b4 & !(b3 & (b2 | b1));
        let sign = low & !b4 & b3 & b2;
        let (minus, point) = (sign & b0 & !b1, sign & b1 & !b0);
        bytes.white.set_four(at, white);
        bytes.scalar.set_four(at, scalar);
        bytes.digit.set_four(at, digit);
        bytes.minus.set_four(at, minus);
        bytes.point.set_four(at, point);
        bytes.zero.set_four(at, digit & !(b3 | b2 | b1 | b0));
        bytes.fault.set_four(at, control);
        bytes.has.white |= !white.is_none();
        bytes.has.words |= !(scalar & !(digit | minus | point)).is_none();
    }
}

/// String state carried from one block to the next.
#[derive(Debug, Clone, Copy, Default)]
pub struct StringState {
    /// All ones if the previous block ended inside a string.
    inside: u64,
    /// One if the next byte is escaped.
    escaped: u64,
}

const EVEN: u64 = 0x5555_5555_5555_5555;

/// The strings of a block.
#[derive(Debug, Clone, Copy)]
pub struct StringMasks {
    /// Quotes that begin or end a string.
    pub quotes: u64,
    /// String bytes, including the opening quote but not the closing one.
    pub inside: u64,
    /// Backslashes that start an escape.
    pub escapes: u64,
}

impl StringState {
    /// Finds the strings of the next block by its quotes and backslashes.
    #[inline(always)]
    pub fn next(&mut self, kernel: impl Kernel, quote: u64, backslash: u64) -> StringMasks {
        let (mut quotes, mut escapes) = (quote, 0);
        if backslash | self.escaped != 0 {
            std::hint::cold_path();
            let mut escaped = self.escaped;
            let slashes = backslash & !escaped;
            // In a run of backslashes, those at an odd offset from the first are escaped. The addition clears the runs
            // that start at even positions.
            let firsts = slashes & !(slashes << 1) & EVEN;
            let from_even = slashes & !slashes.wrapping_add(firsts);
            escaped |= (from_even << 1 & !EVEN) | ((slashes & !from_even) << 1 & EVEN);
            escapes = slashes & !escaped;
            self.escaped = escapes >> 63;
            quotes &= !escaped;
        }
        StringMasks { quotes, inside: self.toggle(kernel, quotes), escapes }
    }

    /// Returns [`StringMasks::inside`] for the next block, given its quotes that are not escaped.
    #[inline(always)]
    pub fn toggle(&mut self, kernel: impl Kernel, quotes: u64) -> u64 {
        let inside = kernel.parity(quotes) ^ self.inside;
        // Carry the last byte's state into the next block.
        self.inside = ((inside as i64) >> 63) as u64;
        inside
    }
}
