//! Summarizes one figure across rounds.

/// The median, minimum and maximum.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spread {
    /// The median.
    pub median: f64,
    /// The minimum.
    pub least: f64,
    /// The maximum.
    pub most: f64,
}

impl Spread {
    /// Summarizes the finite values. Returns `None` if there are none.
    pub fn of(figures: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut all: Vec<f64> = figures.into_iter().filter(|figure| figure.is_finite()).collect();
        all.sort_by(f64::total_cmp);
        Some(Self { median: *all.get(all.len() / 2)?, least: *all.first()?, most: *all.last()? })
    }
}

/// Formats the median and the range as whole numbers.
pub fn whole(spread: Option<Spread>) -> String {
    spread.map_or_else(String::new, |Spread { median, least, most }| format!("{median:.0} ({least:.0}–{most:.0})"))
}

/// Formats the median and the range with two decimals.
pub fn fine(spread: Option<Spread>) -> String {
    spread.map_or_else(String::new, |Spread { median, least, most }| format!("{median:.2} ({least:.2}–{most:.2})"))
}
