//! Estimates percentiles of a latency from counts in buckets, two for each doubling.

use super::rows::{Row, Slot, Tally};

/// Returns the number of a value's bucket, from 1 on. The values 0 to 3 have one each.
const fn bucket_of(value: u64) -> u32 {
    if value < 4 {
        return value as u32 + 1;
    }
    let doublings = value.ilog2();
    2 * doublings + 1 + ((value >> (doublings - 1)) & 1) as u32
}

/// Returns the lowest value of a bucket.
fn start_of(bucket: u32) -> f64 {
    match bucket.saturating_sub(1) {
        small @ 0..4 => small.into(),
        number => f64::from(2 + number % 2) * f64::from(number / 2 - 1).exp2(),
    }
}

/// Counts a value of the metric in `slot`. A latency is not kept per shard group, so buckets take the place of groups.
pub(super) const fn counted(slot: Slot, value: u64) -> (Slot, Tally) {
    (slot.in_group(bucket_of(value)), Tally::ONE)
}

/// Returns the value that `share` of the measurements do not exceed, or `None` without any.
pub(super) fn estimate(row: &Row, slot: Slot, share: f64) -> Option<f64> {
    let buckets = || row.tallies().iter().filter(|(it, _)| it.base() == slot && *it != slot);
    let (all, mut rank) = (row.get(slot), share * buckets().map(|(_, tally)| tally.count as f64).sum::<f64>());
    for (bucket, tally) in buckets() {
        let count = tally.count as f64;
        if rank <= count {
            let (first, last) = (start_of(bucket.group()), start_of(bucket.group().saturating_add(1)) - 1.0);
            let (first, last) = (first.max(all.min as f64), last.min(all.max as f64));
            return Some((last - first).mul_add(rank / count, first));
        }
        rank -= count;
    }
    None
}

#[cfg(test)]
mod tests {
    use bascule_ingress::ports::metrics::Metric;

    use super::*;

    #[test]
    fn every_value_lies_in_its_bucket() {
        for value in (0..5_000).chain([1 << 40, (3 << 40) - 1]) {
            let bucket = bucket_of(value);
            assert!((start_of(bucket)..start_of(bucket + 1)).contains(&(value as f64)), "{value}");
        }
    }

    #[test]
    fn percentiles_are_near_the_true_ones() {
        let slot = Slot::of(Metric::IngestionToInvocationSuccessLatency);
        let outliers = [vec![2; 98], vec![9_000; 2]].concat();
        for (values, expected) in [
            (vec![], None),
            (vec![7], Some([7.0, 7.0])),
            ((1..=1_000).collect(), Some([500.0, 990.0])),
            (outliers, Some([2.0, 8_596.0])),
        ] {
            let mut row = Row::default();
            values.iter().for_each(|value| row.add(&[(slot, Tally::measured(*value)), counted(slot, *value)]));
            let found = [0.5, 0.99].map(|share| estimate(&row, slot, share).map(f64::round));
            assert_eq!(found, [0, 1].map(|at| expected.map(|it: [f64; 2]| it[at])));
        }
    }
}
