//! A log's writer thread: turns queued records into blocks, syncs them in groups, and retries after failures.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bascule_audit::record::{Applied, Log, Record};
use bascule_audit::recorder::Unwritable;
use bascule_model::ambient::Clock;
use tokio::sync::watch;

use crate::fields::Fields;
use crate::limits::{QUEUE_BATCH_BYTES, SYNC_DELAY_MS};
use crate::log::SegmentLog;
use crate::queue::{Health, Item, Queue, Waiter};
use crate::recent_ids::RecentIds;
use crate::snapshot::Snapshot;

pub(crate) struct Writer {
    pub name: &'static str,
    pub log: SegmentLog,
    pub queue: Arc<Queue>,
    pub published: watch::Sender<Arc<Snapshot>>,
    pub clock: Arc<dyn Clock>,
    pub recent: RecentIds,
}

impl Writer {
    pub(crate) fn run(mut self) {
        let mut items = Vec::new();
        loop {
            self.queue.wait_for_items(Duration::from_millis(self.log.retention_interval_ms()));
            let (waiters, closing) = self.collect(&mut items);
            self.commit(waiters);
            if closing {
                return;
            }
        }
    }

    /// Appends batches until a sync is due.
    fn collect(&mut self, items: &mut Vec<u8>) -> (Vec<Waiter>, bool) {
        let start = self.clock.boot();
        loop {
            let left_ms = SYNC_DELAY_MS.saturating_sub(self.clock.boot().since(start));
            let (waiters, closing) = self.queue.take(items, Duration::from_millis(left_ms));
            let timed_out = left_ms == 0 || items.len() < QUEUE_BATCH_BYTES;
            self.append(items);
            items.clear();
            items.shrink_to(4 * QUEUE_BATCH_BYTES);
            if timed_out || closing || !waiters.is_empty() || self.log.is_segment_full(self.clock.wall()) {
                return (waiters, closing);
            }
        }
    }

    fn append(&mut self, items: &[u8]) {
        let (now, mut fields) = (self.clock.wall(), Fields(items));
        while let Some(item) = Item::decode(&mut fields) {
            let record = match item {
                Item::Local(record) => Record::decode(record),
                Item::Applied { group, position, error, record } => {
                    if !self.log.advance(group, position) {
                        continue;
                    }
                    let decoded = Record::decode(record);
                    let is_data = |record: &&Record<'_>| error.is_empty() && record.log() == Log::Data;
                    if decoded.as_ref().ok().filter(is_data).is_some_and(|it| self.recent.is_copy(it.event_id, group)) {
                        continue;
                    }
                    decoded.map(|mut record| {
                        record.applied = Some(Applied { group: group.0.into(), index: position.0 });
                        if !error.is_empty() {
                            record.error_code = str::from_utf8(error).unwrap_or_default();
                        }
                        record
                    })
                }
                Item::Reload => {
                    if let Err(error) = self.log.reload() {
                        tracing::warn!(log = self.name, %error, "cannot read a repaired audit segment");
                    }
                    continue;
                }
                Item::Rewind { group, index } => {
                    self.log.rewind(group, index);
                    continue;
                }
            };
            match &record {
                Ok(record) => self.log.append(record, now),
                Err(error) => {
                    self.queue.dropped.fetch_add(1, Ordering::Relaxed);
                    tracing::error!(log = self.name, %error, "dropped an audit record");
                }
            }
        }
    }

    /// Syncs, answers the waiters, and then applies the retention and makes room for more records.
    pub(crate) fn commit(&mut self, waiters: Vec<Waiter>) {
        let mut synced = self.sync();
        if let Err(error) = &synced {
            self.report(Health::Failed(reason(error)), Some(error));
        }
        for waiter in waiters {
            waiter(synced.as_ref().copied().map_err(|error| Unwritable(reason(error))));
        }
        let room = if synced.is_ok() { self.make_room() } else { Ok(()) };
        self.log.expire(self.clock.wall());
        synced = synced.and_then(|()| self.sync());
        // Expiry is stored before files are deleted, unless only deleting them can make room for that.
        if synced.as_ref().err().is_none_or(is_full)
            && let Err(error) = self.log.delete_expired()
        {
            tracing::warn!(log = self.name, %error, "cannot delete an expired audit segment");
        }
        match (&synced, &room) {
            (Err(error), _) => self.report(Health::Failed(reason(error)), Some(error)),
            (_, Err(error)) => self.report(Health::Low(reason(error)), Some(error)),
            _ => self.report(Health::Ok, None),
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        self.log.sync(self.clock.wall())?;
        let is_new = !Arc::ptr_eq(&self.published.borrow(), self.log.snapshot());
        if is_new {
            self.queue.syncs.fetch_add(1, Ordering::Relaxed);
            self.published.send_replace(Arc::clone(self.log.snapshot()));
        }
        Ok(())
    }

    fn make_room(&mut self) -> io::Result<()> {
        // Closing a segment gives up its reserved space, so that is not done on a full disk.
        self.log.reserve()?;
        if self.log.is_segment_full(self.clock.wall()) {
            self.log.rotate(self.clock.wall())?;
        }
        self.log.reserve()
    }

    fn report(&self, health: Health, error: Option<&io::Error>) {
        if self.queue.report(health.clone()) == health {
            return;
        }
        let (log, error) = (self.name, error.map(tracing::field::display));
        match health {
            Health::Ok => tracing::info!(log, "the audit log can be written again"),
            Health::Low(_) => {
                tracing::warn!(log, error, "the audit log has only reserved space left, so most calls are refused")
            }
            Health::Failed(_) => tracing::error!(log, error, "cannot write the audit log, so calls are refused"),
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.queue.report_stopped();
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Describes a failure to clients, who must not learn the node's paths.
fn reason(error: &io::Error) -> String {
    if is_full(error) { "the disk is full" } else { "an I/O error occurred; the node's log has the details" }.into()
}
