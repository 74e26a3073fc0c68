//! Implements openraft's network on the [`Peers`] port, converting messages and applying timeouts.
//!
//! In: openraft's requests for one group.
//! Out: calls to peers, and their responses.
//! Never: connections or addresses, which belong to the transport.

mod commit_delay;
mod heartbeat_stream;
mod request_activity;
mod response_limit;
mod transfers;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};

use bascule_api::peer::v1::{SnapshotAnswer, SnapshotHead, SnapshotMissing, SnapshotPart};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::snapshots::{Chunk, Cursor};
use bascule_statemachine::ports::tables::TableError;

use self::heartbeat_stream::HeartbeatStream;
use self::request_activity::RequestActivity;
use self::response_limit::ResponseLimit;
pub(crate) use self::transfers::Transfers;
use crate::counters::GroupCounters;
use crate::encode::{self, EncodeError};
use crate::leases::Leases;
use crate::limits::{SNAPSHOT_LIMIT_BREAKS, SNAPSHOT_PAUSE_MS};
use crate::peers::{PeerError, PeerStream, Peers};
use crate::raft::{LogId, Peer, Types, Vote};
use crate::runtime;
use crate::snapshot::{GroupSnapshot, PinnedRows, SnapshotRows};
use crate::stop_gate::StopGate;
use crate::wire::{self, VoteKind};

/// Creates one group's connections to its peers.
#[derive(Clone)]
pub struct RaftNetworkAdapter {
    peers: Arc<dyn Peers>,
    group: GroupId,
    node: NodeId,
    /// Timeout for the response to an append request.
    append_limit: Duration,
    /// Timeout for a vote request. Generous, because responses across zones can be slow.
    vote_limit: Duration,
    leases: Arc<Leases>,
    counters: Arc<GroupCounters>,
    stop_gate: Arc<StopGate>,
    transfers: Arc<Transfers>,
}

impl RaftNetworkAdapter {
    /// Creates the network of `group` on `node`. Timeouts derive from `election_max`, the group's maximum election
    /// timeout.
    #[must_use]
    pub fn new(
        peers: Arc<dyn Peers>,
        group: GroupId,
        node: NodeId,
        election_max: Duration,
        counters: Arc<GroupCounters>,
    ) -> Self {
        Self {
            peers,
            group,
            node,
            append_limit: election_max,
            vote_limit: election_max / 2,
            leases: Arc::new(Leases::new(election_max, runtime::now())),
            counters,
            stop_gate: Arc::default(),
            transfers: Arc::default(),
        }
    }

    /// Returns the gate that the group must close before it stops its Raft core.
    pub(crate) fn stop_gate(&self) -> Arc<StopGate> {
        Arc::clone(&self.stop_gate)
    }

    /// Returns the record of leases, to which the network adds what voters say.
    pub(crate) fn leases(&self) -> Arc<Leases> {
        Arc::clone(&self.leases)
    }

    /// Returns the record of what the group is sending.
    pub(crate) fn transfers(&self) -> Arc<Transfers> {
        Arc::clone(&self.transfers)
    }

    fn connect(&self, target: NodeId, snapshot: Option<Arc<NodeId>>) -> RaftConnection {
        RaftConnection {
            network: self.clone(),
            target,
            heartbeats: HeartbeatStream::default(),
            _snapshot: snapshot,
            attempted: None,
            response_limit: Arc::new(ResponseLimit::new(self.append_limit)),
        }
    }
}

impl RaftNetworkFactory<Types> for RaftNetworkAdapter {
    type Network = RaftConnection;

    // Ignore the membership's address, which may be stale. The transport knows the current one.
    async fn new_client(&mut self, target: u64, _: &Peer) -> RaftConnection {
        self.connect(NodeId(target), None)
    }

    // openraft keeps this connection from before it pins the snapshot until the peer has installed it.
    async fn new_snapshot_client(&mut self, target: u64, _: &Peer) -> RaftConnection {
        self.connect(NodeId(target), Some(self.transfers.begin_snapshot(NodeId(target))))
    }
}

