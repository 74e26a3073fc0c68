//! Rebuilds a group of which a backup has lost some rows, whichever they were.
//!
//! Only the rows with a payload are trusted. Every index, count and chain is made anew from them, by the code that
//! stores new ones. What is forgotten can cause a duplicate, but no loss: a pending event goes to all its targets again,
//! and tokens no longer recognize a repeat.

use std::collections::BTreeMap;

use bytes::Bytes;

use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};

use crate::codec;
use crate::codec::shard::{
    ArchiveEventRow, ArchiveMinuteRow, ArchiveTotalsRow, DeadLetterRow, EventRow, MessageRow, MetaRow,
};
use crate::key::{Key, Range};
use crate::limits::SCAN_CHUNK_ROWS;
use crate::overlay::Overlay;
use crate::ports::tables::{AppliedState, Read, Tables};
use crate::shard::apply_context::{ShardApplyContext, stamp};
use crate::shard::with_pages::{Scan, in_rows};
use crate::shard::{Error, archive_read, bodies, event_rows, fifo, messages, ordered, read, rows, with_pages};
use crate::table_ids::Table;

type Rows = Vec<(Key, Bytes)>;

/// The tables whose rows are right without any other.
const KEPT: [Table; 7] = [
    Table::Meta,
    Table::Tombstones,
    Table::ArchiveEvents,
    Table::ArchiveMinutes,
    Table::Replays,
    Table::LeavingSlots,
    Table::PinnedKeys,
];

/// Makes the group's rows consistent. Its time becomes at least `now`. Returns how many messages, dead letters and
/// pending events were dropped because their payload was in a lost row.
///
/// # Errors
/// Fails if a row cannot be read or written.
pub fn rebuild(tables: &dyn Tables, group: GroupId, applied: &AppliedState, now: Millis) -> Result<u64, Error> {
    let old = tables.view(group)?;
    let mut it = Rebuild { tables, group, applied, old: &*old, now, last_sequence: 0, dropped: 0 };
    it.clear()?;
    it.archives()?;
    it.messages()?;
    it.dead_letters()?;
    it.events()?;
    Ok(it.dropped)
}

struct Rebuild<'a> {
    tables: &'a dyn Tables,
    group: GroupId,
    applied: &'a AppliedState,
    /// The rows before any change.
    old: &'a dyn Read,
    now: Millis,
    /// The highest sequence number seen, in case the row with the next one is lost.
    last_sequence: u64,
    dropped: u64,
}

