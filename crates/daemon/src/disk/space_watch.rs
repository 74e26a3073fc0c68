//! Monitors free disk space, reports it to the groups, log and metrics, and reclaims space when it runs low.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::sync::oneshot;

use bascule_audit::record::Log;
use bascule_ingress::audit::Auditor;
use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::size;
use bascule_replication::groups::Groups;
use bascule_statemachine::ports::disk_space::{DataDisk, DiskPressure};
use bascule_storage::buffered::BufferedTables;
use bascule_storage::raftlog::Logs;
use bascule_storage::tables::Database;

use crate::config::space::SpaceThresholds;
use crate::disk::databases::Databases;
use crate::disk::node_audit::NodeAudit;
use crate::limits::{RECLAIM_INTERVAL_MS, RECLAIM_SPARE_PART, SPACE_POLL_MS};

/// How often changed groups are flushed, so that deleted rows free their space even if little else is written.
const FLUSH_INTERVAL_MS: u64 = 60_000;
/// How often the accounts' shares of the management audit log are set. That adds up all its segments.
const SHARE_INTERVAL_MS: u64 = 2_000;

/// The latest measurement.
#[derive(Default)]
struct LatestSpace(Mutex<Option<DataDisk>>);

impl LatestSpace {
    fn get(&self) -> Option<DataDisk> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn stage(&self) -> DiskPressure {
        self.get().map_or(DiskPressure::Ample, |space| space.stage)
    }

    fn set(&self, space: DataDisk) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(space);
    }
}

/// Monitors the data disk and the audit disk.
pub struct SpaceMonitor {
    data: PathBuf,
    audit_dir: PathBuf,
    audit: Arc<NodeAudit>,
    auditor: Weak<Auditor>,
    limits: SpaceThresholds,
    groups: Weak<Groups>,
    log: Weak<Logs>,
    tables: Weak<Database>,
    buffered: Weak<BufferedTables>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    latest: Arc<LatestSpace>,
    /// Whether a flush or reclaim is in progress.
    reclaims: Arc<AtomicBool>,
}

impl SpaceMonitor {
    /// Creates the monitor and measures once, so that the disk stage is known before the first call.
    #[must_use]
    pub fn start(
        (data, audit_dir, limits): (PathBuf, PathBuf, SpaceThresholds),
        (groups, auditor): (&Arc<Groups>, &Arc<Auditor>),
        databases: &Databases,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
        meter: &Meter,
    ) -> Self {
        let (log, tables) = (Arc::downgrade(&databases.log), Arc::downgrade(&databases.tables));
        let (groups, latest, reclaims) = (Arc::downgrade(groups), Arc::default(), Arc::default());
        let buffered = Arc::downgrade(&databases.rows);
        let (audit, auditor) = (Arc::clone(&databases.audit), Arc::downgrade(auditor));
        let watch = Self {
            data,
            audit_dir,
            audit,
            auditor,
            limits,
            groups,
            log,
            tables,
            buffered,
            clock,
            spawn,
            latest,
            reclaims,
        };
        register_metrics(meter, &watch.latest);
        watch.record(watch.limits.measure_worse(&watch.data, &watch.audit_dir, DiskPressure::Ample));
        watch
    }

    /// Polls until the groups are dropped.
    pub async fn run(self) {
        let (mut reclaimed, mut flushed) = (None, self.clock.boot());
        let mut shared = flushed;
        loop {
            tokio::time::sleep(Duration::from_millis(SPACE_POLL_MS)).await;
            if self.groups.strong_count() == 0 {
                return;
            }
            let (done, looked) = oneshot::channel();
            let (data, audit_dir, limits, before) =
                (self.data.clone(), self.audit_dir.clone(), self.limits, self.latest.stage());
            // Use a blocking thread so that a hung file system cannot stall other tasks.
            let look = move || {
                drop(done.send((limits.measure_worse(&data, &audit_dir, before), limits.measure(&audit_dir, before))))
            };
            self.spawn.block(TaskKind::Maintenance, Box::new(look));
            let Ok((seen, audit_disk)) = looked.await else { continue };
            let now = self.clock.boot();
            if let (Ok(disk), Some(auditor)) = (audit_disk, self.auditor.upgrade())
                && now.since(shared) >= SHARE_INTERVAL_MS
            {
                shared = now;
                auditor.share_disk(&self.audit.store.bytes_by_account(Log::Management), disk);
            }
            self.record(seen);
            if self.latest.stage() >= DiskPressure::Refusing
                && reclaimed.is_none_or(|at| now.since(at) >= RECLAIM_INTERVAL_MS)
            {
                reclaimed = Some(now);
                self.reclaim();
            } else if self.latest.stage() < DiskPressure::Refusing && now.since(flushed) >= FLUSH_INTERVAL_MS {
                flushed = now;
                self.flush();
            }
        }
    }

