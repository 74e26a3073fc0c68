//! Implements the `LeaderQueries` port by routing each query to its group's leader.
//!
//! Queries about groups led by this node are handled locally. Queries that name no group go to all leaders.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;

use bascule_model::ambient::PortFuture;
use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, GroupId, NodeId, Sequence, Uid};
use bascule_statemachine::codec::shard::{Fail, KeyHeads, Receive, Settlement};
use bascule_statemachine::limits::DEAD_LETTER_PAGE_LIMIT_ROWS;
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::ports::query::forwarded::{ForwardedQuery, QueryResponse};
use bascule_statemachine::ports::query::{
    BlockedKeysQuery, Depth, LeaderQueries, LeaderQueryError, PurgeMark, StoredDeadLetter, TargetBacklog, TrackedEvent,
};
use bascule_statemachine::shard::archive_read::{ArchivePage, ArchiveQuery};
use bascule_statemachine::shard::reply::{LeasedMessage, SettleResult};

use crate::groups::Groups;
use crate::leader_reach::LeaderReach;
use crate::limits::{HINT_LIMIT_MS, LEADER_POLL_MS, QUERY_LEADER_WAIT_LIMIT_MS, QUERY_LIMIT_MS};

/// Dispatches a query to the local handler.
pub(crate) async fn answer(
    query_handler: &dyn LeaderQueries,
    query: ForwardedQuery,
) -> Result<QueryResponse, LeaderQueryError> {
    match query {
        ForwardedQuery::Hinted { queue } => Ok(QueryResponse::Groups(query_handler.groups_with_messages(queue).await)),
        ForwardedQuery::Visible { queue, limit_ms } => {
            Ok(QueryResponse::Groups(query_handler.visible(queue, limit_ms).await))
        }
        ForwardedQuery::Depth { group, queue } => query_handler.depth(group, queue).await.map(QueryResponse::Depth),
        ForwardedQuery::Archive { group, query } => {
            query_handler.archive(group, query).await.map(QueryResponse::Archive)
        }
        ForwardedQuery::Letters { group, bus, after, limit_rows } => {
            query_handler.dead_letters(group, bus, after, limit_rows).await.map(QueryResponse::letters)
        }
        ForwardedQuery::TargetStatus { group, target, rule, created_at } => {
            query_handler.target_status(group, target, rule, created_at).await.map(QueryResponse::TargetStatus)
        }
        ForwardedQuery::BlockedKeys(query) => query_handler.blocked_keys(query).await.map(QueryResponse::BlockedKeys),
        ForwardedQuery::Event { group, bus, id } => query_handler.event(group, bus, id).await.map(QueryResponse::Event),
        ForwardedQuery::Purge { group, queue, mark } => {
            query_handler.purge(group, queue, mark).await.map(|(count, mark)| QueryResponse::Purged { count, mark })
        }
    }
}

/// Routes queries to group leaders.
pub struct LeaderRouter {
    query_handler: Arc<dyn LeaderQueries>,
    groups: Arc<Groups>,
    reach: Mutex<LeaderReach>,
}

impl LeaderRouter {
    /// Wraps this node's local query handler.
    #[must_use]
    pub fn new(query_handler: Arc<dyn LeaderQueries>, groups: Arc<Groups>) -> Arc<Self> {
        Arc::new(Self { query_handler, groups, reach: Mutex::default() })
    }

    /// Returns the group's leader if it is another node.
    fn remote_leader(&self, group: GroupId) -> Option<NodeId> {
        self.groups.shard_leader(group).filter(|leader| *leader != self.groups.node())
    }

