//! Runs openraft's storage test suite on the adapters with in-memory ports, and tests apply.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, stream};
use openraft::StorageError;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};

use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::{GroupId, NodeId, Sequence};
use bascule_ports::log::{Log, LogError, Record, State, SyncCallback};
use bascule_ports::snapshots::{Chunk, Cursor, PinnedSnapshot, SnapshotSink, Snapshots};
use bascule_statemachine::key::{Key, Part};
use bascule_statemachine::overlay::{InMemory, Overlay};
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bascule_statemachine::shard::reply::Reply;
use bascule_statemachine::table_ids::Table;

use crate::group::{Group, StartError, Timing};
use crate::logstore::LogStore;
use crate::machine::{ApplyError, ApplyReply, EntryPosition, GroupMachine, Machine};
use crate::no_peers::NoPeers;
use crate::raft::{Entry, LogId, Payload, Peer, Proposal, Types};

mod batching;
mod peers;
mod repeated_snapshot;
mod slow_disk;
mod stop;
mod waiting_receives;

const GROUP: GroupId = GroupId(1);

#[derive(Default)]
struct MemoryLog {
    state: Mutex<(BTreeMap<u64, Record>, State)>,
    /// While set, appends are not synced, and their callbacks are collected here.
    unsynced: Mutex<Option<Vec<SyncCallback>>>,
}

impl Log for MemoryLog {
    fn state(&self, _: GroupId) -> Result<State, LogError> {
        let (records, state) = &*self.state.lock().unwrap();
        let last = records.last_key_value().map(|(index, record)| (*index, record.id.clone()));
        Ok(State { last, ..state.clone() })
    }

    fn read(&self, _: GroupId, from: u64, to: u64, limit_bytes: usize) -> Result<Vec<Record>, LogError> {
        let (records, _) = &*self.state.lock().unwrap();
        let mut left = limit_bytes;
        let mut found = Vec::new();
        for (_, record) in records.range(from..to.max(from)) {
            if !found.is_empty() && record.payload.len() > left {
                break;
            }
            left = left.saturating_sub(record.payload.len());
            found.push(record.clone());
        }
        Ok(found)
    }

    fn append(&self, _: GroupId, new: Vec<Record>, synced: SyncCallback) -> Result<(), LogError> {
        self.state.lock().unwrap().0.extend(new.into_iter().map(|record| (record.index, record)));
        match &mut *self.unsynced.lock().unwrap() {
            Some(unsynced) => unsynced.push(synced),
            None => synced(Ok(())),
        }
        Ok(())
    }

    fn save_vote(&self, _: GroupId, vote: Bytes, synced: SyncCallback) -> Result<(), LogError> {
        self.state.lock().unwrap().1.vote = Some(vote);
        synced(Ok(()));
        Ok(())
    }

    fn save_committed(&self, _: GroupId, committed: Option<Bytes>) -> Result<(), LogError> {
        self.state.lock().unwrap().1.committed = committed;
        Ok(())
    }

    fn truncate(&self, _: GroupId, from: u64) -> Result<(), LogError> {
        self.state.lock().unwrap().0.retain(|index, _| *index < from);
        Ok(())
    }

    fn purge(&self, _: GroupId, through: u64, id: Bytes) -> Result<(), LogError> {
        let (records, state) = &mut *self.state.lock().unwrap();
        records.retain(|index, _| *index > through);
        state.purged = Some((through, id));
        Ok(())
    }
}

/// Chunks of a snapshot in memory.
const CHUNKS: u8 = 5;

/// In-memory tables. A snapshot chunk holds the index of a shared copy of the rows, and the chunk number.
#[derive(Clone, Default)]
struct MemoryTables {
    rows: Arc<Mutex<(InMemory, AppliedState)>>,
    /// Chunks that were received.
    chunks: Arc<AtomicUsize>,
    copies: Arc<Mutex<Vec<InMemory>>>,
}

impl MemoryTables {
    /// Creates another node's tables, which can receive snapshots from these.
    fn beside(&self) -> Self {
        Self { copies: Arc::clone(&self.copies), ..Self::default() }
    }
}

impl Tables for MemoryTables {
    fn view(&self, _: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        Ok(Box::new(self.rows.lock().unwrap().0.clone()))
    }

    fn applied(&self, _: GroupId) -> Result<AppliedState, TableError> {
        Ok(self.rows.lock().unwrap().1.clone())
    }

    fn commit(&self, _: GroupId, batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        let (rows, at) = &mut *self.rows.lock().unwrap();
        rows.write(batch);
        *at = applied;
        Ok(())
    }
}

struct MemoryPinned {
    applied: AppliedState,
    copy: u8,
}

impl PinnedSnapshot for MemoryPinned {
    fn applied(&self) -> &AppliedState {
        &self.applied
    }

