//! Checks the nesting of brackets with a stack of bits, one bracket at a time and without a branch on its kind.
//!
//! `nesting` does less work for many brackets, but depends on `pext`, which is very slow on AMD processors
//! before Zen 3.

use crate::matcher::block::Kernel;

/// The brackets among 64 bytes, and what lies between them.
#[derive(Clone, Copy)]
pub struct BracketMasks {
    pub all: u64,
    /// Which brackets open. Like `curly`, it is only read at the positions in `all`.
    pub open: u64,
    pub curly: u64,
    /// Places that are valid only in an object. None is a bracket.
    pub in_object: u64,
    /// The same for arrays. A bracket counts for the gap before it.
    pub in_array: u64,
}

/// The stack with no open container.
const EMPTY: u64 = 1;

/// The open objects and arrays, up to 62 deep.
pub struct Containers {
    /// One bit for each, set for objects, below a leading 1. The lowest bit is the innermost.
    stack: u64,
    /// Not zero if something was in the wrong kind of container.
    faults: u64,
    /// The position after the bracket that closed the outermost container.
    end: Option<usize>,
}

impl Containers {
    pub const fn new() -> Self {
        Self { stack: EMPTY, faults: 0, end: None }
    }

    /// Follows the brackets of the block at position `base`. Returns false if they are nested too deeply, or one closes
    /// nothing.
    #[inline(always)]
    pub fn add(&mut self, kernel: impl Kernel, base: usize, masks: BracketMasks) -> bool {
        let (first, mut left, mut changes) = (self.stack, masks.all, 0);
        let mut stack = first;
        while left != 0 {
            let at = left.trailing_zeros();
            let pushed = stack << 1 | masks.curly >> at & 1;
            let next = std::hint::select_unpredictable(masks.open >> at & 1 == 1, pushed, stack >> 1);
            changes |= ((next ^ stack) & 1) << at;
            (stack, left) = (next, left & (left - 1));
            // One comparison finds the end, a bracket too many and a full stack.
            if stack.cast_signed() <= EMPTY.cast_signed() {
                if stack != EMPTY {
                    return false;
                }
                self.end.get_or_insert(base + at as usize + 1);
            }
        }
        // A bracket counts for the container before it.
        let object = kernel.parity(changes << 1) ^ (first & 1).wrapping_neg();
        let closes_other = masks.all & !masks.open & (object ^ masks.curly);
        self.faults |= closes_other | masks.in_object & !object | masks.in_array & object;
        self.stack = stack;
        true
    }

    /// The position after the first outermost container, if it is closed and nothing was in the wrong container.
    #[inline(always)]
    pub fn end(&self) -> Option<usize> {
        self.end.filter(|_| self.faults == 0)
    }
}
