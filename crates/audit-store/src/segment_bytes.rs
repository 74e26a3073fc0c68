//! Finds the intact frames in the bytes of a segment, and combines two damaged copies of it.

use bascule_storage::raftlog::segments::FileName;

use crate::fields::put_numbers;
use crate::frame::{Files, Frame, Kind};

/// The length of `bytes` without most of the zeros at their end.
pub(crate) fn used_bytes(bytes: &[u8]) -> usize {
    let zeros = [0; 512];
    let unused: usize = bytes.rchunks(zeros.len()).take_while(|chunk| zeros.starts_with(chunk)).map(<[u8]>::len).sum();
    bytes.len() - unused
}

/// Returns the frames whose checksums are right, also those after damage.
pub(crate) fn frames<'a>(files: &Files, segment: u64, bytes: &'a [u8]) -> Vec<Frame<'a>> {
    let (mut frames, mut offset, used) = (Vec::new(), 0, used_bytes(bytes));
    while offset < used {
        let frame = files.parse(FileName::Segment(segment), offset, &bytes[offset..]);
        offset = frame.as_ref().map_or(offset + 1, Frame::end);
        frames.extend(frame);
    }
    frames
}

/// Returns the frames that are also authentic.
pub(crate) fn intact_frames<'a>(files: &Files, segment: u64, bytes: &'a [u8]) -> Vec<Frame<'a>> {
    frames(files, segment, bytes).into_iter().filter(|frame| files.decrypt(frame).is_some()).collect()
}

/// Returns the offset of the first damage. A closed segment must end with its summary.
pub(crate) fn first_damage(files: &Files, segment: u64, bytes: &[u8], is_closed: bool) -> Option<usize> {
    let mut end = 0;
    for frame in intact_frames(files, segment, bytes) {
        if frame.offset != end {
            return Some(end);
        }
        end = frame.end();
        if frame.is(Kind::Summary) {
            return (bytes[end..] != (frame.offset as u64).to_le_bytes()).then_some(end);
        }
    }
    (is_closed || end != bytes.len()).then_some(end)
}

/// Returns `ours` with the intact frames of `theirs`, or `None` if the two have different frames in one place.
pub(crate) fn combine(files: &Files, segment: u64, ours: &[u8], theirs: &[u8]) -> Option<Vec<u8>> {
    let (kept, taken) = (intact_frames(files, segment, ours), intact_frames(files, segment, theirs));
    let mut combined = ours.to_vec();
    for frame in &taken {
        write_at(&mut combined, frame.offset, &theirs[frame.offset..frame.end()]);
    }
    if let Some(summary) = kept.iter().chain(&taken).find(|frame| frame.is(Kind::Summary)) {
        end_with_summary(&mut combined, summary.offset, summary.end());
    }
    let is_kept = |frame: &Frame<'_>| combined.get(frame.offset..frame.end()) == Some(&ours[frame.offset..frame.end()]);
    kept.iter().all(is_kept).then_some(combined)
}

/// Overwrites or extends `bytes`. Anything between their end and `offset` becomes zero.
pub(crate) fn write_at(bytes: &mut Vec<u8>, offset: usize, frame: &[u8]) {
    let end = offset + frame.len();
    bytes.resize(bytes.len().max(end), 0);
    bytes[offset..end].copy_from_slice(frame);
}

/// Makes the offset of the summary the last field of a closed segment.
pub(crate) fn end_with_summary(bytes: &mut Vec<u8>, offset: usize, end: usize) {
    bytes.truncate(end);
    put_numbers(bytes, [offset as u64]);
}
