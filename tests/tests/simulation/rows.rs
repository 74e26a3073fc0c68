//! A node's tables: the production layer of rows in memory and flush gate, over a simulated database that a crash resets
//! to the last flush.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::snapshots::{Chunk, Cursor, PinnedSnapshot, SnapshotSink, Snapshots};
use bascule_replication::encode::read_log_id;
use bascule_statemachine::codec;
use bascule_statemachine::codec::shard::RefRow;
use bascule_statemachine::key::{Key, Part, Range};
use bascule_statemachine::overlay::InMemory;
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bascule_statemachine::shard::archive_check::check_all;
use bascule_statemachine::shard::body_check;
use bascule_statemachine::table_ids::Table;
use bascule_storage::audited::AuditedTables;
use bascule_storage::buffered::BufferedTables;
use bascule_storage::flush_gate::{FamilyStore, FlushGate};
use bascule_storage::tables::Family;

use super::audit::SimAudit;
use super::disk::NodeDisk;
use super::flush_stalls::Stalls;
use super::injected_faults::InjectedBug;

/// The number of chunks per snapshot. There are several, so that a connection can break during a transfer.
const CHUNKS: u8 = 4;
/// So little memory that rows are often written between flushes.
const ROW_MEMORY_BYTES: usize = 64 * 1024;
/// Tables with more rows than this count as too large to list.
const LISTED_LIMIT_ROWS: usize = 4;
/// References and bodies are compared after this many commits that change events or messages.
const BODY_CHECK_COMMITS: u64 = 16;
/// A snapshot replaces a group's rows in one step here, so the number of its generation never matters.
const GENERATION: u64 = 1;

#[derive(Clone, Default)]
struct Rows {
    rows: Arc<InMemory>,
    applied: AppliedState,
}

#[derive(Default)]
struct Group {
    now: Rows,
    flushed: Rows,
    /// The optional column families that exist.
    families: Vec<Family>,
}

fn keys_in(rows: &InMemory, family: Family) -> impl Iterator<Item = &Key> {
    rows.rows().map(|(key, _)| key).filter(move |key| Family::of(key.table) == family)
}

/// The content of snapshots in transit, shared by all nodes.
pub(crate) type Copies = Arc<Mutex<Vec<Arc<InMemory>>>>;

/// Runs background writes at once, to keep runs deterministic.
struct Inline;

impl Spawn for Inline {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

/// A node's rows, from one start until the next crash. Clones share them.
#[derive(Clone)]
pub(crate) struct NodeRows {
    pub(crate) buffered: Arc<BufferedTables>,
    pub(crate) audit: Arc<SimAudit>,
    /// Entries that survived a crash in the rows but not in the audit log.
    pub(crate) lost_records: Vec<String>,
    /// The gaps that crashes left in archives. A later snapshot could hide them.
    pub(crate) archive_gaps: Vec<String>,
    /// The first wrong reference, body or count that a commit left.
    pub(crate) body_fault: Arc<OnceLock<String>>,
    commits: Arc<AtomicU64>,
    pub(crate) stalls: Arc<Stalls>,
    database: Arc<SimDatabase>,
    bug: InjectedBug,
}

impl NodeRows {
    pub(crate) fn new(copies: Copies, up: Arc<AtomicBool>, bug: InjectedBug, audit: Arc<SimAudit>) -> Self {
        let stalls = Arc::new(Stalls::default());
        let database = Arc::new(SimDatabase {
            groups: Mutex::default(),
            copies,
            up,
            gate: FlushGate::default(),
            stalls: Arc::clone(&stalls),
            allows_empty_families: AtomicBool::new(false),
            log: OnceLock::new(),
            bug,
        });
        let synced: Arc<SimAudit> = if bug == InjectedBug::UnsyncedAudit { Arc::default() } else { Arc::clone(&audit) };
        let audited = AuditedTables { below: Arc::clone(&database), audit: synced };
        let buffered = Arc::new(BufferedTables::new(Arc::new(audited), ROW_MEMORY_BYTES, Arc::new(Inline)));
        let (body_fault, commits) = (Arc::default(), Arc::default());
        Self {
            buffered,
            audit,
            lost_records: Vec::new(),
            archive_gaps: Vec::new(),
            body_fault,
            commits,
            stalls,
            database,
            bug,
        }
    }

