//! Unpacks the records of a batch. No output grows beyond its limit, whatever size the input claims.

use std::io::Read;

use zstd_safe::{DCtx, InBuffer, OutBuffer};

use super::problems::Damage;
use crate::kafka::reply::Reader;

/// Begins the blocks that Java's producer writes. Two versions of four bytes follow.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";

pub(super) fn unpack(codec: i16, packed: &[u8], limit_bytes: usize) -> Result<Box<[u8]>, Damage> {
    let unpacked = match codec {
        0 if packed.len() > limit_bytes => return Err(Damage::UnpackedTooLarge),
        0 => packed.to_vec(),
        1 => read(flate2::bufread::MultiGzDecoder::new(packed), limit_bytes)?,
        2 => snappy(packed, limit_bytes)?,
        3 => read(lz4_flex::frame::FrameDecoder::new(packed), limit_bytes)?,
        4 => zstd(packed, limit_bytes)?,
        _ => return Err(Damage::UnknownCompression),
    };
    if unpacked.len() > limit_bytes { Err(Damage::UnpackedTooLarge) } else { Ok(unpacked.into()) }
}

/// Stops one byte after the limit.
fn read(decoder: impl Read, limit_bytes: usize) -> Result<Vec<u8>, Damage> {
    let mut unpacked = Vec::new();
    decoder.take(limit_bytes as u64 + 1).read_to_end(&mut unpacked).map_err(|_| Damage::Malformed)?;
    Ok(unpacked)
}

/// Java's producer writes blocks with lengths, and librdkafka one bare block.
fn snappy(packed: &[u8], limit_bytes: usize) -> Result<Vec<u8>, Damage> {
    let mut unpacked = Vec::new();
    let mut append = |block: &[u8]| {
        let (start, length) = (unpacked.len(), snap::raw::decompress_len(block).map_err(|_| Damage::Malformed)?);
        if length > limit_bytes - start {
            return Err(Damage::UnpackedTooLarge);
        }
        unpacked.resize(start + length, 0);
        snap::raw::Decoder::new().decompress(block, &mut unpacked[start..]).map(drop).map_err(|_| Damage::Malformed)
    };
    if packed.starts_with(XERIAL_MAGIC) {
        let mut rest = Reader(packed);
        while !rest.0.is_empty() {
            if rest.0.starts_with(XERIAL_MAGIC) {
                rest.take(XERIAL_MAGIC.len() + 8).ok_or(Damage::Malformed)?;
            } else {
                let length = rest.int32().and_then(|length| usize::try_from(length).ok());
                append(length.and_then(|length| rest.take(length)).ok_or(Damage::Malformed)?)?;
            }
        }
    } else {
        append(packed)?;
    }
    Ok(unpacked)
}

/// Stops soon after the limit. The library refuses a window over 128 MiB, and touches only as much as it unpacks.
fn zstd(packed: &[u8], limit_bytes: usize) -> Result<Vec<u8>, Damage> {
    let mut context = DCtx::try_create().ok_or(Damage::UnpackedTooLarge)?;
    let (mut input, mut unpacked) = (InBuffer::around(packed), Vec::new());
    while unpacked.len() <= limit_bytes {
        let start = unpacked.len();
        if start == unpacked.capacity() {
            unpacked.reserve_exact(start.max(4 * packed.len()).clamp(1, limit_bytes + 1 - start));
        }
        let step = context.decompress_stream(&mut OutBuffer::around_pos(&mut unpacked, start), &mut input);
        let is_frame_complete = step.map_err(|_| Damage::Malformed)? == 0;
        if input.pos() == packed.len() {
            if is_frame_complete {
                break;
            }
            if unpacked.len() < unpacked.capacity() {
                return Err(Damage::Malformed);
            }
        }
    }
    Ok(unpacked)
}
