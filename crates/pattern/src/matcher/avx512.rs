//! Validates common JSON with AVX-512, by first dropping the bytes that the grammar does not depend on.
//!
//! The first pass outlines each block and keeps only its *tokens*: one quote per string, two digits per run of digits,
//! one space after a number or literal, and every other byte outside strings. That is about a third of an event. The
//! second pass checks each token against the next three, and hands the brackets to `nesting`.
//!
//! This reader only accepts. It leaves invalid text, exponents, deep nesting and text after the object to `grammar`,
//! which is also its portable twin.
#![allow(unsafe_code)]

use std::arch::x86_64::{
    __m512i, _bzhi_u64, _mm512_and_si512, _mm512_bitshuffle_epi64_mask, _mm512_cmpeq_epi8_mask, _mm512_cmplt_epu8_mask,
    _mm512_loadu_si512, _mm512_mask_cmpeq_epi8_mask, _mm512_mask_loadu_epi8, _mm512_maskz_compress_epi8,
    _mm512_min_epu8, _mm512_movepi8_mask, _mm512_or_si512, _mm512_permutex2var_epi8, _mm512_set1_epi8,
    _mm512_set1_epi64, _mm512_shuffle_epi8, _mm512_storeu_si512, _mm512_sub_epi8, _mm512_test_epi8_mask, _pext_u64,
};

use crate::matcher::avx2::Avx2;
use crate::matcher::block::{BLOCK_BYTES, Block};
use crate::matcher::bytes::StringState;
use crate::matcher::containers::BracketMasks;
use crate::matcher::grammar::{self, TextSummary};
use crate::matcher::marks::Outline;
use crate::matcher::nesting::Nesting;
use crate::matcher::text;

/// Proof that the CPU supports the required instructions. Only `detect` can create it.
#[derive(Debug, Clone, Copy)]
pub struct Avx512(Avx2);

impl Avx512 {
    /// Returns the reader if the CPU supports it.
    pub fn detect() -> Option<Self> {
        let has = is_x86_feature_detected!("avx512bw")
            && is_x86_feature_detected!("avx512vbmi")
            && is_x86_feature_detected!("avx512vbmi2")
            && is_x86_feature_detected!("avx512bitalg");
        Avx2::detect().filter(|_| has).map(Self)
    }

    /// The kernel for all other work.
    pub fn avx2(self) -> Avx2 {
        self.0
    }

    /// Extracts the bits selected by the mask `from` and packs them together.
    #[inline(always)]
    pub fn pick(self, bits: u64, from: u64) -> u64 {
        // SAFETY: `self` exists, so `detect` has seen BMI2.
        unsafe { _pext_u64(bits, from) }
    }

    /// Writes one outline per block, or returns `None` unless the text is certainly valid. The outlines omit keys whose
    /// first byte, modulo 64, is not in the bit set `begins`. `tokens` is a buffer.
    pub fn read(self, text: &[u8], begins: u64, tokens: &mut Vec<u8>, outlines: &mut [Outline]) -> Option<TextSummary> {
        // Whole blocks are written and read, also at the last token.
        let room = text.len() + 3 * BLOCK_BYTES;
        if tokens.len() < room {
            tokens.resize(room, 0);
        }
        // SAFETY: `self` exists, so `detect` has seen every feature that `condense` is compiled for.
        let (count, keys_end, slashed) = unsafe { condense(self.0, text, begins, tokens, outlines) }?;
        // SAFETY: `is_object` is compiled for a subset of those features.
        unsafe { is_object(self, tokens, count) }.then_some(TextSummary { blocks: outlines.len(), slashed, keys_end })
    }
}

