//! Parses event numbers into doubles without allocating, and determines whether the conversion is exact.

use std::fmt::{self, Write};

use crate::number::Number;

/// Whether a double represents the number as written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exactness {
    /// Not determined yet.
    Unknown,
    /// The double's shortest decimal form equals the written number.
    Exact,
    /// The double differs, so the number is compared by its text.
    Inexact,
}

/// The components of a decimal number.
struct Digits {
    /// All digits as one integer. Wraps on overflow.
    mantissa: u64,
    /// The number of digits, excluding leading zeros.
    digits: usize,
    /// The number of digits after the decimal point.
    fraction: usize,
    /// No exponent is written.
    plain: bool,
}

fn digits(text: &[u8]) -> Digits {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let mut found = Digits { mantissa: 0, digits: 0, fraction: 0, plain: true };
    let mut behind = false;
    for byte in text {
        match byte {
            b'0'..=b'9' => {
                found.mantissa = found.mantissa.wrapping_mul(10).wrapping_add(u64::from(byte - b'0'));
                found.digits += usize::from(found.digits > 0 || *byte != b'0');
                found.fraction += usize::from(behind);
            }
            b'.' => behind = true,
            _ => {
                found.plain = false;
                break;
            }
        }
    }
    found
}

/// Parses the JSON number in the first `len` bytes of a text. Returns the nearest double and whether it is known to be
/// exact.
#[inline]
pub fn read(text: &[u8], len: usize) -> (f64, Exactness) {
    read_fast(text, len).unwrap_or_else(|| read_slow(&text[..len]))
}

/// Fast path for numbers with at most 18 digits and no exponent. Returns `None` for hard cases.
#[inline]
fn read_fast(text: &[u8], len: usize) -> Option<(f64, Exactness)> {
    let negative = text.first() == Some(&b'-');
    let begin = usize::from(negative);
    let (whole, point) = read_digits(text, begin, 0);
    let (all, fraction) = if point < len && text[point] == b'.' {
        let (all, end) = read_digits(text, point + 1, whole);
        (end == len).then_some((all, len - point - 1))?
    } else {
        (point == len).then_some((whole, 0))?
    };
    if len - begin - usize::from(fraction > 0) > 18 || fraction >= TENS.len() {
        return None;
    }
    let near = all as i64 as f64 / TENS[fraction] as i64 as f64;
    let (value, exactness) = if all < 1_000_000_000_000_000 {
        // Both the integer (below 2⁵³) and the power of ten are exact doubles, so the division is correctly rounded.
        (near, Exactness::Exact)
    } else if fraction == 0 {
        // Without a fraction, only the conversion rounds, so the result is correctly rounded.
        (near, Exactness::Unknown)
    } else {
        nearest(all, near, TENS[fraction])?
    };
    Some((if negative { 0.0 - value } else { value }, exactness))
}

/// Appends the digits starting at `at` to `number`. Returns the result and the end position.
#[inline(always)]
fn read_digits(text: &[u8], mut at: usize, mut number: u64) -> (u64, usize) {
    while let Some(eight) = text.get(at..).and_then(<[u8]>::first_chunk::<8>) {
        let digits = u64::from_le_bytes(*eight) ^ (ONES * u64::from(b'0'));
        // Find the non-digits. A digit is below 10, so adding 6 leaves the upper four bits of its byte clear.
        let others = (digits | digits.wrapping_add(ONES * 6)) & (ONES * 0xF0);
        if others != 0 {
            let count = others.trailing_zeros() as usize / 8;
            // Pad with leading zeros to eight digits.
            let digits = (digits << 8) << (56 - 8 * count);
            return (number.wrapping_mul(TENS[count]).wrapping_add(eight_digits(digits)), at + count);
        }
        number = number.wrapping_mul(TENS[8]).wrapping_add(eight_digits(digits));
        at += 8;
    }
    while let Some(digit) = text.get(at).filter(|byte| byte.is_ascii_digit()) {
        number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
        at += 1;
    }
    (number, at)
}

/// Converts eight digits, one per byte with the first in the lowest byte, to an integer.
#[inline(always)]
fn eight_digits(digits: u64) -> u64 {
    // Combine the digits into groups of two, then four, then eight.
    let pairs = (digits * 10 + (digits >> 8)) & 0x00FF_00FF_00FF_00FF;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_FFFF_0000_FFFF;
    (fours * 10_000 + (fours >> 32)) & 0xFFFF_FFFF
}

