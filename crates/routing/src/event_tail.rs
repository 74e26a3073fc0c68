//! Copies accepted events to live tails without blocking publishers.
//!
//! In: events that were accepted.
//! Out: the events for each tail of their bus, or the number that it missed.
//! Never: blocking a publisher, or buffering more than the limit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use bascule_model::id::EventId;
use bascule_model::uid::Uid;

use crate::limits::{TAIL_LIMIT_BYTES, TAIL_LIMIT_EVENTS};

/// An item received by a tail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TailItem {
    /// An event was accepted.
    Event(AcceptedEvent),
    /// This many events were dropped because the reader was too slow.
    Missed(u64),
}

/// An accepted event.
#[derive(Clone, PartialEq, Eq)]
pub struct AcceptedEvent {
    /// Its id.
    pub id: EventId,
    /// The event's JSON text, as matched against rules.
    pub text: Bytes,
}

/// Omits the event's content, which must not be logged.
impl std::fmt::Debug for AcceptedEvent {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("AcceptedEvent").field("id", &self.id).field("bytes", &self.text.len()).finish_non_exhaustive()
    }
}

#[derive(Default)]
struct TailQueue {
    events: VecDeque<AcceptedEvent>,
    bytes: usize,
    /// The number of events dropped after the last one in `events`. While this count is nonzero, new events are dropped
    /// too, so that the gap stays at the end.
    missed: u64,
}

#[derive(Default)]
struct TailBuffer {
    waiting: Mutex<TailQueue>,
    told: Notify,
}

impl TailBuffer {
    fn push(&self, accepted: &AcceptedEvent) {
        let mut waiting = self.waiting.lock();
        let full = waiting.events.len() >= TAIL_LIMIT_EVENTS || waiting.bytes + accepted.text.len() > TAIL_LIMIT_BYTES;
        if full || waiting.missed > 0 {
            waiting.missed = waiting.missed.saturating_add(1);
        } else {
            waiting.bytes += accepted.text.len();
            waiting.events.push_back(accepted.clone());
        }
        drop(waiting);
        self.told.notify_one();
    }

    fn take(&self) -> Option<TailItem> {
        let mut waiting = self.waiting.lock();
        if let Some(accepted) = waiting.events.pop_front() {
            waiting.bytes -= accepted.text.len();
            return Some(TailItem::Event(accepted));
        }
        let missed = std::mem::take(&mut waiting.missed);
        (missed > 0).then_some(TailItem::Missed(missed))
    }
}

#[derive(Default)]
struct OpenTails {
    next: u64,
    of_bus: BTreeMap<(Uid, u64), Arc<TailBuffer>>,
}

/// The open tails of one node.
#[derive(Default)]
pub struct TailRegistry {
    open: RwLock<OpenTails>,
    /// Number of open tails, so that publishing skips the lock when there are none.
    count: AtomicUsize,
}

impl TailRegistry {
    /// Opens a tail that receives the bus's events from now on.
    pub fn open(self: &Arc<Self>, bus: Uid) -> TailReceiver {
        let mut open = self.open.write();
        let key = (bus, open.next);
        open.next += 1;
        let buffer = Arc::<TailBuffer>::default();
        open.of_bus.insert(key, Arc::clone(&buffer));
        self.count.store(open.of_bus.len(), Ordering::Release);
        TailReceiver { tails: Arc::clone(self), key, buffer }
    }

    /// Whether the bus has an open tail.
    pub(crate) fn is_watched(&self, bus: Uid) -> bool {
        self.count.load(Ordering::Acquire) > 0
            && self.open.read().of_bus.range((bus, 0)..=(bus, u64::MAX)).next().is_some()
    }

    /// Copies accepted events to the tails of their buses.
    pub(crate) fn broadcast(&self, events: &[(Uid, AcceptedEvent)]) {
        if events.is_empty() || self.count.load(Ordering::Acquire) == 0 {
            return;
        }
        let open = self.open.read();
        for (bus, accepted) in events {
            for (_, buffer) in open.of_bus.range((*bus, 0)..=(*bus, u64::MAX)) {
                buffer.push(accepted);
            }
        }
    }
}

/// A subscription to a bus's events, closed on drop.
pub struct TailReceiver {
    tails: Arc<TailRegistry>,
    key: (Uid, u64),
    buffer: Arc<TailBuffer>,
}