    fn record(&self, seen: Result<(PathBuf, DataDisk), String>) {
        let (folder, mut space) = match seen {
            Ok(seen) => seen,
            Err(why) => return tracing::warn!(why, "cannot determine the free disk space"),
        };
        // A node that cannot store audit records must not lead or accept entries. The audit log reports the cause.
        let is_unwritable = space.stage < DiskPressure::Paused && self.audit.has_failed();
        if is_unwritable {
            space = DataDisk { stage: DiskPressure::Paused, free_bytes: 0, ..space };
        }
        let before = self.latest.stage();
        self.latest.set(space);
        if let Some(groups) = self.groups.upgrade() {
            groups.set_space(space, self.limits.warn.of(space.total_bytes));
        }
        if let Some(log) = self.log.upgrade() {
            log.set_space_low(space.stage >= DiskPressure::Low);
        }
        if space.stage != before && !is_unwritable {
            Self::log_change(&folder, space, before);
        }
    }

    /// Logs a stage change with its effect and advice.
    fn log_change(folder: &Path, space: DataDisk, before: DiskPressure) {
        let (data, free, total) = (folder.display(), size::format(space.free_bytes), size::format(space.total_bytes));
        let refuse = size::format(space.refuse_below_bytes);
        match space.stage {
            DiskPressure::Ample => {
                tracing::info!("the disk of `{data}` has enough space again: {free} of {total} are free")
            }
            DiskPressure::Low if before > DiskPressure::Low => {
                tracing::warn!(
                    "accepting new events again, but disk space is still low: the disk of `{data}` has {free} \
                     of {total} free"
                );
            }
            DiskPressure::Low => tracing::warn!(
                "the disk of `{data}` is filling up: {free} of {total} are free, and below {refuse} new \
                 events are refused. Free some space or grow the disk: docs/troubleshooting.md#disk-full"
            ),
            DiskPressure::Refusing => tracing::error!(
                "new events are refused because the disk of `{data}` has only {free} of {total} free, less \
                 than {refuse}. Deliveries, deletes and reads continue. Free some space or grow the disk: \
                 docs/troubleshooting.md#disk-full"
            ),
            DiskPressure::Paused => tracing::error!(
                "all writes are paused because the disk of `{data}` has only {free} of {total} free. The node \
                 keeps running and resumes automatically. Free some space or grow the disk: \
                 docs/troubleshooting.md#disk-full"
            ),
        }
    }

    /// Runs `work` on a blocking thread, unless earlier work is still running.
    fn in_background(&self, work: impl FnOnce() + Send + 'static) {
        if self.reclaims.swap(true, Ordering::AcqRel) {
            return;
        }
        let reclaims = Arc::clone(&self.reclaims);
        let work = move || {
            work();
            reclaims.store(false, Ordering::Release);
        };
        self.spawn.block(TaskKind::Maintenance, Box::new(work));
    }

    /// The temporary space that a compaction may take.
    fn spare_bytes(&self) -> u64 {
        self.latest.get().map_or(0, |space| space.free_bytes / RECLAIM_SPARE_PART)
    }

    fn flush(&self) {
        let (buffered, tables) = (Weak::clone(&self.buffered), Weak::clone(&self.tables));
        let spare_bytes = self.spare_bytes();
        self.in_background(move || {
            if let Some(Err(error)) = buffered.upgrade().map(|buffered| buffered.flush_changed()) {
                tracing::warn!(%error, "cannot flush the tables");
            } else if let Some(Err(error)) = tables.upgrade().map(|tables| tables.compact_leftovers(spare_bytes)) {
                tracing::warn!(%error, "cannot free the space of deleted rows");
            }
        });
    }

    /// Compacts away deleted data, as far as the disk has space for the compaction itself.
    fn reclaim(&self) {
        let buffered = Weak::clone(&self.buffered);
        let (log, tables) = (Weak::clone(&self.log), Weak::clone(&self.tables));
        let spare_bytes = self.spare_bytes();
        let work = move || {
            if let Some(Err(error)) = log.upgrade().map(|log| log.reclaim(spare_bytes)) {
                tracing::warn!(%error, "cannot reclaim disk space in the log database");
            }
            if let Some(Err(error)) = buffered.upgrade().map(|buffered| buffered.write_all()) {
                tracing::warn!(%error, "cannot write recent deletions to the table database");
            }
            if let Some(Err(error)) = tables.upgrade().map(|tables| tables.reclaim(spare_bytes)) {
                tracing::warn!(%error, "cannot reclaim disk space in the table database");
            }
        };
        self.in_background(work);
    }
}

/// Registers the disk metrics.
fn register_metrics(meter: &Meter, latest: &Arc<LatestSpace>) {
    type DiskGauge = (&'static str, &'static str, fn(&DataDisk) -> u64);
    const GAUGES: [DiskGauge; 3] = [
        (
            "bascule_disk_free_bytes",
            "Free space on the data disk, or on the disk of `audit.dir` while that is in a worse stage.",
            |it| it.free_bytes,
        ),
        ("bascule_disk_size_bytes", "Total size of the same disk as in `bascule_disk_free_bytes`.", |it| {
            it.total_bytes
        }),
        (
            "bascule_disk_stage",
            "Disk space status: 0 = enough space, 1 = low, 2 = new events are refused, 3 = all writes are paused.",
            |it| u64::from(it.stage.number()),
        ),
    ];
    for (name, description, value) in GAUGES {
        let latest = Arc::clone(latest);
        let seen = move |seen: &dyn opentelemetry::metrics::AsyncInstrument<u64>| {
            if let Some(space) = latest.get() {
                seen.observe(value(&space), &[]);
            }
        };
        meter.u64_observable_gauge(name).with_description(description).with_callback(seen).build();
    }
}
