//! Validates common JSON with AVX2 or NEON, in one pass. It turns four blocks at a time into bit masks, checks those against
//! each other, and hands the brackets to `containers`.
//!
//! This reader only accepts. It leaves invalid text, exponents, deep nesting and text after the object to `grammar`,
//! which is also its portable twin.

use crate::matcher::block::{BLOCK_BYTES, Block};
use crate::matcher::bytes::StringState;
use crate::matcher::containers::{BracketMasks, Containers};
use crate::matcher::grammar::{self, TextSummary};
use crate::matcher::marks::Outline;
use crate::matcher::text;
use crate::matcher::wide::{WIDE_BYTES, Wide, WideKernel};

/// Writes one outline per block, or returns `None` unless the text is certainly valid. The outlines omit keys whose
/// first byte, modulo 64, is not in the bit set `begins`.
#[inline(never)]
#[cfg_attr(target_arch = "x86_64", target_feature(enable = "avx2,pclmulqdq,bmi1,bmi2,lzcnt,popcnt"))]
#[cfg_attr(target_arch = "aarch64", target_feature(enable = "neon"))]
pub fn read(kernel: WideKernel, text: &[u8], begins: u64, outlines: &mut [Outline]) -> Option<TextSummary> {
    let (whole, rest) = text.as_chunks::<WIDE_BYTES>();
    let mut padded = [b' '; WIDE_BYTES];
    padded[..rest.len()].copy_from_slice(rest);
    let (mut reader, mut containers, mut keys_end) = (Reader::new(kernel, text), Containers::new(), 0);
    for (number, outlines) in outlines.chunks_mut(4).enumerate() {
        let (bytes, base) = (whole.get(number).unwrap_or(&padded), number * WIDE_BYTES);
        let found = reader.next(bytes, base);
        let blocks: &[Block] = bytes.as_chunks().0;
        for (at, (outline, block)) in outlines.iter_mut().zip(blocks).enumerate() {
            let (open, close, end) = (found.open[at], found.close[at], base + (at + 1) * BLOCK_BYTES);
            let (curly, in_object, in_array) = (found.curly[at], found.colon[at], found.element[at]);
            let masks = BracketMasks { all: open | close, open, curly, in_object, in_array };
            if !containers.add(kernel, end - BLOCK_BYTES, masks) {
                return None;
            }
            let mut key = found.key[at] & (kernel.in_set(block, begins) >> 1 | 1 << 63);
            if key != 0 {
                if key >> 63 != 0 && text.get(end).is_some_and(|next| begins >> (next % 64) & 1 == 0) {
                    key ^= 1 << 63;
                }
                keys_end = if key == 0 { keys_end } else { end - key.leading_zeros() as usize };
            }
            *outline = Outline { open, close, between: found.between[at], key };
        }
    }
    let is_object =
        text.trim_ascii_start().first() == Some(&b'{') && containers.end() == Some(text.trim_ascii_end().len());
    (is_object && reader.is_valid()).then_some(TextSummary {
        blocks: outlines.len(),
        slashed: reader.slashed,
        keys_end,
    })
}

/// The structure of four blocks.
struct Structure {
    open: [u64; 4],
    close: [u64; 4],
    curly: [u64; 4],
    colon: [u64; 4],
    between: [u64; 4],
    /// Strings that may be keys: those after a comma or an opening bracket.
    key: [u64; 4],
    /// Places that are valid only in an array.
    element: [u64; 4],
}

/// The characters of JSON, wherever they are.
struct Characters {
    quote: Wide,
    backslash: Wide,
    control: Wide,
    white: Wide,
    open: Wide,
    close: Wide,
    curly: Wide,
    colon: Wide,
    comma: Wide,
    digit: Wide,
    zero: Wide,
    minus: Wide,
    point: Wide,
}

