//! Stores events from another region once, although their sender repeats a transfer whenever it misses the reply.
//!
//! A lane is one forwarder in one shard group of the sender. Its floor is the lowest sequence number that the sender
//! still has pending. Only events from the floor on can be repeated, so only their arrivals are remembered.
//! Forgetting a row too early can store an event twice, but cannot lose one.
//!
//! All transfers of a lane go to one shard group, which refuses events below the floor. A sender that was restored from
//! a backup lowers the floor again.
//!
//! Only the group that stored an event recognizes its repeat. So the event's slot stays until the floor has passed it.
//! A sender also reports its floor without events, or an idle lane would keep its last slots.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::codec;
use crate::codec::shard::slots::HeldSlot;
use crate::codec::shard::{AppendTransfer, Event, StoreCode, Token, TransferLaneRow};
use crate::key::Range;
use crate::limits::{
    MOVE_LANES_LIMIT_ROWS, TRANSFER_GROUP_LIMIT_ROWS, TRANSFER_LANE_KEPT_MS, TRANSFER_LANE_LIMIT_ROWS,
    TRANSFER_REPEAT_MS, TRANSFER_SWEEP_LIMIT_ROWS, TRANSFER_UNREPORTED_HOLD_MS,
};
use crate::ports::tables::Read;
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
    if transfer.reports_floors && transfer.events.is_empty() {
        return apply_report(ctx, rows::halves(id), transfer.floor);
    }
    let hold_ms = if transfer.reports_floors { TRANSFER_LANE_KEPT_MS } else { TRANSFER_UNREPORTED_HOLD_MS };
    let mut lane = open(ctx, rows::halves(id))?;
    // A transfer never moves the floor past its own events, so none of them is refused after a rewind.
    let numbered = transfer.sequences.iter().copied().filter(|sequence| *sequence != 0);
    let offered = numbered.fold(transfer.floor, u64::min);
    let floor = if transfer.rewind { offered } else { offered.max(lane.row.floor) };
    lane.row.floor = floor;
    release_slots(ctx, &mut lane.row.held_slots, floor)?;

    let first = ctx.meta.next_sequence;
    let mut results = Vec::with_capacity(transfer.events.len());
    let mut guards = transfer.guards.iter().peekable();
    for (position, (event, sequence)) in (0..).zip(transfer.events.iter().zip(&transfer.sequences)) {
        let token = guards.next_if(|guard| guard.position == position).and_then(|guard| guard.token.as_deref());
        results.push(store(ctx, &mut lane, *sequence, event, token, hold_ms)?);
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
        Some(ref row) => ctx.delete(rows::transfer_lane_age(row.used_hour, id)),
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
    hold_ms: u64,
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
        if let Some(slot) = leaving_slots::slot_of(event, token) {
            let until_ms = ctx.meta.time_ms.saturating_add(hold_ms);
            hold_slot(&mut lane.row.held_slots, HeldSlot { slot, sequence, until_ms });
        }
        ctx.mark(key);
        lane.row.arrivals += 1;
        lane.row.scan_from = lane.row.scan_from.min(sequence);
        ctx.meta.transfer_rows += 1;
    }
    Ok(result)
}

fn hold_slot(held: &mut Vec<HeldSlot>, new: HeldSlot) {
    match held.binary_search_by_key(&new.slot, |it| it.slot) {
        Ok(at) => {
            let old = held[at];
            held[at] =
                HeldSlot { sequence: old.sequence.max(new.sequence), until_ms: old.until_ms.max(new.until_ms), ..new };
        }
        Err(at) => held.insert(at, new),
    }
}

/// Applies a floor that came without events. It reaches every key group, so it must not create a row. The lane keeps
/// its arrivals, which still recognize the repeats of a restored sender.
fn apply_report(ctx: &mut ShardApplyContext<'_, '_>, id: [u64; 2], floor: u64) -> Result<Reply, Error> {
    if let Some(mut row) = ctx.fetch::<TransferLaneRow>(&rows::transfer_lane(id))? {
        let held = row.held_slots.len();
        release_slots(ctx, &mut row.held_slots, floor)?;
        if row.held_slots.len() < held {
            ctx.put(rows::transfer_lane(id), &row);
        }
    }
    Ok(Reply::Transferred(Vec::new()))
}

/// Releases the slots whose events the floor has passed. They stay a little longer, for copies that are under way.
fn release_slots(ctx: &mut ShardApplyContext<'_, '_>, slots: &mut Vec<HeldSlot>, floor: u64) -> Result<(), Error> {
    let now_ms = ctx.meta.time_ms;
    slots.retain(|held| held.until_ms > now_ms);
    let mut passed = slots.extract_if(.., |held| held.sequence < floor);
    passed.try_for_each(|held| leaving_slots::expect_repeats(ctx, Some(held.slot), TRANSFER_REPEAT_MS))
}

/// Reads one page of lanes, from the id whose first half is `from`. Returns the slots that they hold, and where the
/// next page begins.
pub(super) fn held_slots(read: &dyn Read, from: u64, now_ms: u64) -> Result<(BTreeSet<u32>, Option<u64>), Error> {
    let range = Range { from: Some(from), ..Range::all(Table::TransferLanes, []) };
    let found = read.scan(&range, MOVE_LANES_LIMIT_ROWS)?;
    let next = found.get(MOVE_LANES_LIMIT_ROWS - 1).map(|(key, _)| rows::number(key, 0)).transpose()?;
    let mut slots = BTreeSet::new();
    for (_, row) in found {
        let row: TransferLaneRow = codec::decode(&row)?;
        slots.extend(row.held_slots.iter().filter(|held| held.until_ms > now_ms).map(|held| held.slot));
    }
    Ok((slots, next))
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
