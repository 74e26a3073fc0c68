//! Reads a group's log state and checks it against the marker and the applied tables.

use std::collections::BTreeMap;

use bascule_model::uid::GroupId;
use bascule_ports::log::LogError;
use bytes::Bytes;

use crate::encryption::StorageCipher;
use crate::error::Error;
use crate::marker::SyncMark;
use crate::raftlog::layout::{self, COMMITTED, ENTRY, PURGED, VOTE};
use crate::raftlog::{Disk, DiskError};
use crate::record::{self, BODY_ENCRYPTED, RecordError};

/// Returns the context that a record's checksum and encryption are bound to. Table rows use a different prefix.
pub(super) fn binding(key: &[u8]) -> Vec<u8> {
    [b"log\x01", key].concat()
}

pub(super) fn disk_error(group: GroupId) -> impl Fn(DiskError) -> LogError {
    move |error| LogError::Disk { group, why: error.to_string() }
}

type NumberedBytes = Option<(u64, Bytes)>;

pub(super) struct RawLogState {
    pub(super) vote: NumberedBytes,
    pub(super) purged: NumberedBytes,
    pub(super) last: NumberedBytes,
    pub(super) committed: Option<Bytes>,
}

pub(super) fn read_state(disk: &dyn Disk, group: GroupId) -> Result<RawLogState, LogError> {
    let body = |kind: u8| -> Result<Option<Bytes>, LogError> {
        let key = layout::key(group, kind, 0);
        let Some(value) = disk.get(&key).map_err(disk_error(group))? else {
            return Ok(None);
        };
        let (_, body) = record::read(&binding(&key), &value).map_err(|fault| damaged(group, 0, fault))?;
        Ok(Some(Bytes::copy_from_slice(body)))
    };
    let half = |kind: u8| -> Result<NumberedBytes, LogError> {
        let Some(body) = body(kind)? else {
            return Ok(None);
        };
        let (number, _) = body.split_first_chunk::<8>().ok_or_else(|| damaged(group, 0, RecordError::Short))?;
        Ok(Some((u64::from_be_bytes(*number), body.slice(8..))))
    };
    let entries = disk.last(&layout::key(group, ENTRY, 0), &layout::entries_end(group)).map_err(disk_error(group))?;
    let last = entries.map(|(key, value)| id_of(group, &key, &value)).transpose()?;
    Ok(RawLogState { vote: half(VOTE)?, purged: half(PURGED)?, last, committed: body(COMMITTED)? })
}

/// Returns an entry's index and id without decrypting its payload.
fn id_of(group: GroupId, key: &[u8], value: &[u8]) -> Result<(u64, Bytes), LogError> {
    let index = layout::parse(key).map_or(0, |(_, _, index)| index);
    let fault = |fault: RecordError| damaged(group, index, fault);
    let (_, body) = record::read(&binding(key), value).map_err(fault)?;
    let (id, _) = record::take_field(body).map_err(fault)?;
    Ok((index, Bytes::copy_from_slice(id)))
}

fn damaged(group: GroupId, index: u64, fault: RecordError) -> LogError {
    LogError::Damaged { group, index, why: fault.to_string() }
}

/// Whether no group has written anything.
pub(crate) fn is_empty(disk: &dyn Disk) -> Result<bool, Error> {
    let last = disk.last(&[], &[u8::MAX]);
    let last = last.map_err(|error| Error::Open { what: "log database", why: error.to_string() })?;
    Ok(last.is_none())
}

/// Returns whether the first encrypted entry, if any, can be decrypted.
pub(crate) fn can_decrypt(disk: &dyn Disk, cipher: &dyn StorageCipher) -> Result<bool, Error> {
    let mut is_opened = true;
    let mut visit = |key: &[u8], value: &[u8]| {
        let context = binding(key);
        // Skip damaged records; normal reads report them.
        let (Some((_, ENTRY, _)), Ok((flags, body))) = (layout::parse(key), record::read(&context, value)) else {
            return true;
        };
        if flags & BODY_ENCRYPTED == 0 {
            return true;
        }
        is_opened = record::take_field(body).is_ok_and(|(_, payload)| cipher.decrypt(&context, payload).is_ok());
        false
    };
    let scanned = disk.scan(&[], &[u8::MAX], &mut visit);
    scanned.map_err(|error| Error::Corrupt { what: "log database", why: error.to_string() })?;
    Ok(is_opened)
}

