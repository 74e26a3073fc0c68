//! Implements the `Log` port on a [`Disk`]. Each call writes immediately, and the sync thread acknowledges the write
//! later.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, OnceLock};

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::log::{Log, LogError, Record, State, SyncCallback};
use bytes::Bytes;
use opentelemetry::metrics::Meter;
use parking_lot::{Mutex, RwLock};

use crate::encryption::StorageCipher;
use crate::error::Error;
use crate::limits::SYNC_QUEUE_JOBS;
use crate::marker::{self, Marker, SlotFile, SyncMark};
use crate::raftlog::layout::{self, COMMITTED, ENTRY, PURGED, VOTE};
use crate::raftlog::state::{binding, current_mark, disk_error, find_loss, is_empty, read_state};
use crate::raftlog::sync::{Poison, SyncJob, SyncQueue, SyncWorker, poisoned};
use crate::raftlog::{Disk, DiskError, DiskOp};
use crate::record::{self, BODY_ENCRYPTED, RecordError};
use crate::stamp::OwnerStamp;

/// When writes are acknowledged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SyncMode {
    /// After the sync thread has synced the disk.
    #[default]
    Real,
    /// After a sync on the calling thread. Keeps simulations independent of thread scheduling.
    Inline,
    /// Without a sync. This is an injected fault that tests must detect.
    #[cfg(feature = "planted-faults")]
    Skipped,
}

/// Options for opening the logs.
pub struct LogOptions {
    /// The log database.
    pub disk: Arc<dyn Disk>,
    /// The marker file; [`crate::marker::MarkerFile`] in production.
    pub marker: Box<dyn SlotFile>,
    /// Encrypts records that are not marked `clear`.
    pub cipher: Arc<dyn StorageCipher>,
    /// The clock that schedules marker syncs.
    pub clock: Arc<dyn Clock>,
    /// The owner stamp to write to the marker, if any.
    pub stamp: Option<OwnerStamp>,
    /// If the log is behind the marker, lower the marker instead of failing.
    pub accept_loss: bool,
    /// Whether acknowledgements wait for the disk.
    pub sync: SyncMode,
    /// The meter for `bascule_disk_fsync_duration_seconds`.
    pub meter: Option<Meter>,
}

/// A group's cached log state. Its lock also orders the group's submissions.
#[derive(Default)]
struct LogTail {
    last: Option<u64>,
    votes: u64,
    lowered: u64,
}

/// The Raft logs of all groups. Dropping this value waits until pending writes and the marker are synced.
pub struct Logs {
    disk: Arc<dyn Disk>,
    cipher: Arc<dyn StorageCipher>,
    clock: Arc<dyn Clock>,
    marker: Arc<Mutex<Marker>>,
    poison: Poison,
    tails: RwLock<BTreeMap<GroupId, Arc<Mutex<LogTail>>>>,
    queue: Option<SyncQueue>,
    ended: Mutex<Receiver<()>>,
}

impl Logs {
    /// Compares the marker with the logs and starts the sync thread.
    ///
    /// # Errors
    /// Fails if the logs or marker are unreadable or inconsistent, without changing them.
    pub fn open(options: LogOptions, spawn: &dyn Spawn) -> Result<Self, Error> {
        let LogOptions { disk, marker, cipher, clock, stamp, accept_loss, sync, meter } = options;
        let mut marker = open_marker(&*disk, marker, &*clock, accept_loss)?;
        if let Some(stamp) = stamp {
            // Writing the log database's stamp has already synced all earlier writes.
            marker.set_stamp(stamp, disk.written(), clock.boot())?;
        }
        let marker = Arc::new(Mutex::new(marker));
        let (queue, jobs) = sync_channel(SYNC_QUEUE_JOBS);
        let (end, ended) = sync_channel(1);
        let poison: Poison = Arc::new(OnceLock::new());
        let worker = SyncWorker {
            disk: Arc::clone(&disk),
            marker: Arc::clone(&marker),
            queue: jobs,
            poison: Arc::clone(&poison),
            clock: Arc::clone(&clock),
            sync,
            durations: meter.map(|meter| {
                let durations = meter.f64_histogram("bascule_disk_fsync_duration_seconds");
                durations
                    .with_description("Duration of one Raft log sync, including the update of the synced marker.")
                    .build()
            }),
            ended: end,
        };
        let queue = if sync == SyncMode::Inline {
            SyncQueue::Inline(Mutex::new(worker))
        } else {
            spawn.block(TaskKind::Sync, Box::new(move || worker.run()));
            SyncQueue::Thread(queue)
        };
        let tails = RwLock::default();
        Ok(Self { disk, cipher, clock, marker, poison, tails, queue: Some(queue), ended: Mutex::new(ended) })
    }

