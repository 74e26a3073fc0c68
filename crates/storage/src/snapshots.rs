//! Group snapshots: rows are pinned at an applied index, sent in chunks, and installed as a new generation.

use std::sync::{Arc, mpsc};

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::uid::GroupId;
use bascule_ports::snapshots::{Chunk, Cursor, PinnedSnapshot, SnapshotSink, Snapshots};
use bascule_statemachine::key::Key;
use bascule_statemachine::ports::tables::{AppliedState, TableError, Tables};
use bytes::Bytes;
use rocksdb::WriteBatch;

use crate::encryption::StorageCipher;
use crate::families::Family;
use crate::limits::CHUNK_BYTES;
use crate::raftlog::{DiskError, DiskOp, generation_key};
use crate::reader::{FIRST_ROW, GroupReader};
use crate::tables::{Database, decode_applied, encode_applied, no_log};
use crate::{keys, record, row};

const CHUNK_HEAD_BYTES: usize = 6 + 9;

impl Snapshots for Database {
    fn flush(&self, group: GroupId) -> Result<AppliedState, TableError> {
        // Read the applied state first, because entries applied during the flush may not be included in it.
        let applied = self.applied(group)?;
        self.flush_generation(group, self.generation(group)?)?;
        Ok(applied)
    }

    // A RocksDB snapshot borrows the database, so it lives on a dedicated thread that exits when the handle is dropped.
    fn pin(self: Arc<Self>, group: GroupId, spawn: &dyn Spawn) -> Result<Box<dyn PinnedSnapshot>, TableError> {
        let (pinned, told) = mpsc::sync_channel(1);
        let (asks, asked) = mpsc::sync_channel::<PinRequest>(1);
        let work = move || {
            let waits = serve_pinned(&self, group, &pinned, &asked);
            // Release the database before notifying the waiter.
            drop(self);
            drop(waits);
        };
        spawn.block(TaskKind::Pinned, Box::new(work));
        let applied = told.recv().map_err(|_| thread_exited(group))??;
        Ok(Box::new(PinHandle { group, applied, asks }))
    }

    fn install(self: Arc<Self>, group: GroupId) -> Result<Box<dyn SnapshotSink>, TableError> {
        let old = self.generation(group)?;
        let new = old + 1;
        self.create(group, new)?;
        let (cursor, complete, keep) = (Cursor::new(), false, false);
        Ok(Box::new(SnapshotInstaller { group, database: self, old, new, cursor, complete, keep }))
    }
}

fn binding(group: GroupId) -> Vec<u8> {
    [b"chunk\x01", &group.0.to_be_bytes()[..]].concat()
}

fn damaged(group: GroupId, why: &str) -> TableError {
    TableError::Damaged { group, table: 0, why: why.to_owned() }
}

fn thread_exited(group: GroupId) -> TableError {
    TableError::Disk { group, verb: "read", why: "the snapshot reader thread has exited".to_owned() }
}

/// Encodes a cursor: the next chunk number and the last key sent, if any.
fn write_cursor(number: u64, last: &[u8]) -> Cursor {
    Bytes::from([&number.to_be_bytes(), last].concat())
}

fn read_cursor(group: GroupId, cursor: &Cursor) -> Result<(u64, &[u8]), TableError> {
    if cursor.is_empty() {
        return Ok((0, &[]));
    }
    match cursor.split_first_chunk::<8>() {
        Some((number, last)) if last.is_empty() || last >= FIRST_ROW => Ok((u64::from_be_bytes(*number), last)),
        _ => Err(damaged(group, "the snapshot cursor is invalid")),
    }
}

type ChunkResult = Result<Option<(Chunk, Cursor)>, TableError>;

/// A request to the thread that owns a pinned snapshot.
enum PinRequest {
    Chunk {
        after: Cursor,
        answer: mpsc::SyncSender<ChunkResult>,
    },
    /// Release the snapshot. The thread drops this sender when it is done.
    End(mpsc::SyncSender<()>),
}

