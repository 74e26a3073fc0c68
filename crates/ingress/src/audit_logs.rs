//! Reads the audit logs of any node, and searches those of all nodes.
//!
//! In: a filter that is already restricted to what the caller may see.
//! Out: records, and the nodes that could not be read.
//! Never: leaves out a node without naming it, or waits for one without a deadline.

pub(crate) mod follow;
mod merge;
#[cfg(test)]
mod tests;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::{Semaphore, oneshot};

use bascule_api::peer::v1::{AuditLogAction, AuditLogAnswer, AuditLogRequest};
use bascule_audit::proof::tree::Tree;
use bascule_audit::reader::{Batch, Filter, LogHead, Page, ReadError, SortKey};
use bascule_audit::record::Log;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::NodeId;

pub use merge::{MergedPage, MergedRecord};
pub use wire::answer;

/// The most records in a page.
pub(crate) const PAGE_LIMIT_RECORDS: usize = 1_000;
/// How long a node has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Further look-ups wait. This bounds their memory and their share of the connections to peers.
const LOOKUPS_LIMIT_COUNT: usize = 8;
/// Further tails are refused.
pub(crate) const TAILS_LIMIT_COUNT: usize = 16;

/// The port through which requests reach the nodes' logs.
pub trait AuditNodes: Send + Sync {
    /// The cluster's members in ascending order, including this node.
    fn members(&self) -> Vec<NodeId>;

    /// Has `node`, which may be this one, run [`answer`].
    fn call(&self, node: NodeId, request: AuditLogRequest) -> PortFuture<'_, Result<AuditLogAnswer, String>>;
}

/// The audit logs of all nodes.
pub struct AuditLogs {
    nodes: Arc<dyn AuditNodes>,
    spawn: Arc<dyn Spawn>,
    lookups: Semaphore,
    tails: Arc<Semaphore>,
}

impl AuditLogs {
    /// Contacts no node yet.
    #[must_use]
    pub fn new(nodes: Arc<dyn AuditNodes>, spawn: Arc<dyn Spawn>) -> Arc<Self> {
        let tails = Arc::new(Semaphore::new(TAILS_LIMIT_COUNT));
        Arc::new(Self { nodes, spawn, lookups: Semaphore::new(LOOKUPS_LIMIT_COUNT), tails })
    }

    /// The cluster's members in ascending order, including this node.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.nodes.members()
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

    /// Finds the newest `limit` matches on all nodes whose keys are less than `before`.
    pub async fn lookup(&self, logs: &[Log], filter: &Filter, before: Option<SortKey>, limit: usize) -> MergedPage {
        let _turn = self.lookups.acquire().await;
        let mut pages = Vec::new();
        for node in self.nodes() {
            for &log in logs {
                let request = wire::request(AuditLogAction::Lookup, log, filter.clone());
                let request = AuditLogRequest { before: before.map(wire::encode_key), limit: limit as u64, ..request };
                pages.push(async move { (node, self.call::<Page>(node, request, wire::decode_page).await) });
            }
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
