//! What a run observed, as plain data for the verdict. Times are milliseconds since 1970.

use bascule_tests::ledger::{Counts, ReceivedEvent};
use bascule_tests::producers::SentEvent;

use super::machine::MachineLoad;

/// A whole run.
#[derive(Debug, Default)]
pub struct Run {
    /// When all workloads had started. Earlier events must arrive, but have no time limit.
    pub began_ms: u64,
    /// The events of each workload.
    pub lanes: Vec<LaneRecord>,
    /// The injected faults.
    pub episodes: Vec<Episode>,
    /// The turns of the greedy account.
    pub turns: Vec<Turn>,
    /// Clients that gave up, and steps of the campaign that failed.
    pub errors: Vec<String>,
}

/// A time in which one account takes all it can of something.
#[derive(Debug)]
pub struct Turn {
    /// What it takes.
    pub takes: &'static str,
    /// When.
    pub during_ms: std::ops::Range<u64>,
    /// How the machine behaved meanwhile.
    pub machine: MachineLoad,
}

/// The events of one workload.
#[derive(Debug, Default)]
pub struct LaneRecord {
    /// The workload's name.
    pub name: &'static str,
    /// Its puts. The time of a schedule is its due time.
    pub sent: Vec<SentEvent>,
    /// What its destination accepted, oldest first.
    pub arrivals: Vec<Arrival>,
    /// The content of its archive, if it has one.
    pub archived: Option<Vec<ReceivedEvent>>,
    /// The daemon's counters for its target, if it has a rule.
    pub counts: Option<Counts>,
}

/// An event at its destination.
#[derive(Debug, Clone)]
pub struct Arrival {
    /// Which event.
    pub event: ReceivedEvent,
    /// When it arrived.
    pub at_ms: u64,
    /// How often its queue has handed it out; 0 for other destinations.
    pub receive_count: u64,
}

/// What a fault touches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    /// The bad events of this workload.
    BadEvents(&'static str),
    /// The worker of this workload.
    Worker(&'static str),
    /// The node with this id.
    Node(u64),
}

impl std::fmt::Display for Victim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::BadEvents(name) | Self::Worker(name) => write!(f, "`{name}`"),
            Self::Node(id) => write!(f, "node {id}"),
        }
    }
}

/// One fault, from its injection until it has cleared.
#[derive(Debug, Clone)]
pub struct Episode {
    /// The fault's name.
    pub fault: &'static str,
    /// What it touched.
    pub victim: Victim,
    /// When it was injected.
    pub began_ms: u64,
    /// When it was first named.
    pub named_ms: Option<u64>,
    /// The words that named it, or else the last answer.
    pub named_as: String,
    /// Whether it was still named just before its repair.
    pub stayed_named: bool,
    /// When its repair was complete.
    pub repaired_ms: u64,
    /// When all was reported to be well again.
    pub cleared_ms: Option<u64>,
    /// The last answer after the repair.
    pub last_answer: String,
}

impl Episode {
    /// A fault about which nothing is known yet.
    pub const fn new(fault: &'static str, victim: Victim, began_ms: u64) -> Self {
        Self {
            fault,
            victim,
            began_ms,
            named_ms: None,
            named_as: String::new(),
            stayed_named: false,
            repaired_ms: began_ms,
            cleared_ms: None,
            last_answer: String::new(),
        }
    }

    /// The time from its injection until it was named.
    pub fn naming_ms(&self) -> Option<u64> {
        self.named_ms.map(|at| at.saturating_sub(self.began_ms))
    }

    /// The time from its repair until it cleared.
    pub fn clearing_ms(&self) -> Option<u64> {
        self.cleared_ms.map(|at| at.saturating_sub(self.repaired_ms))
    }
}
