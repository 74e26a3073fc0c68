//! Keeps the newest events of the buses on a session's map. Searching the history is most of an update's cost.

use std::collections::BTreeMap;

use bascule_api::v1::RecentEvent;
use bascule_model::time::Millis;

/// How long updates reuse a sample.
const REUSED_MS: u64 = 300_000;
/// A map has six buses, and a session can have several maps.
const BUSES_LIMIT_COUNT: usize = 12;

/// The samples by the name of their bus.
#[derive(Default)]
pub(crate) struct EventSamples(BTreeMap<String, (Millis, Vec<RecentEvent>)>);

impl EventSamples {
    pub(crate) fn get(&self, bus: &str, now: Millis) -> Option<Vec<RecentEvent>> {
        self.0.get(bus).filter(|(taken, _)| now.since(*taken) < REUSED_MS).map(|(_, events)| events.clone())
    }

    /// Replaces or, without events, forgets the sample of a bus.
    pub(crate) fn set(&mut self, bus: &str, events: Option<&[RecentEvent]>, now: Millis) {
        self.0.retain(|name, (taken, _)| name != bus && now.since(*taken) < REUSED_MS);
        // A source can be as large as an event.
        let without_source = |event: &RecentEvent| RecentEvent { source: String::new(), ..event.clone() };
        if let Some(events) = events.filter(|_| self.0.len() < BUSES_LIMIT_COUNT) {
            self.0.insert(bus.to_owned(), (now, events.iter().map(without_source).collect()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_lasts_for_a_while_and_their_number_is_limited() {
        let mut samples = EventSamples::default();
        (0..20).for_each(|bus| samples.set(&bus.to_string(), Some(&[]), Millis(0)));
        samples.set("1", None, Millis(0));
        for (bus, now_ms, expected) in
            [("0", REUSED_MS - 1, true), ("0", REUSED_MS, false), ("1", 0, false), ("12", 0, false)]
        {
            assert_eq!(samples.get(bus, Millis(now_ms)).is_some(), expected, "{bus} {now_ms}");
        }
    }
}
