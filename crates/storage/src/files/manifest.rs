//! Reads a RocksDB manifest to check its integrity and find which log files are still needed.
//!
//! RocksDB syncs each manifest record, or the records of one flush, before writing the next. Damage in the last one
//! may therefore be just a torn write. Any earlier damage affects synced data and cannot be repaired.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::files::log_format::{NextRecord, RecordDamage, RecordReader};
use crate::files::{FileOffset, failed};

const CURRENT: &str = "CURRENT";
/// Maximum size of the `CURRENT` file, which contains `MANIFEST-`, a number and a newline.
const CURRENT_LIMIT_BYTES: u64 = 64;

const COMPARATOR: u64 = 1;
const LOG_NUMBER: u64 = 2;
const NEXT_FILE_NUMBER: u64 = 3;
const LAST_SEQUENCE: u64 = 4;
const PREVIOUS_LOG_NUMBER: u64 = 9;
const LEAST_LOG_NUMBER: u64 = 10;
const GREATEST_COLUMN_FAMILY: u64 = 203;
const DATABASE_ID: u64 = (1 << 13) + 1;
/// The encoded tag of the last field in each record of an atomic group, which counts the records that follow.
const IN_ATOMIC_GROUP: [u8; 2] = [0xac, 0x02];

/// The values read from a manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RocksManifest {
    /// The manifest's path.
    pub path: PathBuf,
    /// Log files with a lower number are not needed any more.
    pub log_number: u64,
    /// The last sequence number stored in an SST file.
    pub last_sequence: u64,
    /// The damage in the last record or atomic group, if any.
    pub damage: Option<RecordDamage>,
}

/// Reads the manifest of the database in `folder`; `None` if there is no database yet.
///
/// # Errors
/// Fails with [`Error::Damaged`] if synced data is corrupt, or with [`Error::Open`].
pub fn read(folder: &Path) -> Result<Option<RocksManifest>, Error> {
    let current = folder.join(CURRENT);
    let name = match fs::metadata(&current) {
        Ok(facts) if facts.len() > CURRENT_LIMIT_BYTES => Vec::new(),
        Ok(_) => fs::read(&current).map_err(failed(&current))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(&current)(error)),
    };
    let name = str::from_utf8(&name).ok().and_then(|name| name.strip_suffix('\n'));
    let Some(name) = name.filter(|name| name.starts_with("MANIFEST-") && !name.contains('/')) else {
        return Err(FileOffset { file: current, position: 0 }.damaged("it does not contain a manifest name"));
    };
    let path = folder.join(name);
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(FileOffset { file: path, position: 0 }.damaged("the file is missing"));
        }
        Err(error) => return Err(failed(&path)(error)),
    };
    let mut manifest = RocksManifest { path, ..RocksManifest::default() };
    let mut frames = RecordReader::new(file);
    let mut records = 0;
    loop {
        match frames.record().map_err(failed(&manifest.path))? {
            NextRecord::Record { start, .. } => {
                apply_record(&mut manifest, &start);
                records += 1;
            }
            NextRecord::End if records > 0 => return Ok(Some(manifest)),
            NextRecord::End => return Err(FileOffset { file: manifest.path, position: 0 }.damaged("the file is empty")),
            // Leave unknown record types to RocksDB.
            NextRecord::Unknown => return Ok(Some(manifest)),
            NextRecord::Damaged(damage) => {
                if records == 0 || !is_last_write(&mut frames).map_err(failed(&manifest.path))? {
                    return Err(FileOffset { file: manifest.path, position: damage.position }.damaged(damage.why));
                }
                manifest.damage = Some(damage);
                return Ok(Some(manifest));
            }
        }
    }
}

/// Returns whether the intact records after a damaged one, if any, were all synced together with it.
fn is_last_write(frames: &mut RecordReader<File>) -> io::Result<bool> {
    let mut remaining = u64::MAX;
    while frames.resume()? {
        loop {
            match frames.record()? {
                NextRecord::Record { start, .. } => match remaining_in_group(&start) {
                    Some(fewer) if fewer < remaining => remaining = fewer,
                    _ => return Ok(false),
                },
                NextRecord::End => return Ok(true),
                NextRecord::Damaged(_) if remaining > 0 => break,
                NextRecord::Damaged(_) | NextRecord::Unknown => return Ok(false),
            }
        }
    }
    Ok(true)
}

/// Returns whether `record` is the one that ends a flush, which holds only counters. After the flush of a single column
/// family, RocksDB does not mark it as part of a group.
fn ends_flush(record: &[u8]) -> bool {
    let fields = [PREVIOUS_LOG_NUMBER, NEXT_FILE_NUMBER, LEAST_LOG_NUMBER, LAST_SEQUENCE];
    let rest = fields.iter().try_fold(record, |rest, field| {
        let (_, value) = varint(rest).filter(|(tag, _)| tag == field)?;
        Some(varint(value)?.1)
    });
    rest.is_some_and(<[u8]>::is_empty)
}

fn remaining_in_group(record: &[u8]) -> Option<u64> {
    if ends_flush(record) {
        return Some(0);
    }
    let tag = record.windows(IN_ATOMIC_GROUP.len()).rposition(|bytes| bytes == IN_ATOMIC_GROUP)?;
    let (remaining, rest) = varint(&record[tag + IN_ATOMIC_GROUP.len()..])?;
    rest.is_empty().then_some(remaining)
}

/// Extracts the log and sequence numbers from a record. They precede all fields that this parser cannot skip.
fn apply_record(manifest: &mut RocksManifest, mut record: &[u8]) {
    while let Some((tag, rest)) = varint(record) {
        let value = match tag {
            COMPARATOR | DATABASE_ID => {
                let Some((length, rest)) = varint(rest) else { return };
                record = usize::try_from(length).ok().and_then(|length| rest.get(length..)).unwrap_or_default();
                continue;
            }
            LOG_NUMBER
            | NEXT_FILE_NUMBER
            | LAST_SEQUENCE
            | PREVIOUS_LOG_NUMBER
            | LEAST_LOG_NUMBER
            | GREATEST_COLUMN_FAMILY => varint(rest),
            _ => return,
        };
        let Some((value, rest)) = value else { return };
        match tag {
            LOG_NUMBER | LEAST_LOG_NUMBER => manifest.log_number = manifest.log_number.max(value),
            LAST_SEQUENCE => manifest.last_sequence = manifest.last_sequence.max(value),
            _ => {}
        }
        record = rest;
    }
}

/// Decodes a little-endian base-128 varint.
fn varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let length = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)? + 1;
    let value = bytes[..length].iter().rev().fold(0_u64, |value, byte| value << 7 | u64::from(byte & 0x7f));
    Some((value, &bytes[length..]))
}
