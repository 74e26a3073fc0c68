//! State shared by the subscribers. Checks that every subscriber receives messages between kills, and that none starves
//! while there is a backlog.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::queue::history::QueueHistory;

/// A subscriber that gets nothing for this long despite a large backlog is stuck.
pub const STUCK: Duration = Duration::from_secs(20);
/// A large backlog: more messages than other subscribers can consume between two checks.
pub const LARGE_BACKLOG: u64 = 500;
/// The ordinal of the message that the forgetful subscriber does not record.
const FORGOTTEN: u64 = 50;

/// Where a subscriber's messages come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stream {
    /// A stream that was opened before the last kill.
    Old,
    /// No stream, or a stream that has not responded yet.
    Opening,
    /// A stream that was opened after the last kill.
    Fresh,
}

/// The progress of one subscriber.
#[derive(Debug, Clone)]
pub struct SubscriberProgress {
    /// Its last state, by name.
    pub state: String,
    /// The total number of messages received.
    pub received: u64,
    /// Messages received on streams opened after the last kill.
    pub lately: u64,
    stream: Stream,
    /// The time of the last such message, or of the last reset.
    served: Instant,
    /// How long the backlog has been large since then.
    starved: Duration,
    is_stuck: bool,
}

/// The state of all subscribers in the current period between kills.
#[derive(Debug)]
struct PeriodState {
    standings: Vec<SubscriberProgress>,
    /// Subscribers may open streams.
    is_open: bool,
    kills: u64,
    /// True from just before a kill until the daemon is dead.
    is_dying: bool,
    /// The time of the last successful check, if the backlog was large.
    plenty_at: Option<Instant>,
    /// How long the backlog has been large since the last kill.
    plenty: Duration,
    /// The number of checks that found a large backlog.
    plenty_looks: u64,
}

/// The state shared by all subscribers.
#[derive(Debug)]
pub struct SubscriberMonitor {
    history: Mutex<QueueHistory>,
    period: Mutex<PeriodState>,
    counts: Mutex<Counts>,
    stopping: watch::Sender<bool>,
    /// The number of visible messages at the last successful check.
    visible: AtomicU64,
    /// The number of messages that the forgetful subscriber has received.
    forgetting: AtomicU64,
}

/// Counters and findings about streams.
#[derive(Debug, Clone, Default)]
pub struct Counts {
    /// The number of reports of each stream state.
    pub states: BTreeMap<String, u64>,
    /// The number of ended streams by reason.
    pub ends: BTreeMap<String, u64>,
    /// The total credits of streams that ended without a graceful close.
    pub lent: u64,
    /// Streams that the client library stopped retrying.
    pub given_up: Vec<String>,
    /// Subscribers that were stuck.
    pub stuck: Vec<String>,
    /// Subscribers that got nothing between two kills.
    pub unserved: Vec<String>,
    /// Periods between kills in which the backlog was never large.
    pub scarce: Vec<String>,
    /// The fewest messages that any subscriber got between two kills.
    pub least: Option<u64>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SubscriberMonitor {
    /// Creates the state for `subscribers` subscribers.
    #[must_use]
    pub fn new(subscribers: usize) -> Self {
        let progress = SubscriberProgress {
            state: "NONE".to_owned(),
            received: 0,
            lately: 0,
            stream: Stream::Opening,
            served: Instant::now(),
            starved: Duration::ZERO,
            is_stuck: false,
        };
        let standings = vec![progress; subscribers];
        Self {
            history: Mutex::default(),
            period: Mutex::new(PeriodState {
                standings,
                is_open: false,
                kills: 0,
                is_dying: false,
                plenty_at: None,
                plenty: Duration::ZERO,
                plenty_looks: 0,
            }),
            counts: Mutex::default(),
            stopping: watch::Sender::new(false),
            visible: AtomicU64::new(0),
            forgetting: AtomicU64::new(0),
        }
    }

    /// Locks and returns the message history.
    pub fn history(&self) -> MutexGuard<'_, QueueHistory> {
        locked(&self.history)
    }

