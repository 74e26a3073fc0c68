//! Checks this node's archives for gaps in the background, and describes gaps for `doctor` and `backup verify`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use opentelemetry::metrics::{Gauge, Meter};
use tokio::sync::oneshot;

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::uid::{GroupId, Uid};
use bascule_ports::cluster::Cluster;
use bascule_replication::groups::Groups;
use bascule_statemachine::ports::tables::{Read, Tables};
use bascule_statemachine::shard;
use bascule_statemachine::shard::archive_check::{ArchiveChecker, ArchiveReport, check_all};
use bascule_statemachine::shard::archive_gap::Gap;
use bascule_storage::damage::DamageTracker;
use bascule_storage::tables::Database;
use bascule_view::View;

use crate::limits::{
    ARCHIVE_CHECK_BUSY_MS, ARCHIVE_CHECK_IDLE_MS, ARCHIVE_CHECK_START_BYTES, ARCHIVE_CHECK_STEP_BYTES,
    NAMED_ARCHIVES_LIMIT_COUNT,
};

/// The gaps of all shard groups on one node, or in one backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeGaps {
    gaps: BTreeMap<Uid, Gap>,
    /// Whether everything was read.
    pub is_complete: bool,
}

impl NodeGaps {
    fn of(reports: impl IntoIterator<Item = ArchiveReport>) -> Self {
        let mut all = Self { gaps: BTreeMap::new(), is_complete: true };
        for report in reports {
            all.is_complete &= report.is_complete;
            for (archive, gap) in report.gaps {
                all.gaps.entry(archive).and_modify(|known| *known = known.merge(gap)).or_insert(gap);
            }
        }
        all
    }

    /// Returns what the background check of a running node has found.
    pub fn of_running(groups: &Groups) -> Self {
        let shards = groups.states().into_iter().map(|state| GroupId(state.group)).filter(|id| *id != GroupId::CONTROL);
        Self::of(shards.map(|group| groups.archive_report(groups.node(), group).unwrap_or_default()))
    }

    /// Reads the archives in tables that do not change, for as long as `should_continue` returns true.
    ///
    /// # Errors
    /// Fails if a row is unreadable.
    pub fn read(tables: &Database, should_continue: &dyn Fn() -> bool) -> Result<Self, shard::Error> {
        let mut reports = Vec::new();
        for group in tables.groups().into_iter().filter(|group| *group != GroupId::CONTROL) {
            reports.push(check_all(&*tables.view(group)?, should_continue)?);
        }
        Ok(Self::of(reports))
    }

    /// The number of missing events.
    pub fn events(&self) -> u64 {
        self.gaps.values().map(|gap| gap.events).sum()
    }