/// The first pass. Checks the strings, and writes spaces after the last token. Returns the number of tokens, the end of
/// the keys, and whether there is a backslash.
#[inline(never)]
#[target_feature(enable = "avx512bw,avx512vbmi2,avx512bitalg,pclmulqdq,bmi1,bmi2,lzcnt,popcnt")]
fn condense(
    kernel: Avx2,
    text: &[u8],
    begins: u64,
    tokens: &mut [u8],
    outlines: &mut [Outline],
) -> Option<(usize, usize, bool)> {
    let (mut strings, mut count, mut keyed, mut slashed) = (StringState::default(), 0, 0, false);
    let (mut base, mut last_digit, mut last_second) = (0, 0, 0);
    // Each block comes with the bytes that are one position further. The last block is padded in a copy.
    let (nexts, _) = text.get(1..)?.as_chunks::<BLOCK_BYTES>();
    let rest = &text[nexts.len() * BLOCK_BYTES..];
    let (last, last_next) = ([padded(rest)], [padded(&rest[1..])]);
    let (most, ending) = outlines.split_at_mut(nexts.len());
    for (blocks, nexts, outlines) in [(text.as_chunks().0, nexts, most), (&last[..], &last_next[..], ending)] {
        for ((block, next), outline) in blocks.iter().zip(nexts).zip(outlines) {
            let bytes = load(block);
            let found = strings.next(kernel, is(bytes, b'"'), is(bytes, b'\\'));
            if found.escapes != 0 {
                std::hint::cold_path();
                slashed = true;
                if grammar::escapes(text, base, found.escapes) != 0 {
                    return None;
                }
            }
            let (outside, begin) = (!(found.inside | found.quotes), found.inside & found.quotes);
            let outer = |bytes, byte| _mm512_mask_cmpeq_epi8_mask(outside, bytes, splat(byte));
            let curled = _mm512_or_si512(bytes, splat(0x20));
            let (open, close, colon) = (outer(curled, b'{'), outer(curled, b'}'), outer(bytes, b':'));
            let between = colon | outer(bytes, b',');
            let wanted = _mm512_bitshuffle_epi64_mask(_mm512_set1_epi64(begins as i64), load(next));
            let key = begin & wanted & !(colon << 1);
            *outline = Outline { open, close, between, key };
            keyed = if key == 0 { keyed } else { base };

            let digit = digits(bytes);
            let second = digit & behind(digit, last_digit);
            let mut kept = begin | outside & !(digit & behind(second, last_second));
            if _mm512_cmplt_epu8_mask(bytes, splat(b' ' + 1)) != 0 {
                // Spaces are not rare, but the hint keeps the registers for the rest of the loop.
                std::hint::cold_path();
                if _mm512_cmplt_epu8_mask(bytes, splat(b' ')) & found.inside != 0 {
                    return None;
                }
                let white = _mm512_cmpeq_epi8_mask(_mm512_shuffle_epi8(load(&WHITE), bytes), bytes);
                let scalar = outside & !(white | open | close | between);
                // In a string, this may be wrong, but nothing there is kept.
                let in_scalar = text[..base].last().is_some_and(|last| !text::is_delimiter(*last));
                // Without a space after a scalar, `1 2` would become `12`.
                kept &= !white | scalar << 1 | u64::from(in_scalar);
            }
            store(&mut tokens[count..], _mm512_maskz_compress_epi8(kept, bytes));
            count += kept.count_ones() as usize;
            (base, last_digit, last_second) = (base + BLOCK_BYTES, digit, second);
        }
    }
    tokens[count..][..2 * BLOCK_BYTES].fill(b' ');
    let keys_end = keyed + BLOCK_BYTES - outlines[keyed / BLOCK_BYTES].key.leading_zeros() as usize;
    Some((count, keys_end, slashed))
}

/// The second pass. Whether the first `count` tokens are exactly one object. The spaces after them break no rule.
#[inline(never)]
#[target_feature(enable = "avx512bw,avx512vbmi,bmi1,bmi2,lzcnt,popcnt")]
fn is_object(kernel: Avx512, tokens: &[u8], count: usize) -> bool {
    let (mut nesting, mut faults) = (Nesting::default(), 0);
    // `least` gets a zero from a token with a wrong successor, and `any` a top bit from one that is not ASCII.
    let (mut least, mut any) = (splat(!0), splat(0));
    for base in (0..count).step_by(BLOCK_BYTES) {
        let window = &tokens[base..][..BLOCK_BYTES + 3];
        let (token, second, third, fourth) = (load(window), load(&window[1..]), load(&window[2..]), load(&window[3..]));
        let allowed = look_up(&SUCCESSORS, token);
        least = _mm512_min_epu8(least, _mm512_and_si512(allowed, look_up(&CLASSES, second)));
        any = _mm512_or_si512(any, token);

        // A key and its colon follow an opening brace, unless the object is empty. Else only a comma may have them.
        let (member, comma, brace) = (is(third, b':'), is(token, b','), is(token, b'{'));
        let members = member & !(comma | brace) | brace & !member & is(second, b'"');

        // A fraction has one or two digits here, so a second point would be the third or fourth token.
        let points = is(token, b'.') & (is(third, b'.') | is(fourth, b'.'));
        let in_number = _mm512_cmplt_epu8_mask(_mm512_sub_epi8(token, splat(b'.')), splat(b'9' + 1 - b'.'));
        let leading_zeros = !in_number & is(second, b'0') & digits(third);
        faults |= members | points | leading_zeros;

        if _mm512_test_epi8_mask(allowed, splat(LETTER)) != 0 {
            let mut words = is(token, b't') | is(token, b'f') | is(token, b'n');
            while words != 0 {
                let next = text::after_literal(&tokens[base + words.trailing_zeros() as usize..]);
                faults |= u64::from(next.is_none_or(|next| next.is_ascii_lowercase()));
                words &= words - 1;
            }
        }
        let (open, close) = brackets(token);
        let masks = BracketMasks {
            all: open | close,
            open,
            curly: _mm512_test_epi8_mask(token, splat(0x20)),
            in_object: comma & member,
            in_array: comma & !member,
        };
        if !nesting.add(kernel, masks) {
            return false;
        }
    }
    faults |= is(least, 0) | _mm512_movepi8_mask(any);
    faults == 0 && tokens[0] == b'{' && nesting.is_one_value(kernel)
}

