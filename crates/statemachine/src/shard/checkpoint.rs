//! Applies checkpoints: records finished deliveries, advances the watermark and deletes unreferenced events.

use std::collections::BTreeMap;

use bascule_model::uid::Sequence;

use super::ordered;
use crate::codec;
use crate::codec::shard::{Checkpoint, EventRow, Outcome};
use crate::key::Range;
use crate::limits::{CHECKPOINT_STEP_LIMIT_ROWS, SCAN_CHUNK_ROWS};
use crate::shard::apply_context::{ShardApplyContext, stamp};
use crate::shard::event_rows::Footprint;
use crate::shard::reply::Reply;
use crate::shard::{Error, event_rows, event_scan, rows};
use crate::table_ids::Table;

/// What a checkpoint needs of an event that the watermark is about to pass. It holds no payload.
struct PassedEvent {
    sequence: u64,
    owners: u32,
    /// Whether the stamp shows that none of its targets is direct.
    has_only_rules: bool,
    footprint: Footprint,
}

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
    // INVARIANT SH-3: the watermark never goes back and never passes the next sequence.
    let before = ctx.meta.watermark;
    let wanted = checkpoint.watermark.clamp(before, ctx.meta.next_sequence);
    let (mut passed, reached) = read_passed(ctx, before, wanted)?;
    let mut last_references = read_last_references(ctx, &checkpoint.outcomes)?;
    let cancelled = ordered::cancelled_chains(ctx, &checkpoint.outcomes)?;
    let mut ended = 0;
    for outcome in &checkpoint.outcomes {
        if let Some(footprint) = last_references.remove(&(outcome.target, outcome.sequence)) {
            let end = ctx.outcome(outcome.terminal(), &outcome.reason);
            ctx.end_last_reference((outcome.sequence, footprint), outcome.target, &end)?;
            ended += 1;
            continue;
        }
        let position = passed.binary_search_by_key(&outcome.sequence, |event| event.sequence).ok();
        if record(ctx, outcome, position.and_then(|position| passed.get_mut(position)))? {
            ended += 1;
        }
    }
    // INVARIANT SH-2: an event row is deleted only when it is below the watermark and has no references.
    for event in passed.into_iter().filter(|event| event.owners == 0) {
        event_rows::delete(ctx, event.sequence, event.footprint)?;
    }
    ctx.meta.watermark = reached;
    ordered::cancel(ctx, &cancelled)?;
    // Each such row belongs to an event that was just scanned, so this limit is sufficient.
    ctx.drop_done(before, CHECKPOINT_STEP_LIMIT_ROWS + SCAN_CHUNK_ROWS)?;
    Ok(Reply::Checkpointed { watermark: Sequence(ctx.meta.watermark), ended })
}

/// Finishes a delivery, and returns whether it was pending. `passed` is its event if the watermark is about to pass
/// that, in which case it is usually not read again.
fn record(
    ctx: &mut ShardApplyContext<'_, '_>,
    outcome: &Outcome,
    passed: Option<&mut PassedEvent>,
) -> Result<bool, Error> {
    let end = ctx.outcome(outcome.terminal(), &outcome.reason);
    if passed.as_ref().is_some_and(|event| event.owners == 0 && event.has_only_rules) {
        return ctx.end_unreferenced(outcome.sequence, outcome.target, &end);
    }
    let Some(row) = ctx.end(outcome.sequence, outcome.target, &end)? else { return Ok(false) };
    if let Some(event) = passed {
        event.owners = row.owners;
    }
    Ok(true)
}

/// The deliveries that are the only reference to an event below the watermark, by target and sequence number.
type LastReferences = BTreeMap<(u64, u64), Footprint>;

/// Finds such deliveries among the outcomes of a backlog, with two scans per run instead of two searches per event.
fn read_last_references(ctx: &mut ShardApplyContext<'_, '_>, outcomes: &[Outcome]) -> Result<LastReferences, Error> {
    let mut by_target: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for outcome in outcomes.iter().filter(|outcome| outcome.sequence < ctx.meta.watermark) {
        by_target.entry(outcome.target).or_default().push(outcome.sequence);
    }
    let mut found = LastReferences::new();
    for (target, mut sequences) in by_target {
        sequences.sort_unstable();
        for run in event_scan::runs(&sequences, SCAN_CHUNK_ROWS).filter(|run| run.len() > 1) {
            let references =
                ctx.scan_with_pages(&event_scan::span(run, Range::all(Table::Refs, [target])), SCAN_CHUNK_ROWS)?;
            let referenced = references.iter().map(|(key, _)| rows::number(key, 1)).collect::<Result<Vec<_>, _>>()?;
            for (sequence, row) in event_scan::read(ctx.rows_with_pages_of(Table::Events), run)? {
                let is_ordered = stamp(&row).is_ok_and(|stamp| stamp.key_for(target).is_some());
                if row.owners == 1 && !is_ordered && referenced.binary_search(&sequence).is_ok() {
                    found.insert((target, sequence), event_rows::footprint(sequence, &row));
                }
            }
        }
    }
    Ok(found)
}

/// Reads the events in `from..to`, up to the limit of one step, and returns how far the watermark can advance.
fn read_passed(ctx: &mut ShardApplyContext<'_, '_>, mut from: u64, to: u64) -> Result<(Vec<PassedEvent>, u64), Error> {
    let mut passed = Vec::new();
    while from < to {
        if passed.len() >= CHECKPOINT_STEP_LIMIT_ROWS {
            return Ok((passed, from));
        }
        let chunk = Range { from: Some(from), to: Some(to), ..Range::all(Table::Events, []) };
        let events = event_rows::scan_shared(ctx.rows_with_pages_of(Table::Events), &chunk, SCAN_CHUNK_ROWS)?;
        let full = events.len() == SCAN_CHUNK_ROWS;
        passed.reserve(events.len());
        for ([sequence], bytes) in events {
            let row: EventRow = codec::decode(&bytes)?;
            let has_only_rules = stamp(&row).is_ok_and(|stamp| stamp.direct.is_empty());
            let footprint = event_rows::footprint(sequence, &row);
            passed.push(PassedEvent { sequence, owners: row.owners, has_only_rules, footprint });
            from = sequence + 1;
        }
        if !full {
            break;
        }
    }
    Ok((passed, to))
}
