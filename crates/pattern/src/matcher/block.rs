//! Classifies 64-byte blocks of text into bitmasks, using the widest instructions available.

#[cfg(target_arch = "x86_64")]
use crate::matcher::avx2::Avx2;
#[cfg(target_arch = "x86_64")]
use crate::matcher::avx512::Avx512;
use crate::matcher::bytes::ByteClasses;
#[cfg(target_arch = "aarch64")]
use crate::matcher::neon::Neon;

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
    #[cfg(target_arch = "aarch64")]
    Neon(Neon),
    Portable(Portable),
}

impl SelectedKernel {
    /// The kernels that this CPU can run, the fastest first.
    pub fn supported() -> impl Iterator<Item = Self> {
        #[cfg(target_arch = "x86_64")]
        let special = [Avx512::detect().map(Self::Avx512), Avx2::detect().map(Self::Avx2)];
        #[cfg(target_arch = "aarch64")]
        let special = [Neon::detect().map(Self::Neon)];
        #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
        let special: [Option<Self>; 0] = [];
        special.into_iter().flatten().chain([Self::Portable(Portable)])
    }

    /// The name of the instruction set.
    pub fn name(self) -> &'static str {
        match self {
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(_) => "AVX2",
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(_) => "AVX-512",
            #[cfg(target_arch = "aarch64")]
            Self::Neon(_) => "NEON",
            Self::Portable(_) => "portable",
        }
    }
}

impl Default for SelectedKernel {
    /// Selects the fastest kernel. In tests, `BASCULE_KERNEL=portable` forces the portable one.
    fn default() -> Self {
        #[cfg(test)]
        if std::env::var("BASCULE_KERNEL").is_ok_and(|name| name == "portable") {
            return Self::Portable(Portable);
        }
        Self::supported().next().unwrap_or(Self::Portable(Portable))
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
        #[cfg(target_arch = "aarch64")]
        if let Some(kernel) = Neon::detect() {
            assert_eq!(kernel.bits(block), expected, "neon, {block:?}");
            for set in [expected[0], expected[1] ^ 0x0123_4567_89ab_cdef] {
                let members = (0..64).fold(0, |all, at| all | (set >> (block[at] % 64) & 1) << at);
                assert_eq!(kernel.in_set(block, set), members, "neon, {set:x}, {block:?}");
            }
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
        fn any_bytes(bytes in proptest::collection::vec(any::<u8>(), 64), bits: u64) { let block: &Block = bytes.first_chunk().unwrap();
            check(block);
            check_parity(bits);

        }
    }
}
