//! Draws values over time as SVG.

use std::fmt::Write as _;

use maud::{Html, html};

use bascule_model::time::Millis;

use crate::html::format;

const WIDTH: f64 = 480.0;
const HEIGHT: f64 = 120.0;

/// One line.
pub(crate) struct Series {
    pub(crate) label: &'static str,
    /// The class that colours it.
    pub(crate) tone: &'static str,
    /// The start of each observed period in Unix seconds, with its value.
    pub(crate) points: Vec<(u64, f64)>,
}

/// The time axis, in Unix seconds.
#[derive(Clone, Copy)]
pub(crate) struct Axis {
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) period: u64,
}

/// The smallest round number that is at least `value`, and at least 1.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.max(1.0).log10().floor());
    [1.0, 2.0, 5.0].into_iter().map(|it| it * power).find(|it| *it >= value).unwrap_or(10.0 * power)
}

fn position((time, value): (u64, f64), axis: Axis, top: f64) -> (f64, f64) {
    let elapsed = time.saturating_sub(axis.start) as f64 / (axis.end - axis.start).max(1) as f64;
    (elapsed * WIDTH, HEIGHT - value / top * HEIGHT)
}

/// A line has a gap where a period was not observed.
fn path(points: &[(u64, f64)], axis: Axis, top: f64) -> String {
    let (mut path, mut expected) = (String::new(), None);
    for (time, value) in points {
        let (x, y) = position((*time, *value), axis, top);
        // With round ends, a line without length is a dot.
        let _ = if expected == Some(*time) { write!(path, "L{x:.1} {y:.1}") } else { write!(path, "M{x:.1} {y:.1}h0") };
        expected = Some(time + axis.period);
    }
    path
}

pub(crate) fn plot(title: &str, axis: Axis, all: &[Series]) -> Html {
    let peak = |series: &Series| series.points.iter().map(|(_, value)| *value).reduce(f64::max);
    let top = round_up(all.iter().filter_map(peak).fold(0.0, f64::max));
    let clock = |seconds: u64| Millis(seconds * 1_000).rfc3339_seconds().get(11..16).unwrap_or_default().to_owned();
    html! {
        figure.plot {
            figcaption { (title) }
            svg viewBox="-56 -10 544 154" role="img" aria-label={ "Plot of: " (title) } {
                @for share in [0.0, 0.5, 1.0] {
                    @let y = HEIGHT - share * HEIGHT;
                    line x1="0" x2=(WIDTH) y1=(y) y2=(y) {}
                    text x="-8" y=(y + 4.0) text-anchor="end" { (format::number(top * share)) }
                }
                text x="0" y="140" { (clock(axis.start)) }
                text x=(WIDTH) y="140" text-anchor="end" { (clock(axis.end)) }
                @for series in all.iter().rev() {
                    path.(series.tone) d=(path(&series.points, axis, top)) {}
                    @if let Some((x, y)) = series.points.last().map(|newest| position(*newest, axis, top)) {
                        circle.(series.tone) cx=(x.round()) cy=(y.round()) r="4" {}
                    }
                }
            }
            ul.legend {
                @for series in all {
                    @let peak = peak(series).map_or("no data".to_owned(), |it| format!("peak {}", format::number(it)));
                    li.(series.tone) { (series.label) " " span.muted { (peak) } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scale_ends_at_a_round_number() {
        assert_eq!([0.0, 1.0, 1.1, 5.0, 51.0, 1_999.0].map(round_up), [1.0, 1.0, 2.0, 5.0, 100.0, 2_000.0]);
    }

    #[test]
    fn periods_that_were_not_observed_leave_a_gap() {
        let drawn = path(&[(0, 0.0), (10, 2.0), (40, 1.0)], Axis { start: 0, end: 40, period: 10 }, 2.0);
        assert_eq!(drawn, "M0.0 120.0h0L120.0 0.0M480.0 60.0h0");
    }
}
