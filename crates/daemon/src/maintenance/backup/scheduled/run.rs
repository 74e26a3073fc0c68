//! One scheduled backup: saves its parts and its index, stores the result, and deletes old backups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;

use bascule_api::backup::BackupHeader;
use bascule_backups::cuts::Cutter;
use bascule_backups::limits::CONCURRENT_LIMIT_PARTS;
use bascule_backups::names::Series;
use bascule_backups::part::Part;
use bascule_backups::record::BackupRecord;
use bascule_backups::retention;
use bascule_backups::store::Store;
use bascule_backups::upload::Upload;
use bascule_keyring::root_keys::RootKeys;
use bascule_model::time::Millis;
use bascule_statemachine::key::Key;

use crate::maintenance::backup::create::{BackupService, Capture};
use crate::maintenance::backup::file::{BackupReader, BackupWriter, Content};
use crate::maintenance::backup::scheduled::state::{PROGRESS_INTERVAL_MS, ScheduleState};

/// The longest failure that is stored.
const FAILURE_LIMIT_CHARS: usize = 1_000;
/// The pause if even the failure cannot be stored, so that the attempts do not follow each other at once.
const UNRECORDED_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct Run<'a> {
    pub(super) service: &'a BackupService,
    pub(super) state: &'a ScheduleState,
    pub(super) store: &'a Store,
    pub(super) term: u64,
    /// A time at which this node led, so that everything from its successors is newer.
    pub(super) started: Millis,
}

impl Run<'_> {
    pub(super) async fn back_up(&self) {
        let Err(why) = Box::pin(self.attempt()).await else { return };
        tracing::error!(why, "the scheduled backup failed, and is tried again later");
        let (failure, failed_ms) = (why.chars().take(FAILURE_LIMIT_CHARS).collect(), self.now().0);
        if self.record(|old| BackupRecord { failure, failed_ms, progress_ms: 0, ..old }).await.is_err() {
            tokio::time::sleep(UNRECORDED_PAUSE).await;
        }
    }

    async fn attempt(&self) -> Result<(), String> {
        let (series, level) = self.state.series().ok_or("the node is stopping")?;
        // A location that cannot be reached must not cost a snapshot, which delays writes.
        let (earlier_key, mut earlier) = self.newest(&series).await?;
        // Otherwise each attempt that breaks off would leave more behind. A failure shows again at the end.
        let _ = self.prune(&series, self.state.keep, self.started).await;
        let captured = self.service.capture(level, BTreeSet::new()).await;
        let (mut capture, writer, mut index) = captured.map_err(|refusal| refusal.message)?;
        if earlier_key != wrapping_key(&index) {
            // A removed node knows the keys of the parts from before the last rotation.
            earlier.clear();
        }
        let (began, entropy) = (capture.began, Arc::clone(&self.service.env.entropy));
        let upload = Upload::start(self.store, &series, (began, earlier), entropy).await.map_err(|error| error.0)?;
        let (parts, mut writer) = self.save_parts(&mut capture, writer, &upload).await?;
        for part in &parts {
            index.extend(writer.encrypt(part.encode()).map_err(|error| error.to_string())?);
        }
        let (last, report) = writer.finish().map_err(|error| error.to_string())?;
        index.extend(last);
        let name = upload.finish(&parts, index.into()).await.map_err(|error| error.0)?;
        capture.succeeded(&report);
        drop(capture);
        for gap in &report.audit_gaps {
            tracing::warn!(gap, "a scheduled backup may lack audit records");
        }
        let (verified, size_bytes) = (self.state.location.join(&name), parts.iter().map(|it| it.stored_bytes).sum());
        let sent_bytes = upload.sent_bytes();
        let (verified_ms, recovery_key_id) = (began.0, report.backup.and_then(|backup| backup.recovery_key_id));
        self.record(|_| BackupRecord {
            verified,
            verified_ms,
            size_bytes,
            sent_bytes,
            recovery_key_id,
            ..Default::default()
        })
        .await?;
        let pruned = self.prune(&series, self.state.keep - 1, self.started).await;
        pruned.map_err(|why| format!("it is complete, but older ones cannot be deleted: {why}"))
    }

    /// Returns the root key and the parts of the newest backup. If that cannot be decrypted, the next is a full one.
    async fn newest(&self, series: &Series) -> Result<(Option<String>, Vec<Part>), String> {
        let all = self.store.list("").await.map_err(|error| error.0)?;
        let Some(name) = all.keys().rfind(|name| series.has_index(name) && **name <= series.index(self.started)) else {
            return Ok(Default::default());
        };
        let index = self.store.get(name).await.map_err(|error| error.0)?;
        Ok((wrapping_key(&index), self.read_index(&index).unwrap_or_default()))
    }

    fn read_index(&self, index: &[u8]) -> Result<Vec<Part>, String> {
        let reader = BackupReader::open(index, &*self.service.root).map_err(|error| error.to_string())?;
        reader.parts().map_err(|error| error.to_string())
    }

    async fn prune(&self, series: &Series, keep: usize, before: Millis) -> Result<(), String> {
        let read = |index: Bytes| self.read_index(&index);
        retention::prune(self.store, series, (keep, before), &read).await.map_err(|error| error.0)
    }

    async fn save_parts(
        &self,
        capture: &mut Capture,
        mut writer: BackupWriter,
        upload: &Upload<'_>,
    ) -> Result<(Vec<Part>, BackupWriter), String> {
        let (mut cutter, mut records) = (Cutter::new(Key::canonical), Vec::new());
        let (mut parts, mut reported) = (Vec::<Part>::new(), self.now());
        loop {
            let content = capture.next().await.map_err(|refusal| refusal.message)?;
            let is_last = content.is_none();
            let encode = move || {
                let (finished, audit) = match content {
                    Some(Content::Rows(rows)) => (cutter.add(rows), None),
                    other => (Vec::from_iter(cutter.cut()), other),
                };
                records.extend(finished.into_iter().map(Content::Rows).chain(audit).map(|it| writer.encode(&it)));
                Ok((cutter, writer, records))
            };
            (cutter, writer, records) = self.service.blocking(encode).await.map_err(|refusal| refusal.message)?;
            if is_last || records.len() >= CONCURRENT_LIMIT_PARTS {
                let saves: Vec<_> = records.drain(..).map(|plain| upload.save(plain)).collect();
                parts.extend(try_join_all(saves).await.map_err(|error| error.0)?);
            }
            if is_last {
                return Ok((parts, writer));
            }
            if self.now().since(reported) >= PROGRESS_INTERVAL_MS {
                reported = self.now();
                let progress_bytes = parts.iter().map(|part| part.stored_bytes).sum();
                self.record(|old| BackupRecord { progress_ms: reported.0, progress_bytes, ..old }).await?;
            }
        }
    }

    async fn record(&self, change: impl FnOnce(BackupRecord) -> BackupRecord) -> Result<(), String> {
        let stored = self.state.change(&*self.service.groups, self.term, change).await;
        stored.map_err(|why| format!("its state cannot be stored: {why}"))
    }

    fn now(&self) -> Millis {
        self.service.env.clock.wall()
    }
}

/// Returns the root key that an index is encrypted under, whatever its description says.
fn wrapping_key(mut index: &[u8]) -> Option<String> {
    RootKeys::wrapping_id(&BackupHeader::read(&mut index).ok()?.0.wrapped_key)
}
