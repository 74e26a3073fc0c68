//! Reads the rows of many events. Those that lie close together, as in a backlog, are read by one scan.

use crate::codec;
use crate::codec::shard::EventRow;
use crate::key::Range;
use crate::limits::SCAN_CHUNK_ROWS;
use crate::ports::tables::Read;
use crate::shard::{Error, event_rows, rows, with_pages};
use crate::table_ids::Table;

/// Sequence numbers are scanned together up to this distance. Stepping over one row costs less than a search.
const STEP_LIMIT_SEQUENCES: u64 = 2;

/// Splits rising sequence numbers into runs that each span at most `limit_rows` numbers, which is at most
/// [`SCAN_CHUNK_ROWS`].
pub(super) fn runs(sequences: &[u64], limit_rows: usize) -> impl Iterator<Item = &[u64]> {
    let block = move |sequence: u64| sequence / limit_rows as u64;
    sequences.chunk_by(move |one, next| next.abs_diff(*one) <= STEP_LIMIT_SEQUENCES && block(*one) == block(*next))
}

/// Returns the part of `range` from the first to the last number of a run.
pub(super) fn span(run: &[u64], range: Range) -> Range {
    Range { from: run.first().copied(), to: run.last().map(|last| last.saturating_add(1)), ..range }
}

/// Returns the events of a run that are stored, in order.
pub(super) fn read(read: &dyn Read, run: &[u64]) -> Result<Vec<(u64, EventRow)>, Error> {
    if let [only] = *run {
        return Ok(Vec::from_iter(event_rows::read(read, only)?.map(|row| (only, row))));
    }
    let mut events = Vec::with_capacity(run.len());
    for (key, bytes) in with_pages::scan(read, &span(run, Range::all(Table::Events, [])), SCAN_CHUNK_ROWS)? {
        let sequence = rows::number(&key, 0)?;
        if run.binary_search(&sequence).is_ok() {
            events.push((sequence, codec::decode(&bytes)?));
        }
    }
    Ok(events)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overlay::InMemory;
    use crate::ports::tables::Batch;

    #[test]
    fn exactly_the_wanted_events_are_read_however_far_apart_they_are() {
        let stored = |sequence: &u64| !sequence.is_multiple_of(7);
        let row = |sequence| EventRow { accepted_ms: sequence, ..EventRow::default() };
        let mut rows = InMemory::default();
        let changes = (1..500).filter(stored).map(|it| (rows::event(it), Some(codec::encode(&row(it)))));
        rows.write(Batch { changes: changes.collect() });
        for (step, expected_runs) in [(1, 5), (2, 5), (3, 100)] {
            let wanted: Vec<u64> = (1..=300).step_by(step).collect();
            let found: Vec<_> = runs(&wanted, SCAN_CHUNK_ROWS).flat_map(|run| read(&rows, run).unwrap()).collect();
            let expected: Vec<_> = wanted.iter().copied().filter(stored).map(|it| (it, row(it))).collect();
            assert_eq!((found, runs(&wanted, SCAN_CHUNK_ROWS).count()), (expected, expected_runs), "every {step}");
        }
    }
}
