//! Monitors free disk space, reports it to the groups, log and metrics, and reclaims space when it runs low.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use opentelemetry::metrics::Meter;
use tokio::sync::oneshot;

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::size;
use bascule_replication::groups::Groups;
use bascule_statemachine::ports::space::{Space, Stage};
use bascule_storage::raftlog::Logs;
use bascule_storage::tables::Database;

use crate::disks::Disks;
use crate::limits::{RECLAIM_INTERVAL_MS, RECLAIM_SPARE_PART, SPACE_LOOK_INTERVAL_MS};
use crate::space::Limits;

/// The latest measurement.
#[derive(Default)]
struct Latest(Mutex<Option<Space>>);

impl Latest {
    fn get(&self) -> Option<Space> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn stage(&self) -> Stage {
        self.get().map_or(Stage::Ample, |space| space.stage)
    }

    fn set(&self, space: Space) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(space);
    }
}

/// Monitors the data disk.
pub struct Watch {
    data: PathBuf,
    limits: Limits,
    groups: Weak<Groups>,
    log: Weak<Logs>,
    tables: Weak<Database>,
    clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    latest: Arc<Latest>,
    /// Whether a reclaim is in progress.
    reclaims: Arc<AtomicBool>,
}

impl Watch {
    /// Creates the monitor and measures once, so that the disk stage is known before the first call.
    #[must_use]
    pub fn begin(
        (data, limits): (PathBuf, Limits),
        groups: &Arc<Groups>,
        disks: &Disks,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
        meter: &Meter,
    ) -> Self {
        let (log, tables) = (Arc::downgrade(&disks.log), Arc::downgrade(&disks.tables));
        let (groups, latest, reclaims) = (Arc::downgrade(groups), Arc::default(), Arc::default());
        let watch = Self { data, limits, groups, log, tables, clock, spawn, latest, reclaims };
        show(meter, &watch.latest);
        watch.take(watch.limits.look(&watch.data, Stage::Ample));
        watch
    }

    /// Polls until the groups are dropped.
    pub async fn run(self) {
        let mut reclaimed = None;
        loop {
            tokio::time::sleep(Duration::from_millis(SPACE_LOOK_INTERVAL_MS)).await;
            if self.groups.strong_count() == 0 {
                return;
            }
            let (done, looked) = oneshot::channel();
            let (data, limits, before) = (self.data.clone(), self.limits, self.latest.stage());
            // Use a blocking thread so that a hung file system cannot stall other tasks.
            let look = move || drop(done.send(limits.look(&data, before)));
            self.spawn.block(TaskKind::Upkeep, Box::new(look));
            let Ok(seen) = looked.await else { continue };
            self.take(seen);
            let now = self.clock.boot();
            if self.latest.stage() >= Stage::Refusing && reclaimed.is_none_or(|at| now.since(at) >= RECLAIM_INTERVAL_MS)
            {
                reclaimed = Some(now);
                self.reclaim();
            }
        }
    }

    fn take(&self, seen: Result<Space, String>) {
        let space = match seen {
            Ok(space) => space,
            Err(why) => return tracing::warn!(why, "cannot determine the free disk space"),
        };
        let before = self.latest.stage();
        self.latest.set(space);
        if let Some(groups) = self.groups.upgrade() {
            groups.set_space(space);
        }
        if space.stage != before {
            self.tell(space, before);
        }
    }

    /// Logs a stage change with its effect and advice.
    fn tell(&self, space: Space, before: Stage) {
        let (data, free, total) = (self.data.display(), size::show(space.free_bytes), size::show(space.total_bytes));
        let refuse = size::show(space.refuse_below_bytes);
        match space.stage {
            Stage::Ample => tracing::info!("the disk of `{data}` has enough space again: {free} of {total} are free"),
            Stage::Low if before > Stage::Low => {
                tracing::warn!(
                    "accepting new events again, but disk space is still low: the disk of `{data}` has {free} \
                     of {total} free"
                );
            }
            Stage::Low => tracing::warn!(
                "the disk of `{data}` is filling up: {free} of {total} are free, and below {refuse} new \
                 events are refused. Free some space or grow the disk: docs/troubleshooting.md#disk-full"
            ),
            Stage::Refusing => tracing::error!(
                "new events are refused because the disk of `{data}` has only {free} of {total} free, less \
                 than {refuse}. Deliveries, deletes and reads continue. Free some space or grow the disk: \
                 docs/troubleshooting.md#disk-full"
            ),
            Stage::Paused => tracing::error!(
                "all writes are paused because the disk of `{data}` has only {free} of {total} free. The node \
                 keeps running and resumes automatically. Free some space or grow the disk: \
                 docs/troubleshooting.md#disk-full"
            ),
        }
    }

    /// Compacts away deleted data, as far as the disk has space for the compaction itself.
    fn reclaim(&self) {
        // The previous reclaim may still be running.
        if self.reclaims.swap(true, Ordering::AcqRel) {
            return;
        }
        let reclaims = Arc::clone(&self.reclaims);
        let (log, tables) = (Weak::clone(&self.log), Weak::clone(&self.tables));
        let spare_bytes = self.latest.get().map_or(0, |space| space.free_bytes / RECLAIM_SPARE_PART);
        let work = move || {
            if let Some(Err(error)) = log.upgrade().map(|log| log.reclaim(spare_bytes)) {
                tracing::warn!(%error, "cannot reclaim disk space in the log database");
            }
            if let Some(Err(error)) = tables.upgrade().map(|tables| tables.reclaim(spare_bytes)) {
                tracing::warn!(%error, "cannot reclaim disk space in the table database");
            }
            reclaims.store(false, Ordering::Release);
        };
        self.spawn.block(TaskKind::Upkeep, Box::new(work));
    }
}

/// Registers the disk metrics.
fn show(meter: &Meter, latest: &Arc<Latest>) {
    type Row = (&'static str, &'static str, fn(&Space) -> u64);
    const GAUGES: [Row; 3] = [
        ("bascule_disk_free_bytes", "Free space on the data disk.", |it| it.free_bytes),
        ("bascule_disk_size_bytes", "Total size of the data disk.", |it| it.total_bytes),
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
