//! Tests the shard state machine with single commands, and with random histories against a reference model.

mod archives;
mod bodies;
mod dead_letters;
mod destinations;
mod event_pages;
mod expiry;
mod failures;
mod history;
mod moves;
mod naive;
mod pages;
mod replay;
mod salvage;
mod slots;
mod table;
mod usage;

use bytes::Bytes;

use crate::codec::frame::{SIZED_FORMAT, SLOT_BYTES};
use crate::codec::shard::{Append, Command, DirectTarget, Entry, Event, Kind, Stamp};
use crate::overlay::{InMemory, Overlay};
use crate::shard::{ApplyOutput, apply};

/// Applies one entry and writes its batch.
fn run(rows: &mut InMemory, term: u64, entry: &Entry) -> ApplyOutput {
    let mut overlay = Overlay::over(rows);
    let applied = apply(&mut overlay, term, entry).unwrap();
    let batch = overlay.into_batch();
    rows.write(batch);
    applied
}

fn entry(time_ms: u64, kinds: impl IntoIterator<Item = Kind>) -> Entry {
    let commands = kinds.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
    Entry { time_ms, only_in_term: 0, commands }
}

fn event(bus: u64, control_index: u64, rules: &[u64], direct: &[(u64, u64)]) -> Event {
    let direct =
        direct.iter().map(|(target, queue)| DirectTarget { target: *target, queue: *queue, rule: 1 }).collect();
    Event {
        event_id: Bytes::from_static(&[7; 16]),
        arrival_id: Bytes::from_static(&[8; 16]),
        bus,
        stamp: Some(Stamp { control_index, rules: rules.into(), direct, ..Stamp::default() }),
        frame: Bytes::from_static(b"sealed"),
    }
}

fn append(events: impl IntoIterator<Item = Event>) -> Kind {
    Kind::Append(Append {
        events: events.into_iter().collect(),
        token: None,
        origin: None,
        guards: None,
        defers_index: false,
    })
}

/// A frame of feature level 3 with this many slots, whose payload had 1,000 bytes before it was compressed.
fn sized_frame(slots: u8, content: u8) -> Bytes {
    let slots = (0..slots).flat_map(|slot| [slot; SLOT_BYTES]).collect::<Vec<_>>();
    [&[SIZED_FORMAT, (slots.len() / SLOT_BYTES) as u8, 0, 0, 3, 232, 1], &slots[..], &[content; 100]].concat().into()
}
