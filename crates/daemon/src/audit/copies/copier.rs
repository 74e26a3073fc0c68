//! The task that fetches, repairs, expires and deletes this node's copies of audit logs, and repairs its own logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use opentelemetry::metrics::{Counter, Gauge, Meter};
use tokio::time::timeout;

use bascule_api::peer::v1::AuditLogAction;
use bascule_audit::record::Log;
use bascule_audit_store::{Extent, LogId};
use bascule_model::ambient::TaskKind;
use bascule_model::time::BootMillis;
use bascule_model::uid::NodeId;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::ports::disk_space::DiskPressure;
use bascule_view::View;

use crate::audit::copies::catalog::Catalog;
use crate::audit::copies::{AuditCopies, ended_at, is_enabled, logs_of, placement, wire};
use crate::disk::data_dir;

/// The pause between two rounds. A node that is lost takes about this much of its logs with it.
const PAUSE: Duration = Duration::from_secs(1);
/// How long one log is fetched before the others get their turn.
const TURN_MS: u64 = 2_000;
/// Another node takes the place of a holder that has not answered for this long.
const ABSENT_MS: u64 = 300_000;
/// A copy that belongs elsewhere is kept this long, so that nodes whose views differ never both delete theirs.
const SURPLUS_MS: u64 = 60_000;
/// How often the retention is applied to copies.
const RETENTION_INTERVAL_MS: u64 = 60_000;
/// How long a stopping node waits for the others to fetch its last records.
const STOP_LIMIT: Duration = Duration::from_secs(1);

struct Copier {
    copies: Arc<AuditCopies>,
    /// The copies that belong elsewhere: since when, and what they held then.
    surplus: BTreeMap<LogId, (BootMillis, Extent)>,
    /// The logs whose last round failed, so that a lasting failure is logged once.
    failing: BTreeSet<LogId>,
    expired_at: Option<BootMillis>,
    /// What the own logs held at some time, until another node has it too.
    awaited: BTreeMap<LogId, (BootMillis, Extent)>,
    lag: Gauge<u64>,
    damaged: Gauge<u64>,
    repaired: Counter<u64>,
}

impl AuditCopies {
    /// Starts the task. The view must have been confirmed since the node started.
    pub fn start(self: &Arc<Self>, meter: &Meter) {
        let gauge = |name: &'static str, about: &'static str| meter.u64_gauge(name).with_description(about).build();
        let repaired = meter
            .u64_counter("bascule_audit_repaired_segments")
            .with_description("Damaged audit segments that the running node has fetched again from another node.");
        let copier = Copier {
            copies: Arc::clone(self),
            surplus: BTreeMap::new(),
            failing: BTreeSet::new(),
            expired_at: None,
            awaited: BTreeMap::new(),
            lag: gauge("bascule_audit_copy_lag_seconds", "How long audit records have waited for a second copy."),
            damaged: gauge("bascule_audit_damaged_segments", "Damaged audit segments that wait for a repair."),
            repaired: repaired.build(),
        };
        copier.repaired.add(0, &[]);
        self.spawn.spawn(TaskKind::Maintenance, Box::pin(copier.run()));
    }

    /// Has the other members fetch this node's last records, so that they are not only on the disk of a stopped node.
    pub async fn before_stop(&self) {
        let (catalog, mut calls) = (Arc::clone(&self.catalog.lock()), Vec::new());
        for node in catalog.members.iter().filter(|node| **node != self.node && self.silent_ms(**node) == 0) {
            calls.push(self.call_node(*node, wire::request(AuditLogAction::Copy)));
        }
        self.auditor.flush_summaries();
        // A node that fails to fetch them does so after this node's next start.
        let _ = timeout(STOP_LIMIT, join_all(calls)).await;
    }