    /// Returns the error of the first failed write or sync. No writes are accepted after such a failure.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.poison.get().cloned()
    }

    /// Frees the disk space of purged records, using at most `spare_bytes` of temporary space.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn reclaim(&self, spare_bytes: u64) -> Result<(), DiskError> {
        self.disk.reclaim(spare_bytes)
    }

    /// Sets whether disk space is low, in which case no files are kept for reuse.
    pub fn set_space_low(&self, is_low: bool) {
        self.disk.set_space_low(is_low);
    }

    fn healthy(&self) -> Result<(), LogError> {
        if self.poison.get().is_some() { Err(poisoned(&self.poison)) } else { Ok(()) }
    }

    /// Writes a batch. A failure poisons the logs, because the state of the write-ahead log is then unknown.
    fn write(&self, group: GroupId, changes: Vec<DiskOp>) -> Result<(), LogError> {
        self.disk.write(changes).map_err(|error| {
            let _ = self.poison.set(error.to_string());
            disk_error(group)(error)
        })
    }

    fn tail(&self, group: GroupId) -> Result<Arc<Mutex<LogTail>>, LogError> {
        if let Some(tail) = self.tails.read().get(&group) {
            return Ok(Arc::clone(tail));
        }
        let mut tails = self.tails.write();
        if let Some(tail) = tails.get(&group) {
            return Ok(Arc::clone(tail));
        }
        let state = read_state(&*self.disk, group)?;
        let tail = LogTail {
            last: state.last.as_ref().or(state.purged.as_ref()).map(|(index, _)| *index),
            votes: state.vote.map_or(0, |(number, _)| number),
            lowered: 0,
        };
        Ok(Arc::clone(tails.entry(group).or_insert_with(|| Arc::new(Mutex::new(tail)))))
    }

    fn submit(&self, group: GroupId, lowered: u64, mark: SyncMark, synced: SyncCallback) -> Result<(), LogError> {
        let job = SyncJob { group, lowered, mark, synced: Some(synced), poison: Arc::clone(&self.poison) };
        let Some(queue) = &self.queue else {
            return Err(poisoned(&self.poison));
        };
        queue.submit(job).map_err(|mut job| {
            // The error is returned directly, so the callback must not also be called.
            drop(job.synced.take());
            poisoned(&self.poison)
        })
    }

    fn encode(&self, group: GroupId, record: &Record) -> Result<(Vec<u8>, Vec<u8>), LogError> {
        let key = layout::key(group, ENTRY, record.index);
        let context = binding(&key);
        let id = record::field(&record.id);
        let value = if record.clear {
            record::write(&context, 0, &[&id, &record.payload])
        } else {
            let encrypted = self.cipher.encrypt(&context, &record.payload);
            let encrypted = encrypted.map_err(|error| LogError::Disk { group, why: error.to_string() })?;
            record::write(&context, BODY_ENCRYPTED, &[&id, &encrypted])
        };
        Ok((key, value))
    }

    fn decode(&self, group: GroupId, index: u64, key: &[u8], value: &[u8]) -> Result<Record, LogError> {
        let damaged = |why: String| LogError::Damaged { group, index, why };
        let fault = |fault: RecordError| damaged(fault.to_string());
        let context = binding(key);
        let (flags, body) = record::read(&context, value).map_err(fault)?;
        let (id, payload) = record::take_field(body).map_err(fault)?;
        let clear = flags & BODY_ENCRYPTED == 0;
        let payload = if clear {
            Bytes::copy_from_slice(payload)
        } else {
            Bytes::from(self.cipher.decrypt(&context, payload).map_err(|error| damaged(error.to_string()))?)
        };
        Ok(Record { index, id: Bytes::copy_from_slice(id), payload, clear })
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        if let Some(queue) = self.queue.take() {
            queue.close();
        }
        // The worker never sends, so this returns when it exits and drops the sender.
        let _ = self.ended.lock().recv();
    }
}

impl Log for Logs {
    fn state(&self, group: GroupId) -> Result<State, LogError> {
        self.healthy()?;
        let raw = read_state(&*self.disk, group)?;
        let vote = raw.vote.map(|(_, vote)| vote);
        Ok(State { vote, last: raw.last.or_else(|| raw.purged.clone()), purged: raw.purged, committed: raw.committed })
    }

    fn read(&self, group: GroupId, from: u64, to: u64, limit_bytes: usize) -> Result<Vec<Record>, LogError> {
        self.healthy()?;
        let (first, end) = (layout::key(group, ENTRY, from), layout::key(group, ENTRY, to));
        let (mut records, mut bytes, mut fault) = (Vec::new(), 0_usize, None);
        let mut visit = |key: &[u8], value: &[u8]| {
            bytes = bytes.saturating_add(value.len());
            if bytes > limit_bytes && !records.is_empty() {
                return false;
            }
            let index = layout::parse(key).map_or(0, |(_, _, index)| index);
            match self.decode(group, index, key, value) {
                Ok(record) => records.push(record),
                Err(error) => fault = Some(error),
            }
            fault.is_none()
        };
        self.disk.scan(&first, &end, &mut visit).map_err(disk_error(group))?;
        if let Some(fault) = fault {
            return Err(fault);
        }
        if let Some(gap) = records.windows(2).find(|pair| pair[0].index + 1 != pair[1].index) {
            let index = gap[0].index + 1;
            return Err(LogError::Damaged { group, index, why: "it is missing from the middle of the log".into() });
        }
        Ok(records)
    }

