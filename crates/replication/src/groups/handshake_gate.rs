//! Blocks Raft RPCs to and from a peer until this node has exchanged a heartbeat with it since startup.
//!
//! The heartbeat reveals whether this node has lost log entries. Such a node must not vote or respond to its leader:
//! openraft stops the leader's group if a follower's log shrinks.
//!
//! Votes are also blocked for one lease after startup, because a restarted node has forgotten which leader's lease it
//! confirmed. After a repair, they are blocked for candidates whose log ends below the group's term floor.
//!
//! Waiting after a start is cheaper than a disk write per heartbeat.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, future};
use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, AuditLogAnswer, AuditLogRequest, BackupAnswer, BackupRequest, GreetAnswer,
    GreetRequest, HandOverAnswer, HandOverRequest, NodeQueryAnswer, NodeQueryRequest, ReadIndexAnswer,
    ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;

use crate::limits::GATE_WAIT_LIMIT_MS;
use crate::peers::{AskResult, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult};

/// Tracks which peers have completed a heartbeat since startup. Bounded by the nodes that the transport admits.
pub(super) struct HandshakeGate {
    open: Mutex<BTreeSet<NodeId>>,
    /// Wakes waiters in arrival order, unlike a watch channel. This keeps simulations deterministic.
    opened: Notify,
    wanted: Mutex<BTreeSet<NodeId>>,
    asked: Notify,
    /// The last reason why a heartbeat to or from each peer was rejected, so that it is logged only once.
    refusals: Mutex<BTreeMap<NodeId, String>>,
    clock: Arc<dyn Clock>,
    /// The time from which this node may vote and start elections.
    votes_from: BootMillis,
    term_floors: BTreeMap<GroupId, u64>,
}

impl HandshakeGate {
    /// Creates a gate that is closed for all peers. `lease_ms` is the length of a leader's lease.
    pub(super) fn new(clock: Arc<dyn Clock>, lease_ms: u64, term_floors: BTreeMap<GroupId, u64>) -> Self {
        let votes_from = BootMillis(clock.boot().0 + lease_ms);
        let (open, wanted, refusals) = Default::default();
        Self { open, opened: Notify::new(), wanted, asked: Notify::new(), refusals, clock, votes_from, term_floors }
    }

    /// Allows Raft RPCs to and from this peer.
    pub(super) fn open(&self, peer: NodeId) {
        self.refusals.lock().remove(&peer);
        self.wanted.lock().remove(&peer);
        if self.open.lock().insert(peer) {
            self.opened.notify_waiters();
            tracing::debug!(peer = peer.0, "greeted");
        }
    }

    /// Blocks Raft RPCs to and from this peer. Returns true if the reason differs from the previous one.
    pub(super) fn close(&self, peer: NodeId, why: &str) -> bool {
        self.open.lock().remove(&peer);
        let known = self.refusals.lock().insert(peer, why.to_owned());
        known.as_deref() != Some(why)
    }

    /// Blocks Raft RPCs for all peers.
    pub(super) fn close_all(&self) {
        self.open.lock().clear();
    }

    /// Whether Raft RPCs to and from this peer are allowed.
    fn is_open(&self, peer: NodeId) -> bool {
        self.open.lock().contains(&peer)
    }

