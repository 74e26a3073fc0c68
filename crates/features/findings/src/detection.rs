//! Decides which calls and policies of one account make a new finding. It is pure.
//!
//! In: calls in any order, possibly repeated; the public resources; and the record that an earlier leader stored.
//! Out: findings, and the record to store once they are published.
//! Never: a different name for a finding that another leader derives from the same record.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use serde_json::{Value, json};

use bascule_api::v1::CreateDetectorRequest;
use bascule_model::id;
use bascule_model::time::Millis;
use bascule_statemachine::codec::control::findings::{DetectorRecord, Reported};

use crate::calls::{Call, Meaning};
use crate::finding::{Finding, Severity};

/// After a finding, its caller's denials are ignored for this long, or for the window if that is shorter.
const QUIET_MS: u64 = 60_000;
const REPORTED_LIMIT_COUNT: usize = 128;
/// Beyond this, the caller whose last denial is the oldest is forgotten.
const CALLERS_LIMIT_COUNT: usize = 256;
const EVIDENCE_LIMIT_CALLS: usize = 5;
const PUBLIC_LIMIT_COUNT: usize = 1_000;

/// A finding that is to be published.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    /// The bus recognizes a repeat by this, and derives the event's id from it.
    pub(crate) name: [u8; 16],
    pub(crate) time: Millis,
    pub(crate) finding: Finding,
}

/// The recent denials of one caller.
#[derive(Default)]
struct Denials {
    /// The time, id and count of each record. They add up to less than the threshold.
    records: Vec<(Millis, [u8; 16], u64)>,
    evidence: VecDeque<Value>,
    newest: Millis,
}

/// The state of one detector.
pub(crate) struct Detection {
    pub(crate) record: DetectorRecord,
    denials: BTreeMap<[u8; 16], Denials>,
}

impl Detection {
    pub(crate) const fn new(record: DetectorRecord) -> Self {
        Self { record, denials: BTreeMap::new() }
    }

    pub(crate) fn add_call(&mut self, settings: &CreateDetectorRequest, call: Call) -> Option<Found> {
        match call.meaning {
            _ if call.time.0 <= self.record.floor_ms => None,
            Meaning::Denied(count) | Meaning::DeniedElsewhere(count) => self.add_denials(settings, call, count),
            Meaning::Change(..) if self.reported(call.id).is_some() => None,
            Meaning::Change(kind, severity) => {
                self.report(call.id, call.time);
                let operation = call.evidence["operation"].as_str().unwrap_or_default();
                let finding = Finding {
                    kind: kind.to_owned(),
                    severity,
                    title: format!("{} called {operation} on {}", call.principal, call.resource),
                    resource: call.resource,
                    principal: call.principal,
                    access_key_id: if call.changed_key.is_empty() { call.caller_key } else { call.changed_key },
                    evidence: call.evidence,
                    ..Finding::default()
                };
                Some(Found { name: self.name(&call.id, 0), time: call.time, finding })
            }
        }
    }

    fn add_denials(&mut self, settings: &CreateDetectorRequest, call: Call, count: u64) -> Option<Found> {
        let is_elsewhere = matches!(call.meaning, Meaning::DeniedElsewhere(_));
        let key = id::hash(
            if is_elsewhere { "caller elsewhere" } else { "caller" },
            &[call.principal.as_bytes(), call.caller_key.as_bytes()],
        );
        let (window_ms, previous) = (u64::from(settings.denial_window_seconds) * 1_000, self.reported(key));
        if previous.is_some_and(|previous| call.time <= previous.plus(QUIET_MS.min(window_ms))) {
            return None;
        }
        if self.denials.len() >= CALLERS_LIMIT_COUNT && !self.denials.contains_key(&key) {
            let oldest = *self.denials.iter().min_by_key(|(_, denials)| denials.newest)?.0;
            self.denials.remove(&oldest);
        }
        let denials = self.denials.entry(key).or_default();
        let newest = denials.newest.max(call.time);
        if newest.since(call.time) >= window_ms || denials.records.iter().any(|(_, id, _)| *id == call.id) {
            return None;
        }
        denials.newest = newest;
        denials.records.retain(|(time, ..)| newest.since(*time) < window_ms);
        denials.records.push((call.time, call.id, count));
        denials.evidence.push_front(call.evidence);
        denials.evidence.truncate(EVIDENCE_LIMIT_CALLS.min(denials.records.len()));
        let total = denials.records.iter().fold(0_u64, |total, (.., count)| total.saturating_add(*count));
        if total < u64::from(settings.denial_threshold) {
            return None;
        }
        let calls = Vec::from(self.denials.remove(&key)?.evidence);
        let name = self.name(&key, previous.map_or(self.record.floor_ms, |previous| previous.0));
        self.report(key, newest);
        let seconds = settings.denial_window_seconds;
        // Another account can cause these, so a rule that responds to a key must not find one.
        let (kind, severity, place, access_key_id) = match is_elsewhere {
            true => ("RepeatedDenialsInOtherAccount", Severity::Medium, " in another account", String::new()),
            false => ("RepeatedDenials", Severity::High, "", call.caller_key),
        };
        let finding = Finding {
            kind: kind.to_owned(),
            severity,
            title: format!("{total} calls of {} were denied{place} within {seconds} seconds", call.principal),
            // The caller chooses the resources of its calls, so a response must not act on them.
            resource: call.principal.clone(),
            principal: call.principal,
            access_key_id,
            evidence: json!({"count": total, "windowSeconds": seconds, "calls": calls}),
            ..Finding::default()
        };
        Some(Found { name, time: newest, finding })
    }

    /// Takes all present findings about policies, each with a hash of its ARN and policy. Returns those that are new.
    pub(crate) fn set_policy_findings(&mut self, mut public: Vec<([u8; 16], Finding)>, now: Millis) -> Vec<Found> {
        public.truncate(PUBLIC_LIMIT_COUNT);
        let keys: Vec<Bytes> = public.iter().map(|(key, _)| Bytes::copy_from_slice(key)).collect();
        let new = public.into_iter().filter(|(key, _)| self.record.public.iter().all(|known| known[..] != key[..]));
        let version = self.record.public_version;
        let found = new.map(|(key, finding)| Found { name: self.name(&key, version), time: now, finding }).collect();
        if keys != self.record.public {
            (self.record.public, self.record.public_version) = (keys, version + 1);
        }
        found
    }

    fn name(&self, key: &[u8; 16], version: u64) -> [u8; 16] {
        id::hash("finding", &[&self.record.owner_uid.to_be_bytes(), key, &version.to_be_bytes()])
    }

    fn reported(&self, key: [u8; 16]) -> Option<Millis> {
        self.record.reported.iter().find(|it| it.key[..] == key[..]).map(|it| Millis(it.time_ms))
    }

    fn report(&mut self, key: [u8; 16], time: Millis) {
        let DetectorRecord { reported, floor_ms, .. } = &mut self.record;
        reported.retain(|it| it.key[..] != key[..]);
        reported.push(Reported { key: Bytes::copy_from_slice(&key), time_ms: time.0 });
        reported.sort_by_key(|it| it.time_ms);
        if reported.len() > REPORTED_LIMIT_COUNT {
            *floor_ms = reported.remove(0).time_ms.max(*floor_ms);
        }
    }
}