/// Powers of ten, all exactly representable as doubles.
const TENS: [u64; 18] = {
    let (mut tens, mut at) = ([1; 18], 1);
    while at < tens.len() {
        tens[at] = 10 * tens[at - 1];
        at += 1;
    }
    tens
};
const ONES: u64 = 0x0101_0101_0101_0101;

/// Returns the double nearest to `digits / power`, given the twice-rounded estimate `near`. The remainder shows whether
/// `near` or a neighbour is correct, and whether a shorter or closer decimal maps to the same double.
#[inline]
fn nearest(digits: u64, near: f64, power: u64) -> Option<(f64, Exactness)> {
    let (mantissa, exponent) = (near.to_bits() & ((1 << 52) - 1) | 1 << 52, (near.to_bits() >> 52) as i32 - 1_075);
    // `digits / power` is at least 0.01, so the shift is at most 59. Ten times the weight of the last digit then fits
    // in 64 bits.
    let shift = u32::try_from(-exponent).ok().filter(|shift| *shift < 60)?;
    // Doubles are unevenly spaced around a power of two. Leave that case to the standard library.
    if !((1 << 52) + 1 < mantissa && mantissa < (1 << 53) - 1) {
        return None;
    }
    // Both products overflow 64 bits, but they differ by less than two ULPs, so the high bits cancel.
    let left = (digits << shift).wrapping_sub(mantissa.wrapping_mul(power)) as i64;
    let (place, half) = (power as i64, power as i64 / 2);
    let up = i64::from(left > half) - i64::from(left < -half);
    let left = left - up * place;
    // Give up on a tie, or on an error larger than the division can cause.
    if left.abs() >= half {
        return None;
    }
    Some((f64::from_bits(near.to_bits().wrapping_add_signed(up)), exactness(digits, left, half, 1 << shift)))
}

/// Whether `digits` is the shortest decimal for a double. `left` is its distance from the double, `half` is half the
/// gap between doubles, and `unit` is the weight of the last digit.
#[inline]
fn exactness(digits: u64, left: i64, half: i64, unit: i64) -> Exactness {
    let last = (digits % 10) as i64;
    // Distance from the double to the nearest decimal with one digit less.
    let shorter = (left - last * unit).abs().min((left + (10 - last) * unit).abs());
    if last == 0 || shorter == half || 2 * left.abs() == unit {
        // A trailing zero or a tie needs the full check.
        Exactness::Unknown
    } else if shorter > half && 2 * left.abs() < unit {
        Exactness::Exact
    } else {
        Exactness::Inexact
    }
}

/// Slow path that handles any number.
fn read_slow(text: &[u8]) -> (f64, Exactness) {
    let value = std::str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok()).unwrap_or(f64::INFINITY);
    (value + 0.0, if value.is_finite() { Exactness::Unknown } else { Exactness::Inexact })
}

/// Whether the shortest decimal form of `value` equals the number in `text`.
pub fn is_exact(text: &[u8], value: f64) -> bool {
    let mut shortest = StackBuffer { bytes: [0; 32], len: 0 };
    let found = digits(text);
    if found.plain && found.digits <= 19 && value != 0.0 && write!(shortest, "{:e}", value.abs()).is_ok() {
        return same(&found, &shortest.bytes[..shortest.len]);
    }
    // Unusual numbers use the reference implementation, which allocates.
    std::str::from_utf8(text).is_ok_and(|text| matches!(Number::read(text), Number::Double(_)))
}

/// Whether a number without an exponent equals `shortest`, which has the form `d.ddde±x`.
fn same(found: &Digits, shortest: &[u8]) -> bool {
    let Some(at) = shortest.iter().position(|byte| *byte == b'e') else { return false };
    let (mantissa, exponent) = (digits(&shortest[..at]), std::str::from_utf8(&shortest[at + 1..]));
    let Some(exponent) = exponent.ok().and_then(|text| text.parse::<i64>().ok()) else { return false };
    let (mut one, mut power) = (found.mantissa, -(found.fraction as i64));
    let (mut other, mut place) = (mantissa.mantissa, exponent - mantissa.fraction as i64);
    for (digits, power) in [(&mut one, &mut power), (&mut other, &mut place)] {
        while *digits != 0 && *digits % 10 == 0 {
            *digits /= 10;
            *power += 1;
        }
    }
    (one, power) == (other, place)
}

struct StackBuffer {
    bytes: [u8; 32],
    len: usize,
}

