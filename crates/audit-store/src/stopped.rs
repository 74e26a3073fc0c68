//! Works on a node's own logs while they have no writer: completes them from a copy before the start, continues them
//! after damage that no copy repairs, and inspects them for `doctor`.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use bascule_audit::proof::tree::Tree;
use bascule_audit::record::Log;
use bascule_keyring::at_rest::AtRestCipher;
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_storage::raftlog::segments::FileName;

use crate::audit_folder::AuditFolder;
use crate::block::{Block, Progress};
use crate::frame::{Frame, Kind};
use crate::log::new_segment;
use crate::log_folder::{Extent, LogFolder, LogId, Place, Role, Source, fetch};
use crate::recovery::{read_blocks, read_marker, write_marker};
use crate::segment::OpenSegment;
use crate::segment_bytes::{combine, frames};
use crate::store::create_and_lock;

/// A node's own logs before they are opened. All methods block.
pub struct StoppedLogs {
    dir: PathBuf,
    node: NodeId,
    cipher: AtRestCipher,
    /// Keeps other processes out of the folder.
    pub(crate) lock: File,
}

/// The state of a node's own logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogState {
    /// Nothing is known to be lost.
    Whole,
    /// The newest segment of a log is damaged.
    Damaged,
    /// A log has no files.
    Missing,
}

/// A log without a writer, and the end of its last frame, which may not have been synced.
struct StoppedLog {
    folder: LogFolder,
    written: Option<Place>,
    /// Whether the last segment has frames that this node's keys do not decrypt.
    is_foreign: bool,
}

impl StoppedLog {
    fn read(dir: &Path, id: LogId, cipher: &AtRestCipher) -> io::Result<Self> {
        let mut folder = LogFolder::new(dir, id, id.files(&dir.join(id.log.name()), cipher), Role::Stopped(None));
        // The marker is read first, because `doctor` runs beside the writer.
        let marked = read_marker(&folder.files)?.map(|(segment, offset)| Place { segment, offset });
        let segments = folder.segments()?;
        let Some(segment) = segments.last().copied().max(marked.map(|place| place.segment)) else {
            return Ok(Self { folder, written: None, is_foreign: false });
        };
        let bytes = folder.load(segment)?;
        let frames = frames(&folder.files, segment, &bytes);
        let offset = frames.iter().map(|frame| frame.synced).max().unwrap_or(0);
        let end = Place { segment, offset }.max(marked.unwrap_or_default());
        let written = Place { segment, offset: frames.last().map_or(0, Frame::end) }.max(end);
        let is_foreign = frames.iter().any(|frame| folder.files.decrypt(frame).is_none());
        let first = segments.first().copied().unwrap_or(segment);
        folder.role = Role::Stopped(Some(Extent { first, end, is_damaged: false }));
        Ok(Self { folder, written: Some(written), is_foreign })
    }

    /// Whether synced bytes of the last segment are damaged or missing.
    fn is_damaged(&self) -> io::Result<bool> {
        let Some(written) = self.written.filter(|_| !self.is_foreign) else { return Ok(false) };
        self.folder.check(written.segment)?;
        Ok(!self.folder.damage().is_empty())
    }

    /// Returns the intact start of a segment, or a new header that follows from the segment before it.
    fn intact_start(&self, segment: u64, bytes: &[u8]) -> io::Result<(OpenSegment, Vec<u8>)> {
        let (files, name) = (&self.folder.files, FileName::Segment(segment));
        if let Some(open) = read_blocks(files, name, bytes)? {
            let start = bytes[..open.end()].to_vec();
            return Ok((open, start));
        }
        let previous = match self.folder.segments()?.into_iter().rfind(|previous| *previous < segment) {
            Some(previous) => read_blocks(files, FileName::Segment(previous), &self.folder.load(previous)?)?,
            None => None,
        };
        let (tree, progress) = previous.map_or((Tree::default(), Progress::default()), |it| (it.tree, it.progress));
        if tree.size() != segment {
            return Err(files.damaged(name, 0, "is lost, and cannot be computed from the segment before it"));
        }
        new_segment(files, tree, progress)
    }

