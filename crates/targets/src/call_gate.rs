//! Makes the attempts of a target wait, in the order of their arrival, until its [`Window`] has room.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use bascule_model::ambient::Clock;
use bascule_model::arn::Arn;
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

    /// Waits for room at a target.
    pub async fn enter(&self, target: Uid, arn: &Arn, bounds: Bounds) -> Slot {
        let gate = self.gate(target, arn, bounds);
        loop {
            let mut granted = match gate.start_or_queue() {
                Ok(slot) => return slot,
                Err(granted) => granted,
            };
            // Attempts that hang make room without ending.
            loop {
                match tokio::time::timeout(Duration::from_millis(WINDOW_CHECK_MS), &mut granted).await {
                    Ok(Ok(slot)) => return slot,
                    Ok(Err(_)) => break,
                    Err(_) => gate.admit(None),
                }
            }
        }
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
        let state = GateState { window: Window::new(bounds), waiting: VecDeque::new(), last_used: self.clock.boot() };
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
        while let Some(grant) = state.waiting.pop_front() {
            if grant.is_closed() {
                continue;
            }
            let Some(number) = state.window.start(now) else {
                state.waiting.push_front(grant);
                break;
            };
            admitted.push((grant, number));
        }
        // A slot that nobody takes is dropped, which needs the lock.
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