impl Characters {
    #[inline(always)]
    fn of(all: Wide, [b0, b1, b2, b3, b4, b5, b6, b7]: [Wide; 8]) -> Self {
        // The names give the hexadecimal digits of a byte.
        let (x00_to_3f, x50_or_70) = (all - (b6 | b7), (b6 & b4) - b7);
        let (control, x20, x30) = (x00_to_3f - b5, (x00_to_3f & b5) - b4, x00_to_3f & b5 & b4);
        let (x0, x8, xc) = (all - (b3 | b2), b3 - b2, b3 & b2);
        let (plus_0, plus_1, plus_2) = (all - (b1 | b0), b0 - b1, b1 - b0);
        let breaks = (control - b4) & (x8 & (b0 ^ b1) | xc & plus_1);
        Self {
            quote: x20 & x0 & plus_2,
            backslash: (x50_or_70 & xc & plus_0) - b5,
            control,
            white: x20 & x0 & plus_0 | breaks,
            open: x50_or_70 & x8 & b1 & b0,
            close: x50_or_70 & xc & plus_1,
            curly: b5,
            colon: x30 & x8 & plus_2,
            comma: x20 & xc & plus_0,
            digit: x30 - (b3 & (b2 | b1)),
            zero: x30 & x0 & plus_0,
            minus: x20 & xc & plus_1,
            point: x20 & xc & plus_2,
        }
    }
}

/// What is carried from four blocks to the next.
struct Reader<'t> {
    kernel: WideKernel,
    text: &'t [u8],
    strings: StringState,
    slashed: bool,
    faults: Wide,
    has_fault: bool,
    /// Commas and opening brackets.
    lead: Wide,
    colon: Wide,
    /// Numbers, literals and all bytes that belong to no other class.
    scalar: Wide,
    digit: Wide,
    minus: Wide,
    point: Wide,
    /// Zeros that a number begins with.
    zero: Wide,
    /// The carries of [`Wide::past`].
    past_lead: u32,
    past_colon: u32,
    past_key: u32,
    past_fraction: u32,
}

impl<'t> Reader<'t> {
    #[inline(always)]
    fn new(kernel: WideKernel, text: &'t [u8]) -> Self {
        let none = Wide::new(kernel, [0; 4]);
        Self {
            kernel,
            text,
            strings: StringState::default(),
            slashed: false,
            faults: none,
            has_fault: false,
            lead: none,
            // The text begins like the value of a member.
            colon: Wide::new(kernel, [0, 0, 0, 1 << 63]),
            scalar: none,
            digit: none,
            minus: none,
            point: none,
            zero: none,
            past_lead: 0,
            past_colon: 0,
            past_key: 0,
            past_fraction: 0,
        }
    }

    /// Whether nothing was wrong or is missing, apart from the nesting.
    #[inline(always)]
    fn is_valid(&self) -> bool {
        let expects_more = (self.lead | self.colon).has_last() || self.past_lead | self.past_colon | self.past_key != 0;
        self.faults.is_none() && !self.has_fault && !expects_more
    }

