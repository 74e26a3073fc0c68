//! Deduplicates puts by client token: a repeat gets the original event's id.

use bascule_model::uid::Sequence;

use crate::codec;
use crate::codec::shard::{Append, MetaRow, OriginKind, StoreCode, StoreResult, Token, TokenRow, TokenShare};
use crate::key::{Part, Range};
use crate::limits::{OUTSIDE_TOKENS_LIMIT_ROWS, TOKEN_SWEEP_AHEAD_MS, TOKEN_SWEEP_LIMIT_ROWS, TOKENS_LIMIT_ROWS};
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::Reply;
use crate::shard::{Error, append, leaving_slots, quarantine, rows, usage};
use crate::table_ids::Table;

const INCONSISTENT: Error = Error::Inconsistent { table: Table::Tokens, invariant: "SH-9" };

/// What a group knows of a token.
pub(super) enum Lookup {
    New,
    Known(TokenRow),
    /// It is new, but there is no room for it.
    Full,
}

/// Appends at most once per token. The token is stored even for an unmatched event, so that a repeat gets the same id.
pub(super) fn append(ctx: &mut ShardApplyContext<'_, '_>, append: &Append, token: &Token) -> Result<Reply, Error> {
    sweep_for(ctx, token)?;
    let mac = mac_of(token)?;
    if let Some(floor) = token.run_floor {
        // A late proposal, such as a former leader's, may be for a run whose token is gone. If not, it is tried again.
        let stamp = append.events.first().and_then(|event| event.stamp.as_ref());
        if stamp.is_none_or(|stamp| stamp.control_index < ctx.meta.run_floor) {
            return Ok(Reply::TokensFull);
        }
        ctx.meta.run_floor = ctx.meta.run_floor.max(floor);
    }
    if let Ok(replaced) = token.replaces.as_ref().try_into() {
        let row = ctx.fetch::<TokenRow>(&rows::token(token.bus, replaced))?.filter(|_| replaced != mac);
        if let Some(row) = row {
            remove(ctx, token.bus, replaced, row.until_ms)?;
        }
    }

    let is_outside =
        append.origin.as_ref().is_some_and(|origin| matches!(origin.kind(), OriginKind::Webhook | OriginKind::Partner));
    let limit = if is_outside { OUTSIDE_TOKENS_LIMIT_ROWS } else { TOKENS_LIMIT_ROWS };
    let slot = append.events.first().and_then(|event| leaving_slots::slot_of(event, Some(token)));
    let has_left = append.events.first().map_or(Ok(false), |event| leaving_slots::has_left(ctx, event, slot))?;
    match find(ctx, token, limit)? {
        Lookup::Known(row) if row.content != token.content => return Ok(Reply::TokenReused),
        Lookup::Known(row) => return row.event_id.as_ref().try_into().map(Reply::Repeated).map_err(|_| INCONSISTENT),
        _ if has_left => return Ok(Reply::Moved),
        Lookup::Full => return Ok(Reply::TokensFull),
        Lookup::New => {}
    }
    // Its sender is told that it was refused, so a repeat must not count as stored.
    if let [event] = append.events.as_slice()
        && quarantine::lacks_room(ctx, event)?
    {
        return Ok(Reply::Appended(vec![Sequence(0)]));
    }
    record(ctx, token, TokenRow::default())?;
    leaving_slots::expect_repeats(ctx, slot, token.kept_ms)?;
    append::append(ctx, append)
}

pub(super) fn mac_of(token: &Token) -> Result<[u8; 16], Error> {
    token.mac.as_ref().try_into().map_err(|_| INCONSISTENT)
}

fn sweep_for(ctx: &mut ShardApplyContext<'_, '_>, token: &Token) -> Result<(), Error> {
    if token.share.is_some() {
        ctx.meta.tokens_from_ms = ctx.meta.tokens_from_ms.max(1);
    }
    sweep_expired(ctx, TOKEN_SWEEP_LIMIT_ROWS).map(drop)
}

/// Deletes some expired tokens, and says what the group knows of this one.
pub(super) fn look_up(ctx: &mut ShardApplyContext<'_, '_>, token: &Token) -> Result<Lookup, Error> {
    sweep_for(ctx, token)?;
    find(ctx, token, OUTSIDE_TOKENS_LIMIT_ROWS)
}

/// `limit` applies to a token that counts for no account.
fn find(ctx: &mut ShardApplyContext<'_, '_>, token: &Token, limit: u64) -> Result<Lookup, Error> {
    let mac = mac_of(token)?;
    match ctx.fetch::<TokenRow>(&rows::token(token.bus, mac))? {
        Some(row) if row.until_ms > ctx.meta.time_ms => return Ok(Lookup::Known(row)),
        Some(old) => remove(ctx, token.bus, mac, old.until_ms)?,
        None => {}
    }
    let is_full = token.share.map_or(Ok(ctx.meta.tokens >= limit), |share| usage::has_all_its_tokens(ctx, share))?;
    Ok(if is_full { Lookup::Full } else { Lookup::New })
}

