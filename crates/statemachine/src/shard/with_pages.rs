//! Scans a table together with the pages that hold some of its rows.

use bytes::Bytes;

use crate::key::{Key, Range};
use crate::ports::tables::Read;
use crate::shard::{Error, event_rows, messages, references};
use crate::table_ids::Table;

pub(super) type Scan = fn(&dyn Read, &Range, usize) -> Result<Vec<(Key, Bytes)>, Error>;

pub(super) fn in_rows(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
    Ok(read.scan(range, limit_rows)?)
}

/// Like [`Read::scan`], but `Events`, `Refs`, `Messages` and `Visible` also have a row for each record in their pages.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn scan(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
    let in_pages: Scan = match range.table {
        Table::Events => event_rows::scan_pages,
        Table::Refs => references::scan_pages,
        Table::Messages => messages::scan_pages,
        Table::Visible => messages::scan_index_pages,
        _ => return in_rows(read, range, limit_rows),
    };
    // The first scan bounds the second, which could otherwise step over many deleted keys for nothing. A reference
    // moves from its page to a row, so a target's oldest ones are in rows.
    let [first, second]: [Scan; 2] = if range.table == Table::Refs { [in_rows, in_pages] } else { [in_pages, in_rows] };
    let mut found = first(read, range, limit_rows)?;
    let last = found.last().filter(|_| found.len() == limit_rows);
    let end = last.and_then(|(key, _)| key.numbers().nth(range.prefix.len())?.checked_add(1));
    let more = second(read, &Range { to: end.or(range.to), ..range.clone() }, limit_rows)?;
    let is_mixed = !found.is_empty() && !more.is_empty();
    found.extend(more);
    if is_mixed {
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
        found.truncate(limit_rows);
    }
    Ok(found)
}
