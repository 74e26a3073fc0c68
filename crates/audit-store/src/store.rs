//! Opens both logs, and implements the ports for writing and reading them.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::{Arc, mpsc};

use bascule_audit::compact::log_of;
use bascule_audit::proof::tree::Tree;
use bascule_audit::reader::{Batch, Filter, LogHead, LogReader, Page, ReadError, ReadFuture, SortKey};
use bascule_audit::record::{Log, Record};
use bascule_audit::recorder::{Priority, Recorder, Unwritable};
use bascule_keyring::at_rest::AtRestCipher;
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_model::shares::BytesByAccount;
use bascule_model::uid::NodeId;
use bascule_storage::raftlog::segments::{Folder, SystemFolder};
use tokio::sync::{Semaphore, oneshot, watch};

use crate::frame::{Files, is_damage};
use crate::limits::{CONCURRENT_READS, PAGE_WORK_BYTES, RESERVE_BYTES};
use crate::log::{SegmentLog, Settings};
use crate::lookup::lookup;
use crate::queue::{Health, Queue, SEALED, STOPPING};
use crate::recent_ids::RecentIds;
use crate::snapshot::Snapshot;
use crate::stopped::StoppedLogs;
use crate::writer::Writer;

/// Whose logs these are, and how long records are kept.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// This node. All nodes share a key, so its id keeps their files apart.
    pub node: NodeId,
    /// The retention of the management log.
    pub management_retention_ms: u64,
    /// The retention of the data log.
    pub data_retention_ms: u64,
    /// Above this size, the oldest records of the data log expire early.
    pub data_limit_bytes: u64,
}

/// One log, as other threads than its writer see it.
#[derive(Clone)]
pub(crate) struct Handle {
    pub queue: Arc<Queue>,
    pub snapshot: watch::Receiver<Arc<Snapshot>>,
}

/// This node's audit logs.
pub struct AuditStore {
    logs: [Handle; 2],
    spawn: Arc<dyn Spawn>,
    reads: Arc<Semaphore>,
    /// Keeps other processes out of the folder.
    lock: Option<File>,
}

impl AuditStore {
    /// Opens or creates the logs in `dir`, and starts a thread for each. A full disk only affects their health. If a
    /// log's newest segment is damaged, it is set aside, and the log continues with its intact records and a gap.
    ///
    /// # Errors
    /// Fails if the folder is unusable, in use or from another node, or if a log's Merkle tree is lost.
    pub fn open(
        dir: &Path,
        options: Options,
        cipher: AtRestCipher,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
    ) -> io::Result<Arc<Self>> {
        let logs = StoppedLogs::lock(dir, options.node, &cipher)?;
        let open = || {
            let folders = Log::ALL.map(|log| Arc::new(SystemFolder::at(&dir.join(log.name()))) as Arc<dyn Folder>);
            Self::on(folders, options, cipher.clone(), Arc::clone(&clock), Arc::clone(&spawn))
        };
        let opened = match open() {
            Err(error) if is_damage(&error) => logs.continue_with_gaps(clock.wall()).and_then(|()| open()),
            opened => opened,
        };
        let mut store = opened.map_err(with_advice)?;
        store.lock = Some(logs.lock);
        Ok(Arc::new(store))
    }

    pub(crate) fn on(
        [management, data]: [Arc<dyn Folder>; 2],
        options: Options,
        cipher: AtRestCipher,
        clock: Arc<dyn Clock>,
        spawn: Arc<dyn Spawn>,
    ) -> io::Result<Self> {
        let open = |log: Log, folder, retention_ms, limit_bytes| {
            let files =
                Files { node: options.node, log: log.name(), folder, cipher: cipher.clone(), suspects: Arc::default() };
            SegmentLog::open(files, Settings { retention_ms, limit_bytes, reserve_bytes: RESERVE_BYTES })
                .map(|it| (log.name(), it))
        };
        let logs = [
            open(Log::Management, management, options.management_retention_ms, u64::MAX)?,
            open(Log::Data, data, options.data_retention_ms, options.data_limit_bytes)?,
        ];
        let logs = logs.map(|(name, log)| {
            let (published, snapshot) = watch::channel(Arc::clone(log.snapshot()));
            let queue = Arc::new(Queue::default());
            let mut writer = Writer {
                name,
                log,
                queue: Arc::clone(&queue),
                published,
                clock: Arc::clone(&clock),
                recent: RecentIds::default(),
            };
            writer.commit(Vec::new());
            spawn.block(TaskKind::Sync, Box::new(move || writer.run()));
            Handle { queue, snapshot }
        });
        Ok(Self { logs, spawn, reads: Arc::new(Semaphore::new(CONCURRENT_READS)), lock: None })
    }

