//! Remembers who last received or extended each message through this node.
//!
//! A message can be deleted through another node, so this cannot tell what is still in flight. Leaders say that.

use std::collections::HashMap;

use prost::Message;

use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::shard::Receipt;

use super::report::Holder;

/// At least this many of the latest messages are remembered, and at most twice as many.
const GENERATION_MESSAGES: usize = 50_000;

/// Where a message is stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Message)]
pub(crate) struct Place {
    #[prost(uint32, tag = "1")]
    pub(crate) group: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) queue: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) sequence: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) target: u64,
}

impl Place {
    pub(crate) const fn of(group: GroupId, Receipt { queue, sequence, target, .. }: Receipt) -> Self {
        Self { group: group.0, queue, sequence, target }
    }
}

#[derive(Default)]
pub(super) struct Holders {
    newer: HashMap<Place, Holder>,
    older: HashMap<Place, Holder>,
}

impl Holders {
    pub(super) fn set(&mut self, place: Place, consumer: u64, now: Millis) {
        if self.newer.len() >= GENERATION_MESSAGES {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(place, Holder { consumer, at_ms: now.0 });
    }

    pub(super) fn remove(&mut self, place: &Place) {
        self.newer.remove(place);
    }

    pub(super) fn get(&self, place: &Place) -> Holder {
        self.newer.get(place).or_else(|| self.older.get(place)).copied().unwrap_or_default()
    }
}
