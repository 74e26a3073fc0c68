//! Compresses one payload with zstd.
//!
//! Nothing is carried from one payload to the next, and there is no dictionary. So the size of a result depends only on
//! its own payload.
//!
//! Compressing several events together would let one sender learn about another sender's events. Only the node that
//! encrypts an event compresses it, because two builds may produce different bytes. Small payloads are only searched
//! for repeats, because coding single bytes has a high fixed cost.

use std::cell::RefCell;

use zeroize::Zeroizing;
use zstd_safe::{CCtx, DCtx};

/// The fastest level that also codes single bytes by their frequency, which digits and ids need.
const LEVEL: i32 = 1;
/// Only finds repeats. For a small payload, the table of frequencies takes more time than all the rest.
const SMALL_LEVEL: i32 = -1;
const SMALL_BYTES: usize = 2_048;
/// Smaller payloads save too few bytes to be worth the time.
const SMALLEST_BYTES: usize = 384;
/// A result must be smaller than its payload by at least one part in this many.
const SAVED_PART: usize = 8;

// Creating a context takes longer than compressing a typical event.
thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
}

/// Returns `None` if compression does not pay.
pub(crate) fn compress(payload: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    if payload.len() < SMALLEST_BYTES {
        return None;
    }
    let level = if payload.len() < SMALL_BYTES { SMALL_LEVEL } else { LEVEL };
    // zstd fails if the result does not fit.
    let mut compressed = Zeroizing::new(Vec::with_capacity(payload.len() - payload.len() / SAVED_PART));
    COMPRESSOR.with_borrow_mut(|context| context.compress(&mut *compressed, payload, level)).ok()?;
    Some(compressed)
}

/// Returns `None` unless the result has exactly `bytes` bytes. It never writes more, whatever the input claims.
pub(crate) fn decompress(compressed: &[u8], bytes: usize) -> Option<Zeroizing<Vec<u8>>> {
    let mut payload = Zeroizing::new(Vec::with_capacity(bytes));
    DECOMPRESSOR.with_borrow_mut(|context| context.decompress(&mut *payload, compressed)).ok()?;
    (payload.len() == bytes).then_some(payload)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::cipher::digest;

    #[test]
    fn only_payloads_that_shrink_enough_are_compressed() {
        let random: Vec<u8> = (0..100_u8).flat_map(|block| digest("test", &[&[block]])).collect();
        let mostly_random = [&random[..], &[0; 200]].concat();
        let (small, repeated) = (vec![0; SMALLEST_BYTES - 1], vec![0; SMALLEST_BYTES]);
        let results = [small, random, mostly_random, repeated].map(|payload| compress(&payload).is_some());
        assert_eq!(results, [false, false, false, true]);
    }

    #[test]
    fn a_result_of_another_size_is_refused() {
        let compressed = compress(&vec![7; 1 << 20]).unwrap();
        for (bytes, is_accepted) in [(0, false), (100, false), ((1 << 20) + 1, false), (1 << 20, true)] {
            assert_eq!(decompress(&compressed, bytes).is_some(), is_accepted, "{bytes}");
        }
    }

    proptest! {
        #[test]
        fn a_result_depends_only_on_its_own_payload(payload in vec(0_u8..4, 100..750), other in vec(0_u8..4, 100..750)) {
            let [payload, other] = [payload, other].map(|part| part.repeat(4));
            let first = compress(&payload).unwrap();
            compress(&other).unwrap();
            prop_assert_eq!(&*compress(&payload).unwrap(), &*first);
            prop_assert_eq!(&*decompress(&first, payload.len()).unwrap(), &payload);
        }

        #[test]
        fn changed_input_never_yields_more_than_was_asked(at in any::<usize>(), byte in any::<u8>()) {
            let payload = b"one order, two orders, ".repeat(50);
            let mut compressed = compress(&payload).unwrap();
            let at = at % compressed.len();
            compressed[at] = byte;
            prop_assert!(decompress(&compressed, payload.len()).is_none_or(|it| it.len() == payload.len()));
        }
    }
}
