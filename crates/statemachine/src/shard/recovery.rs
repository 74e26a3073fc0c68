//! Rewrites a shard group's rows for a node that continues alone after the cluster has lost its majority.

use crate::codec;
use crate::overlay::Overlay;
use crate::shard::{Error, read, rows};

/// Each incarnation has this many bits of sequence numbers.
const SEQUENCE_BITS: u32 = 48;

/// Skips the sequence numbers that lost entries may have used. Otherwise the receipt handle of a lost message could
/// delete a new one.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn skip_lost_sequences(overlay: &mut Overlay<'_>, incarnation: u16) -> Result<(), Error> {
    let mut meta = read::meta(overlay)?;
    meta.next_sequence = meta.next_sequence.max(u64::from(incarnation) << SEQUENCE_BITS);
    overlay.put(rows::meta(), codec::encode(&meta));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overlay::InMemory;

    #[test]
    fn sequences_only_grow_and_the_watermark_stays() {
        let below = InMemory::default();
        let mut overlay = Overlay::over(&below);
        for (incarnation, expected) in [(2, 2 << 48), (3, 3 << 48), (2, 3 << 48)] {
            skip_lost_sequences(&mut overlay, incarnation).unwrap();
            let meta = read::meta(&overlay).unwrap();
            assert_eq!((meta.next_sequence, meta.watermark), (expected, 1));
            // An older message that moves to a dead-letter queue gets a new number, and keeps its control index.
            assert_eq!(codec::shard::public_sequence(1 << 48, expected), expected);
        }
    }
}