    /// Brings the copies of a member's logs up to date now.
    pub(super) async fn copy_from(&self, node: NodeId) {
        let (theirs, ours) =
            tokio::join!(self.logs_on(node, AuditLogAction::Sync), self.logs_on(self.node, AuditLogAction::List));
        let answers = [(node, theirs.unwrap_or_default()), (self.node, ours.unwrap_or_default())].into();
        let (catalog, view) = (Catalog { answers, ..Catalog::default() }, self.views.current());
        for id in logs_of(node) {
            // The next round reports a failure.
            let _ = self.catch_up(&view, &catalog, id).await;
        }
    }

    pub(super) fn wanted_holders(&self, view: &View, id: LogId) -> Vec<NodeId> {
        let stays = |state| matches!(state, NodeState::Active | NodeState::Draining);
        let nodes = view.members.nodes().filter(|node| stays(node.state) && self.silent_ms(node.id) < ABSENT_MS);
        placement::holders(id, &nodes.map(|node| (node.id, node.zone.as_str())).collect::<Vec<_>>())
    }

    /// Whether a log is known and has records left.
    pub(super) fn is_kept(&self, view: &View, id: LogId) -> bool {
        view.members.is_member(id.node) || (ended_at(view, id).is_some() && !self.has_expired(view, id))
    }

    /// Updates a copy that this node has or should have. Even one that belongs elsewhere must follow its log, or it
    /// could pass for the longest after the log was rewritten.
    async fn catch_up(&self, view: &View, catalog: &Catalog, id: LogId) -> Result<(), String> {
        let ours = catalog.extent(self.node, id);
        let Some((holder, theirs)) = catalog.holders(id).into_iter().find(|(node, _)| *node != self.node) else {
            return Ok(());
        };
        let is_needed = match ours {
            Some(ours) if holder == id.node => ours.end != theirs.end || ours.first < theirs.first,
            Some(ours) => ours.end < theirs.end,
            None => self.wanted_holders(view, id).contains(&self.node),
        };
        if id.node == self.node || !is_needed {
            return Ok(());
        }
        let space = self.groups.upgrade().and_then(|groups| groups.space(self.node));
        if space.is_some_and(|space| space.stage >= DiskPressure::Refusing) {
            return Err("this node's disk is nearly full".to_owned());
        }
        let (log, source, clock) = (self.audit.folder.log(id), self.source(holder, id), Arc::clone(&self.clock));
        self.blocking(move || {
            let began = clock.boot();
            log.catch_up(&source, theirs.first, clock.wall(), &|| clock.boot().since(began) < TURN_MS)
        })
        .await
    }
}

impl Copier {
    async fn run(mut self) {
        while self.copies.groups.strong_count() > 0 {
            self.round().await;
            let _ = timeout(PAUSE, self.copies.wake.notified()).await;
        }
    }

    async fn round(&mut self) {
        let copies = Arc::clone(&self.copies);
        let catalog = copies.new_catalog(AuditLogAction::List).await;
        let (view, now) = (copies.views.current(), copies.clock.boot());
        if is_enabled(&view) && catalog.members.len() > 1 {
            note_copies(&copies.data);
        }
        let is_retention_due = self.expired_at.is_none_or(|at| now.since(at) >= RETENTION_INTERVAL_MS);
        for id in catalog.logs() {
            match self.maintain(&view, &catalog, id, is_retention_due).await {
                Ok(()) => drop(self.failing.remove(&id)),
                // A node that stops in the middle of a round is no cause for a warning. The lag is the alarm.
                Err(why) if self.failing.insert(id) => {
                    tracing::info!(log = id.name(), why, "cannot copy or repair an audit log; retrying");
                }
                Err(_) => {}
            }
        }
        if is_retention_due {
            self.expired_at = Some(now);
            self.expire_set_aside().await;
        }
        copies.hand_over_leaving(&catalog).await;
        self.damaged.record(copies.audit.folder.damage().len() as u64, &[]);
        let lag_ms = logs_of(copies.node).map(|id| self.lag_ms(&catalog, id));
        self.lag.record(lag_ms[0].max(lag_ms[1]) / 1_000, &[]);
    }

