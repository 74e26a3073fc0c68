//! Formats a table that compares the results with the matcher's performance goals.

use std::fmt::Write as _;

use crate::cases::{Case, Side};
use crate::kernels;

/// The median, minimum and maximum.
#[derive(Debug, Clone, Copy)]
pub struct Spread {
    pub median: f64,
    pub least: f64,
    pub most: f64,
}

impl Spread {
    pub fn of(figures: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut all: Vec<f64> = figures.into_iter().filter(|figure| figure.is_finite()).collect();
        all.sort_by(f64::total_cmp);
        Some(Self { median: *all.get(all.len() / 2)?, least: *all.first()?, most: *all.last()? })
    }
}

/// The throughput of sonic-rs, in events per second, when event-ruler's results were recorded on the same input.
/// event-ruler does not run here, so this value is used to scale its results.
const SONIC_RECORDED: f64 = 1_520_000.0;

/// A goal's lower or upper bound.
pub enum Limit {
    AtLeast(f64),
    AtMost(f64),
}

/// All results.
pub struct Figures<'c> {
    pub cases: &'c [Case],
    out: String,
}

impl<'c> Figures<'c> {
    /// The goals' table.
    pub fn table(cases: &'c [Case], worst: Option<Spread>, changes: Option<[f64; 2]>) -> String {
        let out = "| benchmark | what | figure | goal | |\n|---|---|---|---|---|\n".to_owned();
        let mut figures = Self { cases, out };
        figures.few();
        figures.strict();
        figures.large();
        figures.memory(changes);
        figures.selection();
        figures.add("worst-case", "worst hostile event beside a usual one, per byte", worst, Limit::AtMost(20.0));
        figures.out
    }

