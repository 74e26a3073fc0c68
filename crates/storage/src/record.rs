//! The format of every stored value: version, flags, checksum and body, all verified on each read.

/// The format that this build writes.
pub const FORMAT: u8 = 1;
/// Flag: the logical key in the body is encrypted.
pub const KEY_ENCRYPTED: u8 = 1;
/// Flag: the part of the body after the key or id is encrypted.
pub const BODY_ENCRYPTED: u8 = 2;
const KNOWN_FLAGS: u8 = KEY_ENCRYPTED | BODY_ENCRYPTED;
const HEAD_BYTES: usize = 6;

/// The reason why a record cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The record is truncated.
    #[error("the record is cut short")]
    Short,
    /// A newer build wrote the record.
    #[error("the record has format {0}, newer than this build")]
    Newer(u8),
    /// The header has an unknown flag or format 0.
    #[error("the record header is invalid")]
    Head,
    /// The checksum does not match the body and its location.
    #[error("the checksum is wrong")]
    Checksum,
}

/// Encodes the concatenated `parts` as a record. The checksum covers `context`, so the record is invalid at any other
/// location.
#[must_use]
pub fn write(context: &[u8], flags: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body: usize = parts.iter().map(|part| part.len()).sum();
    let mut bytes = Vec::with_capacity(HEAD_BYTES + body);
    bytes.extend_from_slice(&[FORMAT, flags, 0, 0, 0, 0]);
    for part in parts {
        bytes.extend_from_slice(part);
    }
    let sum = checksum(context, flags, &bytes[HEAD_BYTES..]);
    bytes[2..HEAD_BYTES].copy_from_slice(&sum.to_be_bytes());
    bytes
}

/// Verifies a record against `context` and returns its flags and body.
///
/// # Errors
/// Fails if the record is corrupt or has an unknown format.
pub fn read<'a>(context: &[u8], bytes: &'a [u8]) -> Result<(u8, &'a [u8]), RecordError> {
    match bytes.first() {
        None => return Err(RecordError::Short),
        Some(0) => return Err(RecordError::Head),
        Some(&format) if format > FORMAT => return Err(RecordError::Newer(format)),
        Some(_) => {}
    }
    let (head, body) = bytes.split_first_chunk::<HEAD_BYTES>().ok_or(RecordError::Short)?;
    let [_, flags, a, b, c, d] = *head;
    if checksum(context, flags, body) != u32::from_be_bytes([a, b, c, d]) {
        return Err(RecordError::Checksum);
    }
    if flags & !KNOWN_FLAGS != 0 {
        return Err(RecordError::Head);
    }
    Ok((flags, body))
}

/// Encodes a field with a four-byte length prefix.
#[must_use]
pub fn field(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(4 + bytes.len());
    put_field(&mut out, bytes);
    out
}

/// Appends what [`field`] returns.
pub fn put_field(out: &mut Vec<u8>, bytes: &[u8]) {
    // Keys, ids and rows are all far below 4 GiB. A longer field would be rejected when read.
    out.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
    out.extend_from_slice(bytes);
}

/// Splits a [`field`] off the front and returns it with the remaining bytes.
///
/// # Errors
/// Fails if the input is truncated.
pub fn take_field(bytes: &[u8]) -> Result<(&[u8], &[u8]), RecordError> {
    let (length, rest) = bytes.split_first_chunk::<4>().ok_or(RecordError::Short)?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or(RecordError::Short)
}

fn checksum(context: &[u8], flags: u8, body: &[u8]) -> u32 {
    let sum = crc32c::crc32c_append(crc32c::crc32c(&[FORMAT, flags]), context);
    crc32c::crc32c_append(sum, body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let whole = write(b"here", BODY_ENCRYPTED, &[&field(b"key"), b"row"]);
        let (flags, body) = read(b"here", &whole).unwrap();
        assert_eq!((flags, take_field(body).unwrap()), (BODY_ENCRYPTED, (&b"key"[..], &b"row"[..])));
        assert_eq!(read(b"there", &whole), Err(RecordError::Checksum));
        for bit in 0..whole.len() * 8 {
            let mut other = whole.clone();
            other[bit / 8] ^= 1 << (bit % 8);
            assert!(read(b"here", &other).is_err(), "bit {bit}");
        }
        for length in 0..whole.len() {
            assert!(read(b"here", &whole[..length]).is_err(), "length {length}");
        }
        let mut newer = whole;
        newer[0] = 9;
        assert_eq!(read(b"here", &newer), Err(RecordError::Newer(9)));
    }
}
