//! Lets an ordered target, and all ordered targets with one destination together, have one event of each key at a time.
//!
//! A delivery is in two chains: that of its target, which keeps the order when the target gets another destination, and
//! that of its destination. Both are sorted by sequence number, so the oldest event of a key never waits.
//!
//! Only the head of a key's chain has a reference, so retries, pauses and batches have nothing to reorder.
//! A follower's age starts when it becomes the head, so that one bad event does not make all the others expire.

use std::collections::BTreeSet;

use bascule_model::uid::{Sequence, Uid};

use super::apply_context::{ShardApplyContext, stamp};
use super::chain::{Chain, INCONSISTENT};
use super::reply::{Effect, HeadNews, Reply};
use super::{Error, blocked_keys, event_rows, leaving_slots, read, references};
use crate::codec::shard::{ChainRow, FinalStatus, OrderStamp, Outcome, RefRow, Stamp, UnblockKey};
use crate::key::{Key, Part};
use crate::limits::CANCEL_FOLLOWERS_LIMIT_ROWS;
use crate::table_ids::Table;

/// Adds a new event to the chains of its ordered targets and of their destinations. Returns how many targets those
/// are, and whether it waits at any.
// INVARIANT SH-23: each member of a target's chain counts as an owner of its event, and only the head has a reference.
// It has none, but a row in `WaitingHeads`, until it is also the head of its destination's chain.
pub(super) fn join(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    stamp: &Stamp,
    skip: &[u64],
) -> Result<(u32, bool), Error> {
    let (mut owners, mut waits) = (0, false);
    let Some(order) = &stamp.order else { return Ok((owners, waits)) };
    leaving_slots::pin(ctx, order.slot, &order.key, &order.targets)?;
    let mut joined = BTreeSet::new();
    for &target in order.targets.iter().filter(|target| skip.binary_search(target).is_err()) {
        if let Some(destination) = order.destination_of(target).filter(|it| joined.insert(*it)) {
            join_destination(ctx, sequence, destination, &order.key)?;
        }
        let row = Chain::of(target, &order.key)?.push(ctx, sequence)?;
        owners += 1;
        if row.followers == 0 && promote_or_wait(ctx, target, row, order)? {
            continue;
        }
        waits = true;
        ctx.count(target)?.followers += 1;
        if row.followers == 1 && !ctx.contains(&waiting_head(target, row.head))? {
            report(ctx, target, row.head, HeadNews::Awaited);
        }
    }
    Ok((owners, waits))
}

fn join_destination(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    destination: u64,
    key: &[u8],
) -> Result<(), Error> {
    let row = Chain::of(destination, key)?.push(ctx, sequence)?;
    if row.followers == 1 {
        for target in order_of(ctx, row.head)?.targets_of(destination) {
            if references::get(ctx, [target, row.head])?.is_some() {
                report(ctx, target, row.head, HeadNews::Awaited);
            }
        }
    }
    Ok(())
}

/// Removes a head whose delivery has ended, and gives a reference to the events that waited only for it.
pub(super) fn advance(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    target: u64,
    order: &OrderStamp,
) -> Result<(), Error> {
    let next = Chain::of(target, &order.key)?.remove(ctx, sequence)?;
    if let Some(destination) = order.destination_of(target) {
        leave_destination(ctx, (sequence, target), destination, order)?;
    }
    let Some(row) = next else { return Ok(()) };
    let next_order = order_of(ctx, row.head)?;
    if promote_or_wait(ctx, target, row, &next_order)? {
        count_promotion(ctx, target)?;
    }
    Ok(())
}

/// An event is in its destination's chain once, until the last of its deliveries to that destination has ended.
fn leave_destination(
    ctx: &mut ShardApplyContext<'_, '_>,
    (sequence, ended): (u64, u64),
    destination: u64,
    order: &OrderStamp,
) -> Result<(), Error> {
    for other in order.targets_of(destination).filter(|other| *other != ended) {
        if Chain::of(other, &order.key)?.contains(ctx.rows(), sequence)? {
            return Ok(());
        }
    }
    let Some(next) = Chain::of(destination, &order.key)?.remove(ctx, sequence)? else { return Ok(()) };
    for target in order_of(ctx, next.head)?.targets_of(destination) {
        if ctx.contains(&waiting_head(target, next.head))? {
            ctx.delete(waiting_head(target, next.head));
            let own = Chain::of(target, &order.key)?.row(ctx.rows())?.ok_or(INCONSISTENT)?;
            promote(ctx, target, next.head, own.followers + next.followers > 0)?;
            count_promotion(ctx, target)?;
        }
    }
    Ok(())
}

