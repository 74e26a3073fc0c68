//! The AVX2 kernel, which processes 32 bytes per instruction.
#![allow(unsafe_code)]

use std::arch::x86_64::{
    __m256i, _mm_clmulepi64_si128, _mm_cvtsi128_si64, _mm_set_epi64x, _mm_set1_epi8, _mm256_add_epi8, _mm256_and_si256,
    _mm256_cmpeq_epi8, _mm256_loadu_si256, _mm256_movemask_epi8, _mm256_set1_epi8, _mm256_set1_epi64x,
    _mm256_shuffle_epi8, _mm256_srli_epi16,
};

use crate::matcher::block::{Block, BlockStep, Kernel};
use crate::matcher::bytes::ByteClasses;
use crate::matcher::grammar::{self, TextSummary};
use crate::matcher::marks::Outline;
use crate::matcher::one_pass;
use crate::matcher::paths::PathId;
use crate::matcher::scan::Scan;
use crate::matcher::text::MalformedJson;

/// Proof that the CPU supports the required instructions. Only `detect` can create it.
#[derive(Debug, Clone, Copy)]
pub struct Avx2(());

impl Avx2 {
    /// Returns the kernel if the CPU supports it. The standard library caches the detection.
    pub fn detect() -> Option<Self> {
        let has = is_x86_feature_detected!("avx2")
            && is_x86_feature_detected!("pclmulqdq")
            && is_x86_feature_detected!("bmi1")
            && is_x86_feature_detected!("bmi2")
            && is_x86_feature_detected!("lzcnt")
            && is_x86_feature_detected!("popcnt");
        has.then_some(Self(()))
    }

    /// AVX2 version of [`grammar::read`].
    pub fn read(
        self,
        text: &[u8],
        around: usize,
        bytes: &mut ByteClasses,
        outlines: &mut [Outline],
    ) -> Result<TextSummary, MalformedJson> {
        // SAFETY: `self` exists, so `detect` has seen every feature that `read` is compiled for.
        unsafe { read(self, text, around, bytes, outlines) }
    }

    /// Calls [`one_pass::read`].
    pub fn read_common(self, text: &[u8], begins: u64, outlines: &mut [Outline]) -> Option<TextSummary> {
        // SAFETY: `self` exists, so `detect` has seen every feature that `one_pass::read` is compiled for.
        unsafe { one_pass::read(self, text, begins, outlines) }
    }

    /// Returns the bytes that are in the bit set modulo 64, and those that are not ASCII.
    #[inline(always)]
    pub fn in_set(self, block: &Block, set: u64) -> u64 {
        // SAFETY: `self` exists, so `detect` has seen AVX2.
        unsafe { in_set(block, set) }
    }

    /// AVX2 version of [`Scan::object`].
    pub fn object(self, scan: Scan<'_, '_>, node: PathId) -> Result<(), MalformedJson> {
        // SAFETY: `self` exists, so `detect` has seen every feature that `object` is compiled for.
        unsafe { object(scan, node) }
    }
}

#[target_feature(enable = "avx2,pclmulqdq,bmi1,bmi2,lzcnt,popcnt")]
fn object(scan: Scan<'_, '_>, node: PathId) -> Result<(), MalformedJson> {
    scan.object(node)
}

#[target_feature(enable = "avx2,pclmulqdq,bmi1,bmi2,lzcnt,popcnt")]
fn read(
    kernel: Avx2,
    text: &[u8],
    around: usize,
    bytes: &mut ByteClasses,
    outlines: &mut [Outline],
) -> Result<TextSummary, MalformedJson> {
    grammar::read(kernel, text, around, bytes, outlines)
}

impl Kernel for Avx2 {
    #[inline(always)]
    fn bits(self, block: &Block) -> [u64; 8] {
        // SAFETY: `self` exists, so `detect` has seen AVX2.
        unsafe { bits(block) }
    }

    #[inline(always)]
    fn parity(self, bits: u64) -> u64 {
        // SAFETY: `self` exists, so `detect` has seen PCLMULQDQ.
        unsafe { parity(bits) }
    }

    #[inline(always)]
    fn step<S: BlockStep>(self, bytes: &mut ByteClasses, at: usize) {
        // SAFETY: `self` exists, so `detect` has seen AVX2.
        unsafe { step::<S>(bytes, at) }
    }
}

#[inline]
#[target_feature(enable = "avx2")]
fn load(block: &Block) -> [__m256i; 2] {
    let from = block.as_ptr().cast::<__m256i>();
    // SAFETY: a block has 64 bytes, so 32 can be read from its beginning and 32 from its middle; the load asks for no alignment.
    unsafe { [_mm256_loadu_si256(from), _mm256_loadu_si256(from.add(1))] }
}

/// The top bit of each byte.
#[inline]
#[target_feature(enable = "avx2")]
fn tops(halves: [__m256i; 2]) -> u64 {
    let [low, high] = halves.map(|half| _mm256_movemask_epi8(half) as u32);
    u64::from(high) << 32 | u64::from(low)
}

#[inline]
#[target_feature(enable = "avx2")]
fn bits(block: &Block) -> [u64; 8] {
    let mut halves = load(block);
    let mut bits = [0; 8];
    for bits in bits.iter_mut().rev() {
        *bits = tops(halves);
        // Shift the next bit of each byte into the top position.
        halves = halves.map(|half| _mm256_add_epi8(half, half));
    }
    bits
}

#[inline]
#[target_feature(enable = "avx2")]
fn in_set(block: &Block, set: u64) -> u64 {
    tops(load(block).map(|half| {
        let index = _mm256_and_si256(_mm256_srli_epi16::<3>(half), _mm256_set1_epi8(7));
        let byte = _mm256_shuffle_epi8(_mm256_set1_epi64x(set as i64), index);
        let bit = _mm256_shuffle_epi8(_mm256_set1_epi64x(0x8040_2010_0804_0201_u64 as i64), half);
        _mm256_cmpeq_epi8(_mm256_and_si256(byte, bit), bit)
    }))
}

/// Not inlined: inside a loop, the compiler vectorizes this differently and produces slower code.
#[inline(never)]
#[target_feature(enable = "avx2")]
fn step<S: BlockStep>(bytes: &mut ByteClasses, at: usize) {
    S::run(bytes, at);
}

#[inline]
#[target_feature(enable = "pclmulqdq")]
fn parity(bits: u64) -> u64 {
    // Carry-less multiplication by all ones computes the prefix XOR.
    let product = _mm_clmulepi64_si128::<0>(_mm_set_epi64x(0, bits as i64), _mm_set1_epi8(-1));
    _mm_cvtsi128_si64(product) as u64
}