    /// Returns a copy of the counters.
    #[must_use]
    pub fn counts(&self) -> Counts {
        locked(&self.counts).clone()
    }

    /// Returns the progress of every subscriber.
    #[must_use]
    pub fn standings(&self) -> Vec<SubscriberProgress> {
        locked(&self.period).standings.clone()
    }

    /// Whether the subscribers should stop.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Waits until the subscribers should stop.
    pub async fn stopped(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.stopping.subscribe().wait_for(|stopping| *stopping).await;
    }

    /// Tells the subscribers to stop.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Whether this message is the one to be forgotten.
    #[must_use]
    pub fn forget(&self) -> bool {
        self.forgetting.fetch_add(1, Ordering::Relaxed) + 1 == FORGOTTEN
    }

    /// Returns the last known number of visible messages.
    #[must_use]
    pub fn visible(&self) -> u64 {
        self.visible.load(Ordering::Relaxed)
    }

    fn standing(&self, subscriber: usize, change: impl FnOnce(&mut SubscriberProgress)) {
        if let Some(progress) = locked(&self.period).standings.get_mut(subscriber) {
            change(progress);
        }
    }

    /// Allows the subscribers to open streams.
    pub fn open(&self) {
        locked(&self.period).is_open = true;
        self.start_period();
    }

    /// Announces that a subscriber is opening a stream, and returns the number of kills so far. Returns `None` before
    /// the start. Also returns `None` during a kill, because the stream could reach either the old or the new daemon.
    #[must_use]
    pub fn opens(&self, subscriber: usize) -> Option<u64> {
        let mut period = locked(&self.period);
        if period.is_dying || !period.is_open {
            return None;
        }
        if let Some(progress) = period.standings.get_mut(subscriber) {
            progress.stream = Stream::Opening;
        }
        Some(period.kills)
    }

    /// Whether no kill happened while the stream was opening. Otherwise it must be reopened.
    #[must_use]
    pub fn opened(&self, kills: u64) -> bool {
        locked(&self.period).kills == kills
    }

    /// Records a message and returns whether its stream was opened after the last kill. Only such messages show that
    /// the current daemon works.
    #[must_use]
    pub fn received(&self, subscriber: usize) -> bool {
        let mut is_fresh = false;
        self.standing(subscriber, |progress| {
            progress.received += 1;
            is_fresh = progress.stream == Stream::Fresh;
            if is_fresh {
                progress.lately += 1;
                (progress.served, progress.starved, progress.is_stuck) = (Instant::now(), Duration::ZERO, false);
            }
        });
        is_fresh
    }

    /// Records a stream's state. Every stream reports one before its first message.
    pub fn state(&self, subscriber: usize, name: &str) {
        let name = name.strip_prefix("SUBSCRIPTION_STATE_").unwrap_or(name);
        *locked(&self.counts).states.entry(name.to_owned()).or_default() += 1;
        self.standing(subscriber, |progress| {
            name.clone_into(&mut progress.state);
            if progress.stream == Stream::Opening {
                progress.stream = Stream::Fresh;
            }
        });
    }

    /// Records that a stream broke, so later messages come from a new stream.
    pub fn broke(&self, subscriber: usize) {
        self.standing(subscriber, |progress| progress.stream = Stream::Opening);
    }

    /// Records the end of a stream. Up to `credits` messages may have been lost in transit.
    pub fn ended(&self, subscriber: usize, code: &str, credits: u32) {
        let mut counts = locked(&self.counts);
        *counts.ends.entry(code.to_owned()).or_default() += 1;
        counts.lent += u64::from(credits);
        drop(counts);
        self.standing(subscriber, |progress| progress.state = format!("ended: {code}"));
    }

    /// Records that the client gave up on a stream, which must not happen for transient errors.
    pub fn gave_up(&self, subscriber: usize, code: &str, credits: u32) {
        self.ended(subscriber, code, credits);
        locked(&self.counts).given_up.push(format!("subscriber {subscriber}: {code}"));
    }

