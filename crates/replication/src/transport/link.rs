//! Manages the connection to one peer: connects on demand and reconnects with backoff.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

use bascule_model::ambient::{Clock, Entropy, PortFuture, Spawn, TaskKind};
use bascule_model::time::BootMillis;
use bascule_model::uid::NodeId;
use bascule_pki::peer::TlsPeer;
use bascule_pki::peering::PeerTls;

use crate::peers::PeerError;
use crate::transport::abortable_stream::StreamAbortHandle;
use crate::transport::call_slots::CallSlots;
use crate::transport::connections::PeerDirectory;
use crate::transport::limits::{
    BACKOFF_FIRST_MS, BACKOFF_LIMIT_MS, CONNECT_LIMIT_MS, FIRST_WAIT_LIMIT_MS, HANDSHAKE_LIMIT_MS,
    PEER_LIMIT_SNAPSHOTS, RECHECK_INTERVAL_MS, REPLACED_GRACE_MS, STEADY_MS,
};
use crate::transport::outcome::chain;
use crate::transport::wire::{ConnectionDriver, PeerChannel};

/// The dependencies shared by all links.
pub(super) struct LinkContext {
    pub(super) tls: Arc<PeerTls>,
    pub(super) directory: Arc<dyn PeerDirectory>,
    pub(super) spawn: Arc<dyn Spawn>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) entropy: Arc<dyn Entropy>,
}

/// The connection state for one peer and purpose.
pub(super) struct PeerLink {
    peer: NodeId,
    context: Arc<LinkContext>,
    state: Mutex<LinkState>,
    /// Permits for concurrent unary calls.
    pub(super) calls: CallSlots,
    /// Permits for concurrent snapshots.
    pub(super) snapshots: Arc<Semaphore>,
}

type DialOutcome = Option<Result<PeerChannel, String>>;

#[derive(Default)]
struct LinkState {
    wire: Option<PeerChannel>,
    attempt: Option<watch::Receiver<DialOutcome>>,
    /// Consecutive failures. Reset after a connection that was stable.
    failures: u32,
    /// The reason for the last failure.
    why: String,
    not_before: BootMillis,
}

/// An established connection.
struct DialedConnection {
    wire: PeerChannel,
    drive: ConnectionDriver,
    cut: Arc<StreamAbortHandle>,
    server: TlsPeer,
}

/// A failed attempt to connect to one address.
struct DialFailure {
    why: String,
    next: AfterDialFailure,
}

/// Whether to try the next address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AfterDialFailure {
    Address,
    Nothing,
}

/// The connection state as seen by a new call.
enum LinkLookup {
    Wire(PeerChannel),
    Attempt(watch::Receiver<DialOutcome>),
    Nothing(String),
}

impl PeerLink {
    pub(super) fn new(peer: NodeId, context: Arc<LinkContext>) -> Arc<Self> {
        Arc::new(Self {
            peer,
            context,
            state: Mutex::default(),
            calls: CallSlots::new(),
            snapshots: Arc::new(Semaphore::new(PEER_LIMIT_SNAPSHOTS)),
        })
    }

