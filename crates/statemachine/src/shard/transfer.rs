//! Stores events from another region once, although their sender repeats a transfer whenever it misses the reply.
//!
//! A lane is one forwarder in one shard group of the sender. Its floor is the lowest sequence number that the sender
//! still has pending. Only events from the floor on can be repeated, so only their arrivals are remembered.
//! Forgetting a row too early can store an event twice, but cannot lose one.
//!
//! All transfers of a lane go to one shard group, which refuses events below the floor. A sender that was restored from
//! a backup lowers the floor again.

#[cfg(test)]
mod tests;

use crate::codec::shard::{AppendTransfer, Event, StoreCode, Token, TransferLaneRow};
use crate::key::Range;
use crate::limits::{
    TRANSFER_GROUP_LIMIT_ROWS, TRANSFER_LANE_KEPT_MS, TRANSFER_LANE_LIMIT_ROWS, TRANSFER_REPEAT_MS,
    TRANSFER_SWEEP_LIMIT_ROWS,
};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::{Reply, ShardRejection, TransferResult};
use crate::shard::{Error, append, guarded, leaving_slots, quarantine, rows};
use crate::table_ids::Table;

/// A lane's last use is kept in hours, so that few transfers move its row in the index by age.
const HOUR_MS: u64 = 60 * 60 * 1_000;

/// How much is remembered. Tests use smaller values.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    lane_rows: u64,
    group_rows: u64,
    sweep_rows: usize,
}

pub(super) const LIMITS: Limits = Limits {
    lane_rows: TRANSFER_LANE_LIMIT_ROWS,
    group_rows: TRANSFER_GROUP_LIMIT_ROWS,
    sweep_rows: TRANSFER_SWEEP_LIMIT_ROWS,
};

/// A lane and its row, which the caller writes back.
struct Lane {
    id: [u64; 2],
    row: TransferLaneRow,
}

/// Moves the lane's floor, appends the events that are new, and deletes rows that are no longer needed.
pub(super) fn append(
    ctx: &mut ShardApplyContext<'_, '_>,
    transfer: &AppendTransfer,
    limits: Limits,
) -> Result<Reply, Error> {
    let Ok(id) = <[u8; 16]>::try_from(&transfer.lane[..]) else {
        return Ok(Reply::Refused(ShardRejection::Incomplete));
    };
    let mut lane = open(ctx, rows::halves(id))?;
    // A transfer never moves the floor past its own events, so none of them is refused after a rewind.
    let numbered = transfer.sequences.iter().copied().filter(|sequence| *sequence != 0);
    let offered = numbered.fold(transfer.floor, u64::min);
    let floor = if transfer.rewind { offered } else { offered.max(lane.row.floor) };
    lane.row.floor = floor;

    let first = ctx.meta.next_sequence;
    let mut results = Vec::with_capacity(transfer.events.len());
    let mut guards = transfer.guards.iter().peekable();
    for (position, (event, sequence)) in (0..).zip(transfer.events.iter().zip(&transfer.sequences)) {
        let token = guards.next_if(|guard| guard.position == position).and_then(|guard| guard.token.as_deref());
        results.push(store(ctx, &mut lane, *sequence, event, token)?);
    }
    append::report_since(ctx, first);

    forget(ctx, &mut lane, Some(floor), limits.sweep_rows)?;
    let excess = usize::try_from(lane.row.arrivals.saturating_sub(limits.lane_rows)).unwrap_or(usize::MAX);
    forget(ctx, &mut lane, None, excess)?;
    ctx.put(rows::transfer_lane(lane.id), &lane.row);
    sweep(ctx, limits)?;
    Ok(Reply::Transferred(results))
}

/// Reads or creates a lane, and marks it as used now.
// INVARIANT SH-17: a lane has one row in the index by age, and the counts match the rows.
fn open(ctx: &mut ShardApplyContext<'_, '_>, id: [u64; 2]) -> Result<Lane, Error> {
    let used_hour = ctx.meta.time_ms / HOUR_MS;
    let stored: Option<TransferLaneRow> = ctx.fetch(&rows::transfer_lane(id))?;
    match stored {
        Some(row) if row.used_hour == used_hour => return Ok(Lane { id, row }),
        Some(row) => ctx.delete(rows::transfer_lane_age(row.used_hour, id)),
        None => ctx.meta.transfer_rows += 1,
    }
    ctx.mark(rows::transfer_lane_age(used_hour, id));
    Ok(Lane { id, row: TransferLaneRow { used_hour, ..stored.unwrap_or_default() } })
}