/// Returns the result of an event or message that its token keeps from being stored.
pub(super) fn result_unless_new(
    ctx: &mut ShardApplyContext<'_, '_>,
    token: &Token,
) -> Result<Option<StoreResult>, Error> {
    Ok(match look_up(ctx, token)? {
        Lookup::New => None,
        Lookup::Full => Some(refused(StoreCode::TokensFull)),
        Lookup::Known(row) if row.content != token.content => Some(refused(StoreCode::TokenReused)),
        Lookup::Known(row) => Some(StoreResult {
            code: StoreCode::Repeated.into(),
            position: 0,
            id: row.event_id,
            sequence: row.sequence,
        }),
    })
}

pub(super) fn refused(code: StoreCode) -> StoreResult {
    StoreResult { code: code.into(), ..StoreResult::default() }
}

/// Stores a new token. `more` has the fields of its row that the token does not give.
pub(super) fn record(ctx: &mut ShardApplyContext<'_, '_>, token: &Token, more: TokenRow) -> Result<(), Error> {
    let (mac, until_ms) = (mac_of(token)?, ctx.meta.time_ms.saturating_add(token.kept_ms));
    ctx.meta.tokens_from_ms = ctx.meta.tokens_from_ms.min(until_ms.max(1));
    // INVARIANT SH-9: each token has one `TokenAges` row at its expiry time, and counts for its account or in the meta row.
    let row = TokenRow { event_id: token.event_id.clone(), content: token.content.clone(), until_ms, ..more };
    ctx.put(rows::token(token.bus, mac), &row);
    let age = rows::token_age(until_ms, token.bus, mac);
    if let Some(share) = token.share {
        ctx.put(age, &TokenShare { accounts: 0, capacity: 0, ..share });
        usage::count_token(ctx, share, 1);
    } else {
        ctx.mark(age);
        ctx.meta.tokens += 1;
    }
    Ok(())
}

/// The index rows of the tokens that have expired at this time.
pub(super) fn expired(meta: &MetaRow, time_ms: u64) -> Range {
    let to = time_ms.saturating_add(1).max(meta.tokens_from_ms);
    Range { from: Some(meta.tokens_from_ms), to: Some(to), ..Range::all(Table::TokenAges, []) }
}

/// Deletes the oldest expired tokens. Returns whether there may be more.
pub(super) fn sweep_expired(ctx: &mut ShardApplyContext<'_, '_>, limit_rows: usize) -> Result<bool, Error> {
    let (now_ms, has_bound) = (ctx.meta.time_ms, ctx.meta.tokens_from_ms > 0);
    if ctx.meta.tokens_from_ms > now_ms {
        return Ok(false);
    }
    let last_ms = if has_bound { now_ms.saturating_add(TOKEN_SWEEP_AHEAD_MS) } else { now_ms };
    let found = ctx.scan(&expired(&ctx.meta, last_ms), limit_rows)?;
    for (key, _) in &found {
        let [Part::Number(until_ms), Part::Number(bus), Part::Bytes(mac)] = *key.parts.as_slice() else {
            return Err(Error::Inconsistent { table: Table::TokenAges, invariant: "SH-9" });
        };
        if has_bound {
            ctx.meta.tokens_from_ms = until_ms;
        }
        if until_ms > now_ms {
            return Ok(false);
        }
        remove(ctx, bus, mac, until_ms)?;
    }
    if has_bound && found.len() < limit_rows {
        ctx.meta.tokens_from_ms = last_ms;
    }
    Ok(found.len() == limit_rows)
}

