//! Finds the rules that may have been meant for an event but did not get it, and says why they did not.
//!
//! The search runs when someone asks. At the put, it would slow every event for the few that anyone asks about. The
//! price is that the rules may have changed since.

use std::collections::BTreeSet;

use bascule_api::v1::{DiagnosisReason as Reason, EventOutcome, FieldMismatch, MissedRule};
use bascule_ingress::ports::history::ExplainQuery;
use bascule_model::rule::RuleState;
use bascule_pattern::Event;
use bascule_pattern::distance::{Distance, distance, mismatches};
use bascule_pattern::matcher::Scratch;
use bascule_statemachine::codec::shard::OriginKind;
use bascule_view::{Bus, Rule};

use super::hints::FieldNames;
use super::reasons::{Names, quote};
use crate::record::EventRecord;

/// The most rules of the event's own bus in an answer.
const RULES_LIMIT_COUNT: usize = 5;
/// The most rules of other buses.
const OTHER_RULES_LIMIT_COUNT: usize = 3;
/// The most rules whose fields are tried at other paths of the event.
const MISPLACED_LIMIT_COUNT: usize = 20;
/// The most fields per rule.
const FIELDS_LIMIT_COUNT: usize = 10;
/// The most comparisons for one answer. They suffice for 100,000 rules of ten fields each.
const WORK_LIMIT_COUNT: usize = 5_000_000;
/// Why [`may_compare`] leaves a rule out.
pub(super) const NEWER_RULES: &str =
    "Comparing it with a rule that was created or changed after it needs `bascule:GetEvent` on the bus.";

/// A search for the rules that missed one arrival.
pub(super) struct Search<'a> {
    pub(super) query: &'a ExplainQuery,
    pub(super) record: &'a EventRecord,
    pub(super) text: &'a str,
    pub(super) event: &'a Event,
    /// The uids of the rules that got the event.
    pub(super) matched: &'a BTreeSet<u64>,
}

/// Whether an event of this origin is offered to all rules of its bus.
pub(super) fn is_for_all_rules(record: &EventRecord) -> bool {
    match origin(record) {
        // A scheduled rule gets its event alone, but the Scheduler puts an ordinary event.
        OriginKind::Schedule => record.origin.as_ref().is_some_and(|origin| origin.name.contains(":scheduler:")),
        kind => !matches!(kind, OriginKind::Replay | OriginKind::Redrive),
    }
}

/// Whether the answer may say if the rule matches. A caller who writes rules could otherwise find out the event's values
/// by trying one pattern after another.
pub(super) fn may_compare(query: &ExplainQuery, record: &EventRecord, rule: &Rule) -> bool {
    query.shows_content || rule.changed_at.0 <= record.control_index
}

fn origin(record: &EventRecord) -> OriginKind {
    record.origin.as_ref().map_or(OriginKind::Unspecified, |origin| origin.kind())
}

