//! Draws values over time as SVG. `assets/plots.js` shows the values under the pointer.
//!
//! Positions are percentages, so a plot fills any width while its text keeps its size.

use std::fmt::Write as _;

use maud::{Html, html};

use bascule_model::time::Millis;

use crate::html::format;

/// The most steps between the ticks of each axis. More labels would collide on a phone.
const VALUE_STEPS: f64 = 4.0;
const TIME_STEPS: u64 = 6;
/// The distances that the ticks of the time axis can have.
const TICK_MINUTES: [u64; 12] = [1, 2, 5, 10, 15, 30, 60, 120, 240, 360, 720, 1_440];
const DAY_SECONDS: u64 = 86_400;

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

impl Axis {
    fn percent(self, time: u64) -> f64 {
        100.0 * time.saturating_sub(self.start) as f64 / self.end.saturating_sub(self.start).max(1) as f64
    }

    /// Round times, with their labels.
    fn ticks(self) -> impl Iterator<Item = (u64, String)> {
        let least = self.end.saturating_sub(self.start).div_ceil(TIME_STEPS);
        let step = TICK_MINUTES.into_iter().map(|minutes| minutes * 60).find(|step| *step >= least);
        let step = step.unwrap_or_else(|| least.next_multiple_of(DAY_SECONDS));
        let shown = if step < DAY_SECONDS { 11..16 } else { 5..10 };
        (self.start.div_ceil(step)..=self.end / step).map(move |at| {
            let text = Millis(at * step * 1_000).rfc3339_seconds();
            (at * step, text.get(shown.clone()).unwrap_or_default().to_owned())
        })
    }
}

/// Round values from 0 to at least `peak`. Whole numbers get whole ticks.
fn value_ticks(peak: f64, is_whole: bool) -> Vec<f64> {
    let least = (peak / VALUE_STEPS).max(if is_whole { 1.0 } else { 0.01 });
    let power = 10_f64.powf(least.log10().floor());
    let step = [1.0, 2.0, 5.0].into_iter().map(|it| it * power).find(|it| *it >= least).unwrap_or(10.0 * power);
    (0..=(peak / step).ceil().clamp(1.0, VALUE_STEPS) as u32).map(|at| f64::from(at) * step).collect()
}

/// At most two decimal places, without zeros at the end.
fn decimal(value: f64) -> String {
    format!("{value:.2}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn tick_label(value: f64) -> String {
    let unit = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")].into_iter().find(|(size, _)| value >= *size);
    let (size, letter) = unit.unwrap_or((1.0, ""));
    decimal(value / size) + letter
}

fn exact(value: f64) -> String {
    if value < 10.0 { decimal(value) } else { format::number(value) }
}

/// A line has a gap where a period was not observed.
fn path(points: &[(u64, f64)], axis: Axis, top: f64) -> String {
    let (mut path, mut expected) = (String::new(), None);
    for (time, value) in points {
        let (x, y) = (axis.percent(*time), 100.0 - 100.0 * value / top);
        // With round ends, a line without length is a dot.
        let _ = if expected == Some(*time) { write!(path, "L{x:.1} {y:.1}") } else { write!(path, "M{x:.1} {y:.1}h0") };
        expected = Some(time + axis.period);
    }
    path
}

/// For the script: `PERIOD:VALUE` for each point, where the axis starts with period 0.
fn values(points: &[(u64, f64)], axis: Axis) -> String {
    let pair = |(time, value): &(u64, f64)| {
        format!("{}:{}", time.saturating_sub(axis.start) / axis.period.max(1), exact(*value))
    };
    points.iter().map(pair).collect::<Vec<_>>().join(" ")
}

pub(crate) fn plot(title: &str, axis: Axis, all: &[Series]) -> Html {
    let peak = |series: &Series| series.points.iter().map(|(_, value)| *value).reduce(f64::max);
    let is_whole = all.iter().flat_map(|series| &series.points).all(|(_, value)| value.fract() == 0.0);
    let ticks = value_ticks(all.iter().filter_map(peak).fold(0.0, f64::max), is_whole);
    let top = ticks.last().copied().unwrap_or(1.0);
    let x = |time| format!("{:.1}%", axis.percent(time));
    let y = |value: f64| format!("{:.1}%", 100.0 - 100.0 * value / top);
    html! {
        figure.plot {
            figcaption { (title) }
            svg.area role="img" tabindex="0" aria-label={ "Plot of: " (title) ". The arrow keys read its values." }
                data-start=(axis.start) data-end=(axis.end) data-period=(axis.period) {
                g {
                    @for value in &ticks {
                        line.base[*value == 0.0] x1="0" x2="100%" y1=(y(*value)) y2=(y(*value)) {}
                        text x="-8" y=(y(*value)) dy="4" text-anchor="end" { (tick_label(*value)) }
                    }
                }
                g {
                    @for (time, label) in axis.ticks() {
                        line.base x1=(x(time)) x2=(x(time)) y1="100%" y2="104%" {}
                        text x=(x(time)) y="100%" dy="19" text-anchor="middle" { (label) }
                    }
                }
                svg viewBox="0 0 100 100" preserveAspectRatio="none" {
                    @for series in all.iter().rev() { path.(series.tone) d=(path(&series.points, axis, top)) {} }
                }
                @for series in all.iter().rev() {
                    @if let Some((time, value)) = series.points.last() {
                        circle.(series.tone) cx=(x(*time)) cy=(y(*value)) r="3" {}
                    }
                }
            }
            ul.legend {
                @for series in all {
                    @let peak = peak(series).map_or("no data".to_owned(), |it| format!("peak {}", exact(it)));
                    li.(series.tone) data-label=(series.label) data-values=(values(&series.points, axis)) {
                        (series.label) " " span.muted { (peak) }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_get_round_ticks() {
        for (peak, is_whole, expected) in [
            (0.0, true, "0 1"),
            (3.0, true, "0 1 2 3"),
            (0.33, false, "0 0.1 0.2 0.3 0.4"),
            (51.0, true, "0 20 40 60"),
            (1_999.0, false, "0 500 1k 1.5k 2k"),
            (12e6, true, "0 5M 10M 15M"),
        ] {
            assert_eq!(value_ticks(peak, is_whole).into_iter().map(tick_label).collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn times_get_round_ticks() {
        for (start, end, expected) in [
            (70, 660, "00:02 00:04 00:06 00:08 00:10"),
            (420, 3_960, "00:10 00:20 00:30 00:40 00:50 01:00"),
            (3_600, 86_400, "04:00 08:00 12:00 16:00 20:00 00:00"),
            (1, 14 * 86_400, "01-04 01-07 01-10 01-13"),
            (5, 5, ""),
        ] {
            let labels: Vec<_> = Axis { start, end, period: 10 }.ticks().map(|(_, label)| label).collect();
            assert_eq!(labels.join(" "), expected);
        }
    }

    #[test]
    fn periods_that_were_not_observed_leave_a_gap() {
        let (points, axis) = ([(0, 0.0), (10, 2.0), (40, 0.25)], Axis { start: 0, end: 40, period: 10 });
        assert_eq!(path(&points, axis, 2.0), "M0.0 100.0h0L25.0 0.0M100.0 87.5h0");
        assert_eq!(values(&points, axis), "0:0 1:2 4:0.25");
    }
}