impl Rebuild<'_> {
    /// Changes the new rows, as one entry would.
    fn change(
        &mut self,
        work: impl FnOnce(&mut Self, &mut ShardApplyContext<'_, '_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let tables = self.tables;
        let current = tables.view(self.group)?;
        let mut overlay = Overlay::over(&*current);
        let mut ctx = ShardApplyContext::open(&mut overlay, self.now.0, false)?;
        work(self, &mut ctx)?;
        ctx.close()?;
        let batch = overlay.into_batch();
        drop(current);
        Ok(tables.commit(self.group, batch, self.applied.clone())?)
    }

    /// Calls `work` for each old row of the table, in order.
    fn each(
        &mut self,
        table: Table,
        mut work: impl FnMut(&mut Self, &mut ShardApplyContext<'_, '_>, Key, &Bytes) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let old = self.old;
        walk(old, Range::all(table, []), with_pages::scan, &mut |found| {
            self.change(|it, ctx| found.into_iter().try_for_each(|(key, row)| work(it, ctx, key, &row)))
        })
    }

    fn clear(&mut self) -> Result<(), Error> {
        let MetaRow { next_sequence, time_ms, run_floor, .. } = read::meta(self.old)?;
        let leaving_slots = self.old.scan(&Range::all(Table::LeavingSlots, []), usize::MAX)?.len() as u32;
        self.change(|_, ctx| {
            ctx.meta = MetaRow { next_sequence, time_ms, run_floor, leaving_slots, ..MetaRow::default() };
            Ok(())
        })?;
        for table in Table::ALL.into_iter().filter(|table| *table >= Table::Events && !KEPT.contains(table)) {
            let old = self.old;
            walk(old, Range::all(table, []), in_rows, &mut |found| {
                self.change(|_, ctx| {
                    found.into_iter().for_each(|(key, _)| ctx.delete(key));
                    Ok(())
                })
            })?;
        }
        Ok(())
    }

    /// A summary that is left stays, so that the lost events show as gaps.
    fn archives(&mut self) -> Result<(), Error> {
        self.each(Table::ArchiveEvents, |it, ctx, key, row| {
            let (archive, minute, index) = (rows::number(&key, 0)?, rows::number(&key, 1)?, rows::number(&key, 2)?);
            let (row, summary_key) = (codec::decode::<ArchiveEventRow>(row)?, rows::archive_minute(archive, minute));
            it.last_sequence = it.last_sequence.max(row.sequence);
            if it.old.get(&summary_key)?.is_some() {
                return Ok(());
            }
            let expired_minute = archive_read::totals(it.old, Uid(archive))?.expired_minute;
            if (expired_minute > 0 && minute <= expired_minute) || ctx.has_tombstone(archive)? {
                ctx.delete(key);
                return Ok(());
            }
            let empty = ArchiveMinuteRow { earliest_ms: u64::MAX, ..ArchiveMinuteRow::default() };
            let before: ArchiveMinuteRow = ctx.fetch(&summary_key)?.unwrap_or(empty);
            let summary = ArchiveMinuteRow {
                events: index + 1,
                bytes: before.bytes + u64::from(row.bytes),
                earliest_ms: before.earliest_ms.min(row.time_ms),
                latest_ms: before.latest_ms.max(row.time_ms),
                largest_bytes: before.largest_bytes.max(row.bytes),
            };
            ctx.put(summary_key, &summary);
            Ok(())
        })?;
        let mut totals = BTreeMap::<u64, ArchiveTotalsRow>::new();
        walk(&*self.tables.view(self.group)?, Range::all(Table::ArchiveMinutes, []), in_rows, &mut |found| {
            for (key, row) in found {
                let summary: ArchiveMinuteRow = codec::decode(&row)?;
                let sum = totals.entry(rows::number(&key, 0)?).or_default();
                (sum.events, sum.bytes) = (sum.events + summary.events, sum.bytes + summary.bytes);
            }
            Ok(())
        })?;
        self.change(|_, ctx| {
            totals.iter().for_each(|(archive, sum)| ctx.put(rows::archive_totals(*archive), sum));
            Ok(())
        })
    }

    fn messages(&mut self) -> Result<(), Error> {
        self.each(Table::Messages, |it, ctx, key, row| {
            let (queue, sequence, target) = (rows::number(&key, 0)?, rows::number(&key, 1)?, rows::number(&key, 2)?);
            if let Some(row) = it.with_own_body(ctx, (queue, sequence), codec::decode(row)?)? {
                fifo::added(ctx, queue, sequence, &row)?;
                messages::add(ctx, (queue, sequence, target), &row);
            }
            Ok(())
        })
    }

    fn dead_letters(&mut self) -> Result<(), Error> {
        self.each(Table::DeadLetters, |it, ctx, key, row| {
            let (bus, sequence) = (rows::number(&key, 0)?, rows::number(&key, 1)?);
            let DeadLetterRow { message, target } = codec::decode(row)?;
            if let Some(message) = it.with_own_body(ctx, (bus, sequence), message.unwrap_or_default())? {
                ctx.count(bus)?.held += 1;
                ctx.put(key, &DeadLetterRow { message: Some(message), target });
            }
            Ok(())
        })
    }

    /// Returns `None` if the payload is lost, or the queue or bus was deleted.
    fn with_own_body(
        &mut self,
        ctx: &mut ShardApplyContext<'_, '_>,
        (owner, sequence): (u64, u64),
        mut row: MessageRow,
    ) -> Result<Option<MessageRow>, Error> {
        self.last_sequence = self.last_sequence.max(sequence);
        if ctx.has_tombstone(owner)? || self.is_lost(bodies::fill_messages(self.old, std::slice::from_mut(&mut row)))? {
            return Ok(None);
        }
        bodies::move_from_message(ctx, &mut row);
        Ok(Some(row))
    }

    /// The events get new sequence numbers, because a second delivery must not take the place of the first one's message.
    fn events(&mut self) -> Result<(), Error> {
        walk(self.old, Range::all(Table::Events, []), with_pages::scan, &mut |found| {
            let last = found.last().map_or(Ok(0), |(key, _)| rows::number(key, 0))?;
            self.last_sequence = self.last_sequence.max(last);
            Ok(())
        })?;
        self.change(|it, ctx| {
            ctx.meta.next_sequence = ctx.meta.next_sequence.max(it.last_sequence + 1);
            ctx.meta.watermark = ctx.meta.next_sequence;
            Ok(())
        })?;
        self.each(Table::Events, |it, ctx, _, row| {
            let mut row: EventRow = codec::decode(row)?;
            if it.is_lost(bodies::fill_events(it.old, std::slice::from_mut(&mut row)))? {
                return Ok(());
            }
            let sequence = ctx.meta.next_sequence;
            ctx.meta.next_sequence += 1;
            let (owners, _) = ordered::join(ctx, sequence, stamp(&row)?, &[])?;
            row.event.iter().try_for_each(|event| event_rows::insert(ctx, sequence, event, owners, None))
        })
    }

    /// Whether a body could not be loaded because it is missing.
    fn is_lost(&mut self, loaded: Result<(), Error>) -> Result<bool, Error> {
        if matches!(loaded, Err(Error::Inconsistent { .. })) {
            self.dropped += 1;
            return Ok(true);
        }
        loaded.map(|()| false)
    }
}

/// Visits all rows of `range` in order, a few at a time. A scan can start only at a number, so the rows that share one
/// are visited by a walk of their own.
fn walk(
    read: &dyn Read,
    mut range: Range,
    scan: Scan,
    visit: &mut dyn FnMut(Rows) -> Result<(), Error>,
) -> Result<(), Error> {
    let depth = range.prefix.len();
    loop {
        let mut found = scan(read, &range, SCAN_CHUNK_ROWS)?;
        let Some((last, _)) = found.get(SCAN_CHUNK_ROWS - 1).cloned() else {
            return if found.is_empty() { Ok(()) } else { visit(found) };
        };
        let number = rows::number(&last, depth)?;
        found.retain(|(key, _)| key.numbers().nth(depth) < Some(number));
        if !found.is_empty() {
            visit(found)?;
            range.from = Some(number);
            continue;
        }
        let next = number.checked_add(1);
        // The pages of messages cannot be scanned for one sequence number as a prefix.
        if rows::number(&last, depth + 1).is_ok() && (depth == 0 || range.table != Table::Messages) {
            walk(read, Range::all(range.table, range.prefix.iter().copied().chain([number])), scan, visit)?;
        } else {
            visit(scan(read, &Range { from: Some(number), to: next, ..range.clone() }, usize::MAX)?)?;
        }
        if next.is_none() {
            return Ok(());
        }
        range.from = next;
    }
}