    /// Connects the database to the disk of the log. Empty families are allowed on a node that has stored their
    /// feature level.
    pub(crate) fn open(&self, log: NodeDisk, allows_empty_families: bool) {
        let _ = self.database.log.set(log);
        self.database.allows_empty_families.store(allows_empty_families, Ordering::Release);
    }

    /// Returns the rows that survive a crash.
    pub(crate) fn crash(&self, up: Arc<AtomicBool>) -> Self {
        let mut left = Self::new(Arc::clone(&self.database.copies), up, self.bug, Arc::new(self.audit.crash()));
        left.lost_records.clone_from(&self.lost_records);
        left.archive_gaps.clone_from(&self.archive_gaps);
        left.body_fault = Arc::clone(&self.body_fault);
        let flushed: Vec<_> =
            self.database.groups.lock().iter().map(|(id, it)| (*id, it.flushed.clone(), it.families.clone())).collect();
        for (id, mut kept, families) in flushed {
            if id != GroupId::CONTROL {
                let gaps = check_all(&*kept.rows, &|| true).unwrap().gaps;
                left.archive_gaps.extend(gaps.values().map(|gap| format!("{gap} in {id}")));
            }
            if let Some((index, _)) = self.audit.records(id).get(left.audit.records(id).len())
                && read_log_id(&kept.applied.log_id).is_ok_and(|applied| applied.index() >= *index)
            {
                left.lost_records.push(format!("entry {index} of {id}"));
            }
            if self.bug == InjectedBug::DoubleApply {
                // Injected fault: keep the newer rows with the older applied position.
                kept.rows = self.rows(id);
            }
            left.database.groups.lock().insert(id, Group { now: kept.clone(), flushed: kept, families });
        }
        left
    }

    /// Returns a hash of a group's rows, and their applied position.
    pub(crate) fn hash(&self, group: GroupId) -> (String, AppliedState) {
        let mut hash = Sha256::new();
        for (key, row) in self.rows(group).rows() {
            hash.update(format!("{key:?}"));
            hash.update(row);
        }
        (hex::encode(hash.finalize()), self.buffered.applied(group).unwrap())
    }

    /// The rows of a group as they are now, whether the node is up or not.
    pub(crate) fn rows(&self, group: GroupId) -> Arc<InMemory> {
        let (view, mut rows) = (self.buffered.view(group).unwrap(), InMemory::default());
        let all = Table::ALL.into_iter().flat_map(|table| view.scan(&Range::all(table, []), usize::MAX).unwrap());
        rows.write(Batch { changes: all.map(|(key, row)| (key, Some(row))).collect() });
        Arc::new(rows)
    }
}

impl Tables for NodeRows {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        self.database.healthy(group)?;
        self.buffered.view(group)
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.database.healthy(group)?;
        self.buffered.applied(group)
    }

    fn commit(&self, group: GroupId, mut batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        self.database.healthy(group)?;
        if self.bug == InjectedBug::DroppedException {
            batch.changes.retain(|(key, _)| key.table != Table::Exceptions);
        }
        if self.bug == InjectedBug::LeakedBody {
            batch.changes.retain(|(key, row)| key.table != Table::Bodies || row.is_some());
        }
        if self.bug == InjectedBug::EarlyRelease {
            batch.changes.retain(|(key, _)| key.table != Table::BodyOwners);
        }
        if self.bug == InjectedBug::EarlyPromotion {
            promote_followers(&mut batch);
        }
        let is_reference =
            |table| matches!(table, Table::Events | Table::EventPages | Table::Messages | Table::MessagePages);
        let has_references = batch.changes.iter().any(|(key, _)| is_reference(key.table));
        self.buffered.commit(group, batch, applied)?;
        // A later entry or snapshot can hide a fault, so the first one is kept. A full check of each commit takes too long.
        if has_references && self.commits.fetch_add(1, Ordering::Relaxed).is_multiple_of(BODY_CHECK_COMMITS) {
            let faults = body_check::check(&*self.buffered.view(group)?).unwrap();
            if let Some(fault) = faults.first() {
                let _ = self.body_fault.set(format!("{fault:?} in {group}"));
            }
        }
        Ok(())
    }
}

