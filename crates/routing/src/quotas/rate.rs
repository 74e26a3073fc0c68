//! One account's rate of puts on one node. The nodes divide its quota by what it offers to each.

use std::time::Duration;

use bascule_model::time::BootMillis;

const SECOND_NS: u64 = 1_000_000_000;

#[derive(Default)]
pub(super) struct Rate {
    /// When all accepted events are paid for. Unlike `model::rate::Bucket`, this charges a batch in full even if it
    /// exceeds a second's worth, which a node's small part of a quota often is.
    paid_at_ns: u64,
    second: u64,
    /// The events that were offered in that second, and in the one before.
    offered: [u32; 2],
}

impl Rate {
    /// The events that were offered in the last whole second, also the refused ones.
    pub(super) fn offered(&self, now: BootMillis) -> u32 {
        match (now.0 / 1_000).saturating_sub(self.second) {
            0 => self.offered[1],
            1 => self.offered[0],
            _ => 0,
        }
    }

    /// Takes events, or returns the time until it can. A quota of zero takes all.
    pub(super) fn take(&mut self, quota: u32, elsewhere: &[u32], events: u32, now: BootMillis) -> Result<(), Duration> {
        if now.0 / 1_000 > self.second {
            (self.offered, self.second) = ([0, self.offered(now)], now.0 / 1_000);
        }
        self.offered[0] = self.offered[0].saturating_add(events);
        if quota == 0 {
            return Ok(());
        }
        let now_ns = now.0 * 1_000_000;
        if let Some(wait_ns) = self.paid_at_ns.checked_sub(now_ns + SECOND_NS) {
            return Err(Duration::from_millis(wait_ns / 1_000_000 + 1));
        }
        let (left, nodes) = contested(quota, elsewhere);
        self.paid_at_ns = self.paid_at_ns.max(now_ns) + SECOND_NS * nodes / left * u64::from(events);
        Ok(())
    }
}

/// Nodes that need less than an equal part get what they need. Returns the rest, and how many nodes divide it.
fn contested(quota: u32, elsewhere: &[u32]) -> (u64, u64) {
    let mut needs = elsewhere.to_vec();
    needs.sort_unstable();
    needs.iter().map(|need| u64::from(*need)).fold((quota.into(), needs.len() as u64 + 1), |(left, nodes), need| {
        if need * nodes < left { (left - need, nodes - 1) } else { (left, nodes) }
    })
}