    /// Rewrites the last segment with its intact blocks, and a gap in place of the first damage.
    fn continue_with_gap(&self, segment: u64, now: Millis) -> io::Result<()> {
        let (files, name, damaged) = (&self.folder.files, FileName::Segment(segment), self.folder.load(segment)?);
        let (open, mut bytes) = self.intact_start(segment, &damaged)?;
        let (start, index) = (if damaged.starts_with(&bytes) { bytes.len() } else { 0 }, open.tree.size());
        let mut gap = Vec::new();
        Block::finish(&mut gap, now, &open.progress.next_gap(index));
        bytes.extend(files.encode(name, bytes.len(), bytes.len(), Kind::Block, &gap)?);
        for frame in frames(files, segment, &damaged).iter().filter(|it| it.offset >= start && it.is(Kind::Block)) {
            let block = files.decode(frame, Kind::Block, |fields| Some(fields.0.to_vec()))?;
            bytes.extend(files.encode(name, bytes.len(), bytes.len(), Kind::Block, &block)?);
        }
        self.folder.set_aside(segment, &damaged, now)?;
        self.folder.replace(segment, &bytes)?;
        tracing::error!(
            log = self.folder.id.name(),
            what = self.folder.damage().concat(),
            index,
            "the audit log continues with a gap, because no other node had all its records; `bascule audit verify` \
             will report it"
        );
        write_marker(files, segment, bytes.len())
    }
}

impl StoppedLogs {
    /// Creates the folders if they are missing, and locks them.
    ///
    /// # Errors
    /// Fails if the folder is unusable or in use.
    pub fn lock(dir: &Path, node: NodeId, cipher: &AtRestCipher) -> io::Result<Self> {
        let lock = create_and_lock(dir)
            .map_err(|error| io::Error::new(error.kind(), format!("`{}`: {error}", dir.display())))?;
        Ok(Self { dir: dir.to_owned(), node, cipher: cipher.clone(), lock })
    }

    /// Lets the logs be opened, even if a thread still holds this.
    pub fn unlock(&self) {
        // Closing the file releases the lock at the latest.
        let _ = self.lock.unlock();
    }

    fn read(&self, log: Log) -> io::Result<StoppedLog> {
        StoppedLog::read(&self.dir, LogId { node: self.node, log }, &self.cipher)
    }

    /// Returns the worst state of any log.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn state(&self) -> io::Result<LogState> {
        let mut state = LogState::Whole;
        for log in Log::ALL {
            let log = self.read(log)?;
            if log.written.is_none() {
                return Ok(LogState::Missing);
            }
            if log.is_damaged()? {
                state = LogState::Damaged;
            }
        }
        Ok(state)
    }

    /// Repairs the last segment of a log from a copy, and fetches whatever the copy has after it. Changes nothing if
    /// the copy contradicts the log.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the source does not answer. The next call continues.
    pub fn complete(&self, log: Log, source: &Source, theirs: Extent, now: Millis) -> io::Result<()> {
        let log = self.read(log)?;
        let (folder, mut is_behind) = (&log.folder, log.written < Some(theirs.end));
        if log.is_foreign || !(is_behind || log.is_damaged()?) {
            return Ok(());
        }
        let mut next = Some(folder.segments()?.pop().unwrap_or(0).max(theirs.first));
        while let Some(segment) = next {
            let (ours, part) = (folder.load(segment)?, fetch(source, segment)?);
            if part.size.is_none() && !ours.is_empty() {
                break;
            }
            let Some(combined) = combine(&folder.files, segment, &ours, &part.bytes) else { break };
            if std::mem::take(&mut is_behind) {
                // Nothing here shows where the log ended. A marker past the copy's end makes the start record a gap.
                write_marker(&folder.files, theirs.end.segment, theirs.end.offset + 1)?;
                folder.files.folder.sync(FileName::Synced)?;
            }
            if combined != ours {
                folder.set_aside(segment, &ours, now)?;
                folder.replace(segment, &combined)?;
                tracing::warn!(
                    log = folder.id.name(),
                    segment,
                    "fetched a damaged or missing audit segment from another node"
                );
            }
            next = part.next.filter(|next| *next > segment);
        }
        Ok(())
    }

    pub(crate) fn continue_with_gaps(&self, now: Millis) -> io::Result<()> {
        for log in Log::ALL {
            let log = self.read(log)?;
            if let (Some(written), true) = (log.written, log.is_damaged()?) {
                log.continue_with_gap(written.segment, now)?;
            }
        }
        Ok(())
    }
}