/// Injected fault: gives each new follower the reference that only the head of its chain may have.
fn promote_followers(batch: &mut Batch) {
    let reference = codec::encode(&RefRow { head_since_ms: Some(0), ..RefRow::default() });
    let mut promoted = Vec::new();
    for (key, _) in batch.changes.iter().filter(|(key, row)| key.table == Table::ChainFollowers && row.is_some()) {
        let (target, sequence) = (key.numbers().next().unwrap(), key.numbers().last().unwrap());
        promoted.push((Key::new(Table::Refs, [target, sequence].map(Part::Number)), Some(reference.clone())));
    }
    batch.changes.extend(promoted);
    batch.changes.sort_by(|(one, _), (other, _)| one.cmp(other));
}

/// Work that would block on the lock of a stalled flush waits where the simulation can resume it.
impl Snapshots for NodeRows {
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.stalls.behind_flush(group);
        self.buffered.flush(group)
    }

    fn pin(self: Arc<Self>, group: GroupId, spawn: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError> {
        Arc::clone(&self.buffered).pin(group, spawn)
    }

    fn install(self: Arc<Self>, group: GroupId) -> Result<Box<dyn SnapshotSink>, TableError> {
        let sink = Arc::clone(&self.buffered).install(group)?;
        Ok(Box::new(WaitingSink { sink, group, stalls: Arc::clone(&self.stalls) }))
    }
}

struct WaitingSink {
    sink: Box<dyn SnapshotSink>,
    group: GroupId,
    stalls: Arc<Stalls>,
}

impl SnapshotSink for WaitingSink {
    fn chunk(&mut self, chunk: Chunk) -> Result<(), TableError> {
        self.sink.chunk(chunk)
    }

    fn cursor(&self) -> Cursor {
        self.sink.cursor()
    }

    fn is_complete(&self) -> bool {
        self.sink.is_complete()
    }

    fn finish(self: Box<Self>, applied: AppliedState) -> Result<(), TableError> {
        self.stalls.behind_flush(self.group);
        self.sink.finish(applied)
    }
}

/// Takes the place of the table database.
struct SimDatabase {
    groups: Mutex<BTreeMap<GroupId, Group>>,
    copies: Copies,
    up: Arc<AtomicBool>,
    gate: FlushGate,
    stalls: Arc<Stalls>,
    allows_empty_families: AtomicBool,
    log: OnceLock<NodeDisk>,
    bug: InjectedBug,
}

impl FamilyStore for SimDatabase {
    fn has_family(&self, group: GroupId, _: u64, family: Family) -> bool {
        self.groups.lock().entry(group).or_default().families.contains(&family)
    }

    fn allows_empty(&self, _: Family) -> bool {
        self.allows_empty_families.load(Ordering::Acquire) && self.bug != InjectedBug::UnflushedArchive
    }

    fn create_family(&self, group: GroupId, generation: u64, family: Family) -> Result<(), TableError> {
        if !self.has_family(group, generation, family) {
            self.groups.lock().entry(group).or_default().families.push(family);
        }
        Ok(())
    }

    fn flush_families(&self, group: GroupId, generation: u64) -> Result<(), TableError> {
        let listed = Family::OPTIONAL.map(|family| (family, self.has_family(group, generation, family)));
        self.stalls.in_flush(group);
        self.healthy(group)?;
        let mut groups = self.groups.lock();
        let group = groups.entry(group).or_default();
        group.flushed = group.now.clone();
        for (family, _) in
            listed.into_iter().filter(|(family, is_listed)| !is_listed && group.families.contains(family))
        {
            let changes = keys_in(&group.now.rows, family).map(|key| (key.clone(), None)).collect();
            Arc::make_mut(&mut group.flushed.rows).write(Batch { changes });
        }
        Ok(())
    }

    fn wait_for_flushes(&self, group: GroupId, _: u64) {
        self.stalls.finish_flush(group);
    }
}

impl SimDatabase {
    fn healthy(&self, group: GroupId) -> Result<(), TableError> {
        if self.up.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(TableError::Disk { group, verb: "read", why: "the node is down".to_owned() })
    }
}

struct View(Arc<InMemory>);

impl Read for View {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, TableError> {
        self.0.get(key)
    }

