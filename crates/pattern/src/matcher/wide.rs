//! Chooses the bit mask of four blocks for this processor, and the kernel that it needs.
//!
//! In: the target's architecture.
//! Out: `Wide` and `WideKernel`, with the same operations on each architecture.
//! Never: a mask on a processor that lacks the instructions for it.

#[cfg(target_arch = "x86_64")]
mod avx2;
#[cfg(target_arch = "aarch64")]
mod neon;

use crate::matcher::block::BLOCK_BYTES;

#[cfg(target_arch = "x86_64")]
pub use {crate::matcher::avx2::Avx2 as WideKernel, avx2::Wide};
#[cfg(target_arch = "aarch64")]
pub use {crate::matcher::neon::Neon as WideKernel, neon::Wide};

/// The bytes that one mask covers.
pub const WIDE_BYTES: usize = 4 * BLOCK_BYTES;
