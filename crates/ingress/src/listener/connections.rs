//! Tracks a listener's connections and enforces limits on their number and lifetime.
//!
//! In: each connection's address, certificate and frame progress; the time, once a second.
//! Out: connection slots, limited per address; signals to drain or abort connections, even idle ones.
//! Never: blocking one connection while checking another, or an untracked connection.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use bascule_model::ambient::Clock;
use bascule_model::time::BootMillis;
use bascule_pki::peer::Peer;
use bascule_pki::server::ServerTls;

use crate::limits::{
    ADDRESS_LIMIT_HANDSHAKES, LOOK_INTERVAL_MS, LOOKS_TURN_LIMIT_CONNECTIONS, RETIRE_EARLY_LIMIT_MS, RETIRE_EARLY_PART,
    RETIRE_GRACE_MS, RETIRE_SPREAD_PART, UNFINISHED_LIMIT_MS,
};
use crate::listener::cut::Cut;
use crate::listener::retire::Retire;

/// Limits on connections per address and on connection age.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Maximum concurrent connections per address, including handshakes. An IPv6 /64 network counts as one address.
    pub address_limit_connections: usize,
    /// Maximum age of a connection before it is drained.
    pub age_limit_ms: u64,
}

/// The connections of one listener.
pub(super) struct Connections {
    bounds: Bounds,
    clock: Arc<dyn Clock>,
    open: Mutex<Open>,
    refused: Counter<u64>,
    ended: Counter<u64>,
}

#[derive(Default)]
struct Open {
    next: u64,
    live: BTreeMap<u64, Arc<Live>>,
    addresses: BTreeMap<IpAddr, Held>,
}

#[derive(Default)]
struct Held {
    all: usize,
    shaking: usize,
}

/// A connection slot, held from accept until it is dropped.
pub(super) struct Seat {
    connections: Arc<Connections>,
    network: IpAddr,
    shaking: bool,
    live: Option<u64>,
    _place: OwnedSemaphorePermit,
}

/// The state of an established connection, shared with the periodic check.
pub(super) struct Live {
    pub(super) peer: Arc<Peer>,
    pub(super) cut: Cut,
    pub(super) retire: Retire,
    /// When the current incomplete preface, header block or control frame began, in milliseconds since boot; 0 if there
    /// is none.
    pub(super) unfinished_ms: AtomicU64,
    retire_at: BootMillis,
}

/// The result of checking a connection.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    GoesOn,
    Retires,
    Ends(&'static str),
}

impl Connections {
    pub(super) fn new(bounds: Bounds, clock: Arc<dyn Clock>, meter: &Meter) -> Arc<Self> {
        let refused = meter
            .u64_counter("bascule.connections.refused")
            .with_description("Connections closed before or during the TLS handshake, by reason.")
            .build();
        let ended = meter
            .u64_counter("bascule.connections.ended")
            .with_description("Established connections that this node closed, by reason.")
            .build();
        for reason in ["address", "handshake"] {
            refused.add(0, &[KeyValue::new("reason", reason)]);
        }
        for reason in ["flood", "retired", "slow", "unknown"] {
            ended.add(0, &[KeyValue::new("reason", reason)]);
        }
        Arc::new(Self { bounds, clock, open: Mutex::default(), refused, ended })
    }

    /// Reserves a connection slot. Returns `None` if the address is at its limit.
    pub(super) fn seat(self: &Arc<Self>, from: IpAddr, place: OwnedSemaphorePermit) -> Option<Seat> {
        let network = network(from);
        let mut open = self.open.lock();
        let held = open.addresses.entry(network).or_default();
        if held.all >= self.bounds.address_limit_connections || held.shaking >= ADDRESS_LIMIT_HANDSHAKES {
            return None;
        }
        held.all += 1;
        held.shaking += 1;
        drop(open);
        Some(Seat { connections: Arc::clone(self), network, shaking: true, live: None, _place: place })
    }

    /// Counts a connection that was closed before it was established.
    pub(super) fn refused(&self, reason: &'static str) {
        self.refused.add(1, &[KeyValue::new("reason", reason)]);
    }

    /// Counts an established connection that this node closed.
    pub(super) fn ended(&self, reason: &'static str) {
        self.ended.add(1, &[KeyValue::new("reason", reason)]);
    }

    pub(super) fn now(&self) -> BootMillis {
        self.clock.boot()
    }

