//! Puts the events of the ordered workloads, and checks their order. Producer P has the key P.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::{PutEventsRequest, PutEventsResultEntry};
use bascule_tests::chance::now_ms;
use bascule_tests::ledger::PutStatus;
use bascule_tests::producers::{self, ProducerPlan, Producers, SentEvent};
use bascule_tests::{Outcome, wait};

use super::PATIENCE;
use super::record::Arrival;
use super::workloads::{BAD, GOOD};
use super::world::{Lane, World};

/// The key that a fault can block.
pub const BAD_KEY: &str = "0";
const KEYS: usize = 4;
const BATCH: usize = 2;
/// The faults of the short form last only seconds, and each must meet some puts.
const SHORT_PAUSE_MS: u64 = 250;
/// A planted bug shows only in a put that fails, and puts fail only until a new leader is elected. A key has one call
/// open at most, so it takes more keys as well as shorter pauses to make that likely.
const PLANTED_KEYS: usize = 16;
const PLANTED_PAUSE_MS: u64 = 50;
/// One in this many calls is repeated as if its reply had been lost.
const LOST_ONE_IN: u64 = 3;

/// Starts the producers of a workload.
pub fn start(world: &Arc<World>, lane: &Arc<Lane>) -> Producers {
    let (keys, pause_ms) = match (world.is_planted, world.is_short) {
        (true, _) => (PLANTED_KEYS, PLANTED_PAUSE_MS),
        (false, true) => (KEYS, SHORT_PAUSE_MS),
        (false, false) => (KEYS, lane.workload.pause_ms),
    };
    let between_calls = Duration::from_millis(pause_ms) * BATCH as u32;
    let pause = between_calls * keys as u32;
    let plan = ProducerPlan {
        batch: BATCH,
        detail_types: vec![GOOD.to_owned()],
        ..ProducerPlan::retrying(keys, pause, lane.workload.name)
    };
    Producers::through(plan, |key| KeySender {
        world: Arc::clone(world),
        lane: Arc::clone(lane),
        key: key.to_string(),
        first_delay: Some(between_calls * key as u32),
        calls: 0,
        last_sequence: 0,
    })
}

struct KeySender {
    world: Arc<World>,
    lane: Arc<Lane>,
    key: String,
    first_delay: Option<Duration>,
    calls: u64,
    last_sequence: u64,
}

impl KeySender {
    async fn put_until_stored(&self, request: &PutEventsRequest) -> Outcome<Vec<PutEventsResultEntry>> {
        let began = std::time::Instant::now();
        loop {
            match Box::pin(self.lane.login.endpoints.put_events(request)).await {
                Ok(answer) if answer.failed_entry_count == 0 => return Ok(answer.entries),
                failed => ensure!(began.elapsed() < PATIENCE, "a put keeps failing: {failed:?}"),
            }
            wait::let_pass(super::POLL, "the client's own retries have ended").await;
        }
    }

    async fn put(&mut self, request: &PutEventsRequest, events: &mut [SentEvent]) -> Outcome {
        let results = self.put_until_stored(request).await?;
        for (event, result) in events.iter_mut().zip(&results) {
            event.put.fate = PutStatus::Acknowledged(result.event_id.clone());
        }
        for sequence in results.iter().map(|it| it.sequence_number) {
            let last = std::mem::replace(&mut self.last_sequence, sequence);
            ensure!(sequence > last, "the sequence number went from {last} to {sequence}");
        }
        self.calls += 1;
        if self.calls.is_multiple_of(LOST_ONE_IN) {
            for (first, again) in results.into_iter().zip(self.put_until_stored(request).await?) {
                let is_same = (&again.event_id, again.sequence_number) == (&first.event_id, first.sequence_number);
                ensure!(is_same && again.deduplicated, "the repeat of {first:?} got {again:?}");
            }
        }
        Ok(())
    }
}

impl producers::Sender for KeySender {
    async fn send(&mut self, mut request: PutEventsRequest, events: &mut [SentEvent]) {
        if let Some(delay) = self.first_delay.take() {
            wait::let_pass(delay, "the keys take turns").await;
            events.iter_mut().for_each(|event| event.began_ms = now_ms());
        }
        for (entry, event) in request.entries.iter_mut().zip(&*events) {
            (entry.ordering_key, entry.client_token) = (self.key.clone(), event.put.mark.clone());
        }
        if self.key == BAD_KEY {
            // Only the first can fail, but the fault touches both: the second must wait for it.
            BAD.clone_into(&mut request.entries[0].detail_type);
            events.iter_mut().for_each(|event| BAD.clone_into(&mut event.detail_type));
        }
        let put = self.put(&request, events).await;
        self.world.note(&format!("key {} of `{}`", self.key, self.lane.workload.name), put);
    }
}

/// Returns the key in an event's mark.
pub fn key_of(mark: &str) -> &str {
    mark.split_once('-').map_or(mark, |(key, _)| key)
}

/// Describes the first arrival that overtook an event of its key, or is a second message for one event. A repeated
/// attempt is no fault: that of a paused node can arrive late.
pub fn disorder(arrivals: &[Arrival]) -> Option<String> {
    let (mut counts, mut seen) = (BTreeMap::<&str, u64>::new(), BTreeSet::new());
    for arrival in arrivals {
        let mark = &arrival.event.mark;
        let (key, next) = (key_of(mark), counts.entry(key_of(mark)).or_default());
        match seen.insert(mark) {
            true if *mark == format!("{key}-{next}") => *next += 1,
            true => return Some(format!("event {mark} arrived before event {key}-{next}")),
            false if arrival.receive_count == 1 => return Some(format!("event {mark} was queued twice")),
            false => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use bascule_tests::ledger::ReceivedEvent;

    use super::*;

    #[test]
    fn an_event_that_overtakes_or_is_queued_twice_is_found() {
        for (marks, receive_count, expected) in [
            (["0-0", "1-0", "0-1"], 1, None),
            (["0-0", "0-1", "0-0"], 0, None),
            (["0-0", "0-2", "0-1"], 0, Some("event 0-2 arrived before event 0-1")),
            (["0-0", "0-0", "0-1"], 1, Some("event 0-0 was queued twice")),
        ] {
            let event = |mark: &str| ReceivedEvent { id: String::new(), mark: mark.to_owned() };
            let arrivals = marks.map(|mark| Arrival { event: event(mark), at_ms: 0, receive_count });
            assert_eq!(disorder(&arrivals).as_deref(), expected);
        }
    }
}
