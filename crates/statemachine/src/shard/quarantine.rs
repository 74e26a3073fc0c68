//! Keeps invalid events as dead letters of their bus. Such a dead letter has the bus's uid in place of a target's.

use bascule_model::id::ArrivalId;

use crate::codec::shard::{Attribute, DeadLetterRow, Event, MessageRow};
use crate::limits::QUARANTINE_LIMIT_ROWS;
use crate::ports::query::StoredDeadLetter;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::facts::StoredFact;
use crate::shard::usage::{self, Stored};
use crate::shard::{Error, bodies, rows};

/// The `ERROR_CODE` of a quarantined event.
pub const ERROR_CODE: &str = "QUARANTINED";

const HOPS: &str = "HOPS";

impl StoredDeadLetter {
    /// For a quarantined event, returns the arrival id and the number of hops with which it reached its bus.
    #[must_use]
    pub fn quarantined_arrival(&self) -> Option<(ArrivalId, u32)> {
        let message = Some(&self.message).filter(|message| message.bus() == self.target)?;
        let (_, hops) = message.attributes().find(|(name, _)| *name == HOPS)?;
        Some((ArrivalId(message.delivery_id()?.0), hops.parse().ok()?))
    }
}

/// Whether the event is to be quarantined, but cannot be.
pub(super) fn lacks_room(ctx: &mut ShardApplyContext<'_, '_>, event: &Event) -> Result<bool, Error> {
    let violation = event.stamp.as_ref().and_then(|stamp| stamp.violation.as_deref());
    let Some(violation) = violation.filter(|violation| violation.is_quarantined) else { return Ok(false) };
    // INVARIANT SH-5: nothing is stored under a uid that has a tombstone.
    Ok(ctx.has_tombstone(event.bus)?
        || (!violation.is_unlimited && ctx.count(event.bus)?.held >= QUARANTINE_LIMIT_ROWS))
}

