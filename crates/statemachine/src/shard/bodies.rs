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
use crate::codec::shard::{ArchiveEventRow, BodyRef, BodyRow, Event, EventRow, MessageRow, stamp_hash};
use crate::key::{Key, Part, Range};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::pages::OpenPages;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

// INVARIANT SH-21: every reference has its body, and every row of `Bodies` a reference. `BodyOwners` counts the
// references, except that a row of `Bodies` with one reference has no count. So an archive has counts only for the
// events that other rows still need.
const INCONSISTENT: Error = Error::Inconsistent { table: Table::Bodies, invariant: "SH-21" };
const SOLE_OWNER: Owners = Owners { count: 1, is_archived: false };
/// Fewer neighbouring bodies are read faster one by one than by a scan.
const SCAN_MIN_BODIES: usize = 4;

pub(super) type OwnerPages = OpenPages<3, [u64; 2]>;

/// A record of `BodyOwners`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Owners {
    /// The number of rows and messages that refer to the body.
    pub(super) count: u64,
    /// Whether an archive still needs the body, so that it outlasts them.
    pub(super) is_archived: bool,
}

impl Owners {
    pub(super) fn of(body: BodyRef, record: Option<[u64; 2]>) -> Option<Self> {
        let stored = record.map(|[count, is_archived]| Self { count, is_archived: is_archived == 1 });
        stored.or((body.archive == 0).then_some(SOLE_OWNER))
    }
}

impl BodyRef {
    pub(super) fn key(self) -> Key {
        match self.archive {
            0 => Key::new(Table::Bodies, [Part::Number(self.number)]),
            archive => rows::archive_event(archive, self.minute, self.number),
        }
    }

    pub(super) const fn owners_key(self) -> [u64; 3] {
        [self.archive, self.minute, self.number]
    }
}

/// Stores a new event's frame for this many rows, unless `archived` already holds it. Returns `None` if the frame must
/// stay in those rows.
pub(super) fn add_for_event(
    ctx: &mut ShardApplyContext<'_, '_>,
    event: &Event,
    archived: Option<BodyRef>,
    count: u64,
) -> Result<Option<BodyRef>, Error> {
    let Some(stamp) = event.stamp.as_ref().filter(|_| is_sized(&event.frame)) else { return Ok(None) };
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
    set_owners(ctx, body, Owners { count, is_archived: archived.is_some() })?;
    Ok(Some(body))
}

fn insert(ctx: &mut ShardApplyContext<'_, '_>, row: &BodyRow) -> BodyRef {
    let body = BodyRef { number: ctx.meta.bodies, bytes: counted_bytes(&row.frame) as u64, archive: 0, minute: 0 };
    ctx.meta.bodies += 1;
    ctx.put(body.key(), row);
    body
}

/// Moves a stored event's frame to a body, if it can have one. Returns whether the row has changed.
pub(super) fn move_from_event(ctx: &mut ShardApplyContext<'_, '_>, row: &mut EventRow) -> Result<bool, Error> {
    let Some(event) = row.event.as_mut() else { return Ok(false) };
    let Some(body) = add_for_event(ctx, event, None, 1)? else { return Ok(false) };
    (event.frame, row.body) = (Bytes::new(), Some(body));
    Ok(true)
}

/// Moves a new message's own frame to a body, if it can have one, so that a receive need not write it again.
pub(super) fn move_from_message(ctx: &mut ShardApplyContext<'_, '_>, row: &mut MessageRow) {
    if is_sized(&row.frame) {
        let [event_id, stamp_hash, frame] =
            [&mut row.event_id, &mut row.stamp_hash, &mut row.frame].map(std::mem::take);
        row.body = Some(insert(ctx, &BodyRow { event_id, stamp_hash, frame }));
    }
}

fn owners(ctx: &mut ShardApplyContext<'_, '_>, body: BodyRef) -> Result<Option<Owners>, Error> {
    Ok(Owners::of(body, ctx.owner_pages.get(ctx.overlay, body.owners_key())?))
}

