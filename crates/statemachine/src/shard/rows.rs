//! Builds the keys of shard rows and reads single rows.

use bascule_model::id::EventId;
use bascule_model::uid::Uid;
use prost::Message;

use crate::codec;
use crate::key::{Key, Part, Range};
use crate::ports::tables::Read;
use crate::shard::Error;
use crate::table_ids::Table;

fn key<const N: usize>(table: Table, numbers: [u64; N]) -> Key {
    Key::new(table, numbers.map(Part::Number))
}

pub(super) fn meta() -> Key {
    key(Table::Meta, [])
}

pub(super) fn event(sequence: u64) -> Key {
    key(Table::Events, [sequence])
}

pub(super) fn reference(target: u64, sequence: u64) -> Key {
    key(Table::Refs, [target, sequence])
}

pub(super) fn lane(target: u64) -> Key {
    key(Table::Lanes, [target])
}

pub(super) fn exception(sequence: u64) -> Key {
    key(Table::Exceptions, [sequence])
}

pub(super) fn count(uid: u64) -> Key {
    key(Table::Counts, [uid])
}

pub(super) fn message(queue: u64, sequence: u64, target: u64) -> Key {
    key(Table::Messages, [queue, sequence, target])
}

pub(super) fn visible(queue: u64, due_ms: u64, sequence: u64, target: u64) -> Key {
    key(Table::Visible, [queue, due_ms, sequence, target])
}

pub(super) fn dead_letter(bus: u64, sequence: u64, target: u64) -> Key {
    key(Table::DeadLetters, [bus, sequence, target])
}

pub(super) fn tombstone(uid: u64) -> Key {
    key(Table::Tombstones, [uid])
}

pub(super) fn outcome(sequence: u64, target: u64) -> Key {
    key(Table::Outcomes, [sequence, target])
}

pub(super) fn archive_event(archive: u64, minute: u64, index: u64) -> Key {
    key(Table::ArchiveEvents, [archive, minute, index])
}

pub(super) fn archive_minute(archive: u64, minute: u64) -> Key {
    key(Table::ArchiveMinutes, [archive, minute])
}

pub(super) fn archive_totals(archive: u64) -> Key {
    key(Table::ArchiveTotals, [archive])
}

pub(super) fn token(bus: u64, mac: [u8; 16]) -> Key {
    Key::new(Table::Tokens, [Part::Number(bus), Part::Bytes(mac)])
}

pub(super) fn token_age(until_ms: u64, bus: u64, mac: [u8; 16]) -> Key {
    Key::new(Table::TokenAges, [Part::Number(until_ms), Part::Number(bus), Part::Bytes(mac)])
}

/// Builds an event id index key. The id is split into two numbers, so that a prefix scan finds all its rows.
pub(super) fn event_id(bus: u64, id: EventId, sequence: u64) -> Key {
    let [first, second] = halves(id.0);
    key(Table::EventIds, [bus, first, second, sequence])
}

/// Returns the range of index rows for an event id on a bus.
pub(super) fn event_ids(bus: Uid, id: EventId) -> Range {
    let [first, second] = halves(id.0);
    Range::all(Table::EventIds, [bus.0, first, second])
}

pub(super) fn transfer_lane(lane: [u64; 2]) -> Key {
    key(Table::TransferLanes, lane)
}

pub(super) fn transfer_lane_age(used_hour: u64, [first, second]: [u64; 2]) -> Key {
    key(Table::TransferLaneAges, [used_hour, first, second])
}

pub(super) fn transfer_arrival([first, second]: [u64; 2], sequence: u64, arrival: [u8; 16]) -> Key {
    let parts = [Part::Number(first), Part::Number(second), Part::Number(sequence), Part::Bytes(arrival)];
    Key::new(Table::TransferArrivals, parts)
}

/// Splits an id into two numbers, because only numbers can be the prefix of a scan.
pub(super) fn halves(id: [u8; 16]) -> [u64; 2] {
    let whole = u128::from_be_bytes(id);
    [whole >> 64, whole].map(|half| (half & u128::from(u64::MAX)) as u64)
}

/// The row at `key`, decoded.
pub(super) fn fetch<M: Message + Default>(read: &dyn Read, key: &Key) -> Result<Option<M>, Error> {
    match read.get(key)? {
        Some(bytes) => Ok(Some(codec::decode(&bytes)?)),
        None => Ok(None),
    }
}

/// Returns a scanned key's numeric part at the given position.
pub(super) fn number(key: &Key, position: usize) -> Result<u64, Error> {
    match key.parts.get(position) {
        Some(Part::Number(number)) => Ok(*number),
        _ => Err(Error::Inconsistent { table: key.table, invariant: "SH-7" }),
    }
}
