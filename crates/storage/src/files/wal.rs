//! Scans the log database's write-ahead log to find how far it is readable without a gap.
//!
//! Each record has its first sequence number and a count, which reveals gaps even at record boundaries: a truncated
//! older file, a missing file, or a zeroed block. Each record also notes the last sequence number synced before it,
//! which distinguishes damage to synced data from a torn write.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::files::log_format::{NextRecord, RecordReader};
use crate::files::{FileOffset, failed};

/// RocksDB's tag for log data: bytes that are stored only in the write-ahead log and skipped on replay.
const NOTE: u8 = 3;

/// How far a write-ahead log can be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WalExtent {
    /// The end of the last record before any gap, or `None` if there are no files.
    pub end: Option<FileOffset>,
    /// The next sequence number, or `None` if there are no records.
    pub next: Option<u64>,
    /// The first sequence number.
    pub first: Option<u64>,
    /// The damage that follows `end`, if any.
    pub damage: Option<(FileOffset, &'static str)>,
    /// The highest synced sequence number noted in any record, including those after the damage.
    pub synced: u64,
}

/// Lists the write-ahead log files in `folder` that are still needed, oldest first.
///
/// # Errors
/// Fails on an I/O error.
pub fn files(folder: &Path, least: u64) -> Result<Vec<(u64, PathBuf)>, Error> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed(folder))? {
        let path = entry.map_err(failed(folder))?.path();
        let name = path.file_name().and_then(|name| name.to_str()).and_then(|name| name.strip_suffix(".log"));
        if let Some(number) = name.and_then(|name| name.parse::<u64>().ok()).filter(|number| *number >= least) {
            found.push((number, path));
        }
    }
    found.sort();
    Ok(found)
}

/// Reads the log files of `folder` whose number is `least` or more.
///
/// # Errors
/// Fails on an I/O error.
pub fn read(folder: &Path, least: u64) -> Result<WalExtent, Error> {
    let opened = files(folder, least)?.into_iter().map(|(_, path)| {
        let file = File::open(&path).map_err(failed(&path))?;
        Ok((path, file))
    });
    let opened: Vec<(PathBuf, File)> = opened.collect::<Result<_, Error>>()?;
    extent(opened).map_err(failed(folder))
}

/// Reads the files in order up to the first damage or gap, then collects the sync notes of later intact records.
///
/// # Errors
/// Fails on an I/O error.
pub fn extent<R: Read>(files: Vec<(PathBuf, R)>) -> io::Result<WalExtent> {
    let mut extent = WalExtent { end: None, next: None, first: None, damage: None, synced: 0 };
    for (path, file) in files {
        let mut frames = RecordReader::new(file);
        let begin = FileOffset { file: path, position: 0 };
        extent.end.get_or_insert_with(|| begin.clone());
        let mut is_damaged = false;
        loop {
            let (end, start) = match frames.record()? {
                NextRecord::Record { end, start } => (end, start),
                // Leave unknown record types to RocksDB.
                NextRecord::Unknown if extent.damage.is_none() => return Ok(extent),
                NextRecord::End | NextRecord::Unknown => break,
                NextRecord::Damaged(damage) => {
                    let location = FileOffset { position: damage.position, ..begin.clone() };
                    extent.damage.get_or_insert((location, damage.why));
                    is_damaged = true;
                    if frames.resume()? {
                        continue;
                    }
                    break;
                }
            };
            let Some(head) = BatchHeader::read(&start) else { return Ok(extent) };
            extent.synced = extent.synced.max(head.synced);
            let follows = extent.next.is_none_or(|next| next == head.first);
            if is_damaged || extent.damage.is_some() && !follows {
                continue;
            }
            if !follows {
                let location = extent.end.clone().unwrap_or_else(|| begin.clone());
                extent.damage = Some((location, "later records are missing"));
                continue;
            }
            // The sequence continues without a gap, so any earlier damage was an abandoned write and nothing is lost.
            extent.damage = None;
            extent.end = Some(FileOffset { position: end, ..begin.clone() });
            extent.first.get_or_insert(head.first);
            extent.next = Some(head.first + u64::from(head.count));
        }
    }
    Ok(extent)
}

/// The header of a write batch record.
struct BatchHeader {
    first: u64,
    count: u32,
    synced: u64,
}