    /// Checks all connections periodically. Aborts those whose certificate has expired, was revoked or is no longer
    /// trusted, even if they are idle.
    pub(super) async fn watch(&self, tls: &ServerTls) {
        loop {
            tokio::time::sleep(Duration::from_millis(LOOK_INTERVAL_MS)).await;
            let live: Vec<_> = self.open.lock().live.values().cloned().collect();
            for (at, one) in live.iter().enumerate() {
                // After a TLS reload every check verifies a certificate chain, so yield regularly.
                if at % LOOKS_TURN_LIMIT_CONNECTIONS == LOOKS_TURN_LIMIT_CONNECTIONS - 1 {
                    tokio::task::yield_now().await;
                }
                self.look(one, tls);
            }
        }
    }

    fn look(&self, live: &Live, tls: &ServerTls) {
        let known = tls.recheck(&live.peer);
        match live.fate(known.is_ok(), self.clock.boot()) {
            Fate::GoesOn => {}
            Fate::Retires => live.retire.ask(),
            Fate::Ends(reason) => {
                let why = known.err().map(|error| error.to_string());
                tracing::info!(reason, why, "closing a client connection");
                self.ended(reason);
                live.cut.now();
                // Also wake tasks that are not reading and would miss the abort.
                live.retire.ask();
            }
        }
    }
}

impl Live {
    fn fate(&self, known: bool, now: BootMillis) -> Fate {
        let unfinished_ms = self.unfinished_ms.load(Ordering::Relaxed);
        if !known {
            Fate::Ends("unknown")
        } else if unfinished_ms > 0 && now.since(BootMillis(unfinished_ms)) > UNFINISHED_LIMIT_MS {
            Fate::Ends("slow")
        } else if now < self.retire_at {
            Fate::GoesOn
        } else if now.since(self.retire_at) > RETIRE_GRACE_MS {
            Fate::Ends("retired")
        } else {
            Fate::Retires
        }
    }
}

impl Seat {
    /// Registers the connection after its handshake.
    pub(super) fn shaken(&mut self, peer: Arc<Peer>) -> Arc<Live> {
        let Connections { bounds, clock, open, .. } = &*self.connections;
        let (now, wall_ms) = (clock.boot(), clock.wall().0);
        let left_ms = u64::try_from(peer.not_after_unix_s).unwrap_or(0).saturating_mul(1_000).saturating_sub(wall_ms);
        let mut open = open.lock();
        let key = open.next;
        open.next += 1;
        let live = Arc::new(Live {
            peer,
            cut: Cut::default(),
            retire: Retire::default(),
            unfinished_ms: AtomicU64::new(now.0.max(1)),
            retire_at: BootMillis(now.0.saturating_add(retires_in_ms(left_ms, bounds.age_limit_ms, key))),
        });
        open.live.insert(key, Arc::clone(&live));
        if let Some(held) = open.addresses.get_mut(&self.network) {
            held.shaking -= 1;
        }
        (self.live, self.shaking) = (Some(key), false);
        live
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut open = self.connections.open.lock();
        if let Some(key) = self.live {
            open.live.remove(&key);
        }
        if let Some(held) = open.addresses.get_mut(&self.network) {
            held.all -= 1;
            held.shaking -= usize::from(self.shaking);
            if held.all == 0 {
                open.addresses.remove(&self.network);
            }
        }
    }
}

/// Returns the time from the handshake until the connection is drained: its maximum age with jitter, or shortly before
/// its certificate expires, so that a client with a renewed certificate loses no calls. A certificate that is about to
/// expire causes no early drain, because the client would keep reconnecting with it.
fn retires_in_ms(left_ms: u64, age_limit_ms: u64, key: u64) -> u64 {
    let aged = age_limit_ms - (age_limit_ms / RETIRE_SPREAD_PART) * (key % 8) / 8;
    let early_ms = (left_ms / RETIRE_EARLY_PART).min(RETIRE_EARLY_LIMIT_MS);
    if early_ms < LOOK_INTERVAL_MS { aged } else { aged.min(left_ms - early_ms) }
}

/// Returns the key for per-address limits. IPv6 is grouped by /64, because one client usually controls the whole
/// network.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(six) => IpAddr::V6((six.to_bits() & !u128::from(u64::MAX)).into()),
        four => four,
    }
}

#[cfg(test)]
mod tests;