    fn append(&self, group: GroupId, records: Vec<Record>, synced: SyncCallback) -> Result<(), LogError> {
        let tail = self.tail(group)?;
        let mut tail = tail.lock();
        self.healthy()?;
        let mut last = tail.last;
        let mut changes = Vec::with_capacity(records.len());
        for record in &records {
            if last.is_some_and(|last| last.checked_add(1) != Some(record.index)) {
                let why = format!("the log ends at `{}`", last.unwrap_or_default());
                return Err(LogError::Damaged { group, index: record.index, why });
            }
            let (key, value) = self.encode(group, record)?;
            changes.push(DiskOp::Put(key, value));
            last = Some(record.index);
        }
        let mark = SyncMark { vote: None, last: records.last().map(|record| (record.index, record.id.clone())) };
        self.write(group, changes)?;
        tail.last = last;
        self.submit(group, tail.lowered, mark, synced)
    }

    fn save_vote(&self, group: GroupId, vote: Bytes, synced: SyncCallback) -> Result<(), LogError> {
        let tail = self.tail(group)?;
        let mut tail = tail.lock();
        self.healthy()?;
        let number = tail.votes + 1;
        let key = layout::key(group, VOTE, 0);
        let value = record::write(&binding(&key), 0, &[&number.to_be_bytes(), &vote]);
        self.write(group, vec![DiskOp::Put(key, value)])?;
        tail.votes = number;
        self.submit(group, tail.lowered, SyncMark { vote: Some((number, vote)), last: None }, synced)
    }

    fn save_committed(&self, group: GroupId, committed: Option<Bytes>) -> Result<(), LogError> {
        self.healthy()?;
        let key = layout::key(group, COMMITTED, 0);
        let change = match committed {
            Some(id) => DiskOp::Put(key.clone(), record::write(&binding(&key), 0, &[&id])),
            None => DiskOp::Delete(key),
        };
        self.write(group, vec![change])
    }

    fn truncate(&self, group: GroupId, from: u64) -> Result<(), LogError> {
        let tail = self.tail(group)?;
        let mut tail = tail.lock();
        self.healthy()?;
        let state = read_state(&*self.disk, group)?;
        let mut last = state.purged;
        if let Some(before) = from.checked_sub(1)
            && let Some(record) = self.read(group, before, from, 0)?.pop()
        {
            last = Some((record.index, record.id));
        }
        let lowered = self.marker.lock().lower(group, last.clone(), self.clock.boot());
        tail.lowered = lowered.map_err(|error| {
            let _ = self.poison.set(error.to_string());
            LogError::Disk { group, why: error.to_string() }
        })?;
        let range = DiskOp::DeleteRange(layout::key(group, ENTRY, from), layout::entries_end(group));
        self.write(group, vec![range])?;
        tail.last = if tail.last.is_some_and(|end| end >= from) { last.map(|(index, _)| index) } else { tail.last };
        Ok(())
    }

    fn purge(&self, group: GroupId, through: u64, id: Bytes) -> Result<(), LogError> {
        let tail = self.tail(group)?;
        let mut tail = tail.lock();
        self.healthy()?;
        let key = layout::key(group, PURGED, 0);
        let value = record::write(&binding(&key), 0, &[&through.to_be_bytes(), &id]);
        let end = through.checked_add(1).map_or_else(|| layout::entries_end(group), |to| layout::key(group, ENTRY, to));
        let range = DiskOp::DeleteRange(layout::key(group, ENTRY, 0), end);
        self.write(group, vec![DiskOp::Put(key, value), range])?;
        tail.last = tail.last.max(Some(through));
        self.disk.checkpoint().map_err(disk_error(group))
    }
}

/// Opens the marker and checks that the log contains everything it records. With `accept_loss`, resets the marker to
/// match the log instead of failing.
fn open_marker(
    disk: &dyn Disk,
    mut file: Box<dyn SlotFile>,
    clock: &dyn Clock,
    accept_loss: bool,
) -> Result<Marker, Error> {
    let now = clock.boot();
    let contents = match marker::read(&*file) {
        Err(Error::MarkerDamaged) if accept_loss => None,
        read => read?,
    };
    let Some(contents) = contents else {
        if !accept_loss && !is_empty(disk)? {
            return Err(Error::MarkerMissing);
        }
        return Marker::create(file, BTreeMap::new(), now);
    };
    match find_loss(disk, &contents.marks)? {
        None => match Marker::open(file, now)? {
            Ok(marker) => return Ok(marker),
            Err(gone) => file = gone,
        },
        Some(loss) if !accept_loss => return Err(loss),
        Some(loss) => tracing::warn!(%loss, "starting despite data loss because of --accept-loss"),
    }
    let marks = contents.marks.keys().map(|group| Ok((*group, current_mark(disk, *group)?)));
    Marker::create(file, marks.collect::<Result<_, Error>>()?, now)
}
