//! Decodes text files as editors save them: UTF-8 or UTF-16, with or without a byte order mark.

/// The byte order mark, after decoding.
pub const BOM: char = '\u{feff}';

/// The byte order of UTF-16 text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Utf16 {
    /// Little endian, as Windows writes it.
    Little,
    /// Big endian.
    Big,
}

impl Utf16 {
    /// Recognizes UTF-16 from the first four bytes: a byte order mark, or two ASCII characters.
    #[must_use]
    pub const fn detect(bytes: &[u8]) -> Option<Self> {
        match bytes {
            // UTF-32.
            [0xff, 0xfe, 0, 0, ..] => None,
            [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => Some(Self::Little),
            [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => Some(Self::Big),
            _ => None,
        }
    }

    /// Combines two bytes into a code unit.
    #[must_use]
    pub const fn unit(self, pair: [u8; 2]) -> u16 {
        match self {
            Self::Little => u16::from_le_bytes(pair),
            Self::Big => u16::from_be_bytes(pair),
        }
    }
}

/// The bytes are in an unsupported encoding. The error omits the bytes, because they may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid UTF-8 or UTF-16; save the file as UTF-8")]
pub struct BadEncoding {
    /// The first line that cannot be decoded, counted from 1.
    pub line: usize,
}

/// Decodes a file and removes its byte order mark. Legacy code pages are refused because they cannot be told apart.
///
/// # Errors
/// [`BadEncoding`].
pub fn decode(bytes: &[u8]) -> Result<String, BadEncoding> {
    let after = |valid: &[u8]| BadEncoding { line: valid.split(|byte| *byte == b'\n').count() };
    let Some(order) = Utf16::detect(bytes) else {
        let text = std::str::from_utf8(bytes).map_err(|error| after(&bytes[..error.valid_up_to()]))?;
        return Ok(text.trim_start_matches(BOM).to_owned());
    };
    let (pairs, odd) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for decoded in char::decode_utf16(pairs.iter().map(|pair| order.unit(*pair))) {
        match decoded.map_err(|_| after(text.as_bytes()))? {
            BOM if text.is_empty() => {}
            other => text.push(other),
        }
    }
    if odd.is_empty() { Ok(text) } else { Err(after(text.as_bytes())) }
}

/// Returns the line and the column of a byte offset, both counted from 1.
#[must_use]
pub fn position(text: &str, offset: usize) -> (usize, usize) {
    let before = &text[..text.floor_char_boundary(offset)];
    (before.split('\n').count(), before.chars().rev().take_while(|c| *c != '\n').count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_decoded_or_refused_with_its_line() {
        let rows: [(&[u8], Result<&str, usize>); 10] = [
            (b"", Ok("")),
            (b"a\r\n", Ok("a\r\n")),
            (b"\xef\xbb\xbfa", Ok("a")),
            (b"\xff\xfea\0\x3d\xd8\x00\xde", Ok("a😀")),
            (b"\xfe\xff\0a", Ok("a")),
            (b"a\0b\0", Ok("ab")),
            (b"a\nB\xfcro", Err(2)),
            (b"\xff\xfe\n\0a", Err(2)),
            (b"\xff\xfe\x3d\xd8", Err(1)),
            (b"\xff\xfe\0\0a\0\0\0", Err(1)),
        ];
        for (bytes, expected) in rows {
            assert_eq!(decode(bytes).as_deref().map_err(|error| error.line), expected, "{bytes:?}");
        }
        assert_eq!([0, 2, 3, 4, 9].map(|at| position("a\nüb", at)), [(1, 1), (2, 1), (2, 1), (2, 2), (2, 3)]);
    }
}