/// One group's connection to one peer.
pub struct RaftConnection {
    network: RaftNetworkAdapter,
    target: NodeId,
    heartbeats: HeartbeatStream,
    response_limit: Arc<ResponseLimit>,
    /// Keeps a snapshot registered in [`Transfers`].
    _snapshot: Option<Arc<NodeId>>,
    /// The rows of the last attempt to send a snapshot, with their last entry.
    attempted: Option<(Option<LogId>, PinnedRows)>,
}

impl RaftConnection {
    /// Returns the rows to send for a snapshot that ends at `last`.
    ///
    /// openraft interrupts a transfer when the lease ends, and pins the rows again. If the group needs this peer for its
    /// majority, nothing has changed in between. The earlier pin then lets the peer keep what it has received.
    pub(crate) fn rows_to_send(&mut self, last: Option<LogId>, pinned: PinnedRows) -> PinnedRows {
        self.attempted.take_if(|(earlier, _)| *earlier != last);
        self.attempted.get_or_insert((last, pinned)).1.clone()
    }

    async fn within<T>(
        &self,
        limit: Duration,
        action: RPCTypes,
        call: impl Future<Output = Result<T, PeerError>>,
    ) -> Result<T, RPCError<Types>> {
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(failed(error)),
            Err(_) => Err(self.timeout_error(action, limit)),
        }
    }

    /// Waits for the peer to accept an append stream. Version 0.2.0 does that only once it has the first request.
    ///
    /// The time before that request does not count, because an idle group has nothing to send.
    async fn wait_until_open<T>(
        &self,
        mut call: PortFuture<'_, Result<T, PeerError>>,
        requests: &RequestActivity,
    ) -> Result<T, RPCError<Types>> {
        let limit = self.network.append_limit;
        loop {
            let was_idle = requests.sent() == 0;
            match tokio::time::timeout(limit, &mut call).await {
                Ok(opened) => return opened.map_err(failed),
                Err(_) if was_idle && requests.probe() && !requests.is_aborted() => {}
                Err(_) => return Err(self.timeout_error(RPCTypes::AppendEntries, limit)),
            }
        }
    }

    fn timeout_error(&self, action: RPCTypes, timeout: Duration) -> RPCError<Types> {
        Timeout { action, id: self.network.node.0, target: self.target.0, timeout }.into()
    }

    /// Sends all pinned rows, resuming after interruptions.
    async fn send_rows(&self, head: &SnapshotHead, rows: &PinnedRows) -> Result<SnapshotAnswer, PeerError> {
        let (group, peer) = (self.network.group, self.target);
        let (mut breaks, mut reached) = (0, Cursor::new());
        let mut counted = false;
        loop {
            // A request without chunks asks the peer where to resume.
            let asked = self.network.peers.snapshot(peer, parts(head, stream::empty(), peer)).await;
            let sent = match asked {
                Ok(SnapshotAnswer { missing: Some(SnapshotMissing { cursor }), .. }) => {
                    // Counted only once the peer responds: Raft keeps offering snapshots to a peer that is down.
                    if !std::mem::replace(&mut counted, true) {
                        self.network.counters.sends_snapshot();
                    }
                    if cursor != reached {
                        tracing::info!(%group, peer = peer.0, breaks, "resuming an interrupted snapshot");
                        (breaks, reached) = (0, cursor.clone());
                    }
                    let transfers = self.network.transfers();
                    let chunks = rows.chunks(cursor).inspect(move |_| transfers.count_chunk());
                    self.network.peers.snapshot(peer, parts(head, chunks, peer)).await
                }
                answered => answered,
            };
            let error = match sent {
                Ok(answer) if answer.missing.is_none() => return Ok(answer),
                Ok(_) => PeerError::Broken { peer, why: "the end of the snapshot was not received".to_owned() },
                Err(error @ PeerError::Removed { .. }) => return Err(error),
                // Retry rejections too: the peer rejects a second snapshot until it notices that the old connection is
                // dead.
                Err(error) => error,
            };
            if matches!(error, PeerError::Refused { .. }) {
                self.network.transfers.count_refusal();
            }
            breaks += 1;
            if breaks >= SNAPSHOT_LIMIT_BREAKS {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(SNAPSHOT_PAUSE_MS)).await;
        }
    }

    async fn campaign(
        &self,
        request: &VoteRequest<Types>,
        campaign: VoteKind,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let (term, request) = (request.vote.leader_id.term, wire::campaign(self.network.group, request, campaign));
        let call = self.network.peers.vote(self.target, request);
        let answer = self.within(self.network.vote_limit, RPCTypes::Vote, call).await?;
        if answer.granted && campaign == VoteKind::Vote {
            self.network.leases.granted(term, Duration::from_millis(answer.lease_left_ms), runtime::now());
        }
        wire::read_voted(answer).map_err(|error| invalid_response(&error))
    }
}

