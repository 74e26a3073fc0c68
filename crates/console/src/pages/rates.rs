//! Writes rates in the unit that suits them.

use crate::html::format;

/// Whether a rate rounds to nothing.
pub(super) fn is_idle(per_second: f64) -> bool {
    per_second * 60.0 < 0.05
}

pub(super) fn text(per_second: f64) -> String {
    let number = |value: f64| format::number((value * 10.0).round() / 10.0);
    match per_second {
        _ if is_idle(per_second) => "0".to_owned(),
        ..1.0 => format!("{}/min", number(per_second * 60.0)),
        ..9_999.5 => format!("{}/s", number(per_second)),
        _ => format!("{}k/s", number(per_second / 1_000.0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_rates_are_per_minute() {
        let expected = ["0", "0", "0.6/min", "30/min", "1/s", "1,234/s", "25k/s"];
        assert_eq!([0.0, 0.0001, 0.01, 0.5, 1.01, 1_234.0, 25_000.0].map(text), expected);
    }
}
