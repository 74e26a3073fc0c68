//! Defines a campaign's lanes: their events, targets and expected outcomes.
//!
//! Each event has a mark, a label set by its producer. The mark's suffix selects the lanes, so the ledger needs no
//! pattern matcher.

/// Where a lane's events go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneDestination {
    /// To this path of the receiver.
    Path(&'static str),
    /// Into this queue.
    Queue(&'static str),
}

/// The expected outcome of a lane's events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedOutcome {
    /// Everything is delivered soon.
    Delivered,
    /// All events are rejected permanently and go to the dead-letter queue.
    Refused,
    /// The target fails. Events go to the bus's dead-letter table after the first failure or when they expire.
    Fails,
}

/// One target of one rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lane {
    /// The rule.
    pub rule: &'static str,
    /// The lane's name, which is also its target id. Unique across all rules.
    pub name: &'static str,
    /// The mark suffixes that the rule matches.
    pub ends: &'static [&'static str],
    /// The lane's target.
    pub goal: LaneDestination,
    /// The expected outcome.
    pub end: ExpectedOutcome,
}

const ALL: &[&str] = &[""];

/// Every lane that lives for a whole campaign.
pub const LANES: [Lane; 8] = [
    Lane {
        rule: "fast",
        name: "fast",
        ends: ALL,
        goal: LaneDestination::Path("/ok/fast"),
        end: ExpectedOutcome::Delivered,
    },
    Lane {
        rule: "slow",
        name: "slow",
        ends: &["0", "5"],
        goal: LaneDestination::Path("/slow/250/slow"),
        end: ExpectedOutcome::Delivered,
    },
    Lane {
        rule: "flaky",
        name: "flaky",
        ends: &["1", "6"],
        goal: LaneDestination::Path("/flaky/4"),
        end: ExpectedOutcome::Delivered,
    },
    Lane {
        rule: "gone",
        name: "gone",
        ends: &["2"],
        goal: LaneDestination::Path("/status/410"),
        end: ExpectedOutcome::Refused,
    },
    Lane {
        rule: "failing",
        name: "failing",
        ends: &["33"],
        goal: LaneDestination::Path("/status/503"),
        end: ExpectedOutcome::Fails,
    },
    Lane {
        rule: "pulled",
        name: "pulled",
        ends: &["4", "7", "8"],
        goal: LaneDestination::Queue("pulled"),
        end: ExpectedOutcome::Delivered,
    },
    Lane {
        rule: "both",
        name: "both-hook",
        ends: &["3", "9"],
        goal: LaneDestination::Path("/ok/both"),
        end: ExpectedOutcome::Delivered,
    },
    Lane {
        rule: "both",
        name: "both-queue",
        ends: &["3", "9"],
        goal: LaneDestination::Queue("kept"),
        end: ExpectedOutcome::Delivered,
    },
];

/// The mark suffixes of the temporary rule that is deleted during each round.
pub const DOOMED_ENDS: &[&str] = &["0", "1", "9"];
/// The receiver path of the temporary rule.
pub const DOOMED_PATH: &str = "/slow/150/doomed";
/// The name prefix of the temporary rule.
pub const DOOMED: &str = "doomed-";

/// The queue of dead letters.
pub const LETTERS: &str = "letters";

/// The source of a round's events.
#[must_use]
pub fn source(round: u32) -> String {
    format!("round.{round}")
}

/// Builds a pattern that matches marks with these suffixes.
#[must_use]
pub fn pattern(ends: &[&str]) -> String {
    let suffixes: Vec<String> = ends.iter().map(|end| format!(r#"{{"wildcard":"*-*{end}"}}"#)).collect();
    format!(r#"{{"source":[{{"prefix":"round."}}],"detail":{{"mark":[{}]}}}}"#, suffixes.join(","))
}

/// Whether `mark` has one of the suffixes.
#[must_use]
pub fn wants(ends: &[&str], mark: &str) -> bool {
    ends.iter().any(|end| mark.ends_with(end))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn lane_names_are_unique_and_every_mark_has_a_lane() {
        let names: BTreeSet<&str> = LANES.iter().map(|lane| lane.name).collect();
        assert_eq!(names.len(), LANES.len());
        for (mark, expected) in [
            ("0-10", "fast slow"),
            ("7-1", "fast flaky"),
            ("7-133", "fast failing both-hook both-queue"),
            ("3-2", "fast gone"),
            ("3-27", "fast pulled"),
        ] {
            let own: Vec<&str> = LANES.iter().filter(|lane| wants(lane.ends, mark)).map(|lane| lane.name).collect();
            assert_eq!(own.join(" "), expected, "{mark}");
        }
        assert_eq!(pattern(&["3"]), r#"{"source":[{"prefix":"round."}],"detail":{"mark":[{"wildcard":"*-*3"}]}}"#);
    }
}