fn failed(error: PeerError) -> RPCError<Types> {
    match error {
        // `Unreachable` makes openraft back off before it retries.
        PeerError::Unreachable { .. } | PeerError::Refused { .. } | PeerError::Removed { .. } => {
            Unreachable::from_string(error.to_string()).into()
        }
        PeerError::Broken { .. } => NetworkError::from_string(error.to_string()).into(),
    }
}

fn invalid_response(error: &EncodeError) -> RPCError<Types> {
    Unreachable::from_string(error.to_string()).into()
}

fn streaming(error: RPCError<Types>) -> StreamingError<Types> {
    error.into()
}

/// Streams append responses, and ends with an error if an outstanding request times out, the transport no longer reads
/// requests, or the stream is aborted. Only an error or the end of this stream makes openraft open a new one.
fn with_response_timeout(
    answers: PeerStream<Result<bascule_api::peer::v1::AppendAnswer, PeerError>>,
    requests: Arc<RequestActivity>,
    connection: (NodeId, NodeId),
    response_limit: Arc<ResponseLimit>,
) -> impl Stream<Item = Result<AppendResult<Types>, RPCError<Types>>> {
    let (node, target) = connection;
    stream::unfold(Some((answers, 0_u64)), move |state| {
        let (requests, response_limit) = (Arc::clone(&requests), Arc::clone(&response_limit));
        async move {
            let (mut answers, mut came) = state?;
            loop {
                if requests.is_aborted() {
                    return Some((Err(NetworkError::from_string("the stream made no progress").into()), None));
                }
                let was_idle = requests.sent() == came;
                let began = runtime::now();
                let limit = response_limit.at(began);
                let next = tokio::time::timeout(limit, answers.next()).await;
                if !was_idle {
                    response_limit.waited(began, runtime::now());
                }
                let next = match next {
                    // A request that was sent during this wait has not had its full time yet.
                    Err(_) if was_idle && requests.probe() => continue,
                    Err(_) => {
                        let action = RPCTypes::AppendEntries;
                        let late = Timeout { action, id: node.0, target: target.0, timeout: limit };
                        return Some((Err(late.into()), None));
                    }
                    Ok(next) => next?,
                };
                came += 1;
                let read = next.map_err(failed);
                let read =
                    read.and_then(|answer| wire::read_appended(answer).map_err(|error| invalid_response(&error)));
                let goes_on = matches!(read, Ok(Ok(_)));
                return Some((read, goes_on.then_some((answers, came))));
            }
        }
    })
}