    /// Wraps a stream so that it ends when the gate closes for `peer`.
    pub(super) fn while_open<T: Send + 'static>(self: &Arc<Self>, peer: NodeId, flow: PeerStream<T>) -> PeerStream<T> {
        let gate = Arc::clone(self);
        Box::pin(flow.take_while(move |_| future::ready(gate.is_open(peer))))
    }

    /// Requests an immediate heartbeat to this peer, unless the gate is already open.
    pub(super) fn request_heartbeat(&self, peer: NodeId) {
        if !self.is_open(peer) && self.wanted.lock().insert(peer) {
            self.asked.notify_one();
        }
    }

    /// Waits until a heartbeat is requested.
    pub(super) async fn heartbeat_requested(&self) {
        self.asked.notified().await;
    }

    /// Returns and clears the set of peers that need an immediate heartbeat.
    pub(super) fn take_requested(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut *self.wanted.lock())
    }

    /// Waits briefly for the gate to open for `peer`.
    ///
    /// # Errors
    /// Fails with [`PeerError::Unreachable`] if the gate stays closed.
    pub(super) async fn pass(&self, peer: NodeId) -> Result<(), PeerError> {
        if self.is_open(peer) {
            return Ok(());
        }
        // Send a heartbeat now instead of in the next round, unless the last one was rejected.
        if !self.refusals.lock().contains_key(&peer) {
            self.request_heartbeat(peer);
        }
        let limit = Duration::from_millis(GATE_WAIT_LIMIT_MS);
        let greeted = tokio::time::timeout(limit, self.wait_until_open(peer)).await.is_ok();
        let why = || "no heartbeat has been exchanged with it since this node started".to_owned();
        greeted.then_some(()).ok_or_else(|| PeerError::Unreachable { peer, why: why() })
    }

    async fn wait_until_open(&self, peer: NodeId) {
        loop {
            // Subscribe before checking, so that no notification is missed.
            let opened = self.opened.notified();
            if self.is_open(peer) {
                return;
            }
            opened.await;
        }
    }

    /// Like `pass`, for vote requests. During the first lease after startup, only leadership transfers are allowed.
    ///
    /// # Errors
    /// Fails with [`PeerError::Unreachable`] if the gate stays closed, it is too early to vote, or the candidate may
    /// lack entries that this node has forgotten.
    pub(super) async fn pass_to_vote(&self, peer: NodeId, request: &VoteRequest) -> Result<(), PeerError> {
        // INVARIANT RE-2: this holds for the node's own requests too.
        let floor = self.term_floors.get(&GroupId(request.group)).copied().unwrap_or_default();
        if request.last.map_or(0, |last| last.term) < floor {
            let why = format!("this node was repaired, and votes only for a log that has an entry of term {floor}");
            return Err(PeerError::Unreachable { peer, why });
        }
        let early_ms = self.votes_from.since(self.clock.boot());
        if early_ms > 0 && !request.transfer {
            let why =
                || "this node has just started and cannot vote until any earlier leader lease has expired".to_owned();
            tokio::time::sleep(Duration::from_millis(early_ms.min(GATE_WAIT_LIMIT_MS))).await;
            if early_ms > GATE_WAIT_LIMIT_MS {
                return Err(PeerError::Unreachable { peer, why: why() });
            }
        }
        self.pass(peer).await
    }
}

/// A transport whose outgoing Raft RPCs wait for the handshake gate.
pub(super) struct GatedPeers {
    pub(super) gate: Arc<HandshakeGate>,
    pub(super) peers: Arc<dyn Peers>,
}

impl Peers for GatedPeers {
    fn append(
        &self,
        peer: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        Box::pin(async move {
            self.gate.pass(peer).await?;
            self.peers.append(peer, self.gate.while_open(peer, requests)).await
        })
    }

    fn append_for_group(
        &self,
        peer: NodeId,
        group: GroupId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        Box::pin(async move {
            self.gate.pass(peer).await?;
            self.peers.append_for_group(peer, group, self.gate.while_open(peer, requests)).await
        })
    }

    fn vote(&self, peer: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        Box::pin(async move {
            self.gate.pass_to_vote(peer, &request).await?;
            self.peers.vote(peer, request).await
        })
    }

    fn snapshot(
        &self,
        peer: NodeId,
        parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        Box::pin(async move {
            self.gate.pass(peer).await?;
            self.peers.snapshot(peer, parts).await
        })
    }

    fn transfer(&self, peer: NodeId, request: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        Box::pin(async move {
            self.gate.pass(peer).await?;
            self.peers.transfer(peer, request).await
        })
    }

    fn heartbeat(&self, peer: NodeId, request: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        self.peers.heartbeat(peer, request)
    }

    fn propose_control(&self, peer: NodeId, change: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        self.peers.propose_control(peer, change)
    }

    fn propose_shard(&self, peer: NodeId, proposal: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        self.peers.propose_shard(peer, proposal)
    }