/// Pins the rows, reports their applied state, and serves chunks until asked to stop. Returns the stop request's
/// sender.
fn serve_pinned(
    database: &Database,
    group: GroupId,
    pinned: &mpsc::SyncSender<Result<AppliedState, TableError>>,
    asked: &mpsc::Receiver<PinRequest>,
) -> Option<mpsc::SyncSender<()>> {
    let rows = match SnapshotReader::pin(database, group) {
        Ok((rows, applied)) => pinned.send(Ok(applied)).ok().map(|()| rows)?,
        Err(error) => {
            let _ = pinned.send(Err(error));
            return None;
        }
    };
    loop {
        match asked.recv().ok()? {
            // Keep serving even if this requester has gone away.
            PinRequest::Chunk { after, answer } => drop(answer.send(rows.chunk(&after))),
            PinRequest::End(waits) => return Some(waits),
        }
    }
}

struct PinHandle {
    group: GroupId,
    applied: AppliedState,
    asks: mpsc::SyncSender<PinRequest>,
}

impl PinnedSnapshot for PinHandle {
    fn applied(&self) -> &AppliedState {
        &self.applied
    }

    fn chunk(&self, cursor: &Cursor) -> ChunkResult {
        let (answer, answered) = mpsc::sync_channel(1);
        self.asks.send(PinRequest::Chunk { after: cursor.clone(), answer }).map_err(|_| thread_exited(self.group))?;
        answered.recv().map_err(|_| thread_exited(self.group))?
    }
}

impl Drop for PinHandle {
    fn drop(&mut self) {
        // Wait for the thread so that it cannot end up closing the database in the background. It is idle, so this is
        // quick.
        let (waits, gone) = mpsc::sync_channel(0);
        if self.asks.send(PinRequest::End(waits)).is_ok() {
            let _ = gone.recv();
        }
    }
}

struct SnapshotReader<'db>(GroupReader<'db>);

impl<'db> SnapshotReader<'db> {
    fn pin(database: &'db Database, group: GroupId) -> Result<(Self, AppliedState), TableError> {
        let reader = database.reader(group)?;
        let value = reader.view.get_cf(&reader.main, keys::APPLIED).map_err(database.damage.read(group))?;
        Ok((Self(reader), decode_applied(group, value.as_deref())?))
    }

    fn chunk(&self, cursor: &Cursor) -> ChunkResult {
        let group = self.0.group;
        let (number, last) = read_cursor(group, cursor)?;
        let first = if last.is_empty() { FIRST_ROW.to_vec() } else { [last, &[0]].concat() };
        let (mut body, mut sent, mut is_last) = (Vec::new(), Vec::new(), true);
        self.0.visit(&first, &mut |at, value| {
            // Verify each row so that local corruption does not spread to the follower.
            row::decode(self.0.cipher, group, at, value)?;
            let more = 8 + at.len() + value.len();
            if !body.is_empty() && CHUNK_HEAD_BYTES + body.len() + more > CHUNK_BYTES {
                is_last = false;
                return Ok(false);
            }
            body.extend_from_slice(&record::field(at));
            body.extend_from_slice(&record::field(value));
            sent = at.to_vec();
            Ok(true)
        })?;
        // An empty group still has one chunk.
        if number > 0 && body.is_empty() {
            return Ok(None);
        }
        let chunk = record::write(&binding(group), 0, &[&number.to_be_bytes(), &[u8::from(is_last)], &body]);
        Ok(Some((Bytes::from(chunk), write_cursor(number + 1, &sent))))
    }
}

/// A chunk whose checksum was verified.
struct ParsedChunk<'chunk> {
    number: u64,
    is_last: bool,
    /// Physical keys with their records.
    records: Vec<(&'chunk [u8], &'chunk [u8])>,
}

impl<'chunk> ParsedChunk<'chunk> {
    fn parse(group: GroupId, chunk: &'chunk [u8]) -> Result<Self, TableError> {
        let fault = |fault| row::in_table(group, 0, fault);
        let (_, body) = record::read(&binding(group), chunk).map_err(fault)?;
        let (number, body) = body.split_first_chunk::<8>().ok_or_else(|| damaged(group, "the chunk is cut short"))?;
        let (last, mut body) = body.split_first().ok_or_else(|| damaged(group, "the chunk is cut short"))?;
        let mut records = Vec::new();
        while !body.is_empty() {
            let (at, rest) = record::take_field(body).map_err(fault)?;
            let (value, rest) = record::take_field(rest).map_err(fault)?;
            records.push((at, value));
            body = rest;
        }
        Ok(Self { number: u64::from_be_bytes(*number), is_last: *last == 1, records })
    }

