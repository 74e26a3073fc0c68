//! Stores an event's encrypted payload once for all the rows that need it, and deletes it with the last of them.
//!
//! A body is a row of `Bodies`, or an archive's row of the same event. Only frames of feature level 3 become bodies, so
//! older builds never meet one. Other frames stay in their rows.
//!
//! A second archive keeps its own copy, because sharing would need a count for every archived event. An archive with
//! its own key keeps a copy too, and so does each message that is encrypted anew. An event that only waits for its
//! first attempts stays in its row, which is cheaper. `read` puts bodies back, so other crates never see a reference to
//! one.

use std::ops;

use bytes::Bytes;

use crate::codec;
use crate::codec::frame::{counted_bytes, is_sized};
use crate::codec::shard::{ArchiveEventRow, BodyOwnersRow, BodyRef, BodyRow, Event, EventRow, MessageRow, stamp_hash};
use crate::key::{Key, Part, Range};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

// INVARIANT SH-21: every reference has its body, and every row of `Bodies` a reference. `BodyOwners` counts the
// references, except that a row of `Bodies` with one reference has no count. So an archive has counts only for the
// events that other rows still need.
const INCONSISTENT: Error = Error::Inconsistent { table: Table::Bodies, invariant: "SH-21" };
const SOLE_OWNER: BodyOwnersRow = BodyOwnersRow { count: 1, is_archived: false };

impl BodyRef {
    pub(super) fn key(self) -> Key {
        match self.archive {
            0 => Key::new(Table::Bodies, [Part::Number(self.number)]),
            archive => rows::archive_event(archive, self.minute, self.number),
        }
    }

    pub(super) fn owners_key(self) -> Key {
        match self.archive {
            0 => Key::new(Table::BodyOwners, [0, self.number].map(Part::Number)),
            archive => Key::new(Table::BodyOwners, [archive, self.minute, self.number].map(Part::Number)),
        }
    }

    /// Whether these owners need no row.
    fn is_implied(self, owners: BodyOwnersRow) -> bool {
        self.archive == 0 && owners == SOLE_OWNER
    }
}

/// Stores a new event's frame for this many rows, unless `archived` already holds it. Returns `None` if the frame must
/// stay in those rows.
pub(super) fn add_for_event(
    ctx: &mut ShardApplyContext<'_, '_>,
    event: &Event,
    archived: Option<BodyRef>,
    count: u64,
) -> Option<BodyRef> {
    let stamp = event.stamp.as_ref().filter(|_| is_sized(&event.frame))?;
    let body = match archived {
        Some(body) => {
            // It takes a number too, because a group without any skips the search for references.
            ctx.meta.bodies += 1;
            body
        }
        None => {
            let stamp_hash = Bytes::copy_from_slice(&stamp_hash(stamp));
            insert(ctx, &BodyRow { event_id: event.event_id.clone(), stamp_hash, frame: event.frame.clone() })
        }
    };
    let owners = BodyOwnersRow { count, is_archived: archived.is_some() };
    if !body.is_implied(owners) {
        ctx.put(body.owners_key(), &owners);
    }
    Some(body)
}

fn insert(ctx: &mut ShardApplyContext<'_, '_>, row: &BodyRow) -> BodyRef {
    let body = BodyRef { number: ctx.meta.bodies, bytes: counted_bytes(&row.frame) as u64, archive: 0, minute: 0 };
    ctx.meta.bodies += 1;
    ctx.put(body.key(), row);
    body
}

/// Moves a stored event's frame to a body, if it can have one. Returns whether the row has changed.
pub(super) fn move_from_event(ctx: &mut ShardApplyContext<'_, '_>, row: &mut EventRow) -> bool {
    let Some(event) = row.event.as_mut() else { return false };
    let Some(body) = add_for_event(ctx, event, None, 1) else { return false };
    (event.frame, row.body) = (Bytes::new(), Some(body));
    true
}

