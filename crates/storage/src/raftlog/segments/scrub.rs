//! Verifies the file of one segment of an open log.

use std::io::{self, ErrorKind};

use crate::raftlog::segments::codec::{Position, SegmentRecord};
use crate::raftlog::segments::folder::{FileName, Folder};
use crate::scrub::is_unreadable;

/// Returns the offset and kind of the first damage before `end`.
///
/// # Errors
/// Fails if the file is missing, or cannot be read for a reason other than damage.
pub fn find_damage(folder: &dyn Folder, end: Position) -> io::Result<Option<(usize, &'static str)>> {
    let name = FileName::Segment(end.segment);
    // The size is asked by name, so that it shows a deleted file that is still open.
    let file = match folder.read(name, 0, folder.size(name)?.min(end.offset)) {
        Ok(file) => file,
        Err(error) if is_damage(&error) => return Ok(Some((0, "the file cannot be read"))),
        Err(error) => return Err(error),
    };
    let mut at = Position::start_of(end.segment);
    while at < end {
        match SegmentRecord::read(&file, at) {
            Ok(record) => at = at.plus(record.size()),
            Err(why) => return Ok(Some((at.offset, why))),
        }
    }
    Ok(None)
}

/// Whether a failed read of an existing file means that the bytes are gone.
pub fn is_damage(error: &io::Error) -> bool {
    error.kind() == ErrorKind::UnexpectedEof || is_unreadable(&error.to_string())
}
