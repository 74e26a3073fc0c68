//! Applies checkpoints: records finished deliveries, advances the watermark and deletes unreferenced events.

use bascule_model::uid::Sequence;

use crate::codec;
use crate::codec::shard::{Checkpoint, EventRow};
use crate::key::Range;
use crate::limits::{CHECKPOINT_STEP_LIMIT_ROWS, SCAN_CHUNK_ROWS};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::Reply;
use crate::shard::{Error, event_rows, rows};
use crate::table_ids::Table;

/// Records the outcomes before moving the watermark. Below the watermark, they could not be distinguished from
/// duplicates.
pub(super) fn checkpoint(ctx: &mut ShardApplyContext<'_, '_>, checkpoint: &Checkpoint) -> Result<Reply, Error> {
    ctx.sweeps = true;
    // Prefetch finished targets, which are only needed at or above the watermark.
    let followed = || checkpoint.outcomes.iter().map(|outcome| outcome.sequence);
    let above = followed().filter(|sequence| *sequence >= ctx.meta.watermark);
    if let (Some(first), Some(last)) = (above.min(), followed().max()) {
        ctx.read_done(first..last.saturating_add(1), CHECKPOINT_STEP_LIMIT_ROWS + SCAN_CHUNK_ROWS)?;
    }
    let mut ended = 0;
    for outcome in &checkpoint.outcomes {
        let end = ctx.outcome(outcome.terminal(), &outcome.reason);
        if ctx.end(outcome.sequence, outcome.target, &end)?.is_some() {
            ended += 1;
        }
    }
    // INVARIANT SH-3: the watermark never goes back and never passes the next sequence.
    let before = ctx.meta.watermark;
    let asked = checkpoint.watermark.clamp(before, ctx.meta.next_sequence);
    ctx.meta.watermark = drop_unowned(ctx, before, asked)?;
    // Each such row belongs to an event that was just scanned, so this limit is sufficient.
    ctx.drop_done(before, CHECKPOINT_STEP_LIMIT_ROWS + SCAN_CHUNK_ROWS)?;
    Ok(Reply::Checkpointed { watermark: Sequence(ctx.meta.watermark), ended })
}

/// Deletes the unreferenced events in `from..to` and returns how far the watermark can advance.
fn drop_unowned(ctx: &mut ShardApplyContext<'_, '_>, mut from: u64, to: u64) -> Result<u64, Error> {
    let mut walked = 0;
    while from < to {
        if walked >= CHECKPOINT_STEP_LIMIT_ROWS {
            return Ok(from);
        }
        let chunk = Range { from: Some(from), to: Some(to), ..Range::all(Table::Events, []) };
        let events = ctx.scan(&chunk, SCAN_CHUNK_ROWS)?;
        walked += events.len();
        let full = events.len() == SCAN_CHUNK_ROWS;
        for (key, bytes) in events {
            let sequence = rows::number(&key, 0)?;
            let row: EventRow = codec::decode(&bytes)?;
            // INVARIANT SH-2: an event row is deleted only when it is below the watermark and has no references.
            if row.owners == 0 {
                event_rows::delete(ctx, sequence, &row);
            }
            from = sequence + 1;
        }
        if !full {
            return Ok(to);
        }
    }
    Ok(to)
}
