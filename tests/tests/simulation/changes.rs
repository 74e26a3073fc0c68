//! A workload in which two rules send the same keys to a FIFO queue, while an operator changes them over a backlog.
//!
//! Unlike those of the other workloads, its rules, targets and queues are in the control group, and come from each
//! node's view.
//!
//! In: the simulated nodes and a seed.
//! Out: changes, puts and receives, and a record of what the clients saw.
//! Never: a check; the invariants have those.

mod operator;
mod traffic;

use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, Uid};
use bascule_view::View;

pub(crate) use traffic::send;

const RULES: [&str; 2] = ["created", "paid"];
pub(crate) const FIFO_QUEUES: [&str; 2] = ["one.fifo", "two.fifo"];
pub(crate) const KEYS: [u8; 3] = [101, 102, 103];

/// What a consumer did with a message of a FIFO queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FifoStep {
    Received,
    Deleted,
}

/// What the workload's clients saw, in the order in which they did.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// Each event with its key, and whether its put was acknowledged.
    pub(crate) puts: Vec<([u8; 16], u8, bool)>,
    pub(crate) steps: Vec<(&'static str, [u8; 16], FifoStep)>,
}

/// Clones share it.
pub(crate) type Observations = Arc<Mutex<Observed>>;

/// Returns the uid and the shard group of a FIFO queue.
pub(crate) fn fifo_queue(view: &View, name: &str) -> Option<(Uid, GroupId)> {
    let queue = view.queue(AccountId::default(), name)?;
    Some((queue.uid, *bascule_view::group_selector::fifo_groups(view, queue).first()?))
}
