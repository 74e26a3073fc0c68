//! The group commit thread: it collects pending writes, syncs once, and acknowledges them in submission order.
//! Simulations run it inline.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bascule_model::ambient::Clock;
use bascule_model::uid::GroupId;
use bascule_ports::log::{LogError, SyncCallback};
use opentelemetry::metrics::Histogram;
use parking_lot::Mutex;

use crate::limits::{SYNC_ROUND_JOBS, SYNC_WAIT_MS};
use crate::marker::{Marker, SyncMark};
use crate::raftlog::{Disk, SyncMode};

/// The first write or sync error, after which the logs reject all operations.
pub(super) type Poison = Arc<OnceLock<String>>;

pub(super) fn poisoned(poison: &Poison) -> LogError {
    LogError::Poisoned { why: poison.get().cloned().unwrap_or_else(|| "the sync thread has exited".into()) }
}

/// A write that is waiting for a sync. If dropped unacknowledged, it reports an error to its callback.
pub(super) struct SyncJob {
    pub(super) group: GroupId,
    pub(super) lowered: u64,
    pub(super) mark: SyncMark,
    pub(super) synced: Option<SyncCallback>,
    pub(super) poison: Poison,
}

impl SyncJob {
    fn complete(mut self, result: Result<(), LogError>) {
        if let Some(synced) = self.synced.take() {
            synced(result);
        }
    }
}

impl Drop for SyncJob {
    fn drop(&mut self) {
        if let Some(synced) = self.synced.take() {
            synced(Err(poisoned(&self.poison)));
        }
    }
}

/// How submitted jobs reach the worker.
pub(super) enum SyncQueue {
    /// Through a channel to the sync thread.
    Thread(SyncSender<SyncJob>),
    /// Directly: each job is synced before the call returns.
    Inline(Mutex<SyncWorker>),
}

impl SyncQueue {
    /// Submits a job, or returns it if the sync thread has exited.
    pub(super) fn submit(&self, job: SyncJob) -> Result<(), SyncJob> {
        match self {
            Self::Thread(queue) => queue.send(job).map_err(|refused| refused.0),
            Self::Inline(worker) => {
                worker.lock().sync_inline(job);
                Ok(())
            }
        }
    }

    /// Closes the queue, which stops the worker.
    pub(super) fn close(self) {
        if let Self::Inline(worker) = self {
            let worker = worker.into_inner();
            worker.poison_on_error(worker.stop());
        }
    }
}

pub(super) struct SyncWorker {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) marker: Arc<Mutex<Marker>>,
    pub(super) queue: Receiver<SyncJob>,
    pub(super) poison: Poison,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) sync: SyncMode,
    pub(super) durations: Option<Histogram<f64>>,
    /// Dropping this sender signals that the worker has exited.
    pub(super) ended: SyncSender<()>,
}

impl SyncWorker {
    /// Returns when the queue is closed and empty, or at the first failure.
    pub(super) fn run(self) {
        let mut is_maintaining = false;
        let result = loop {
            let due = self.marker.lock().due_in(self.clock.boot()).unwrap_or(SYNC_WAIT_MS);
            let outcome = match self.queue.recv_timeout(Duration::from_millis(if is_maintaining { 0 } else { due })) {
                Ok(job) => self.sync_batch(job),
                Err(RecvTimeoutError::Timeout) => self.idle(),
                Err(RecvTimeoutError::Disconnected) => break self.stop(),
            };
            match outcome.and_then(|()| self.maintain()) {
                Ok(has_worked) => is_maintaining = has_worked,
                Err(why) => break Err(why),
            }
        };
        self.poison_on_error(result);
        let Self { disk, marker, queue, ended, .. } = self;
        drop(queue);
        // Release both before signaling the exit, because the waiter may reopen them.
        drop((disk, marker));
        drop(ended);
    }

    /// Syncs one job inline.
    fn sync_inline(&self, job: SyncJob) {
        self.poison_on_error(self.sync_batch(job).and_then(|()| self.maintain().map(drop)));
    }

    /// Writes what no caller waits for: purges, committed ids and the marker.
    fn idle(&self) -> Result<(), String> {
        self.disk.flush().map_err(|error| error.to_string())?;
        self.marker.lock().sync_if_due(self.clock.boot()).map_err(|error| error.to_string())
    }

    fn maintain(&self) -> Result<bool, String> {
        self.disk.maintain().map_err(|error| error.to_string())
    }

    fn poison_on_error(&self, result: Result<(), String>) {
        if let Err(why) = result {
            tracing::error!(%why, "a disk sync failed; the Raft logs accept no more writes");
            // Later submissions see this error, and queued jobs receive it when the queue is dropped.
            let _ = self.poison.set(why);
        }
    }

    fn stop(&self) -> Result<(), String> {
        self.marker.lock().stop(self.clock.boot()).map_err(|error| error.to_string())?;
        self.sync_disk()
    }

    fn sync_batch(&self, first: SyncJob) -> Result<(), String> {
        let mut jobs = vec![first];
        jobs.extend(self.queue.try_iter().take(SYNC_ROUND_JOBS - 1));
        let begun = self.clock.boot();
        let written = self.disk.written();
        let synced = self.sync_disk().and_then(|()| {
            let marks = jobs.iter().map(|job| (job.group, job.lowered, job.mark.clone()));
            let mut marker = self.marker.lock();
            marker.note_synced(written);
            marker.raise(marks).map_err(|error| error.to_string())
        });
        if let Some(durations) = &self.durations {
            durations.record(millis_as_seconds(self.clock.boot().since(begun)), &[]);
        }
        if let Err(why) = &synced {
            // Poison the logs before any callback runs, so that a callback cannot submit another write.
            let _ = self.poison.set(why.clone());
        }
        for job in jobs {
            let answer = if synced.is_ok() { Ok(()) } else { Err(poisoned(&self.poison)) };
            job.complete(answer);
        }
        synced?;
        self.marker.lock().sync_if_due(self.clock.boot()).map_err(|error| error.to_string())
    }

    fn sync_disk(&self) -> Result<(), String> {
        match self.sync {
            SyncMode::Real | SyncMode::Inline => self.disk.sync().map_err(|error| error.to_string()),
            #[cfg(feature = "planted-faults")]
            SyncMode::Skipped => self.disk.flush().map_err(|error| error.to_string()),
        }
    }
}

fn millis_as_seconds(millis: u64) -> f64 {
    Duration::from_millis(millis).as_secs_f64()
}