/// Returns the mark that matches the current contents of a group's log.
pub(crate) fn current_mark(disk: &dyn Disk, group: GroupId) -> Result<SyncMark, Error> {
    let raw = read_state(disk, group)?;
    Ok(SyncMark { vote: raw.vote, last: raw.last.or(raw.purged) })
}

/// Returns the first loss found when comparing the logs with `marks`.
pub(crate) fn find_loss(disk: &dyn Disk, marks: &BTreeMap<GroupId, SyncMark>) -> Result<Option<Error>, Error> {
    for (&group, mark) in marks {
        let raw = read_state(disk, group)?;
        if let Err(loss) = compare(disk, group, mark, &raw) {
            return if loss.is_loss() { Ok(Some(loss)) } else { Err(loss) };
        }
    }
    Ok(None)
}

/// Checks that a log contains everything in its mark. It may contain more, because the marker lags by up to a second.
fn compare(disk: &dyn Disk, group: GroupId, mark: &SyncMark, raw: &RawLogState) -> Result<(), Error> {
    let at = |half: &NumberedBytes| half.as_ref().map(|(index, _)| *index);
    if at(&raw.vote) < at(&mark.vote) || (at(&raw.vote) == at(&mark.vote) && raw.vote != mark.vote) {
        return Err(Error::MarkerMismatch { group, what: "vote" });
    }
    let Some((marker, id)) = &mark.last else {
        return Ok(());
    };
    let log = at(&raw.last).max(at(&raw.purged));
    if log < Some(*marker) {
        return Err(Error::LogBehindMarker { group, marker: *marker, log });
    }
    if at(&raw.purged) < Some(*marker) {
        let key = layout::key(group, ENTRY, *marker);
        let value = disk.get(&key).map_err(|error| LogError::Disk { group, why: error.to_string() })?;
        let held = value.map(|value| id_of(group, &key, &value)).transpose()?;
        if held.is_none_or(|(_, held)| held != *id) {
            return Err(Error::MarkerMismatch { group, what: "last record" });
        }
    }
    Ok(())
}

/// Checks that the applied index lies between the log's purge point and its end. With `may_know_more`, it may exceed
/// the end, because a replica can apply entries that only its peers have synced.
pub(crate) fn check_applied(
    disk: &dyn Disk,
    group: GroupId,
    applied: Option<u64>,
    may_know_more: bool,
) -> Result<(), Error> {
    let raw = read_state(disk, group)?;
    let purged = raw.purged.map(|(index, _)| index);
    let end = raw.last.map(|(index, _)| index).max(purged);
    if let Some(purged) = purged.filter(|purged| applied.is_none_or(|applied| applied < *purged)) {
        return Err(Error::TablesBehind { group, applied, purged });
    }
    match applied {
        Some(applied) if !may_know_more && end.is_none_or(|end| end < applied) => {
            Err(Error::TablesAhead { group, applied, log: end })
        }
        _ => Ok(()),
    }
}

/// Checks that the log has no gaps. Reads the whole log.
pub(crate) fn check_contiguous(disk: &dyn Disk, group: GroupId) -> Result<(), Error> {
    let mut next = read_state(disk, group)?.purged.map_or(0, |(index, _)| index + 1);
    let mut missing = None;
    let mut visit = |key: &[u8], _: &[u8]| {
        let index = layout::parse(key).map_or(0, |(_, _, index)| index);
        missing = Some(next).filter(|next| *next < index);
        next = index + 1;
        missing.is_none()
    };
    disk.scan(&layout::key(group, ENTRY, 0), &layout::entries_end(group), &mut visit).map_err(disk_error(group))?;
    match missing {
        None => Ok(()),
        Some(index) => {
            Err(LogError::Damaged { group, index, why: "it is missing, although later entries exist".to_owned() }
                .into())
        }
    }
}