impl Write for StackBuffer {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let room = self.bytes.get_mut(self.len..self.len + text.len()).ok_or(fmt::Error)?;
        room.copy_from_slice(text.as_bytes());
        self.len += text.len();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ours(text: &str) -> Number {
        let (value, exactness) = read(text.as_bytes(), text.len());
        let exact = match exactness {
            Exactness::Unknown => is_exact(text.as_bytes(), value),
            known => known == Exactness::Exact,
        };
        if exact { Number::Double(value) } else { Number::Text(text.into()) }
    }

    #[test]
    fn rows() {
        let texts = [
            "0",
            "-0",
            "-0.0",
            "0.000",
            "0e5",
            "0.1",
            "0.10",
            "1e-1",
            "0.1000000000000000055",
            "9007199254740993",
            "9007199254740992",
            "9007199254740993.0",
            "999999999999999",
            "0.000000000000000000000123456789012345",
            "0.00000000000000000000000123456789012345",
            "123456789012345678901",
            "100000000000000000000000",
            "1e400",
            "1e-400",
            "1e-99999999999999999999999",
            "4.9e-324",
            "5e-324",
            "1.7976931348623157e308",
            "18446744073709551615",
            "18446744073709551616",
            "-122.42916360922355",
            "-122.429163609223551",
            "1000000000000000000",
            "0.000000000000000000000000000000000000000000000000000",
        ];
        for text in texts {
            assert_eq!(ours(text), Number::read(text), "{text}");
            if let (Number::Double(one), Number::Double(other)) = (ours(text), Number::read(text)) {
                assert_eq!(one.to_bits(), other.to_bits(), "{text}");
            }
        }
    }

    /// Tests decimals at and near the midpoint between two doubles. Half of the cases are near a power of two, where
    /// the spacing changes.
    #[test]
    fn decimals_near_a_midpoint_round_correctly() {
        let (mut asked, mut easy, mut state) = (0, 0, 7_u64);
        for round in 0..20_000 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let (mantissa, shift) = (state >> 12, state % 64);
            let mantissa = match round % 4 {
                0 => (1 << 52) + mantissa % 4,
                1 => (1 << 53) - 1 - mantissa % 4,
                _ => 1 << 52 | mantissa,
            };
            for places in 1..=18_usize {
                let power = 10_u128.pow(places as u32);
                let below = (u128::from(2 * mantissa + 1) * power) >> (shift + 1);
                for digits in [below, below + 1] {
                    let text = format!("{}.{:0places$}", digits / power, digits % power);
                    let Some((value, exactness)) = read_fast(text.as_bytes(), text.len()) else { continue };
                    assert_eq!(value.to_bits(), text.parse::<f64>().unwrap().to_bits(), "{text}");
                    let exact = matches!(Number::read(&text), Number::Double(_));
                    assert!(exactness == Exactness::Unknown || (exactness == Exactness::Exact) == exact, "{text}");
                    easy += usize::from(digits >= 1_000_000_000_000_000);
                }
                asked += 2;
            }
        }
        assert!(easy * 20 > asked, "{easy} of {asked}");
    }

    proptest! {
        #[test]
        fn like_the_reference(text in r"-?(0|[1-9][0-9]{0,21})(\.[0-9]{1,24})?([eE][+-]?[0-9]{1,3})?") {
            prop_assert_eq!(ours(&text), Number::read(&text), "{}", text);
        }

        /// Numbers such as geographic coordinates and long order ids.
        #[test]
        fn like_the_library(text in r"-?(0|[1-9][0-9]{0,18})(\.[0-9]{1,18})?") {
            prop_assert_eq!(read(text.as_bytes(), text.len()).0.to_bits(), (text.parse::<f64>().unwrap() + 0.0).to_bits(), "{}", text);
        }

        /// Tests a double's shortest decimal form, and variants with a changed or extra last digit.
        #[test]
        fn near_the_shortest(value in -1e6..1e6_f64, last in 0..10_u8, more in "[0-9]{0,2}") {
            let shortest = format!("{value:.1}").len().max(format!("{value}").len());
            let text = format!("{value:0<shortest$}");
            let other = format!("{}{last}{more}", &text[..text.len() - 1]);
            for text in [text, other] {
                prop_assert_eq!(ours(&text), Number::read(&text), "{}", text);
            }
        }

        #[test]
        fn formatted_doubles_parse_like_the_reference(value in any::<f64>().prop_filter("finite", |value| value.is_finite())) {
            prop_assert_eq!(ours(&format!("{value}")), Number::read(&format!("{value}")));
            prop_assert_eq!(ours(&format!("{value:e}")), Number::read(&format!("{value:e}")));
        }
    }
}
