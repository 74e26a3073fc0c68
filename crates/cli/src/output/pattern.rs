//! Output for pattern tests and lint findings.

use bascule_api::v1::Rule;
use bascule_pattern::Invalid;
use bascule_pattern::explain::{Explanation, Mismatch};
use bascule_pattern::lint::Finding;

use crate::output::record::{Item, Record};
use crate::output::{Column, Part, View, whole_rows};

/// The result of matching one event against one pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The event matches.
    Match,
    /// The event does not match, for this reason.
    No(Explanation),
    /// The rule has no pattern.
    NoPattern,
    /// The match could not be evaluated.
    Wrong(String),
}

impl Verdict {
    fn word(&self) -> &'static str {
        match self {
            Self::Match => "match",
            Self::No(_) => "no match",
            Self::NoPattern => "no pattern",
            Self::Wrong(_) => "error",
        }
    }

    fn add(&self, record: Record) -> Record {
        let record = record.flag("Result", *self == Self::Match).text("Verdict", self.word());
        match self {
            Self::Match | Self::NoPattern => record,
            Self::Wrong(error) => record.text("Note", error),
            Self::No(why) => {
                let note = match why.alternatives_count {
                    0 | 1 => String::new(),
                    count => format!("none of the {count} alternatives matched"),
                };
                let first = why.mismatches.first().map(mismatch).unwrap_or_default();
                let others = why.mismatches.iter().skip(1).map(|it| Item::Record(mismatch(it))).collect();
                record.record("Mismatch", first).text("Note", &note).list("OtherMismatches", others)
            }
        }
    }
}

fn mismatch(it: &Mismatch) -> Record {
    Record::new().text("Path", &it.path).text("Expected", &it.expected).text("Found", &it.found.to_string())
}

const WHY: [Column; 5] = [
    ("VERDICT", "Verdict"),
    ("PATH", "Mismatch.Path"),
    ("EXPECTED", "Mismatch.Expected"),
    ("FOUND", "Mismatch.Found"),
    ("NOTE", "Note"),
];
const MORE: [Column; 1] = [("OTHERS", "OtherMismatches")];

/// Shows one match result and its explanation.
pub fn one(verdict: &Verdict) -> View {
    let mut parts = vec![Part::Line(verdict.word().to_owned())];
    match verdict {
        Verdict::No(why) => {
            if why.alternatives_count > 1 {
                parts.push(Part::Line(format!("none of the {} alternatives matched:", why.alternatives_count)));
            }
            parts.extend(why.mismatches.iter().map(|it| Part::Line(it.to_string())));
        }
        Verdict::Wrong(error) => parts.push(Part::Line(error.clone())),
        Verdict::Match | Verdict::NoPattern => {}
    }
    let json = match verdict {
        Verdict::Match => Record::new().flag("Result", true),
        other => other.add(Record::new()),
    };
    View::new(parts, json)
}

/// Shows the match result for each named event.
pub fn events(verdicts: &[(String, Verdict)]) -> View {
    let records = verdicts.iter().map(|(name, verdict)| verdict.add(Record::new().text("Event", name))).collect();
    let columns = [[("EVENT", "Event")].as_slice(), &WHY].concat();
    let mut view = View::list("Results", records, &columns, &MORE, "no events");
    let matched = verdicts.iter().filter(|(_, verdict)| *verdict == Verdict::Match).count();
    view.add(Part::Line(format!("{matched} of {} events matched", verdicts.len())));
    view
}

/// Shows the match result for each rule.
pub fn rules(rules: &[Rule], verdicts: &[Verdict]) -> View {
    let of = |rule: &Rule, verdict: &Verdict| {
        let record = Record::new().text("Rule", &rule.name);
        verdict.add(record.choice("State", rule.state().as_str_name(), "RULE_STATE_"))
    };
    let records = rules.iter().zip(verdicts).map(|(rule, verdict)| of(rule, verdict)).collect();
    let columns = [[("RULE", "Rule"), ("STATE", "State")].as_slice(), &WHY].concat();
    let mut view = View::list("Results", records, &columns, &MORE, "the bus has no rules");
    let matched = verdicts.iter().filter(|verdict| **verdict == Verdict::Match).count();
    view.add(Part::Line(format!("{matched} of {} rules matched", verdicts.len())));
    view
}

const FOUND: [Column; 4] = [("SEVERITY", "Severity"), ("CODE", "Code"), ("PATH", "Path"), ("FINDING", "Message")];

fn finding(record: Record, it: &Finding) -> Record {
    let record = record.text("Severity", it.code.severity().word()).text("Code", it.code.word());
    record.text("Path", &it.path).text("Message", &it.message)
}

/// Shows the lint findings for a pattern.
pub fn findings(findings: &[Finding]) -> View {
    found(findings.iter().map(|it| finding(Record::new(), it)).collect(), &FOUND)
}

/// Shows the lint findings for rules, including stored patterns that are no longer accepted.
pub fn findings_of_rules(findings: &[(&str, Finding)], refused: &[(&str, Invalid)]) -> View {
    let invalid = refused.iter().map(|(rule, why)| {
        let excess = why.excess().map(|excess| format!(": {excess}")).unwrap_or_default();
        let record = Record::new().text("Rule", rule).text("Severity", "error").text("Code", "EVENT_PATTERN_INVALID");
        record.text("Message", &format!("this pattern is no longer accepted: {why}{excess}"))
    });
    let others = findings.iter().map(|(rule, it)| finding(Record::new().text("Rule", rule), it));
    found(invalid.chain(others).collect(), &[[("RULE", "Rule")].as_slice(), &FOUND].concat())
}

/// Renders findings without truncating their messages.
fn found(records: Vec<Record>, columns: &[Column]) -> View {
    let part = match records.is_empty() {
        true => Part::Line("no problems found".to_owned()),
        false => whole_rows(&records, columns),
    };
    let items = records.into_iter().map(Item::Record).collect();
    View::new(vec![part], Record::new().items("Findings", items)).of_items("Findings")
}
