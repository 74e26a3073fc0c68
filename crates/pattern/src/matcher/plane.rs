//! A bitmap of one byte class across a batch of blocks, processed four blocks at a time.

use std::ops::{BitAnd, BitOr, BitXor, Not};

/// Blocks per plane. Must be a multiple of four.
pub const PLANE_BLOCKS: usize = 32;

/// One word per block, preceded by the last word of the previous batch so that every block has a predecessor.
#[derive(Debug, Clone, Copy)]
pub struct Plane([u64; PLANE_BLOCKS + 1]);

impl Default for Plane {
    fn default() -> Self {
        Self([0; PLANE_BLOCKS + 1])
    }
}

impl Plane {
    /// One block.
    #[inline(always)]
    pub fn get(&self, number: usize) -> u64 {
        self.0[number + 1]
    }

    #[inline(always)]
    pub fn set(&mut self, number: usize, bits: u64) {
        self.0[number + 1] = bits;
    }

    /// Returns four blocks starting at `from`, a multiple of four.
    #[inline(always)]
    pub fn four(&self, from: usize) -> FourBlocks {
        FourBlocks(std::array::from_fn(|at| self.0[from + 1 + at]))
    }

    #[inline(always)]
    pub fn set_four(&mut self, from: usize, four: FourBlocks) {
        self.0[from + 1..from + 5].copy_from_slice(&four.0);
    }

    /// Returns, for four blocks, the bytes that directly follow a byte of this class.
    #[inline(always)]
    pub fn behind(&self, from: usize) -> FourBlocks {
        FourBlocks(std::array::from_fn(|at| self.0[from + 1 + at] << 1 | self.0[from + at] >> 63))
    }

    /// Like [`Plane::behind`], for one block.
    #[inline(always)]
    pub fn behind_one(&self, number: usize) -> u64 {
        self.0[number + 1] << 1 | self.0[number] >> 63
    }

    /// Returns 1 if the byte before the first block belongs to the class.
    #[inline(always)]
    pub fn last(&self) -> u64 {
        self.0[0] >> 63
    }

    /// Starts a batch. `last` is 1 if the preceding byte belongs to the class.
    #[inline(always)]
    pub fn begin(&mut self, last: u64) {
        self.0[0] = last << 63;
    }

    /// Starts a batch that continues after the last block.
    #[inline(always)]
    pub fn next_batch(&mut self) {
        self.0[0] = self.0[PLANE_BLOCKS];
    }
}

/// Four blocks.
#[derive(Debug, Clone, Copy)]
pub struct FourBlocks(pub [u64; 4]);

impl FourBlocks {
    #[inline(always)]
    pub fn is_none(self) -> bool {
        let [a, b, c, d] = self.0;
        a | b | c | d == 0
    }
}

impl BitAnd for FourBlocks {
    type Output = Self;

    #[inline(always)]
    fn bitand(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }
}

impl BitOr for FourBlocks {
    type Output = Self;

    #[inline(always)]
    fn bitor(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }
}

impl BitXor for FourBlocks {
    type Output = Self;

    #[inline(always)]
    fn bitxor(self, other: Self) -> Self {
        Self(std::array::from_fn(|at| self.0[at] ^ other.0[at]))
    }
}

impl Not for FourBlocks {
    type Output = Self;

    #[inline(always)]
    fn not(self) -> Self {
        Self(self.0.map(|bits| !bits))
    }
}
