//! Applies detach, park and attach commands, which store pending deliveries as references.

use bascule_model::uid::{Sequence, Uid};
use prost::Message;

use crate::codec;
use crate::codec::shard::{Detach, EventRow, LaneRow, ParkedDelivery, RefRow, Stamp};
use crate::key::Range;
use crate::limits::{DETACH_REWRITE_LIMIT_BYTES, DETACH_SCAN_LIMIT_ROWS, SCAN_CHUNK_ROWS};
use crate::shard::apply_context::{ShardApplyContext, StoredDelivery, stamp};
use crate::shard::reply::{Effect, Reply};
use crate::shard::{Error, bodies, event_rows, references, rows};
use crate::table_ids::Table;

/// The bytes that a command may still rewrite, and the references written so far.
struct RewriteBudget {
    bytes: usize,
    refs: u32,
}

/// Writes a reference for each listed delivery. When detaching a whole lane, also writes references for the events that
/// the leader has not read, then marks the lane as detached.
///
/// Stopping halfway is safe, because the references written so far act as parked deliveries.
pub(super) fn detach(ctx: &mut ShardApplyContext<'_, '_>, detach: &Detach) -> Result<Reply, Error> {
    let mut budget = RewriteBudget { bytes: DETACH_REWRITE_LIMIT_BYTES, refs: 0 };
    let mut taken = 0;
    for pending in &detach.pending {
        if budget.bytes == 0 {
            break;
        }
        taken += 1;
        park(ctx, detach, pending, &mut budget)?;
    }
    let all = taken as usize == detach.pending.len();
    let (mut reached, mut more) = (detach.followed, !all);
    if detach.lane && all {
        reached = reference_unread(ctx, detach, &mut budget)?;
        more = reached + 1 < ctx.meta.next_sequence;
        if !more {
            write_lane(ctx, detach)?;
        }
    }
    if budget.refs > 0 {
        ctx.effect(Effect::RefsAdded { target: Uid(detach.target) });
    }
    Ok(Reply::Detached { taken, refs: budget.refs, reached: Sequence(reached), more })
}

/// Attaches a lane, so that new events get no references. Existing references are delivered first.
pub(super) fn attach(ctx: &mut ShardApplyContext<'_, '_>, target: u64) -> Result<Reply, Error> {
    let key = rows::lane(target);
    let was = ctx.fetch::<LaneRow>(&key)?.is_some();
    if was {
        ctx.delete(key);
        // INVARIANT SH-6: the meta row counts the lanes.
        ctx.meta.lanes -= 1;
        ctx.forget_lanes();
        ctx.effect(Effect::LaneChanged { target: Uid(target), detached: None });
    }
    Ok(Reply::Attached(was))
}

fn write_lane(ctx: &mut ShardApplyContext<'_, '_>, detach: &Detach) -> Result<(), Error> {
    let key = rows::lane(detach.target);
    let before: Option<LaneRow> = ctx.fetch(&key)?;
    if before.is_none() {
        ctx.meta.lanes += 1;
    }
    let since_ms = before.map_or(ctx.meta.time_ms, |row| row.since_ms);
    ctx.put(key, &LaneRow { rule: detach.rule, why: detach.why, since_ms, created_at: detach.created_at });
    ctx.forget_lanes();
    ctx.effect(Effect::LaneChanged { target: Uid(detach.target), detached: Some(detach.why()) });
    Ok(())
}

fn park(
    ctx: &mut ShardApplyContext<'_, '_>,
    detach: &Detach,
    pending: &ParkedDelivery,
    budget: &mut RewriteBudget,
) -> Result<(), Error> {
    let row = RefRow {
        attempts: pending.attempts,
        due_ms: pending.due_ms,
        fault: pending.fault.clone(),
        head_since_ms: None,
    };
    match ctx.delivery_status(pending.sequence, detach.target)? {
        StoredDelivery::Ended => {}
        StoredDelivery::Referenced(_, before) => {
            // A late duplicate must not lower the attempt count.
            if row.attempts >= before.attempts {
                let row = RefRow { head_since_ms: before.head_since_ms, ..row };
                references::update(ctx, [detach.target, pending.sequence], &row)?;
                budget.refs += 1;
            }
        }
        StoredDelivery::Open(event) => {
            if applies_to(stamp(&event)?, detach) {
                add(ctx, detach.target, pending.sequence, event, &row, budget)?;
            }
        }
    }
    Ok(())
}

/// Whether the event applies to the lane: its rule matched and the target already existed.
fn applies_to(stamp: &Stamp, detach: &Detach) -> bool {
    stamp.control_index >= detach.created_at && stamp.rules.binary_search(&detach.rule).is_ok()
}

/// Writes references for events that the leader has not read. Returns the last sequence number covered.
fn reference_unread(
    ctx: &mut ShardApplyContext<'_, '_>,
    detach: &Detach,
    budget: &mut RewriteBudget,
) -> Result<u64, Error> {
    let next = ctx.meta.next_sequence;
    let mut from = detach.followed.saturating_add(1).max(ctx.meta.watermark);
    let mut walked = 0;
    while from < next {
        if walked >= DETACH_SCAN_LIMIT_ROWS {
            return Ok(from - 1);
        }
        let chunk = Range { from: Some(from), to: Some(next), ..Range::all(Table::Events, []) };
        let events = ctx.scan_with_pages(&chunk, SCAN_CHUNK_ROWS)?;
        walked += events.len();
        let full = events.len() == SCAN_CHUNK_ROWS;
        for (key, bytes) in events {
            if budget.bytes == 0 {
                return Ok(from - 1);
            }
            let sequence = rows::number(&key, 0)?;
            from = sequence + 1;
            let event: EventRow = codec::decode(&bytes)?;
            let stamp = stamp(&event)?;
            if !applies_to(stamp, detach) {
                continue;
            }
            if let StoredDelivery::Open(event) = ctx.delivery_status(sequence, detach.target)? {
                add(ctx, detach.target, sequence, event, &RefRow::default(), budget)?;
            }
        }
        if !full {
            break;
        }
    }
    Ok(next - 1)
}

fn add(
    ctx: &mut ShardApplyContext<'_, '_>,
    target: u64,
    sequence: u64,
    mut event: EventRow,
    row: &RefRow,
    budget: &mut RewriteBudget,
) -> Result<(), Error> {
    // INVARIANT SH-2: the owner count grows with each reference.
    event.owners += 1;
    budget.bytes = budget.bytes.saturating_sub(event.encoded_len());
    budget.refs += 1;
    // The event may now wait for a long time, and its row changes with each reference.
    bodies::move_from_event(ctx, &mut event)?;
    event_rows::update(ctx, sequence, &mut event)?;
    references::add(ctx, [target, sequence], row, event.body.is_some())
}
