//! The seeded source of all randomness in a simulation.

use parking_lot::Mutex;
use std::sync::Arc;

use bascule_model::ambient::{Entropy, NoEntropy};

/// A random number generator. Clones share its state.
#[derive(Clone)]
pub(crate) struct SimRng(Arc<Mutex<u64>>);

impl SimRng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(seed)))
    }

    /// SplitMix64.
    pub(crate) fn number(&self) -> u64 {
        let mut state = self.0.lock();
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `least..end`.
    pub(crate) fn within(&self, least: u64, end: u64) -> u64 {
        least + self.number() % (end - least).max(1)
    }

    /// Returns true with a probability of `of` / 1,000.
    pub(crate) fn per_mille(&self, of: u64) -> bool {
        self.within(0, 1_000) < of
    }

    /// Picks a random element.
    pub(crate) fn pick<T: Copy>(&self, of: &[T]) -> T {
        of[usize::try_from(self.within(0, of.len() as u64)).unwrap()]
    }

    /// Derives an independent generator.
    pub(crate) fn fork(&self) -> Self {
        Self::new(self.number())
    }

    pub(crate) fn bytes(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        self.fill(&mut bytes).unwrap();
        bytes
    }
}

impl Entropy for SimRng {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        for chunk in buffer.chunks_mut(8) {
            let random = self.number().to_le_bytes();
            chunk.copy_from_slice(&random[..chunk.len()]);
        }
        Ok(())
    }
}