/// Stores the dead letter and returns its sequence number, or zero if it lacks room.
pub(super) fn store(ctx: &mut ShardApplyContext<'_, '_>, event: &Event, hops: u32, why: &str) -> Result<u64, Error> {
    if lacks_room(ctx, event)? {
        return Ok(0);
    }
    let sequence = ctx.meta.next_sequence;
    ctx.meta.next_sequence += 1;
    let attributes = [("ERROR_CODE", ERROR_CODE), ("ERROR_MESSAGE", why), (HOPS, &hops.to_string())]
        .map(|(name, value)| Attribute { name: name.to_owned(), value: value.to_owned() })
        .to_vec();
    // It has no delivery. With its arrival id, its release gets the delivery ids that it would have had.
    let mut message =
        MessageRow { delivery_id: event.arrival_id.clone(), attributes, ..ctx.message(event, None, event.bus)? };
    bodies::move_from_message(ctx, &mut message);
    // INVARIANT SH-6: the bus's count row matches the number of its dead letters.
    ctx.count(event.bus)?.held += 1;
    usage::added(ctx, (Stored::DeadLetter, event.bus, sequence), message.counted_bytes());
    let row = DeadLetterRow { message: Some(message), target: event.bus };
    ctx.put(rows::dead_letter(event.bus, sequence, event.bus), &row);
    ctx.facts.stored(ctx.meta.time_ms, StoredFact { sequence, event: event.clone(), skip: Vec::new() });
    Ok(sequence)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use bascule_model::uid::{GroupId, Sequence, Uid};

    use super::*;
    use crate::codec::shard::{Append, AppendTransfer, Command, Entry, Kind, Redeliver, Stamp, Token, ViolationStamp};
    use crate::overlay::{InMemory, Overlay};
    use crate::shard::reply::{Reply, TransferResult};
    use crate::shard::{apply, read};

    const BUS: u64 = 2;
    const ID: Bytes = Bytes::from_static(&[7; 16]);

    fn event(stamp: Stamp) -> Event {
        Event { event_id: ID, arrival_id: Bytes::from_static(&[8; 16]), bus: BUS, stamp: Some(stamp), frame: ID }
    }

    fn invalid() -> Event {
        let violation =
            Some(Box::new(ViolationStamp { message: "why".to_owned(), is_quarantined: true, is_unlimited: false }));
        event(Stamp { hops: 1, violation, ..Stamp::default() })
    }

    fn run(rows: &mut InMemory, kind: Kind) -> Reply {
        let entry = Entry { time_ms: 1, only_in_term: 0, commands: vec![Command { kind: Some(kind) }] };
        let mut overlay = Overlay::over(rows);
        let mut replies = apply(&mut overlay, 1, &entry).unwrap().replies;
        let batch = overlay.into_batch();
        rows.write(batch);
        replies.pop().unwrap()
    }

    fn append(events: Vec<Event>) -> Kind {
        Kind::Append(Append { events, ..Append::default() })
    }

    fn release(sequence: u64, rules: Vec<u64>) -> Kind {
        let event = Some(event(Stamp { rules: rules.into(), ..Stamp::default() }));
        Kind::Redeliver(Redeliver { sequence, target: BUS, event, is_release: true, ..Redeliver::default() })
    }

    fn appended(sequences: &[u64]) -> Reply {
        Reply::Appended(sequences.iter().copied().map(Sequence).collect())
    }

    #[test]
    fn a_quarantined_event_is_released_once() {
        let mut rows = InMemory::default();
        assert_eq!(run(&mut rows, append(vec![invalid(); 2])), appended(&[1, 2]));
        let (sequence, target, message) =
            read::dead_letters(&rows, Uid(BUS), (Sequence(0), Uid(0)), 9).unwrap().remove(0);
        let letter = StoredDeadLetter { group: GroupId(1), sequence, target, message };
        assert_eq!(letter.quarantined_arrival(), Some((ArrivalId([8; 16]), 1)));
        assert_eq!(run(&mut rows, release(1, vec![3, 4])), appended(&[3]));
        assert_eq!(run(&mut rows, release(1, vec![3, 4])), appended(&[]));
        assert_eq!(run(&mut rows, release(2, Vec::new())), appended(&[0]));
        assert_eq!(read::counts(&rows, Uid(BUS)).unwrap().held, 0);
    }

    #[test]
    fn an_event_without_room_in_quarantine_is_not_remembered_as_stored() {
        let mut rows = InMemory::default();
        run(&mut rows, append(vec![invalid(); QUARANTINE_LIMIT_ROWS as usize]));
        let valid = event(Stamp { rules: [3].into(), ..Stamp::default() });
        assert_eq!(run(&mut rows, append(vec![invalid(), valid])), appended(&[0, QUARANTINE_LIMIT_ROWS + 1]));
        let token = Token { bus: BUS, mac: ID, content: ID, event_id: ID, kept_ms: 9, ..Token::default() };
        let once = Kind::Append(Append {
            events: vec![invalid()],
            token: Some(token),
            origin: None,
            guards: None,
            defers_index: false,
        });
        let transfer = AppendTransfer { lane: ID, events: vec![invalid()], sequences: vec![5], ..Default::default() };
        let transfer = Kind::AppendTransfer(transfer);
        assert_eq!(run(&mut rows, once.clone()), appended(&[0]));
        assert_eq!(run(&mut rows, transfer.clone()), Reply::Transferred(vec![TransferResult::NoRoom]));
        for sequence in [1, 2] {
            run(&mut rows, release(sequence, Vec::new()));
        }
        assert_eq!(run(&mut rows, once.clone()), appended(&[QUARANTINE_LIMIT_ROWS + 2]));
        assert_eq!(run(&mut rows, transfer.clone()), Reply::Transferred(vec![TransferResult::Stored]));
        // The table is full again, but repeats need no room.
        assert_eq!(run(&mut rows, once), Reply::Repeated([7; 16]));
        assert_eq!(run(&mut rows, transfer), Reply::Transferred(vec![TransferResult::Repeated]));
        let mut unlimited = invalid();
        unlimited.stamp.as_mut().unwrap().violation.as_mut().unwrap().is_unlimited = true;
        assert_eq!(run(&mut rows, append(vec![invalid(), unlimited])), appended(&[0, QUARANTINE_LIMIT_ROWS + 4]));
    }
}
