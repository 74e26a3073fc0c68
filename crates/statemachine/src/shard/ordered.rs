//! Lets an ordered target have one event of each key at a time.
//!
//! Only the head of a key's chain has a reference, so retries, pauses and batches have nothing to reorder.
//! A follower's age starts when it becomes the head, so that one bad event does not make all the others expire.

use bascule_model::uid::{Sequence, Uid};

use super::apply_context::{ShardApplyContext, stamp};
use super::chain::{Chain, INCONSISTENT};
use super::reply::{Effect, HeadNews, Reply};
use super::{Error, blocked_keys, event_rows, read, references};
use crate::codec::shard::{ChainRow, FinalStatus, Outcome, RefRow, Stamp, UnblockKey};
use crate::limits::CANCEL_FOLLOWERS_LIMIT_ROWS;
use crate::table_ids::Table;

/// Adds a new event to the chain of each ordered target. Returns how many those are, and whether it waits in any.
// INVARIANT SH-23: each member of a target's chain counts as an owner of its event, and only the head has a reference.
pub(super) fn join(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    stamp: &Stamp,
    skip: &[u64],
) -> Result<(u32, bool), Error> {
    let (mut owners, mut waits) = (0, false);
    let Some(order) = &stamp.order else { return Ok((owners, waits)) };
    for &target in order.targets.iter().filter(|target| skip.binary_search(target).is_err()) {
        let row = Chain::of(target, &order.key)?.push(ctx, sequence)?;
        owners += 1;
        if row.followers == 0 {
            promote(ctx, target, row)?;
            continue;
        }
        waits = true;
        ctx.count(target)?.followers += 1;
        if row.followers == 1 {
            report(ctx, target, row.head, HeadNews::Awaited);
        }
    }
    Ok((owners, waits))
}

/// Removes a head whose delivery has ended, and gives the next event its reference.
pub(super) fn advance(
    ctx: &mut ShardApplyContext<'_, '_>,
    sequence: u64,
    target: u64,
    key: &[u8],
) -> Result<(), Error> {
    if let Some(row) = Chain::of(target, key)?.remove(ctx, sequence)? {
        let followers = &mut ctx.count(target)?.followers;
        *followers = followers.checked_sub(1).ok_or(INCONSISTENT)?;
        promote(ctx, target, row)?;
    }
    Ok(())
}

fn promote(ctx: &mut ShardApplyContext<'_, '_>, target: u64, row: ChainRow) -> Result<(), Error> {
    let head = RefRow { head_since_ms: Some(ctx.meta.time_ms), ..RefRow::default() };
    references::add(ctx, [target, row.head], &head, false)?;
    report(ctx, target, row.head, if row.followers > 0 { HeadNews::Awaited } else { HeadNews::Ready });
    Ok(())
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
        {
            ctx.end(row.head, outcome.target, &end)?;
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
