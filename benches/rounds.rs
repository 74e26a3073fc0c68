//! Summarizes a measurement across rounds.

use crate::stretch::Measurement;

/// Returns the median, minimum and maximum of a statistic across rounds.
pub fn over(rounds: &[Measurement], figure: impl Fn(&Measurement) -> f64) -> (f64, f64, f64) {
    let mut all: Vec<f64> = rounds.iter().map(figure).collect();
    all.sort_by(f64::total_cmp);
    (all[all.len() / 2], all[0], all[all.len() - 1])
}

/// Formats a summary as `median (min–max)`.
pub fn shown((median, least, most): (f64, f64, f64)) -> String {
    format!("{median:.0} ({least:.0}–{most:.0})")
}