    /// Announces a kill. From now on, existing streams count as old.
    pub fn dying(&self) {
        self.end_period();
        let mut period = locked(&self.period);
        period.is_dying = true;
        period.standings.iter_mut().for_each(|progress| progress.stream = Stream::Old);
    }

    /// Records that the daemon is dead. New streams will connect to the next process.
    pub fn dead(&self) {
        self.history().killed();
        let mut period = locked(&self.period);
        period.is_dying = false;
        period.kills += 1;
        for progress in period.standings.iter_mut().filter(|progress| progress.stream == Stream::Fresh) {
            progress.stream = Stream::Old;
        }
    }

    /// Resets the starvation tracking once the daemon is ready again.
    pub fn start_period(&self) {
        let mut period = locked(&self.period);
        (period.plenty_at, period.plenty, period.plenty_looks) = (None, Duration::ZERO, 0);
        for progress in &mut period.standings {
            (progress.served, progress.starved, progress.is_stuck) = (Instant::now(), Duration::ZERO, false);
        }
    }

    /// Ends the current period, at a kill or at the end of the campaign. Checks that every subscriber received a
    /// message during the period. Also checks that the backlog was large, or the first check would mean nothing.
    pub fn end_period(&self) {
        let mut period = locked(&self.period);
        let (after, plenty_s) = (period.kills, period.plenty.as_secs());
        let mut counts = locked(&self.counts);
        if period.plenty_looks == 0 {
            counts.scarce.push(format!("after {after} kills never {LARGE_BACKLOG} were visible"));
        }
        for (subscriber, progress) in period.standings.iter_mut().enumerate() {
            if progress.lately == 0 {
                let state = &progress.state;
                let text = format!("after {after} kills subscriber {subscriber} got nothing, last {state}");
                counts.unserved.push(format!("{text}; there was plenty for {plenty_s} s"));
            }
            counts.least = Some(counts.least.map_or(progress.lately, |before| before.min(progress.lately)));
            progress.lately = 0;
        }
    }

    /// Returns whether every subscriber got a message since the last kill, and whether the backlog was large.
    #[must_use]
    pub fn served(&self) -> (bool, bool) {
        let period = locked(&self.period);
        (period.standings.iter().all(|progress| progress.lately > 0), period.plenty_looks > 0)
    }

    /// Whether the backlog has been large since the last kill.
    #[must_use]
    pub fn has_seen_backlog(&self) -> bool {
        locked(&self.period).plenty_looks > 0
    }

    /// Returns how long the backlog has been large since the last kill.
    #[must_use]
    pub fn plenty(&self) -> Duration {
        locked(&self.period).plenty
    }

