//! Reads which events hold back the others of their ordering key.

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};

use super::apply_context::stamp;
use super::chain::{Chain, INCONSISTENT};
use super::{Error, event_rows, read, rows};
use crate::codec::query::BlockedKeysQuery;
use crate::codec::shard::{EventName, KeyHead, KeyHeads, RefRow, Stamp};
use crate::key::Range;
use crate::limits::{BLOCKED_KEYS_SCAN_LIMIT_ROWS, KEY_BLOCKED_AFTER_MS};
use crate::ports::tables::Read;
use crate::table_ids::Table;

/// Returns the heads that have failed, or that have kept others waiting for a while.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn list(read: &dyn Read, query: BlockedKeysQuery, now: Millis) -> Result<KeyHeads, Error> {
    if let Some(event) = query.event {
        let head =
            find_head(read, query.target, event)?.map(|(sequence, row)| describe(read, query.target, sequence, row));
        return Ok(KeyHeads { heads: Vec::from_iter(head.transpose()?), next: None });
    }
    let found = read::refs_of(read, Uid(query.target), Sequence(query.from), BLOCKED_KEYS_SCAN_LIMIT_ROWS)?;
    let (mut heads, mut next) = (Vec::new(), found.get(BLOCKED_KEYS_SCAN_LIMIT_ROWS - 1).map(|(last, _)| last.0 + 1));
    for (sequence, reference) in found {
        if heads.len() >= query.limit_rows as usize {
            next = Some(sequence.0);
            break;
        }
        let has_failed = !reference.fault.is_empty();
        if reference.head_since_ms.is_some_and(|since| has_failed || now.since(Millis(since)) >= KEY_BLOCKED_AFTER_MS) {
            let head = describe(read, query.target, sequence.0, reference)?;
            heads.extend((has_failed || head.followers > 0).then_some(head));
        }
    }
    Ok(KeyHeads { heads, next })
}

/// Returns the head that a delivery waits for, if it does.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn blocker(read: &dyn Read, sequence: Sequence, stamp: &Stamp, target: Uid) -> Result<Option<KeyHead>, Error> {
    let Some(key) = stamp.key_for(target.0) else { return Ok(None) };
    if !Chain::of(target.0, key)?.contains(read, sequence.0)? || read::reference(read, target, sequence)?.is_some() {
        return Ok(None);
    }
    let mut holder = target.0;
    loop {
        let head = Chain::of(holder, key)?.row(read)?.ok_or(INCONSISTENT)?.head;
        if let Some(reference) = read::reference(read, Uid(holder), Sequence(head))? {
            let other_target = if holder == target.0 { 0 } else { holder };
            return Ok(Some(KeyHead { other_target, ..describe(read, holder, head, reference)? }));
        }
        holder = holder_of_destination(read, holder, head)?;
    }
}

/// Returns a target that has an earlier event than this head for the same destination.
fn holder_of_destination(read: &dyn Read, target: u64, head: u64) -> Result<u64, Error> {
    let order_of = |sequence| {
        let row = event_rows::read(read, sequence)?.ok_or(INCONSISTENT)?;
        row.event.and_then(|event| event.stamp?.order).ok_or(INCONSISTENT)
    };
    let order = order_of(head)?;
    let destination = order.destination_of(target).ok_or(INCONSISTENT)?;
    let first = Chain::of(destination, &order.key)?.row(read)?.filter(|row| row.head < head).ok_or(INCONSISTENT)?.head;
    for other in order_of(first)?.targets_of(destination) {
        if Chain::of(other, &order.key)?.contains(read, first)? {
            return Ok(other);
        }
    }
    Err(INCONSISTENT)
}

/// An event is stored more than once if it was sent again, and at most one copy is a head for the target.
pub(super) fn find_head(read: &dyn Read, target: u64, event: EventName) -> Result<Option<(u64, RefRow)>, Error> {
    let copies = Range::all(Table::EventIds, [event.bus, event.first, event.second]);
    for (key, _) in read.scan(&copies, BLOCKED_KEYS_SCAN_LIMIT_ROWS)? {
        let sequence = rows::number(&key, 3)?;
        if let Some(row) =
            read::reference(read, Uid(target), Sequence(sequence))?.filter(|row| row.head_since_ms.is_some())
        {
            return Ok(Some((sequence, row)));
        }
    }
    Ok(None)
}

fn describe(read: &dyn Read, target: u64, sequence: u64, reference: RefRow) -> Result<KeyHead, Error> {
    let row = event_rows::read(read, sequence)?.ok_or(INCONSISTENT)?;
    let order = stamp(&row)?.order_for(target).ok_or(INCONSISTENT)?;
    let mut followers = 0;
    for owner in order.destination_of(target).into_iter().chain([target]) {
        followers = followers.max(Chain::of(owner, &order.key)?.row(read)?.ok_or(INCONSISTENT)?.followers);
    }
    // A copy, so that the payload does not stay in memory.
    let event_id = row.event.unwrap_or_default().event_id.to_vec().into();
    Ok(KeyHead { event_id, reference, followers, other_target: 0 })
}