    async fn maintain(&mut self, view: &View, catalog: &Catalog, id: LogId, expires: bool) -> Result<(), String> {
        let copies = Arc::clone(&self.copies);
        let (folder, now) = (Arc::clone(&copies.audit.folder), copies.clock.wall());
        let (is_own, is_here) = (id.node == copies.node, catalog.extent(copies.node, id).is_some());
        if is_here && !is_own && (copies.has_expired(view, id) || self.is_surplus(view, catalog, id)) {
            self.surplus.remove(&id);
            return copies.blocking(move || folder.delete_copy(id)).await;
        }
        if !is_own && !copies.is_kept(view, id) {
            return Ok(());
        }
        let caught_up = copies.catch_up(view, catalog, id).await;
        if !is_here {
            return caught_up;
        }
        let (log, retention_ms) = (folder.log(id), copies.retention_ms(id.log));
        let expires = expires && !is_own;
        if expires || log.needs_repair(now) {
            let others = catalog.holders(id).into_iter().filter(|(node, _)| *node != copies.node);
            let sources: Vec<_> = others.map(|(node, _)| copies.source(node, id)).collect();
            let work = move || {
                if expires {
                    log.expire(now, retention_ms)?;
                }
                log.repair(&sources, now)
            };
            self.repaired.add(copies.blocking(work).await?, &[]);
        }
        caught_up
    }

    /// Whether this node's copy belongs elsewhere, and the nodes there have long had all of it.
    fn is_surplus(&mut self, view: &View, catalog: &Catalog, id: LogId) -> bool {
        let (copies, wanted) = (&self.copies, self.copies.wanted_holders(view, id));
        let is_changing = |state| matches!(state, NodeState::Joining | NodeState::Leaving);
        let is_settled =
            catalog.answers.len() == catalog.members.len() && !view.members.nodes().any(|node| is_changing(node.state));
        let belongs_elsewhere = is_settled && !wanted.is_empty() && !wanted.contains(&copies.node);
        let Some(ours) = catalog.extent(copies.node, id).filter(|_| belongs_elsewhere) else {
            self.surplus.remove(&id);
            return false;
        };
        let (since, held) = *self.surplus.entry(id).or_insert((catalog.taken, ours));
        let held = if catalog.answers.contains_key(&id.node) { held } else { ours };
        catalog.taken.since(since) >= SURPLUS_MS && wanted.iter().all(|node| catalog.covers(*node, id, held))
    }

    async fn expire_set_aside(&self) {
        for log in Log::ALL {
            let (folder, now) = (Arc::clone(&self.copies.audit.folder), self.copies.clock.wall());
            let retention_ms = self.copies.retention_ms(log);
            if let Err(why) = self.copies.blocking(move || folder.expire_set_aside(log, now, retention_ms)).await {
                tracing::info!(why, "cannot delete expired audit files that were set aside; retrying");
            }
        }
    }

    /// For how long an own log has had bytes that no other node has. Zero for a single node, and below level 2.
    fn lag_ms(&mut self, catalog: &Catalog, id: LogId) -> u64 {
        let Some(ours) = catalog.extent(id.node, id).filter(|_| catalog.members.len() > 1) else { return 0 };
        let awaited = self.awaited.entry(id).or_insert((catalog.taken, ours));
        if catalog.holders(id).iter().any(|(node, extent)| *node != id.node && extent.end >= awaited.1.end) {
            *awaited = (catalog.taken, ours);
        }
        catalog.taken.since(awaited.0)
    }
}

/// This file in the data folder says that the cluster has reached the level at which other nodes keep copies. The level
/// itself is in the databases, which are not open yet.
pub(crate) const FLAG_FILE: &str = "audit-copied";

/// Notes that other nodes may have copies of this node's logs.
pub(crate) fn note_copies(data: &Path) {
    let path = data.join(FLAG_FILE);
    if !path.exists()
        && let Err(error) = data_dir::write_new(&path, 0o600, b"")
    {
        tracing::debug!(error = error.chain(), "cannot note that the audit logs have copies; retrying");
    }
}
