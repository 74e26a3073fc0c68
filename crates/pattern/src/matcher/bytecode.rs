//! Compiles a field's matchers to compact bytecode, which rules with identical fields share.

use std::net::Ipv4Addr;

use crate::address::{Address, Block};
use crate::ast::{Matcher, Range, Text};
use crate::fold;
use crate::matcher::anchor::{address_key, number_key};
use crate::matcher::leaves::{Leaf, LeafKind, ScannedEvent};
use crate::matcher::table::{KeyTable, TableScope};
use crate::matcher::text;
use crate::number::Number;

const ABSENT: u8 = 0;
const PRESENT: u8 = 1;
const NULL: u8 = 2;
const FALSE: u8 = 3;
const TRUE: u8 = 4;
const NUMBER: u8 = 5;
const NUMBER_TEXT: u8 = 6;
const STRING: u8 = 7;
const ADDRESS: u8 = 8;
const BLOCK: u8 = 9;
const PREFIX: u8 = 10;
const SUFFIX: u8 = 11;
const FOLDED: u8 = 12;
const FOLDED_PREFIX: u8 = 13;
const FOLDED_SUFFIX: u8 = 14;
const WILDCARD: u8 = 15;
const RANGE: u8 = 16;
const NOT: u8 = 17;
/// Membership in a set of strings.
const STRINGS: u8 = 18;
/// Membership in a set of doubles.
const NUMBERS: u8 = 19;

/// Lists with more strings or numbers than this use a hash lookup instead of comparisons.
const SET_THRESHOLD: usize = 8;

/// Appends the bytecode for `matchers`. `many` stores a set of keys and returns its table scope.
pub fn encode(matchers: &[Matcher], out: &mut Vec<u8>, many: &mut impl FnMut(Vec<&[u8]>) -> TableScope) {
    let strings: Vec<&[u8]> = matchers.iter().filter_map(string).collect();
    let doubles: Vec<[u8; 8]> = matchers.iter().filter_map(double).collect();
    let (strings_many, doubles_many) = (strings.len() > SET_THRESHOLD, doubles.len() > SET_THRESHOLD);
    if strings_many {
        push(out, STRINGS, &many(strings).to_le_bytes());
    }
    if doubles_many {
        push(out, NUMBERS, &many(doubles.iter().map(|key| &key[..]).collect()).to_le_bytes());
    }
    for matcher in matchers {
        let known = (strings_many && string(matcher).is_some()) || (doubles_many && double(matcher).is_some());
        if !known {
            encode_matcher(matcher, out, many);
        }
    }
}

fn string(matcher: &Matcher) -> Option<&[u8]> {
    match matcher {
        Matcher::String(text) => Some(text),
        _ => None,
    }
}

fn double(matcher: &Matcher) -> Option<[u8; 8]> {
    match matcher {
        Matcher::Number(Number::Double(value)) => Some(number_key(*value)),
        _ => None,
    }
}

fn push(out: &mut Vec<u8>, test: u8, operand: &[u8]) {
    out.push(test);
    out.extend_from_slice(&(operand.len() as u32).to_le_bytes());
    out.extend_from_slice(operand);
}

