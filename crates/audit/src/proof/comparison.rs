//! Aligns the signed hashes of logs with those of their entries, as `diff` does, and names the differences.

use std::collections::{HashMap, HashSet, VecDeque};
use std::ops::Range;

use super::finding::{FindingKind, Findings};
use super::manifest::ListedLog;
use super::tree::Hash;

/// How far ahead the next matching record is looked for.
const WINDOW_RECORDS: usize = 2_048;
/// Differences are reported in batches of this size. A record that moved to another batch counts as dropped.
const KEPT_LIMIT_RECORDS: usize = 200_000;

/// A position in a log and the hash there.
pub(super) type Leaf = (u64, Hash);

/// Consecutive records that are not in their place, and the entries that are there instead.
struct Difference<'a> {
    log: &'a ListedLog,
    records: Range<u64>,
    /// The hashes of `records`, or empty if their whole bundles are missing.
    signed: Vec<Leaf>,
    found: Vec<Leaf>,
}

#[derive(Default)]
pub(super) struct Comparison<'a> {
    /// The consecutive records that are not yet aligned.
    pub(super) signed: VecDeque<Leaf>,
    /// The entries that are not yet aligned.
    pub(super) found: VecDeque<Leaf>,
    differences: Vec<Difference<'a>>,
    kept: usize,
}

impl<'a> Comparison<'a> {
    /// Aligns what is queued. Unless `to_end` is set, it leaves a window for later entries to match.
    pub(super) fn align(&mut self, log: &'a ListedLog, to_end: bool, findings: &mut Findings) {
        while self.signed.len().max(self.found.len()) > if to_end { 0 } else { WINDOW_RECORDS } {
            if self.signed.front().map(|leaf| leaf.1) == self.found.front().map(|leaf| leaf.1) {
                self.signed.pop_front();
                self.found.pop_front();
                continue;
            }
            let (signed, found) = self.next_match();
            let signed: Vec<Leaf> = self.signed.drain(..signed).collect();
            let records = signed.first().map_or(0..0, |(first, _)| *first..first + signed.len() as u64);
            let difference = Difference { log, records, signed, found: self.found.drain(..found).collect() };
            self.keep(difference, findings);
        }
    }

    /// Notes that the bundle of these records is missing.
    pub(super) fn missing(&mut self, log: &'a ListedLog, records: Range<u64>, findings: &mut Findings) {
        self.align(log, true, findings);
        self.keep(Difference { log, records, signed: Vec::new(), found: Vec::new() }, findings);
    }

    /// Returns the nearest positions at which both queues have the same hash, or their lengths.
    fn next_match(&self) -> (usize, usize) {
        let (mut signed_at, mut found_at) = (HashMap::<&Hash, usize>::new(), HashMap::<&Hash, usize>::new());
        for at in 0..self.signed.len().max(self.found.len()) {
            if let Some((_, hash)) = self.signed.get(at) {
                if let Some(found) = found_at.get(hash) {
                    return (at, *found);
                }
                signed_at.entry(hash).or_insert(at);
            }
            if let Some((_, hash)) = self.found.get(at) {
                if let Some(signed) = signed_at.get(hash) {
                    return (*signed, at);
                }
                found_at.entry(hash).or_insert(at);
            }
        }
        (self.signed.len(), self.found.len())
    }

    fn keep(&mut self, difference: Difference<'a>, findings: &mut Findings) {
        self.kept += 1 + difference.signed.len() + difference.found.len();
        self.differences.push(difference);
        if self.kept > KEPT_LIMIT_RECORDS {
            self.report(findings);
        }
    }

    /// Turns the differences into findings. Each gives at least one, or is the new place of another's record.
    pub(super) fn report(&mut self, findings: &mut Findings) {
        let differences = std::mem::take(&mut self.differences);
        self.kept = 0;
        let (mut absent, mut places) = (HashSet::new(), HashMap::new());
        for Difference { log, signed, found, .. } in &differences {
            absent.extend(signed.iter().map(|(_, hash)| *hash));
            places.extend(found.iter().map(|(index, hash)| (*hash, (log.name.as_str(), *index))));
        }
        for Difference { log, records, signed, found } in &differences {
            let unknown: Vec<u64> = found.iter().filter(|leaf| !absent.contains(&leaf.1)).map(|leaf| leaf.0).collect();
            if signed.is_empty() && found.is_empty() {
                findings.add(FindingKind::Dropped, &log.name, records.clone(), MISSING);
            }
            for (index, hash) in signed {
                let (kind, detail) = match places.get(hash) {
                    Some((name, at)) if *name == log.name => (FindingKind::Reordered, moved(*index, *at)),
                    Some((name, _)) => (FindingKind::Swapped, format!("found in {name}")),
                    None if unknown.is_empty() => (FindingKind::Dropped, MISSING.to_owned()),
                    None => (FindingKind::Changed, "the content is not what was signed".to_owned()),
                };
                findings.add(kind, &log.name, *index..index + 1, &detail);
            }
            if signed.iter().all(|(_, hash)| places.contains_key(hash)) {
                for index in unknown {
                    findings.add(FindingKind::Inserted, &log.name, index..index + 1, "not in the signed tree");
                }
            }
        }
    }
}

const MISSING: &str = "signed, but not in the export";

fn moved(from: u64, to: u64) -> String {
    format!("moved {} by {}", if to < from { "back" } else { "forward" }, from.abs_diff(to))
}
