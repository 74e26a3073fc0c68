//! Shared records of the load: put outcomes, availability gaps, control writes and received messages.

use std::collections::BTreeMap;
use std::mem;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bascule_api::v1::QueueMessage;
use bascule_tests::ledger::{Put, PutStatus};

/// The longest time without an acknowledgement.
#[derive(Debug, Clone, Copy)]
pub struct Gap {
    last: Instant,
    longest: Duration,
}

impl Gap {
    /// Starts measuring at `now`.
    #[must_use]
    pub const fn begin(now: Instant) -> Self {
        Self { last: now, longest: Duration::ZERO }
    }

    /// Records an acknowledgement.
    pub fn end(&mut self, now: Instant) {
        self.longest = self.longest(now);
        self.last = now;
    }

    /// Returns the longest gap so far, including the current one.
    #[must_use]
    pub fn longest(&self, now: Instant) -> Duration {
        self.longest.max(now.saturating_duration_since(self.last))
    }
}

/// The longest times without an acknowledgement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Gaps {
    /// The longest gap between puts of any producers.
    pub puts: Duration,
    /// The longest gap seen by a single producer.
    pub producer: Duration,
    /// The longest gap between control writes.
    pub control: Duration,
}

/// Control plane writes. Each slot must hold the last value written to it.
#[derive(Debug, Default)]
pub struct Writes {
    /// Slot → the last value that was acknowledged.
    pub acknowledged: BTreeMap<u64, u64>,
    /// The value that was sent last, and its slot.
    pub sent: Option<(u64, u64)>,
    /// The number of acknowledged writes.
    pub count: u64,
}

impl Writes {
    /// Reports slots that hold neither the last acknowledged value nor the one in flight.
    #[must_use]
    pub fn wrong(&self, found: &BTreeMap<u64, u64>) -> Vec<String> {
        let other = self.acknowledged.iter().filter(|(slot, value)| {
            let held = found.get(*slot);
            held != Some(*value) && held.map(|held| (**slot, *held)) != self.sent
        });
        other
            .map(|(slot, value)| format!("slot {slot} holds {:?}, {value} was acknowledged", found.get(slot)))
            .collect()
    }
}

/// The records shared by the load generators and the campaign.
#[derive(Debug)]
pub struct LoadRecorder {
    acknowledged: AtomicU64,
    busy: AtomicU64,
    is_held: AtomicBool,
    puts: Mutex<Vec<Put>>,
    messages: Mutex<Vec<QueueMessage>>,
    put_gap: Mutex<Gap>,
    producer_gaps: Vec<Mutex<Gap>>,
    control_gap: Mutex<Gap>,
    writes: Mutex<Writes>,
    refusals: Mutex<BTreeMap<String, u64>>,
}

impl LoadRecorder {
    /// Creates empty records for `producers` producers.
    #[must_use]
    pub fn new(producers: usize, now: Instant) -> Self {
        Self {
            acknowledged: AtomicU64::new(0),
            busy: AtomicU64::new(0),
            is_held: AtomicBool::new(false),
            puts: Mutex::default(),
            messages: Mutex::default(),
            put_gap: Mutex::new(Gap::begin(now)),
            producer_gaps: (0..producers).map(|_| Mutex::new(Gap::begin(now))).collect(),
            control_gap: Mutex::new(Gap::begin(now)),
            writes: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    /// Marks a caller as busy, including its retries, until the guard is dropped.
    pub fn work(&self) -> BusyCaller<'_> {
        self.busy.fetch_add(1, Ordering::SeqCst);
        BusyCaller(&self.busy)
    }

    /// Like [`LoadRecorder::work`], once the load is not paused. The caller counts as busy before it checks for a pause,
    /// so no call can start while the load is both paused and idle.
    pub async fn work_unless_held(&self) -> BusyCaller<'_> {
        loop {
            let work = self.work();
            if !self.is_held() {
                return work;
            }
            drop(work);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Whether no caller is busy.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.busy.load(Ordering::SeqCst) == 0
    }

    /// Pauses or resumes the start of new calls.
    pub fn hold(&self, is_held: bool) {
        self.is_held.store(is_held, Ordering::SeqCst);
    }

    /// Whether new calls are paused.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.is_held.load(Ordering::SeqCst)
    }