fn encode_matcher(matcher: &Matcher, out: &mut Vec<u8>, many: &mut impl FnMut(Vec<&[u8]>) -> TableScope) {
    match matcher {
        Matcher::Null => push(out, NULL, &[]),
        Matcher::Boolean(false) => push(out, FALSE, &[]),
        Matcher::Boolean(true) => push(out, TRUE, &[]),
        Matcher::Number(Number::Double(value)) => push(out, NUMBER, &number_key(*value)),
        Matcher::Number(Number::Text(text)) => push(out, NUMBER_TEXT, text.as_bytes()),
        Matcher::String(text) => push(out, STRING, text),
        Matcher::Address(address) => push(out, ADDRESS, &address_key(*address)),
        Matcher::Exists(true) => push(out, PRESENT, &[]),
        Matcher::Exists(false) => push(out, ABSENT, &[]),
        Matcher::AnythingBut(others) => {
            let mut inner = Vec::new();
            encode(others, &mut inner, many);
            push(out, NOT, &inner);
        }
        Matcher::Prefix(text) => push(out, PREFIX, text),
        Matcher::Suffix(text) => push(out, SUFFIX, text),
        Matcher::EqualsIgnoreCase(text) => push(out, FOLDED, text),
        Matcher::PrefixIgnoreCase(text) => push(out, FOLDED_PREFIX, text),
        Matcher::SuffixIgnoreCase(text) => push(out, FOLDED_SUFFIX, text),
        Matcher::Wildcard(pieces) => push(out, WILDCARD, &joined(pieces)),
        Matcher::Cidr(block) => {
            let mut operand = address_key(block.address).to_vec();
            operand.push(block.bits);
            push(out, BLOCK, &operand);
        }
        Matcher::Numeric(range) => push(out, RANGE, &bounds(range)),
    }
}

fn joined(pieces: &[Text]) -> Vec<u8> {
    let mut operand = Vec::new();
    for piece in pieces {
        operand.extend_from_slice(&(piece.len() as u32).to_le_bytes());
        operand.extend_from_slice(piece);
    }
    operand
}

fn bounds(range: &Range) -> [u8; 18] {
    let mut operand = [0; 18];
    for (at, bound) in [range.bottom, range.top].into_iter().enumerate() {
        if let Some((value, included)) = bound {
            operand[at] = 1 + u8::from(included);
            operand[2 + at * 8..][..8].copy_from_slice(&value.to_bits().to_le_bytes());
        }
    }
    operand
}

/// Iterates over the opcodes and operands in `code`.
fn tests(code: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    let mut rest = code;
    std::iter::from_fn(move || {
        let (test, behind) = rest.split_first()?;
        let (operand, next) = piece(behind)?;
        rest = next;
        Some((*test, operand))
    })
}

/// Splits off a length-prefixed byte string and returns it with the remainder.
#[inline]
fn piece(code: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = code.split_first_chunk::<4>()?;
    rest.split_at_checked(u32::from_le_bytes(*len) as usize)
}

/// Whether the code matches a missing field.
pub fn accepts_absence(code: &[u8]) -> bool {
    tests(code).any(|(test, _)| test == ABSENT)
}

/// Whether the code accepts `leaf`.
pub fn accepts(code: &[u8], leaf: &Leaf, seen: ScannedEvent<'_>, table: &KeyTable) -> bool {
    tests(code).any(|(test, operand)| passes(test, operand, leaf, seen, table))
}

fn passes(test: u8, operand: &[u8], leaf: &Leaf, seen: ScannedEvent<'_>, table: &KeyTable) -> bool {
    match (test, leaf.kind) {
        (ABSENT, _) => false,
        (PRESENT, _) => true,
        // `NOT` cannot be nested, so this recurses only once.
        (NOT, _) => !tests(operand).any(|(test, operand)| passes(test, operand, leaf, seen, table)),
        (NULL, kind) => kind == LeafKind::Null,
        (FALSE, kind) => kind == LeafKind::False,
        (TRUE, kind) => kind == LeafKind::True,
        (NUMBER, LeafKind::Number) => number_key(seen.double(leaf)) == *operand && seen.is_double(leaf),
        (NUMBERS, LeafKind::Number) => {
            is_member(operand, &number_key(seen.double(leaf)), table) && seen.is_double(leaf)
        }
        (NUMBER_TEXT, LeafKind::Number) => seen.bytes(leaf) == operand && !seen.is_double(leaf),
        (RANGE, LeafKind::Number) => within(operand, seen.double(leaf)) && seen.is_double(leaf),
        (STRINGS, LeafKind::String) => is_member(operand, seen.bytes(leaf), table),
        (_, LeafKind::String) => passes_string(test, operand, seen.bytes(leaf)),
        _ => false,
    }
}

