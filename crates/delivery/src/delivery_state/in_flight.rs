//! Tracks commands in flight.

use std::collections::BTreeSet;

use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::codec::shard::{DeadLetter, DetachReason, Outcome, ParkedDelivery as OwedRow};
use bascule_statemachine::shard::reply::Reply;

/// A command in flight, with the data needed to handle its reply or retry it.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum InFlightCommand {
    Checkpoint { outcomes: Vec<Outcome> },
    Park { target: Uid, rows: Vec<OwedRow> },
    Detach { target: Uid, pending: BTreeSet<Sequence>, followed: Sequence, why: DetachReason },
    Attach { target: Uid },
    Dead(DeadLetter),
}

impl InFlightCommand {
    pub(super) fn unconfirmed(&self) -> usize {
        match self {
            Self::Checkpoint { outcomes } => outcomes.len(),
            Self::Dead(_) => 1,
            Self::Park { .. } | Self::Detach { .. } | Self::Attach { .. } => 0,
        }
    }
}

/// A reply that the command cannot produce in this term. After this error, the delivery state must not commit anything.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("unexpected reply `{0:?}` from the state machine to a delivery command")]
pub struct UnexpectedReply(pub Option<Reply>);
