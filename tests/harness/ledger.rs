//! Checks for each target that every acknowledged, matching event is delivered, dead-lettered, pending or cancelled.
//!
//! Producers tag each event in `detail.mark`, which distinguishes a duplicate put from a duplicate delivery. A lane is
//! one target of one rule, named by the test.
//!
//! In: put results, arrivals at receivers and queues, dead letters, and the daemon's counters.
//! Out: missing, duplicate and unexpected events, and counters that do not add up.
//! Never: overlooking a missing event because the daemon does not report it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::ensure;
use bascule_api::admin::v1::TargetDelivery;
use serde_json::Value;

use crate::Outcome;

/// The outcome of one put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutStatus {
    /// Acknowledged with this event id.
    Acknowledged(String),
    /// Rejected without effect.
    Refused(String),
    /// The event may or may not be stored.
    Unknown(String),
}

/// One put entry and the outcome that its producer observed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Put {
    /// The producer's tag for the entry.
    pub mark: String,
    /// The outcome reported to the producer.
    pub fate: PutStatus,
}

/// A delivered event, identified by its id and by the label that its producer set in `detail.mark`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReceivedEvent {
    /// `id`; empty if there is none.
    pub id: String,
    /// `detail.mark`; empty if there is none.
    pub mark: String,
}

/// Extracts `id` and `detail.mark` from an event's JSON text.
#[must_use]
pub fn read_event(text: &str) -> Option<ReceivedEvent> {
    let event: Value = serde_json::from_str(text).ok()?;
    let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Some(ReceivedEvent { id: word(&event["id"]), mark: word(&event["detail"]["mark"]) })
}

/// The daemon's counters for one lane.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Accepted by the target.
    pub delivered: u64,
    /// Stored as dead letters.
    pub dead_lettered: u64,
    /// Still waiting for delivery.
    pub pending: u64,
    /// Dropped because the rule or target was removed.
    pub cancelled: u64,
    /// Dropped from the bus's dead-letter table, or discarded with the encryption key.
    pub expired: u64,
}

impl From<&TargetDelivery> for Counts {
    fn from(told: &TargetDelivery) -> Self {
        Self {
            delivered: told.delivered,
            dead_lettered: told.dead_lettered,
            pending: told.pending,
            cancelled: told.cancelled,
            expired: told.expired + told.undecryptable,
        }
    }
}

impl Counts {
    fn sum(self) -> u64 {
        self.delivered + self.dead_lettered + self.pending + self.cancelled + self.expired
    }

    /// Events that the daemon reports as neither delivered nor in a dead-letter queue.
    const fn elsewhere(self) -> u64 {
        self.pending + self.cancelled + self.expired
    }
}

#[derive(Debug, Default)]
struct Lane {
    /// Mark → the acknowledgement's number in the ledger, and the id.
    expected: BTreeMap<String, (u64, String)>,
    /// Number → mark, of the expected events that were neither delivered nor dead-lettered.
    absent: BTreeMap<u64, String>,
    /// Marks whose put may have happened.
    possible: BTreeSet<String>,
    /// Mark → id → number of deliveries.
    delivered: BTreeMap<String, BTreeMap<String, u64>>,
    dead: BTreeMap<String, BTreeMap<String, u64>>,
    counts: Option<Counts>,
}

impl Lane {
    fn arrive(&mut self, arrived: &ReceivedEvent, is_dead: bool) {
        if let Some((number, _)) = self.expected.get(&arrived.mark) {
            self.absent.remove(number);
        }
        let all = if is_dead { &mut self.dead } else { &mut self.delivered };
        *all.entry(arrived.mark.clone()).or_default().entry(arrived.id.clone()).or_insert(0) += 1;
    }
}

/// The sums of some lanes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    /// Puts with an unknown outcome.
    pub unknown: u64,
    /// Those of them that were delivered.
    pub unknown_delivered: u64,
    /// Different events that were delivered.
    pub delivered: u64,
    /// Deliveries of an event beyond its first.
    pub repeats: u64,
}

