//! A segment tree that finds the numeric ranges containing a value. Its leaves are the range bounds and the gaps
//! between them.

use crate::ast::Range;

/// The bounds that a search compares at once.
const FANOUT: usize = 16;

/// The layout of the segment tree. The caller stores its values by node number.
#[derive(Debug, Clone, Default)]
pub struct RangeTree {
    /// The range bounds, in ascending order.
    points: Vec<f64>,
    /// Every 16th bound, every 256th and so on, the sparsest first. A binary search would miss the cache at each step.
    samples: Vec<Vec<f64>>,
}

impl RangeTree {
    /// Builds the tree from the bounds of `ranges`.
    pub fn from_ranges<'r>(ranges: impl Iterator<Item = &'r Range>) -> Self {
        let bounds = ranges.flat_map(|range| [range.bottom, range.top]).flatten().map(|(value, _)| value + 0.0);
        let mut points: Vec<f64> = bounds.collect();
        points.sort_unstable_by(f64::total_cmp);
        points.dedup();
        points.shrink_to_fit();
        let sample = |denser: &Vec<f64>| {
            (denser.len() > FANOUT).then(|| denser.iter().copied().skip(FANOUT - 1).step_by(FANOUT).collect())
        };
        let mut samples: Vec<Vec<f64>> = std::iter::successors(sample(&points), sample).collect();
        samples.reverse();
        Self { points, samples }
    }

    /// How many leaves the tree has.
    fn width(&self) -> usize {
        (2 * self.points.len() + 1).next_power_of_two()
    }

    /// Returns the number of nodes. Numbering starts at one.
    pub fn nodes(&self) -> usize {
        2 * self.width()
    }

    /// Returns the leaf for a value: odd for a bound, even for a gap between bounds.
    #[inline]
    fn leaf(&self, value: f64) -> usize {
        let below = |sampled: usize, level: &Vec<f64>| {
            let first = sampled * FANOUT;
            let count = |points: &[f64]| points.iter().filter(|point| **point < value).count();
            // With a fixed length, the compiler compares without branches.
            first + level[first..].first_chunk::<FANOUT>().map_or_else(|| count(&level[first..]), |full| count(full))
        };
        let at = below(self.samples.iter().fold(0, below), &self.points);
        2 * at + usize::from(self.points.get(at) == Some(&value))
    }

    /// First and last leaf of a range.
    fn ends(&self, range: &Range) -> (usize, usize) {
        let first = range.bottom.map_or(0, |(value, included)| self.leaf(value) + usize::from(!included));
        let last = match range.top {
            None => Some(2 * self.points.len()),
            Some((value, included)) => self.leaf(value).checked_sub(usize::from(!included)),
        };
        // A range that ends before the first leaf is empty.
        last.map_or((1, 0), |last| (first, last))
    }

    /// Returns roughly the fraction of the leaves that a range covers.
    pub fn share(&self, range: &Range) -> f64 {
        let (first, last) = self.ends(range);
        last.saturating_sub(first) as f64 / (2 * self.points.len() + 8) as f64
    }

    /// The nodes that together cover a range.
    pub fn cover(&self, range: &Range, mut node: impl FnMut(usize)) {
        let (first, last) = self.ends(range);
        if first > last {
            return;
        }
        let (mut low, mut high) = (first + self.width(), last + self.width() + 1);
        while low < high {
            if low & 1 == 1 {
                node(low);
                low += 1;
            }
            if high & 1 == 1 {
                high -= 1;
                node(high);
            }
            low /= 2;
            high /= 2;
        }
    }

    /// Returns the leaf node that contains `value`. The parent of node `n` is `n / 2`.
    #[inline]
    pub fn node(&self, value: f64) -> usize {
        self.leaf(value) + self.width()
    }

    /// Returns the heap memory used.
    pub fn heap_bytes(&self) -> usize {
        (self.points.capacity() + self.samples.iter().map(Vec::capacity).sum::<usize>()) * size_of::<f64>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_lead_to_the_right_leaf() {
        for count in [0, 1, 15, 16, 17, 32, 255, 256, 257, 271, 272, 273, 4_400] {
            let ranges: Vec<Range> =
                (0..count).map(|at| Range { bottom: Some((f64::from(2 * at + 1), true)), top: None }).collect();
            let line = RangeTree::from_ranges(ranges.iter());
            (0..=2 * count).for_each(|value| assert_eq!(line.leaf(f64::from(value)), value as usize, "{count}"));
        }
    }

    #[test]
    fn a_value_finds_exactly_its_ranges() {
        let values = [-5.0, -1.0, 0.0, 0.5, 1.0, 2.0, 2.5, 3.0, 9.0];
        let mut ranges = vec![Range { bottom: None, top: None }];
        for (at, low) in values.iter().enumerate() {
            for included in [false, true] {
                ranges.push(Range { bottom: Some((*low, included)), top: None });
                ranges.push(Range { bottom: None, top: Some((*low, included)) });
                for high in &values[at..] {
                    ranges.push(Range { bottom: Some((*low, included)), top: Some((*high, true)) });
                    ranges.push(Range { bottom: Some((*low, included)), top: Some((*high, false)) });
                }
            }
        }
        let within = |range: &Range, value: f64| {
            range.bottom.is_none_or(|(bound, included)| value > bound || (included && value == bound))
                && range.top.is_none_or(|(bound, included)| value < bound || (included && value == bound))
        };
        let line = RangeTree::from_ranges(ranges.iter());
        for value in [-9.0, -5.0, -2.0, -0.0, 0.25, 0.5, 0.75, 1.5, 2.0, 2.25, 3.0, 8.0, 9.0, 10.0] {
            let up = |node: &usize| (*node > 1).then_some(node / 2);
            let stabbed: Vec<usize> = std::iter::successors(Some(line.node(value)), up).collect();
            for range in &ranges {
                let mut found = 0;
                line.cover(range, |node| found += usize::from(stabbed.contains(&node)));
                assert_eq!(found, usize::from(within(range, value)), "{value} {range:?}");
            }
        }
    }
}
