//! Makes the attempts of a target wait until its [`Window`] has room. They start in the order of their arrival, unless
//! the target is silent: the oldest may then all be events that hang.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use bascule_model::ambient::Clock;
use bascule_model::arn::Arn;
use bascule_model::rate::Bucket;
use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;

use crate::code::DeadLetterCode;
use crate::limits::{WINDOW_CHECK_MS, WINDOW_IDLE_LIMIT_MS};
use crate::outcome::AttemptOutcome;
use crate::window::{Bounds, Ending, Window};

/// The gates of a node, by target.
pub struct CallGates {
    clock: Arc<dyn Clock>,
    gates: Mutex<HashMap<Uid, Arc<Gate>>>,
}

struct Gate {
    /// What was learned holds only for this destination and these settings.
    made_for: (Arn, Bounds),
    clock: Arc<dyn Clock>,
    state: Mutex<GateState>,
}

struct GateState {
    window: Window,
    /// Bounded by the number of attempts that `delivery` has open.
    waiting: VecDeque<oneshot::Sender<Slot>>,
    /// Limits the starts of the attempts that have waited. They passed the rate limit one by one, but could start together.
    rate_per_s: Option<u32>,
    starts: Bucket,
    last_used: BootMillis,
}

/// An attempt's room in a window, until it is dropped.
pub struct Slot {
    gate: Arc<Gate>,
    number: u64,
    ending: Ending,
}

impl CallGates {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, gates: Mutex::default() }
    }

    /// Waits for room at a target, until `keeps_waiting` returns false. `rate` gives the target's calls per second.
    pub async fn enter(
        &self,
        (target, arn): (Uid, &Arn),
        bounds: Bounds,
        rate: impl FnOnce() -> Option<u32>,
        keeps_waiting: impl Fn() -> bool,
    ) -> Option<Slot> {
        let gate = self.gate(target, arn, bounds);
        let mut granted = match gate.start_or_queue() {
            Ok(slot) => return Some(slot),
            Err(granted) => granted,
        };
        let rate_per_s = rate();
        gate.state.lock().rate_per_s = rate_per_s;
        while keeps_waiting() {
            // Unboxed, the timer would be copied with each attempt that has no need to wait.
            match Box::pin(tokio::time::timeout(Duration::from_millis(WINDOW_CHECK_MS), &mut granted)).await {
                Ok(slot) => return slot.ok(),
                // Attempts that hang make room without ending.
                Err(_) => gate.admit(None),
            }
        }
        None
    }

    /// Forgets the windows that have not been used for a while.
    pub fn forget_idle(&self) {
        let now = self.clock.boot();
        let is_recent = |gate: &Gate| now.since(gate.state.lock().last_used) < WINDOW_IDLE_LIMIT_MS;
        self.gates.lock().retain(|_, gate| Arc::strong_count(gate) > 1 || is_recent(gate));
    }

    fn gate(&self, target: Uid, arn: &Arn, bounds: Bounds) -> Arc<Gate> {
        let mut gates = self.gates.lock();
        if let Some(gate) = gates.get(&target).filter(|gate| gate.made_for.1 == bounds && gate.made_for.0 == *arn) {
            return Arc::clone(gate);
        }
        let state = GateState {
            window: Window::new(bounds),
            waiting: VecDeque::new(),
            rate_per_s: None,
            starts: Bucket::default(),
            last_used: self.clock.boot(),
        };
        let gate = Gate { made_for: (arn.clone(), bounds), clock: Arc::clone(&self.clock), state: Mutex::new(state) };
        let gate = Arc::new(gate);
        gates.insert(target, Arc::clone(&gate));
        gate
    }
}

impl Gate {
    fn start_or_queue(self: &Arc<Self>) -> Result<Slot, oneshot::Receiver<Slot>> {
        let (now, mut state) = (self.clock.boot(), self.state.lock());
        if state.waiting.is_empty()
            && let Some(number) = state.window.start(now)
        {
            return Ok(self.slot(number));
        }
        let (grant, granted) = oneshot::channel();
        state.waiting.push_back(grant);
        Err(granted)
    }

    /// Gives the room that there is, after an attempt has `ended`, to those that wait.
    fn admit(self: &Arc<Self>, ended: Option<(u64, Ending)>) {
        let (now, mut admitted) = (self.clock.boot(), Vec::new());
        let mut state = self.state.lock();
        state.last_used = now;
        if let Some((number, ending)) = ended {
            state.window.end(number, ending, now);
        }
        let GateState { window, waiting, rate_per_s, starts, .. } = &mut *state;
        let takes_newest = window.is_silent(now);
        loop {
            while waiting.pop_front_if(|grant| grant.is_closed()).is_some() {}
            while waiting.pop_back_if(|grant| grant.is_closed()).is_some() {}
            if waiting.is_empty() || rate_per_s.is_some_and(|rate| starts.wait_us(rate, 1, now.0) > 0) {
                break;
            }
            let Some(number) = window.start(now) else { break };
            if let Some(rate) = *rate_per_s {
                let _ = starts.take(rate, 1, now.0);
            }
            let next = if takes_newest { waiting.pop_back() } else { waiting.pop_front() };
            admitted.extend(next.map(|grant| (grant, number)));
        }
        // If its attempt has stopped waiting, sending a slot drops it, and that takes the lock again.
        drop(state);
        for (grant, number) in admitted {
            let _ = grant.send(self.slot(number));
        }
    }

    fn slot(self: &Arc<Self>, number: u64) -> Slot {
        Slot { gate: Arc::clone(self), number, ending: Ending::Unknown }
    }
}

impl Slot {
    /// Gives the room back, and lets the window learn from the outcome.
    pub fn end(mut self, outcome: &AttemptOutcome) {
        self.ending = match outcome {
            AttemptOutcome::Accepted => Ending::Accepted,
            AttemptOutcome::Failed { code: DeadLetterCode::Throttling, .. } => Ending::Throttled,
            AttemptOutcome::Failed { code: DeadLetterCode::Timeout, .. } => Ending::TimedOut,
            AttemptOutcome::Failed { code: DeadLetterCode::ConnectionFailure, .. } => Ending::Unknown,
            AttemptOutcome::Failed { .. } | AttemptOutcome::Refused { .. } => Ending::Rejected,
            _ => Ending::Unknown,
        };
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.gate.admit(Some((self.number, self.ending)));
    }
}
