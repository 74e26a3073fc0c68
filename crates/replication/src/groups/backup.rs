//! Takes a snapshot of all groups at one instant, and reads it from their leaders.
//!
//! Snapshots from different instants could lose data: an event that is forwarded to another bus might have left one
//! group and not yet have reached the other, and an event might refer to a rule or key that is missing.
//!
//! First, each leader pauses writes and pins its rows. Once all have, each confirms with a majority that its group has
//! committed nothing since, and resumes. The pinned rows were then the state of all groups between the two steps. The
//! confirmation alone guarantees this; the pause only lets it succeed under load.
//!
//! Tracking the dependencies between groups instead would slow every put.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};

use bascule_api::peer::v1::{BackupAnswer, BackupRequest, BackupStep};
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::snapshots::{Chunk, Cursor};

use crate::groups::Groups;
use crate::limits::LEADER_INFO_TTL_MS;
use crate::runtime;

/// How often taking the snapshot, or reading one chunk, is tried.
const ATTEMPTS_LIMIT_COUNT: u64 = 8;
/// The shortest wait between attempts, during which writes run.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The timeout for one step on another node.
const PEER_STEP_LIMIT: Duration = Duration::from_secs(15);
/// How often leaders are told to keep the rows that have not been read yet.
const KEEP_INTERVAL: Duration = Duration::from_secs(10);

/// How long an emergency backup waits for elections.
const ELECTIONS_LIMIT: Duration = Duration::from_secs(5);
const ELECTIONS_POLL: Duration = Duration::from_millis(100);

/// Why a group could not be copied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot copy {group}: {why}")]
pub struct CopyError {
    group: GroupId,
    why: String,
}

/// A group and the node that has pinned its rows.
type Source = (GroupId, NodeId);

/// The rows of all groups at one instant. Dropping it releases them.
pub struct ClusterSnapshot {
    groups: Arc<Groups>,
    spawn: Arc<dyn Spawn>,
    attempt: u64,
    /// The groups that have not been read to their end, ascending.
    unread: VecDeque<Source>,
    cursor: Cursor,
    last_kept: Instant,
}

impl ClusterSnapshot {
    /// Takes the snapshot of all groups but those in `left_out`. `random` tells it from those that other nodes take.
    /// Needs feature level 1.
    ///
    /// # Errors
    /// Fails if a group stays without a leader, or keeps changing.
    pub async fn take_without(
        groups: &Arc<Groups>,
        spawn: &Arc<dyn Spawn>,
        random: u64,
        left_out: &BTreeSet<GroupId>,
    ) -> Result<Self, CopyError> {
        let once = |count| Self::take_once(Arc::clone(groups), Arc::clone(spawn), random.wrapping_add(count), left_out);
        retry(random, once).await
    }

    async fn take_once(
        groups: Arc<Groups>,
        spawn: Arc<dyn Spawn>,
        attempt: u64,
        left_out: &BTreeSet<GroupId>,
    ) -> Result<Self, CopyError> {
        let listed = groups.listed_count();
        let unread = groups.backup_sources(left_out)?;
        let snapshot = Self { groups, spawn, attempt, unread, cursor: Cursor::new(), last_kept: runtime::now() };
        snapshot.step_all(BackupStep::Prepare).await?;
        snapshot.step_all(BackupStep::Pin).await?;
        snapshot.step_all(BackupStep::Confirm).await?;
        let failed = |why: String| CopyError { group: GroupId::CONTROL, why };
        if !left_out.contains(&GroupId::CONTROL) {
            snapshot.groups.barrier().await.map_err(|error| failed(error.to_string()))?;
        }
        if snapshot.groups.listed_count() != listed {
            return Err(failed("shard groups were added meanwhile".to_owned()));
        }
        Ok(snapshot)
    }

    /// Returns the next chunk, or `None` after the last. The groups come in ascending order.
    ///
    /// # Errors
    /// Fails if a node that has pinned rows restarts, stays unreachable or cannot read them.
    pub async fn next_chunk(&mut self) -> Result<Option<(GroupId, Chunk)>, CopyError> {
        if runtime::now() > self.last_kept + KEEP_INTERVAL {
            retry(self.attempt, |_| self.step_all(BackupStep::Keep)).await?;
            self.last_kept = runtime::now();
        }
        while let Some(source) = self.unread.front().copied() {
            let BackupAnswer { chunk, cursor } = retry(self.attempt, |_| self.step(source, BackupStep::Read)).await?;
            self.cursor = cursor;
            if !chunk.is_empty() {
                return Ok(Some((source.0, chunk)));
            }
            self.unread.pop_front();
            self.release(source);
        }
        Ok(None)
    }

