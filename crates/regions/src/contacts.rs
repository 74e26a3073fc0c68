//! Remembers this node's last contact and last error with each linked region.

use bascule_routing::regions::Side;

/// This node's memory of its contacts.
pub struct Contacts {}

impl Contacts {
    /// Notes that the other region answered, or sent something that was accepted.
    pub fn succeeded(&self, side: Side, region: &str) {}

    /// Notes an error.
    pub fn failed(&self, side: Side, region: &str, message: &str) {}

    /// Adds to the metric of events by outcome, such as `sent`, `stored`, `repeated`, `unmatched` or `refused`.
    pub fn count(&self, side: Side, region: &str, outcome: &'static str, events: u64) {}
}