    /// Entries that were acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::SeqCst)
    }

    /// Records the outcomes of one producer's entries.
    pub fn record_puts(&self, producer: usize, puts: Vec<Put>, now: Instant) {
        let acknowledged = puts.iter().filter(|put| matches!(put.fate, PutStatus::Acknowledged(_))).count() as u64;
        if acknowledged > 0 {
            for gap in [&self.put_gap].into_iter().chain(self.producer_gaps.get(producer)) {
                locked(gap).end(now);
            }
        }
        for put in &puts {
            if let PutStatus::Refused(why) | PutStatus::Unknown(why) = &put.fate {
                *locked(&self.refusals).entry(why.clone()).or_default() += 1;
            }
        }
        locked(&self.puts).extend(puts);
        self.acknowledged.fetch_add(acknowledged, Ordering::SeqCst);
    }

    /// Counts a rejected call that will be retried.
    pub fn refused(&self, why: String) {
        *locked(&self.refusals).entry(why).or_default() += 1;
    }

    /// Takes the entries recorded since the last call.
    #[must_use]
    pub fn puts(&self) -> Vec<Put> {
        mem::take(&mut *locked(&self.puts))
    }

    /// Records received messages.
    pub fn received(&self, messages: Vec<QueueMessage>) {
        locked(&self.messages).extend(messages);
    }

    /// Takes the messages recorded since the last call.
    #[must_use]
    pub fn messages(&self) -> Vec<QueueMessage> {
        mem::take(&mut *locked(&self.messages))
    }

    /// Records that a control write is being sent.
    pub fn write(&self, slot: u64, value: u64) {
        locked(&self.writes).sent = Some((slot, value));
    }

    /// Records that a control write was acknowledged.
    pub fn written(&self, slot: u64, value: u64, now: Instant) {
        locked(&self.control_gap).end(now);
        let mut writes = locked(&self.writes);
        writes.acknowledged.insert(slot, value);
        writes.count += 1;
    }

    /// Locks and returns the control writes.
    pub fn writes(&self) -> MutexGuard<'_, Writes> {
        locked(&self.writes)
    }

    /// Resets all gap measurements.
    pub fn begin_gaps(&self, now: Instant) {
        for gap in [&self.put_gap, &self.control_gap].into_iter().chain(&self.producer_gaps) {
            *locked(gap) = Gap::begin(now);
        }
    }

    /// Returns the longest gaps since the last reset.
    #[must_use]
    pub fn gaps(&self, now: Instant) -> Gaps {
        Gaps {
            puts: locked(&self.put_gap).longest(now),
            producer: self.producer_gaps.iter().map(|gap| locked(gap).longest(now)).max().unwrap_or_default(),
            control: locked(&self.control_gap).longest(now),
        }
    }

    /// Returns the number of failed entries and retried writes by reason.
    #[must_use]
    pub fn refusals(&self) -> BTreeMap<String, u64> {
        locked(&self.refusals).clone()
    }
}

/// A guard that marks a caller as busy.
pub struct BusyCaller<'a>(&'a AtomicU64);

impl Drop for BusyCaller<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

fn locked<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_gap_includes_the_current_one() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut gap = Gap::begin(start);
        for ms in [10, 500, 510] {
            gap.end(at(ms));
        }
        assert_eq!(gap.longest(at(600)), Duration::from_millis(490));
        assert_eq!(gap.longest(at(1_510)), Duration::from_secs(1));
    }

    #[test]
    fn lost_write_is_detected_but_an_in_flight_write_is_not_lost() {
        let acknowledged = BTreeMap::from([(1, 10), (2, 11)]);
        let writes = Writes { acknowledged, sent: Some((1, 12)), count: 2 };
        for (found, wrong) in [
            (BTreeMap::from([(1, 10), (2, 11)]), 0),
            (BTreeMap::from([(1, 12), (2, 11)]), 0),
            (BTreeMap::from([(1, 10), (2, 9)]), 1),
            (BTreeMap::from([(2, 12)]), 2),
        ] {
            assert_eq!(writes.wrong(&found).len(), wrong, "{found:?}");
        }
    }

    #[test]
    fn longest_producer_wait_is_recorded() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let recorder = LoadRecorder::new(2, start);
        let put = || vec![Put { mark: "1".to_owned(), fate: PutStatus::Acknowledged("a".to_owned()) }];
        recorder.record_puts(0, put(), at(100));
        recorder.record_puts(1, put(), at(250));
        recorder.record_puts(0, put(), at(300));
        recorder.record_puts(1, vec![], at(300));
        let ms = Duration::from_millis;
        assert_eq!(recorder.gaps(at(320)), Gaps { puts: ms(150), producer: ms(250), control: ms(320) });
        let work = recorder.work();
        assert!(!recorder.is_quiet());
        drop(work);
        assert!(recorder.is_quiet());
    }
}