    async fn step_all(&self, step: BackupStep) -> Result<(), CopyError> {
        let steps: Vec<_> = self.unread.iter().map(|source| self.step(*source, step)).collect();
        try_join_all(steps).await.map(drop)
    }

    fn step(&self, source: Source, step: BackupStep) -> impl Future<Output = Result<BackupAnswer, CopyError>> + use<> {
        let ((group, node), groups) = (source, Arc::clone(&self.groups));
        let request =
            BackupRequest { attempt: self.attempt, group: group.0, step: step.into(), cursor: self.cursor.clone() };
        async move {
            let answer = if node == groups.node {
                groups.backup_step(request).await
            } else {
                match timeout(PEER_STEP_LIMIT, groups.peers.backup(node, request)).await {
                    Ok(answer) => answer.map_err(|error| error.to_string()),
                    Err(_) => Err(format!("node {} did not respond", node.0)),
                }
            };
            answer.map_err(|why| CopyError { group, why })
        }
    }

    /// Releases a group in the background. If that fails, its pause and its rows expire.
    fn release(&self, source: Source) {
        let released = self.step(source, BackupStep::Release);
        self.spawn.spawn(TaskKind::Call, Box::pin(async move { drop(released.await) }));
    }
}

impl Drop for ClusterSnapshot {
    fn drop(&mut self) {
        self.unread.iter().for_each(|source| self.release(*source));
    }
}

async fn retry<T, F: Future<Output = Result<T, CopyError>>>(
    random: u64,
    attempt: impl Fn(u64) -> F,
) -> Result<T, CopyError> {
    for count in 1..ATTEMPTS_LIMIT_COUNT {
        match attempt(count).await {
            Ok(done) => return Ok(done),
            Err(error) => tracing::info!(%error, "a step of a backup failed; will retry"),
        }
        // The jitter separates backups that began at the same time.
        sleep(RETRY_DELAY + Duration::from_millis(random % 1_000)).await;
    }
    attempt(ATTEMPTS_LIMIT_COUNT).await
}

impl Groups {
    /// Returns how many shard groups this node's rows list now.
    fn listed_count(&self) -> usize {
        self.shards.list(self.stored_cluster().map_or(0, |cluster| cluster.groups.len()));
        self.shards.listed().count()
    }

    /// Returns every group with its leader, if known.
    fn leaders_by_group(&self) -> impl Iterator<Item = (GroupId, Option<NodeId>)> {
        let control = (GroupId::CONTROL, self.live_leader(GroupId::CONTROL, &self.control.group, &self.control.heard));
        std::iter::once(control).chain(self.shard_leaders())
    }

    /// Returns the groups that are not left out, each with its leader.
    fn backup_sources(&self, left_out: &BTreeSet<GroupId>) -> Result<VecDeque<Source>, CopyError> {
        let leaders = self.leaders_by_group().filter(|(group, _)| !left_out.contains(group));
        let missing = |group| CopyError { group, why: "it has no leader".to_owned() };
        leaders.map(|(group, leader)| Ok((group, leader.ok_or_else(|| missing(group))?))).collect()
    }

    /// Returns the groups that have no leader, after allowing time for elections. A leader that no majority confirms
    /// does not count.
    pub async fn leaderless_groups(&self) -> BTreeSet<GroupId> {
        let deadline = runtime::now() + ELECTIONS_LIMIT;
        loop {
            let confirmed = |group: GroupId| {
                let elsewhere = || self.known.leader(group, self.clock.boot(), LEADER_INFO_TTL_MS).is_some();
                self.group(group).is_ok_and(|here| here.lease_term().is_some()) || elsewhere()
            };
            let leaderless = self.leaders_by_group().filter(|(group, leader)| leader.is_none() || !confirmed(*group));
            let leaderless: BTreeSet<GroupId> = leaderless.map(|(group, _)| group).collect();
            if leaderless.is_empty() || runtime::now() >= deadline {
                return leaderless;
            }
            sleep(ELECTIONS_POLL).await;
        }
    }

    /// Takes one step of a backup in a group on this node.
    pub(super) fn backup_step(&self, request: BackupRequest) -> PortFuture<'_, Result<BackupAnswer, String>> {
        Box::pin(async move {
            self.group(GroupId(request.group)).map_err(|error| error.to_string())?.backup_step(request).await
        })
    }
}