    fn case(&self, name: &str) -> Option<&'c Case> {
        self.cases.iter().find(|case| case.name == name)
    }

    /// Returns the ratio of two timings, computed per round.
    fn ratio(&self, above: (&str, Side), below: (&str, Side)) -> Option<Spread> {
        let (one, other) = (self.case(above.0)?, self.case(below.0)?);
        kernels::ratio(&one.times[above.1 as usize], &other.times[below.1 as usize])
    }

    fn add(&mut self, goal: &str, what: &str, figure: Option<Spread>, limit: Limit) {
        let (sign, limit, is_reached) = match (limit, figure) {
            (Limit::AtLeast(limit), figure) => ("≥", limit, figure.map(|figure| figure.median >= limit)),
            (Limit::AtMost(limit), figure) => ("≤", limit, figure.map(|figure| figure.median <= limit)),
        };
        let word = match is_reached {
            Some(true) => "reached",
            Some(false) => "NOT REACHED",
            None => "not known",
        };
        let digits = if figure.is_some_and(|figure| figure.median >= 100.0) { 0 } else { 2 };
        let figure = figure.map_or_else(String::new, |Spread { median, least, most }| {
            format!("{median:.digits$} ({least:.digits$}–{most:.digits$})")
        });
        // Writing to a String cannot fail.
        let _ = writeln!(self.out, "| {goal} | {what} | {figure} | {sign} {limit} | {word} |");
    }

    fn selection(&mut self) {
        let ratios =
            self.cases.iter().filter_map(|case| kernels::ratio(case.kernel_times.first()?, case.kernel_times.last()?));
        let worst = ratios.max_by(|one, other| one.median.total_cmp(&other.median));
        self.add("kernels", "the selected kernel's time by the portable one's, worst case", worst, Limit::AtMost(1.0));
    }

    fn few(&mut self) {
        let figure = self.ratio(("exact", Side::Quamina), ("exact", Side::Ours));
        self.add("few-exact", "five exact: quamina's time by ours", figure, Limit::AtLeast(1.0));
        for (set, recorded) in [("partial combo", 77_000.0), ("combo", 34_000.0)] {
            for name in [set.to_owned(), format!("ruler: {set}")] {
                // event-ruler's rule sets are optional.
                if self.case(&name).is_none() {
                    continue;
                }
                let what = format!("{name}: event-ruler's time (*) by ours");
                self.add("combinations", &what, self.by_ruler((&name, Side::Ours), recorded), Limit::AtLeast(15.0));
            }
        }
    }

    /// Estimates the ratio of event-ruler's time to ours from its recorded ratio to sonic-rs.
    fn by_ruler(&self, ours: (&str, Side), recorded: f64) -> Option<Spread> {
        let factor = SONIC_RECORDED / recorded;
        let Spread { median, least, most } = self.ratio((ours.0, Side::Sonic), ours)?;
        Some(Spread { median: median * factor, least: least * factor, most: most * factor })
    }

    fn strict(&mut self) {
        for name in
            ["exact", "prefix", "suffix", "wildcard", "ignore-case", "numeric", "anything-but", "small", "trails"]
        {
            let figure = self.ratio((name, Side::Ours), (name, Side::Sonic));
            self.add("validation", &format!("five {name}: our time by sonic-rs'"), figure, Limit::AtMost(0.9));
        }
        let figure = self.by_ruler(("exact", Side::Ours), 345_000.0);
        self.add("validation", "five exact: event-ruler's time (*) by ours", figure, Limit::AtLeast(5.0));
        let figure = self.ratio(("last field", Side::Ours), ("last field", Side::Bare));
        self.add("scan", "the last field: our time by a bare structural scan's", figure, Limit::AtMost(1.8));
    }

    fn large(&mut self) {
        for (name, limit) in [("exact 10000", 1.1), ("exact 100000", 1.3), ("exact 1000000", 1.6)] {
            let figure = self.ratio((name, Side::Ours), ("exact 1", Side::Ours));
            self.add("many-exact", &format!("{name} by exact 1"), figure, Limit::AtMost(limit));
        }
        let many = "mixed 100000";
        let figure = self.ratio((many, Side::Quamina), (many, Side::Ours));
        self.add("many-mixed", "100,000 mixed: quamina's time by ours", figure, Limit::AtLeast(10.0));
        let figure = self.by_ruler((many, Side::Ours), 37_000.0);
        self.add("many-mixed", "100,000 mixed: event-ruler's time (*) by ours", figure, Limit::AtLeast(30.0));
        let figure = self.ratio((many, Side::Ours), ("mixed 10", Side::Ours));
        self.add("many-mixed", "100,000 mixed by 10 mixed", figure, Limit::AtMost(1.6));
        let figure = self.ratio(("wild 10000", Side::Quamina), ("wild 10000", Side::Ours));
        self.add("many-wildcards", "10,000 wildcards: quamina's time by ours", figure, Limit::AtLeast(9.0));
        let build = self.case("wild 10000").and_then(|case| Spread::of([case.build.as_secs_f64()]));
        self.add("many-wildcards", "built in so many seconds", build, Limit::AtMost(0.1));
    }

    fn memory(&mut self, changes: Option<[f64; 2]>) {
        for (name, limit) in [("exact 1000000", 120.0), ("mixed 100000", 300.0)] {
            let figure = self.case(name).and_then(|case| Spread::of([case.bytes_a_rule]));
            self.add("memory", &format!("{name}: bytes a rule"), figure, Limit::AtMost(limit));
        }
        for name in ["exact 1000000", "mixed 100000"] {
            let rate = |case: &Case| case.rules as f64 / case.build.as_secs_f64();
            let figure = self.case(name).and_then(|case| Spread::of([rate(case)]));
            self.add("rule-changes", &format!("{name}: rules built a second"), figure, Limit::AtLeast(500_000.0));
        }
        let [added, removed] = changes.map_or([None, None], |changes| changes.map(|change| Spread::of([change])));
        self.add("rule-changes", "one more beside 100,000 mixed: µs, p99", added, Limit::AtMost(50.0));
        self.add("rule-changes", "one less: µs, p99", removed, Limit::AtMost(5.0));
        let most = Spread::of(self.cases.iter().map(|case| case.allocations as f64));
        self.add("allocations", "allocations of any case", most, Limit::AtMost(0.0));
    }
}
