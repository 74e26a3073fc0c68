//! Validates JSON a block at a time with bit operations; only brackets and uncommon values are checked individually.
//!
//! A byte's validity depends only on the bytes before it, so text after the closing brace has no effect.

use crate::limits::JSON_LIMIT_DEPTH;
use crate::matcher::block::{BLOCK_BYTES, BlockStep, Kernel};
use crate::matcher::bytes::{ByteClasses, FindStructure, FindValues, StringState};
use crate::matcher::marks::{Blocks, Outline};
use crate::matcher::plane::PLANE_BLOCKS;
use crate::matcher::text::{self, MalformedJson};

/// A summary of the validated text.
pub struct TextSummary {
    pub blocks: usize,
    /// Whether the text contains a backslash.
    pub slashed: bool,
    /// No key that rules use begins at or after this position.
    pub keys_end: usize,
}

/// Validates the object at the start of `text` and writes one outline per block. `around` is the number of enclosing
/// objects.
#[inline(always)]
pub fn read(
    kernel: impl Kernel,
    text: &[u8],
    around: usize,
    bytes: &mut ByteClasses,
    outlines: &mut [Outline],
) -> Result<TextSummary, MalformedJson> {
    if text.iter().find(|byte| !is_whitespace(**byte)) != Some(&b'{') {
        return Err(MalformedJson);
    }
    let blocks = Blocks::new(text);
    let mut levels = NestingStack { limit: JSON_LIMIT_DEPTH - around, ..NestingStack::default() };
    let (mut strings, mut order) = (StringState::default(), BlockCarry::default());
    let mut read = TextSummary { blocks: 0, slashed: false, keys_end: text.len() };
    let mut known = 0;
    begin(bytes);
    for outlines in outlines.chunks_mut(PLANE_BLOCKS) {
        let (from, count) = (read.blocks, outlines.len());
        let base = from * BLOCK_BYTES;
        bytes.strings(kernel, &mut strings, &blocks, (from, count));
        steps::<FindStructure>(kernel, bytes, count);
        steps::<FindValues>(kernel, bytes, count);
        if bytes.has.words || known > base {
            known = check_literals(bytes, text, (base, count), known);
        }
        if bytes.has.white {
            skip_whitespace(bytes, count);
            steps::<CheckValuePositions<true>>(kernel, bytes, count);
        } else {
            steps::<CheckValuePositions<false>>(kernel, bytes, count);
            bytes.colon.next_batch();
            bytes.lead.next_batch();
        }
        steps::<CheckNumbers>(kernel, bytes, count);
        read.slashed |= bytes.has.backslash;
        let has_fault = order.next(bytes, count, text, base);
        for (number, outline) in outlines.iter_mut().enumerate() {
            *outline = bytes.outline(number);
            read.blocks += 1;
            let wrong = if has_fault { bytes.fault.get(number) } else { 0 };
            // The object may end before the first invalid byte.
            let counted = if wrong == 0 { !0 } else { wrong.isolate_lowest_one() - 1 };
            levels.follow(bytes, number, (outline.open | outline.close) & counted)?;
            if wrong != 0 || levels.is_closed {
                return if levels.is_closed { Ok(read) } else { Err(MalformedJson) };
            }
        }
        next_batch(bytes);
    }
    Err(MalformedJson)
}

