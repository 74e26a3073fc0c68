//! Appends events. Assigns sequence numbers, then writes event rows and direct queue messages. For detached lanes, it
//! also writes references.

use bascule_model::uid::{Sequence, Uid};

use super::ordered;
use crate::codec::frame::is_sized;
use crate::codec::shard::{Append, BodyRef, DeadLetterRow, DirectTarget, Event, FinalStatus, Redeliver, RefRow, Stamp};
use crate::key::Key;
use crate::shard::apply_context::{ShardApplyContext, is_tracked_apart};
use crate::shard::facts::StoredFact;
use crate::shard::message_steps::{MessageSteps, StepKind};
use crate::shard::reply::{Effect, Reply};
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, archive, bodies, event_rows, messages, quarantine, queue, references, rows, size};
use crate::table_ids::Table;

/// Appends the events in order.
pub(super) fn append(ctx: &mut ShardApplyContext<'_, '_>, append: &Append) -> Result<Reply, Error> {
    let before = ctx.meta.next_sequence;
    let mut sequences = Vec::with_capacity(append.events.len());
    for event in &append.events {
        sequences.push(Sequence(append_event(ctx, event, &[])?));
    }
    report_since(ctx, before);
    Ok(Reply::Appended(sequences))
}

/// Tells the leader about the events from sequence number `first` on, if there are any.
pub(super) fn report_since(ctx: &mut ShardApplyContext<'_, '_>, first: u64) {
    if ctx.meta.next_sequence > first {
        let last = Sequence(ctx.meta.next_sequence - 1);
        ctx.effect(Effect::Appended { first: Sequence(first), last });
    }
}

pub(super) fn append_event(ctx: &mut ShardApplyContext<'_, '_>, event: &Event, skip: &[u64]) -> Result<u64, Error> {
    let Some(stamp) = &event.stamp else { return Ok(0) };
    if let Some(why) = stamp.quarantine() {
        return quarantine::store(ctx, event, stamp.hops, why);
    }
    if stamp.rules.is_empty() && stamp.direct.is_empty() && stamp.archives.is_none() {
        return Ok(0);
    }
    let sequence = ctx.meta.next_sequence;
    ctx.meta.next_sequence += 1;
    let archived = archive::store(ctx, sequence, event, stamp)?;
    let event = &*archive::without_archive_keys(event, stamp);
    ctx.facts.stored(ctx.meta.time_ms, StoredFact { sequence, event: event.clone(), skip: skip.to_vec() });
    let references = reference(ctx, sequence, (event, stamp), skip)?;
    let (chains, waits) = ordered::join(ctx, sequence, stamp, skip)?;
    let mut messages = 0;
    for direct in &stamp.direct {
        messages += u64::from(why_gone(ctx, event, direct)?.is_none());
    }
    let has_row = !stamp.rules.is_empty();
    // Any other event is soon deleted, so a body would only add a row.
    let needs_body = messages > 0 || references > 0 || waits || (has_row && archived.is_some());
    let body =
        if needs_body { bodies::add_for_event(ctx, event, archived, messages + u64::from(has_row))? } else { None };
    if has_row {
        event_rows::insert(ctx, sequence, event, references + chains, body)?;
    }
    direct(ctx, sequence, (event, body), stamp)?;
    Ok(sequence)
}

// INVARIANT SH-8: while a lane is detached, each new event for its target gets a reference when it is applied.
fn reference(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    (event, stamp): (&Event, &Stamp),
    skip: &[u64],
) -> Result<u32, Error> {
    let mut targets = Vec::new();
    for rule in &stamp.rules {
        let lanes = ctx.lanes_of(*rule)?.iter();
        let pending =
            lanes.filter(|lane| lane.created_at <= stamp.control_index && !is_tracked_apart(stamp, lane.target));
        targets.extend(pending.map(|lane| lane.target).filter(|target| !skip.contains(target)));
    }
    let mut owners = 0;
    for target in targets {
        references::add(ctx, [target, sequence], &RefRow::default(), is_sized(&event.frame))?;
        ctx.effect(Effect::RefsAdded { target: Uid(target) });
        owners += 1;
    }
    Ok(owners)
}

// INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
fn why_gone(
    ctx: &mut ShardApplyContext<'_, '_>,
    event: &Event,
    direct: &DirectTarget,
) -> Result<Option<&'static str>, Error> {
    if ctx.has_tombstone(event.bus)? {
        return Ok(Some("bus-gone"));
    }
    Ok(ctx.has_tombstone(direct.queue)?.then_some("queue-gone"))
}

fn direct(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    (event, body): (&Event, Option<BodyRef>),
    stamp: &Stamp,
) -> Result<(), Error> {
    for direct in &stamp.direct {
        let end = match why_gone(ctx, event, direct)? {
            Some(reason) => ctx.outcome(FinalStatus::Cancelled, reason),
            None => {
                let message = messages::add_direct(ctx, (direct.queue, sequence, direct.target), (event, body))?;
                size::message_added(ctx, message.position, &message.row)?;
                ctx.outcome(FinalStatus::Delivered, "")
            }
        };
        ctx.count_outcome(sequence, direct.target, &end)?;
    }
    Ok(())
}

/// Deletes a dead letter and appends its event in one step. Appends nothing if the dead letter is already gone.
/// A copy is appended in any case. One that a queue's consumer holds stays, and gets the sequence number zero.
pub(super) fn redeliver(ctx: &mut ShardApplyContext<'_, '_>, redeliver: &Redeliver) -> Result<Reply, Error> {
    let Some(event) = &redeliver.event else { return Ok(Reply::Appended(Vec::new())) };
    let Redeliver { queue, sequence, target, .. } = *redeliver;
    if queue != 0 {
        match messages::get(ctx, (queue, sequence, target))? {
            None => return Ok(Reply::Appended(Vec::new())),
            Some(message) if message.row.due_ms > ctx.meta.time_ms => return Ok(Reply::Appended(vec![Sequence(0)])),
            Some(_) if redeliver.is_check => return Ok(Reply::Noted),
            Some(message) => queue::remove(ctx, &message, MessageSteps::of(StepKind::Deleted, queue))?,
        }
    } else if redeliver.is_check {
        let exists = ctx.contains(&rows::dead_letter(event.bus, sequence, target))?;
        return Ok(if exists { Reply::Noted } else { Reply::Appended(Vec::new()) });
    } else if !redeliver.is_copy && !take_dead_letter(ctx, event.bus, rows::dead_letter(event.bus, sequence, target))? {
        return Ok(Reply::Appended(Vec::new()));
    }
    let sequence = Sequence(append_event(ctx, event, &redeliver.skip)?);
    // A released event may match nothing.
    if sequence.0 > 0 {
        ctx.skip_targets(sequence.0, &redeliver.skip);
        ctx.effect(Effect::Appended { first: sequence, last: sequence });
    }
    Ok(Reply::Appended(vec![sequence]))
}

/// Deletes a dead letter of `bus`, and returns whether it existed.
pub(super) fn take_dead_letter(ctx: &mut ShardApplyContext<'_, '_>, bus: u64, key: Key) -> Result<bool, Error> {
    let Some(row) = ctx.fetch::<DeadLetterRow>(&key)? else { return Ok(false) };
    let message = row.message.unwrap_or_default();
    usage::removed(ctx, (Stored::DeadLetter, bus, rows::number(&key, 1)?), message.counted_bytes());
    bodies::release(ctx, message.body)?;
    ctx.delete(key);
    // INVARIANT SH-6: the bus's count row holds the number of its dead letters.
    let held = &mut ctx.count(bus)?.held;
    *held = held.checked_sub(1).ok_or(Error::Inconsistent { table: Table::Counts, invariant: "SH-6" })?;
    Ok(true)
}