impl RaftNetworkV2<Types> for RaftConnection {
    type SnapshotData = SnapshotRows;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let mut answers = RaftNetworkV2::stream_append(self, stream::iter([request]), option).await?;
        let closed = || Err(NetworkError::from_string("the peer closed the stream without a response").into());
        answers.next().await.unwrap_or_else(closed)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let (group, limit) = (self.network.group, self.network.append_limit);
            // openraft passes each heartbeat as a stream of one request.
            if input.size_hint() == (1, Some(1))
                && let Some(request) = input.next().await
            {
                let open = |requests| self.network.peers.append_for_group(self.target, group, requests);
                let call = self.heartbeats.send(self.target, wire::append(group, request), open);
                // openraft never cancels a heartbeat, and sends the next only after this one has ended.
                let call = self.network.stop_gate.call(self.target, call);
                let answer = self.within(limit / 2, RPCTypes::AppendEntries, call).await?;
                return Ok(
                    stream::iter([wire::read_appended(answer).map_err(|error| invalid_response(&error))]).boxed()
                );
            }
            let requests = input.map(move |request| wire::append(group, request));
            // Followers of the control group serve reads, so they must learn of a commit at once.
            let requests =
                if group == GroupId::CONTROL { requests.boxed() } else { commit_delay::merged(requests).boxed() };
            let (requests, activity) = RequestActivity::observe(requests);
            self.network.transfers.opened(self.target, &activity);
            let call = self.network.peers.append_for_group(self.target, group, requests);
            let answers = self.wait_until_open(call, &activity).await?;
            let answers: BoxStream<'s, _> = Box::pin(with_response_timeout(
                answers,
                activity,
                (self.network.node, self.target),
                Arc::clone(&self.response_limit),
            ));
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.campaign(&request, VoteKind::Vote).await
    }

    // openraft's default implementation always grants, which would defeat pre-vote.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.campaign(&request, VoteKind::PreVote).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: GroupSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let SnapshotRows::Pinned(rows) = snapshot.snapshot else {
            // Not expected: openraft always pins a new snapshot before sending.
            return Err(streaming(
                Unreachable::from_string("cannot forward a snapshot that was received from another node").into(),
            ));
        };
        let rows = self.rows_to_send(snapshot.meta.last_log_id, rows);
        let head = SnapshotHead {
            group: self.network.group.0,
            vote: Some(wire::vote(&vote)),
            applied: snapshot.meta.last_log_id.as_ref().map(wire::log_id),
            membership: encode::stored_membership(&snapshot.meta.last_membership),
            number: rows.number,
        };
        let sent = self.send_rows(&head, &rows);
        tokio::select! {
            biased;
            // A former leader stops sending, because its snapshot may be older than the peer's data.
            closed = cancel => Err(closed.into()),
            answer = sent => {
                let answer = answer.map_err(|error| streaming(failed(error)))?;
                let vote = wire::read_vote(answer.vote).map_err(|error| streaming(invalid_response(&error)))?;
                Ok(SnapshotResponse::new(vote))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let request = wire::transfer(self.network.group, &request);
        let call = self.network.peers.transfer(self.target, request);
        let answer = self.within(self.network.vote_limit, RPCTypes::TransferLeader, call).await?;
        // Only log a rejection: the old leader's lease expires and an election follows anyway.
        if !answer.refused.is_empty() {
            tracing::info!(group = %self.network.group, to = self.target.0, why = answer.refused, "leadership transfer was rejected");
        }
        Ok(Ok(()))
    }
}

