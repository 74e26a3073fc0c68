//! Adapts the number of a forwarder's attempts in flight to the network.
//!
//! A fast network with high latency needs thousands of events in flight. On a slow one, as many would make every call
//! miss its time limit, and nothing would arrive.

use crate::limits::{FORWARDER_OPEN_FIRST_ATTEMPTS, FORWARDER_OPEN_LIMIT_ATTEMPTS};

/// Below this duration of an attempt, the window grows up to fourfold per round trip.
const FAST_MS: u64 = 1_000;
/// Below this duration the window doubles per round trip; otherwise it shrinks.
const SLOW_MS: u64 = 4_000;
/// The window grows only while this fraction of it is in use, since a few events do not show the bandwidth.
const USED_DIVISOR: usize = 8;

/// How many attempts may be in flight.
#[derive(Debug, Clone, Copy)]
pub(super) struct SendWindow(pub(super) usize);

impl SendWindow {
    pub(super) const FIRST: Self = Self(FORWARDER_OPEN_FIRST_ATTEMPTS);

    /// Records an attempt that the other region answered, while `open` were in flight.
    pub(super) fn answered(&mut self, took_ms: u64, open: usize) {
        let attempts = match took_ms {
            SLOW_MS.. => self.0 - 1,
            _ if open * USED_DIVISOR < self.0 => self.0,
            FAST_MS.. => self.0 + 1,
            _ => self.0 + 3,
        };
        self.0 = attempts.clamp(1, FORWARDER_OPEN_LIMIT_ATTEMPTS);
    }

    /// Records an attempt that did not get through. If that took long, the network may have been congested.
    pub(super) fn failed(&mut self, took_ms: u64) {
        self.0 = if took_ms >= SLOW_MS { 1 } else { self.0.min(Self::FIRST.0) };
    }
}
