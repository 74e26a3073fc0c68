//! Checks the nesting of brackets by removing all innermost pairs at once, so the work grows with the depth of a text
//! and not with the number of its brackets.
//!
//! Only the AVX-512 reader uses it, because `pext` is fast on every processor that can run that one.

use crate::matcher::avx512::Avx512;
use crate::matcher::containers::BracketMasks;

/// Up to 63 brackets that have not been paired yet, one bit each, starting from the lowest.
#[derive(Default)]
pub struct Nesting {
    count: u32,
    open: u64,
    curly: u64,
    /// The gaps with a place that is valid only in an object. Bit `n` is the gap before bracket `n`.
    in_object: u64,
    in_array: u64,
    /// Not zero if a removed pair was invalid.
    faults: u64,
}

impl Nesting {
    /// Appends brackets. Returns false if too many are unpaired.
    #[inline(always)]
    pub fn add(&mut self, kernel: Avx512, masks: BracketMasks) -> bool {
        let more = masks.all.count_ones();
        if self.count + more >= u64::BITS {
            self.remove_pairs(kernel);
            if self.count + more >= u64::BITS {
                return false;
            }
        }
        let gaps = |places: u64, on_brackets: u64| {
            // The addition carries each place to the next bracket, or out of the word.
            let (sum, over) = (!masks.all).overflowing_add(places);
            kernel.pick(sum | on_brackets, masks.all) | u64::from(over) << more
        };
        self.in_object |= gaps(masks.in_object, 0) << self.count;
        self.in_array |= gaps(masks.in_array & !masks.all, masks.in_array) << self.count;
        self.open |= kernel.pick(masks.open, masks.all) << self.count;
        self.curly |= kernel.pick(masks.curly, masks.all) << self.count;
        self.count += more;
        true
    }

    /// Whether all brackets form pairs, and every marked place is in the right kind of pair.
    #[inline(always)]
    pub fn is_one_value(&mut self, kernel: Avx512) -> bool {
        self.remove_pairs(kernel);
        self.count == 0 && self.faults | self.in_object | self.in_array == 0
    }

    #[inline(always)]
    fn remove_pairs(&mut self, kernel: Avx512) {
        loop {
            let closing = self.open << 1 & !self.open & ((1 << self.count) - 1);
            if closing == 0 {
                return;
            }
            let commas = self.curly & self.in_array | !self.curly & self.in_object;
            self.faults |= closing & (self.curly ^ self.curly << 1 | commas);
            let pairs = closing | closing >> 1;
            // The gap before a pair joins the gap after it: the addition carries it to the next bracket that stays.
            let join = |gaps: u64| kernel.pick(pairs.wrapping_add(gaps & closing >> 1) | gaps, !pairs);
            (self.in_object, self.in_array) = (join(self.in_object), join(self.in_array));
            (self.open, self.curly) = (kernel.pick(self.open, !pairs), kernel.pick(self.curly, !pairs));
            self.count -= pairs.count_ones();
        }
    }
}
