//! Generates fuzz inputs by applying a few seeded random mutations to a corpus entry.

use bascule_tests::chance::TestRng;

/// Bytes of the longest input.
pub const INPUT_LIMIT_BYTES: usize = 65_536;
/// Maximum mutations per input.
const CHANGES_LIMIT_COUNT: u64 = 8;
/// Maximum nesting that one mutation adds.
const WRAPS_LIMIT_COUNT: u64 = 1_200;

/// Tokens with a special meaning to parsers.
const WORDS: &[&[u8]] = &[
    b"{",
    b"}",
    b"[",
    b"]",
    b",",
    b":",
    b"\"",
    b"\\",
    b"null",
    b"true",
    b"false",
    b"-",
    b"0",
    b"1e308",
    b"-1e-308",
    b"1E+400",
    b"9007199254740993",
    b"18446744073709551616",
    b"0.000001",
    b"5e9",
    b"\"\\ud800\"",
    b"\"\\udc00\\ud800\"",
    b"\\u0000",
    b"\xff",
    b"\xc0\x80",
    b"\xef\xbb\xbf",
    b"\xf0\x9f\xa6\x8a",
    b"\"$or\":",
    b"{\"prefix\":",
    b"{\"suffix\":",
    b"{\"exists\":true}",
    b"{\"anything-but\":",
    b"{\"numeric\":[\">\",",
    b"{\"cidr\":\"::/0\"}",
    b"{\"wildcard\":\"*a*a*a*\"}",
    b"{\"equals-ignore-case\":",
    b"spiffe://",
    b"/",
    b"%2F",
    b"..",
    b"-----BEGIN CERTIFICATE-----\n",
    b"-----END",
    b"\n",
    b"\r\n",
    b"=",
    b"\x00",
    b"\x01",
    b"\x7f",
    b"\x80",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"detail",
    b"source",
];

/// The next input.
pub fn mutated(corpus: &[Vec<u8>], rng: &mut TestRng) -> Vec<u8> {
    let mut input = pick(corpus, rng).clone();
    for _ in 0..=rng.below(CHANGES_LIMIT_COUNT) {
        change(&mut input, corpus, rng);
        input.truncate(INPUT_LIMIT_BYTES);
    }
    input
}

fn change(input: &mut Vec<u8>, corpus: &[Vec<u8>], rng: &mut TestRng) {
    let at = random_index(input.len() + 1, rng);
    match rng.below(12) {
        0 => input.insert(at, rng.draw().to_le_bytes()[0]),
        1 => insert(input, at, pick::<&[u8]>(WORDS, rng)),
        2 if at < input.len() => input[at] ^= 1 << rng.below(8),
        3 if at < input.len() => input[at] = rng.draw().to_le_bytes()[0],
        4 => drop(input.drain(stretch(input.len(), rng))),
        5 => {
            let piece = input[stretch(input.len(), rng)].to_vec();
            insert(input, at, &piece);
        }
        6 => {
            let other = pick(corpus, rng);
            let piece = &other[stretch(other.len(), rng)];
            insert(input, at, piece);
        }
        7 => input.truncate(at),
        8 => wrap(input, rng),
        9 => {
            let stretch = stretch(input.len(), rng);
            input[stretch].reverse();
        }
        10 => {
            let word = *pick::<&[u8]>(WORDS, rng);
            let end = input.len().min(at + word.len());
            input[at..end].copy_from_slice(&word[..end - at]);
        }
        _ => {
            let piece = input[stretch(input.len().min(64), rng)].to_vec();
            let times = rng.below(64);
            (0..times).for_each(|_| insert(input, at, &piece));
        }
    }
}

/// Wraps the input in deeply nested objects or arrays.
fn wrap(input: &mut Vec<u8>, rng: &mut TestRng) {
    let (open, close): (&[u8], &[u8]) = [(b"{\"a\":".as_slice(), b"}".as_slice()), (b"[", b"]")][random_index(2, rng)];
    let times = random_index(usize::try_from(WRAPS_LIMIT_COUNT).unwrap_or(1), rng);
    let closed = rng.below(4) > 0;
    let inner = std::mem::take(input);
    input.extend(open.repeat(times));
    input.extend(inner);
    if closed {
        input.extend(close.repeat(times));
    }
}

fn insert(input: &mut Vec<u8>, at: usize, piece: &[u8]) {
    drop(input.splice(at..at, piece.iter().copied()));
}

fn pick<'a, T>(from: &'a [T], rng: &mut TestRng) -> &'a T {
    &from[random_index(from.len(), rng)]
}

/// Returns a random index below `limit`, or zero if `limit` is zero.
fn random_index(limit: usize, rng: &mut TestRng) -> usize {
    usize::try_from(rng.below(limit.max(1) as u64)).unwrap_or(0)
}

fn stretch(length: usize, rng: &mut TestRng) -> std::ops::Range<usize> {
    let from = random_index(length + 1, rng);
    from..from + random_index(length - from + 1, rng)
}

#[test]
fn seeded_inputs_are_reproducible_and_varied() {
    let corpus = [b"{\"a\":[1,2]}".to_vec(), b"spiffe://a/b".to_vec()];
    let all = |seed: u64| (0..200).map(|n| mutated(&corpus, &mut TestRng::seeded(seed + n))).collect::<Vec<_>>();
    assert_eq!(all(7), all(7));
    assert_ne!(all(7), all(8_000));
    let distinct: std::collections::BTreeSet<_> = all(7).into_iter().collect();
    assert!(distinct.len() > 150, "{} of 200", distinct.len());
}
