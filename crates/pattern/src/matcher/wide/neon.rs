//! A bit mask of four blocks in two NEON registers.
#![allow(unsafe_code)]

use std::arch::aarch64::{uint64x2_t, vandq_u64, vbicq_u64, veorq_u64, vextq_u64, vorrq_u64, vshlq_n_u64, vsriq_n_u64};
use std::mem::transmute;
use std::ops::{BitAnd, BitOr, BitXor, Sub};

use crate::matcher::neon::Neon;
use crate::matcher::wide::WIDE_BYTES;

/// One bit for each of 256 bytes. Creating one takes a [`Neon`], so each is proof that the CPU has NEON.
#[derive(Clone, Copy)]
pub struct Wide([uint64x2_t; 2]);

macro_rules! operators {
    ($($name:ident $method:ident $instruction:ident;)*) => {$(
        impl $name for Wide {
            type Output = Self;

            #[inline(always)]
            fn $method(self, other: Self) -> Self {
                // SAFETY: `self` exists, so the CPU has NEON.
                Self(unsafe { [$instruction(self.0[0], other.0[0]), $instruction(self.0[1], other.0[1])] })
            }
        }
    )*};
}

operators! {
    BitAnd bitand vandq_u64;
    BitOr bitor vorrq_u64;
    BitXor bitxor veorq_u64;
    // The difference of sets.
    Sub sub vbicq_u64;
}

impl Wide {
    /// Joins the masks of four blocks.
    #[inline(always)]
    pub fn new(_: Neon, blocks: [u64; 4]) -> Self {
        Self::of(blocks)
    }

    /// Transposes a text: mask `i` holds bit `i` of every byte.
    #[inline(always)]
    pub fn bits_of(kernel: Neon, text: &[u8; WIDE_BYTES]) -> [Self; 8] {
        let (blocks, _) = text.as_chunks();
        let (low, high) = (kernel.transpose(&blocks[0], &blocks[1]), kernel.transpose(&blocks[2], &blocks[3]));
        std::array::from_fn(|bit| Self([low[bit], high[bit]]))
    }

    /// The mask of each block.
    #[inline(always)]
    pub fn blocks(self) -> [u64; 4] {
        // SAFETY: both types have 256 bits, and all values are valid.
        unsafe { transmute::<[uint64x2_t; 2], [u64; 4]>(self.0) }
    }

    #[inline(always)]
    pub fn is_none(self) -> bool {
        let [first, second, ..] = (self | Self([self.0[1]; 2])).blocks();
        first | second == 0
    }

    /// Whether the last byte is marked.
    #[inline(always)]
    pub fn has_last(self) -> bool {
        self.blocks()[3] >> 63 != 0
    }

    /// Returns the bytes that follow a marked byte. `last` is the previous mask, and becomes this one.
    #[inline(always)]
    pub fn shifted(self, last: &mut Self) -> Self {
        let (Self([_, before]), [low, high]) = (std::mem::replace(last, self), self.0);
        // SAFETY: `self` exists, so the CPU has NEON.
        let shift = |before, half| unsafe { vsriq_n_u64::<63>(vshlq_n_u64::<1>(half), vextq_u64::<1>(before, half)) };
        Self([shift(before, low), shift(low, high)])
    }

    /// Moves each marked byte forward to the first byte that is not in `run`. `carry` is 1 while one moves on into the
    /// next mask. No two marks may end at the same byte.
    #[inline(always)]
    pub fn past(self, run: Self, carry: &mut u32) -> Self {
        let (mut sum, mut has_carry) = (self.blocks(), *carry != 0);
        for (sum, run) in sum.iter_mut().zip(run.blocks()) {
            (*sum, has_carry) = sum.carrying_add(run, has_carry);
        }
        *carry = has_carry.into();
        Self::of(sum) - run
    }

    #[inline(always)]
    fn of(blocks: [u64; 4]) -> Self {
        // SAFETY: both types have 256 bits, and all values are valid.
        Self(unsafe { transmute::<[u64; 4], [uint64x2_t; 2]>(blocks) })
    }
}