    pub(crate) const fn handle(&self, log: Log) -> &Handle {
        &self.logs[log as usize]
    }

    /// Whether a log can be written.
    #[must_use]
    pub fn health(&self, log: Log) -> Health {
        self.handle(log).queue.health()
    }

    /// What each account's records take of a log's files. Those of release 0.3 and earlier are left out.
    #[must_use]
    pub fn bytes_by_account(&self, log: Log) -> BytesByAccount {
        let (snapshot, mut all) = (Arc::clone(&self.handle(log).snapshot.borrow()), BytesByAccount::new());
        for (account, bytes) in snapshot.segments().flat_map(|segment| &segment.accounts) {
            *all.entry(*account).or_default() += bytes;
        }
        all
    }

    /// Queues the compact records of a Raft entry, each with the error code if apply refused its command. Records that
    /// a log already has are skipped, so entries can be applied again after a crash.
    pub fn append_applied(&self, group: u32, index: u64, records: &mut dyn Iterator<Item = (&[u8], Option<&str>)>) {
        for (number, (record, error)) in (0..).zip(records) {
            let log = if error.is_some() { Log::Management } else { log_of(record) };
            self.handle(log).queue.push_applied(group, (index, number), error.unwrap_or_default(), record);
        }
    }

    /// Whether apply must wait before it queues more records.
    #[must_use]
    pub fn is_backlogged(&self) -> bool {
        self.logs.iter().any(|log| log.queue.is_backlogged())
    }

    /// Blocks until everything that was queued for either log is durable.
    ///
    /// # Errors
    /// Fails while a log with unsynced records cannot be written.
    pub fn sync_all(&self) -> io::Result<()> {
        let results = self.logs.each_ref().map(|log| {
            let (done, result) = mpsc::channel();
            log.queue.when_synced(Box::new(move |synced| drop(done.send(synced))));
            result
        });
        results.iter().try_for_each(|result| result.recv().unwrap_or_else(stopped)).map_err(io::Error::other)
    }

    /// Durably forgets that each group's entries after its index were recorded, because Raft will use those indexes again.
    ///
    /// # Errors
    /// Fails while a log cannot be written.
    pub fn rewind(&self, ends: &[(u32, u64)]) -> io::Result<()> {
        for (group, index) in ends {
            self.logs.iter().for_each(|log| log.queue.push_rewind(*group, *index));
        }
        self.sync_all()
    }

    /// Ends both logs, so that they can be handed over whole. Calls are refused from now on.
    pub fn seal(&self) {
        self.logs.iter().for_each(|log| log.queue.seal());
    }

    /// Writes what is queued, and blocks until the threads have stopped. Reading remains possible.
    pub fn close(&self) {
        self.logs.iter().for_each(|log| log.queue.close());
        self.logs.iter().for_each(|log| log.queue.wait_until_stopped());
        if let Some(lock) = &self.lock {
            // Closing the file releases the lock at the latest.
            let _ = lock.unlock();
        }
    }