// The classes of tokens, one bit each.
/// The first token of a value, except a quote or digit.
const VALUE: u8 = 1;
const QUOTE: u8 = 1 << 1;
const DIGIT: u8 = 1 << 2;
const POINT: u8 = 1 << 3;
/// A letter of a literal, except the first.
const LETTER: u8 = 1 << 4;
const COLON: u8 = 1 << 5;
/// A comma, or the space after a scalar.
const END: u8 = 1 << 6;
const CLOSE: u8 = 1 << 7;

/// Tokens, their class, and the classes that may follow them.
const GRAMMAR: [(&[u8], u8, u8); 13] = [
    (b"{", VALUE, QUOTE | CLOSE),
    (b"[", VALUE, VALUE | QUOTE | DIGIT | CLOSE),
    (b"}]", CLOSE, END | CLOSE),
    (b":", COLON, VALUE | QUOTE | DIGIT),
    (b",", END, VALUE | QUOTE | DIGIT),
    (b"\"", QUOTE, COLON | END | CLOSE),
    (b"-", VALUE, DIGIT),
    (b"0123456789", DIGIT, DIGIT | POINT | END | CLOSE),
    (b".", POINT, DIGIT),
    (b"tfn", VALUE, LETTER),
    (b"ruas", LETTER, LETTER),
    (b"el", LETTER, LETTER | END | CLOSE),
    (b" \t\n\r", END, END | CLOSE),
];

/// [`GRAMMAR`] by ASCII code: the classes, and the classes that may follow.
const TABLES: ([u8; 128], [u8; 128]) = {
    let (mut classes, mut successors, mut row) = ([0; 128], [0; 128], 0);
    while row < GRAMMAR.len() {
        let (mut tokens, class, allowed) = GRAMMAR[row];
        while let [token, rest @ ..] = tokens {
            (classes[*token as usize], successors[*token as usize]) = (class, allowed);
            tokens = rest;
        }
        row += 1;
    }
    (classes, successors)
};
const CLASSES: [u8; 128] = TABLES.0;
const SUCCESSORS: [u8; 128] = TABLES.1;

/// Each whitespace character at the index of its low four bits, repeated for each 16 bytes.
const WHITE: Block = {
    let (mut table, mut at) = ([0; BLOCK_BYTES], 0);
    while at < BLOCK_BYTES {
        table[at] = b" \0\0\0\0\0\0\0\0\t\n\0\0\r\0\0"[at % 16];
        at += 1;
    }
    table
};

/// Returns the bytes that follow a byte of `mask`. `last` is the mask of the previous block.
#[inline(always)]
fn behind(mask: u64, last: u64) -> u64 {
    mask << 1 | last >> 63
}

/// Returns the opening and the closing brackets.
#[inline]
#[target_feature(enable = "avx512bw")]
fn brackets(bytes: __m512i) -> (u64, u64) {
    // `[` and `{` differ in one bit, and so do `]` and `}`.
    let curled = _mm512_or_si512(bytes, splat(0x20));
    (is(curled, b'{'), is(curled, b'}'))
}

#[inline]
#[target_feature(enable = "avx512bw")]
fn digits(bytes: __m512i) -> u64 {
    _mm512_cmplt_epu8_mask(_mm512_sub_epi8(bytes, splat(b'0')), splat(10))
}

#[inline]
#[target_feature(enable = "avx512bw")]
fn is(bytes: __m512i, byte: u8) -> u64 {
    _mm512_cmpeq_epi8_mask(bytes, splat(byte))
}

#[inline]
#[target_feature(enable = "avx512bw")]
fn splat(byte: u8) -> __m512i {
    _mm512_set1_epi8(byte as i8)
}

/// Looks each byte up, ignoring its top bit.
#[inline]
#[target_feature(enable = "avx512bw,avx512vbmi")]
fn look_up(table: &[u8; 128], bytes: __m512i) -> __m512i {
    _mm512_permutex2var_epi8(load(table), bytes, load(&table[BLOCK_BYTES..]))
}

/// Loads the first 64 bytes.
#[inline]
#[target_feature(enable = "avx512bw")]
fn load(from: &[u8]) -> __m512i {
    let block = &from[..BLOCK_BYTES];
    // SAFETY: `block` has 64 bytes, and the load asks for no alignment.
    unsafe { _mm512_loadu_si512(block.as_ptr().cast()) }
}

/// Copies up to 64 bytes and pads them with spaces.
#[inline]
#[target_feature(enable = "avx512bw,bmi2")]
fn padded(from: &[u8]) -> Block {
    let mask = _bzhi_u64(!0, from.len().min(BLOCK_BYTES) as u32);
    // SAFETY: the mask selects only bytes of `from`, and a masked load does not access the others.
    let bytes = unsafe { _mm512_mask_loadu_epi8(splat(b' '), mask, from.as_ptr().cast()) };
    let mut block = [0; BLOCK_BYTES];
    store(&mut block, bytes);
    block
}

/// Overwrites the first 64 bytes.
#[inline]
#[target_feature(enable = "avx512bw")]
fn store(to: &mut [u8], bytes: __m512i) {
    let block = &mut to[..BLOCK_BYTES];
    // SAFETY: `block` has 64 bytes, and the store asks for no alignment.
    unsafe { _mm512_storeu_si512(block.as_mut_ptr().cast(), bytes) }
}
