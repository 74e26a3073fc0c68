//! Serves queue operations and queries about queues, dead letters, targets and events on a group's leader.
//!
//! In: queries and calls for a group that this node leads.
//! Out: results from a consistent read of the rows, or the reply to the proposed command.
//! Never: reads a group that another node leads.

mod count_slots;
mod event;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, GroupId, Sequence, Uid};
use bascule_statemachine::codec::shard::{Command, Expire, Fail, Item, KeyHeads, Kind, Receive, Settle, Settlement};
use bascule_statemachine::control;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::{Propose, ProposeError};
use bascule_statemachine::ports::query::{
    BlockedKeysQuery, Depth, LastAttempts, LeaderQueries, LeaderQueryError, PurgeMark, StoredDeadLetter, TargetBacklog,
    TrackedEvent,
};
use bascule_statemachine::ports::tables::{Read, Tables};
use bascule_statemachine::shard::archive_read::{ArchivePage, ArchiveQuery};
use bascule_statemachine::shard::reply::{LeasedMessage, Reply, SettleResult};
use bascule_statemachine::shard::{self, read};
use bascule_view::store::ViewStore;

use self::count_slots::CountSlots;
use crate::leadership::Leadership;
use crate::limits::{COUNT_QUERY_LIMIT_MS, PURGE_CHUNK_ROWS};
use crate::row_counts::backlog::{CountedTarget, HasTime, quick_backlog, quick_depth};
use crate::row_counts::{CountSource, RowCounts};

/// Group time normally differs from the wall clock by less than this.
const TIME_DIFFERENCE_LIMIT_MS: u64 = 5_000;

/// The dependencies of the query handler.
pub struct QueryPorts {
    /// The groups that this node leads.
    pub leadership: Arc<Leadership>,
    /// The groups' rows.
    pub tables: Arc<dyn Tables>,
    /// Proposes commands to the groups.
    pub propose: Arc<dyn Propose>,
    /// Provides the view, which lists the groups.
    pub view_store: Arc<ViewStore>,
    /// Measures wait times.
    pub clock: Arc<dyn Clock>,
    /// Runs the counts of large backlogs.
    pub spawn: Arc<dyn Spawn>,
}

/// Handles queries about groups that this node leads.
pub struct LocalQueries(QueryPorts, CountSlots);

impl LocalQueries {
    /// Creates the handler.
    #[must_use]
    pub fn new(ports: QueryPorts) -> Arc<Self> {
        Arc::new(Self(ports, CountSlots::new()))
    }

