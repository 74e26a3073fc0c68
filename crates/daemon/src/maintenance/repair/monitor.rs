//! Watches a running node: reports damage and repairs, stops the node for a repair, and notices the end of one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use opentelemetry::metrics::{Gauge, Meter};

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_ports::cluster::{Cluster as _, Status, StorageHealth};
use bascule_replication::groups::Groups;
use bascule_replication::repair::{can_spare, is_complete};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::disk_space::DiskPressure;
use bascule_storage::buffered::BufferedTables;
use bascule_storage::damage::DamageTracker;
use bascule_storage::set_aside;

use crate::disk::archive_check::NodeGaps;
use crate::disk::databases::{self, Databases, REPLICA_PARTS};
use crate::disk::scrub::Findings;
use crate::limits::{ARCHIVE_REPAIR_WAIT_MS, DAMAGE_POLL_MS, REPAIR_READY_TIMES};
use crate::maintenance::repair::archives::{has_any_gap, has_more_than_another, repairable_gap};
use crate::maintenance::repair::history::{History, Phase, shorten};

/// The task's state.
pub struct RepairMonitor {
    data: PathBuf,
    groups: Weak<Groups>,
    findings: Findings,
    rows: Weak<BufferedTables>,
    /// A gap in an archive that a repair would fill, and for how long that has been so.
    archive_gap: Option<(String, u64)>,
    term_floors: BTreeMap<GroupId, u64>,
    /// Recording damage here stops the node.
    damage: DamageTracker,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    history: History,
    has_old_files: bool,
    /// For how many polls in a row the cluster could have done without this node.
    spared_times: u32,
    repairing: Gauge<u64>,
    last_repair: Gauge<u64>,
}

impl RepairMonitor {
    /// Creates the monitor and reports once, so that the first status already shows a repair.
    pub fn start(
        data: PathBuf,
        (groups, databases): (&Arc<Groups>, &Databases),
        findings: Findings,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
        meter: &Meter,
    ) -> Self {
        let gauge = |name: &'static str, about: &'static str| meter.u64_gauge(name).with_description(about).build();
        let monitor = Self {
            history: History::read(&data),
            has_old_files: set_aside::places(&databases::storage_paths(&data)).iter().any(|place| place.exists()),
            data,
            groups: Arc::downgrade(groups),
            findings,
            rows: Arc::downgrade(&databases.rows),
            archive_gap: None,
            term_floors: databases.term_floors.clone(),
            damage: databases.tables.damage().clone(),
            clock,
            spawn,
            spared_times: 0,
            repairing: gauge("bascule_repair_in_progress", "1 while the node fetches its replicas again after damage."),
            last_repair: gauge("bascule_repair_last_timestamp_seconds", "When the last repair began; 0 if never."),
        };
        monitor.report(groups);
        monitor
    }

    /// Polls until the groups are dropped.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(Duration::from_millis(DAMAGE_POLL_MS)).await;
            let Some(groups) = self.groups.upgrade() else { return };
            self.watch_archives(&groups).await;
            if (self.history.phase != Phase::Done || self.has_old_files || self.replica_damage().is_some())
                && let Ok(status) = groups.status().await
            {
                if is_complete(&status, &groups.states(), &self.term_floors) {
                    self.finish();
                }
                self.delete_old_files_if_due(&status, &groups);
                self.stop_if_damaged(&status, &groups);
            }
            self.report(&groups);
        }
    }

    async fn watch_archives(&mut self, groups: &Groups) {
        let waited_ms = self.archive_gap.take().map_or(0, |(_, waited_ms)| waited_ms + DAMAGE_POLL_MS);
        if NodeGaps::of_running(groups).events() > 0
            && let Ok(status) = groups.status().await
            && Feature::Repair.is_enabled_at(status.upgrade.level)
            && let Some(rows) = self.rows.upgrade()
        {
            self.archive_gap = repairable_gap(&status, groups, &*rows).map(|gap| (gap, waited_ms));
        }
    }

    fn replica_damage(&self) -> Option<String> {
        let mut findings = self.findings.get();
        let gap = self.archive_gap.clone().filter(|(_, waited_ms)| *waited_ms >= ARCHIVE_REPAIR_WAIT_MS);
        REPLICA_PARTS.iter().find_map(|part| findings.remove(part)?.damage).or(gap.map(|(gap, _)| gap))
    }

    fn report(&self, groups: &Groups) {
        let (findings, history) = (self.findings.get(), &self.history);
        let damage: Vec<&str> = findings.values().filter_map(|finding| finding.damage.as_deref()).collect();
        let repairing = history.phase != Phase::Done;
        self.repairing.record(u64::from(repairing), &[]);
        self.last_repair.record(history.began_ms / 1_000, &[]);
        groups.set_storage_health(StorageHealth {
            damage: shorten(&damage.join("; ")),
            replicas_damaged: self.replica_damage().is_some(),
            scrubbed: findings.values().map(|finding| finding.checked).min().flatten(),
            repairing,
            repairs: history.repairs,
            repair_began: (history.repairs > 0).then_some(Millis(history.began_ms)),
            repair_cause: history.cause.clone(),
        });
    }

    /// Records the end of a repair.
    fn finish(&mut self) {
        if self.history.phase != Phase::Done {
            let ended = self.history.clone().end(self.clock.wall());
            if let Err(error) = ended.write(&self.data) {
                return tracing::warn!(error = error.chain(), "cannot record the end of the repair; retrying");
            }
            self.history = ended;
            tracing::info!("the repair is complete: this node has all its replicas again");
        }
    }

    fn delete_old_files_if_due(&mut self, status: &Status, groups: &Groups) {
        let own = status.nodes.iter().find(|(node, _)| *node == status.seen_from);
        let pressure = own.and_then(|(_, seen)| seen.space).map_or(DiskPressure::Ample, |space| space.stage);
        let is_due = self.history.are_old_files_due(self.clock.wall(), pressure, can_spare(status, status.seen_from));
        if self.has_old_files && is_due && !has_any_gap(status, &|node, group| groups.archive_report(node, group)) {
            self.has_old_files = false;
            let paths = databases::storage_paths(&self.data);
            let delete = move || match set_aside::delete(&paths) {
                Ok(()) => tracing::info!("deleted the damaged data that a repair had set aside"),
                Err(error) => tracing::warn!(%error, "cannot delete the damaged data that a repair had set aside"),
            };
            self.spawn.block(TaskKind::Maintenance, Box::new(delete));
        }
    }

    /// Damage that only the scrub has met harms nothing yet, so the node keeps serving until it is not needed. Waiting
    /// for several heartbeats lets two nodes that find damage at the same time learn of each other.
    fn stop_if_damaged(&mut self, status: &Status, groups: &Groups) {
        let is_possible = Feature::Repair.is_enabled_at(status.upgrade.level)
            && can_spare(status, status.seen_from)
            && !has_more_than_another(status, &|node, group| groups.archive_report(node, group));
        let Some(what) = self.replica_damage().filter(|_| is_possible) else {
            self.spared_times = 0;
            return;
        };
        self.spared_times += 1;
        if self.spared_times >= REPAIR_READY_TIMES {
            self.damage.record(&what);
        }
    }
}
