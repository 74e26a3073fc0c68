//! Tracks the bytes that each bus and queue stores, and the tokens of each account.
//!
//! Bytes are tracked from a group's first `CountUsage` on, so a cluster that needs no quota pays nothing for them.

use std::collections::BTreeMap;

use bytes::Bytes;

use bascule_model::name::AccountId;
use bascule_model::shares::{self, Shares};
use bascule_model::uid::{Sequence, Uid};

use crate::codec;
use crate::codec::shard::{ArchiveTotalsRow, DeadLetterRow, EventRow, MessageRow, TokenShare, UsageCursor};
use crate::key::{Key, Part, Range};
use crate::limits::{SCAN_CHUNK_ROWS, USAGE_STEP_LIMIT_BYTES};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::Reply;
use crate::shard::stored::StoredEvent;
use crate::shard::{Error, read, rows, with_pages};
use crate::table_ids::Table;

/// The first part of a key in [`Table::Usage`].
const BYTES: u64 = 0;
const TOKENS: u64 = 1;
const OWN_TOKENS: u64 = 2;
/// The tables in the order of [`Stored`].
const COUNTED: [Table; 3] = [Table::Events, Table::Messages, Table::DeadLetters];

/// What an entry adds to each row. It is written once, at the entry's end.
pub(super) type Changes = BTreeMap<[u64; 2], i64>;

/// A kind of row with a payload. Its number is the stage of a [`UsageCursor`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Event = 0,
    Message = 1,
    DeadLetter = 2,
}

fn key(numbers: [u64; 2]) -> Key {
    Key::new(Table::Usage, numbers.map(Part::Number))
}

/// Notes a new row, given by its kind, its bus or queue, and its sequence number.
pub(super) fn added(ctx: &mut ShardApplyContext<'_, '_>, row: (Stored, u64, u64), bytes: usize) {
    change(ctx, row, bytes as i64);
}

pub(super) fn removed(ctx: &mut ShardApplyContext<'_, '_>, row: (Stored, u64, u64), bytes: usize) {
    change(ctx, row, -(bytes as i64));
}

fn change(ctx: &mut ShardApplyContext<'_, '_>, (kind, uid, sequence): (Stored, u64, u64), bytes: i64) {
    let position = UsageCursor { stage: kind as u32, owner: if kind == Stored::Event { 0 } else { uid }, sequence };
    if ctx.meta.usage.is_some_and(|cursor| position < cursor) {
        *ctx.usage.entry([BYTES, uid]).or_default() += bytes;
    }
}

/// Drops the count of a deleted bus or queue.
pub(super) fn forget(ctx: &mut ShardApplyContext<'_, '_>, uid: u64) {
    if ctx.meta.usage.is_some() {
        ctx.usage.remove(&[BYTES, uid]);
        ctx.delete(key([BYTES, uid]));
    }
}

const fn token_row(share: TokenShare) -> [u64; 2] {
    [if share.is_own { OWN_TOKENS } else { TOKENS }, share.account]
}

pub(super) fn count_token(ctx: &mut ShardApplyContext<'_, '_>, share: TokenShare, change: i64) {
    *ctx.usage.entry(token_row(share)).or_default() += change;
}

/// Whether an account has used up its share of the tokens.
pub(super) fn has_all_its_tokens(ctx: &mut ShardApplyContext<'_, '_>, share: TokenShare) -> Result<bool, Error> {
    let (capacity, count, own) = (u64::from(share.capacity), share.accounts as usize, token_row(share));
    let held = changed(ctx, own, ctx.usage.get(&own).copied().unwrap_or_default())?;
    if held < shares::reserved(capacity, count) {
        return Ok(false);
    }
    write(ctx)?;
    let account = AccountId::from_number(share.account).unwrap_or_default();
    Ok(held >= Shares::holding(capacity, by_account(ctx.rows(), own[0])?).limit_of(account, count))
}

/// The rows of a deleted bus are still removed after its count is gone, so the sum stops at zero.
fn changed(ctx: &ShardApplyContext<'_, '_>, numbers: [u64; 2], change: i64) -> Result<u64, Error> {
    Ok(ctx.fetch::<u64>(&key(numbers))?.unwrap_or_default().saturating_add_signed(change))
}

pub(super) fn write(ctx: &mut ShardApplyContext<'_, '_>) -> Result<(), Error> {
    for (numbers, change) in std::mem::take(&mut ctx.usage).into_iter().filter(|(_, change)| *change != 0) {
        match changed(ctx, numbers, change)? {
            0 => ctx.delete(key(numbers)),
            sum => ctx.put(key(numbers), &sum),
        }
    }
    Ok(())
}

/// Counts some more of the existing rows.
pub(super) fn count(ctx: &mut ShardApplyContext<'_, '_>) -> Result<Reply, Error> {
    let (mut cursor, mut work) = (ctx.meta.usage.unwrap_or_default(), 0);
    while let Some(table) = COUNTED.get(cursor.stage as usize).filter(|_| work < USAGE_STEP_LIMIT_BYTES) {
        let (found, next) = next_rows(ctx, *table, cursor)?;
        (cursor, work) = (next, work + 1_024);
        for (key, row) in found {
            let (uid, bytes) = owner_and_bytes(&key, &row)?;
            work += 1_024 + bytes;
            if !ctx.has_tombstone(uid)? {
                *ctx.usage.entry([BYTES, uid]).or_default() += bytes as i64;
            }
        }
    }
    ctx.meta.usage = Some(cursor);
    Ok(Reply::Measured { more: !is_at_end(cursor) })
}

