//! Sorts and deduplicates rule numbers.

/// Words of 64 numbers each.
const WORDS: usize = 64;

/// A scratch bitmap for sorting. All zeros between uses.
#[derive(Debug, Clone)]
pub struct BitmapSorter([u64; WORDS]);

impl Default for BitmapSorter {
    fn default() -> Self {
        Self([0; WORDS])
    }
}

impl BitmapSorter {
    /// Sorts and deduplicates `numbers`. Uses the bitmap if all are small, as rule numbers usually are.
    pub fn sort_dedup(&mut self, numbers: &mut Vec<u32>) {
        if numbers.len() < 2 {
            return;
        }
        if numbers.iter().fold(0, |all, number| all | number) as usize >= 64 * WORDS {
            numbers.sort_unstable();
            numbers.dedup();
            return;
        }
        let mut used = 0_u64;
        for number in &*numbers {
            self.0[*number as usize / 64] |= 1 << (number % 64);
            used |= 1 << (number / 64);
        }
        let mut count = 0;
        while used != 0 {
            let word = used.trailing_zeros();
            let mut bits = std::mem::take(&mut self.0[word as usize]);
            while bits != 0 {
                numbers[count] = word * 64 + bits.trailing_zeros();
                count += 1;
                bits &= bits - 1;
            }
            used &= used - 1;
        }
        numbers.truncate(count);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn as_sorting_does(lists in prop::collection::vec(prop::collection::vec(0..4_100_u32, 0..70), 4)) {
            let mut order = BitmapSorter::default();
            for mut list in lists {
                let mut sorted = list.clone();
                sorted.sort_unstable();
                sorted.dedup();
                order.sort_dedup(&mut list);
                prop_assert_eq!(list, sorted);
            }
        }
    }
}
