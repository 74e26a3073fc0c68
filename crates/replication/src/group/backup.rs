//! A group leader's part in a backup: pauses writes, pins the rows, and serves them in chunks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use bascule_api::peer::v1::{BackupAnswer, BackupRequest, BackupStep};

use crate::group::Group;
use crate::runtime;
use crate::snapshot::{PinnedRows, SnapshotRows};

/// Writes resume after this time, even if the node that takes the backup has failed.
const BACKUP_PAUSE_LIMIT: Duration = Duration::from_secs(2);
/// Unused pins are released after this time. It exceeds the time for which a client may stop reading a stream.
const IDLE_LIMIT: Duration = Duration::from_secs(360);
/// Maximum number of backups for which a group keeps rows pinned.
const PINS_LIMIT_COUNT: usize = 4;

struct PinnedBackup {
    rows: Arc<PinnedRows>,
    index: u64,
    last_used: Instant,
}

/// The backups of one group on this node, by attempt id.
#[derive(Default)]
pub(crate) struct BackupPins {
    /// The attempt that has paused writes, and until when.
    pause: watch::Sender<Option<(u64, Instant)>>,
    pins: Mutex<BTreeMap<u64, PinnedBackup>>,
}

impl BackupPins {
    /// Waits while a backup has paused writes.
    pub(super) async fn wait_while_paused(&self) {
        let pause = *self.pause.borrow();
        if let Some((_, until)) = pause.filter(|(_, until)| runtime::now() < *until) {
            let _ = timeout_at(until, self.pause.subscribe().wait_for(Option::is_none)).await;
        }
    }

    fn pause(&self, attempt: u64) {
        self.pause.send_replace(Some((attempt, runtime::now() + BACKUP_PAUSE_LIMIT)));
    }

    fn resume(&self, attempt: u64) {
        self.pause.send_if_modified(|pause| pause.take_if(|(paused_by, _)| *paused_by == attempt).is_some());
    }

    /// Returns the pinned rows and their log index, and keeps them from expiring.
    fn get(&self, attempt: u64) -> Result<(Arc<PinnedRows>, u64), String> {
        let mut pins = self.pins.lock();
        let pin = pins.get_mut(&attempt).ok_or("the node has restarted, or the backup was idle for too long")?;
        pin.last_used = runtime::now();
        Ok((Arc::clone(&pin.rows), pin.index))
    }

    fn insert(&self, attempt: u64, rows: PinnedRows, index: u64) -> Result<(), String> {
        let mut pins = self.pins.lock();
        // A release may have overtaken the pin, and would not come again.
        if self.pause.borrow().is_none_or(|(paused_by, _)| paused_by != attempt) {
            return Err("the backup was cancelled, or another one began at the same time".to_owned());
        }
        if pins.len() >= PINS_LIMIT_COUNT {
            return Err(format!("{PINS_LIMIT_COUNT} other backups are in progress, which is the limit"));
        }
        pins.insert(attempt, PinnedBackup { rows: Arc::new(rows), index, last_used: runtime::now() });
        Ok(())
    }

    /// Releases all rows.
    pub(super) fn clear(&self) {
        self.pins.lock().clear();
    }
}

impl Group {
    /// Takes one step of a backup. An error is the reason for the failure.
    pub(crate) async fn backup_step(&self, request: BackupRequest) -> Result<BackupAnswer, String> {
        let attempt = request.attempt;
        match request.step() {
            BackupStep::Unspecified => return Err("this build does not know the backup step".to_owned()),
            BackupStep::Prepare => {
                self.read_index().await.map_err(|error| error.to_string())?;
                // Pinning writes the rows that are only in memory, so the next pin has few left to write.
                self.snapshots.pin(false).await.map_err(|error| error.to_string())?;
            }
            BackupStep::Pin => {
                self.backups.pause(attempt);
                let pinned = timeout(BACKUP_PAUSE_LIMIT, self.pin_whole_log(attempt)).await;
                pinned.map_err(|_| "its pending writes did not finish in time")??;
            }
            BackupStep::Confirm => {
                let committed = self.read_index().await;
                self.backups.resume(attempt);
                if committed.map_err(|error| error.to_string())? > self.backups.get(attempt)?.1 {
                    return Err("it changed before all groups were ready".to_owned());
                }
            }
            BackupStep::Read => {
                let (rows, _) = self.backups.get(attempt)?;
                let next = rows.chunk(request.cursor).await.map_err(|error| error.to_string())?;
                let (chunk, cursor) = next.unwrap_or_default();
                return Ok(BackupAnswer { chunk, cursor });
            }
            BackupStep::Keep => drop(self.backups.get(attempt)?),
            BackupStep::Release => {
                self.backups.resume(attempt);
                self.backups.pins.lock().remove(&attempt);
            }
        }
        Ok(BackupAnswer::default())
    }

    /// Pins the rows once the entries that were proposed before the pause are applied.
    async fn pin_whole_log(&self, attempt: u64) -> Result<(), String> {
        self.read_index().await.map_err(|error| error.to_string())?;
        loop {
            self.applied(self.log_progress().last, BACKUP_PAUSE_LIMIT).await.map_err(|error| error.to_string())?;
            let snapshot = self.snapshots.pin(false).await.map_err(|error| error.to_string())?;
            let index = snapshot.meta.last_log_id.map_or(0, |id| id.index());
            if let SnapshotRows::Pinned(rows) = snapshot.snapshot
                && index >= self.log_progress().last
            {
                return self.backups.insert(attempt, rows, index);
            }
        }
    }

    /// Releases the rows of abandoned backups. Called periodically.
    pub(crate) fn expire_backups(&self) {
        self.backups.pins.lock().retain(|_, pin| runtime::now() < pin.last_used + IDLE_LIMIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_ends_when_its_backup_resumes_or_at_the_limit() {
        let short = Duration::from_millis(30);
        for (resumed_by, expected) in [(7, short), (8, BACKUP_PAUSE_LIMIT)] {
            let (pins, began) = (BackupPins::default(), runtime::now());
            pins.pause(7);
            let resume = async {
                tokio::time::sleep(short).await;
                pins.resume(resumed_by);
            };
            tokio::join!(pins.wait_while_paused(), resume);
            pins.wait_while_paused().await;
            assert_eq!(runtime::now() - began, expected);
        }
    }
}