impl BatchHeader {
    /// Parses the header, or returns `None` if the record is too short.
    fn read(start: &[u8]) -> Option<Self> {
        let (first, rest) = start.split_first_chunk::<8>()?;
        let (count, rest) = rest.split_first_chunk::<4>()?;
        // The first release (commit 0de5cab) writes no sync notes.
        let note = rest.strip_prefix(&[NOTE, 8]).and_then(|note| note.first_chunk::<8>());
        let synced = note.map_or(0, |note| u64::from_be_bytes(*note));
        Some(Self { first: u64::from_le_bytes(*first), count: u32::from_le_bytes(*count), synced })
    }
}

/// Encodes the note that starts each record and gives the last synced sequence number.
#[must_use]
pub const fn note(synced: u64) -> [u8; 8] {
    synced.to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::log_format::RecordWriter;

    /// Builds a file with one record per entry of `counts`, starting at sequence number `next`.
    fn file(next: &mut u64, counts: &[u32]) -> RecordWriter {
        let mut writer = RecordWriter::default();
        for count in counts {
            let body = vec![7; 100 * *count as usize];
            writer.append(&[&next.to_le_bytes()[..], &count.to_le_bytes(), &body].concat());
            *next += u64::from(*count);
        }
        writer
    }

    fn read(files: &[&[u8]]) -> WalExtent {
        let named = files.iter().enumerate().map(|(at, bytes)| (PathBuf::from(at.to_string()), *bytes));
        extent(named.collect()).unwrap()
    }

    fn place(file: &str, position: usize) -> FileOffset {
        FileOffset { file: file.into(), position: position as u64 }
    }

    #[test]
    fn gap_between_intact_files_is_detected() {
        let mut next = 5;
        let (first, second) = (file(&mut next, &[1, 3, 2]).bytes, file(&mut next, &[4, 1]).bytes);
        let whole = read(&[&first, &second]);
        assert_eq!((whole.first, whole.next, &whole.damage), (Some(5), Some(16), &None));
        assert_eq!(whole.end, Some(place("1", second.len())));
        // The older file lost its last record.
        let mut short = 5;
        let short = file(&mut short, &[1, 3]).bytes;
        let cut = read(&[&short, &second]);
        assert_eq!((cut.next, cut.end), (Some(9), Some(place("0", short.len()))));
        assert_eq!(cut.damage.unwrap().0, place("0", short.len()));
        // A file in the middle is missing.
        let third = file(&mut next, &[1]).bytes;
        let cut = read(&[&first, &third]);
        assert_eq!((cut.next, cut.damage.unwrap().0), (Some(11), place("0", first.len())));
    }

    #[test]
    fn records_after_damage_count_only_if_there_is_no_gap() {
        let mut next = 1;
        let (first, second) = (file(&mut next, &[1, 1, 1]).bytes, file(&mut next, &[1]).bytes);
        let third = first.len() / 3;
        let mut hurt = first.clone();
        hurt[third + 20] ^= 1;
        let cut = read(&[&hurt, &second]);
        assert_eq!((cut.next, cut.end), (Some(2), Some(place("0", third))));
        assert_eq!(cut.damage.unwrap().0, place("0", third));
        // A torn record is written again in full in the next file after a restart.
        let torn = [&first[..], &second[..10]].concat();
        let whole = read(&[&torn, &second]);
        assert_eq!((whole.next, whole.damage), (Some(5), None));
        let torn = read(&[&torn]);
        assert_eq!((torn.next, torn.damage.unwrap().0), (Some(4), place("0", first.len())));
        assert_eq!(read(&[]), WalExtent { end: None, next: None, first: None, damage: None, synced: 0 });
    }

    #[test]
    fn intact_records_after_damage_reveal_the_synced_position() {
        let mut writer = RecordWriter::default();
        let mut ends = vec![0];
        // Synced after every second record.
        for first in 1..=8_u64 {
            let synced = (first - 1) / 2 * 2;
            let record = [&first.to_le_bytes()[..], &1_u32.to_le_bytes(), &[NOTE, 8], &note(synced), &[7; 90]].concat();
            writer.append(&record);
            ends.push(writer.bytes.len());
        }
        for (hurt, was_synced) in [(0, true), (1, true), (4, true), (5, true), (6, false), (7, false)] {
            let mut bytes = writer.bytes.clone();
            bytes[ends[hurt] + 30] ^= 1;
            let found = read(&[&bytes]);
            let next = found.next.unwrap_or(1);
            assert_eq!((next, found.damage.unwrap().0), (hurt as u64 + 1, place("0", ends[hurt])));
            assert_eq!(found.synced >= next, was_synced, "record {hurt}");
        }
    }
}