    /// Describes the gaps, if there are any. An archive that is not in `view` is called by its uid.
    pub fn describe(&self, view: Option<&View>) -> Option<String> {
        let describe = |(uid, gap): (&Uid, &Gap)| match view.and_then(|view| view.archive_resource(*uid)) {
            Some(it) => format!("{} `{}` of account {} lacks {gap}", it.kind.replace('-', " "), it.name, it.account),
            None => format!("the archive with uid {} lacks {gap}", uid.0),
        };
        let mut parts: Vec<String> = self.gaps.iter().take(NAMED_ARCHIVES_LIMIT_COUNT).map(describe).collect();
        if self.gaps.len() > parts.len() {
            parts.push(format!("{} archives lack events in all", self.gaps.len()));
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

/// The check of one group.
struct Replica {
    group: GroupId,
    /// The generation of the tables that `checker` has read.
    generation: Option<u64>,
    checker: ArchiveChecker,
    reported: ArchiveReport,
    is_failing: bool,
}

/// The background check. It reads the table database, because rows in memory cannot have gaps.
struct ArchiveCheck {
    tables: Weak<Database>,
    groups: Weak<Groups>,
    clock: Arc<dyn Clock>,
    /// The group whose turn it is comes first.
    replicas: VecDeque<Replica>,
    missing: Gauge<u64>,
}

/// Starts the check. Returns once small archives are checked, so that the first call already sees their gaps.
pub async fn start(
    tables: &Arc<Database>,
    groups: &Arc<Groups>,
    clock: Arc<dyn Clock>,
    meter: &Meter,
    spawn: Arc<dyn Spawn>,
) {
    let missing = meter
        .u64_gauge("bascule_archive_missing_events")
        .with_description("Events that archives count, but that this node does not store. Above 0, there is a gap.");
    let check = ArchiveCheck {
        tables: Arc::downgrade(tables),
        groups: Arc::downgrade(groups),
        clock,
        replicas: VecDeque::new(),
        missing: missing.build(),
    };
    let mut stepped = check.step_on_thread(&*spawn, ARCHIVE_CHECK_START_BYTES).await;
    let threads = Arc::clone(&spawn);
    let rest = async move {
        while let Some((check, pause_ms)) = stepped {
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            stepped = check.step_on_thread(&*threads, ARCHIVE_CHECK_STEP_BYTES).await;
        }
    };
    spawn.spawn(TaskKind::Maintenance, Box::pin(rest));
}

impl ArchiveCheck {
    async fn step_on_thread(mut self, spawn: &dyn Spawn, limit_bytes: u64) -> Option<(Self, u64)> {
        let (done, stepped) = oneshot::channel();
        let work = move || drop(done.send(self.step(limit_bytes).map(|pause_ms| (self, pause_ms))));
        spawn.block(TaskKind::Maintenance, Box::new(work));
        stepped.await.ok().flatten()
    }

    /// Reads about `limit_bytes` and publishes the results. Returns how long to pause, or `None` if the node stopped.
    fn step(&mut self, limit_bytes: u64) -> Option<u64> {
        let (tables, now) = (self.tables.upgrade()?, self.clock.boot());
        let added = self.groups.upgrade()?.shard_ids().into_iter().skip(self.replicas.len());
        self.replicas.extend(added.map(Replica::new));
        for replica in &mut self.replicas {
            let generation = tables.generation(replica.group).ok();
            if std::mem::replace(&mut replica.generation, generation) != generation {
                // A snapshot brings the gaps of its sender.
                replica.checker = ArchiveChecker::default();
            }
            replica.with_rows(&tables, |checker, rows| checker.refresh(rows).map(|()| None));
        }
        let (mut read_bytes, mut idle) = (0, 0);
        while read_bytes < limit_bytes && idle < self.replicas.len() {
            match self.replicas.front_mut()?.with_rows(&tables, |checker, rows| checker.advance(rows, now)) {
                Some(bytes) => (read_bytes, idle) = (read_bytes + bytes, 0),
                None => idle += 1,
            }
            self.replicas.rotate_left(1);
        }
        let groups = self.groups.upgrade()?;
        for replica in &mut self.replicas {
            replica.publish(&groups);
        }
        self.missing.record(NodeGaps::of(self.replicas.iter().map(|it| it.reported.clone())).events(), &[]);
        Some(if read_bytes < limit_bytes { ARCHIVE_CHECK_IDLE_MS } else { ARCHIVE_CHECK_BUSY_MS })
    }
}

impl Replica {
    fn new(group: GroupId) -> Self {
        Self {
            group,
            generation: None,
            checker: ArchiveChecker::default(),
            reported: ArchiveReport::default(),
            is_failing: false,
        }
    }

    /// Runs `work` on the group's rows. A failure is logged, unless the previous one was.
    fn with_rows(
        &mut self,
        tables: &Database,
        work: impl FnOnce(&mut ArchiveChecker, &dyn Read) -> Result<Option<u64>, shard::Error>,
    ) -> Option<u64> {
        // One damaged block of an old event must not stop a node at every start.
        let damage = DamageTracker::default();
        let rows = tables.inspect(self.group, &damage).map_err(shard::Error::from);
        let result = rows.and_then(|rows| work(&mut self.checker, &*rows));
        if let Err(error) = &result
            && !std::mem::replace(&mut self.is_failing, true)
        {
            tracing::warn!(group = %self.group, %error, "cannot check an archive for gaps; will retry");
        }
        result.ok().flatten()
    }

    fn publish(&mut self, groups: &Groups) {
        let report = self.checker.report();
        for (archive, gap) in report.gaps.iter().filter(|(archive, _)| !self.reported.gaps.contains_key(archive)) {
            tracing::error!(
                group = %self.group, archive = archive.0, %gap,
                "an archive lacks events on this node; see `bascule cluster status`"
            );
        }
        self.is_failing &= !report.is_complete;
        groups.set_archive_report(self.group, report.clone());
        self.reported = report;
    }
}