    /// Checks the `bytes` at position `base`.
    #[inline(never)]
    #[cfg_attr(target_arch = "x86_64", target_feature(enable = "avx2,pclmulqdq,bmi1,bmi2,lzcnt,popcnt"))]
    #[cfg_attr(target_arch = "aarch64", target_feature(enable = "neon"))]
    fn next(&mut self, bytes: &[u8; WIDE_BYTES], base: usize) -> Structure {
        let all = Wide::new(self.kernel, [!0; 4]);
        let is = Characters::of(all, Wide::bits_of(self.kernel, bytes));
        let (inside, quotes) = self.find_strings(&is, base);
        let (string, begin) = (inside | quotes, inside & quotes);
        let [white, open, close, colon, comma] =
            [is.white, is.open, is.close, is.colon, is.comma].map(|it| it - string);
        let scalar = all - (string | white | open | close | colon | comma);
        let first = scalar - scalar.shifted(&mut self.scalar);
        let (mut faults, words) = self.check_numbers(&is, scalar, first);

        let (mut after_lead, mut after_colon) =
            ((comma | open).shifted(&mut self.lead), colon.shifted(&mut self.colon));
        if !white.is_none() || self.past_lead | self.past_colon != 0 {
            after_lead = after_lead.past(white, &mut self.past_lead);
            after_colon = after_colon.past(white, &mut self.past_colon);
        }
        // A value must follow each colon, comma and opening bracket, and may appear nowhere else.
        let odd = (begin | open | first) ^ (after_lead | after_colon);
        // The byte after a string shows whether it is a key or an array element.
        let key = begin & after_lead;
        let after_key = key.past(string | white, &mut self.past_key);
        faults = faults | is.control & inside | (odd - close) | (colon - after_key);
        self.faults = self.faults | faults;
        let structure = Structure {
            open: open.blocks(),
            close: close.blocks(),
            curly: is.curly.blocks(),
            colon: colon.blocks(),
            between: (colon | comma).blocks(),
            key: key.blocks(),
            element: ((open | first) & after_lead | (after_key - colon)).blocks(),
        };
        if !(words | odd).is_none() {
            self.check_one_by_one(words.blocks(), (odd & close).blocks(), base);
        }
        structure
    }

    /// Returns the bytes of strings without their closing quotes, and the quotes that begin or end one.
    #[inline(always)]
    fn find_strings(&mut self, is: &Characters, base: usize) -> (Wide, Wide) {
        let (mut inside, mut quotes, backslashes) = ([0; 4], is.quote.blocks(), is.backslash.blocks());
        if is.backslash.is_none() && !self.slashed {
            for (inside, quotes) in inside.iter_mut().zip(quotes) {
                *inside = self.strings.toggle(self.kernel, quotes);
            }
            return (Wide::new(self.kernel, inside), is.quote);
        }
        self.slashed = true;
        for at in 0..4 {
            let found = self.strings.next(self.kernel, quotes[at], backslashes[at]);
            self.has_fault |= grammar::escapes(self.text, base + at * BLOCK_BYTES, found.escapes) != 0;
            (inside[at], quotes[at]) = (found.inside, found.quotes);
        }
        (Wide::new(self.kernel, inside), Wide::new(self.kernel, quotes))
    }

    /// Returns what is wrong in the numbers, and the first bytes of the other scalars. `first` marks those of all.
    #[inline(always)]
    fn check_numbers(&mut self, is: &Characters, scalar: Wide, first: Wide) -> (Wide, Wide) {
        let (digit, minus, point) = (is.digit & scalar, is.minus & scalar, is.point & scalar);
        let (after_digit, after_minus) = (digit.shifted(&mut self.digit), minus.shifted(&mut self.minus));
        let after_point = point.shifted(&mut self.point);
        let after_zero = (is.zero & (first | after_minus)).shifted(&mut self.zero);
        let letter = scalar - (digit | minus | point);
        let faults = ((after_minus | after_point) - digit)
            | (point - after_digit)
            | point & after_point.past(digit, &mut self.past_fraction)
            | (minus - first)
            | after_zero & digit
            | after_digit & letter;
        (faults, letter & first)
    }

    /// Checks that `words` are literals, and that the brackets in `early` end an empty object or array.
    #[inline(always)]
    fn check_one_by_one(&mut self, words: [u64; 4], early: [u64; 4], base: usize) {
        for (at, (mut words, early)) in words.into_iter().zip(early).enumerate() {
            let base = base + at * BLOCK_BYTES;
            self.has_fault |= early != 0 && grammar::empty(self.text, base, early) != early;
            while words != 0 {
                let word = self.text.get(base + words.trailing_zeros() as usize..).unwrap_or_default();
                self.has_fault |= text::after_literal(word).is_none_or(|next| !text::is_delimiter(next));
                words &= words - 1;
            }
        }
    }
}
