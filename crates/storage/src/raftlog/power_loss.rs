//! Simulates a power failure on a write-ahead log: writes files in RocksDB's format, randomly damages the unsynced
//! part, and reads them back as recovery does.

use std::path::PathBuf;

use crate::files::log_format::RecordWriter;
use crate::files::wal;

const PAGE_BYTES: u64 = 4_096;
/// The average number of records per simulated file.
const RECORDS_PER_FILE: u64 = 24;

/// What a power cut does to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PowerLossEffect {
    /// All writes happened to reach the disk.
    Nothing,
    /// The file is truncated, within a record or at a boundary.
    Short,
    /// Some pages did not reach the disk and read as zeros, although later pages did.
    ZeroedPages,
    /// A record is a mix of new data and garbage.
    Torn,
}

const EFFECTS: [PowerLossEffect; 4] =
    [PowerLossEffect::Nothing, PowerLossEffect::Short, PowerLossEffect::ZeroedPages, PowerLossEffect::Torn];

/// Returns how many unsynced writes of the given lengths survive. `below(n)` returns a random number less than `n`, and
/// `harmed` receives the damage done to each file.
///
/// # Errors
/// Never fails in practice, because the files are in memory.
pub fn survivors(
    lengths: &[usize],
    below: &mut dyn FnMut(u64) -> u64,
    harmed: &mut dyn FnMut(PowerLossEffect),
) -> std::io::Result<usize> {
    // Synced data shares its last page with the unsynced data.
    let mut first = RecordWriter::default();
    first.append(&record(0, usize::try_from(below(PAGE_BYTES)).unwrap_or_default()));
    let mut files = vec![(first.bytes.len(), first)];
    for (number, length) in (1..).zip(lengths) {
        if below(RECORDS_PER_FILE) == 0 {
            files.push((0, RecordWriter::default()));
        }
        if let Some((_, file)) = files.last_mut() {
            file.append(&record(number, *length));
        }
    }
    let mut left = Vec::new();
    for (name, (synced, file)) in files.iter_mut().enumerate() {
        let harm = EFFECTS[usize::try_from(below(EFFECTS.len() as u64)).unwrap_or_default()];
        if file.bytes.len() > *synced {
            damage(&mut file.bytes, *synced, harm, below);
            harmed(harm);
        }
        left.push((PathBuf::from(name.to_string()), &file.bytes[..]));
    }
    let read = wal::extent(left)?;
    Ok(read.next.map_or(0, |next| usize::try_from(next - 1).unwrap_or_default()))
}

fn record(number: u64, length: usize) -> Vec<u8> {
    [&number.to_le_bytes()[..], &1_u32.to_le_bytes(), &vec![0x77; length]].concat()
}

fn damage(bytes: &mut Vec<u8>, synced: usize, harm: PowerLossEffect, below: &mut dyn FnMut(u64) -> u64) {
    let mut at = || synced + usize::try_from(below((bytes.len() - synced) as u64)).unwrap_or_default();
    match harm {
        PowerLossEffect::Nothing => {}
        PowerLossEffect::Short => {
            let end = at();
            bytes.truncate(end);
        }
        PowerLossEffect::Torn => {
            let (from, to) = (at(), at());
            bytes[from.min(to)..=from.max(to)].iter_mut().for_each(|byte| *byte = byte.wrapping_mul(31) ^ 0x5a);
        }
        PowerLossEffect::ZeroedPages => {
            let page = usize::try_from(PAGE_BYTES).unwrap_or(usize::MAX);
            // Zero at least one page.
            let sure = at() / page;
            for number in synced / page..=(bytes.len() - 1) / page {
                if number == sure || below(3) == 0 {
                    let end = ((number + 1) * page).min(bytes.len());
                    bytes[(number * page).max(synced)..end].fill(0);
                }
            }
        }
    }
}
