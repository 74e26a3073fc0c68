//! Tells whether the work that follows a put keeps up, so that a node can slow its producers down before it stalls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::EventPublisher;

/// The part of a node that is slower than its puts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lag {
    /// Writing rows to the table database, usually because compaction is behind.
    Storage,
    /// Starting deliveries. A slow target does not cause this, because its lane is detached.
    Delivery,
}

/// Reports [`Lag::Delivery`] until it is dropped.
#[derive(Debug)]
pub struct DeliveryLag(Arc<AtomicUsize>);

impl Drop for DeliveryLag {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl EventPublisher {
    /// Returns what is behind on this node, if anything.
    #[must_use]
    pub fn lag(&self) -> Option<Lag> {
        if self.propose.is_storage_behind() {
            return Some(Lag::Storage);
        }
        (self.lagging_dispatchers.load(Ordering::Relaxed) > 0).then_some(Lag::Delivery)
    }

    /// Reports that a dispatcher is behind.
    #[must_use]
    pub fn report_delivery_lag(&self) -> DeliveryLag {
        self.lagging_dispatchers.fetch_add(1, Ordering::Relaxed);
        DeliveryLag(Arc::clone(&self.lagging_dispatchers))
    }
}
