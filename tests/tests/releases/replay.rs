//! Replays a stored log with the current state machines and compares the rows with those of the build that wrote it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_keyring::mac::IndexKey;
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::root_keys::RootKeys;
use bascule_model::ambient::{Entropy, PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::time::BootMillis;
use bascule_model::uid::GroupId;
use bascule_ports::log::{Log, Record};
use bascule_replication::encode;
use bascule_replication::raft::{LogId, Payload};
use bascule_statemachine::codec;
use bascule_statemachine::key::{Key, Range};
use bascule_statemachine::overlay::{InMemory, Overlay};
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::table_ids::Table;
use bascule_statemachine::{control, shard};
use bascule_storage::encryption::{KeyringCipher, StorageCipher};
use bascule_storage::limits::SEGMENT_BYTES;
use bascule_storage::marker::{self, Marker, MarkerFile};
use bascule_storage::raftlog::format::{self, LogFormat};
use bascule_storage::raftlog::rocks::RocksDisk;
use bascule_storage::raftlog::segments::{SegmentDisk, SystemFolder};
use bascule_storage::raftlog::{Disk, LogOptions, Logs, SyncMode};
use bascule_storage::tables::{Compression, Database};
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bytes::Bytes;
use serde::Deserialize;

/// The smallest number of replayed entries that makes the released daemon flush at startup.
const BLANKS: u64 = 10_001;
/// How long the log database may take to close.
const CLOSE_LIMIT: Duration = Duration::from_secs(10);
/// Maximum bytes per log read.
const READ_BYTES: usize = 1 << 20;

/// `data/identity`.
#[derive(Debug, Deserialize)]
struct Identity {
    cluster: String,
    groups: u32,
}

/// The kinds of commands that were applied, for checking coverage.
#[derive(Debug, Default)]
pub(super) struct CommandCoverage {
    /// Numbers of the kinds of control commands.
    pub(super) control: BTreeSet<u64>,
    /// Names of the kinds of shard commands.
    pub(super) shard: BTreeSet<String>,
}

struct Threads;

impl Spawn for Threads {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        thread::spawn(work);
    }
}

fn open_log(folder: &Path) -> Outcome<Arc<dyn Disk>> {
    if format::of(folder)? != Some(LogFormat::Segments) {
        return Ok(Arc::new(RocksDisk::open(folder)?));
    }
    let (disk, _) = SegmentDisk::open(SystemFolder::at(folder), SEGMENT_BYTES)?;
    disk.start_writing()?;
    Ok(Arc::new(disk))
}

/// The data folder of a stopped node.
pub(super) struct Folder {
    log: Logs,
    tables: Database,
    groups: Vec<GroupId>,
    disk: Weak<dyn Disk>,
}

impl Folder {
    /// `root` is the file with the node's root key.
    pub(super) fn open(data: &Path, root: &Path) -> Outcome<Self> {
        let identity: Identity = serde_json::from_str(&fs::read_to_string(data.join("identity"))?)?;
        let cluster = ClusterId::parse(&identity.cluster).context("the folder's cluster has no id")?;
        let air: Arc<dyn Entropy> = Arc::new(SystemAmbient);
        let keys = NodeKeys::load(data, cluster, &RootKeys::load(root, data, &Default::default(), Arc::clone(&air))?)?;
        let index = IndexKey::new(&keys.index);
        let seal: Arc<dyn StorageCipher> = Arc::new(KeyringCipher::new(keys.cipher(cluster, air)?, index));
        let disk = open_log(&data.join("log"))?;
        let tables = Database::open(&data.join("tables"), Arc::clone(&disk), Arc::clone(&seal), Compression::On)?;
        let held = Arc::downgrade(&disk);
        let options = LogOptions {
            disk,
            marker: Box::new(MarkerFile::at(&data.join("synced"))),
            cipher: seal,
            clock: Arc::new(SystemAmbient),
            stamp: None,
            accept_loss: false,
            sync: SyncMode::Real,
            meter: None,
        };
        let groups = (0..=identity.groups).map(GroupId).collect();
        Ok(Self { log: Logs::open(options, &Threads)?, tables, groups, disk: held })
    }

    /// Replaces the tables with an empty database, because the daemon does not start without one.
    pub(super) fn empty_tables(data: &Path, root: &Path) -> Outcome {
        fs::remove_dir_all(data.join("tables"))?;
        fs::create_dir(data.join("tables"))?;
        Self::open(data, root)?.close()?;
        // Write the marker again without its count of starts, by which the daemon would take the tables for an old copy.
        let file = MarkerFile::at(&data.join("synced"));
        let marks = marker::read(&file)?.context("the folder has no marker")?.marks;
        Marker::create(Box::new(file), marks, BootMillis(0))?;
        Ok(())
    }

