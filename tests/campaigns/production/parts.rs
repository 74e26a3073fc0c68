//! The parts of the campaign, and which of them a command line selects.

use std::time::Duration;

use anyhow::Context as _;
use bascule_tests::Outcome;

use super::greed::TURNS;
use crate::arguments::Arguments;

/// The time that one part should need at most. A slow machine can exceed it, so the report only mentions that.
pub const PART_TIME: Duration = Duration::from_secs(20 * 60);

/// What runs on one cluster, and has one report. Each row of [`TURNS`] names its part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// All faults, and no greedy account.
    Faults,
    /// The greedy account fills what the nodes store.
    Storage,
    /// It takes what deliveries and their logs need.
    Targets,
    /// It takes what the listeners have for calls.
    Calls,
    /// It gives the nodes work that they do in turns.
    Background,
}

impl Part {
    /// All parts, in the order in which they run.
    const ALL: [Self; 5] = [Self::Faults, Self::Storage, Self::Targets, Self::Calls, Self::Background];

    /// Its name on the command line and in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Faults => "faults",
            Self::Storage => "storage",
            Self::Targets => "targets",
            Self::Calls => "calls",
            Self::Background => "background",
        }
    }

    /// Reads the value of `--part`.
    pub fn named(name: &str) -> Outcome<Self> {
        let part = Self::ALL.into_iter().find(|part| part.name() == name);
        part.with_context(|| format!("`--part` takes one of {}, not `{name}`", Self::ALL.map(Self::name).join(", ")))
    }

    /// The parts that a command line asks for.
    pub fn selected(arguments: &Arguments) -> Vec<Self> {
        let has_work = |part: Self| match part {
            Self::Faults => arguments.turns.as_ref().is_none_or(Vec::is_empty),
            _ => !arguments.is_short && !part.turns(arguments).is_empty(),
        };
        Self::ALL.into_iter().filter(|part| arguments.part.is_none_or(|it| it == *part) && has_work(*part)).collect()
    }

    /// Its turns that a command line asks for.
    pub fn turns(self, arguments: &Arguments) -> Vec<&'static str> {
        let is_asked = |name: &str| arguments.turns.as_ref().is_none_or(|all| all.iter().any(|it| it == name));
        TURNS.into_iter().filter(|(name, part)| *part == self && is_asked(name)).map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn read(options: &str) -> Outcome<Arguments> {
        Arguments::read(format!("production {options}").split_ascii_whitespace().map(str::to_owned))
    }

    #[test]
    fn each_turn_belongs_to_one_part_that_runs() {
        let all = read("").unwrap();
        let played: Vec<_> = Part::selected(&all).into_iter().flat_map(|part| part.turns(&all)).collect();
        assert_eq!(played.len(), TURNS.len());
        assert_eq!(played.into_iter().collect::<BTreeSet<_>>().len(), TURNS.len());
        assert!(Part::Faults.turns(&all).is_empty());
    }

    #[test]
    fn options_select_parts() {
        for (options, expected) in [
            ("", "faults storage targets calls background"),
            ("--part calls", "calls"),
            ("--part faults --rounds 3", "faults"),
            ("--turns none", "faults"),
            ("--turns links,disk,quotas", "storage calls"),
            ("--part storage --turns disk", "storage"),
            ("--short", "faults"),
            ("--planted", "faults"),
        ] {
            let names: Vec<_> = Part::selected(&read(options).unwrap()).into_iter().map(Part::name).collect();
            assert_eq!(names.join(" "), expected, "{options}");
        }
    }

    #[test]
    fn a_selection_that_cannot_run_is_refused() {
        for (options, expected) in [
            ("--part fault", "one of faults, storage, targets, calls, background, not `fault`"),
            ("--turns disc", "not `disc`"),
            ("--part calls --turns links,disk", "belongs to the part `storage`"),
            ("--part calls --turns none", "only the part `faults`"),
            ("--part calls --short", "only the part `faults`"),
        ] {
            let refusal = read(options).unwrap_err().to_string();
            assert!(refusal.contains(expected), "{options}: {refusal}");
        }
    }
}