/// Builds the snapshot stream: a header, then the chunks. Read errors are passed on, so that the receiver cannot
/// mistake a partial snapshot for a complete one.
fn parts(
    head: &SnapshotHead,
    chunks: impl Stream<Item = Result<Chunk, TableError>> + Send + 'static,
    peer: NodeId,
) -> PeerStream<Result<SnapshotPart, PeerError>> {
    let head = SnapshotPart { head: Some(head.clone()), chunk: Chunk::new() };
    let broken = move |error: TableError| PeerError::Broken { peer, why: error.to_string() };
    let chunks = chunks.map(move |chunk| chunk.map(|chunk| SnapshotPart { head: None, chunk }).map_err(broken));
    Box::pin(stream::iter([Ok(head)]).chain(chunks))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::no_peers::NoPeers;
    use crate::runtime;

    #[tokio::test(start_paused = true)]
    async fn request_after_an_idle_time_gets_the_full_timeout() {
        let limit = Duration::from_millis(100);
        let late = stream::once(tokio::time::sleep(Duration::from_millis(990))).chain(stream::pending());
        let (requests, activity) = RequestActivity::observe(Box::pin(late));
        tokio::spawn(requests.count());
        let answers = with_response_timeout(
            Box::pin(stream::pending()),
            activity,
            (NodeId(1), NodeId(2)),
            Arc::new(ResponseLimit::new(limit)),
        );
        let mut answers = Box::pin(answers);
        assert!(tokio::time::timeout(Duration::from_millis(990), answers.next()).await.is_err());
        let start = runtime::now();
        assert!(matches!(answers.next().await, Some(Err(RPCError::Timeout(_)))));
        assert!((limit..=2 * limit).contains(&(runtime::now() - start)));
    }

    #[tokio::test(start_paused = true)]
    async fn idle_stream_fails_unless_the_transport_waits_for_a_request() {
        type Transport = fn(PeerStream<()>) -> BoxFuture<'static, ()>;
        let reads: Transport = |requests| Box::pin(requests.for_each(|()| async {}));
        let drops: Transport = |requests| Box::pin(requests.take(1).for_each(|()| async {}));
        let blocks: Transport = |requests| Box::pin(requests.for_each(|()| std::future::pending()));
        let limit = Duration::from_millis(100);
        // One request is sent and answered, and the responses never end.
        for (case, transport, requests_end, fails) in [
            ("it waits", reads, false, false),
            ("it drops the requests", drops, false, true),
            ("it keeps the requests without reading them", blocks, false, true),
            ("the requests end", reads, true, true),
        ] {
            let rest = if requests_end { stream::empty().boxed() } else { stream::pending().boxed() };
            let (requests, activity) = RequestActivity::observe(Box::pin(stream::iter([()]).chain(rest)));
            tokio::spawn(transport(requests));
            tokio::task::yield_now().await;
            let answers = Box::pin(stream::iter([Ok(wire::appended(&Ok(None)))]).chain(stream::pending()));
            let mut answers = Box::pin(with_response_timeout(
                answers,
                activity,
                (NodeId(1), NodeId(2)),
                Arc::new(ResponseLimit::new(limit)),
            ));
            assert!(matches!(answers.next().await, Some(Ok(Ok(None)))), "{case}");
            let start = runtime::now();
            let next = tokio::time::timeout(100 * limit, answers.next()).await;
            assert_eq!(matches!(next, Ok(Some(Err(RPCError::Timeout(_))))), fails, "{case}");
            assert_eq!(runtime::now() - start, if fails { 2 * limit } else { 100 * limit }, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn time_before_the_first_request_does_not_count_towards_opening_a_stream() {
        let limit = Duration::from_millis(100);
        let network = RaftNetworkAdapter::new(Arc::new(NoPeers), GroupId(1), NodeId(1), limit, Arc::default());
        let connection = network.connect(NodeId(2), None);
        for (case, connects, accepts, expected) in [
            ("the peer accepts", true, true, (true, 1_050)),
            ("the peer is silent", true, false, (false, 1_200)),
            ("there is no connection", false, false, (false, 100)),
        ] {
            let start = runtime::now();
            let late = stream::once(tokio::time::sleep(Duration::from_millis(1_050)));
            let (mut requests, activity) = RequestActivity::observe(Box::pin(late));
            let call = Box::pin(async move {
                if connects {
                    requests.next().await;
                }
                if !accepts {
                    std::future::pending::<()>().await;
                }
                Ok::<(), PeerError>(())
            });
            let is_open = connection.wait_until_open(call, &activity).await.is_ok();
            assert_eq!((is_open, (runtime::now() - start).as_millis()), expected, "{case}");
        }
    }
}
