//! One scheduled backup: saves its parts and its index, stores the result, and deletes old backups.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;

use bascule_api::backup::BackupHeader;
use bascule_backups::cuts::Cutter;
use bascule_backups::inspection::{Inspection, inspect};
use bascule_backups::limits::CONCURRENT_LIMIT_PARTS;
use bascule_backups::names::Series;
use bascule_backups::part::Part;
use bascule_backups::record::{BackupRecord, Findings, SoleRootKey};
use bascule_backups::retention::{self, Remains, Retention};
use bascule_backups::store::Store;
use bascule_backups::unlisted::Unlisted;
use bascule_backups::upload::Upload;
use bascule_keyring::root_keys::RootKeys;
use bascule_model::time::Millis;
use bascule_statemachine::key::Key;

use crate::maintenance::backup::create::{BackupService, Capture};
use crate::maintenance::backup::file::{BackupReader, BackupWriter, Content};
use crate::maintenance::backup::scheduled::old_keys::given_up_keys;
use crate::maintenance::backup::scheduled::state::{PROGRESS_INTERVAL_MS, ScheduleState};

/// The longest failure that is stored.
const FAILURE_LIMIT_CHARS: usize = 1_000;
/// The pause if even the failure cannot be stored, so that the attempts do not follow each other at once.
const UNRECORDED_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct Run<'a> {
    pub(super) service: &'a BackupService,
    pub(super) state: &'a ScheduleState,
    pub(super) store: &'a Store,
    /// What earlier attempts in this term have stored.
    pub(super) unlisted: &'a Unlisted,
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
        let (earlier_key, earlier) = self.newest(&series).await?;
        let mut earlier = inspect(self.store, &series, earlier, self.started).await.map_err(|error| error.text)?;
        let found: Vec<String> = earlier.damaged.iter().map(|part| part.name.clone()).collect();
        let mut findings = self.state.findings();
        findings.add_damage(&found, &[], self.started);
        // Otherwise each attempt that breaks off would leave more behind. A failure shows again at the end.
        let pruned = self.prune(&series, self.state.keep, &findings).await;
        if !found.is_empty() {
            // The status must show the damage also if this attempt fails.
            let findings = Some(pruned.into_iter().fold(findings.clone(), Findings::with_remains));
            self.record(|old| BackupRecord { findings, ..old }).await?;
        }
        // Read before the snapshot, which then has no older data keys. A rotation in between changes the header's key.
        let sole_key = self.state.view().and_then(|view| self.state.sole_root_key(&view));
        let given_up_keys = self.state.view().map(|view| given_up_keys(&view)).unwrap_or_default();
        let captured = self.service.capture(level, BTreeSet::new()).await;
        let (mut capture, writer, header) = captured.map_err(|refusal| refusal.message)?;
        let (began, root_key) = (capture.began, wrapping_key(&header));
        let sole_key = sole_key.filter(|id| Some(id) == root_key.as_ref());
        if earlier_key != root_key {
            // A removed node knows the keys of the parts from before the last rotation.
            earlier = Inspection::default();
        }
        self.unlisted.begin(root_key, began);
        let entropy = Arc::clone(&self.service.env.entropy);
        let upload = Upload::start((self.store, &series), began, (earlier, self.unlisted), entropy);
        let (parts, mut writer) = self.save_parts(&mut capture, writer, &upload).await?;
        let size_bytes = parts.iter().map(|part| part.stored_bytes).sum();
        let mut index = writer.restart_as_index(size_bytes).map_err(|error| error.to_string())?;
        for part in &parts {
            index.extend(writer.encrypt(part.encode()).map_err(|error| error.to_string())?);
        }
        let (last, report) = writer.finish().map_err(|error| error.to_string())?;
        index.extend(last);
        let name = upload.finish(&parts, index.into()).await.map_err(|error| error.text)?;
        capture.succeeded(&report);
        drop(capture);
        for gap in &report.audit_gaps {
            tracing::warn!(gap, "a scheduled backup may lack audit records");
        }
        let (verified, sent_bytes) = (self.state.location.join(&name), upload.sent_bytes());
        let (verified_ms, recovery_key_id) = (began.0, report.backup.and_then(|backup| backup.recovery_key_id));
        findings.add_damage(&[], &parts, self.started);
        let record =
            BackupRecord { verified, verified_ms, size_bytes, sent_bytes, recovery_key_id, ..Default::default() };
        let sole_root_key = |old: BackupRecord| {
            sole_key.map(|id| SoleRootKey { since_ms: old.first_with_only(&id).unwrap_or(began).0, id })
        };
        self.record(|old| BackupRecord {
            findings: Some(findings.clone()),
            sole_root_key: sole_root_key(old),
            given_up_keys,
            ..record
        })
        .await?;
        let pruned = self.prune(&series, self.state.keep - 1, &findings).await;
        let remains = pruned.map_err(|why| format!("it is complete, but older ones cannot be deleted: {why}"))?;
        let (preferred, changed) = (remains.preferred.clone(), findings.clone().with_remains(remains));
        if changed != findings {
            self.record(|old| BackupRecord { findings: Some(changed), ..old }).await?;
        }
        preferred.map_or(Ok(()), |name| {
            Err(format!(
                "it is complete, but no recovery key opens it, because the node that made it lacks \
                 `keys.recovery_public_key`. Set that on all nodes, or delete `{}`, which is kept as the last one with \
                 a recovery key",
                self.state.location.join(&name)
            ))
        })
    }

    /// If this node has no recovery key, returns the backups that have one. They may be all that the owner can open.
    async fn with_recovery_key(&self, series: &Series) -> Result<BTreeSet<String>, bascule_backups::Error> {
        let mut found = BTreeSet::new();
        if self.state.recovery_key_id.is_none() {
            for name in self.store.list("").await?.into_keys().filter(|name| series.has_index(name)) {
                let index = self.store.get(&name).await?;
                if BackupHeader::read(&mut &index[..]).is_ok_and(|(header, _)| !header.root_keys.is_empty()) {
                    found.insert(name);
                }
            }
        }
        Ok(found)
    }

    /// Returns the root key and the parts of the newest backup. If that cannot be decrypted, the next is a full one.
    async fn newest(&self, series: &Series) -> Result<(Option<String>, Vec<Part>), String> {
        let all = self.store.list("").await.map_err(|error| error.text)?;
        let Some(name) = all.keys().rfind(|name| series.has_index(name) && **name <= series.index(self.started)) else {
            return Ok(Default::default());
        };
        let index = self.store.get(name).await.map_err(|error| error.text)?;
        Ok((wrapping_key(&index), self.read_index(&index).unwrap_or_default()))
    }

    fn read_index(&self, index: &[u8]) -> Result<Vec<Part>, String> {
        let reader = BackupReader::open(index, &*self.service.root).map_err(|error| error.to_string())?;
        reader.parts().map_err(|error| error.to_string())
    }

    async fn prune(&self, series: &Series, keep: usize, findings: &Findings) -> Result<Remains, String> {
        let read = |index: Bytes| match wrapping_key(&index) {
            Some(id) if !self.service.root.ids().contains(&id) => Ok(None),
            _ => self.read_index(&index).map(Some),
        };
        let rule = Retention {
            keep,
            before: self.started,
            unlisted: self.unlisted.names(),
            damaged: findings.damaged.clone(),
            preferred: self.with_recovery_key(series).await.map_err(|error| error.text)?,
        };
        retention::prune(self.store, series, rule, &read).await.map_err(|error| error.text)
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
                parts.extend(try_join_all(saves).await.map_err(|error| error.text)?);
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