fn is_member(scope: &[u8], key: &[u8], table: &KeyTable) -> bool {
    scope.first_chunk().is_some_and(|scope| table.entry(u32::from_le_bytes(*scope), key).is_some())
}

fn passes_string(test: u8, operand: &[u8], value: &[u8]) -> bool {
    match test {
        STRING => text::same(value, operand),
        PREFIX => value.starts_with(operand),
        SUFFIX => value.ends_with(operand),
        FOLDED if operand.is_ascii() => value.eq_ignore_ascii_case(operand),
        FOLDED_PREFIX if operand.is_ascii() => {
            value.get(..operand.len()).is_some_and(|start| start.eq_ignore_ascii_case(operand))
        }
        FOLDED_SUFFIX if operand.is_ascii() => {
            let from = value.len().checked_sub(operand.len());
            from.is_some_and(|from| value[from..].eq_ignore_ascii_case(operand))
        }
        FOLDED => fold::matches(operand, value, true),
        FOLDED_PREFIX => fold::matches(operand, value, false),
        FOLDED_SUFFIX => fold::ends(operand, value),
        WILDCARD => matches_wildcard(operand, value),
        ADDRESS => address(value).is_some_and(|address| address_key(address) == *operand),
        BLOCK => address(value).is_some_and(|address| contains(operand, address)),
        _ => false,
    }
}

/// Parses a string as an IP address.
#[inline]
pub fn address(value: &[u8]) -> Option<Address> {
    // The longest notation is IPv6 with an embedded IPv4 address.
    let first = value.first().filter(|first| first.is_ascii_hexdigit() || **first == b':')?;
    if value.len() > 64 || !(first.is_ascii_digit() || value.contains(&b':')) {
        return None;
    }
    Address::read(std::str::from_utf8(value).ok()?)
}

fn contains(operand: &[u8], address: Address) -> bool {
    let Some((key, [bits])) = operand.split_first_chunk::<17>() else { return false };
    let [family, rest @ ..] = key;
    let own = u128::from_le_bytes(*rest);
    let own = if *family == 4 { Address::V4(Ipv4Addr::from(own as u32).into()) } else { Address::V6(own) };
    Block { address: own, bits: *bits }.contains(address)
}

fn within(operand: &[u8], value: f64) -> bool {
    let Some(([bottom, top], bounds)) = operand.split_first_chunk::<2>() else { return false };
    let bound = |at: usize| bounds.get(at..).and_then(|rest| rest.first_chunk()).map(|bits| u64::from_le_bytes(*bits));
    let (Some(low), Some(high)) = (bound(0).map(f64::from_bits), bound(8).map(f64::from_bits)) else { return false };
    (*bottom == 0 || value > low || (*bottom == 2 && value == low))
        && (*top == 0 || value < high || (*top == 2 && value == high))
}

/// Whether `value` matches an encoded wildcard. Takes the earliest position for each piece, which is never worse than a
/// later one.
fn matches_wildcard(pieces: &[u8], value: &[u8]) -> bool {
    let Some((first, mut rest)) = piece(pieces) else { return false };
    if rest.is_empty() {
        return first == value;
    }
    let Some(mut left) = value.strip_prefix(first) else { return false };
    while let Some((next, behind)) = piece(rest) {
        if behind.is_empty() {
            return left.ends_with(next);
        }
        match find(left, next) {
            Some(at) => left = &left[at + next.len()..],
            None => return false,
        }
        rest = behind;
    }
    false
}

fn find(text: &[u8], piece: &[u8]) -> Option<usize> {
    let Some((first, rest)) = piece.split_first() else { return Some(0) };
    let last = text.len().checked_sub(piece.len())?;
    let mut at = 0;
    loop {
        at += text.get(at..=last)?.iter().position(|byte| byte == first)?;
        if text[at + 1..].starts_with(rest) {
            return Some(at);
        }
        at += 1;
    }
}