impl Search<'_> {
    /// Returns the rules, the likeliest first. Adds a note if not all were examined or are shown.
    pub(super) fn run(&self, notes: &mut Vec<String>) -> Vec<MissedRule> {
        let is_unmatched = self.query.rule.is_some() || self.matched.is_empty();
        let mut own = self.closest(notes);
        // The names of the event's fields are content, and the order of the rules must not reveal them either.
        let is_needed = self.query.shows_content && !own.is_empty();
        let names = if is_needed { FieldNames::of(self.text) } else { FieldNames::default() };
        let misplaced = self.misplaced(&own, &names);
        let is_misplaced = |rule: &Rule| misplaced.contains(&rule.uid.0);
        let is_near = |it: Distance, rule: &Rule| it.is_near() || is_misplaced(rule);
        own.sort_by_key(|(it, rule)| (it.failed > 0, !is_misplaced(rule)));
        let near_count = own.iter().take_while(|(it, rule)| is_near(*it, rule)).count();
        if near_count > RULES_LIMIT_COUNT {
            let more = near_count - RULES_LIMIT_COUNT;
            notes.push(format!("{more} more rules nearly match. Name a rule to see why it missed the event."));
        }
        // A rule that is further off is shown only if no rule got the event. Then the closest is always shown.
        let is_shown = |at: usize, it: Distance| at < near_count || (is_unmatched && (at == 0 || it.passed > 0));
        let own = own.into_iter().enumerate().filter(|(at, (it, _))| is_shown(*at, *it));
        let own: Vec<(Distance, &Rule)> = own.map(|(_, rule)| rule).take(RULES_LIMIT_COUNT).collect();
        let others = if is_unmatched { self.on_other_buses() } else { Vec::new() };
        // A rule elsewhere is the better guess if it matches more fields than the closest one here, unless that has a typo.
        let is_elsewhere = match (own.first(), others.first()) {
            (Some((here, rule)), Some((there, ..))) => {
                !here.is_typo() && !is_misplaced(rule) && there.passed > here.passed
            }
            _ => false,
        };
        let is_far =
            self.query.rule.is_none() && !is_elsewhere && own.first().is_some_and(|(it, rule)| !is_near(*it, rule));
        let own = own.into_iter().map(|(it, rule)| self.of_own_rule(rule, it, &names));
        let others = others
            .into_iter()
            .map(|(_, bus, rule)| missed(bus, rule, Reason::OtherBusMatches, &format!("Its bus is `{}`.", bus.name)));
        let mut all: Vec<MissedRule> =
            if is_elsewhere { others.chain(own).collect() } else { own.chain(others).collect() };
        // Whoever put the event again for a rule that should not get it would repeat it for those that did.
        for diagnosis in all.iter_mut().filter_map(|it| it.diagnosis.as_mut()).filter(|_| !is_unmatched) {
            diagnosis.advice.insert_str(0, "Another rule got the event, so this one may be unrelated. If it is not: ");
        }
        if is_far && let Some(diagnosis) = all.first_mut().and_then(|it| it.diagnosis.as_mut()) {
            diagnosis.summary.push_str(" This is the closest rule, but it is far from matching and may be unrelated.");
            diagnosis.advice = format!(
                "Check that the producer uses the right bus, and that `bascule rule list --bus {}` has a rule for the \
                 event. If it does, `--rule NAME` shows why that one missed it.",
                self.query.bus.name
            );
        }
        all
    }

    fn closest(&self, notes: &mut Vec<String>) -> Vec<(Distance, &Rule)> {
        let bus = &self.query.bus;
        let rules: Vec<&Rule> = match &self.query.rule {
            Some(name) => bus.rules.get(name.as_str()).map(|rule| &**rule).into_iter().collect(),
            None => bus.rules.values().map(|rule| &**rule).collect(),
        };
        let (rules, newer): (Vec<&Rule>, Vec<&Rule>) =
            rules.into_iter().partition(|rule| may_compare(self.query, self.record, rule));
        if newer.iter().any(|rule| rule.pattern.is_some() && !self.matched.contains(&rule.uid.0)) {
            notes.push(format!("The event was not compared with all rules. {NEWER_RULES}"));
        }
        let (mut found, mut budget) = (Vec::new(), WORK_LIMIT_COUNT);
        for (at, &rule) in rules.iter().enumerate() {
            let Some(pattern) = rule.pattern.as_ref().filter(|_| !self.matched.contains(&rule.uid.0)) else { continue };
            let Some(it) = distance(pattern, self.event, &mut budget) else {
                let all = rules.len();
                notes.push(format!("Only {at} of {all} rules were compared with the event, to limit the work."));
                break;
            };
            found.push((it, rule));
        }
        found.sort_by_key(|(it, _)| (!it.is_near() && it.passed == 0, it.rank()));
        found
    }

    /// Returns the uids of the rules that fail only because the event has their fields with another case or depth.
    fn misplaced(&self, rules: &[(Distance, &Rule)], names: &FieldNames) -> BTreeSet<u64> {
        let mut budget = WORK_LIMIT_COUNT;
        let failing = rules.iter().filter(|(it, _)| it.failed > 0);
        let patterns = failing.filter_map(|(_, rule)| Some((rule.uid.0, rule.pattern.as_ref()?)));
        let likely = patterns.filter(|(_, pattern)| names.has_elsewhere(pattern)).take(MISPLACED_LIMIT_COUNT);
        let found = likely.filter(|(_, pattern)| names.matches_elsewhere(pattern, self.event, &mut budget));
        found.map(|(uid, _)| uid).collect()
    }

    /// Returns the enabled rules of other buses that match, those with the most fields first.
    fn on_other_buses(&self) -> Vec<(Distance, &Bus, &Rule)> {
        // Only a producer can choose the wrong bus.
        if !matches!(origin(self.record), OriginKind::Put | OriginKind::Unspecified) {
            return Vec::new();
        }
        let (mut scratch, mut numbers, mut budget) = (Scratch::default(), Vec::new(), WORK_LIMIT_COUNT);
        let mut found = Vec::new();
        for bus in &self.query.other_buses {
            if bus.rule_matcher.matcher().find(self.text, &mut scratch, &mut numbers).is_err() {
                continue;
            }
            let names = numbers.iter().filter_map(|number| bus.rule_matcher.name(*number));
            let names = names.filter(|name| self.query.rule.as_deref().is_none_or(|wanted| wanted == *name));
            let rules = names.filter_map(|name| bus.rules.get(name));
            for rule in rules.filter(|rule| may_compare(self.query, self.record, rule)) {
                let it = rule.pattern.as_ref().and_then(|pattern| distance(pattern, self.event, &mut budget));
                found.extend(it.map(|it| (it, &**bus, &**rule)));
            }
        }
        found.sort_by_key(|(it, ..)| it.rank());
        found.truncate(OTHER_RULES_LIMIT_COUNT);
        found
    }

    fn of_own_rule(&self, rule: &Rule, distance: Distance, names: &FieldNames) -> MissedRule {
        let bus = &self.query.bus;
        let is_changed = rule.changed_at.0 > self.record.control_index;
        let changed = if is_changed { " The rule was created or changed after the event." } else { "" };
        let failing = rule.pattern.as_ref().map(|it| mismatches(it, self.event, distance, FIELDS_LIMIT_COUNT));
        let failing = match failing {
            Some(Ok(failing)) => failing,
            _ => return missed(bus, rule, Reason::PatternMismatch, "The event is too complex to say where."),
        };
        if failing.is_empty() {
            let reason = self.why_not_matched(rule, is_changed);
            return missed(bus, rule, reason, if reason == Reason::RuleChanged { "" } else { changed.trim_start() });
        }
        let fields = failing.into_iter().map(|it| FieldMismatch {
            path: quote(&it.path),
            expected: quote(&it.expected),
            found: if self.query.shows_content { names.found(&it) } else { String::new() },
        });
        let fields: Vec<FieldMismatch> = fields.collect();
        let sentences = fields.iter().map(|FieldMismatch { path, expected, found }| match found.as_str() {
            "" => format!("`{path}`: expected {expected}"),
            _ => format!("`{path}`: expected {expected}, found {found}"),
        });
        let disabled = if rule.settings.state.is_on() { "" } else { " The rule is also disabled." };
        let detail = format!("{}.{disabled}{changed}", quote(&sentences.collect::<Vec<_>>().join("; ")));
        MissedRule { mismatches: fields, ..missed(bus, rule, Reason::PatternMismatch, &detail) }
    }

    /// Explains a rule whose pattern matches.
    fn why_not_matched(&self, rule: &Rule, is_changed: bool) -> Reason {
        let had_target = rule.targets.values().any(|lane| lane.created_at.0 <= self.record.control_index);
        let skips_reads = origin(self.record) == OriginKind::Audit && rule.settings.state == RuleState::Enabled;
        if !rule.settings.state.is_on() {
            Reason::RuleDisabled
        } else if rule.targets.is_empty() {
            Reason::RuleHasNoTarget
        } else if skips_reads && had_target && !is_changed {
            Reason::RuleSkipsReads
        } else {
            Reason::RuleChanged
        }
    }
}

fn missed(bus: &Bus, rule: &Rule, reason: Reason, detail: &str) -> MissedRule {
    let names = Names { bus: bus.name.as_str(), rule: rule.name.as_str(), ..Names::default() };
    MissedRule {
        rule_name: names.rule.to_owned(),
        event_bus_name: names.bus.to_owned(),
        diagnosis: Some(names.diagnosis(EventOutcome::Unmatched, reason, detail)),
        mismatches: Vec::new(),
    }
}