    fn chunk(&self, cursor: &Cursor) -> Result<Option<(Chunk, Cursor)>, TableError> {
        let part = cursor.first().copied().unwrap_or_default();
        let chunk = Bytes::from(vec![self.copy, part]);
        Ok((part < CHUNKS).then(|| (chunk, Bytes::from(vec![part + 1]))))
    }
}

struct MemoryInstall {
    tables: MemoryTables,
    copy: u8,
    received: u8,
}

impl SnapshotSink for MemoryInstall {
    fn chunk(&mut self, chunk: Chunk) -> Result<(), TableError> {
        let [copy, part] = chunk[..] else { panic!("no chunk of these tables: {chunk:?}") };
        if part != self.received {
            let why = format!("chunk {part} after {} chunks", self.received);
            return Err(TableError::Damaged { group: GROUP, table: 0, why });
        }
        (self.copy, self.received) = (copy, part + 1);
        self.tables.chunks.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn cursor(&self) -> Cursor {
        if self.received == 0 { Cursor::new() } else { Bytes::from(vec![self.received]) }
    }

    fn is_complete(&self) -> bool {
        self.received == CHUNKS
    }

    fn finish(self: Box<Self>, applied: AppliedState) -> Result<(), TableError> {
        let copy = self.tables.copies.lock().unwrap()[usize::from(self.copy)].clone();
        *self.tables.rows.lock().unwrap() = (copy, applied);
        Ok(())
    }
}

impl Snapshots for MemoryTables {
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.applied(group)
    }

    fn pin(self: Arc<Self>, _: GroupId, _: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError> {
        let (rows, applied) = self.rows.lock().unwrap().clone();
        let mut copies = self.copies.lock().unwrap();
        copies.push(rows);
        Ok(Box::new(MemoryPinned { applied, copy: u8::try_from(copies.len() - 1).unwrap() }))
    }

    fn install(self: Arc<Self>, _: GroupId) -> Result<Box<dyn SnapshotSink>, TableError> {
        Ok(Box::new(MemoryInstall { tables: (*self).clone(), copy: 0, received: 0 }))
    }
}

struct Threads;

impl Spawn for Threads {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        std::thread::spawn(work);
    }
}

/// Writes each command to the row for its index, and records calls to `written`.
#[derive(Default)]
struct Recorder {
    told: Arc<Mutex<Vec<(u64, usize)>>>,
    unwritten: usize,
}

impl Machine for Recorder {
    fn apply(
        &mut self,
        rows: &mut Overlay<'_>,
        place: EntryPosition,
        command: &Bytes,
        _: bool,
    ) -> Result<ApplyReply, ApplyError> {
        rows.put(row(place.index), command.clone());
        self.unwritten += 1;
        Ok(echo(command))
    }

    fn written(&mut self, place: EntryPosition) {
        self.told.lock().unwrap().push((place.index, std::mem::take(&mut self.unwritten)));
    }

    fn installed(&mut self, _: &dyn Read, _: EntryPosition) -> Result<(), ApplyError> {
        Ok(())
    }
}

/// Builds a reply that identifies the command.
fn echo(command: &Bytes) -> ApplyReply {
    let said = command.iter().map(|byte| Sequence(u64::from(*byte))).collect();
    ApplyReply::Shard(vec![Reply::Appended(said)])
}

fn row(index: u64) -> Key {
    Key::new(Table::Events, [Part::Number(index)])
}

fn machine(tables: &MemoryTables, recorder: Recorder) -> GroupMachine {
    GroupMachine::new(Arc::new(tables.clone()), Arc::new(tables.clone()), Arc::new(Threads), GROUP, Box::new(recorder))
}

struct Builder {
    copies: Arc<Mutex<Vec<InMemory>>>,
}

impl StoreBuilder<Types, LogStore, GroupMachine, ()> for Builder {
    async fn build(&self) -> Result<((), LogStore, GroupMachine), StorageError<Types>> {
        let tables = MemoryTables { copies: Arc::clone(&self.copies), ..MemoryTables::default() };
        let log = LogStore::new(Arc::new(MemoryLog::default()), GROUP);
        Ok(((), log, machine(&tables, Recorder::default())))
    }
}

#[tokio::test]
async fn openraft_storage_suite_passes() {
    Suite::test_all(Builder { copies: Arc::default() }).await.unwrap();
}

fn commands(range: std::ops::Range<u64>) -> Vec<Entry> {
    let proposal = |index: u64| Proposal::new(Bytes::from(index.to_be_bytes().to_vec()), true);
    range
        .map(|index| Entry { log_id: LogId::new_term_index(1, index), payload: Payload::Normal(proposal(index)) })
        .collect()
}

