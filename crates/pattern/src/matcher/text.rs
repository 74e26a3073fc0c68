//! Validates uncommon JSON tokens byte by byte; error messages come from the reference parser instead.

/// The text is not valid JSON, or is nested too deeply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MalformedJson;

/// Whether `byte` is a delimiter that ends a number or literal.
#[inline]
pub fn is_delimiter(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | b',' | b':' | b'"' | b'{' | b'}' | b'[' | b']')
}

/// Whether two texts are equal. Most keys and values are so short that calling `memcmp` costs more than comparing them.
#[inline(always)]
pub fn same(one: &[u8], other: &[u8]) -> bool {
    fn ends<const N: usize>(one: &[u8], other: &[u8]) -> bool {
        (one.first_chunk::<N>() == other.first_chunk()) & (one.last_chunk::<N>() == other.last_chunk())
    }
    one.len() == other.len()
        && match one.len() {
            0..2 => one.first() == other.first(),
            2..4 => ends::<2>(one, other),
            4..8 => ends::<4>(one, other),
            8..=16 => ends::<8>(one, other),
            _ => one == other,
        }
}

/// Whether the text from `at` to the next delimiter is a valid number or literal.
pub fn is_scalar(text: &[u8], at: usize) -> bool {
    let end = if matches!(text.get(at), Some(b'-' | b'0'..=b'9')) { number(text, at) } else { word(text, at) };
    end.is_ok_and(|end| text.get(end).is_none_or(|byte| is_delimiter(*byte)))
}

/// Returns the position after the number that starts at `from`.
fn number(text: &[u8], from: usize) -> Result<usize, MalformedJson> {
    let whole = from + usize::from(text[from] == b'-');
    let mut at = digits(text, whole);
    if at == whole || (text[whole] == b'0' && at > whole + 1) {
        return Err(MalformedJson);
    }
    if text.get(at) == Some(&b'.') {
        let fraction = at + 1;
        at = digits(text, fraction);
        if at == fraction {
            return Err(MalformedJson);
        }
    }
    if matches!(text.get(at), Some(b'e' | b'E')) {
        let exponent = at + 1 + usize::from(matches!(text.get(at + 1), Some(b'+' | b'-')));
        at = digits(text, exponent);
        if at == exponent {
            return Err(MalformedJson);
        }
    }
    Ok(at)
}

/// Returns the position after the `true`, `false` or `null` that starts at `at`.
fn word(text: &[u8], at: usize) -> Result<usize, MalformedJson> {
    let found = [&b"true"[..], b"false", b"null"].into_iter().find(|word| text[at..].starts_with(word));
    found.map(|word| at + word.len()).ok_or(MalformedJson)
}

/// Returns the position after the digits that start at `at`.
fn digits(text: &[u8], at: usize) -> usize {
    at + text[at..].iter().take_while(|byte| byte.is_ascii_digit()).count()
}

/// Whether the backslash at `at` begins an escape.
#[inline]
pub fn is_escape(text: &[u8], at: usize) -> bool {
    match text.get(at + 1) {
        Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => true,
        Some(b'u') => text.get(at + 2..at + 6).is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit)),
        _ => false,
    }
}

/// Unescapes a validated string into `out`. A lone surrogate becomes three bytes that no valid character uses.
pub fn unescape(raw: &[u8], out: &mut Vec<u8>) {
    let mut rest = raw;
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        out.extend_from_slice(&rest[..at]);
        let (letter, behind) = (rest.get(at + 1).copied().unwrap_or_default(), rest.get(at + 2..).unwrap_or_default());
        rest = behind;
        match letter {
            b'u' => rest = unit_pair(behind, out),
            b'b' => out.push(8),
            b'f' => out.push(12),
            b'n' => out.push(b'\n'),
            b'r' => out.push(b'\r'),
            b't' => out.push(b'\t'),
            plain => out.push(plain),
        }
    }
    out.extend_from_slice(rest);
}

fn unit(hex: &[u8]) -> u32 {
    hex.iter().take(4).fold(0, |unit, digit| unit << 4 | (*digit as char).to_digit(16).unwrap_or(0))
}

/// Decodes the UTF-16 code unit or surrogate pair at the start of `text` into `out`, and returns the remaining text.
fn unit_pair<'t>(text: &'t [u8], out: &mut Vec<u8>) -> &'t [u8] {
    let (mut scalar, mut rest) = (unit(text), text.get(4..).unwrap_or_default());
    if (0xD800..0xDC00).contains(&scalar)
        && let Some(second) = rest.strip_prefix(b"\\u")
        && (0xDC00..0xE000).contains(&unit(second))
    {
        scalar = 0x1_0000 + ((scalar - 0xD800) << 10) + (unit(second) - 0xDC00);
        rest = second.get(4..).unwrap_or_default();
    }
    match char::from_u32(scalar) {
        Some(character) => out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        None => out.extend_from_slice(&[
            0xE0 | (scalar >> 12) as u8 & 0x0F,
            0x80 | (scalar >> 6) as u8 & 0x3F,
            0x80 | scalar as u8 & 0x3F,
        ]),
    }
    rest
}

/// If `text` starts with `true`, `false` or `null`, returns the byte after that word.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
#[inline(always)]
pub fn after_literal(text: &[u8]) -> Option<u8> {
    match text {
        [b't', b'r', b'u', b'e', next, ..]
        | [b'f', b'a', b'l', b's', b'e', next, ..]
        | [b'n', b'u', b'l', b'l', next, ..] => Some(*next),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_compares_every_byte_and_the_length() {
        for len in 0..20 {
            let plain = vec![b'a'; len];
            assert!(same(&plain, &plain) && !same(&plain, &vec![b'a'; len + 1]), "{len}");
            for at in 0..len {
                let mut other = plain.clone();
                other[at] = b'b';
                assert!(!same(&plain, &other), "{len} {at}");
            }
        }
    }
}
