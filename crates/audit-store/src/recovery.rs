//! Reads a log at startup, and tells a torn write from damage.
//!
//! An unreadable end is a torn write unless the file `synced` or a later frame shows that it had been synced.
//!
//! The file `synced` can be outdated after a power failure. So damage to the very last write can pass as a torn write.

use std::io;

use bascule_storage::raftlog::segments::FileName;

use crate::block::{Block, decode_header};
use crate::fields::put_numbers;
use crate::frame::{Files, Kind, is_damage};
use crate::index::Summary;
use crate::segment::OpenSegment;
use crate::segment_bytes::used_bytes;

/// Returns the closed segments and the open one, all synced, or `None` for a new log.
pub(crate) fn recover(files: &Files) -> io::Result<Option<(Vec<Summary>, OpenSegment)>> {
    let mut segments = files.segments()?;
    let marker = read_marker(files)?;
    if let Some((segment, _)) = marker.filter(|(segment, _)| Some(segment) > segments.last()) {
        return Err(files.missing(FileName::Segment(segment)));
    }
    while let Some(last) = segments.pop() {
        let synced = marker.filter(|(segment, _)| *segment == last).map_or(0, |(_, offset)| offset);
        let name = FileName::Segment(last);
        if let Some(open) = replay(files, name, synced)? {
            files.folder.sync_names()?;
            return Ok(Some((summaries(files, &segments, open.progress.first, last)?, open)));
        }
        // The segment's creation was interrupted. The one before it must then still exist.
        let previous = segments.last().map(|first| read_summary(files, *first)).transpose()?;
        if previous.map_or(0, |summary| summary.bounds.end) != last {
            return Err(files.damaged(name, 0, "fails its checksum"));
        }
        files.folder.remove(name)?;
        files.folder.sync_names()?;
    }
    Ok(None)
}

/// Notes that the segment is synced up to its end. The marker is not synced each time, so it can be old or torn after a
/// power failure.
pub(crate) fn write_marker(files: &Files, segment: u64, end: usize) -> io::Result<()> {
    let mut content = Vec::new();
    put_numbers(&mut content, [segment, end as u64]);
    let frame = files.encode(FileName::Synced, 0, 0, Kind::Marker, &content)?;
    files.folder.write(FileName::Synced, 0, &frame).or_else(|_| {
        files.folder.create(FileName::Synced)?;
        files.folder.write(FileName::Synced, 0, &frame)
    })
}

pub(crate) fn read_marker(files: &Files) -> io::Result<Option<(u64, usize)>> {
    match files.load(FileName::Synced, 0, Kind::Marker, |mut fields| Some((fields.number()?, fields.size()?))) {
        Err(error) if is_damage(&error) => Ok(None),
        marker => marker.map(Some),
    }
}

/// Reads the last segment and erases a torn end. Returns `None` if even its header is torn.
fn replay(files: &Files, name: FileName, synced: usize) -> io::Result<Option<OpenSegment>> {
    let mut bytes = files.read(name, 0..files.folder.size(name)?)?;
    let open = read_blocks(files, name, &bytes)?;
    let end = open.as_ref().map_or(0, OpenSegment::end);
    let used = end + used_bytes(&bytes[end..]);
    let mut later_frames = (end..used).filter_map(|offset| files.parse(name, offset, &bytes[offset..]));
    if synced > end || later_frames.any(|frame| frame.synced > end) {
        return Err(files.damaged(name, end, "was synced, but is now missing or fails its checksum"));
    }
    if open.is_some() && synced < used {
        // Intact blocks after a torn one must never become readable. Those before it are written again, because after
        // a failed sync the kernel can show data that it will never write.
        bytes[end..used].fill(0);
        files.folder.write(name, synced, &bytes[synced..used])?;
    }
    files.folder.sync(name)?;
    Ok(open)
}

/// Reads a segment up to its first frame that is not an intact block. Returns `None` if it has no intact header.
pub(crate) fn read_blocks(files: &Files, name: FileName, bytes: &[u8]) -> io::Result<Option<OpenSegment>> {
    let Some(header) = files.parse(name, 0, bytes) else { return Ok(None) };
    let (tree, progress) = files.decode(&header, Kind::Header, decode_header)?;
    let mut open = OpenSegment::new(tree, progress, header.end());
    // A segment without a successor is opened again, so its index and summary are dropped.
    while let Some(frame) = files.parse(name, open.end(), &bytes[open.end()..])
        && !frame.is(Kind::Index)
        && !frame.is(Kind::Summary)
    {
        files.decode(&frame, Kind::Block, |fields| {
            let block = Block::decode(fields)?;
            block.entries.iter().for_each(|entry| open.add(entry, block.written));
            open.end_block(frame.end(), block.progress);
            Some(())
        })?;
    }
    Ok(Some(open))
}

/// Describes the records from `first` to `end` without a gap. Damage here does not prevent appending.
pub(crate) fn summaries(files: &Files, segments: &[u64], first: u64, end: u64) -> io::Result<Vec<Summary>> {
    let (mut summaries, mut next) = (Vec::new(), first);
    while next < end {
        let summary = match read_summary(files, next) {
            Err(error) if is_damage(&error) => {
                let later = segments.iter().copied().find(|segment| *segment > next).unwrap_or(end);
                tracing::error!(%error, from = next, to = later - 1, "audit records are unreadable until they are fetched from another node");
                Summary::unreadable(next, later, files.folder.size(FileName::Segment(next)).unwrap_or(0) as u64)
            }
            summary => summary?,
        };
        next = summary.bounds.end;
        summaries.push(summary);
    }
    Ok(summaries)
}

/// Reads a closed segment's summary, whose offset is the last field of the file.
pub(crate) fn read_summary(files: &Files, first: u64) -> io::Result<Summary> {
    let name = FileName::Segment(first);
    let size = match files.folder.size(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(files.missing(name)),
        size => size?,
    };
    files.load(name, files.number_before(name, size)?, Kind::Summary, |fields| {
        Summary::decode(fields, size as u64).filter(|summary| summary.bounds.end > first)
    })
}