    /// Returns a group's rows if a majority has recently confirmed this node as its leader. Otherwise they could be stale.
    fn rows(&self, group: GroupId) -> Result<Box<dyn Read + '_>, LeaderQueryError> {
        Ok(self.rows_and_time(group)?.0)
    }

    /// Like `rows`, but also returns the group time, which determines message visibility.
    fn rows_and_time(&self, group: GroupId) -> Result<(Box<dyn Read + '_>, Millis), LeaderQueryError> {
        let term = self.0.leadership.term(group).ok_or(LeaderQueryError::NoLeader { group })?;
        if !self.0.propose.is_confirmed_leader(group, term) {
            return Err(LeaderQueryError::NoLeader { group });
        }
        Ok((self.0.tables.view(group)?, self.0.propose.time(group, term)))
    }

    /// Returns, for each group with messages in the queue, the milliseconds until the first is visible.
    fn next_visible(&self, queue: Uid) -> Vec<(u64, GroupId)> {
        let mut firsts = Vec::new();
        for group in self.0.leadership.led() {
            let Some(signal) = self.0.leadership.signal(group) else { continue };
            let mut now = Millis(0);
            let first = signal.first_due.find(queue, |from_ms| {
                let rows;
                (rows, now) = self.rows_and_time(group)?;
                read::first_due(&*rows, queue, from_ms).map_err(corrupt_row(group))
            });
            match first {
                Ok(first) => firsts.extend(first.map(|due_ms| (due_ms.saturating_sub(now.0), group))),
                // Leadership is lost or unconfirmed. The next leader reports this group's messages.
                Err(LeaderQueryError::NoLeader { .. }) => {}
                Err(error) => tracing::warn!(%group, %error, "cannot read a queue's messages"),
            }
        }
        firsts.sort_unstable();
        firsts
    }

    /// Counts a large backlog on a thread. Returns `None` if the count cannot be had in time.
    async fn count<T: Send + 'static>(
        &self,
        group: GroupId,
        owner: Option<AccountId>,
        count: impl FnOnce(&RowCounts, CountSource<'_>, HasTime<'_>) -> Result<T, shard::Error> + Send + 'static,
    ) -> Result<Option<T>, LeaderQueryError> {
        let term = self.0.leadership.term(group).ok_or(LeaderQueryError::NoLeader { group })?;
        let accounts = self.0.view_store.current().sharing_accounts();
        let (counts, tables) = (Arc::clone(&self.0.leadership.counts), Arc::clone(&self.0.tables));
        let (clock, now) = (Arc::clone(&self.0.clock), self.0.clock.boot());
        let counting = async move {
            let slot = self.1.take(owner, accounts).await?;
            let (done, counted) = oneshot::channel();
            let work = move || {
                let has_time = || clock.boot().since(now) < COUNT_QUERY_LIMIT_MS;
                let result = count(&counts, CountSource { tables: &*tables, group, term, now }, &has_time);
                drop(slot);
                drop(done.send(result));
            };
            self.0.spawn.block(TaskKind::Call, Box::new(work));
            counted.await.ok()
        };
        let result = tokio::time::timeout(Duration::from_millis(2 * COUNT_QUERY_LIMIT_MS), counting).await;
        result.ok().flatten().transpose().map_err(corrupt_row(group))
    }

    async fn command(&self, group: GroupId, kind: Kind) -> Result<Option<Reply>, LeaderQueryError> {
        let replies = self.0.propose.shard(group, None, vec![Command { kind: Some(kind) }]).await?;
        Ok(replies.into_iter().next())
    }
}

/// Returns the messages to delete from a chunk, and where the next chunk starts, if there is one.
fn purging(found: &[(u64, Sequence, Uid)], mark: PurgeMark) -> (Vec<Item>, Option<PurgeMark>) {
    let old = found.iter().filter(|(_, sequence, _)| *sequence < mark.end);
    let items: Vec<_> = old.map(|(_, sequence, target)| Item { sequence: sequence.0, target: target.0 }).collect();
    let last = found.last().filter(|_| found.len() >= PURGE_CHUNK_ROWS);
    // A chunk may hold only messages that are newer than the purge and share one due time. Skip past that time, or the
    // scan would never advance.
    let stuck = items.is_empty() && last.is_some_and(|(due_ms, ..)| *due_ms == mark.due_ms);
    let next = last.map(|(due_ms, ..)| PurgeMark { due_ms: due_ms + u64::from(stuck), ..mark });
    (items, next)
}

/// Converts the group time of the oldest message or event, because callers compare it with wall time. Group time
/// stays ahead after a clock is set back, and every age would then be zero. Zero means that nothing waits.
fn in_wall_time(oldest_ms: u64, now: Millis, wall: Millis) -> u64 {
    if oldest_ms == 0 || now.0.abs_diff(wall.0) <= TIME_DIFFERENCE_LIMIT_MS {
        return oldest_ms;
    }
    wall.0.saturating_sub(now.since(Millis(oldest_ms))).max(1)
}

fn corrupt_row(group: GroupId) -> impl Fn(shard::Error) -> LeaderQueryError {
    move |source| LeaderQueryError::Rows { group, source }
}