/// Gives the new head of a target's chain its reference, unless an earlier event is pending for its destination.
/// Returns whether it did.
fn promote_or_wait(
    ctx: &mut ShardApplyContext<'_, '_>,
    target: u64,
    own: ChainRow,
    order: &OrderStamp,
) -> Result<bool, Error> {
    let shared = match order.destination_of(target) {
        Some(destination) => Chain::of(destination, &order.key)?.row(ctx.rows())?.ok_or(INCONSISTENT)?,
        None => own,
    };
    if shared.head == own.head {
        promote(ctx, target, own.head, own.followers + shared.followers > 0)?;
    } else {
        ctx.mark(waiting_head(target, own.head));
    }
    Ok(shared.head == own.head)
}

fn promote(ctx: &mut ShardApplyContext<'_, '_>, target: u64, sequence: u64, is_awaited: bool) -> Result<(), Error> {
    let head = RefRow { head_since_ms: Some(ctx.meta.time_ms), ..RefRow::default() };
    references::add(ctx, [target, sequence], &head, false)?;
    report(ctx, target, sequence, if is_awaited { HeadNews::Awaited } else { HeadNews::Ready });
    Ok(())
}

/// A target's `followers` are the members of its chains that have no reference.
fn count_promotion(ctx: &mut ShardApplyContext<'_, '_>, target: u64) -> Result<(), Error> {
    let followers = &mut ctx.count(target)?.followers;
    *followers = followers.checked_sub(1).ok_or(INCONSISTENT)?;
    Ok(())
}

fn order_of(ctx: &mut ShardApplyContext<'_, '_>, sequence: u64) -> Result<Box<OrderStamp>, Error> {
    let row = event_rows::get(ctx, sequence)?.ok_or(INCONSISTENT)?;
    row.event.and_then(|event| event.stamp?.order).ok_or(INCONSISTENT)
}

fn waiting_head(target: u64, sequence: u64) -> Key {
    Key::new(Table::WaitingHeads, [target, sequence].map(Part::Number))
}

fn report(ctx: &mut ShardApplyContext<'_, '_>, target: u64, sequence: u64, news: HeadNews) {
    ctx.effect(Effect::Head { target: Uid(target), sequence: Sequence(sequence), news });
}

/// Returns the chains of the deliveries that a checkpoint is about to cancel, because their target is gone.
pub(super) fn cancelled_chains<'a>(
    ctx: &mut ShardApplyContext<'_, '_>,
    outcomes: &'a [Outcome],
) -> Result<Vec<(&'a Outcome, Chain)>, Error> {
    let mut chains = Vec::new();
    for outcome in outcomes.iter().filter(|outcome| outcome.terminal() == FinalStatus::Cancelled) {
        if read::counts(ctx.rows(), Uid(outcome.target))?.followers > 0
            && let Some(event) = event_rows::get(ctx, outcome.sequence)?
            && let Some(key) = stamp(&event)?.key_for(outcome.target)
        {
            chains.push((outcome, Chain::of(outcome.target, key)?));
        }
    }
    Ok(chains)
}

/// Cancels more events of those chains. Otherwise each would take an entry of its own.
pub(super) fn cancel(ctx: &mut ShardApplyContext<'_, '_>, chains: &[(&Outcome, Chain)]) -> Result<(), Error> {
    let mut left = CANCEL_FOLLOWERS_LIMIT_ROWS;
    for (outcome, chain) in chains {
        let end = ctx.outcome(FinalStatus::Cancelled, &outcome.reason);
        while left > 0
            && let Some(row) = chain.row(ctx.rows())?
            && ctx.end(row.head, outcome.target, &end)?.is_some()
        {
            left -= 1;
        }
    }
    Ok(())
}

/// Tells the leader, who alone knows whether an attempt is in progress. Ending the delivery here could let the next
/// event overtake that attempt.
pub(super) fn unblock(ctx: &mut ShardApplyContext<'_, '_>, request: &UnblockKey) -> Result<Reply, Error> {
    let rows = ctx.rows_with_pages_of(Table::Refs);
    if let Some((sequence, _)) = blocked_keys::find_head(rows, request.target, request.event)? {
        report(ctx, request.target, sequence, if request.gives_up { HeadNews::GiveUp } else { HeadNews::Retry });
    }
    Ok(Reply::Noted)
}