    /// Returns the connection, waiting for it to be established if necessary. If the last attempt failed, reconnects in
    /// the background and fails immediately, so that the caller can try another peer.
    ///
    /// # Errors
    /// Fails if no connection is available.
    pub(super) fn wire(self: &Arc<Self>) -> PortFuture<'_, Result<PeerChannel, PeerError>> {
        Box::pin(self.wait_for_connection())
    }

    /// Connects in the background, unless the link is connected or backs off.
    pub(super) fn connect(self: &Arc<Self>) {
        drop(self.find());
    }

    async fn wait_for_connection(self: &Arc<Self>) -> Result<PeerChannel, PeerError> {
        let unreachable = |why| PeerError::Unreachable { peer: self.peer, why };
        let mut attempt = match self.find() {
            LinkLookup::Wire(wire) => return Ok(wire),
            LinkLookup::Nothing(why) => return Err(unreachable(why)),
            LinkLookup::Attempt(attempt) => attempt,
        };
        let told = async {
            loop {
                if let Some(outcome) = attempt.borrow_and_update().clone() {
                    return outcome;
                }
                if attempt.changed().await.is_err() {
                    return Err("the connection attempt was cancelled".to_owned());
                }
            }
        };
        match tokio::time::timeout(Duration::from_millis(FIRST_WAIT_LIMIT_MS), told).await {
            Ok(outcome) => outcome.map_err(unreachable),
            Err(_) => Err(unreachable(format!("could not connect within {FIRST_WAIT_LIMIT_MS} ms"))),
        }
    }

    fn find(self: &Arc<Self>) -> LinkLookup {
        let now = self.context.clock.boot();
        let mut state = self.state.lock();
        if let Some(wire) = &state.wire {
            // The connection's task records the close and starts the backoff.
            return if wire.is_closed() {
                LinkLookup::Nothing("the connection is closing".to_owned())
            } else {
                LinkLookup::Wire(wire.clone())
            };
        }
        // Discard an attempt whose task exited without a result.
        state.attempt = state.attempt.take().filter(|attempt| attempt.has_changed().is_ok());
        if state.attempt.is_none() && now < state.not_before {
            return LinkLookup::Nothing(state.why.clone());
        }
        let attempt = match &state.attempt {
            Some(attempt) => attempt.clone(),
            None => {
                let (told, attempt) = watch::channel(None);
                state.attempt = Some(attempt.clone());
                let link = Arc::clone(self);
                let work = async move {
                    let outcome = link.attempt().await;
                    told.send_replace(Some(outcome));
                };
                self.context.spawn.spawn(TaskKind::Call, Box::pin(work));
                attempt
            }
        };
        if state.failures > 0 { LinkLookup::Nothing(state.why.clone()) } else { LinkLookup::Attempt(attempt) }
    }

    async fn attempt(self: &Arc<Self>) -> Result<PeerChannel, String> {
        let reconnects = self.context.tls.reconnects();
        let made = self.dial().await;
        let now = self.context.clock.boot();
        let mut state = self.state.lock();
        state.attempt = None;
        match made {
            Ok(DialedConnection { wire, drive, cut, server }) => {
                state.wire = Some(wire.clone());
                let link = Arc::clone(self);
                let work = async move { link.drive_connection(drive, &cut, &server, now, reconnects).await };
                self.context.spawn.spawn(TaskKind::Call, Box::pin(work));
                Ok(wire)
            }
            Err(why) => {
                if state.failures == 0 {
                    tracing::info!(peer = self.peer.0, why, "cannot connect to peer");
                }
                self.failed(&mut state, now, why.clone());
                Err(why)
            }
        }
    }

    /// Tries each known address in turn, so that a node is still found after it has moved.
    async fn dial(&self) -> Result<DialedConnection, String> {
        let mut reasons = Vec::new();
        for address in self.context.directory.addresses(self.peer) {
            match self.dial_at(&address).await {
                Ok(dialed) => return Ok(dialed),
                Err(DialFailure { why, next }) => {
                    reasons.push(format!("`{address}`: {why}"));
                    if next == AfterDialFailure::Nothing {
                        break;
                    }
                }
            }
        }
        Err(if reasons.is_empty() { "its address is not known".to_owned() } else { reasons.join("; ") })
    }

    async fn dial_at(&self, address: &str) -> Result<DialedConnection, DialFailure> {
        let LinkContext { tls, spawn, .. } = &*self.context;
        let limit = Duration::from_millis(CONNECT_LIMIT_MS);
        let elsewhere = |why| DialFailure { why, next: AfterDialFailure::Address };
        let tcp = match tokio::time::timeout(limit, TcpStream::connect(address)).await {
            Ok(Ok(tcp)) => tcp,
            Ok(Err(error)) => return Err(elsewhere(error.to_string())),
            Err(_) => return Err(elsewhere(format!("the connection attempt timed out after {CONNECT_LIMIT_MS} ms"))),
        };
        let _ = tcp.set_nodelay(true);
        let handshake = tls.connect(tcp, self.peer, Duration::from_millis(HANDSHAKE_LIMIT_MS)).await;
        let (stream, server) = handshake.map_err(|error| DialFailure {
            why: chain(&error),
            // The address accepts connections but stays silent. It is probably the right node, and hung.
            next: if matches!(error, bascule_pki::Error::HandshakeTimeout { .. }) {
                AfterDialFailure::Nothing
            } else {
                AfterDialFailure::Address
            },
        })?;
        let wired = PeerChannel::over(stream, Arc::clone(spawn)).await;
        let (wire, drive, cut) =
            wired.map_err(|error| DialFailure { why: chain(&error), next: AfterDialFailure::Nothing })?;
        Ok(DialedConnection { wire, drive, cut, server })
    }

    /// Drives a connection until it closes, its certificate becomes invalid, the peer is removed, or it is replaced.
    async fn drive_connection(
        &self,
        drive: ConnectionDriver,
        cut: &StreamAbortHandle,
        server: &TlsPeer,
        since: BootMillis,
        reconnects: u64,
    ) {
        let mut drive = std::pin::pin!(drive);
        let why = tokio::select! {
            () = self.wait_for_reconnect(reconnects) => {
                // New calls wait for a new connection, while open ones finish on this one.
                *self.state.lock() = LinkState::default();
                let grace = Duration::from_millis(REPLACED_GRACE_MS);
                let _ = tokio::join!(tokio::time::timeout(grace, drive), tokio::time::sleep(grace));
                cut.abort();
                return;
            }
            ended = drive.as_mut() => match ended {
                Ok(()) => "the connection was closed".to_owned(),
                Err(error) => format!("the connection failed: {}", chain(&error)),
            },
            why = self.wait_until_invalid(server) => {
                tracing::warn!(peer = self.peer.0, why, "closing connection to peer");
                cut.abort();
                why
            }
        };
        let now = self.context.clock.boot();
        let mut state = self.state.lock();
        state.wire = None;
        if now.since(since) < STEADY_MS {
            self.failed(&mut state, now, why);
        } else {
            tracing::info!(peer = self.peer.0, why, "lost connection to peer");
            (state.failures, state.not_before, state.why) = (0, BootMillis(0), why);
        }
    }

    async fn wait_for_reconnect(&self, reconnects: u64) {
        while self.context.tls.reconnects() == reconnects {
            tokio::time::sleep(Duration::from_millis(RECHECK_INTERVAL_MS)).await;
        }
    }

    async fn wait_until_invalid(&self, server: &TlsPeer) -> String {
        loop {
            tokio::time::sleep(Duration::from_millis(RECHECK_INTERVAL_MS)).await;
            if let Err(error) = self.context.tls.recheck(server) {
                return chain(&error);
            }
            if self.context.directory.addresses(self.peer).is_empty() {
                return "it is no longer a cluster member".to_owned();
            }
        }
    }

    fn failed(&self, state: &mut LinkState, now: BootMillis, why: String) {
        let mut rng = [0; 2];
        // If randomness is unavailable, back off without jitter.
        let _ = self.context.entropy.fill(&mut rng);
        let pause_ms = pause_ms(state.failures, u16::from_be_bytes(rng));
        state.failures = state.failures.saturating_add(1);
        state.not_before = BootMillis(now.0.saturating_add(pause_ms));
        state.why = why;
    }
}

/// Returns the exponential backoff after `failures` failures, with jitter between half and all of it.
fn pause_ms(failures: u32, rng: u16) -> u64 {
    let whole = BACKOFF_FIRST_MS.saturating_mul(1 << failures.min(16)).min(BACKOFF_LIMIT_MS);
    whole / 2 + (whole - whole / 2) * u64::from(rng) / u64::from(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_limit_with_jitter() {
        for (failures, rng, expected) in [
            (0, 0, 25),
            (0, u16::MAX, 50),
            (1, u16::MAX, 100),
            (2, 0, 100),
            (4, u16::MAX, 800),
            (5, u16::MAX, 1_000),
            (5, 0, 500),
            (u32::MAX, u16::MAX, 1_000),
        ] {
            assert_eq!(pause_ms(failures, rng), expected, "{failures} {rng}");
        }
    }
}
