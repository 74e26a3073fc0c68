//! Classifies 64-byte blocks of text into bitmasks, using the widest instructions available.

#[cfg(target_arch = "x86_64")]
use crate::matcher::avx2::Avx2;
#[cfg(target_arch = "x86_64")]
use crate::matcher::avx512::Avx512;
use crate::matcher::bytes::ByteClasses;

/// Bytes that are read at once.
pub const BLOCK_BYTES: usize = 64;

/// Sixty-four bytes.
pub type Block = [u8; BLOCK_BYTES];

/// CPU-specific operations on blocks. Every kernel must give the same results as [`Portable`].
pub trait Kernel: Copy {
    /// Transposes the block: mask `i` holds bit `i` of every byte.
    fn bits(self, block: &Block) -> [u64; 8];
    /// Prefix XOR: each result bit is the parity of the input bits up to that position.
    fn parity(self, bits: u64) -> u64;
    /// Extracts the bits selected by the mask `from` and packs them together.
    fn pick(self, bits: u64, from: u64) -> u64;
    /// Runs a step with this kernel's instruction set.
    fn step<S: BlockStep>(self, bytes: &mut ByteClasses, at: usize);
}

/// An operation on four blocks at once.
pub trait BlockStep {
    /// Processes four blocks starting at `at`, which is a multiple of four.
    fn run(bytes: &mut ByteClasses, at: usize);
}

/// The kernel selected for this CPU.
#[derive(Debug, Clone, Copy)]
pub enum SelectedKernel {
    #[cfg(target_arch = "x86_64")]
    Avx2(Avx2),
    #[cfg(target_arch = "x86_64")]
    Avx512(Avx512),
    Portable(Portable),
}

impl Default for SelectedKernel {
    /// Selects the fastest kernel. In tests, `BASCULE_KERNEL=portable` forces the portable one.
    fn default() -> Self {
        #[cfg(test)]
        if std::env::var("BASCULE_KERNEL").is_ok_and(|name| name == "portable") {
            return Self::Portable(Portable);
        }
        #[cfg(target_arch = "x86_64")]
        if let Some(kernel) = Avx2::detect() {
            return Avx512::detect().map_or(Self::Avx2(kernel), Self::Avx512);
        }
        Self::Portable(Portable)
    }
}

/// A kernel that uses only 64-bit integer arithmetic. Other kernels are tested against it.
#[derive(Debug, Clone, Copy)]
pub struct Portable;

impl Kernel for Portable {
    #[inline]
    fn bits(self, block: &Block) -> [u64; 8] {
        let (words, _) = block.as_chunks::<8>();
        let mut bits = [0; 8];
        for (at, word) in words.iter().enumerate() {
            for (bits, byte) in bits.iter_mut().zip(transpose(u64::from_le_bytes(*word)).to_le_bytes()) {
                *bits |= u64::from(byte) << (8 * at);
            }
        }
        bits
    }

    #[inline]
    fn parity(self, bits: u64) -> u64 {
        [1, 2, 4, 8, 16, 32].iter().fold(bits, |bits, shift| bits ^ (bits << shift))
    }

    #[inline]
    fn pick(self, bits: u64, mut from: u64) -> u64 {
        let (mut picked, mut next) = (0, 0);
        while from != 0 {
            picked |= (bits >> from.trailing_zeros() & 1) << next;
            next += 1;
            from &= from - 1;
        }
        picked
    }

    #[inline]
    fn step<S: BlockStep>(self, bytes: &mut ByteClasses, at: usize) {
        S::run(bytes, at);
    }
}

/// Transposes an 8×8 bit matrix.
#[inline]
fn transpose(mut square: u64) -> u64 {
    for (shift, mask) in [(7, 0x00AA_00AA_00AA_00AA), (14, 0x0000_CCCC_0000_CCCC), (28, 0x0000_0000_F0F0_F0F0)] {
        let change = (square ^ (square >> shift)) & mask;
        square ^= change ^ (change << shift);
    }
    square
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(block: &Block) {
        let of = |bit: usize| (0..64).fold(0, |bits, at| bits | u64::from(block[at] >> bit & 1) << at);
        let expected: [u64; 8] = std::array::from_fn(of);
        assert_eq!(Portable.bits(block), expected, "portable, {block:?}");
        #[cfg(target_arch = "x86_64")]
        if let Some(kernel) = Avx2::detect() {
            assert_eq!(kernel.bits(block), expected, "avx2, {block:?}");
        }
    }

    fn check_pick(bits: u64, from: u64) {
        let places: Vec<u32> = (0..64).filter(|at| from >> at & 1 == 1).collect();
        let expected = places.iter().zip(0..).fold(0, |all, (at, next)| all | (bits >> at & 1) << next);
        assert_eq!(Portable.pick(bits, from), expected, "portable, {bits:x} {from:x}");
        #[cfg(target_arch = "x86_64")]
        if let Some(kernel) = Avx2::detect() {
            assert_eq!(kernel.pick(bits, from), expected, "avx2, {bits:x} {from:x}");
        }
    }

    fn check_parity(bits: u64) {
        let expected = (0..64).fold(0, |all, at| all | u64::from((bits << (63 - at)).count_ones() % 2) << at);
        assert_eq!(Portable.parity(bits), expected, "portable, {bits:x}");
        #[cfg(target_arch = "x86_64")]
        if let Some(kernel) = Avx2::detect() {
            assert_eq!(kernel.parity(bits), expected, "avx2, {bits:x}");
        }
    }

    #[test]
    fn kernels_agree_on_every_byte_at_every_position() {
        for byte in 0..=255_u8 {
            for place in 0..64 {
                for fill in [0, b'x', b'"', 0xFF] {
                    let mut block = [fill; 64];
                    block[place] = byte;
                    check(&block);
                }
            }
        }
    }

    proptest! {
        #[test]
        fn any_bytes(bytes in proptest::collection::vec(any::<u8>(), 64), bits: u64, from: u64) {
            let block: &Block = bytes.first_chunk().unwrap();
            check(block);
            check_parity(bits);
            check_pick(bits, from);
        }
    }
}