fn remove(ctx: &mut ShardApplyContext<'_, '_>, bus: u64, mac: [u8; 16], until_ms: u64) -> Result<(), Error> {
    let age = rows::token_age(until_ms, bus, mac);
    match ctx.rows().get(&age)?.filter(|row| !row.is_empty()) {
        Some(share) => usage::count_token(ctx, codec::decode(&share)?, -1),
        None => ctx.meta.tokens = ctx.meta.tokens.saturating_sub(1),
    }
    ctx.delete(rows::token(bus, mac));
    ctx.delete(age);
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::codec::shard::{Command, Entry, Event, Kind, Origin, Stamp};
    use crate::overlay::{InMemory, Overlay};
    use crate::ports::tables::Read as _;
    use crate::shard::{apply, read};

    const KEPT_MS: u64 = 100;

    fn put(rows: &mut InMemory, time_ms: u64, mac: u8, content: u8, wanted: bool) -> Reply {
        put_over(rows, time_ms, (mac, None), content, wanted)
    }

    fn put_over(
        rows: &mut InMemory,
        time_ms: u64,
        (mac, replaces): (u8, Option<u8>),
        content: u8,
        wanted: bool,
    ) -> Reply {
        let event = Event {
            event_id: Bytes::copy_from_slice(&[content; 16]),
            arrival_id: Bytes::copy_from_slice(&[content; 16]),
            bus: 1,
            stamp: Some(Stamp { rules: [10].into(), ..Stamp::default() }),
            frame: Bytes::from_static(b"sealed"),
        };
        let token = Token {
            bus: 1,
            mac: Bytes::copy_from_slice(&[mac; 16]),
            content: Bytes::copy_from_slice(&[content; 16]),
            event_id: event.event_id.clone(),
            kept_ms: KEPT_MS,
            replaces: replaces.map_or_else(Bytes::new, |mac| Bytes::copy_from_slice(&[mac; 16])),
            run_floor: None,
            share: None,
            slot: None,
        };
        let append =
            Append { events: wanted.then_some(event).into_iter().collect(), token: Some(token), ..Append::default() };
        let entry = Entry { time_ms, only_in_term: 0, commands: vec![Command { kind: Some(Kind::Append(append)) }] };
        let mut overlay = Overlay::over(rows);
        let mut replies = apply(&mut overlay, 1, &entry).unwrap().replies;
        let batch = overlay.into_batch();
        rows.write(batch);
        replies.pop().unwrap()
    }

    fn tokens(rows: &InMemory) -> (u64, usize, usize) {
        let count = |table| rows.scan(&Range::all(table, []), 1_000).unwrap().len();
        (read::meta(rows).unwrap().tokens, count(Table::Tokens), count(Table::TokenAges))
    }

    #[test]
    fn repeated_token_returns_the_first_event() {
        let mut rows = InMemory::default();
        let told = |sequence| Reply::Appended(vec![Sequence(sequence)]);
        assert_eq!(put(&mut rows, 1_000, 1, 7, true), told(1));
        assert_eq!(put(&mut rows, 1_099, 1, 7, true), Reply::Repeated([7; 16]));
        assert_eq!(put(&mut rows, 1_099, 1, 8, true), Reply::TokenReused);
        assert_eq!(put(&mut rows, 1_099, 2, 8, true), told(2));
        assert_eq!(tokens(&rows), (2, 2, 2));
        // An expired token can be used again.
        assert_eq!(put(&mut rows, 1_100, 1, 9, true), told(3));
        assert_eq!(put(&mut rows, 1_100, 1, 9, true), Reply::Repeated([9; 16]));
        // The token of an unmatched event is stored too.
        assert_eq!(put(&mut rows, 1_100, 3, 4, false), Reply::Appended(Vec::new()));
        assert_eq!(put(&mut rows, 1_100, 3, 4, false), Reply::Repeated([4; 16]));
        assert_eq!(tokens(&rows), (3, 3, 3));
    }

    #[test]
    fn obsolete_token_is_deleted_by_its_replacement() {
        let mut rows = InMemory::default();
        put(&mut rows, 1_000, 1, 1, true);
        for mac in 2..50 {
            put_over(&mut rows, 1_000, (mac, Some(mac - 1)), mac, true);
            assert_eq!(put_over(&mut rows, 1_000, (mac, Some(mac)), mac, true), Reply::Repeated([mac; 16]));
            assert_eq!(tokens(&rows), (1, 1, 1));
        }
        // Replacing an unknown token has no effect.
        put_over(&mut rows, 1_000, (60, Some(59)), 60, true);
        assert_eq!(tokens(&rows), (2, 2, 2));
    }

    #[test]
    fn webhooks_leave_room_for_the_tokens_of_schedules() {
        for (kind, is_full) in [(OriginKind::Webhook, true), (OriginKind::Schedule, false)] {
            let stored = InMemory::default();
            let meta = MetaRow { tokens: OUTSIDE_TOKENS_LIMIT_ROWS, ..read::meta(&stored).unwrap() };
            let mut overlay = Overlay::over(&stored);
            overlay.put(rows::meta(), crate::codec::encode(&meta));
            let id = || Bytes::from_static(&[1; 16]);
            let token = Some(Token { bus: 1, mac: id(), content: id(), event_id: id(), ..Token::default() });
            let append = Append {
                events: Vec::new(),
                token,
                origin: Some(Origin::of(kind, String::new())),
                guards: None,
                defers_index: false,
            };
            let commands = vec![Command { kind: Some(Kind::Append(append)) }];
            let replies = apply(&mut overlay, 1, &Entry { time_ms: 1, only_in_term: 0, commands }).unwrap().replies;
            assert_eq!(replies == [Reply::TokensFull], is_full, "{replies:?}");
        }
    }

    #[test]
    fn expired_tokens_are_deleted_faster_than_new_ones_arrive() {
        let mut rows = InMemory::default();
        for mac in 0..100 {
            put(&mut rows, 1_000, mac, mac, true);
        }
        assert_eq!(tokens(&rows), (100, 100, 100));
        for mac in 100..150 {
            put(&mut rows, 2_000, mac, mac, true);
        }
        assert_eq!(tokens(&rows), (50, 50, 50));
    }
}
