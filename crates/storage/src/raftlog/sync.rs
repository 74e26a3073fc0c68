//! The group commit thread: it collects pending writes, syncs once, and acknowledges them in submission order.
//! Simulations run it inline.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bascule_model::ambient::Clock;
use bascule_model::uid::GroupId;
use bascule_statemachine::ports::log::{LogError, Synced};
use opentelemetry::metrics::Histogram;
use parking_lot::Mutex;

use crate::limits::{SYNC_ROUND_JOBS, SYNC_WAIT_MS};
use crate::marker::{Mark, Marker};
use crate::raftlog::{Disk, Sync};

/// The first write or sync error, after which the logs reject all operations.
pub(super) type Poison = Arc<OnceLock<String>>;

pub(super) fn poisoned(poison: &Poison) -> LogError {
    LogError::Poisoned { why: poison.get().cloned().unwrap_or_else(|| "the sync thread has exited".into()) }
}

/// A write that is waiting for a sync. If dropped unacknowledged, it reports an error to its callback.
pub(super) struct Job {
    pub(super) group: GroupId,
    pub(super) lowered: u64,
    pub(super) mark: Mark,
    pub(super) synced: Option<Synced>,
    pub(super) poison: Poison,
}

impl Job {
    fn answer(mut self, result: Result<(), LogError>) {
        if let Some(synced) = self.synced.take() {
            synced(result);
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(synced) = self.synced.take() {
            synced(Err(poisoned(&self.poison)));
        }
    }
}

/// How submitted jobs reach the worker.
pub(super) enum Queue {
    /// Through a channel to the sync thread.
    Thread(SyncSender<Job>),
    /// Directly: each job is synced before the call returns.
    InStep(Mutex<Worker>),
}

impl Queue {
    /// Submits a job, or returns it if the sync thread has exited.
    pub(super) fn submit(&self, job: Job) -> Result<(), Job> {
        match self {
            Self::Thread(queue) => queue.send(job).map_err(|refused| refused.0),
            Self::InStep(worker) => {
                worker.lock().turn(job);
                Ok(())
            }
        }
    }

    /// Closes the queue, which stops the worker.
    pub(super) fn close(self) {
        if let Self::InStep(worker) = self {
            let worker = worker.into_inner();
            worker.told(worker.stop());
        }
    }
}

pub(super) struct Worker {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) marker: Arc<Mutex<Marker>>,
    pub(super) queue: Receiver<Job>,
    pub(super) poison: Poison,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) sync: Sync,
    pub(super) durations: Option<Histogram<f64>>,
    /// Dropping this sender signals that the worker has exited.
    pub(super) ended: SyncSender<()>,
}

impl Worker {
    /// Returns when the queue is closed and empty, or at the first failure.
    pub(super) fn run(self) {
        let result = loop {
            let due = self.marker.lock().due_in(self.clock.boot()).unwrap_or(SYNC_WAIT_MS);
            let outcome = match self.queue.recv_timeout(Duration::from_millis(due)) {
                Ok(job) => self.round(job),
                Err(RecvTimeoutError::Timeout) => {
                    self.marker.lock().settle(self.clock.boot()).map_err(|e| e.to_string())
                }
                Err(RecvTimeoutError::Disconnected) => break self.stop(),
            };
            if outcome.is_err() {
                break outcome;
            }
        };
        self.told(result);
        let Self { disk, marker, queue, ended, .. } = self;
        drop(queue);
        // Release both before signaling the exit, because the waiter may reopen them.
        drop((disk, marker));
        drop(ended);
    }

    /// Syncs one job inline.
    fn turn(&self, job: Job) {
        self.told(self.round(job));
    }

    fn told(&self, result: Result<(), String>) {
        if let Err(why) = result {
            tracing::error!(%why, "a disk sync failed; the Raft logs accept no more writes");
            // Later submissions see this error, and queued jobs receive it when the queue is dropped.
            let _ = self.poison.set(why);
        }
    }

    fn stop(&self) -> Result<(), String> {
        self.marker.lock().stop(self.clock.boot()).map_err(|error| error.to_string())
    }

    fn round(&self, first: Job) -> Result<(), String> {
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
            job.answer(answer);
        }
        synced?;
        self.marker.lock().settle(self.clock.boot()).map_err(|error| error.to_string())
    }

    fn sync_disk(&self) -> Result<(), String> {
        match self.sync {
            Sync::Real | Sync::InStep => self.disk.sync().map_err(|error| error.to_string()),
            #[cfg(feature = "planted-faults")]
            Sync::Skipped => Ok(()),
        }
    }
}

fn millis_as_seconds(millis: u64) -> f64 {
    Duration::from_millis(millis).as_secs_f64()
}