impl TailReceiver {
    /// Returns the next buffered item, if any.
    #[must_use]
    pub fn try_next(&self) -> Option<TailItem> {
        self.buffer.take()
    }

    /// Waits for the next item, in order of acceptance. Cancel safe.
    pub async fn next(&self) -> TailItem {
        loop {
            // `Notify` remembers a notification that arrives before the wait.
            match self.buffer.take() {
                Some(passed) => return passed,
                None => self.buffer.told.notified().await,
            }
        }
    }
}

impl Drop for TailReceiver {
    fn drop(&mut self) {
        let mut open = self.tails.open.write();
        open.of_bus.remove(&self.key);
        self.tails.count.store(open.of_bus.len(), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passing(number: u8, bytes: usize) -> AcceptedEvent {
        AcceptedEvent { id: EventId([number; 16]), text: Bytes::from(vec![b'x'; bytes]) }
    }

    fn all(tap: &TailReceiver) -> Vec<Result<u8, u64>> {
        let told = std::iter::from_fn(|| tap.buffer.take());
        told.map(|passed| match passed {
            TailItem::Event(accepted) => Ok(accepted.id.0[0]),
            TailItem::Missed(count) => Err(count),
        })
        .collect()
    }

    fn pass(tails: &TailRegistry, bus: u64, accepted: AcceptedEvent) {
        tails.broadcast(&[(Uid(bus), accepted)]);
    }

    #[test]
    fn tail_receives_new_events_of_its_bus() {
        let tails = Arc::new(TailRegistry::default());
        pass(&tails, 7, passing(0, 9));
        let first = tails.open(Uid(7));
        pass(&tails, 7, passing(1, 9));
        let second = tails.open(Uid(7));
        let other = tails.open(Uid(8));
        pass(&tails, 7, passing(2, 9));
        tails.broadcast(&[(Uid(9), passing(3, 9)), (Uid(7), passing(4, 9)), (Uid(8), passing(5, 9))]);
        assert_eq!([7, 8, 9].map(|bus| tails.is_watched(Uid(bus))), [true, true, false]);
        assert_eq!(all(&first), [Ok(1), Ok(2), Ok(4)]);
        assert_eq!(all(&second), [Ok(2), Ok(4)]);
        assert_eq!(all(&other), [Ok(5)]);
        drop((first, other));
        pass(&tails, 7, passing(6, 9));
        assert_eq!(all(&second), [Ok(6)]);
        drop(second);
        assert_eq!(tails.count.load(Ordering::Acquire), 0);
        assert!(tails.open.read().of_bus.is_empty());
    }

    #[test]
    fn slow_tail_gets_a_count_of_missed_events() {
        let tails = Arc::new(TailRegistry::default());
        let tap = tails.open(Uid(7));
        (0..TAIL_LIMIT_EVENTS + 3).for_each(|_| pass(&tails, 7, passing(1, 1)));
        // This event would fit, but buffering it would hide the position of the gap.
        assert_eq!(tap.buffer.take(), Some(TailItem::Event(passing(1, 1))));
        pass(&tails, 7, passing(2, 1));
        let told = all(&tap);
        assert_eq!((told.len(), told.last()), (TAIL_LIMIT_EVENTS, Some(&Err(4))));
        pass(&tails, 7, passing(3, 1));
        assert_eq!(all(&tap), [Ok(3)]);
        for _ in 0..3 {
            pass(&tails, 7, passing(4, TAIL_LIMIT_BYTES / 2));
        }
        assert_eq!(all(&tap), [Ok(4), Ok(4), Err(1)]);
        assert_eq!(tap.buffer.waiting.lock().bytes, 0);
    }

    #[tokio::test]
    async fn waiting_tail_wakes_on_a_new_event() {
        let tails = Arc::new(TailRegistry::default());
        let tap = tails.open(Uid(7));
        let (heard, ()) = tokio::join!(tap.next(), async { pass(&tails, 7, passing(5, 1)) });
        assert_eq!(heard, TailItem::Event(passing(5, 1)));
    }

    #[test]
    fn debug_output_omits_event_content() {
        assert!(!format!("{:?}", passing(1, 20)).contains("xxx"));
    }
}
