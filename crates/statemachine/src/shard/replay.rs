//! Stores a replay's position together with the events that it appends, so that a new leader neither repeats nor
//! omits an event.
//!
//! A replay stays within each shard group, so that one command can do both. The price is that events are replayed in
//! the order of ingestion, not in the order of their times.

use bascule_model::uid::{Sequence, Uid};

use crate::codec;
use crate::codec::shard::DeadLetterRow;
use crate::codec::shard::replay::{AdvanceReplay, ControlReplay, GroupReplay, ReplayedEvent};
use crate::key::{Key, Part, Range};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::reply::{Effect, Reply};
use crate::shard::{Error, append, rows};
use crate::table_ids::Table;

/// The most events in one step of a replay.
pub const STEP_LIMIT_EVENTS: usize = 256;

fn key(replay: u64) -> Key {
    Key::new(Table::Replays, [Part::Number(replay)])
}

/// Returns a replay's state in this group, once the group has been told to start it.
///
/// # Errors
/// Fails if the row is unreadable or corrupt.
pub fn get(read: &dyn Read, replay: Uid) -> Result<Option<GroupReplay>, Error> {
    rows::fetch(read, &key(replay.0))
}

/// Returns up to `limit_rows` replays in order, starting at uid `from`.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn list(read: &dyn Read, from: Uid, limit_rows: usize) -> Result<Vec<GroupReplay>, Error> {
    let range = Range { from: Some(from.0), ..Range::all(Table::Replays, []) };
    read.scan(&range, limit_rows)?.iter().map(|(_, bytes)| Ok(codec::decode(bytes)?)).collect()
}

pub(super) fn control(ctx: &mut ShardApplyContext<'_, '_>, control: ControlReplay) -> Result<Reply, Error> {
    let mut row: GroupReplay = ctx.fetch(&key(control.replay))?.unwrap_or_default();
    if control.control_index >= row.control.control_index {
        row.control = control;
        ctx.put(key(control.replay), &row);
    }
    Ok(Reply::Replay(Box::new(row.progress)))
}

/// Returns whether a step would be applied: the replay runs, the step is its next, and the dead letters still exist.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
// INVARIANT SH-15: each step of a replay is applied at most once, in order, and never while the replay is stopped.
pub fn is_current(read: &dyn Read, step: &AdvanceReplay) -> Result<bool, Error> {
    let row = get(read, Uid(step.replay))?.unwrap_or_default();
    let mut current = row.control.millievents_per_second > 0 && step.progress.step == row.progress.step + 1;
    for letter in step.events.iter().filter_map(dead_letter_key) {
        current = current && rows::fetch::<DeadLetterRow>(read, &letter)?.is_some();
    }
    Ok(current)
}

/// Replies with the sequence numbers. A step that is out of date changes nothing and gets the stored progress.
pub(super) fn advance(ctx: &mut ShardApplyContext<'_, '_>, step: &AdvanceReplay) -> Result<Reply, Error> {
    let row: GroupReplay = ctx.fetch(&key(step.replay))?.unwrap_or_default();
    if !is_current(ctx.rows(), step)? {
        return Ok(Reply::Replay(Box::new(row.progress)));
    }
    let first = Sequence(ctx.meta.next_sequence);
    let mut sequences = Vec::with_capacity(step.events.len());
    for replayed in &step.events {
        if let Some(letter) = dead_letter_key(replayed) {
            append::take_dead_letter(ctx, replayed.event.bus, letter)?;
        }
        let sequence = append::append_event(ctx, &replayed.event, &replayed.skip)?;
        if sequence > 0 && !replayed.skip.is_empty() {
            ctx.skip_targets(sequence, &replayed.skip);
        }
        sequences.push(Sequence(sequence));
    }
    if ctx.meta.next_sequence > first.0 {
        ctx.effect(Effect::Appended { first, last: Sequence(ctx.meta.next_sequence - 1) });
    }
    ctx.put(key(step.replay), &GroupReplay { progress: step.progress.clone(), ..row });
    Ok(Reply::Appended(sequences))
}

pub(super) fn forget(ctx: &mut ShardApplyContext<'_, '_>, replay: u64) -> Reply {
    ctx.delete(key(replay));
    Reply::Replay(Box::default())
}

fn dead_letter_key(replayed: &ReplayedEvent) -> Option<Key> {
    replayed.dead_letter.map(|at| rows::dead_letter(replayed.event.bus, at.major, at.minor))
}