    /// Appends enough blank entries to each log to make the daemon flush its rows at startup; normally it keeps them in
    /// memory and recovers them from the log. Returns each group's previous last index.
    pub(super) fn pad_logs(&self) -> Outcome<BTreeMap<GroupId, u64>> {
        let mut ends = BTreeMap::new();
        for group in &self.groups {
            let (last, id) = self.log.state(*group)?.last.context("its log is empty")?;
            let term = encode::read_log_id(&id)?.committed_leader_id().term;
            let blank = |index: u64| Record {
                index,
                id: encode::log_id(&LogId::new_term_index(term, index)),
                payload: encode::payload(&Payload::Blank),
                clear: encode::is_clear(&Payload::Blank),
            };
            let (written, synced) = mpsc::channel();
            let report = Box::new(move |result| drop(written.send(result)));
            self.log.append(*group, (last + 1..=last + BLANKS).map(blank).collect(), report)?;
            synced.recv()??;
            ends.insert(*group, last);
        }
        Ok(ends)
    }

    /// Closes the folder and waits for the sync thread, which holds the database briefly after the log is dropped.
    pub(super) fn close(self) -> Outcome {
        let disk = Weak::clone(&self.disk);
        drop(self);
        let began = Instant::now();
        while disk.strong_count() > 0 {
            ensure!(began.elapsed() < CLOSE_LIMIT, "somebody still holds the log");
            thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Returns a group's entries starting at index `from`.
    fn entries(&self, group: GroupId, from: u64) -> Outcome<Vec<Record>> {
        let mut entries: Vec<Record> = Vec::new();
        loop {
            let next = entries.last().map_or(from, |last| last.index + 1);
            let more = self.log.read(group, next, u64::MAX, READ_BYTES)?;
            if more.is_empty() {
                return Ok(entries);
            }
            entries.extend(more);
        }
    }

    fn rows(&self, group: GroupId) -> Outcome<BTreeMap<Key, Bytes>> {
        let (view, mut rows) = (self.tables.view(group)?, BTreeMap::new());
        for table in Table::ALL {
            rows.extend(view.scan(&Range::all(table, []), usize::MAX)?);
        }
        Ok(rows)
    }
}

/// Replays the log in `recorded` with the current state machines and compares the resulting rows with those in
/// `flushed`. `flushed` is a copy of the same folder. Its logs were padded after `ends` and then applied by another
/// build.
pub(super) fn compare(recorded: &Folder, flushed: &Folder, ends: &BTreeMap<GroupId, u64>) -> Outcome<CommandCoverage> {
    let mut applied = CommandCoverage::default();
    for (group, end) in ends {
        ensure!(recorded.log.state(*group)?.purged.is_none(), "the beginning of the log of {group} is gone");
        let last = encode::read_log_id(&flushed.tables.applied(*group)?.log_id)?.index();
        ensure!(last >= *end, "the rows of {group} hold entry {last}, and the log was recorded up to {end}");
        let mut rows = InMemory::default();
        let own = flushed.entries(*group, end + BLANKS + 1)?;
        for record in recorded.entries(*group, 0)?.iter().chain(&own).filter(|record| record.index <= last) {
            apply(&mut rows, *group, record, &mut applied)
                .with_context(|| format!("entry {} of {group}", record.index))?;
        }
        let (was, is) = (flushed.rows(*group)?, rows.rows().collect::<BTreeMap<_, _>>());
        let keys: BTreeSet<&Key> = was.keys().chain(is.keys().copied()).collect();
        let differs = keys.iter().filter(|key| was.get(**key) != is.get(*key).copied());
        let differs: Vec<String> =
            differs.map(|key| format!("{key:?}: was {:?}, is {:?}", was.get(*key), is.get(key))).collect();
        ensure!(
            differs.is_empty(),
            "{} of {} rows of {group} differ:\n{}",
            differs.len(),
            keys.len(),
            differs.join("\n")
        );
        ensure!(!was.is_empty(), "{group} has no rows");
    }
    Ok(applied)
}

fn apply(rows: &mut InMemory, group: GroupId, record: &Record, applied: &mut CommandCoverage) -> Outcome {
    let Payload::Normal(proposal) = encode::read_payload(&record.payload, record.clear)? else { return Ok(()) };
    let (index, term) = (record.index, encode::read_log_id(&record.id)?.committed_leader_id().term);
    let command = &proposal.bytes;
    let mut overlay = Overlay::over(&*rows);
    if group == GroupId::CONTROL {
        let entry: codec::control::Entry = codec::decode(command)?;
        applied.control.extend(entry.command.iter().filter_map(|it| it.kind.as_ref()).map(|kind| kind.number()));
        control::apply(&mut overlay, control::ControlPosition { index, term }, &entry)?;
    } else {
        let entry: codec::shard::Entry = codec::decode(command)?;
        let name = |kind: &codec::shard::Kind| format!("{kind:?}").split('(').next().unwrap_or_default().to_owned();
        applied.shard.extend(entry.commands.iter().filter_map(|it| it.kind.as_ref()).map(name));
        shard::apply(&mut overlay, term, &entry)?;
    }
    let batch = overlay.into_batch();
    rows.write(batch);
    Ok(())
}