    fn scan(&self, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, TableError> {
        self.0.scan(range, limit_rows)
    }

    fn keys_if_few(&self, table: Table, _: usize) -> Option<Vec<Key>> {
        self.0.keys_if_few(table, LISTED_LIMIT_ROWS)
    }
}

impl Tables for SimDatabase {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        Ok(Box::new(View(Arc::clone(&self.groups.lock().entry(group).or_default().now.rows))))
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        Ok(self.groups.lock().entry(group).or_default().now.applied.clone())
    }

    fn commit(&self, group: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        self.healthy(group)?;
        // As the real database does, for ST-6.
        if let Some(log) = self.log.get().filter(|_| group != GroupId::CONTROL) {
            log.synced(log.last_requested_sync());
        }
        let is_needed = |family: &Family| batch.changes.iter().any(|(key, _)| Family::of(key.table) == *family);
        for family in Family::OPTIONAL.into_iter().filter(is_needed) {
            match (self.bug, family) {
                (InjectedBug::UnflushedArchive, Family::Archive) => self.create_family(group, GENERATION, family)?,
                _ => self.gate.require(self, group, GENERATION, family)?,
            }
        }
        let mut groups = self.groups.lock();
        let now = &mut groups.entry(group).or_default().now;
        Arc::make_mut(&mut now.rows).write(batch);
        now.applied = applied;
        Ok(())
    }
}

struct Copy {
    applied: AppliedState,
    number: u32,
}

impl PinnedSnapshot for Copy {
    fn applied(&self) -> &AppliedState {
        &self.applied
    }

    fn chunk(&self, cursor: &Cursor) -> Result<Option<(Chunk, Cursor)>, TableError> {
        let part = cursor.first().copied().unwrap_or_default();
        let chunk = [&self.number.to_be_bytes()[..], &[part]].concat();
        Ok((part < CHUNKS).then(|| (chunk.into(), vec![part + 1].into())))
    }
}

struct Installing {
    rows: Arc<SimDatabase>,
    group: GroupId,
    number: usize,
    received: u8,
}

impl Installing {
    fn damaged(&self, why: &str) -> TableError {
        TableError::Damaged { group: self.group, table: 0, why: why.to_owned() }
    }
}

impl SnapshotSink for Installing {
    fn chunk(&mut self, chunk: Chunk) -> Result<(), TableError> {
        let Some((number, [part])) = chunk.split_first_chunk::<4>() else {
            return Err(self.damaged("no chunk of a copy"));
        };
        if *part != self.received {
            return Err(self.damaged("the chunk is not the next one"));
        }
        (self.number, self.received) = (u32::from_be_bytes(*number) as usize, part + 1);
        Ok(())
    }

    fn cursor(&self) -> Cursor {
        if self.received == 0 { Cursor::new() } else { vec![self.received].into() }
    }

    fn is_complete(&self) -> bool {
        self.received == CHUNKS
    }

    fn finish(self: Box<Self>, applied: AppliedState) -> Result<(), TableError> {
        self.rows.healthy(self.group)?;
        let rows = self.rows.copies.lock().get(self.number).cloned().ok_or_else(|| self.damaged("no copy came"))?;
        let exists = |family: &Family| keys_in(&rows, *family).next().is_some() || self.rows.allows_empty(*family);
        let families = Family::OPTIONAL.into_iter().filter(exists).collect();
        let whole = Rows { rows, applied };
        self.rows.groups.lock().insert(self.group, Group { now: whole.clone(), flushed: whole, families });
        Ok(())
    }
}

impl Snapshots for SimDatabase {
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.healthy(group)?;
        let applied = self.applied(group)?;
        self.gate.flush(self, group, GENERATION)?;
        Ok(applied)
    }

    /// Each chunk contains only an index into the shared snapshot copies.
    fn pin(self: Arc<Self>, group: GroupId, _: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError> {
        self.healthy(group)?;
        let now = self.groups.lock().entry(group).or_default().now.clone();
        let mut copies = self.copies.lock();
        copies.push(now.rows);
        let number = u32::try_from(copies.len() - 1).unwrap();
        Ok(Box::new(Copy { applied: now.applied, number }))
    }

    fn install(self: Arc<Self>, group: GroupId) -> Result<Box<dyn SnapshotSink>, TableError> {
        self.healthy(group)?;
        Ok(Box::new(Installing { rows: self, group, number: 0, received: 0 }))
    }
}