fn set_owners(ctx: &mut ShardApplyContext<'_, '_>, body: BodyRef, owners: Owners) -> Result<(), Error> {
    let is_needed = owners.count > 0 && Owners::of(body, None) != Some(owners);
    ctx.owner_pages.set(ctx.overlay, body.owners_key(), is_needed.then_some([owners.count, owners.is_archived.into()]))
}

/// Counts one more reference.
pub(super) fn share(ctx: &mut ShardApplyContext<'_, '_>, body: BodyRef) -> Result<(), Error> {
    let before = owners(ctx, body)?.ok_or(INCONSISTENT)?;
    set_owners(ctx, body, Owners { count: before.count + 1, ..before })
}

/// Drops the reference of a deleted row, if it had one.
pub(super) fn release(ctx: &mut ShardApplyContext<'_, '_>, body: Option<BodyRef>) -> Result<(), Error> {
    let Some(body) = body else { return Ok(()) };
    let before = owners(ctx, body)?.ok_or(INCONSISTENT)?;
    let after = Owners { count: before.count.checked_sub(1).ok_or(INCONSISTENT)?, ..before };
    if after.count == 0 && !after.is_archived {
        ctx.delete(body.key());
    }
    set_owners(ctx, body, after)
}

/// Deletes expired events of an archive's minute without reading them. One that other rows need stays until the last
/// of those is deleted. Readers of the archive cannot find it, because its minute is gone.
pub(super) fn release_archived(
    ctx: &mut ShardApplyContext<'_, '_>,
    (archive, minute): (u64, u64),
    indexes: ops::Range<u64>,
) -> Result<(), Error> {
    for number in indexes {
        let body = BodyRef { number, bytes: 0, archive, minute };
        match owners(ctx, body)? {
            Some(owners) => set_owners(ctx, body, Owners { is_archived: false, ..owners })?,
            None => ctx.delete(body.key()),
        }
    }
    Ok(())
}

fn decode(body: BodyRef, row: &Bytes) -> Result<BodyRow, Error> {
    if body.archive == 0 {
        return Ok(codec::decode(row)?);
    }
    let ArchiveEventRow { event_id, stamp_hash, frame, .. } = codec::decode(row)?;
    Ok(BodyRow { event_id, stamp_hash, frame })
}

/// Returns the bodies in the given order. Neighbours, as in a backlog, are read by one scan.
fn load(read: &dyn Read, bodies: &[BodyRef]) -> Result<Vec<BodyRow>, Error> {
    let mut found = Vec::with_capacity(bodies.len());
    for run in bodies.chunk_by(|one, next| [one.archive, one.minute, one.number + 1] == next.owners_key()) {
        if run.len() < SCAN_MIN_BODIES {
            for body in run {
                found.push(decode(*body, &read.get(&body.key())?.ok_or(INCONSISTENT)?)?);
            }
            continue;
        }
        let (first, key) = (run[0], run[0].key());
        let all = Range::all(key.table, key.numbers().take(key.parts.len() - 1));
        let wanted = Range { from: Some(first.number), to: Some(first.number + run.len() as u64), ..all };
        for (_, row) in read.scan(&wanted, run.len())? {
            found.push(decode(first, &row)?);
        }
    }
    if found.len() == bodies.len() { Ok(found) } else { Err(INCONSISTENT) }
}

/// Puts the frames into the rows that refer to a body.
pub(super) fn fill_events(read: &dyn Read, rows: &mut [EventRow]) -> Result<(), Error> {
    let bodies = load(read, &Vec::from_iter(rows.iter().filter_map(|row| row.body)))?;
    for (row, body) in rows.iter_mut().filter(|row| row.body.is_some()).zip(bodies) {
        row.body = None;
        row.event.as_mut().ok_or(INCONSISTENT)?.frame = body.frame;
    }
    Ok(())
}

/// Puts all that a body holds into the rows that refer to one.
pub(super) fn fill_messages(read: &dyn Read, rows: &mut [MessageRow]) -> Result<(), Error> {
    let bodies = load(read, &Vec::from_iter(rows.iter().filter_map(|row| row.body)))?;
    for (row, body) in rows.iter_mut().filter(|row| row.body.is_some()).zip(bodies) {
        (row.event_id, row.stamp_hash, row.frame, row.body) = (body.event_id, body.stamp_hash, body.frame, None);
    }
    Ok(())
}