    /// Retries briefly while the group has no leader, as during a leadership transfer. Such failed attempts have no
    /// effect.
    async fn retry_until_leader<'a, T>(
        &'a self,
        ask: impl Fn() -> PortFuture<'a, Result<T, LeaderQueryError>> + Send,
    ) -> Result<T, LeaderQueryError> {
        let began = self.groups.boot();
        loop {
            match ask().await {
                Err(LeaderQueryError::NoLeader { .. } | LeaderQueryError::Propose(ProposeError::NotLeading { .. }))
                    if self.groups.boot().since(began) < QUERY_LEADER_WAIT_LIMIT_MS =>
                {
                    tokio::time::sleep(Duration::from_millis(LEADER_POLL_MS)).await;
                }
                other => return other,
            }
        }
    }

    async fn send(
        &self,
        leader: NodeId,
        group: GroupId,
        query: ForwardedQuery,
    ) -> Result<QueryResponse, LeaderQueryError> {
        let call = self.groups.peers().ask(leader, query);
        let why = match tokio::time::timeout(Duration::from_millis(QUERY_LIMIT_MS), call).await {
            Ok(Ok(answer)) => return answer,
            Ok(Err(error)) if error.had_no_effect() => return Err(LeaderQueryError::NoLeader { group }),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("node {} did not respond within {QUERY_LIMIT_MS} ms", leader.0),
        };
        match query {
            // A purge is a write, and may have been applied.
            ForwardedQuery::Purge { .. } => Err(ProposeError::Unknown { group, why }.into()),
            _ => Err(LeaderQueryError::NoLeader { group }),
        }
    }

    /// Queries all other nodes that lead a shard group, ignoring those that do not respond in time.
    async fn query_all_leaders(&self, query: ForwardedQuery, limit_ms: u64) -> Vec<GroupId> {
        let limit = Duration::from_millis(limit_ms);
        let asking: FuturesUnordered<_> = self
            .groups
            .leaders()
            .into_iter()
            .map(|leader| async move {
                let call = self.groups.peers().ask(leader, query);
                let answer = tokio::time::timeout(limit, call).await.ok().and_then(Result::ok);
                self.reach.lock().asked(leader, answer.is_some(), self.groups.boot());
                match answer? {
                    Ok(QueryResponse::Groups(groups)) => Some(groups),
                    _ => None,
                }
            })
            .collect();
        asking.filter_map(|groups| async move { groups }).concat().await
    }

    /// Waits until another node reports a visible message, or for a moment if one cannot be asked. May never return.
    async fn visible_elsewhere(&self, queue: Uid, limit_ms: u64) -> Vec<GroupId> {
        let query = ForwardedQuery::Visible { queue, limit_ms };
        let limit = Duration::from_millis(limit_ms + HINT_LIMIT_MS);
        let mut asking: FuturesUnordered<_> = self
            .groups
            .leaders()
            .into_iter()
            .map(|leader| async move {
                let is_silent = self.reach.lock().is_silent(leader, self.groups.boot());
                let call =
                    async { tokio::time::timeout(limit, self.groups.peers().ask(leader, query)).await.ok()?.ok() };
                let answer = if is_silent { None } else { call.await };
                let Some(answer) = answer else {
                    tokio::time::sleep(Duration::from_millis(HINT_LIMIT_MS)).await;
                    return Some(Vec::new());
                };
                match answer {
                    Ok(QueryResponse::Groups(groups)) if !groups.is_empty() => Some(groups),
                    _ => None,
                }
            })
            .collect();
        while let Some(heard) = asking.next().await {
            if let Some(groups) = heard {
                return groups;
            }
        }
        futures_util::future::pending().await
    }

    async fn purge_once(
        &self,
        group: GroupId,
        queue: Uid,
        mark: Option<PurgeMark>,
    ) -> Result<(u64, Option<PurgeMark>), LeaderQueryError> {
        let Some(leader) = self.remote_leader(group) else { return self.query_handler.purge(group, queue, mark).await };
        match self.send(leader, group, ForwardedQuery::Purge { group, queue, mark }).await? {
            QueryResponse::Purged { count, mark } => Ok((count, mark)),
            _ => unexpected_reply(group),
        }
    }

    async fn depth_once(&self, group: GroupId, queue: Uid) -> Result<Depth, LeaderQueryError> {
        let Some(leader) = self.remote_leader(group) else { return self.query_handler.depth(group, queue).await };
        match self.send(leader, group, ForwardedQuery::Depth { group, queue }).await? {
            QueryResponse::Depth(depth) => Ok(depth),
            _ => unexpected_reply(group),
        }
    }

    async fn archive_once(&self, group: GroupId, query: ArchiveQuery) -> Result<ArchivePage, LeaderQueryError> {
        let Some(leader) = self.remote_leader(group) else { return self.query_handler.archive(group, query).await };
        match self.send(leader, group, ForwardedQuery::Archive { group, query }).await? {
            QueryResponse::Archive(page) => Ok(page),
            _ => unexpected_reply(group),
        }
    }

    async fn dead_letters_once(
        &self,
        group: GroupId,
        bus: Uid,
        after: (Sequence, Uid),
        limit_rows: usize,
    ) -> Result<Vec<StoredDeadLetter>, LeaderQueryError> {
        let Some(leader) = self.remote_leader(group) else {
            return self.query_handler.dead_letters(group, bus, after, limit_rows).await;
        };
        let (mut letters, mut after) = (Vec::new(), after);
        // A response may hold only some of the dead letters. Each holds at least one, so the loop terminates.
        while letters.len() < limit_rows {
            let asked = (limit_rows - letters.len()).min(DEAD_LETTER_PAGE_LIMIT_ROWS);
            let query = ForwardedQuery::Letters { group, bus, after, limit_rows: asked };
            let QueryResponse::Letters { letters: some, more } = self.send(leader, group, query).await? else {
                return unexpected_reply(group);
            };
            let Some(last) = some.last() else { break };
            after = (last.sequence, last.target);
            let all = !more && some.len() < asked;
            letters.extend(some);
            if all {
                break;
            }
        }
        Ok(letters)
    }

    async fn target_status_once(
        &self,
        group: GroupId,
        target: Uid,
        rule: Uid,
        created_at: ControlIndex,
    ) -> Result<TargetBacklog, LeaderQueryError> {
        let Some(leader) = self.remote_leader(group) else {
            return self.query_handler.target_status(group, target, rule, created_at).await;
        };
        match self.send(leader, group, ForwardedQuery::TargetStatus { group, target, rule, created_at }).await? {
            QueryResponse::TargetStatus(standing) => Ok(standing),
            _ => unexpected_reply(group),
        }
    }

    async fn blocked_keys_once(&self, query: BlockedKeysQuery) -> Result<KeyHeads, LeaderQueryError> {
        let group = GroupId(query.group);
        let Some(leader) = self.remote_leader(group) else { return self.query_handler.blocked_keys(query).await };
        match self.send(leader, group, ForwardedQuery::BlockedKeys(query)).await? {
            QueryResponse::BlockedKeys(heads) => Ok(heads),
            _ => unexpected_reply(group),
        }
    }

    async fn event_once(
        &self,
        group: GroupId,
        bus: Uid,
        id: EventId,
    ) -> Result<Option<TrackedEvent>, LeaderQueryError> {
        let Some(leader) = self.remote_leader(group) else { return self.query_handler.event(group, bus, id).await };
        match self.send(leader, group, ForwardedQuery::Event { group, bus, id }).await? {
            QueryResponse::Event(event) => Ok(event),
            _ => unexpected_reply(group),
        }
    }
}

