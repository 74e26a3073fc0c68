//! Wire format of the match stamp, which says who gets an event.
//!
//! In: only prost.
//! Out: the stamp and its parts.
//! Never: changes the bytes of a stamp, to which its event's frame is bound.

mod wire;

use prost::Message;
use smallvec::SmallVec;

use bascule_model::id;

use super::{ArchiveStamp, OrderStamp};
use crate::codec;

/// The match stamp: the rules and queues that an event matched when it was accepted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Control index of the view used for matching.
    pub control_index: u64,
    /// Uids of matched rules, ascending.
    pub rules: SmallVec<u64, 2>,
    /// Queue targets without a transformation, sorted by uid. Their messages are created together with the event.
    pub direct: SmallVec<DirectTarget, 1>,
    /// The number of bus-to-bus hops so far.
    pub hops: u32,
    /// The archives that keep the event. Since feature level 1.
    pub archives: Option<ArchiveStamp>,
    /// What a validator found invalid in the event. Since feature level 2.
    pub violation: Option<Box<ViolationStamp>>,
    /// Set if the event has an ordering key. Since feature level 3.
    pub order: Option<Box<OrderStamp>>,
}

impl Stamp {
    /// Returns why the event is to be quarantined, if it is.
    #[must_use]
    pub fn quarantine(&self) -> Option<&str> {
        self.violation.as_ref().filter(|violation| violation.is_quarantined).map(|violation| violation.message.as_str())
    }

    /// Returns the MAC of the ordering key if the target gets the event in order.
    #[must_use]
    pub fn key_for(&self, target: u64) -> Option<&[u8]> {
        self.order_for(target).map(|order| &order.key[..])
    }

    /// Returns the part about order if the target gets the event in order.
    #[must_use]
    pub fn order_for(&self, target: u64) -> Option<&OrderStamp> {
        self.order.as_deref().filter(|order| order.targets.binary_search(&target).is_ok())
    }

    /// Returns the targets that never hold back the watermark: the direct ones, and then the ordered ones.
    pub fn tracked_apart(&self) -> impl Iterator<Item = u64> {
        let ordered = self.order.iter().flat_map(|order| &order.targets).copied();
        self.direct.iter().map(|direct| direct.target).chain(ordered)
    }
}

/// What a validator found invalid in an event that it did not refuse.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ViolationStamp {
    /// Names the path, the rule and the schema. It is the stored form of a `routing::event_text::EventText`.
    #[prost(string, tag = "1")]
    pub message: String,
    /// Whether the event becomes a dead letter of its bus. It then has no rules, queues or archives.
    #[prost(bool, tag = "2")]
    pub is_quarantined: bool,
    /// Whether it is quarantined however many dead letters the bus has. Always set since feature level 3.
    #[prost(bool, tag = "3")]
    pub is_unlimited: bool,
}

/// A queue target whose message is created when the event is applied.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DirectTarget {
    /// The target's uid, from which the message's delivery id is derived. The dispatcher skips this target.
    #[prost(uint64, tag = "1")]
    pub target: u64,
    /// The queue's uid.
    #[prost(uint64, tag = "2")]
    pub queue: u64,
    /// The uid of the matching rule.
    #[prost(uint64, tag = "3")]
    pub rule: u64,
}

/// Hashes a match stamp. Encrypted frames are bound to this hash, so rows store it with the frame.
#[must_use]
pub fn stamp_hash(stamp: &Stamp) -> [u8; 16] {
    // This is `codec::encode` without its allocation.
    let mut bytes = SmallVec::<u8, 128>::new();
    bytes.resize(1 + stamp.encoded_len(), codec::VERSION);
    stamp.encode_raw(&mut &mut bytes[1..]);
    id::hash("stamp", &[&bytes])
}
