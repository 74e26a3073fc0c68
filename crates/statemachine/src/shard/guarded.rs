//! Appends events that each get their own result, because they have a token, an ordering key or an attempt's id.

use super::apply_context::ShardApplyContext;
use super::reply::Reply;
use super::{Error, append, leaving_slots, put_attempts, quarantine, token};
use crate::codec::shard::{Event, Guards, StoreCode, StoreResult, Token, TokenRow, public_sequence};

pub(super) fn append(ctx: &mut ShardApplyContext<'_, '_>, events: &[Event], guards: &Guards) -> Result<Reply, Error> {
    let (first, is_closed) = (ctx.meta.next_sequence, put_attempts::is_closed(ctx, &guards.attempt)?);
    let (mut results, mut failed_keys) = (Vec::with_capacity(events.len()), Vec::new());
    for (event, guard) in events.iter().zip(&guards.events) {
        let key = event.stamp.as_ref().and_then(|stamp| stamp.order.as_ref()).map(|order| &order.key);
        let result = if is_closed {
            token::refused(StoreCode::AttemptClosed)
        } else if key.is_some_and(|key| failed_keys.contains(&key)) {
            token::refused(StoreCode::PredecessorFailed)
        } else {
            store(ctx, event, guard.token.as_deref(), &guard.skip)?
        };
        failed_keys.extend(key.filter(|_| result.id.is_empty() && result.code() != StoreCode::Moved));
        results.push(StoreResult { position: guard.position, ..result });
    }
    put_attempts::record(ctx, &guards.attempt, &results);
    append::report_since(ctx, first);
    Ok(Reply::Results(results))
}

/// Appends one event, unless its token is known, its key has left the group or it has no room.
pub(super) fn store(
    ctx: &mut ShardApplyContext<'_, '_>,
    event: &Event,
    token: Option<&Token>,
    skip: &[u64],
) -> Result<StoreResult, Error> {
    let slot = leaving_slots::slot_of(event, token);
    let has_left = leaving_slots::has_left(ctx, event, slot)?;
    if let Some(token) = token
        && let Some(result) = token::result_unless_new(ctx, token)?
        && !(has_left && result.code() == StoreCode::TokensFull)
    {
        return Ok(result);
    }
    if has_left {
        return Ok(token::refused(StoreCode::Moved));
    }
    if quarantine::lacks_room(ctx, event)? {
        return Ok(token::refused(StoreCode::NoRoom));
    }
    let sequence = append::append_event(ctx, event, skip)?;
    if sequence > 0 && !skip.is_empty() {
        ctx.skip_targets(sequence, skip);
    }
    let keyed = event.stamp.as_ref().filter(|stamp| stamp.order.is_some() && stamp.quarantine().is_none());
    let sequence = keyed.map_or(0, |stamp| public_sequence(stamp.control_index, sequence));
    if let Some(token) = token {
        token::record(ctx, token, TokenRow { sequence, ..TokenRow::default() })?;
        leaving_slots::expect_repeats(ctx, slot, token.kept_ms)?;
    }
    Ok(StoreResult { code: StoreCode::Stored.into(), position: 0, id: event.event_id.clone(), sequence })
}