fn unexpected_reply<T>(group: GroupId) -> Result<T, LeaderQueryError> {
    Err(ProposeError::Unknown { group, why: "the leader's response does not match the query".to_owned() }.into())
}

impl LeaderQueries for LeaderRouter {
    fn barrier(&self) -> PortFuture<'_, Result<ControlIndex, LeaderQueryError>> {
        self.query_handler.barrier()
    }

    fn groups_with_messages(&self, queue: Uid) -> PortFuture<'_, Vec<GroupId>> {
        Box::pin(async move {
            let mut groups = self.query_handler.groups_with_messages(queue).await;
            groups.extend(self.query_all_leaders(ForwardedQuery::Hinted { queue }, HINT_LIMIT_MS).await);
            groups
        })
    }

    fn unreachable_groups(&self) -> Vec<GroupId> {
        let leaders = self.groups.shard_leaders();
        let mut reach = self.reach.lock();
        reach.observe(&leaders, self.groups.boot());
        reach.unreachable(&self.groups.heartbeat_reach.lock())
    }

    fn visible(&self, queue: Uid, limit_ms: u64) -> PortFuture<'_, Vec<GroupId>> {
        Box::pin(async move {
            tokio::select! {
                biased;
                groups = self.query_handler.visible(queue, limit_ms) => groups,
                groups = self.visible_elsewhere(queue, limit_ms) => groups,
            }
        })
    }

    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
    ) -> PortFuture<'_, Result<Vec<LeasedMessage>, LeaderQueryError>> {
        // This proposes a command, and proposals are already forwarded to the leader.
        let receive = move || self.query_handler.receive(group, receive.clone());
        Box::pin(self.retry_until_leader(receive))
    }

    fn settle(
        &self,
        group: GroupId,
        settlements: Vec<Settlement>,
    ) -> PortFuture<'_, Result<Vec<SettleResult>, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || self.query_handler.settle(group, settlements.clone())))
    }

    fn fail(&self, group: GroupId, fail: Fail) -> PortFuture<'_, Result<SettleResult, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || self.query_handler.fail(group, fail.clone())))
    }

    fn hidden_here(&self, queue: Uid, limit_rows: usize) -> Vec<(GroupId, Sequence, Uid)> {
        self.query_handler.hidden_here(queue, limit_rows)
    }

    fn longest_wait_ms_here(&self, queue: Uid) -> u64 {
        self.query_handler.longest_wait_ms_here(queue)
    }

    fn purge(
        &self,
        group: GroupId,
        queue: Uid,
        mark: Option<PurgeMark>,
    ) -> PortFuture<'_, Result<(u64, Option<PurgeMark>), LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || Box::pin(self.purge_once(group, queue, mark))))
    }

    fn groups(&self) -> Vec<GroupId> {
        self.query_handler.groups()
    }

    fn depth(&self, group: GroupId, queue: Uid) -> PortFuture<'_, Result<Depth, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || Box::pin(self.depth_once(group, queue))))
    }

    fn archive(&self, group: GroupId, query: ArchiveQuery) -> PortFuture<'_, Result<ArchivePage, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || Box::pin(self.archive_once(group, query))))
    }

    fn dead_letters(
        &self,
        group: GroupId,
        bus: Uid,
        after: (Sequence, Uid),
        limit_rows: usize,
    ) -> PortFuture<'_, Result<Vec<StoredDeadLetter>, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || Box::pin(self.dead_letters_once(group, bus, after, limit_rows))))
    }

    fn target_status(
        &self,
        group: GroupId,
        target: Uid,
        rule: Uid,
        created_at: ControlIndex,
    ) -> PortFuture<'_, Result<TargetBacklog, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || Box::pin(self.target_status_once(group, target, rule, created_at))))
    }

    fn event(
        &self,
        group: GroupId,
        bus: Uid,
        id: EventId,
    ) -> PortFuture<'_, Result<Option<TrackedEvent>, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || Box::pin(self.event_once(group, bus, id))))
    }

    fn blocked_keys(&self, query: BlockedKeysQuery) -> PortFuture<'_, Result<KeyHeads, LeaderQueryError>> {
        Box::pin(self.retry_until_leader(move || Box::pin(self.blocked_keys_once(query))))
    }
}