/// What [`inspect`] has found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The number of segments that were read.
    pub segments: u64,
    /// Describes each damaged one, and each log that is missing.
    pub damage: Vec<String>,
    /// Whether all were read.
    pub is_complete: bool,
    /// The node's own logs whose last segment could be read.
    pub logs: Vec<OwnLog>,
}

/// How far one of a node's own logs reaches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnLog {
    /// Which one it is.
    pub log: Log,
    /// The number of records ever written.
    pub size: u64,
    /// The indexes before which records may have been lost.
    pub gaps: Vec<u64>,
}

/// Reads a node's logs and copies for as long as `may_continue`. Changes nothing, and works while the node runs.
/// Only a node that has not started yet may have no logs at all.
///
/// # Errors
/// Fails if a folder cannot be read.
pub fn inspect(
    dir: &Path,
    node: NodeId,
    has_started: bool,
    cipher: &AtRestCipher,
    may_continue: &dyn Fn() -> bool,
) -> io::Result<Inspection> {
    let mut found = Inspection { is_complete: true, ..Inspection::default() };
    let mut scrub = |folder: &LogFolder| {
        found.is_complete = found.is_complete
            && folder.scrub(&mut |_| {
                found.segments += 1;
                may_continue()
            })?;
        io::Result::Ok(())
    };
    let (mut damage, mut missing, mut logs) = (Vec::new(), Vec::new(), Vec::new());
    for log in Log::ALL {
        let (folder, last) = with_expiry(dir, LogId { node, log }, cipher)?;
        logs.extend(last.map(|last| OwnLog { log, size: last.tree.size(), gaps: last.progress.gaps() }));
        scrub(&folder)?;
        if folder.extent()?.is_none() {
            missing.push(format!("`{}` is missing or empty", dir.join(log.name()).display()));
        }
        if !folder.damage().is_empty() {
            // A running node may have deleted expired segments meanwhile.
            let first = with_expiry(dir, folder.id, cipher)?.0.extent()?.map_or(0, |extent| extent.first);
            folder.damage.lock().retain(|segment, _| *segment >= first);
        }
        damage.extend(folder.damage());
    }
    for (_, copy) in AuditFolder::of_copies(dir, cipher).logs()? {
        scrub(&copy)?;
        damage.extend(copy.damage());
    }
    if has_started || missing.len() < Log::ALL.len() {
        damage.extend(missing);
    }
    Ok(Inspection { damage, logs, ..found })
}

/// Returns a log whose extent starts where its last segment says, so that a lost oldest segment is noticed. Also
/// returns that last segment, if it can be read.
fn with_expiry(dir: &Path, id: LogId, cipher: &AtRestCipher) -> io::Result<(LogFolder, Option<OpenSegment>)> {
    let mut folder = StoppedLog::read(dir, id, cipher)?.folder;
    if let Some(extent) = folder.extent()?
        && let Ok(Some(open)) =
            read_blocks(&folder.files, FileName::Segment(extent.end.segment), &folder.load(extent.end.segment)?)
    {
        folder.role = Role::Stopped(Some(Extent { first: open.progress.first, ..extent }));
        return Ok((folder, Some(open)));
    }
    Ok((folder, None))
}