/// All puts, deliveries and counters recorded during a run.
#[derive(Debug, Default)]
pub struct Ledger {
    lanes: BTreeMap<String, Lane>,
    acknowledged: u64,
}

impl Ledger {
    /// Records the outcome of a put for the lanes whose rules match it.
    pub fn put(&mut self, put: &Put, lanes: &[&str]) {
        self.acknowledged += u64::from(matches!(put.fate, PutStatus::Acknowledged(_)));
        for lane in lanes {
            let lane = self.lanes.entry((*lane).to_owned()).or_default();
            match &put.fate {
                PutStatus::Acknowledged(id) => {
                    if let Some((earlier, _)) = lane.expected.insert(put.mark.clone(), (self.acknowledged, id.clone()))
                    {
                        lane.absent.remove(&earlier);
                    }
                    if !lane.delivered.contains_key(&put.mark) && !lane.dead.contains_key(&put.mark) {
                        lane.absent.insert(self.acknowledged, put.mark.clone());
                    }
                }
                PutStatus::Unknown(_) => {
                    lane.possible.insert(put.mark.clone());
                }
                PutStatus::Refused(_) => {}
            }
        }
    }

    /// One arrival at a lane's target.
    pub fn delivered(&mut self, lane: &str, arrived: &ReceivedEvent) {
        self.lanes.entry(lane.to_owned()).or_default().arrive(arrived, false);
    }

    /// One dead letter of a lane.
    pub fn dead(&mut self, lane: &str, arrived: &ReceivedEvent) {
        self.lanes.entry(lane.to_owned()).or_default().arrive(arrived, true);
    }

    /// Records the daemon's counters for a lane.
    pub fn counted(&mut self, lane: &str, counts: Counts) {
        self.lanes.entry(lane.to_owned()).or_default().counts = Some(counts);
    }

    /// Puts acknowledged so far.
    #[must_use]
    pub const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Returns the marks and ids of those among the `first` acknowledged puts that have not arrived. Unlike a report,
    /// this is cheap enough for polling.
    pub fn absent(&self, first: u64) -> impl Iterator<Item = (&str, &str)> {
        self.lanes.values().flat_map(move |lane| {
            lane.absent.range(..=first).map(|(_, mark)| (mark.as_str(), lane.expected[mark].1.as_str()))
        })
    }

    /// Adds up these lanes.
    #[must_use]
    pub fn totals(&self, lanes: &[&str]) -> Totals {
        let mut totals = Totals::default();
        for lane in lanes.iter().filter_map(|lane| self.lanes.get(*lane)) {
            totals.unknown += lane.possible.len() as u64;
            totals.unknown_delivered +=
                lane.possible.iter().filter(|mark| lane.delivered.contains_key(*mark)).count() as u64;
            for times in lane.delivered.values().flat_map(BTreeMap::values) {
                totals.delivered += 1;
                totals.repeats += times - 1;
            }
        }
        totals
    }

    /// Reconciles the puts with the deliveries.
    #[must_use]
    pub fn report(&self) -> LedgerReport {
        let mut account = LedgerReport::default();
        for (name, lane) in &self.lanes {
            account.take(name, lane);
        }
        account
    }
}

/// A lane and a mark.
type LaneMark = (String, String);

/// The result of reconciling puts with deliveries.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LedgerReport {
    /// Expected deliveries: acknowledged, matching events across all lanes.
    pub expected: usize,
    /// Expected events that were neither delivered nor dead-lettered. They are pending, cancelled or lost.
    pub absent: Vec<LaneMark>,
    /// The number of lost events per lane. An absent event is lost unless the daemon's counters account for it.
    pub lost: BTreeMap<String, u64>,
    /// Delivered more than once, and how often.
    pub repeated: BTreeMap<LaneMark, u64>,
    /// Events that were never put, or that arrived with a different id. A different id means that the event was stored
    /// twice.
    pub unexpected: Vec<(String, ReceivedEvent)>,
    /// Both delivered and dead-lettered.
    pub both: Vec<LaneMark>,
    /// Lanes whose counters do not match the acknowledged events, even allowing for puts with an unknown outcome.
    pub unbalanced: Vec<String>,
}