    /// Records the number of visible messages. Failed checks (`None`) are ignored.
    pub fn record_backlog(&self, visible: Option<u64>) {
        let Some(visible) = visible else { return };
        self.visible.store(visible, Ordering::Relaxed);
        let (mut stuck, mut period) = (Vec::new(), locked(&self.period));
        let is_plenty = visible >= LARGE_BACKLOG;
        // An interval counts only if the backlog was large at both ends.
        let passed = period.plenty_at.filter(|_| is_plenty).map_or(Duration::ZERO, |at| at.elapsed());
        period.plenty_at = is_plenty.then(Instant::now);
        period.plenty += passed;
        period.plenty_looks += u64::from(is_plenty);
        for (subscriber, progress) in period.standings.iter_mut().enumerate() {
            progress.starved += passed.min(progress.served.elapsed());
            if progress.starved >= STUCK && !progress.is_stuck {
                progress.is_stuck = true;
                let starved_s = progress.starved.as_secs();
                stuck.push(format!("subscriber {subscriber} got nothing for {starved_s} s, last {}", progress.state));
            }
        }
        drop(period);
        locked(&self.counts).stuck.extend(stuck);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a series of checks, `seconds` apart.
    fn looks(shared: &SubscriberMonitor, visible: &[Option<u64>], seconds: u64) {
        for visible in visible {
            let passed = Duration::from_secs(seconds);
            let mut period = locked(&shared.period);
            period.plenty_at = period.plenty_at.and_then(|at| at.checked_sub(passed));
            for progress in &mut period.standings {
                progress.served = progress.served.checked_sub(passed).unwrap_or(progress.served);
            }
            drop(period);
            shared.record_backlog(*visible);
        }
    }

    fn serve(shared: &SubscriberMonitor, subscriber: usize) -> bool {
        shared.state(subscriber, "SUBSCRIPTION_STATE_ACTIVE");
        shared.received(subscriber)
    }

    #[test]
    fn subscriber_without_messages_during_a_backlog_is_stuck() {
        let shared = SubscriberMonitor::new(2);
        shared.state(1, "SUBSCRIPTION_STATE_NO_LEADER");
        let (plenty, few) = (Some(LARGE_BACKLOG), Some(LARGE_BACKLOG - 1));
        // Failed checks and small backlogs neither add to the starvation time nor reset it.
        for (seen, seconds, is_stuck) in [
            (vec![plenty, plenty, plenty], 5, false),
            (vec![few, few, few, None, None], 9, false),
            (vec![plenty], 9, false),
            (vec![None, None, plenty], 3, false),
            (vec![plenty], 2, true),
            (vec![plenty, plenty], 9, true),
        ] {
            assert!(serve(&shared, 0));
            looks(&shared, &seen, seconds);
            assert_eq!(shared.counts().stuck.len(), usize::from(is_stuck), "{seen:?}");
        }
        let stuck = shared.counts().stuck;
        assert!(stuck[0].starts_with("subscriber 1 got nothing for 2"), "{stuck:?}");
        assert!(stuck[0].ends_with("last NO_LEADER"), "{stuck:?}");
        // A daemon restart resets the starvation time.
        let shared = SubscriberMonitor::new(1);
        looks(&shared, &[plenty, plenty], 19);
        shared.start_period();
        looks(&shared, &[plenty, plenty], 19);
        assert_eq!(shared.counts().stuck.len(), 0);
    }

    #[test]
    fn only_streams_opened_after_a_kill_count_as_served() {
        let shared = SubscriberMonitor::new(1);
        assert!(!shared.received(0), "before its first word");
        assert!(serve(&shared, 0));
        assert_eq!(shared.opens(0), None, "the doors are closed");
        shared.open();
        shared.dying();
        assert_eq!(shared.opens(0), None);
        assert!(!serve(&shared, 0), "what lay in the client's inbox");
        shared.dead();
        shared.start_period();
        assert!(!serve(&shared, 0), "the same, after the start");
        assert_eq!(shared.served(), (false, false));
        shared.broke(0);
        assert!(!shared.received(0), "no word of the new stream yet");
        assert!(serve(&shared, 0));
        shared.record_backlog(Some(LARGE_BACKLOG));
        assert_eq!(shared.served(), (true, true));
        // Open one stream normally, and one during a kill.
        let kills = shared.opens(0).unwrap();
        assert!(shared.opened(kills) && serve(&shared, 0));
        let kills = shared.opens(0).unwrap();
        shared.dying();
        assert!(!serve(&shared, 0));
        shared.dead();
        assert!(!shared.opened(kills));
    }

    #[test]
    fn periods_without_messages_or_backlog_are_reported() {
        let shared = SubscriberMonitor::new(2);
        assert!(serve(&shared, 0) && serve(&shared, 0) && serve(&shared, 1));
        shared.record_backlog(Some(LARGE_BACKLOG));
        shared.dying();
        shared.dead();
        shared.start_period();
        assert_eq!((shared.counts().unserved.len(), shared.counts().scarce.len()), (0, 0));
        shared.broke(0);
        assert!(serve(&shared, 0) && !serve(&shared, 1));
        shared.record_backlog(Some(LARGE_BACKLOG - 1));
        shared.end_period();
        let counts = shared.counts();
        assert_eq!((counts.unserved.len(), counts.scarce.len(), counts.least), (1, 1, Some(0)));
        assert!(counts.unserved[0].contains("after 1 kills subscriber 1 got nothing"), "{:?}", counts.unserved);
        assert_eq!(shared.standings()[1].received, 2);
    }
}
