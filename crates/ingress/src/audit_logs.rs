//! Reads the audit logs of any node, and searches those of all nodes.
//!
//! In: a filter that is already restricted to what the caller may see.
//! Out: records, and the nodes that could not be read.
//! Never: leaves out a node without naming it, or waits for one without a deadline.

pub mod follow;
mod merge;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::oneshot;

use bascule_api::peer::v1::{AuditLogAction, AuditLogAnswer, AuditLogRequest};
use bascule_audit::proof::tree::Tree;
use bascule_audit::reader::{Batch, Filter, LogHead, Page, ReadError, SortKey};
use bascule_audit::record::Log;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::NodeId;
use bascule_slots::FairSlots;

use crate::audit::caller_account;

pub use merge::{MergedPage, MergedRecord};
pub use wire::{answer, encode_head};

/// The most records in a page.
pub const PAGE_LIMIT_RECORDS: usize = 1_000;
/// How long a node has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Further look-ups wait. This bounds their memory and their share of the connections to peers.
const LOOKUPS_LIMIT_COUNT: usize = 8;

/// The log of a removed node, or one that a restore has brought back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndedLog {
    /// The node that wrote it.
    pub node: NodeId,
    /// Which of its logs it is.
    pub log: Log,
    /// What has become of its records.
    pub state: EndedState,
}

/// What has become of the records of an [`EndedLog`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndedState {
    /// Members should have copies of them.
    Kept,
    /// All have expired, or there never were any.
    Expired,
    /// The node was removed without a hand-over, and no copy was found.
    Lost,
}

/// The port through which requests reach the nodes' logs.
pub trait AuditNodes: Send + Sync {
    /// The cluster's members in ascending order, including this node.
    fn members(&self) -> Vec<NodeId>;

    /// The logs that no member writes.
    fn ended(&self) -> PortFuture<'_, Vec<EndedLog>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    /// Says which audit records may be lost if `node` is removed now.
    fn removal_warning(&self, _node: NodeId) -> PortFuture<'_, Option<String>> {
        Box::pin(std::future::ready(None))
    }

    /// Has `node`, which may be this one, run [`answer`]. For a log that has ended, a node with a copy answers.
    fn call(&self, node: NodeId, request: AuditLogRequest) -> PortFuture<'_, Result<AuditLogAnswer, String>>;
}

/// The audit logs of all nodes.
pub struct AuditLogs {
    nodes: Arc<dyn AuditNodes>,
    spawn: Arc<dyn Spawn>,
    lookups: FairSlots,
}

impl AuditLogs {
    /// Contacts no node yet.
    #[must_use]
    pub fn new(nodes: Arc<dyn AuditNodes>, spawn: Arc<dyn Spawn>) -> Arc<Self> {
        Arc::new(Self { nodes, spawn, lookups: FairSlots::new(LOOKUPS_LIMIT_COUNT) })
    }

    /// The cluster's members in ascending order, including this node.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.nodes.members()
    }

    /// The logs that no member writes.
    pub async fn ended(&self) -> Vec<EndedLog> {
        self.nodes.ended().await
    }

    /// Says which audit records may be lost if `node` is removed now.
    pub async fn removal_warning(&self, node: NodeId) -> Option<String> {
        self.nodes.removal_warning(node).await
    }

    /// Returns the head of a node's log.
    ///
    /// # Errors
    /// Fails with [`ReadError::Unavailable`] if the node does not answer.
    pub async fn head(&self, node: NodeId, log: Log) -> Result<LogHead, ReadError> {
        self.call(node, wire::request(AuditLogAction::Head, log, Filter::default()), wire::decode_head).await
    }

    /// Reads at most `limit` matches of a node's log, from `index` on.
    ///
    /// # Errors
    /// Fails if the node does not answer or cannot read the records.
    pub async fn read(
        &self,
        node: NodeId,
        log: Log,
        filter: Filter,
        index: u64,
        limit: usize,
    ) -> Result<Batch, ReadError> {
        let request =
            AuditLogRequest { index, limit: limit as u64, ..wire::request(AuditLogAction::Read, log, filter) };
        self.call(node, request, wire::decode_batch).await
    }

    /// Returns the Merkle tree of the first `size` records of a node's log.
    ///
    /// # Errors
    /// Fails like [`Self::read`].
    pub async fn tree_at(&self, node: NodeId, log: Log, size: u64) -> Result<Tree, ReadError> {
        let request = AuditLogRequest { index: size, ..wire::request(AuditLogAction::Tree, log, Filter::default()) };
        self.call(node, request, |answer| Tree::from_bytes(&answer.tree)).await
    }

    /// Finds the newest `limit` matches in the logs of all present and former nodes whose keys are less than `before`.
    pub async fn lookup(&self, logs: &[Log], filter: &Filter, before: Option<SortKey>, limit: usize) -> MergedPage {
        let _turn = self.lookups.acquire(caller_account()).await;
        // Members come first, so that a node that is removed meanwhile is in both lists and not in neither.
        let mut searched: BTreeSet<_> = self.nodes().into_iter().flat_map(|it| Log::ALL.map(|log| (it, log))).collect();
        let ended = self.ended().await;
        searched.extend(ended.iter().filter(|it| it.state == EndedState::Kept).map(|it| (it.node, it.log)));
        searched.retain(|(_, log)| logs.contains(log));
        let mut pages = Vec::new();
        for (node, log) in searched {
            let request = wire::request(AuditLogAction::Lookup, log, filter.clone());
            let request = AuditLogRequest { before: before.map(wire::encode_key), limit: limit as u64, ..request };
            pages.push(async move { (node, self.call::<Page>(node, request, wire::decode_page).await) });
        }
        merge::merge(join_all(pages).await, limit)
    }

    /// The call runs in a task of its own. Otherwise a client that stops reading its tail would leave an answer unread
    /// on the connection that Raft uses too.
    async fn call<T>(
        &self,
        node: NodeId,
        request: AuditLogRequest,
        decode: fn(AuditLogAnswer) -> Option<T>,
    ) -> Result<T, ReadError> {
        let (nodes, (mut sender, receiver)) = (Arc::clone(&self.nodes), oneshot::channel());
        let work = async move {
            let result = tokio::select! {
                biased;
                result = nodes.call(node, request) => result,
                () = sender.closed() => return,
                () = tokio::time::sleep(ANSWER_LIMIT) => Err(format!("no answer within {} s", ANSWER_LIMIT.as_secs())),
            };
            // The caller may just have been cancelled.
            let _ = sender.send(result);
        };
        self.spawn.spawn(TaskKind::Call, Box::pin(work));
        let result = receiver.await.unwrap_or_else(|_| Err("the read was aborted".to_owned()));
        let mut answer = result.map_err(ReadError::Unavailable)?;
        match answer.error.take() {
            Some(error) => Err(wire::decode_error(error)),
            None => decode(answer).ok_or_else(|| ReadError::Unavailable("the answer is malformed".to_owned())),
        }
    }
}
