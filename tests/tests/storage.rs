//! Tests replication on real storage: openraft's storage suite on encrypted files, and recovery of a group from disk.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use bascule_keyring::at_rest::AtRestCipher;
use bascule_keyring::mac::IndexKey;
use bascule_keyring::secret::Secret;
use bascule_model::ambient::{Clock, Entropy, NoEntropy, PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{GroupId, NodeId};
use bascule_ports::log::Log;
use bascule_replication::group::{Group, Timing};
use bascule_replication::logstore::LogStore;
use bascule_replication::machine::{ApplyError, ApplyReply, EntryPosition, GroupMachine, Machine};
use bascule_replication::no_peers::NoPeers;
use bascule_replication::raft::{Peer, Proposal, Types};
use bascule_statemachine::key::{Key, Part, Range};
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::tables::{Read, Tables};
use bascule_statemachine::table_ids::Table;
use bascule_storage::marker::MarkerFile;

use bascule_storage::encryption::{KeyringCipher, StorageCipher};
use bascule_storage::limits::SEGMENT_BYTES;
use bascule_storage::raftlog::segments::{SegmentDisk, SystemFolder};
use bascule_storage::raftlog::{Disk, LogOptions, Logs, SyncMode};
use bascule_storage::tables::{Compression, Database};
use bascule_tests::wait::{WAIT_TIMEOUT, until_every};

const GROUP: GroupId = GroupId(1);
const NODE: NodeId = NodeId(1);
const CANARY: &[u8] = b"canary-7d1f0c9a-canary";
/// A control value that is proposed without encryption, so the search must find it.
const PLAINTEXT_CONTROL: &[u8] = b"planted-5e21-planted";

struct StorageTestClock;

impl Clock for StorageTestClock {
    fn wall(&self) -> Millis {
        Millis(1)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(1)
    }
}

/// Counter-based entropy that never repeats, even across runs on the same folder.
#[derive(Default)]
struct CounterEntropy {
    next: AtomicU64,
}

impl Entropy for CounterEntropy {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        for chunk in buffer.chunks_mut(16) {
            let step = self.next.fetch_add(1, Ordering::Relaxed);
            chunk.copy_from_slice(&bascule_model::id::hash("steps", &[&step.to_be_bytes()])[..chunk.len()]);
        }
        Ok(())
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

/// Writes each command into the row of its index.
struct Recorder;

impl Machine for Recorder {
    fn apply(
        &mut self,
        rows: &mut Overlay<'_>,
        place: EntryPosition,
        command: &Bytes,
        _: bool,
    ) -> Result<ApplyReply, ApplyError> {
        rows.put(Key::new(Table::Deleted, [Part::Number(place.index)]), command.clone());
        Ok(ApplyReply::Nothing)
    }

    fn installed(&mut self, _: &dyn Read, _: EntryPosition) -> Result<(), ApplyError> {
        Ok(())
    }

    fn written(&mut self, _: EntryPosition) {}
}

struct Disks {
    log: Arc<Logs>,
    tables: Arc<Database>,
    disk: Weak<dyn Disk>,
}

/// Waits until the databases are closed. openraft's tasks exit shortly after the group has stopped.
async fn close(disks: Disks) {
    let (disk, tables) = (Weak::clone(&disks.disk), Arc::downgrade(&disks.tables));
    drop(disks);
    let released = async || Ok((disk.strong_count() == 0 && tables.strong_count() == 0).then_some(()));
    until_every(Duration::from_millis(2), "the databases are closed", WAIT_TIMEOUT, released).await.unwrap();
}

/// Opens the databases. `run` gives each opening of a folder different entropy for encryption.
fn open(folder: &Path, run: u64) -> Disks {
    let rng = Arc::new(CounterEntropy { next: AtomicU64::new(run << 32) });
    let secret = |byte: u8| Secret::from_slice(&[byte; 32]).unwrap();
    let at_rest = AtRestCipher::start(ClusterId([7; 16]), secret(1), rng).unwrap();
    let seal: Arc<dyn StorageCipher> = Arc::new(KeyringCipher::new(at_rest, IndexKey::new(&secret(2))));
    for name in ["log", "tables"] {
        std::fs::create_dir_all(folder.join(name)).unwrap();
    }
    let (disk, _) = SegmentDisk::open(SystemFolder::at(&folder.join("log")), SEGMENT_BYTES).unwrap();
    disk.start_writing().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let released = Arc::downgrade(&disk);
    let tables =
        Database::open(&folder.join("tables"), Arc::clone(&disk), Arc::clone(&seal), Compression::Off).unwrap();
    let options = LogOptions {
        disk,
        marker: Box::new(MarkerFile::at(&folder.join("synced"))),
        cipher: seal,
        clock: Arc::new(StorageTestClock),
        stamp: None,
        accept_loss: false,
        sync: SyncMode::Real,
        meter: None,
    };
    Disks { log: Arc::new(Logs::open(options, &Threads).unwrap()), tables: Arc::new(tables), disk: released }
}

fn machine(disks: &Disks) -> GroupMachine {
    let (tables, snapshots) = (Arc::clone(&disks.tables), Arc::clone(&disks.tables));
    GroupMachine::new(tables, snapshots, Arc::new(Threads), GROUP, Box::new(Recorder))
}

struct Builder;

impl StoreBuilder<Types, LogStore, GroupMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, GroupMachine), StorageError<Types>> {
        let folder = tempfile::tempdir().unwrap();
        let disks = open(folder.path(), 0);
        let machine = machine(&disks);
        Ok((folder, LogStore::new(disks.log, GROUP), machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openraft_storage_suite_passes_on_real_files() {
    Suite::test_all(Builder).await.unwrap();
}

async fn start(disks: &Disks) -> Group {
    let timing = Timing { heartbeat_ms: 20, election_min_ms: 60, election_max_ms: 120 };
    let log = LogStore::new(Arc::clone(&disks.log) as Arc<dyn Log>, GROUP);
    let group = Group::start(GROUP, NODE, timing, log, machine(disks), Arc::new(NoPeers)).await.unwrap();
    group.initialize([(NODE, Peer::default())].into()).await.unwrap();
    group.wait_for_leadership(NODE, Duration::from_secs(20)).await.unwrap();
    group
}

/// Counts the rows that contain the canary.
fn kept(disks: &Disks) -> usize {
    let view = disks.tables.view(GROUP).unwrap();
    let rows = view.scan(&Range::all(Table::Deleted, []), usize::MAX).unwrap();
    rows.iter().filter(|(_, row)| &row[..] == CANARY).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_recovers_from_disk_and_stores_no_plaintext() {
    let folder = tempfile::tempdir().unwrap();
    for run in 1..4_u64 {
        let disks = open(folder.path(), run);
        let group = start(&disks).await;
        assert_eq!(kept(&disks), usize::try_from(run - 1).unwrap() * 10, "run {run}");
        for _ in 0..10 {
            let proposal = Proposal::new(Bytes::from_static(CANARY), false);
            group.propose(proposal, None).await.unwrap();
        }
        let planted = Proposal::new(Bytes::from_static(PLAINTEXT_CONTROL), true);
        group.propose(planted, None).await.unwrap();
        // Recover once from the log only, and once from flushed rows plus the later log.
        if run == 2 {
            group.snapshot().await.unwrap();
        }
        group.stop().await;
        drop(group);
        close(disks).await;
    }
    let mut planted = 0;
    for name in ["log", "tables", "."] {
        for entry in std::fs::read_dir(folder.path().join(name)).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                let bytes = std::fs::read(&path).unwrap();
                assert!(!bytes.windows(CANARY.len()).any(|window| window == CANARY), "{}", path.display());
                planted +=
                    usize::from(bytes.windows(PLAINTEXT_CONTROL.len()).any(|window| window == PLAINTEXT_CONTROL));
            }
        }
    }
    assert!(planted > 0, "the search finds nothing that lies there");
}
