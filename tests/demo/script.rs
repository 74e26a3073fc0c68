//! Loads the demo's events, rules, targets and expected match counts.

use anyhow::{Context as _, ensure};
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::Outcome;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

const EVENTS: &str = include_str!("events.jsonl");
const RULES: &str = include_str!("rules.json");
const EXPECTED: &str = include_str!("expected.tsv");

/// The demo's events and rules.
#[derive(Debug)]
pub struct Script {
    /// One event per line of `events.jsonl`.
    pub events: Vec<Event>,
    /// In order of `rules.json`.
    pub rules: Vec<Rule>,
}

/// An event from the file. The detail's text is preserved exactly.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Event {
    source: String,
    detail_type: String,
    event_bus_name: String,
    detail: Box<RawValue>,
    #[serde(default)]
    resources: Vec<String>,
    /// The original line.
    #[serde(skip)]
    line: String,
}

/// A rule and its targets.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rule {
    /// Its name.
    pub name: String,
    /// Describes the operators that the rule demonstrates.
    pub description: String,
    /// Its pattern.
    pub pattern: Value,
    /// The rule's targets.
    pub targets: Vec<Target>,
    /// The expected number of matches, computed by an independent program.
    #[serde(skip)]
    pub expected: u64,
}

/// A target: either an API destination that points to the test receiver, or a queue.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Target {
    /// Its id.
    pub id: String,
    /// `fast`, `slow` or `gone`.
    pub destination: Option<String>,
    /// The queue's name.
    pub queue: Option<String>,
}

impl Script {
    /// Reads the three files.
    ///
    /// # Errors
    /// Fails if a file is malformed.
    pub fn read() -> Outcome<Self> {
        let events = EVENTS.lines().enumerate().map(|(at, line)| Event::read(at, line));
        let mut rules: Vec<Rule> = serde_json::from_str(RULES).context("rules.json")?;
        for rule in &mut rules {
            let row = EXPECTED
                .lines()
                .map(|line| line.split('\t'))
                .find_map(|mut row| (row.next() == Some(rule.name.as_str())).then(|| row.next()?.parse().ok())?);
            rule.expected = row.with_context(|| format!("expected.tsv has no `{}`", rule.name))?;
        }
        Ok(Self { events: events.collect::<Outcome<_>>()?, rules })
    }
}

impl Event {
    fn read(at: usize, line: &str) -> Outcome<Self> {
        let mut event: Self = serde_json::from_str(line).with_context(|| format!("events.jsonl line {}", at + 1))?;
        let begins = event.detail.get().starts_with(&format!("{{\"mark\":\"{}\",", at + 1));
        ensure!(begins, "events.jsonl line {}: its detail does not begin with its mark", at + 1);
        line.clone_into(&mut event.line);
        Ok(event)
    }

    /// Converts the event to a PutEvents entry with its original mark.
    #[must_use]
    pub fn entry(&self) -> PutEventsRequestEntry {
        PutEventsRequestEntry {
            source: self.source.clone(),
            detail_type: self.detail_type.clone(),
            detail: self.detail.get().to_owned(),
            resources: self.resources.clone(),
            event_bus_name: self.event_bus_name.clone(),
            ..PutEventsRequestEntry::default()
        }
    }

    /// Returns the line with a new mark, to distinguish a retry from the first put.
    #[must_use]
    pub fn line_again(&self, number: usize) -> String {
        self.line.replacen(&format!("\"mark\":\"{number}\""), &format!("\"mark\":\"{}\"", again(number)), 1)
    }
}

/// Returns the mark for an event's second put. The first put's mark is its line number.
#[must_use]
pub fn again(number: usize) -> String {
    format!("{number}-again")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demo_files_are_consistent() {
        let script = Script::read().unwrap();
        assert_eq!((script.events.len(), script.rules.len()), (1_000, 12));
        assert_eq!(EXPECTED.lines().count(), script.rules.len());
        assert!(script.rules.iter().all(|rule| rule.expected > 20), "each rule has something to show");
        assert_eq!(script.rules.iter().map(|rule| rule.targets.len()).max(), Some(2));
        let line = script.events[6].line_again(7);
        assert!(line.contains("\"Detail\":{\"mark\":\"7-again\","), "{line}");
        serde_json::from_str::<Value>(&line).unwrap();
    }
}
