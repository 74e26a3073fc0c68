//! Permanently marks a queue or bus as deleted, and removes its rows in bounded steps.

use crate::codec::shard::{Tombstone, TombstoneRow};
use crate::key::Range;
use crate::limits::{SCAN_CHUNK_ROWS, TOMBSTONE_LIMIT_ROWS};
use crate::register::Table;
use crate::shard::ledger::Ledger;
use crate::shard::reply::Reply;
use crate::shard::{Error, rows};

/// Writes the tombstone first, so that nothing new is stored under the uid (SH-5), then deletes existing rows.
pub(super) fn bury(ledger: &mut Ledger<'_, '_>, tombstone: Tombstone) -> Result<Reply, Error> {
    if !ledger.is_buried(tombstone.uid)? {
        let row = TombstoneRow { since_ms: ledger.meta.time_ms };
        ledger.put(rows::tombstone(tombstone.uid), &row);
        ledger.bury(tombstone.uid);
    }
    let mut left = TOMBSTONE_LIMIT_ROWS;
    // The uid can be a queue's or a bus's, so try both tables.
    messages(ledger, tombstone.uid, &mut left)?;
    dead_letters(ledger, tombstone.uid, &mut left)?;
    let mut more = false;
    for table in [Table::Visible, Table::DeadLetters] {
        more |= !ledger.scan(&Range::all(table, [tombstone.uid]), 1)?.is_empty();
    }
    let rows = u32::try_from(TOMBSTONE_LIMIT_ROWS - left).unwrap_or(u32::MAX);
    Ok(Reply::Buried { rows, more })
}

/// Deletes messages by scanning `Visible`, whose rows are small and list every message (SH-4).
fn messages(ledger: &mut Ledger<'_, '_>, queue: u64, left: &mut usize) -> Result<(), Error> {
    for (key, _) in ledger.scan(&Range::all(Table::Visible, [queue]), *left / 2)? {
        ledger.delete(rows::message(queue, rows::number(&key, 2)?, rows::number(&key, 3)?));
        ledger.delete(key);
        *left -= 2;
    }
    Ok(())
}

fn dead_letters(ledger: &mut Ledger<'_, '_>, bus: u64, left: &mut usize) -> Result<(), Error> {
    let mut from = 0;
    while *left > 0 {
        let chunk = Range { from: Some(from), ..Range::all(Table::DeadLetters, [bus]) };
        let letters = ledger.scan(&chunk, SCAN_CHUNK_ROWS.min(*left))?;
        if letters.is_empty() {
            break;
        }
        for (key, _) in letters {
            // One event's dead letters can span two chunks, so start the next chunk at the same sequence number.
            from = rows::number(&key, 1)?;
            ledger.delete(key);
            // INVARIANT SH-6: the bus's count row matches the number of its dead letters.
            let held = &mut ledger.count(bus)?.held;
            *held = held.checked_sub(1).ok_or(Error::Torn { table: Table::Counts, invariant: "SH-6" })?;
            *left -= 1;
        }
    }
    Ok(())
}
