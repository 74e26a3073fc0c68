//! Does the work on a block that does not depend on its place in a segment, so that several threads can share it.

use prost::Message as _;

use crate::block::{Block, Gap};
use crate::segment::BlockIndex;

/// A block that is ready for the store, which only adds the time and the gaps.
pub(crate) struct EncodedBlock {
    records: Vec<u8>,
    pub(crate) index: BlockIndex,
    /// The number of events, attempts and ends.
    pub(crate) count: u64,
}

impl From<Block> for EncodedBlock {
    fn from(block: Block) -> Self {
        let block = Block { written_ms: 0, gaps: Vec::new(), ..block };
        Self { records: block.encode_to_vec(), index: BlockIndex::of(&block), count: block.count() }
    }
}

impl EncodedBlock {
    /// Returns the encoding of the whole [`Block`]. Protobuf reads two messages in a row as one with the fields of both.
    pub(crate) fn plaintext(&self, written_ms: u64, gaps: &[Gap]) -> Vec<u8> {
        let mut bytes = Block { written_ms, gaps: gaps.to_vec(), ..Block::default() }.encode_to_vec();
        bytes.extend_from_slice(&self.records);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block::{Arrivals, GapCause};

    #[test]
    fn a_block_that_is_encoded_in_two_steps_reads_as_one() {
        let gap = Gap::new(GapCause::QueueFull, 1, 2);
        for (written_ms, gaps, events) in [(0, vec![], 0), (9, vec![], 2), (9, vec![gap], 0), (9, vec![gap], 2)] {
            let arrivals = vec![Arrivals { bus: 7, bare_ids: vec![3; 16 * events], ..Arrivals::default() }];
            let earlier = Block { written_ms: 5, arrivals, gaps: vec![gap], ..Block::default() };
            let plain = EncodedBlock::from(earlier.clone()).plaintext(written_ms, &gaps);
            let expected = Block { written_ms, gaps, ..earlier };
            assert_eq!(Block::decode(plain.as_slice()).unwrap().encode_to_vec(), expected.encode_to_vec());
        }
    }
}
