//! Reads the segments in order, up to the first damage that may have hit needed data, and finds out what follows it.

use std::io;

use crate::error::Error;
use crate::files::FileOffset;
use crate::limits::{SEGMENT_BYTES, SEGMENT_RECORD_BYTES};
use crate::raftlog::segments::codec::{HEADER_BYTES, Position, SegmentRecord};
use crate::raftlog::segments::contents::Contents;
use crate::raftlog::segments::folder::{FileName, Folder};

/// Where the readable part of a log ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// The position after the last record.
    pub place: FileOffset,
    /// The damage at that position, or `None` if the log ends cleanly.
    pub damage: Option<&'static str>,
    /// Whether later data proves that the damaged part had been synced.
    pub was_synced: bool,
}

/// The result of reading a log.
pub struct Replayed {
    /// The contents up to the end.
    pub contents: Contents,
    /// The position up to which the records are known to be on disk.
    pub synced: Position,
    /// The end.
    pub end: LogEnd,
}

/// Converts an I/O error that prevents a start.
pub fn open_failed(error: io::Error) -> Error {
    Error::Open { what: "log database", why: error.to_string() }
}

fn place(folder: &dyn Folder, at: Position) -> FileOffset {
    FileOffset { file: folder.path(FileName::Segment(at.segment)), position: at.offset as u64 }
}

/// Reads the log in `folder` without changing it. Fails if the readable part is not a state that the log once had.
pub fn replay(folder: &dyn Folder) -> Result<Replayed, Error> {
    let names = folder.list().map_err(open_failed)?;
    let number = |name: &FileName| if let FileName::Segment(number) = name { Some(*number) } else { None };
    let segments: Vec<u64> = names.iter().filter_map(number).collect();
    let start = segments.first().map_or(Position::FIRST, |first| Position::start_of(*first));
    let mut log = Replayed::read(folder, &segments, start, start)?;
    if log.end.was_synced {
        // INVARIANT ST-8: damage is skipped only up to a checkpoint that confirms the result.
        let all = Replayed::read(folder, &segments, start, Position::start_of(u64::MAX));
        if let Some(confirmed) = all.ok().and_then(|all| all.contents.confirmed).filter(|at| *at > log.contents.end) {
            let (file, position) = (log.end.place.file.display(), log.end.place.position);
            tracing::warn!(%file, position, "ignoring damage in log data that is no longer needed");
            log = Replayed::read(folder, &segments, start, confirmed)?;
        }
    }
    // Either an old segment was lost, or the records that took over its contents were.
    if log.contents.first_needed < start.segment {
        let missing = folder.path(FileName::Segment(start.segment - 1));
        return Err(log.end.place.damaged(format!(
            "{}, and the records before that position need `{}`, which is missing",
            log.end.damage.unwrap_or("the log ends"),
            missing.display()
        )));
    }
    Ok(log)
}

impl Replayed {
    /// Reads up to the first damage that is not before `skip_before`.
    fn read(folder: &dyn Folder, segments: &[u64], start: Position, skip_before: Position) -> Result<Self, Error> {
        let end = LogEnd { place: place(folder, start), damage: None, was_synced: false };
        let mut log = Self { contents: Contents::starting_at(start), synced: start, end };
        for &segment in segments {
            if log.contents.end != Position::start_of(segment) {
                // INVARIANT ST-3: this segment exists, so all earlier ones were complete and synced.
                let exists = segments.contains(&log.contents.end.segment);
                log.end.damage.get_or_insert(if exists { "later records are missing" } else { "the file is missing" });
                log.end.was_synced = true;
                break;
            }
            log.read_segment(folder, segment, skip_before)?;
        }
        log.end.place = place(folder, log.contents.end);
        Ok(log)
    }

    fn read_segment(&mut self, folder: &dyn Folder, segment: u64, skip_before: Position) -> Result<(), Error> {
        let name = FileName::Segment(segment);
        let size = folder.size(name).map_err(open_failed)?.min(SEGMENT_BYTES + SEGMENT_RECORD_BYTES);
        let file = folder.read(name, 0, size).map_err(open_failed)?;
        self.synced = Position::start_of(segment);
        while self.contents.end.segment == segment {
            let at = self.contents.end;
            let record = match SegmentRecord::read(&file, at) {
                Ok(record) => record,
                Err(_) if at < skip_before => {
                    self.contents.skip_damage(SegmentRecord::find_after(&file, at).next().map(|next| next.offset));
                    continue;
                }
                Err(why) => {
                    let synced = SegmentRecord::find_after(&file, at).map(|later| later.synced).max();
                    // Every write ends with zeros in place of the next header.
                    let is_blank = file[at.offset..].iter().take(HEADER_BYTES).all(|byte| *byte == 0);
                    self.end.damage = (!is_blank || synced.is_some()).then_some(why);
                    self.end.was_synced = synced > Some(at.offset);
                    break;
                }
            };
            if self.contents.checksum.is_some_and(|checksum| checksum != record.previous) {
                return Err(place(folder, at).damaged("this record and the one before it belong to different logs"));
            }
            let Some(operations) = record.operations() else {
                let why = format!("the record at byte {} has an unknown operation", at.offset);
                return Err(Error::NewerFormat { file: folder.path(name), why });
            };
            self.synced.offset = record.synced.min(at.offset);
            self.contents.apply(&operations, record.checksum);
        }
        Ok(())
    }
}