#[tokio::test]
async fn long_log_range_is_applied_in_ordered_batches() {
    let (tables, recorder) = (MemoryTables::default(), Recorder::default());
    let told = Arc::clone(&recorder.told);
    let mut machine = machine(&tables, recorder);
    machine.apply(stream::iter(commands(1..151).into_iter().map(|entry| Ok((entry, None))))).await.unwrap();
    assert_eq!(*told.lock().unwrap(), [(64, 64), (128, 64), (150, 22)]);
    let (applied, _) = machine.applied_state().await.unwrap();
    assert_eq!(applied, Some(LogId::new_term_index(1, 150)));
    let rows = tables.view(GROUP).unwrap();
    assert_eq!(rows.get(&row(77)).unwrap(), Some(Bytes::from(77_u64.to_be_bytes().to_vec())));
}

#[tokio::test]
async fn control_rows_are_written_only_after_their_entries_are_synced() {
    let failed = LogError::Poisoned { why: "the disk failed".to_owned() };
    for synced in [Ok(()), Err(failed)] {
        let log = Arc::new(MemoryLog { unsynced: Mutex::new(Some(Vec::new())), ..MemoryLog::default() });
        let (mut store, tables) = (LogStore::new(Arc::clone(&log) as _, GroupId::CONTROL), MemoryTables::default());
        let mut machine = machine(&tables, Recorder::default()).with_log(&store);
        store.append(commands(1..2), IOFlushed::noop()).await.unwrap();
        store.append(commands(2..3), IOFlushed::noop()).await.unwrap();
        let mut callbacks = log.unsynced.lock().unwrap().take().unwrap();
        callbacks.remove(0)(Ok(()));
        let mut apply = Box::pin(machine.apply(stream::iter(commands(1..3).into_iter().map(|it| Ok((it, None))))));
        assert!(apply.as_mut().now_or_never().is_none(), "apply does not wait");
        assert_eq!(tables.applied(GROUP).unwrap(), AppliedState::default());
        let is_synced = synced.is_ok();
        callbacks.remove(0)(synced);
        assert_eq!(apply.await.is_ok(), is_synced);
        assert_eq!(tables.view(GROUP).unwrap().get(&row(2)).unwrap().is_some(), is_synced);
    }
}

#[tokio::test]
async fn a_snapshot_holds_the_rows_of_its_applied_id_and_none_later() {
    let tables = MemoryTables::default();
    let mut from = machine(&tables, Recorder::default());
    from.apply(stream::iter(commands(1..11).into_iter().map(|entry| Ok((entry, None))))).await.unwrap();
    let snapshot = from.get_snapshot_builder().await.build_snapshot().await.unwrap();
    from.apply(stream::iter(commands(11..21).into_iter().map(|entry| Ok((entry, None))))).await.unwrap();

    let other = MemoryTables { copies: Arc::clone(&tables.copies), ..MemoryTables::default() };
    let mut to = machine(&other, Recorder::default());
    to.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
    assert_eq!(to.applied_state().await.unwrap().0, Some(LogId::new_term_index(1, 10)));
    let rows = other.view(GROUP).unwrap();
    assert!(rows.get(&row(10)).unwrap().is_some());
    assert!(rows.get(&row(11)).unwrap().is_none());
}

const NODE: NodeId = NodeId(1);
const LIMIT: Duration = Duration::from_secs(20);

async fn group_over(log: &Arc<MemoryLog>, tables: &MemoryTables) -> Group {
    let store = LogStore::new(Arc::clone(log) as Arc<dyn Log>, GROUP);
    let timing = Timing { heartbeat_ms: 20, election_min_ms: 60, election_max_ms: 120 };
    let peers = Arc::new(NoPeers);
    Group::start(GROUP, NODE, timing, store, machine(tables, Recorder::default()), peers).await.unwrap()
}

fn proposal(number: u64) -> Proposal {
    Proposal::new(Bytes::from(number.to_be_bytes().to_vec()), true)
}

#[tokio::test]
async fn single_node_group_replies_and_recovers_its_rows() {
    let (log, tables) = (Arc::new(MemoryLog::default()), MemoryTables::default());
    let group = group_over(&log, &tables).await;
    group.initialize([(NODE, Peer::default())].into()).await.unwrap();
    let term = group.wait_for_leadership(NODE, LIMIT).await.unwrap();
    let answers = futures_util::future::join_all((0..200).map(|number| group.propose(proposal(number), None))).await;
    let mut places = BTreeMap::new();
    for (number, answer) in answers.into_iter().enumerate() {
        let (place, answer) = answer.unwrap();
        assert_eq!(answer, echo(&proposal(number as u64).bytes));
        assert_eq!(place.term, term);
        assert!(places.insert(place.index, number as u64).is_none(), "two proposals at {}", place.index);
    }
    group.stop().await;
    assert!(matches!(group.propose(proposal(0), None).await, Err(ProposeError::Unknown { .. })));

    // Simulate a crash that lost all rows. The log must restore them.
    let tables = MemoryTables::default();
    let group = group_over(&log, &tables).await;
    group.initialize([(NODE, Peer::default())].into()).await.unwrap();
    let later = group.wait_for_leadership(NODE, LIMIT).await.unwrap();
    assert!(later > term, "{later} after {term}");
    let rows = tables.view(GROUP).unwrap();
    for (index, number) in places {
        assert_eq!(rows.get(&row(index)).unwrap(), Some(proposal(number).bytes), "row {index}");
    }
    group.stop().await;
}

