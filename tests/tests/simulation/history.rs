//! The ordered history of client requests and responses.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use bascule_model::uid::{GroupId, NodeId};

use super::clock::Time;

/// An operation on a named queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimOperation {
    /// Creates the queue with this setting.
    Create(u64),
    /// Deletes the queue.
    Delete,
    /// Reads the queue.
    Read,
}

/// The result of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimResult {
    /// The queue with this uid was created or deleted.
    Done(u64),
    /// The queue exists with a different setting.
    Exists,
    /// The queue does not exist.
    Missing,
    /// The uid and setting that a read returned.
    Found(u64, u64),
    /// The operation was not executed.
    Nothing,
    /// The operation may have taken effect, or may still do so.
    Unknown,
}

/// A call to the control group, with logical start and end times.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    /// The node that was called. Only for debug output.
    #[expect(dead_code, reason = "read where the call is printed")]
    pub(crate) node: NodeId,
    pub(crate) name: u64,
    pub(crate) operation: SimOperation,
    pub(crate) began: u64,
    pub(crate) ended: u64,
    pub(crate) told: SimResult,
}

/// How a put ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Acked {
    /// Acknowledged with this group and sequence number. The sequence is zero for a repeat without an ordering key.
    Yes(GroupId, u64),
    /// Certainly not written.
    No,
    /// The event may or may not be stored.
    Unknown,
}

/// A put of one event.
#[derive(Debug, Clone)]
pub(crate) struct Put {
    pub(crate) event: [u8; 16],
    pub(crate) targets: BTreeSet<u64>,
    pub(crate) queued: bool,
    pub(crate) archived: bool,
    #[expect(dead_code, reason = "read where the put is printed")]
    pub(crate) keyed: bool,
    pub(crate) began: u64,
    pub(crate) ended: u64,
    pub(crate) acked: Acked,
}

/// All tries to put one event with an ordering key and a client token.
#[derive(Debug, Clone)]
pub(crate) struct OrderedPut {
    pub(crate) key: u8,
    pub(crate) token: [u8; 16],
    /// Each try gives the event a new id, as a server does.
    pub(crate) ids: Vec<[u8; 16]>,
    /// The id and place that each answer named, including the answers that were lost.
    pub(crate) answers: Vec<([u8; 16], Acked)>,
}

/// What a consumer saw of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageObservation {
    /// Received by a call that started at this logical time.
    Received(u64),
    /// Deletion was confirmed at this logical time.
    Deleted(u64),
}

#[derive(Default)]
struct State {
    next: u64,
    calls: Vec<Call>,
    puts: Vec<Put>,
    ordered: Vec<OrderedPut>,
    seen: Vec<([u8; 16], MessageObservation)>,
    lines: Vec<String>,
}

/// The history of one simulation. Clones share it.
#[derive(Clone)]
pub(crate) struct History {
    time: Time,
    /// Whether lines are printed as they are recorded.
    traced: bool,
    state: Arc<Mutex<State>>,
}

impl History {
    pub(crate) fn new(time: Time) -> Self {
        let traced = std::env::var_os("BASCULE_SIMULATION_TRACE").is_some();
        Self { time, traced, state: Arc::default() }
    }

    /// Advances the logical clock and returns its value.
    pub(crate) fn tick(&self) -> u64 {
        let mut state = self.state.lock();
        state.next += 1;
        state.next
    }

    pub(crate) fn call(&self, call: Call) {
        self.line(&format!("{call:?}"));
        self.state.lock().calls.push(call);
    }

    pub(crate) fn put(&self, put: Put) {
        self.line(&format!("{put:?}"));
        self.state.lock().puts.push(put);
    }

    pub(crate) fn put_in_order(&self, put: OrderedPut) {
        self.line(&format!("{put:?}"));
        self.state.lock().ordered.push(put);
    }

    pub(crate) fn see(&self, event: [u8; 16], seen: MessageObservation) {
        self.line(&format!("{} {seen:?}", hex::encode(event)));
        self.state.lock().seen.push((event, seen));
    }

    /// Records a free-form line.
    pub(crate) fn line(&self, text: &str) {
        let line = format!("{} {text}", self.time.ms());
        if self.traced {
            let _ = writeln!(std::io::stderr(), "{line}");
        }
        self.state.lock().lines.push(line);
    }

    pub(crate) fn calls(&self) -> Vec<Call> {
        self.state.lock().calls.clone()
    }

    pub(crate) fn puts(&self) -> Vec<Put> {
        self.state.lock().puts.clone()
    }

    /// Those of one key are in the order in which they were put.
    pub(crate) fn ordered_puts(&self) -> Vec<OrderedPut> {
        self.state.lock().ordered.clone()
    }

    pub(crate) fn seen(&self) -> Vec<([u8; 16], MessageObservation)> {
        self.state.lock().seen.clone()
    }

    /// Operations so far.
    pub(crate) fn operations(&self) -> usize {
        let state = self.state.lock();
        state.calls.len() + state.puts.len() + state.seen.len()
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.state.lock().lines.clone()
    }

    /// Returns a hash of the whole history, including its timing.
    pub(crate) fn hash(&self) -> String {
        let mut hash = Sha256::new();
        for line in &self.state.lock().lines {
            hash.update(line);
            hash.update("\n");
        }
        hex::encode(hash.finalize())
    }
}