    fn decode(&self, cipher: &dyn StorageCipher, group: GroupId) -> Result<Vec<(Key, Bytes)>, TableError> {
        self.records.iter().map(|(at, value)| row::decode(cipher, group, at, value)).collect()
    }
}

/// Decodes and decrypts the rows in one chunk of a group's snapshot.
///
/// # Errors
/// Fails with [`TableError::Damaged`] or [`TableError::Newer`].
pub fn chunk_rows(cipher: &dyn StorageCipher, group: GroupId, chunk: &[u8]) -> Result<Vec<(Key, Bytes)>, TableError> {
    ParsedChunk::parse(group, chunk)?.decode(cipher, group)
}

struct SnapshotInstaller {
    group: GroupId,
    database: Arc<Database>,
    old: u64,
    new: u64,
    cursor: Cursor,
    complete: bool,
    /// Set once the generation switch may be on disk. After that, only the next start can tell which generation is
    /// active.
    keep: bool,
}

impl SnapshotSink for SnapshotInstaller {
    fn chunk(&mut self, chunk: Chunk) -> Result<(), TableError> {
        let group = self.group;
        let chunk = ParsedChunk::parse(group, &chunk)?;
        let (due, mut end) = read_cursor(group, &self.cursor)?;
        if self.complete || chunk.number != due {
            return Err(damaged(group, "the snapshot chunk is out of order"));
        }
        let decoded = chunk.decode(&*self.database.cipher, group)?;
        let needed = decoded.iter().map(|(key, _)| Family::of(key.table));
        let families = self.database.writable(group, self.new, needed.clone())?;
        let mut batch = WriteBatch::default();
        for (family, (at, value)) in needed.zip(chunk.records) {
            batch.put_cf(&families[family as usize], at, value);
            end = at;
        }
        self.database.db.write_opt(batch, &no_log()).map_err(self.database.damage.written(group))?;
        self.cursor = write_cursor(due + 1, end);
        self.complete = chunk.is_last;
        Ok(())
    }

    fn cursor(&self) -> Cursor {
        self.cursor.clone()
    }

    fn is_complete(&self) -> bool {
        self.complete
    }

    fn finish(mut self: Box<Self>, applied: AppliedState) -> Result<(), TableError> {
        let (group, database) = (self.group, Arc::clone(&self.database));
        if !self.complete {
            return Err(damaged(group, "the last snapshot chunk is missing"));
        }
        let family = database.handle(group, self.new)?;
        let mut batch = WriteBatch::default();
        batch.put_cf(&family, keys::APPLIED, encode_applied(group, &applied));
        database.db.write_opt(batch, &no_log()).map_err(database.failed(group))?;
        database.flush_generation(group, self.new)?;
        let key = generation_key(group);
        let value = record::write(&key, 0, &[&self.new.to_be_bytes()]);
        let failed = |error: DiskError| TableError::Disk { group, verb: "written", why: error.to_string() };
        self.keep = true;
        database.switch.write(vec![DiskOp::Put(key, value)]).map_err(failed)?;
        database.switch.sync().map_err(failed)?;
        database.generations.write().insert(group, self.new);
        if let Err(error) = database.drop_generation(group, self.old) {
            // The new generation is active; the next start drops the old one.
            tracing::warn!(%group, %error, "cannot drop the old tables after installing a snapshot; the next start will drop them");
        }
        Ok(())
    }
}

impl Drop for SnapshotInstaller {
    fn drop(&mut self) {
        if !self.keep
            && let Err(error) = self.database.drop_generation(self.group, self.new)
        {
            tracing::warn!(group = %self.group, %error, "cannot drop a partially installed snapshot; the next start will drop it");
        }
    }
}
