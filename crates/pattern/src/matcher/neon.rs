//! The NEON kernel, which processes 16 bytes per instruction.
#![allow(unsafe_code)]

use std::arch::aarch64::{
    uint8x16_t, uint8x16x4_t, uint64x2_t, vandq_u8, vbslq_u8, vdupq_n_u8, vdupq_n_u64, vget_lane_u64, vgetq_lane_u64,
    vld4q_u8, vqtbl1q_u8, vreinterpret_u64_u8, vreinterpretq_s8_u8, vreinterpretq_u8_u64, vreinterpretq_u16_u8,
    vreinterpretq_u64_u8, vshlq_n_u8, vshlq_u8, vshrn_n_u16, vshrq_n_u8, vsliq_n_u8, vsriq_n_u8, vuzp1q_u8, vuzp2q_u8,
};
use std::arch::is_aarch64_feature_detected;

use crate::matcher::block::{Block, BlockStep, Kernel, Portable};
use crate::matcher::bytes::ByteClasses;
use crate::matcher::grammar::TextSummary;
use crate::matcher::marks::Outline;
use crate::matcher::one_pass;

/// Proof that the CPU supports the required instructions. Only `detect` can create it.
#[derive(Debug, Clone, Copy)]
pub struct Neon(());

impl Neon {
    /// Returns the kernel if the CPU supports it.
    pub fn detect() -> Option<Self> {
        is_aarch64_feature_detected!("neon").then_some(Self(()))
    }

    /// Calls [`one_pass::read`].
    pub fn read_common(self, text: &[u8], begins: u64, outlines: &mut [Outline]) -> Option<TextSummary> {
        // SAFETY: `self` exists, so `detect` has seen the feature that `one_pass::read` is compiled for.
        unsafe { one_pass::read(self, text, begins, outlines) }
    }

    /// Returns the bytes that are in the bit set modulo 64.
    #[inline(always)]
    pub fn in_set(self, block: &Block, set: u64) -> u64 {
        // SAFETY: `self` exists, so `detect` has seen NEON.
        unsafe { in_set(block, set) }
    }

    /// Transposes two blocks: register `i` holds bit `i` of every byte.
    #[inline(always)]
    pub fn transpose(self, first: &Block, second: &Block) -> [uint64x2_t; 8] {
        // SAFETY: `self` exists, so `detect` has seen NEON.
        unsafe { transpose(first, second) }
    }
}

impl Kernel for Neon {
    #[inline(always)]
    fn bits(self, block: &Block) -> [u64; 8] {
        // SAFETY: `self` exists, so `detect` has seen NEON.
        self.transpose(block, block).map(|both| unsafe { vgetq_lane_u64::<0>(both) })
    }

    /// Not every CPU has carry-less multiplication, and here a shift and an XOR are one instruction.
    #[inline(always)]
    fn parity(self, bits: u64) -> u64 {
        Portable.parity(bits)
    }

    #[inline(always)]
    fn step<S: BlockStep>(self, bytes: &mut ByteClasses, at: usize) {
        S::run(bytes, at);
    }
}

/// Register `i` gets every fourth byte, starting at `i`.
#[inline]
#[target_feature(enable = "neon")]
fn load(block: &Block) -> [uint8x16_t; 4] {
    // SAFETY: the load reads 64 bytes, which a block has, and asks for no alignment.
    let uint8x16x4_t(first, second, third, fourth) = unsafe { vld4q_u8(block.as_ptr()) };
    [first, second, third, fourth]
}

#[inline]
#[target_feature(enable = "neon")]
fn transpose(first: &Block, second: &Block) -> [uint64x2_t; 8] {
    let (first, second) = (load(first), load(second));
    let mut rows = [vdupq_n_u8(0); 8];
    // With every eighth byte in a row, it remains to exchange bit `j` of row `i` with bit `i` of row `j`, in each byte.
    for at in 0..4 {
        let (low, high) = (vuzp1q_u8(first[at], second[at]), vuzp2q_u8(first[at], second[at]));
        (rows[at], rows[at + 4]) = (vsliq_n_u8::<4>(low, high), vsriq_n_u8::<4>(high, low));
    }
    for at in [0, 1, 4, 5] {
        (rows[at], rows[at + 2]) = exchange::<2>(0x33, rows[at], rows[at + 2]);
    }
    for at in [0, 2, 4, 6] {
        (rows[at], rows[at + 1]) = exchange::<1>(0x55, rows[at], rows[at + 1]);
    }
    rows.map(|row| vreinterpretq_u64_u8(row))
}

/// Exchanges the `low_bits` of `second` with the other bits of `first`, in each byte.
#[inline]
#[target_feature(enable = "neon")]
fn exchange<const DISTANCE: i32>(low_bits: u8, first: uint8x16_t, second: uint8x16_t) -> (uint8x16_t, uint8x16_t) {
    let low_bits = vdupq_n_u8(low_bits);
    (
        vbslq_u8(low_bits, first, vshlq_n_u8::<DISTANCE>(second)),
        vbslq_u8(low_bits, vshrq_n_u8::<DISTANCE>(first), second),
    )
}

#[inline]
#[target_feature(enable = "neon")]
fn in_set(block: &Block, set: u64) -> u64 {
    // The table has the set twice, each byte reversed, so that shifting an entry left brings the wanted bit to the top.
    let table = vreinterpretq_u8_u64(vdupq_n_u64(set.reverse_bits().swap_bytes()));
    let [first, second, third, fourth] = load(block).map(|bytes| {
        let entries = vqtbl1q_u8(table, vshrq_n_u8::<4>(vshlq_n_u8::<1>(bytes)));
        vshlq_u8(entries, vreinterpretq_s8_u8(vandq_u8(bytes, vdupq_n_u8(7))))
    });
    // Collect the top bits of four neighbours in both halves of a byte, and keep one half of each.
    let four = vsriq_n_u8::<2>(vsriq_n_u8::<1>(fourth, third), vsriq_n_u8::<1>(second, first));
    let halves = vshrn_n_u16::<4>(vreinterpretq_u16_u8(vsriq_n_u8::<4>(four, four)));
    vget_lane_u64::<0>(vreinterpret_u64_u8(halves))
}