fn unexpected_reply(group: GroupId, reply: Option<Reply>) -> LeaderQueryError {
    match reply {
        // A later term dropped the command, so nothing was written.
        Some(Reply::Deposed) => LeaderQueryError::NoLeader { group },
        other => LeaderQueryError::Propose(ProposeError::Unknown {
            group,
            why: format!("unexpected reply `{other:?}` from the state machine"),
        }),
    }
}

/// Takes the result of `next_visible`, and returns the groups that have a visible message.
fn due_now(firsts: Vec<(u64, GroupId)>) -> Vec<GroupId> {
    firsts.into_iter().filter(|(due_in_ms, _)| *due_in_ms == 0).map(|(_, group)| group).collect()
}

impl LeaderQueries for LocalQueries {
    fn barrier(&self) -> PortFuture<'_, Result<ControlIndex, LeaderQueryError>> {
        Box::pin(async move {
            let index = self.0.propose.control_barrier().await?;
            let rows = self.0.tables.view(GroupId::CONTROL)?;
            let broken =
                |error: control::Error| ProposeError::Unknown { group: GroupId::CONTROL, why: error.to_string() };
            Ok(control::index_of(&*rows, index).map_err(broken)?)
        })
    }

    fn groups_with_messages(&self, queue: Uid) -> PortFuture<'_, Vec<GroupId>> {
        Box::pin(async move { due_now(self.next_visible(queue)) })
    }

    fn unreachable_groups(&self) -> Vec<GroupId> {
        // It answers only for the groups that this node leads.
        Vec::new()
    }

    fn visible(&self, queue: Uid, limit_ms: u64) -> PortFuture<'_, Vec<GroupId>> {
        Box::pin(async move {
            let waiter = self.0.leadership.queue(queue);
            let began = self.0.clock.boot();
            loop {
                let heard = waiter.notify.notified();
                tokio::pin!(heard);
                // Subscribe before checking, so that no notification is missed.
                heard.as_mut().enable();
                let left_ms = limit_ms.saturating_sub(self.0.clock.boot().since(began));
                let firsts = self.next_visible(queue);
                let due_in_ms = firsts.first().map(|(due_in_ms, _)| *due_in_ms);
                if left_ms == 0 || due_in_ms == Some(0) {
                    return due_now(firsts);
                }
                let wait = Duration::from_millis(due_in_ms.unwrap_or(left_ms).min(left_ms));
                // Check again after a notification or a timeout.
                let _ = tokio::time::timeout(wait, heard).await;
            }
        })
    }

    fn receive(
        &self,
        group: GroupId,
        receive: Receive,
    ) -> PortFuture<'_, Result<Vec<LeasedMessage>, LeaderQueryError>> {
        Box::pin(async move {
            match self.command(group, Kind::Receive(receive)).await? {
                Some(Reply::Received(received)) => Ok(received),
                Some(Reply::NoQueue) => Err(LeaderQueryError::NoQueue),
                Some(Reply::TokensFull) => Err(ProposeError::Busy { group, waiting_bytes: 0, limit_bytes: 1 }.into()),
                other => Err(unexpected_reply(group, other)),
            }
        })
    }

    fn settle(
        &self,
        group: GroupId,
        settlements: Vec<Settlement>,
    ) -> PortFuture<'_, Result<Vec<SettleResult>, LeaderQueryError>> {
        Box::pin(async move {
            match self.command(group, Kind::Settle(Settle { settlements })).await? {
                Some(Reply::Settled(settled)) => Ok(settled),
                other => Err(unexpected_reply(group, other)),
            }
        })
    }

    fn fail(&self, group: GroupId, fail: Fail) -> PortFuture<'_, Result<SettleResult, LeaderQueryError>> {
        Box::pin(async move {
            match self.command(group, Kind::Fail(fail)).await? {
                Some(Reply::Settled(settled)) if settled.len() == 1 => Ok(settled[0]),
                other => Err(unexpected_reply(group, other)),
            }
        })
    }

    fn hidden_here(&self, queue: Uid, limit_rows: usize) -> Vec<(GroupId, Sequence, Uid)> {
        let of_group = |group: GroupId| {
            let (rows, now) = self.rows_and_time(group).ok()?;
            let hidden = read::visible_from(&*rows, queue, now.plus(1).0, limit_rows).ok()?;
            Some(hidden.into_iter().map(move |(_, sequence, target)| (group, sequence, target)))
        };
        self.0.leadership.led().into_iter().filter_map(of_group).flatten().collect()
    }

    fn longest_wait_ms_here(&self, queue: Uid) -> u64 {
        let of_group = |group: GroupId| {
            let (rows, now) = self.rows_and_time(group).ok()?;
            Some(now.since(Millis(read::first_due(&*rows, queue, 0).ok()??)))
        };
        // This leaves out the empty groups without reading them.
        due_now(self.next_visible(queue)).into_iter().filter_map(of_group).max().unwrap_or_default()
    }

    fn purge(
        &self,
        group: GroupId,
        queue: Uid,
        mark: Option<PurgeMark>,
    ) -> PortFuture<'_, Result<(u64, Option<PurgeMark>), LeaderQueryError>> {
        Box::pin(async move {
            if mark.is_none() {
                // A leader that has just been replaced would find no newer messages. It cannot commit this.
                self.command(group, Kind::Expire(Expire { uid: queue.0, kept_ms: 0, items: Vec::new() })).await?;
            }
            let (items, next) = {
                let rows = self.rows(group)?;
                let mark = match mark {
                    Some(mark) => mark,
                    None => PurgeMark {
                        end: Sequence(read::meta(&*rows).map_err(corrupt_row(group))?.next_sequence),
                        due_ms: 0,
                    },
                };
                let found =
                    read::visible_from(&*rows, queue, mark.due_ms, PURGE_CHUNK_ROWS).map_err(corrupt_row(group))?;
                purging(&found, mark)
            };
            if items.is_empty() {
                return Ok((0, next));
            }
            // No message is newer than group time, so a retention of zero expires them all.
            match self.command(group, Kind::Expire(Expire { uid: queue.0, kept_ms: 0, items })).await? {
                Some(Reply::Expired(deleted)) => Ok((u64::from(deleted), next)),
                other => Err(unexpected_reply(group, other)),
            }
        })
    }

    fn groups(&self) -> Vec<GroupId> {
        self.0.view_store.current().cluster.as_ref().map(|cluster| cluster.groups.clone()).unwrap_or_default()
    }

    fn depth(&self, group: GroupId, queue: Uid) -> PortFuture<'_, Result<Depth, LeaderQueryError>> {
        Box::pin(async move {
            let (now, wall, mut depth) = {
                let (rows, now) = self.rows_and_time(group)?;
                (now, self.0.clock.wall(), quick_depth(&*rows, queue, now).map_err(corrupt_row(group))?)
            };
            if depth.more {
                let owner = self.0.view_store.current().queue_by_uid(queue).map(|queue| queue.account);
                let exact = self
                    .count(group, owner, move |counts, source, has_time| counts.depth(source, (queue, now), has_time));
                depth = exact.await?.unwrap_or(depth);
            }
            Ok(Depth { oldest_ms: in_wall_time(depth.oldest_ms, now, wall), ..depth })
        })
    }

    fn archive(&self, group: GroupId, query: ArchiveQuery) -> PortFuture<'_, Result<ArchivePage, LeaderQueryError>> {
        Box::pin(async move { query.answer(&*self.rows(group)?).map_err(corrupt_row(group)) })
    }

    fn dead_letters(
        &self,
        group: GroupId,
        bus: Uid,
        after: (Sequence, Uid),
        limit_rows: usize,
    ) -> PortFuture<'_, Result<Vec<StoredDeadLetter>, LeaderQueryError>> {
        Box::pin(async move {
            let rows = self.rows(group)?;
            let letters = read::dead_letters(&*rows, bus, after, limit_rows).map_err(corrupt_row(group))?;
            Ok(letters
                .into_iter()
                .map(|(sequence, target, message)| StoredDeadLetter { group, sequence, target, message })
                .collect())
        })
    }

    fn target_status(
        &self,
        group: GroupId,
        target: Uid,
        rule: Uid,
        created_at: ControlIndex,
    ) -> PortFuture<'_, Result<TargetBacklog, LeaderQueryError>> {
        Box::pin(async move {
            let counted = CountedTarget { target, rule, created_at };
            let (now, wall, mut stored) = {
                let (rows, now) = self.rows_and_time(group)?;
                (now, self.0.clock.wall(), quick_backlog(&*rows, counted).map_err(corrupt_row(group))?)
            };
            if stored.more {
                let view = self.0.view_store.current();
                let owner = view.lane(target).and_then(|lane| view.bus_by_uid(lane.bus)).map(|bus| bus.account);
                let exact =
                    self.count(group, owner, move |counts, source, has_time| counts.backlog(source, counted, has_time));
                stored = exact.await?.unwrap_or(stored);
            }
            stored.oldest_ms = in_wall_time(stored.oldest_ms, now, wall);
            // Older nodes reject a response with a field that they do not know.
            let view = self.0.view_store.current();
            let has = |feature| view.cluster.as_ref().is_some_and(|cluster| cluster.has(feature));
            let is_breaker_open = has(Feature::TargetControls) && self.0.leadership.is_breaker_open(group, target);
            let (attempts, has_retries) = (&self.0.leadership.attempts, stored.last_attempts.is_some());
            let mut last = match (attempts.get(target), stored.last_attempts) {
                (Some(known), Some(parked)) if known.error_code.is_empty() => {
                    Some(LastAttempts { error_code: parked.error_code, ..known })
                }
                (known, parked) => known.or(parked),
            };
            if has(Feature::TargetRecovery) {
                let known_since_ms = attempts.known_since(group).unwrap_or_else(|| self.0.clock.wall()).0;
                last = Some(LastAttempts { has_retries, known_since_ms, ..last.unwrap_or_default() });
            }
            if !has(Feature::RepeatedFailures) {
                last = last.map(|last| LastAttempts { failures_in_a_row: 0, failing_since_ms: 0, ..last });
            }
            let last_attempts =
                last.filter(|_| has(Feature::LastAttempts)).map(|last| LastAttempts { is_breaker_open, ..last });
            Ok(TargetBacklog { last_attempts, ..stored })
        })
    }

    fn event(
        &self,
        group: GroupId,
        bus: Uid,
        id: EventId,
    ) -> PortFuture<'_, Result<Option<TrackedEvent>, LeaderQueryError>> {
        Box::pin(self.tracked(group, bus, id))
    }

    fn blocked_keys(&self, query: BlockedKeysQuery) -> PortFuture<'_, Result<KeyHeads, LeaderQueryError>> {
        Box::pin(async move {
            let group = GroupId(query.group);
            let (rows, now) = self.rows_and_time(group)?;
            shard::blocked_keys::list(&*rows, query, now).map_err(corrupt_row(group))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_is_kept_when_group_time_differs_from_the_wall_clock() {
        for (oldest_ms, now, wall, expected) in [
            (0, 900_000, 100_000, 0),
            (90_000, 105_000, 100_000, 90_000),
            (890_000, 900_000, 100_000, 90_000),
            (90_000, 100_000, 900_000, 890_000),
            (901_000, 900_000, 100_000, 100_000),
            (1, 900_000, 100_000, 1),
        ] {
            assert_eq!(in_wall_time(oldest_ms, Millis(now), Millis(wall)), expected, "{oldest_ms} {now} {wall}");
        }
    }
}