/// Appends an event that is new to its lane and whose client token is new, and remembers its arrival.
// INVARIANT SH-16: an event is a repeat only if the same arrival id or client token was stored. The sequence number is
// not enough, because a sender that was restored from a backup uses its numbers again.
fn store(
    ctx: &mut ShardApplyContext<'_, '_>,
    lane: &mut Lane,
    sequence: u64,
    event: &Event,
    token: Option<&Token>,
) -> Result<TransferResult, Error> {
    // This can create the bus's count row, which older builds also do for an event that they do not store.
    quarantine::lacks_room(ctx, event)?;
    let arrival = <[u8; 16]>::try_from(&event.arrival_id[..]).map_err(|_| inconsistent())?;
    let key = (sequence != 0).then(|| rows::transfer_arrival(lane.id, sequence, arrival));
    if let Some(key) = &key {
        if sequence < lane.row.floor {
            return Ok(TransferResult::BelowFloor);
        }
        if ctx.contains(key)? {
            return Ok(TransferResult::Repeated);
        }
    }
    let result = match guarded::store(ctx, event, token, &[])?.code() {
        StoreCode::Stored => TransferResult::Stored,
        StoreCode::Repeated => TransferResult::Repeated,
        StoreCode::Moved => return Ok(TransferResult::Moved),
        StoreCode::NoRoom => return Ok(TransferResult::NoRoom),
        StoreCode::TokenReused => return Ok(TransferResult::TokenReused),
        StoreCode::TokensFull => return Ok(TransferResult::TokensFull),
        StoreCode::Unspecified | StoreCode::PredecessorFailed | StoreCode::AttemptClosed => return Err(inconsistent()),
    };
    if let Some(key) = key {
        leaving_slots::expect_repeats(ctx, leaving_slots::slot_of(event, token), TRANSFER_REPEAT_MS)?;
        ctx.mark(key);
        lane.row.arrivals += 1;
        lane.row.scan_from = lane.row.scan_from.min(sequence);
        ctx.meta.transfer_rows += 1;
    }
    Ok(result)
}

/// Deletes up to `limit_rows` of a lane's oldest arrivals, only those `below` a sequence number if one is given.
/// Returns how many it deleted.
fn forget(
    ctx: &mut ShardApplyContext<'_, '_>,
    lane: &mut Lane,
    below: Option<u64>,
    limit_rows: usize,
) -> Result<usize, Error> {
    if limit_rows == 0 || below.is_some_and(|below| below <= lane.row.scan_from) {
        return Ok(0);
    }
    let oldest = Range { from: Some(lane.row.scan_from), to: below, ..Range::all(Table::TransferArrivals, lane.id) };
    let found = ctx.scan(&oldest, limit_rows)?;
    let count = found.len();
    for (key, _) in found {
        lane.row.scan_from = rows::number(&key, 2)?;
        ctx.delete(key);
    }
    lane.row.arrivals = lane.row.arrivals.saturating_sub(count as u64);
    ctx.meta.transfer_rows = ctx.meta.transfer_rows.saturating_sub(count as u64);
    Ok(count)
}

/// Deletes the least recently used lanes while they are expired or the group has too many rows.
fn sweep(ctx: &mut ShardApplyContext<'_, '_>, limits: Limits) -> Result<(), Error> {
    let kept_from_hour = ctx.meta.time_ms.saturating_sub(TRANSFER_LANE_KEPT_MS) / HOUR_MS;
    let mut left = limits.sweep_rows;
    while left > 0 {
        let to = (ctx.meta.transfer_rows <= limits.group_rows).then_some(kept_from_hour);
        let oldest = Range { to, ..Range::all(Table::TransferLaneAges, []) };
        let Some((age, _)) = ctx.scan(&oldest, 1)?.pop() else { break };
        let id = [rows::number(&age, 1)?, rows::number(&age, 2)?];
        let row: TransferLaneRow = ctx.fetch(&rows::transfer_lane(id))?.ok_or_else(inconsistent)?;
        let mut lane = Lane { id, row };
        left = left.saturating_sub(forget(ctx, &mut lane, None, left)?);
        if left == 0 {
            ctx.put(rows::transfer_lane(id), &lane.row);
        } else {
            ctx.delete(rows::transfer_lane(id));
            ctx.delete(age);
            ctx.meta.transfer_rows = ctx.meta.transfer_rows.saturating_sub(1);
            left -= 1;
        }
    }
    Ok(())
}

const fn inconsistent() -> Error {
    Error::Inconsistent { table: Table::TransferLanes, invariant: "SH-17" }
}