#[tokio::test]
async fn only_voter_does_not_elect_itself_below_its_term_floor() {
    let log = Arc::new(MemoryLog::default());
    let group = group_over(&log, &MemoryTables::default()).await;
    group.initialize([(NODE, Peer::default())].into()).await.unwrap();
    let term = group.wait_for_leadership(NODE, LIMIT).await.unwrap();
    group.stop().await;
    for (floor, leads) in [(term + 1, false), (term, true)] {
        let store = LogStore::new(Arc::clone(&log) as Arc<dyn Log>, GROUP).with_term_floor(floor);
        let timing = Timing { heartbeat_ms: 20, election_min_ms: 60, election_max_ms: 120 };
        let machine = machine(&MemoryTables::default(), Recorder::default());
        let group = Group::start(GROUP, NODE, timing, store, machine, Arc::new(NoPeers)).await.unwrap();
        let elected = group.wait_for_leadership(NODE, if leads { LIMIT } else { Duration::from_millis(500) }).await;
        assert_eq!(elected.is_ok(), leads, "floor {floor}: {elected:?}");
        group.stop().await;
    }
}

#[tokio::test]
async fn entries_applied_before_startup_do_not_count_as_flushed() {
    let (log, tables) = (Arc::new(MemoryLog::default()), MemoryTables::default());
    let group = group_over(&log, &tables).await;
    group.initialize([(NODE, Peer::default())].into()).await.unwrap();
    group.wait_for_leadership(NODE, LIMIT).await.unwrap();
    let (place, _) = group.propose(proposal(1), None).await.unwrap();
    group.stop().await;
    let group = group_over(&log, &tables).await;
    group.wait_for_leadership(NODE, LIMIT).await.unwrap();
    // The rows are not flushed yet, so the log must be kept.
    assert!(group.log_progress().applied > place.index);
    assert_eq!(group.log_progress().snapshot, 0);
    group.snapshot().await.unwrap();
    tokio::time::timeout(LIMIT, async {
        while group.log_progress().snapshot < place.index {
            tokio::task::yield_now().await;
        }
    })
    .await
    .expect("a flush is seen");
    group.stop().await;
}

#[tokio::test]
async fn proposal_for_a_past_term_is_not_written() {
    let (log, tables) = (Arc::new(MemoryLog::default()), MemoryTables::default());
    let group = group_over(&log, &tables).await;
    group.initialize([(NODE, Peer::default())].into()).await.unwrap();
    let term = group.wait_for_leadership(NODE, LIMIT).await.unwrap();
    assert!(group.propose(proposal(1), Some(term)).await.is_ok());
    let last = log.state(GROUP).unwrap().last;
    for other in [term - 1, term + 1] {
        let refused = group.propose(proposal(2), Some(other)).await;
        assert!(matches!(refused, Err(ProposeError::NotLeading { .. })), "{refused:?}");
    }
    assert_eq!(log.state(GROUP).unwrap().last, last);
    group.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_times_out_says_what_did_not_happen() {
    let group = group_over(&Arc::default(), &MemoryTables::default()).await;
    let limit = Duration::from_millis(50);
    let behind = group.applied(7, limit).await.unwrap_err().to_string();
    assert!(behind.ends_with(": this node did not apply the log up to entry 7 within 50 ms"), "{behind}");
    let not_elected = group.wait_for_leadership(NODE, limit).await.unwrap_err().to_string();
    assert!(not_elected.ends_with(": this node did not become the leader within 50 ms"), "{not_elected}");
}

#[tokio::test]
async fn inconsistent_timeouts_are_rejected() {
    let (log, tables) = (Arc::new(MemoryLog::default()), MemoryTables::default());
    let store = LogStore::new(log as Arc<dyn Log>, GROUP);
    let timing = Timing { heartbeat_ms: 500, election_min_ms: 60, election_max_ms: 120 };
    let machine = machine(&tables, Recorder::default());
    let refused = Group::start(GROUP, NODE, timing, store, machine, Arc::new(NoPeers)).await;
    assert!(matches!(refused.err(), Some(StartError::Timing { .. })));
}