    /// Runs `read` on a thread that may block.
    async fn with_snapshot<T: Send + 'static>(
        &self,
        log: Log,
        read: impl Fn(&Snapshot) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let permit = Arc::clone(&self.reads).acquire_owned().await;
        let (current, (done, result)) = (self.handle(log).snapshot.clone(), oneshot::channel());
        let work = move || {
            let _permit = permit;
            while !done.is_closed() {
                let snapshot = Arc::clone(&current.borrow());
                let value = read(&snapshot);
                // A file that expired during the read would look like damage.
                if current.borrow().first() == snapshot.first() {
                    let _ = done.send(value);
                    return;
                }
            }
        };
        self.spawn.block(TaskKind::Call, Box::new(work));
        result.await.unwrap_or_else(|_| Err(ReadError::Unavailable(STOPPING.into())))
    }
}

impl Drop for AuditStore {
    fn drop(&mut self) {
        self.close();
    }
}

impl Recorder for AuditStore {
    fn admit(&self, log: Log, priority: Priority) -> Result<(), Unwritable> {
        self.handle(log).queue.admit(priority)
    }

    fn has_share(&self, log: Log, account: AccountId, accounts: usize) -> bool {
        self.handle(log).queue.has_share(account, accounts)
    }

    fn append(&self, record: &Record<'_>) {
        self.handle(record.log()).queue.push_local(record);
    }

    fn sync(&self, log: Log) -> PortFuture<'_, Result<(), Unwritable>> {
        let (queue, (done, result)) = (&self.handle(log).queue, oneshot::channel());
        if queue.is_sealed() {
            // The caller's record may have come too late.
            return Box::pin(std::future::ready(Err(Unwritable(SEALED.into()))));
        }
        queue.when_synced(Box::new(move |synced| drop(done.send(synced))));
        Box::pin(async move { result.await.unwrap_or_else(stopped) })
    }
}

impl LogReader for AuditStore {
    fn head(&self, log: Log) -> LogHead {
        let snapshot = Arc::clone(&self.handle(log).snapshot.borrow());
        snapshot.head()
    }

    fn wait_for_more(&self, log: Log, size: u64) -> PortFuture<'_, ()> {
        let mut snapshot = self.handle(log).snapshot.clone();
        Box::pin(async move {
            let is_closed = snapshot.wait_for(|log| log.size() > size).await.is_err();
            if is_closed {
                std::future::pending::<()>().await;
            }
        })
    }

    fn lookup(&self, log: Log, filter: Filter, before: Option<SortKey>, limit: usize) -> ReadFuture<'_, Page> {
        Box::pin(async move {
            if before.is_none() {
                // A log that cannot be written can still be read.
                let _ = self.sync(log).await;
            }
            self.with_snapshot(log, move |log| lookup(log, &filter, before, limit, PAGE_WORK_BYTES)).await
        })
    }

    fn read(&self, log: Log, filter: Filter, from: u64, limit: usize) -> ReadFuture<'_, Batch> {
        Box::pin(self.with_snapshot(log, move |log| log.read(&filter, from, limit, PAGE_WORK_BYTES)))
    }

    fn tree_at(&self, log: Log, size: u64) -> ReadFuture<'_, Tree> {
        Box::pin(self.with_snapshot(log, move |log| log.tree_at(size)))
    }
}

fn stopped<E>(_: E) -> Result<(), Unwritable> {
    Err(Unwritable(STOPPING.into()))
}

pub(crate) fn create_and_lock(dir: &Path) -> io::Result<File> {
    let dir = std::path::absolute(dir)?;
    let created = dir.ancestors().take_while(|folder| !folder.exists()).count();
    Log::ALL.iter().try_for_each(|log| fs::create_dir_all(dir.join(log.name())))?;
    dir.ancestors().take(created + 1).try_for_each(|folder| File::open(folder)?.sync_all())?;
    let lock = File::open(dir)?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("another process uses this folder; give each node its own"),
        TryLockError::Error(error) => error,
    })?;
    Ok(lock)
}

fn with_advice(error: io::Error) -> io::Error {
    if !is_damage(&error) {
        return error;
    }
    let advice = "Restore the file, or move its folder away. The node then fetches the log from another node, or begins \
                  a new one; `bascule audit verify` reports both";
    io::Error::new(error.kind(), format!("{error}. {advice}"))
}
