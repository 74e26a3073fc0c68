//! Remembers what each attempt of a put has stored, for a client that has missed the reply.
//!
//! An attempt can go to any group, where it costs one row and no read. Only a client that is in doubt pays more: it
//! closes the attempt in all groups, which tells it what was stored and keeps a late proposal from storing the rest.
//!
//! Automatic retries do not use tokens, because a token ties its put to one group, and a token per entry would scatter
//! a call over many groups. The price is that all groups must answer a client that is in doubt.

use bascule_model::time::Millis;

use super::apply_context::ShardApplyContext;
use super::reply::Reply;
use super::token::Lookup;
use super::{Error, read, rows, token};
use crate::codec;
use crate::codec::shard::{MetaRow, StoreCode, StoreResult, StoreResults, Token, TokenRow};
use crate::key::{Key, Part, Range};
use crate::limits::{EXPIRE_TOKENS_LIMIT_ROWS, PUT_ATTEMPT_KEPT_MS, PUT_ATTEMPT_PERIOD_MS, SHARD_GROUPS_LIMIT_COUNT};
use crate::ports::tables::Read;
use crate::table_ids::Table;

/// A closed attempt is a token of this bus.
pub const CLOSED_ATTEMPTS_BUS: u64 = u64::MAX - 1;

/// Two commands of a put, and one for each time that its events were turned away.
const MOST_COMMANDS: usize = 2 + SHARD_GROUPS_LIMIT_COUNT as usize;

/// The start of an attempt's keys. The period comes first, so that old rows need no index to be found.
fn prefix(period: u64, mac: [u8; 16]) -> [u64; 2] {
    let [first, second] = rows::halves(mac);
    [(period << 32) | (first >> 32), second]
}

const fn oldest_period(time_ms: u64) -> u64 {
    time_ms.saturating_sub(PUT_ATTEMPT_KEPT_MS) / PUT_ATTEMPT_PERIOD_MS
}

pub(super) fn is_closed(ctx: &ShardApplyContext<'_, '_>, attempt: &[u8]) -> Result<bool, Error> {
    let Ok(mac) = attempt.try_into() else { return Ok(false) };
    Ok(ctx.meta.time_ms < ctx.meta.closed_until_ms && ctx.contains(&rows::token(CLOSED_ATTEMPTS_BUS, mac))?)
}

pub(super) fn record(ctx: &mut ShardApplyContext<'_, '_>, attempt: &[u8], results: &[StoreResult]) {
    let Ok(mac) = attempt.try_into() else { return };
    let results: Vec<_> = results
        .iter()
        .filter(|result| matches!(result.code(), StoreCode::Stored | StoreCode::Repeated))
        .cloned()
        .collect();
    // A put can send several commands to one group: its events with a key, the others, and those whose slot has moved.
    let Some(position) = results.first().map(|first| u64::from(first.position)) else { return };
    let [first, second] = prefix(ctx.meta.time_ms / PUT_ATTEMPT_PERIOD_MS, mac);
    ctx.put(Key::new(Table::PutAttempts, [first, second, position].map(Part::Number)), &StoreResults { results });
}

pub(super) fn close(ctx: &mut ShardApplyContext<'_, '_>, token: &Token) -> Result<Reply, Error> {
    match token::look_up(ctx, token)? {
        Lookup::Full => return Ok(Reply::TokensFull),
        Lookup::New => token::record(ctx, token, TokenRow::default())?,
        Lookup::Known(_) => {}
    }
    let (now_ms, mut results) = (ctx.meta.time_ms, Vec::new());
    ctx.meta.closed_until_ms = ctx.meta.closed_until_ms.max(now_ms.saturating_add(token.kept_ms));
    for period in oldest_period(now_ms)..=now_ms / PUT_ATTEMPT_PERIOD_MS {
        for (_, row) in
            ctx.scan(&Range::all(Table::PutAttempts, prefix(period, token::mac_of(token)?)), MOST_COMMANDS)?
        {
            results.extend(codec::decode::<StoreResults>(&row)?.results);
        }
    }
    Ok(Reply::Results(results))
}

fn expired(meta: &MetaRow, time_ms: u64) -> Range {
    let to = (oldest_period(time_ms) << 32).max(meta.attempts_from);
    Range { from: Some(meta.attempts_from), to: Some(to), ..Range::all(Table::PutAttempts, []) }
}

/// Deletes some expired attempts and tokens.
pub(super) fn expire(ctx: &mut ShardApplyContext<'_, '_>) -> Result<Reply, Error> {
    let found = ctx.scan(&expired(&ctx.meta, ctx.meta.time_ms), EXPIRE_TOKENS_LIMIT_ROWS)?;
    let is_full = found.len() == EXPIRE_TOKENS_LIMIT_ROWS;
    for (key, _) in found {
        ctx.meta.attempts_from = rows::number(&key, 0)?;
        ctx.delete(key);
    }
    Ok(Reply::Measured { more: token::sweep_expired(ctx, EXPIRE_TOKENS_LIMIT_ROWS)? || is_full })
}

/// Whether attempts or tokens have expired. It is never so below feature level 3.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn has_expired(read: &dyn Read, now: Millis) -> Result<bool, Error> {
    let meta = read::meta(read)?;
    let has_tokens = meta.tokens_from_ms > 0 && !read.scan(&token::expired(&meta, now.0), 1)?.is_empty();
    Ok(has_tokens || !read.scan(&expired(&meta, now.0), 1)?.is_empty())
}
