//! Writes and deletes the rows of `Outcomes`, which only feature levels below 3 need.
//!
//! Nothing reads these rows. They are written only while older builds may be replicas, whose rows must be equal.

use crate::codec;
use crate::codec::shard::{FinalStatus, OutcomeRow};
use crate::key::Range;
use crate::limits::{OUTCOME_KEPT_MS, OUTCOME_SWEEP_LIMIT_ROWS, OUTCOMES_LIMIT_ROWS};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

pub(super) fn add(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, target: u64, end: &OutcomeRow) {
    let has_rows_of_level_3 = ctx.meta.usage.is_some() || ctx.meta.bodies > 0;
    if end.terminal() != FinalStatus::Delivered && !has_rows_of_level_3 {
        ctx.put(rows::outcome(sequence, target), end);
        // INVARIANT SH-6: by SH-1 this row is new, so the count grows by one.
        ctx.meta.outcomes += 1;
        ctx.sweeps = true;
    }
}

/// Deletes rows over the limit, and some expired ones. Rows are ordered by event, so an expired row can stay behind a
/// newer outcome for a while. The limit still holds.
pub(super) fn sweep(ctx: &mut ShardApplyContext<'_, '_>) -> Result<(), Error> {
    if !ctx.sweeps || ctx.meta.outcomes == 0 {
        return Ok(());
    }
    let over = usize::try_from(ctx.meta.outcomes.saturating_sub(OUTCOMES_LIMIT_ROWS)).unwrap_or(usize::MAX);
    let first = ctx.scan(&Range::all(Table::Outcomes, []), over.max(OUTCOME_SWEEP_LIMIT_ROWS))?;
    for (position, (key, bytes)) in first.into_iter().enumerate() {
        let row: OutcomeRow = codec::decode(&bytes)?;
        if position < over || row.at_ms.saturating_add(OUTCOME_KEPT_MS) <= ctx.meta.time_ms {
            ctx.delete(key);
            ctx.meta.outcomes -= 1;
        }
    }
    Ok(())
}
