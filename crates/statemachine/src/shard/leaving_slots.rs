//! Lets a slot leave this group one key at a time, so that no key ever has waiting events in two groups.
//!
//! While a slot moves, its puts still come here first. The group answers those whose token it knows, and stores those
//! whose key is *pinned*, because an earlier event of that key still waits for an ordered target. It turns the others
//! away, and the node that took the put sends them to the slot's destination. No delivery waits for another group, and a
//! blocked key holds back only itself.

use super::apply_context::ShardApplyContext;
use super::chain::{Chain, INCONSISTENT};
use super::reply::Reply;
use super::{Error, append, rows};
use crate::codec::shard::slots::{KeyPin, LeavingSlotRow, MoveStep, PinRow, Slots};
use crate::codec::shard::{Event, OrderStamp, SEQUENCE_COUNTER, Token};
use crate::key::{Key, Part};
use crate::ports::tables::Read;
use crate::table_ids::Table;

pub(super) fn slot_key(slot: u32) -> Key {
    Key::new(Table::LeavingSlots, [Part::Number(slot.into())])
}

fn pin_key(slot: u32, key: &[u8]) -> Result<Key, Error> {
    let [first, second] = rows::halves(key.try_into().map_err(|_| INCONSISTENT)?);
    Ok(Key::new(Table::PinnedKeys, [slot.into(), first, second].map(Part::Number)))
}

fn order_of(event: &Event) -> Option<&OrderStamp> {
    event.stamp.as_ref()?.order.as_deref()
}

/// Returns the slot of an event's key, or else that of its token.
pub(super) fn slot_of(event: &Event, token: Option<&Token>) -> Option<u32> {
    order_of(event).map_or_else(|| token?.slot, |order| order.slot)
}

fn leaving(ctx: &ShardApplyContext<'_, '_>, slot: Option<u32>) -> Result<Option<(u32, LeavingSlotRow)>, Error> {
    let Some(slot) = slot.filter(|_| ctx.meta.leaving_slots > 0) else { return Ok(None) };
    Ok(ctx.fetch(&slot_key(slot))?.map(|row| (slot, row)))
}

/// Whether a new event belongs to its slot's destination.
// INVARIANT SH-27: in a closed slot, a key that has no pin never gets one.
pub(super) fn has_left(ctx: &mut ShardApplyContext<'_, '_>, event: &Event, slot: Option<u32>) -> Result<bool, Error> {
    let Some((slot, _)) = leaving(ctx, slot)?.filter(|(_, row)| row.is_closed) else { return Ok(false) };
    order_of(event).map_or(Ok(true), |order| unpin(ctx, slot, &order.key))
}

/// Removes a key's pin unless an event waits. Returns whether the key has no pin now.
fn unpin(ctx: &mut ShardApplyContext<'_, '_>, slot: u32, key: &[u8]) -> Result<bool, Error> {
    let Some(row) = ctx.fetch::<PinRow>(&pin_key(slot, key)?)? else { return Ok(true) };
    if has_waiting_event(ctx.rows(), key, &row.targets)? {
        return Ok(false);
    }
    ctx.delete(pin_key(slot, key)?);
    Ok(true)
}

pub(super) fn has_waiting_event(read: &dyn Read, key: &[u8], targets: &[u64]) -> Result<bool, Error> {
    for target in targets {
        if Chain::of(*target, key)?.row(read)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Pins a key whose events wait for these targets, if its slot is leaving.
pub(super) fn pin(
    ctx: &mut ShardApplyContext<'_, '_>,
    slot: Option<u32>,
    key: &[u8],
    targets: &[u64],
) -> Result<(), Error> {
    let Some((slot, row)) = leaving(ctx, slot)? else { return Ok(()) };
    let stored: Option<PinRow> = ctx.fetch(&pin_key(slot, key)?)?;
    if row.is_closed && stored.is_none() {
        return Ok(());
    }
    let mut pin = stored.unwrap_or_default();
    let known = pin.targets.len();
    pin.targets.extend(targets);
    pin.targets.sort_unstable();
    pin.targets.dedup();
    if pin.targets.len() > known {
        ctx.put(pin_key(slot, key)?, &pin);
    }
    Ok(())
}

/// Notes that this group must see the repeats of a put for `kept_ms`.
pub(super) fn expect_repeats(
    ctx: &mut ShardApplyContext<'_, '_>,
    slot: Option<u32>,
    kept_ms: u64,
) -> Result<(), Error> {
    let until_ms = ctx.meta.time_ms.saturating_add(kept_ms);
    if slot.is_some() {
        ctx.meta.slot_tokens_until_ms = ctx.meta.slot_tokens_until_ms.max(until_ms);
    }
    if let Some((slot, row)) = leaving(ctx, slot)?.filter(|(_, row)| row.is_closed && row.tokens_until_ms < until_ms) {
        ctx.put(slot_key(slot), &LeavingSlotRow { tokens_until_ms: until_ms, ..row });
    }
    Ok(())
}

pub(super) fn step(ctx: &mut ShardApplyContext<'_, '_>, step: &MoveStep) -> Result<Reply, Error> {
    match step {
        MoveStep::RaiseSequence(least) => raise_sequence(ctx, *least),
        MoveStep::Prepare(slots) => prepare(ctx, slots)?,
        MoveStep::Pin(keys) => {
            keys.pins.iter().try_for_each(|KeyPin { slot, key, targets }| pin(ctx, Some(*slot), key, targets))?
        }
        MoveStep::Close(slots) => close(ctx, slots)?,
        MoveStep::Unpin(keys) => keys.pins.iter().try_for_each(|it| unpin(ctx, it.slot, &it.key).map(drop))?,
    }
    Ok(Reply::Noted)
}

/// Only the counter matters, because the high bits of a public sequence number are the same in all groups.
fn raise_sequence(ctx: &mut ShardApplyContext<'_, '_>, least: u64) {
    let before = ctx.meta.next_sequence;
    ctx.meta.next_sequence = before.max(before & !SEQUENCE_COUNTER | least & SEQUENCE_COUNTER);
    append::report_since(ctx, before);
}

fn prepare(ctx: &mut ShardApplyContext<'_, '_>, slots: &Slots) -> Result<(), Error> {
    for &slot in &slots.slots {
        if leaving(ctx, Some(slot))?.is_none() {
            ctx.meta.leaving_slots += 1;
            ctx.put(slot_key(slot), &LeavingSlotRow::default());
        }
    }
    Ok(())
}

fn close(ctx: &mut ShardApplyContext<'_, '_>, slots: &Slots) -> Result<(), Error> {
    let tokens_until_ms = slots.tokens_until_ms.max(ctx.meta.slot_tokens_until_ms);
    for &slot in &slots.slots {
        if leaving(ctx, Some(slot))?.is_some_and(|(_, row)| !row.is_closed) {
            ctx.put(slot_key(slot), &LeavingSlotRow { is_closed: true, tokens_until_ms });
        }
    }
    Ok(())
}