    fn read_index(
        &self,
        peer: NodeId,
        request: ReadIndexRequest,
    ) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        self.peers.read_index(peer, request)
    }

    fn read_audit_log(
        &self,
        peer: NodeId,
        request: AuditLogRequest,
    ) -> PortFuture<'_, Result<AuditLogAnswer, PeerError>> {
        self.peers.read_audit_log(peer, request)
    }

    fn query_node(
        &self,
        peer: NodeId,
        request: NodeQueryRequest,
    ) -> PortFuture<'_, Result<NodeQueryAnswer, PeerError>> {
        self.peers.query_node(peer, request)
    }

    fn backup(&self, peer: NodeId, request: BackupRequest) -> PortFuture<'_, Result<BackupAnswer, PeerError>> {
        self.peers.backup(peer, request)
    }

    fn ask(&self, peer: NodeId, query: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        self.peers.ask(peer, query)
    }

    fn hand_over(&self, peer: NodeId, request: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        self.peers.hand_over(peer, request)
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::time::Millis;
    use futures_util::stream;

    use super::*;

    const PEER: NodeId = NodeId(2);
    const LEASE_MS: u64 = 900;

    /// A clock based on Tokio's paused time, which advances only when a test waits.
    struct Paused(tokio::time::Instant);

    impl Clock for Paused {
        fn wall(&self) -> Millis {
            Millis(0)
        }
        fn boot(&self) -> BootMillis {
            BootMillis(self.0.elapsed().as_millis() as u64)
        }
    }

    fn gate() -> Arc<HandshakeGate> {
        let floors = BTreeMap::from([(GroupId(7), 5)]);
        Arc::new(HandshakeGate::new(Arc::new(Paused(tokio::time::Instant::now())), LEASE_MS, floors))
    }

    #[tokio::test(start_paused = true)]
    async fn repaired_node_votes_only_for_a_log_that_reaches_the_term_floor() {
        let gate = gate();
        gate.open(PEER);
        for (group, term, passes) in [(7, None, false), (7, Some(4), false), (7, Some(5), true), (8, None, true)] {
            let last = term.map(|term| bascule_api::peer::v1::LogId { term, index: 1_000 });
            let request = VoteRequest { group, last, transfer: true, ..VoteRequest::default() };
            assert_eq!(gate.pass_to_vote(PEER, &request).await.is_ok(), passes, "{request:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn gate_waiters_pass_when_it_opens_or_time_out() {
        let gate = gate();
        assert!(matches!(gate.pass(PEER).await, Err(PeerError::Unreachable { peer: PEER, .. })));
        gate.heartbeat_requested().await;
        assert_eq!(gate.take_requested(), BTreeSet::from([PEER]), "a call that waits wants it to be greeted");
        gate.request_heartbeat(PEER);
        gate.request_heartbeat(PEER);
        gate.heartbeat_requested().await;
        assert_eq!(gate.take_requested(), BTreeSet::from([PEER]));
        assert!(gate.take_requested().is_empty(), "it is wanted once");
        let (passed, ()) = tokio::join!(gate.pass(PEER), async { gate.open(PEER) });
        passed.unwrap();
        gate.pass(PEER).await.unwrap();
        gate.request_heartbeat(PEER);
        assert!(gate.take_requested().is_empty(), "whoever was greeted is not wanted");
        assert!(gate.pass(NodeId(3)).await.is_err(), "a peer that was greeted opens for no other");
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_peer_is_blocked_and_logged_once() {
        let gate = gate();
        gate.open(PEER);
        assert!(gate.close(PEER, "it has format 2"));
        assert!(!gate.close(PEER, "it has format 2"));
        assert!(gate.close(PEER, "it has format 3"));
        assert!(gate.pass(PEER).await.is_err());
        assert!(gate.take_requested().is_empty(), "whoever refuses is not pressed");
        gate.open(PEER);
        gate.pass(PEER).await.unwrap();
        assert!(gate.close(PEER, "it has format 3"), "news again after a time without");
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_node_votes_only_after_a_lease_or_for_a_transfer() {
        let gate = gate();
        gate.open(PEER);
        let (vote, handed) = (VoteRequest::default(), VoteRequest { transfer: true, ..VoteRequest::default() });
        gate.pass_to_vote(PEER, &handed).await.unwrap();
        let refused = gate.pass_to_vote(PEER, &vote).await;
        assert!(matches!(refused, Err(PeerError::Unreachable { .. })), "{refused:?}");
        tokio::time::sleep(Duration::from_millis(LEASE_MS - GATE_WAIT_LIMIT_MS - 50)).await;
        gate.pass_to_vote(PEER, &vote).await.unwrap();
        assert!(gate.clock.boot() >= BootMillis(LEASE_MS), "{}", gate.clock.boot().0);
    }

    #[tokio::test(start_paused = true)]
    async fn stream_ends_when_the_gate_closes() {
        let gate = gate();
        gate.open(PEER);
        let mut flow = gate.while_open(PEER, Box::pin(stream::iter(1..)));
        assert_eq!((flow.next().await, flow.next().await), (Some(1), Some(2)));
        gate.close_all();
        assert_eq!(flow.next().await, None);
        assert!(gate.pass(PEER).await.is_err());
    }
}
