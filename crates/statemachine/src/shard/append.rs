//! Appends events: assigns sequence numbers and writes event rows, direct messages and references for detached lanes.

use bascule_model::uid::{Sequence, Uid};

use crate::codec::shard::{Append, Event, EventRow, FinalStatus, RefRow, Stamp};
use crate::shard::apply_context::{ShardApplyContext, is_direct};
use crate::shard::reply::{Effect, Reply};
use crate::shard::{Error, event_rows, rows, size};

/// Appends the events in order.
pub(super) fn append(ctx: &mut ShardApplyContext<'_, '_>, append: &Append) -> Result<Reply, Error> {
    let before = ctx.meta.next_sequence;
    let mut sequences = Vec::with_capacity(append.events.len());
    for event in &append.events {
        sequences.push(Sequence(append_event(ctx, event)?));
    }
    if ctx.meta.next_sequence > before {
        let last = Sequence(ctx.meta.next_sequence - 1);
        ctx.effect(Effect::Appended { first: Sequence(before), last });
    }
    Ok(Reply::Appended(sequences))
}

fn append_event(ctx: &mut ShardApplyContext<'_, '_>, event: &Event) -> Result<u64, Error> {
    let Some(stamp) = &event.stamp else { return Ok(0) };
    if stamp.rules.is_empty() && stamp.direct.is_empty() {
        return Ok(0);
    }
    let sequence = ctx.meta.next_sequence;
    ctx.meta.next_sequence += 1;
    if !stamp.rules.is_empty() {
        let owners = reference(ctx, sequence, stamp)?;
        let row = EventRow { event: Some(event.clone()), accepted_ms: ctx.meta.time_ms, owners };
        event_rows::insert(ctx, sequence, &row);
    }
    direct(ctx, sequence, event, stamp)?;
    Ok(sequence)
}

// INVARIANT SH-8: while a lane is detached, each new event for its target gets a reference when it is applied.
fn reference(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, stamp: &Stamp) -> Result<u32, Error> {
    let mut targets = Vec::new();
    for rule in &stamp.rules {
        let lanes = ctx.lanes_of(*rule)?.iter();
        let pending = lanes.filter(|lane| lane.minted <= stamp.control_index && !is_direct(stamp, lane.target));
        targets.extend(pending.map(|lane| lane.target));
    }
    let mut owners = 0;
    for target in targets {
        ctx.put(rows::reference(target, sequence), &RefRow::default());
        ctx.effect(Effect::RefsAdded { target: Uid(target) });
        owners += 1;
    }
    Ok(owners)
}

fn direct(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64, event: &Event, stamp: &Stamp) -> Result<(), Error> {
    for direct in &stamp.direct {
        // INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
        let gone = if ctx.has_tombstone(event.bus)? {
            Some("bus-gone")
        } else if ctx.has_tombstone(direct.queue)? {
            Some("queue-gone")
        } else {
            None
        };
        let end = match gone {
            Some(reason) => ctx.outcome(FinalStatus::Cancelled, reason),
            None => {
                let message = ctx.message(event, direct.target)?;
                ctx.put_message(direct.queue, sequence, direct.target, &message);
                size::message_added(ctx, (direct.queue, sequence, direct.target), &message)?;
                ctx.outcome(FinalStatus::Delivered, "")
            }
        };
        ctx.count_outcome(sequence, direct.target, &end)?;
    }
    Ok(())
}
