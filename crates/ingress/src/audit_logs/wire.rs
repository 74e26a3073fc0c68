//! Encodes and decodes reads of an audit log for the peer protocol, and answers them.

use bytes::Bytes;

use bascule_api::peer::v1::audit_log_error::Position;
use bascule_api::peer::v1::{
    AuditLogAction, AuditLogAnswer, AuditLogAttribute, AuditLogError, AuditLogHead, AuditLogKey, AuditLogRecord,
    AuditLogRequest,
};
use bascule_audit::attributes::Attribute;
use bascule_audit::reader::{Batch, Filter, LogHead, LogReader, Page, ReadError, SortKey, StoredRecord};
use bascule_audit::record::Log;
use bascule_model::time::Millis;

/// Answers a request from this node's own logs.
pub async fn answer(reader: &dyn LogReader, request: AuditLogRequest) -> AuditLogAnswer {
    let failed = |error| AuditLogAnswer { error: Some(encode_error(error)), ..AuditLogAnswer::default() };
    try_answer(reader, request).await.unwrap_or_else(failed)
}

async fn try_answer(reader: &dyn LogReader, request: AuditLogRequest) -> Result<AuditLogAnswer, ReadError> {
    let unknown = || ReadError::Unavailable("the node does not understand the request; upgrade it".to_owned());
    let log = Log::ALL.into_iter().find(|log| log.name() == request.log).ok_or_else(unknown)?;
    let filter = decode_filter(&request).ok_or_else(unknown)?;
    let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
    let mut answer = AuditLogAnswer::default();
    match request.action() {
        AuditLogAction::Unspecified
        | AuditLogAction::List
        | AuditLogAction::Sync
        | AuditLogAction::Seal
        | AuditLogAction::Fetch
        | AuditLogAction::Copy => return Err(unknown()),
        AuditLogAction::Head => answer.head = Some(encode_head(&reader.head(log))),
        AuditLogAction::Lookup => {
            let before = request.before.map(|key| decode_key(key).ok_or_else(unknown)).transpose()?;
            let page = reader.lookup(log, filter, before, limit).await?;
            answer.records = page.records.into_iter().map(encode_record).collect();
            answer.next_key = page.next.map(encode_key);
            answer.damage = page.damage;
        }
        AuditLogAction::Read => {
            let batch = reader.read(log, filter, request.index, limit).await?;
            answer.records = batch.records.into_iter().map(encode_record).collect();
            answer.next_index = batch.next;
        }
        AuditLogAction::Tree => answer.tree = reader.tree_at(log, request.index).await?.to_bytes().into(),
    }
    Ok(answer)
}

pub(super) fn request(action: AuditLogAction, log: Log, filter: Filter) -> AuditLogRequest {
    let encode =
        |(attribute, value): (Attribute, String)| AuditLogAttribute { name: attribute.name().to_owned(), value };
    AuditLogRequest {
        action: action.into(),
        log: log.name().to_owned(),
        attributes: filter.attributes.into_iter().map(encode).collect(),
        start_ms: filter.start.map(|time| time.0),
        end_ms: filter.end.map(|time| time.0),
        ..AuditLogRequest::default()
    }
}

fn decode_filter(request: &AuditLogRequest) -> Option<Filter> {
    let decode = |attribute: &AuditLogAttribute| Some((Attribute::parse(&attribute.name)?, attribute.value.clone()));
    let attributes = request.attributes.iter().map(decode).collect::<Option<_>>()?;
    Some(Filter { attributes, start: request.start_ms.map(Millis), end: request.end_ms.map(Millis) })
}

pub(super) fn encode_key(key: SortKey) -> AuditLogKey {
    AuditLogKey { time_ms: key.time.0, id: Bytes::copy_from_slice(&key.id) }
}

fn decode_key(key: AuditLogKey) -> Option<SortKey> {
    Some(SortKey { time: Millis(key.time_ms), id: key.id[..].try_into().ok()? })
}

fn encode_record(record: StoredRecord) -> AuditLogRecord {
    AuditLogRecord { index: record.index, key: Some(encode_key(record.key)), json: record.json.into() }
}

fn decode_record(record: AuditLogRecord) -> Option<StoredRecord> {
    Some(StoredRecord { index: record.index, key: decode_key(record.key?)?, json: record.json.into() })
}

/// Encodes the head of a log.
#[must_use]
pub fn encode_head(head: &LogHead) -> AuditLogHead {
    AuditLogHead {
        first: head.first,
        oldest_ms: head.oldest.map(|time| time.0),
        size: head.size,
        root: Bytes::copy_from_slice(&head.root),
        gaps: head.gaps.clone(),
    }
}

pub(super) fn decode_head(answer: AuditLogAnswer) -> Option<LogHead> {
    let AuditLogHead { first, oldest_ms, size, root, gaps } = answer.head?;
    let root = root[..].try_into().ok()?;
    Some(LogHead { first, oldest: oldest_ms.map(Millis), size, root, gaps })
}

pub(super) fn decode_page(answer: AuditLogAnswer) -> Option<Page> {
    let records = answer.records.into_iter().map(decode_record).collect::<Option<_>>()?;
    let next = answer.next_key.map_or(Some(None), |key| decode_key(key).map(Some))?;
    Some(Page { records, next, damage: answer.damage })
}

pub(super) fn decode_batch(answer: AuditLogAnswer) -> Option<Batch> {
    let records = answer.records.into_iter().map(decode_record).collect::<Option<_>>()?;
    Some(Batch { records, next: answer.next_index })
}

fn encode_error(error: ReadError) -> AuditLogError {
    let (reason, position) = match error {
        ReadError::Expired { first } => (String::new(), Some(Position::ExpiredBefore(first))),
        ReadError::PastEnd { size } => (String::new(), Some(Position::Size(size))),
        ReadError::Damaged { reason, next } => (reason, Some(Position::DamagedBefore(next))),
        ReadError::Unavailable(reason) => (reason, None),
    };
    AuditLogError { reason, position }
}

pub(super) fn decode_error(AuditLogError { reason, position }: AuditLogError) -> ReadError {
    match position {
        Some(Position::ExpiredBefore(first)) => ReadError::Expired { first },
        Some(Position::Size(size)) => ReadError::PastEnd { size },
        Some(Position::DamagedBefore(next)) => ReadError::Damaged { reason, next },
        None => ReadError::Unavailable(reason),
    }
}
