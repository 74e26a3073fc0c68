//! Deduplicates control requests: a repeat within a day gets the stored reply and changes nothing.

use bascule_model::fault::Fault;
use bascule_model::id;
use bytes::Bytes;

use crate::codec;
use crate::codec::control::rows::RequestRow;
use crate::codec::control::{Command, Kind};
use crate::control::Error;
use crate::control::limits::{REQUEST_KEPT_MS, REQUESTS_SWEPT_LIMIT_ROWS};
use crate::control::refusal_code::{self, CodedReason};
use crate::control::reply::{Outcome, Reply};
use crate::key::{Key, Part, Range};
use crate::overlay::Overlay;
use crate::ports::tables::Read;
use crate::table_ids::Table;

/// A reserved account number. Its rows index all replies by time, so that expired ones are found without a full scan.
const BY_AGE: u64 = u64::MAX;

/// Returns the stored reply, a fault if the request id was used with different content, or `None` for a new request.
pub(super) fn find(
    rows: &Overlay<'_>,
    command: &Command,
    kind: &Kind,
    now_ms: u64,
) -> Result<Option<Result<Reply, Fault>>, Error> {
    if command.request_id.is_empty() {
        return Ok(None);
    }
    let Some(row) = get(rows, &key(command.account, kind.number(), request(command, kind)))? else {
        return Ok(None);
    };
    if is_expired(&row, now_ms) {
        return Ok(None);
    }
    if row.content != content(command) {
        return Ok(Some(Err(Fault::RequestReused { request_id: command.request_id.clone() })));
    }
    Ok(row.reply.map(|reply| Ok(Reply::from_wire(&refusal_code::from_stored(reply)))))
}

/// Stores a reply, with codes in place of `reasons`, and deletes some expired ones.
pub(super) fn remember(
    rows: &mut Overlay<'_>,
    command: &Command,
    kind: &Kind,
    now_ms: u64,
    reply: &Reply,
    reasons: &[CodedReason],
) -> Result<(), Error> {
    sweep(rows, now_ms)?;
    // Do not store a conflict: its retry uses the same request id and must be evaluated again.
    if command.request_id.is_empty() || matches!(reply.outcome, Outcome::Refused(Fault::Conflict { .. })) {
        return Ok(());
    }
    let request = request(command, kind);
    let key = key(command.account, kind.number(), request);
    if let Some(old) = get(rows, &key)? {
        rows.delete(age_key(&old, request));
    }
    let row = RequestRow {
        account: command.account,
        operation: kind.number(),
        request: Bytes::copy_from_slice(&request),
        content: content(command),
        answered_ms: now_ms,
        reply: Some(refusal_code::to_stored(reply.to_wire(), reasons)),
    };
    rows.put(age_key(&row, request), codec::encode(&RequestRow { reply: None, content: Bytes::new(), ..row.clone() }));
    rows.put(key, codec::encode(&row));
    Ok(())
}

fn sweep(rows: &mut Overlay<'_>, now_ms: u64) -> Result<(), Error> {
    let Some(over) = now_ms.checked_sub(REQUEST_KEPT_MS) else {
        return Ok(());
    };
    let range = Range { table: Table::Requests, prefix: vec![BY_AGE], from: None, to: Some(over + 1) };
    for (position, bytes) in rows.scan(&range, REQUESTS_SWEPT_LIMIT_ROWS)? {
        let row: RequestRow = codec::decode(&bytes)?;
        rows.delete(key(row.account, row.operation, row.request.as_ref().try_into().unwrap_or_default()));
        rows.delete(position);
    }
    Ok(())
}

fn get(rows: &Overlay<'_>, key: &Key) -> Result<Option<RequestRow>, Error> {
    match rows.get(key)? {
        Some(bytes) => Ok(Some(codec::decode(&bytes)?)),
        None => Ok(None),
    }
}

const fn is_expired(row: &RequestRow, now_ms: u64) -> bool {
    row.answered_ms.saturating_add(REQUEST_KEPT_MS) <= now_ms
}

fn request(command: &Command, kind: &Kind) -> [u8; 16] {
    let (account, operation) = (command.account.to_be_bytes(), kind.number().to_be_bytes());
    id::hash("request", &[&account, &operation, command.request_id.as_bytes()])
}

fn content(command: &Command) -> Bytes {
    if command.content.is_empty() {
        // Exclude the epochs, because a retry of the same request is authorized again and may have newer ones.
        let asked = Command { epochs: None, ..command.clone() };
        return Bytes::copy_from_slice(&id::hash("content", &[&codec::encode(&asked)]));
    }
    command.content.clone()
}

fn key(account: u64, operation: u64, request: [u8; 16]) -> Key {
    Key::new(Table::Requests, [Part::Number(account), Part::Number(operation), Part::Bytes(request)])
}

fn age_key(row: &RequestRow, request: [u8; 16]) -> Key {
    key(BY_AGE, row.answered_ms, request)
}
