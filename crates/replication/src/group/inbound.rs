//! Handles incoming Raft RPCs for one group: decodes requests, passes them to openraft and encodes the responses.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, future, stream};
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::{Snapshot, SnapshotMeta};
use tokio::sync::mpsc;

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, SnapshotAnswer, SnapshotHead, SnapshotMissing, SnapshotPart, TransferAnswer,
    TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;
use bascule_statemachine::ports::tables::{AppliedState, TableError};

use crate::encode::{self, EncodeError};
use crate::group::Group;
use crate::peers::{PeerError, PeerStream};
use crate::raft::{Entry, LogId, Payload, Types, Vote};
use crate::runtime;
use crate::snapshot::{GroupSnapshot, ReceiveProgress, SnapshotOrigin, SnapshotRows};
use crate::wire::{self, VoteKind};

fn refused(peer: NodeId) -> impl Fn(EncodeError) -> PeerError {
    move |error| PeerError::Refused { peer, why: error.to_string() }
}

fn stopped<E: ToString>(peer: NodeId) -> impl Fn(E) -> PeerError {
    move |error| PeerError::Broken { peer, why: error.to_string() }
}

impl Group {
    /// Passes a snapshot to openraft. It answers once the snapshot, or the log that covers it, is on disk.
    pub(crate) async fn install_snapshot(
        &self,
        from: NodeId,
        vote: Vote,
        snapshot: GroupSnapshot,
    ) -> Result<SnapshotAnswer, PeerError> {
        self.leases.heard(vote.leader_id.term, runtime::now());
        let install = async { self.raft.install_full_snapshot(vote, snapshot).await.map_err(stopped(from)) };
        let installed = self.stop_gate.call(from, install).await?;
        Ok(SnapshotAnswer { vote: Some(wire::vote(&installed.vote)), missing: None })
    }