fn is_whitespace(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

#[inline(always)]
fn steps<S: BlockStep>(kernel: impl Kernel, bytes: &mut ByteClasses, count: usize) {
    for at in (0..count).step_by(4) {
        kernel.step::<S>(bytes, at);
    }
}

/// Resets the state for a new text. Simulates a preceding colon, so that a value is expected.
fn begin(bytes: &mut ByteClasses) {
    for plane in [&mut bytes.lead, &mut bytes.scalar, &mut bytes.digit, &mut bytes.minus, &mut bytes.point] {
        plane.begin(0);
    }
    bytes.zero.begin(0);
    bytes.colon.begin(1);
}

/// Carries the state of a full batch of blocks into the next batch.
fn next_batch(bytes: &mut ByteClasses) {
    for plane in [&mut bytes.scalar, &mut bytes.digit, &mut bytes.minus, &mut bytes.point, &mut bytes.zero] {
        plane.next_batch();
    }
}

/// Validates literals and numbers with exponents one by one, and removes them from the number planes. `known` is the
/// position validated so far; returns its new value.
#[inline(never)]
fn check_literals(bytes: &mut ByteClasses, text: &[u8], (base, count): (usize, usize), mut known: usize) -> usize {
    if known > base {
        clear_number_bits(bytes, base - 1, known, (base, count));
    }
    for number in 0..count {
        let place = base + number * BLOCK_BYTES;
        let plain = bytes.digit.get(number) | bytes.minus.get(number) | bytes.point.get(number);
        let mut odd = bytes.scalar.get(number) & !plain & from(known, place);
        while odd != 0 {
            let at = place + odd.trailing_zeros() as usize;
            // The padding after the text is all spaces, so `at` is within the text.
            let begin = text[..at].iter().rposition(|byte| text::is_delimiter(*byte)).map_or(0, |end| end + 1);
            // Advance at least one byte: an escaped quote can occur outside a string.
            let behind = text[at + 1..].iter().position(|byte| text::is_delimiter(*byte));
            known = behind.map_or(text.len(), |len| at + 1 + len);
            if !text::is_scalar(text, begin) {
                bytes.fault.set(number, bytes.fault.get(number) | odd.isolate_lowest_one());
            }
            clear_number_bits(bytes, begin, known, (base, count));
            odd &= from(known, place);
        }
    }
    known
}

/// Clears the bytes `begin..end` in the number planes.
fn clear_number_bits(bytes: &mut ByteClasses, begin: usize, end: usize, (base, count): (usize, usize)) {
    if begin < base {
        for plane in [&mut bytes.digit, &mut bytes.minus, &mut bytes.point, &mut bytes.zero] {
            plane.begin(0);
        }
    }
    let first = begin.saturating_sub(base) / BLOCK_BYTES;
    for number in first..count.min((end - base).div_ceil(BLOCK_BYTES)) {
        let place = base + number * BLOCK_BYTES;
        let kept = !from(begin, place) | from(end, place);
        for plane in [&mut bytes.digit, &mut bytes.minus, &mut bytes.point] {
            plane.set(number, plane.get(number) & kept);
        }
    }
}

/// Finds the first non-whitespace byte after each colon, comma and opening bracket.
#[inline(never)]
fn skip_whitespace(bytes: &mut ByteClasses, count: usize) {
    let (mut colon, mut lead) = (bytes.colon.last(), bytes.lead.last());
    for number in 0..count {
        let white = bytes.white.get(number);
        bytes.behind_colon.set(number, behind(bytes.colon.get(number), white, &mut colon));
        bytes.behind_lead.set(number, behind(bytes.lead.get(number), white, &mut lead));
    }
    bytes.colon.begin(colon);
    bytes.lead.begin(lead);
}

/// Checks that values start where expected, and prepares the validation of numbers.
struct CheckValuePositions<const WHITE: bool>;

impl<const WHITE: bool> BlockStep for CheckValuePositions<WHITE> {
    #[inline(always)]
    fn run(bytes: &mut ByteClasses, at: usize) {
        let (behind_colon, behind_lead) = if WHITE {
            (bytes.behind_colon.four(at), bytes.behind_lead.four(at))
        } else {
            (bytes.colon.behind(at), bytes.lead.behind(at))
        };
        let first = bytes.scalar.four(at) & !bytes.scalar.behind(at);
        let (begin, plain) = (bytes.begin.four(at), bytes.open.four(at) | first);
        // A value must follow each colon, comma and opening bracket, and may appear nowhere else.
        let odd = (begin | plain) ^ (behind_colon | behind_lead);
        bytes.has.odd |= !odd.is_none();
        bytes.odd.set_four(at, odd);
        bytes.key.set_four(at, begin & behind_lead);
        bytes.element.set_four(at, plain & behind_lead);
        bytes.zero.set_four(at, bytes.digit.four(at) & bytes.zero.four(at) & (first | bytes.minus.behind(at)));
        bytes.fault.set_four(at, bytes.fault.four(at) | (bytes.minus.four(at) & !first));
    }
}

/// Validates numbers without exponents.
struct CheckNumbers;

impl BlockStep for CheckNumbers {
    #[inline(always)]
    fn run(bytes: &mut ByteClasses, at: usize) {
        let (digit, point) = (bytes.digit.four(at), bytes.point.four(at));
        let wrong = ((bytes.minus.behind(at) | bytes.point.behind(at)) & !digit)
            | (point & !bytes.digit.behind(at))
            | (bytes.zero.behind(at) & digit);
        bytes.fault.set_four(at, bytes.fault.four(at) | wrong);
    }
}

/// Returns a mask of the bytes at or after `at` in the block that starts at `place`.
fn from(at: usize, place: usize) -> u64 {
    u32::try_from(at.saturating_sub(place)).ok().and_then(|shift| (!0_u64).checked_shl(shift)).unwrap_or(0)
}

/// Returns the backslashes that start an invalid escape.
#[inline(always)]
pub fn escapes(text: &[u8], base: usize, mut escapes: u64) -> u64 {
    let mut wrong = 0;
    while escapes != 0 {
        if !text::is_escape(text, base + escapes.trailing_zeros() as usize) {
            wrong |= escapes.isolate_lowest_one();
        }
        escapes &= escapes - 1;
    }
    wrong
}

/// State carried from one block to the next.
#[derive(Default)]
struct BlockCarry {
    /// 1 if the next byte is inside or directly after a string that may be a key.
    key: u64,
    /// 1 if the next byte follows a fraction digit.
    fraction: u64,
}

impl BlockCarry {
    /// Runs the checks on strings and numbers that may span blocks. Returns whether any byte is invalid.
    #[inline(always)]
    fn next(&mut self, bytes: &mut ByteClasses, count: usize, text: &[u8], base: usize) -> bool {
        if bytes.has.odd || bytes.has.backslash {
            check_rare_cases(bytes, count, text, base);
        }
        let mut faults = 0;
        for number in 0..count {
            // The byte after a string shows whether it is a key or an array element.
            let passed = bytes.string.get(number) | bytes.white.get(number);
            let (sum, over) = passed.overflowing_add(bytes.key.get(number) | self.key);
            self.key = u64::from(over);
            let (behind_key, colon) = (sum & !passed, bytes.colon.get(number));
            bytes.element.set(number, bytes.element.get(number) | behind_key & !colon);
            let (digit, point) = (bytes.digit.get(number), bytes.point.get(number));
            let (sum, over) = digit.overflowing_add(bytes.point.behind_one(number) | self.fraction);
            self.fraction = u64::from(over);
            let fault = bytes.fault.get(number) | colon & !behind_key | sum & !digit & point;
            bytes.fault.set(number, fault);
            faults |= fault;
        }
        faults != 0
    }
}

/// Checks escapes and unexpected or missing values. An empty object or array needs no value.
#[inline(never)]
fn check_rare_cases(bytes: &mut ByteClasses, count: usize, text: &[u8], base: usize) {
    for number in 0..count {
        let place = base + number * BLOCK_BYTES;
        let mut fault = bytes.odd.get(number);
        if fault != 0 {
            fault &= !empty(text, place, fault & bytes.close.get(number));
        }
        if bytes.has.backslash {
            fault |= escapes(text, place, bytes.escape.get(number));
        }
        bytes.fault.set(number, bytes.fault.get(number) | fault);
    }
}

/// Returns the closing brackets that end an empty object or array.
pub fn empty(text: &[u8], base: usize, mut close: u64) -> u64 {
    let mut found = 0;
    while close != 0 {
        let before = text[..base + close.trailing_zeros() as usize].iter().rfind(|byte| !is_whitespace(**byte));
        if matches!(before, Some(b'{' | b'[')) {
            found |= close.isolate_lowest_one();
        }
        close &= close - 1;
    }
    found
}

/// Returns the first non-whitespace byte after each mark.
#[inline(always)]
fn behind(marks: u64, white: u64, carry: &mut u64) -> u64 {
    // The addition carries through the whitespace after each mark. Other whitespace is masked out.
    let (sum, over) = white.overflowing_add(marks << 1 | *carry);
    *carry = marks >> 63 | u64::from(over);
    sum & !white
}

/// The open objects and arrays.
#[derive(Default)]
struct NestingStack {
    depth: usize,
    limit: usize,
    /// One bit for each of the innermost 64 levels, set for objects. The lowest bit is the innermost level.
    objects: u64,
    /// The same bits for the outer levels, 64 per word.
    around: [u64; JSON_LIMIT_DEPTH / 64 + 1],
    /// Whether the top-level object has been closed.
    is_closed: bool,
}

impl NestingStack {
    /// Checks the `brackets` of a block, and what lies between them, until the top-level object closes.
    #[inline(always)]
    fn follow(&mut self, bytes: &ByteClasses, number: usize, mut brackets: u64) -> Result<(), MalformedJson> {
        let (open, curly) = (bytes.open.get(number), bytes.curly(number));
        let (in_array, in_object) = (bytes.element.get(number), bytes.colon.get(number));
        let (mut depth, mut objects, mut ahead) = (self.depth, self.objects, !0);
        loop {
            // A bracket counts for the container before it. After the last one, this is the rest of the block.
            let gap = ahead & (brackets ^ brackets.wrapping_sub(1));
            if gap & if objects & 1 == 1 { in_array } else { in_object } != 0 {
                return Err(MalformedJson);
            }
            if brackets == 0 {
                (self.depth, self.objects) = (depth, objects);
                return Ok(());
            }
            let is = |which: u64| which >> brackets.trailing_zeros() & 1 == 1;
            if is(open) {
                if depth >= self.limit {
                    return Err(MalformedJson);
                }
                if depth.is_multiple_of(64) {
                    self.around[depth / 64] = objects;
                }
                depth += 1;
                objects = objects << 1 | u64::from(is(curly));
            } else {
                if depth == 0 || (objects & 1 == 1) != is(curly) {
                    return Err(MalformedJson);
                }
                depth -= 1;
                objects >>= 1;
                if depth.is_multiple_of(64) {
                    objects = self.around[depth / 64];
                    if depth == 0 {
                        self.is_closed = true;
                        return Ok(());
                    }
                }
            }
            (ahead, brackets) = (ahead & !gap, brackets & (brackets - 1));
        }
    }
}