const fn is_at_end(cursor: UsageCursor) -> bool {
    cursor.stage as usize >= COUNTED.len()
}

/// Returns some rows from the cursor on, and the cursor after them. Rows with the same sequence number stay together.
fn next_rows(
    ctx: &mut ShardApplyContext<'_, '_>,
    table: Table,
    cursor: UsageCursor,
) -> Result<(Vec<(Key, Bytes)>, UsageCursor), Error> {
    let owner = (table != Table::Events).then_some(cursor.owner);
    let range = Range { from: Some(cursor.sequence), ..Range::all(table, owner) };
    let sequence_of = |(key, _): &(Key, Bytes)| key.numbers().nth(range.prefix.len()).unwrap_or_default();
    let mut limit_rows = SCAN_CHUNK_ROWS;
    loop {
        let mut found = ctx.scan_with_pages(&range, limit_rows)?;
        let Some(sequence) = found.get(limit_rows - 1).map(sequence_of) else {
            let later = owner.map(|owner| Range { from: Some(owner.saturating_add(1)), ..Range::all(table, []) });
            let next = match later.map(|later| ctx.scan_with_pages(&later, 1)).transpose()?.unwrap_or_default().first()
            {
                Some((key, _)) => UsageCursor { owner: rows::number(key, 0)?, sequence: 0, ..cursor },
                None => UsageCursor { stage: cursor.stage + 1, ..UsageCursor::default() },
            };
            return Ok((found, next));
        };
        if sequence > cursor.sequence {
            found.retain(|row| sequence_of(row) < sequence);
            return Ok((found, UsageCursor { sequence, ..cursor }));
        }
        limit_rows *= 2;
    }
}

pub(super) fn owner_and_bytes(key: &Key, row: &Bytes) -> Result<(u64, usize), Error> {
    Ok(match key.table {
        Table::Events => {
            let row: EventRow = codec::decode(row)?;
            (row.event.as_ref().map_or(0, |event| event.bus), row.counted_bytes())
        }
        Table::Messages => (rows::number(key, 0)?, codec::decode::<MessageRow>(row)?.counted_bytes()),
        _ => (rows::number(key, 0)?, codec::decode::<DeadLetterRow>(row)?.message.map_or(0, |it| it.counted_bytes())),
    })
}

/// Returns up to `limit_rows` stored events from sequence number `from` on, each with the bytes that it counts for.
/// Shared payloads are not read.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn events_from(read: &dyn Read, from: u64, limit_rows: usize) -> Result<Vec<(Sequence, StoredEvent, u64)>, Error> {
    let mut events = Vec::new();
    for (key, row) in with_pages::scan(read, &Range { from: Some(from), ..Range::all(Table::Events, []) }, limit_rows)?
    {
        let (sequence, row) = (Sequence(rows::number(&key, 0)?), codec::decode::<EventRow>(&row)?);
        let bytes = row.counted_bytes() as u64;
        events.extend(StoredEvent::from_row(row).map(|event| (sequence, event, bytes)));
    }
    Ok(events)
}

/// Whether [`stored_bytes`] covers all rows.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn is_counted(read: &dyn Read) -> Result<bool, Error> {
    Ok(read::meta(read)?.usage.is_some_and(is_at_end))
}

fn sums(read: &dyn Read, kind: u64) -> Result<Vec<(u64, u64)>, Error> {
    let found = read.scan(&Range::all(Table::Usage, [kind]), usize::MAX)?;
    found.iter().map(|(key, row)| Ok((rows::number(key, 1)?, codec::decode(row)?))).collect()
}

/// Returns the bytes of each bus, queue, archive and log group that stores any.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn stored_bytes(read: &dyn Read) -> Result<Vec<(Uid, u64)>, Error> {
    let mut all: Vec<_> = sums(read, BYTES)?.into_iter().map(|(uid, bytes)| (Uid(uid), bytes)).collect();
    for (key, row) in read.scan(&Range::all(Table::ArchiveTotals, []), usize::MAX)? {
        all.push((Uid(rows::number(&key, 0)?), codec::decode::<ArchiveTotalsRow>(&row)?.bytes));
    }
    Ok(all)
}

/// Returns the number of tokens of each account that has any.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn tokens(read: &dyn Read) -> Result<BTreeMap<AccountId, u64>, Error> {
    let mut all = by_account(read, TOKENS)?;
    for (account, count) in by_account(read, OWN_TOKENS)? {
        *all.entry(account).or_default() += count;
    }
    Ok(all)
}

fn by_account(read: &dyn Read, kind: u64) -> Result<BTreeMap<AccountId, u64>, Error> {
    let all = sums(read, kind)?.into_iter();
    Ok(all.filter_map(|(account, count)| Some((AccountId::from_number(account)?, count))).collect())
}