impl LedgerReport {
    fn take(&mut self, name: &str, lane: &Lane) {
        self.expected += lane.expected.len();
        let known = |mark: &String| lane.expected.contains_key(mark) || lane.possible.contains(mark);
        self.absent.extend(lane.absent.values().map(|mark| (name.to_owned(), mark.clone())));
        let absent = lane.absent.len() as u64;
        let excused = lane.counts.map_or(0, Counts::elsewhere);
        if absent > excused {
            self.lost.insert(name.to_owned(), absent - excused);
        }
        for (mark, ids) in lane.delivered.iter().chain(&lane.dead) {
            let right = lane.expected.get(mark).map(|(_, id)| id);
            // If the put's outcome is unknown, accept any single id.
            let wrong = ids.keys().skip(usize::from(right.is_none())).filter(|id| right != Some(*id));
            let wrong: Vec<&String> = if known(mark) { wrong.collect() } else { ids.keys().collect() };
            let strange = |id: &String| (name.to_owned(), ReceivedEvent { id: id.clone(), mark: mark.clone() });
            self.unexpected.extend(wrong.into_iter().map(strange));
        }
        for (mark, ids) in &lane.delivered {
            let times: u64 = ids.values().sum();
            if times > 1 {
                self.repeated.insert((name.to_owned(), mark.clone()), times);
            }
            if lane.dead.contains_key(mark) {
                self.both.push((name.to_owned(), mark.clone()));
            }
        }
        if let Some(counts) = lane.counts {
            let (least, most) = (lane.expected.len() as u64, (lane.expected.len() + lane.possible.len()) as u64);
            if !(least..=most).contains(&counts.sum()) {
                self.unbalanced.push(format!("{name}: {counts:?} for {least} to {most} owed"));
            }
        }
    }

    /// Deliveries beyond the first, over all lanes.
    #[must_use]
    pub fn repeats(&self) -> u64 {
        self.repeated.values().map(|times| times - 1).sum()
    }

    /// Checks that no acknowledged event was lost and no unexpected event arrived.
    ///
    /// # Errors
    /// Fails with the report if events are lost or unexpected, or the counters do not add up.
    pub fn ensure_complete(&self) -> Outcome {
        let sound = self.lost.is_empty() && self.unexpected.is_empty() && self.unbalanced.is_empty();
        ensure!(sound, "the account is not in order:\n{self}");
        Ok(())
    }

    /// Like [`LedgerReport::ensure_complete`], but also rejects events that are duplicated, absent, or both delivered and
    /// dead-lettered.
    ///
    /// # Errors
    /// Fails with the report if any check fails.
    pub fn ensure_exact(&self) -> Outcome {
        self.ensure_complete()?;
        let exact = self.repeated.is_empty() && self.absent.is_empty() && self.both.is_empty();
        ensure!(exact, "the account is complete, but not exact:\n{self}");
        Ok(())
    }
}

impl fmt::Display for LedgerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "owed {}, repeats {}, absent {}", self.expected, self.repeats(), self.absent.len())?;
        for (lane, count) in &self.lost {
            let marks = self.absent.iter().filter(|(of, _)| of == lane).map(|(_, mark)| mark.as_str());
            writeln!(f, "LOST at `{lane}`: {count}, among {:?}", marks.take(20).collect::<Vec<_>>())?;
        }
        for ((lane, mark), times) in self.repeated.iter().take(20) {
            writeln!(f, "repeated at `{lane}`: `{mark}` came {times} times")?;
        }
        for (lane, arrived) in self.unexpected.iter().take(20) {
            writeln!(f, "STRANGER at `{lane}`: mark `{}` as event `{}`", arrived.mark, arrived.id)?;
        }
        for (lane, mark) in self.both.iter().take(20) {
            writeln!(f, "delivered and dead-lettered at `{lane}`: `{mark}`")?;
        }
        for text in &self.unbalanced {
            writeln!(f, "COUNTS do not add up: {text}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
