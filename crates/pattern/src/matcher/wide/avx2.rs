//! A bit mask of four blocks in one AVX2 register.
#![allow(unsafe_code)]

use std::arch::x86_64::{
    __m256i, _mm256_add_epi64, _mm256_and_si256, _mm256_andnot_si256, _mm256_blend_epi32, _mm256_castsi256_pd,
    _mm256_cmpeq_epi64, _mm256_loadu2_m128i, _mm256_movemask_pd, _mm256_or_si256, _mm256_permute4x64_epi64,
    _mm256_sllv_epi64, _mm256_srlv_epi64, _mm256_testz_si256, _mm256_unpackhi_epi8, _mm256_unpacklo_epi8,
    _mm256_xor_si256,
};
use std::mem::transmute;
use std::ops::{BitAnd, BitOr, BitXor, Sub};

use crate::matcher::avx2::Avx2;
use crate::matcher::wide::WIDE_BYTES;

/// One bit for each of 256 bytes. Creating one takes an [`Avx2`], so each is proof that the CPU has AVX2.
#[derive(Clone, Copy)]
pub struct Wide(__m256i);

macro_rules! operators {
    ($($name:ident $method:ident |$left:ident, $right:ident| $result:expr;)*) => {$(
        impl $name for Wide {
            type Output = Self;

            #[inline(always)]
            fn $method(self, other: Self) -> Self {
                let ($left, $right) = (self.0, other.0);
                // SAFETY: `self` exists, so the CPU has AVX2.
                Self(unsafe { $result })
            }
        }
    )*};
}

operators! {
    BitAnd bitand |left, right| _mm256_and_si256(left, right);
    BitOr bitor |left, right| _mm256_or_si256(left, right);
    BitXor bitxor |left, right| _mm256_xor_si256(left, right);
    // The difference of sets.
    Sub sub |left, right| _mm256_andnot_si256(right, left);
}

impl Wide {
    /// Joins the masks of four blocks.
    #[inline(always)]
    pub fn new(_: Avx2, blocks: [u64; 4]) -> Self {
        // SAFETY: both types have 256 bits, and all values are valid.
        Self(unsafe { transmute::<[u64; 4], __m256i>(blocks) })
    }

    /// Transposes a text: mask `i` holds bit `i` of every byte.
    #[inline(always)]
    pub fn bits_of(kernel: Avx2, text: &[u8; WIDE_BYTES]) -> [Self; 8] {
        let (parts, _) = text.as_chunks::<16>();
        // SAFETY: `kernel` exists, so the CPU has AVX2. Each part has 16 bytes, and the load asks for no alignment.
        let mut rows = unsafe {
            let mut rows = [Self::new(kernel, [0; 4]).0; 8];
            for (at, row) in rows.iter_mut().enumerate() {
                *row = _mm256_loadu2_m128i(parts[at + 8].as_ptr().cast(), parts[at].as_ptr().cast());
            }
            // After four rounds of interleaving, row `i` has every eighth byte, starting at `i`.
            for _ in 0..4 {
                let before = rows;
                for at in 0..4 {
                    rows[2 * at] = _mm256_unpacklo_epi8(before[at], before[at + 4]);
                    rows[2 * at + 1] = _mm256_unpackhi_epi8(before[at], before[at + 4]);
                }
            }
            rows.map(Self)
        };
        // This exchanges bit `j` of row `i` with bit `i` of row `j`, in each byte.
        for (distance, low_bits, firsts) in [(1, 0x55, [0, 2, 4, 6]), (2, 0x33, [0, 1, 4, 5]), (4, 0x0f, [0, 1, 2, 3])]
        {
            let low_bits = Self::new(kernel, [u64::from_ne_bytes([low_bits; 8]); 4]);
            for first in firsts {
                let change = (rows[first].down(distance) ^ rows[first + distance]) & low_bits;
                rows[first + distance] = rows[first + distance] ^ change;
                rows[first] = rows[first] ^ change.up(distance);
            }
        }
        rows
    }

    /// The mask of each block.
    #[inline(always)]
    pub fn blocks(self) -> [u64; 4] {
        // SAFETY: both types have 256 bits, and all values are valid.
        unsafe { transmute::<__m256i, [u64; 4]>(self.0) }
    }

    #[inline(always)]
    pub fn is_none(self) -> bool {
        // SAFETY: `self` exists, so the CPU has AVX2.
        unsafe { _mm256_testz_si256(self.0, self.0) == 1 }
    }

    /// Whether the last byte is marked.
    #[inline(always)]
    pub fn has_last(self) -> bool {
        self.tops() >> 3 != 0
    }

    /// Returns the bytes that follow a marked byte. `last` is the previous mask, and becomes this one.
    #[inline(always)]
    pub fn shifted(self, last: &mut Self) -> Self {
        let last = std::mem::replace(last, self);
        // SAFETY: `self` exists, so the CPU has AVX2.
        let before = unsafe { _mm256_permute4x64_epi64::<0b10_01_00_11>(_mm256_blend_epi32::<0xc0>(self.0, last.0)) };
        self.up(1) | Self(before).down(63)
    }

    /// Moves each marked byte forward to the first byte that is not in `run`. `carry` is 1 while one moves on into the
    /// next mask. No two marks may end at the same byte.
    #[inline(always)]
    pub fn past(self, run: Self, carry: &mut u32) -> Self {
        // This is one addition of 256 bits. A block passes a carry on if its sum has overflowed, or is all ones.
        let sum = self.add(run);
        // SAFETY: `self` exists, so the CPU has AVX2.
        let full = Self(unsafe { _mm256_cmpeq_epi64(sum.0, self.each([!0; 4]).0) }).tops();
        let carries = (((run - sum).tops() << 1 | *carry) + full) ^ full;
        *carry = carries >> 4;
        // SAFETY: as above.
        let spread = unsafe { _mm256_srlv_epi64(self.each([carries.into(); 4]).0, self.each([0, 1, 2, 3]).0) };
        sum.add(Self(spread) & self.each([1; 4])) - run
    }

    #[inline(always)]
    fn each(self, blocks: [u64; 4]) -> Self {
        // SAFETY: both types have 256 bits, and all values are valid.
        Self(unsafe { transmute::<[u64; 4], __m256i>(blocks) })
    }

    /// The top bit of each block.
    #[inline(always)]
    fn tops(self) -> u32 {
        // SAFETY: `self` exists, so the CPU has AVX2.
        unsafe { _mm256_movemask_pd(_mm256_castsi256_pd(self.0)) as u32 }
    }

    /// Adds within each block, as the next two shift within each.
    #[inline(always)]
    fn add(self, other: Self) -> Self {
        // SAFETY: `self` exists, so the CPU has AVX2.
        Self(unsafe { _mm256_add_epi64(self.0, other.0) })
    }

    #[inline(always)]
    fn up(self, bits: usize) -> Self {
        // SAFETY: `self` exists, so the CPU has AVX2.
        Self(unsafe { _mm256_sllv_epi64(self.0, self.each([bits as u64; 4]).0) })
    }

    #[inline(always)]
    fn down(self, bits: usize) -> Self {
        // SAFETY: `self` exists, so the CPU has AVX2.
        Self(unsafe { _mm256_srlv_epi64(self.0, self.each([bits as u64; 4]).0) })
    }
}