/// Moves a new message's own frame to a body, if it can have one, so that a receive need not write it again.
pub(super) fn move_from_message(ctx: &mut ShardApplyContext<'_, '_>, row: &mut MessageRow) {
    if is_sized(&row.frame) {
        let [event_id, stamp_hash, frame] =
            [&mut row.event_id, &mut row.stamp_hash, &mut row.frame].map(std::mem::take);
        row.body = Some(insert(ctx, &BodyRow { event_id, stamp_hash, frame }));
    }
}

pub(super) fn owners(read: &dyn Read, body: BodyRef) -> Result<BodyOwnersRow, Error> {
    rows::fetch(read, &body.owners_key())?.or((body.archive == 0).then_some(SOLE_OWNER)).ok_or(INCONSISTENT)
}

/// Counts one more reference.
pub(super) fn share(ctx: &mut ShardApplyContext<'_, '_>, body: BodyRef) -> Result<(), Error> {
    let before = owners(ctx.rows(), body)?;
    ctx.put(body.owners_key(), &BodyOwnersRow { count: before.count + 1, ..before });
    Ok(())
}

/// Drops the reference of a deleted row, if it had one.
pub(super) fn release(ctx: &mut ShardApplyContext<'_, '_>, body: Option<BodyRef>) -> Result<(), Error> {
    let Some(body) = body else { return Ok(()) };
    let before = owners(ctx.rows(), body)?;
    let after = BodyOwnersRow { count: before.count.checked_sub(1).ok_or(INCONSISTENT)?, ..before };
    if after.count > 0 && !body.is_implied(after) {
        ctx.put(body.owners_key(), &after);
    } else if !body.is_implied(before) {
        ctx.delete(body.owners_key());
    }
    if after.count == 0 && !after.is_archived {
        ctx.delete(body.key());
    }
    Ok(())
}

/// Deletes expired events of an archive's minute without reading them. One that other rows need stays until the last
/// of those is deleted. Readers of the archive cannot find it, because its minute is gone.
pub(super) fn release_archived(
    ctx: &mut ShardApplyContext<'_, '_>,
    (archive, minute): (u64, u64),
    indexes: ops::Range<u64>,
) -> Result<(), Error> {
    let mut needed = Vec::new();
    if ctx.meta.bodies > 0 && !indexes.is_empty() {
        let all = Range::all(Table::BodyOwners, [archive, minute]);
        for (key, bytes) in ctx.scan(&Range { from: Some(indexes.start), to: Some(indexes.end), ..all }, usize::MAX)? {
            needed.push(rows::number(&key, 2)?);
            ctx.put(key, &BodyOwnersRow { is_archived: false, ..codec::decode(&bytes)? });
        }
    }
    for index in indexes.filter(|index| needed.binary_search(index).is_err()) {
        ctx.delete(rows::archive_event(archive, minute, index));
    }
    Ok(())
}

fn load(read: &dyn Read, body: BodyRef) -> Result<BodyRow, Error> {
    if body.archive == 0 {
        return rows::fetch(read, &body.key())?.ok_or(INCONSISTENT);
    }
    let ArchiveEventRow { event_id, stamp_hash, frame, .. } = rows::fetch(read, &body.key())?.ok_or(INCONSISTENT)?;
    Ok(BodyRow { event_id, stamp_hash, frame })
}

/// Returns the row with its frame inside.
pub(super) fn whole_event(read: &dyn Read, mut row: EventRow) -> Result<EventRow, Error> {
    if let Some((body, event)) = row.body.take().zip(row.event.as_mut()) {
        event.frame = load(read, body)?.frame;
    }
    Ok(row)
}

/// Returns the row with all that its body holds inside.
pub(super) fn whole_message(read: &dyn Read, row: MessageRow) -> Result<MessageRow, Error> {
    let Some(body) = row.body else { return Ok(row) };
    let BodyRow { event_id, stamp_hash, frame } = load(read, body)?;
    Ok(MessageRow { event_id, stamp_hash, frame, body: None, ..row })
}
