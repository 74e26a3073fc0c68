//! Compares the readers of common JSON with the reference parser: they must accept no invalid text, and all common
//! valid text.

use super::*;

#[cfg(target_arch = "x86_64")]
use crate::matcher::avx512::Avx512;
use crate::matcher::marks::{Blocks, Outline};
use crate::matcher::wide::WideKernel;

/// Returns whether it accepts a text.
type Reader<'a> = &'a mut dyn FnMut(&[u8], &mut [Outline]) -> bool;

macro_rules! for_both_readers {
    ($($test:ident)*) => {$(
        mod $test {
            use super::*;

            fn skip(reader: &str, why: &str) {
                bascule_skip::skip(&format!("matcher::tests::tokens::{}::{reader}", stringify!($test)), why).unwrap();
            }

            #[test]
            fn one_pass() {
                let Some(kernel) = WideKernel::detect() else { return skip("one_pass", "the CPU has no AVX2 or NEON") };
                $test(&mut |text, outlines| kernel.read_common(text, !0, outlines).is_some());
            }

            #[cfg(target_arch = "x86_64")]
            #[test]
            fn avx512() {
                let Some(reader) = Avx512::detect() else { return skip("avx512", "the CPU has no AVX-512 VBMI2") };
                let mut tokens = Vec::new();
                $test(&mut |text, outlines| reader.read(text, !0, &mut tokens, outlines).is_some());
            }
        }
    )*};
}

for_both_readers!(every_short_sequence_of_tokens long_texts_with_one_change);

/// Returns whether the text is valid. It must have no exponent and no deep nesting.
fn check(reader: Reader<'_>, text: &str) -> bool {
    let mut outlines = vec![Outline::default(); Blocks::count(text.as_bytes())];
    // The reference ignores text after the object, which serde_json refuses.
    let is_valid = Event::parse(text).is_ok() && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    assert_eq!(reader(text.as_bytes(), &mut outlines), is_valid, "{text}");
    is_valid
}

fn every_short_sequence_of_tokens(reader: Reader<'_>) {
    let longest = if std::env::var_os("BASCULE_LONG").is_some() { 7 } else { 5 };
    let structure = ["{", "}", "[", "]", ",", ":", "\"\"", "1"];
    let scalars = ["0", "1", "-", ".", " ", ",", "null", "l"];
    for (open, pieces, close) in [("{\"\":", structure, "}"), ("{", structure, ""), ("{\"\":[", scalars, "]}")] {
        for len in 0..=longest {
            for code in 0..1_usize << (3 * len) {
                let middle: String = (0..len).map(|at| pieces[code >> (3 * at) & 7]).collect();
                let text = format!("{open}{middle}{close}");
                check(reader, &text);
                // One block, or four, end after each byte in turn.
                for end in (1..=text.len()).filter(|_| len < longest) {
                    check(reader, &(" ".repeat([64, 256][code % 2] - end) + &text));
                }
            }
        }
    }
}

fn value(rng: &mut PatternRng, depth: usize) -> String {
    const SCALARS: [&str; 10] =
        ["0", "-0.001", "1200.5", "7 ", " \"a.b\"\n", "\"\\\\\\\"é\"", "\"[,:\"", "true", "false\t", "null"];
    let kind = if depth == 0 { 0 } else { rng.roll(4) };
    let each = |rng: &mut PatternRng, key: &str| {
        (0..rng.roll(5)).map(|_| format!("{key}{}", value(rng, depth - 1))).collect::<Vec<_>>().join(",")
    };
    match kind {
        0 | 1 => SCALARS[rng.roll(SCALARS.len())].to_owned(),
        2 => format!("[{}]", each(rng, "")),
        _ => format!("{{{}}}", each(rng, "\"k\":")),
    }
}

/// The texts have hundreds of tokens and brackets, so faults fall on every boundary between blocks of tokens.
fn long_texts_with_one_change(reader: Reader<'_>) {
    const PIECES: [&str; 20] =
        ["", "{", "}", "[", "]", ",", ":", "\"", "\"k\":", "1,", "0", ".", "-", " ", "\n", "\\", "\0", "l", "é", "[]"];
    let (mut rng, mut refused) = (PatternRng(5), 0);
    for _ in 0..if std::env::var_os("BASCULE_LONG").is_some() { 10_000 } else { 500 } {
        let members: Vec<String> = (0..1 + rng.roll(16)).map(|_| format!("\"k\":{}", value(&mut rng, 4))).collect();
        let text = format!("{{{}}}", members.join(","));
        assert!(check(reader, &text));
        for _ in 0..30 {
            let at = rng.roll(text.len());
            let end = text.len().min(at + [0, 1, 1, 4][rng.roll(4)]);
            let (Some(before), Some(after)) = (text.get(..at), text.get(end..)) else { continue };
            let changed = format!("{before}{}{after}", PIECES[rng.roll(PIECES.len())]);
            refused += usize::from(!check(reader, &changed));
        }
    }
    assert!(refused > 5_000, "{refused} refused");
}