    /// Appends the leader's entries in order.
    pub(crate) fn append(
        &self,
        from: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PeerStream<Result<AppendAnswer, PeerError>> {
        let (group, leases) = (self.id, Arc::clone(&self.leases));
        let (invalid, error_rx) = mpsc::channel(1);
        // The first invalid request ends the stream, because later requests depend on it.
        let requests = requests.map(move |request| {
            if request.group != group.0 {
                let why = format!("request for group {} in the append stream of {group}", request.group);
                return Err(EncodeError::Invalid { what: "append", why });
            }
            wire::read_append(request).inspect(|request| leases.heard(request.vote.leader_id.term, runtime::now()))
        });
        let requests = requests.scan((), move |(), read| {
            let kept = read.map_err(|error| drop(invalid.try_send(error))).ok();
            future::ready(kept)
        });
        let follower = Arc::new(self.clone());
        let requests = requests.then(move |request| Arc::clone(&follower).wait_for_room(request));
        let answers = self.stop_gate.stream(from, requests, |requests| {
            Box::pin(self.raft.stream_append(requests).map(move |answer| match answer {
                Ok(result) => Ok(wire::appended(&result)),
                Err(fatal) => Err(stopped(from)(fatal)),
            }))
        });
        let refusal = stream::unfold(Some(error_rx), move |error_rx| async move {
            let error = error_rx?.recv().await?;
            Some((Err(refused(from)(error)), None))
        });
        Box::pin(answers.chain(refusal))
    }

    /// Holds a request back while too many committed entries wait to be applied.
    async fn wait_for_room(self: Arc<Self>, request: AppendEntriesRequest<Types>) -> AppendEntriesRequest<Types> {
        let Some(last) = request.entries.last() else { return request };
        let size = |entry: &Entry| match &entry.payload {
            Payload::Normal(proposal) => proposal.bytes.len() + proposal.records.len(),
            _ => 0,
        };
        let due = self.apply_backlog.lock().admit(last.log_id.index(), request.entries.iter().map(size).sum());
        let index = |id: &Option<LogId>| id.as_ref().map_or(0, LogId::index);
        // What is not committed takes no memory, and may need this very request to be committed.
        let is_full = |now: &RaftMetrics<Types>| index(&now.last_applied) < due.min(index(&now.local_committed));
        let mut metrics = self.raft.metrics();
        while is_full(&metrics.borrow_and_update()) && metrics.changed().await.is_ok() {}
        request
    }

    /// Handles a vote or pre-vote request.
    pub(crate) fn vote(&self, from: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        Box::pin(self.stop_gate.call(from, async move {
            let (request, campaign) = wire::read_campaign(request, self.current_vote()).map_err(refused(from))?;
            if campaign == VoteKind::PreVote {
                let mut answer = self.raft.pre_vote(request.clone()).await.map_err(stopped(from))?;
                answer.vote_granted |= self.supports_early(&request, &answer);
                return Ok(wire::voted(&answer, Duration::ZERO));
            }
            // A leader can be the only one in a new majority that knows of its lease.
            let own_left = self.confirmed_term().map_or(Duration::ZERO, |_| self.lease());
            let term = request.vote.leader_id.term;
            let answer = self.raft.vote(request).await.map_err(stopped(from))?;
            Ok(wire::voted(&answer, own_left.max(self.leases.left_before(term, runtime::now()))))
        }))
    }

    /// Installs a snapshot from the leader.
    pub(crate) fn install(
        &self,
        from: NodeId,
        head: SnapshotHead,
        parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        Box::pin(async move {
            let vote = wire::read_vote(head.vote).map_err(refused(from))?;
            let last_membership = encode::read_stored_membership(&head.membership).map_err(refused(from))?;
            let meta = SnapshotMeta { last_log_id: head.applied.map(wire::read_log_id), last_membership };
            let group = self.id;
            let turn = self.snapshots.lock_slot().await;
            // A former leader must not discard data sent by its successor. Leadership may have changed during the wait
            // above.
            let held = self.current_vote();
            if held > vote {
                return Ok(SnapshotAnswer { vote: Some(wire::vote(&held)), missing: None });
            }
            // Already applied: the last response was lost, or the log caught up. Still call openraft, which must
            // process the vote.
            if meta.last_log_id.is_some_and(|last| self.has_applied(&last)) {
                let snapshot = Snapshot { meta, snapshot: SnapshotRows::Present };
                return self.install_snapshot(from, vote, snapshot).await;
            }
            let damaged = move |why: String| TableError::Damaged { group, table: 0, why };
            let chunks = parts.map(move |part| match part {
                Ok(SnapshotPart { chunk, head: None }) => {
                    self.counters.received_snapshot_chunk(chunk.len());
                    Ok(chunk)
                }
                Ok(_) => Err(damaged("unexpected header between snapshot chunks".to_owned())),
                Err(error) => Err(damaged(error.to_string())),
            });
            let log_id = meta.last_log_id.as_ref().map(encode::log_id).unwrap_or_default();
            let applied = AppliedState { log_id, membership: head.membership };
            let origin = SnapshotOrigin { node: from, number: head.number, applied };
            // On failure the group is unchanged, and the leader retries.
            let reception = self.snapshots.receive(turn, origin, chunks).await.map_err(|error| {
                tracing::warn!(%group, from = from.0, %error, "snapshot was not received completely; the leader will retry");
                PeerError::Refused { peer: from, why: error.to_string() }
            })?;
            let received = match reception {
                ReceiveProgress::Complete(received) => received,
                ReceiveProgress::Missing(cursor) => {
                    return Ok(SnapshotAnswer { vote: None, missing: Some(SnapshotMissing { cursor }) });
                }
            };
            let snapshot = Snapshot { meta, snapshot: SnapshotRows::Received(received) };
            self.install_snapshot(from, vote, snapshot).await
        })
    }

    /// Handles a leadership transfer by starting an election immediately.
    pub(crate) fn transfer(
        &self,
        from: NodeId,
        request: TransferRequest,
    ) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        Box::pin(self.stop_gate.call(from, async move {
            let request = wire::read_transfer(request).map_err(refused(from))?;
            if self.raft.metrics().borrow_watched().id == *request.to_node_id() {
                self.leases.offered(request.from_leader().leader_id.term.saturating_add(1));
            }
            let heard = self.raft.handle_transfer_leader(request).await.map_err(stopped(from))?;
            Ok(TransferAnswer { refused: heard.err().map(|error| error.to_string()).unwrap_or_default() })
        }))
    }
}
