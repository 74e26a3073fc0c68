//! The shard state machine, which stores events, their pending deliveries and queue messages.
//!
//! In: an entry, the term it was committed in, and the group's rows.
//! Out: changed rows in the overlay, one reply per command, and effects for the leader to act on.
//! Never: clocks, randomness, resource names or decrypted payloads.

mod append;
mod apply_context;
mod archive;
pub mod archive_check;
pub mod archive_gap;
pub mod archive_read;
pub mod blocked_keys;
mod bodies;
pub mod body_check;
mod chain;
mod checkpoint;
mod delivery_outcome;
mod event_index;
pub mod event_rows;
mod event_scan;
mod expire;
pub mod facts;
mod fifo;
pub mod forward;
mod guarded;
mod lanes;
mod leaving_slots;
pub mod message_steps;
pub mod messages;
pub mod new_events;
mod ordered;
mod outcome_rows;
mod pages;
pub mod payload_rows;
pub mod put_attempts;
pub mod quarantine;
mod queue;
pub mod read;
pub mod recovery;
mod references;
pub mod replay;
pub mod reply;
mod rows;
pub mod salvage;
mod send;
pub mod sequence_bound;
mod size;
pub mod slot_mover;
pub mod stored;
#[cfg(test)]
mod tests;
mod token;
mod tombstone;
mod transfer;
pub mod usage;
mod validate;
pub mod with_pages;

use crate::codec::CodecError;
use crate::codec::shard::{Entry, Kind};
use crate::overlay::Overlay;
use crate::ports::tables::TableError;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::facts::Fact;
use crate::shard::new_events::NewEvents;
use crate::shard::reply::{Effect, Reply, ShardRejection};
use crate::table_ids::Table;

/// A fatal error in applying an entry. The partly changed overlay must be discarded, and the replica stops.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A row could not be read.
    #[error("a row could not be read")]
    Table(#[from] TableError),
    /// This build cannot decode a row.
    #[error("cannot decode a row")]
    Codec(#[from] CodecError),
    /// The entry has a command or enum value from a newer build.
    #[error("the entry contains a command or value that this build does not support; upgrade this node")]
    NewerBuild,
    /// Related rows are inconsistent.
    #[error("a row of table `{}` violates invariant {invariant}", *table as u8)]
    Inconsistent {
        /// The table where a row is missing or wrong.
        table: Table,
        /// The id of the violated invariant.
        invariant: &'static str,
    },
}

/// The replies and effects of one entry.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ApplyOutput {
    /// One for each command, in order.
    pub replies: Vec<Reply>,
    /// The effects, sorted and without duplicates.
    pub effects: Vec<Effect>,
    /// The events that the entry stored.
    pub events: NewEvents,
    /// What the entry did to events, in order.
    pub facts: Vec<Fact>,
}

/// Applies `entry`, committed in `term`, to `overlay`. The result is deterministic. Group time advances to the entry's
/// timestamp if that is later.
///
/// # Errors
/// Fails if rows are corrupt or the entry is from a newer build. A client or former leader cannot cause an error.
pub fn apply(overlay: &mut Overlay<'_>, term: u64, entry: &Entry) -> Result<ApplyOutput, Error> {
    apply_on_replica(overlay, term, entry, true)
}

/// Like [`apply`], with the same rows and effects. Unless a caller awaits the replies, they hold no messages, and
/// the output has no events.
///
/// # Errors
/// Fails like [`apply`].
pub fn apply_on_replica(
    overlay: &mut Overlay<'_>,
    term: u64,
    entry: &Entry,
    is_awaited: bool,
) -> Result<ApplyOutput, Error> {
    if entry.only_in_term != 0 && entry.only_in_term != term {
        return Ok(ApplyOutput { replies: vec![Reply::Deposed; entry.commands.len()], ..ApplyOutput::default() });
    }
    let kinds = validate::known(entry)?;
    let mut ctx = ShardApplyContext::open(overlay, entry.time_ms, is_awaited)?;
    let mut replies = Vec::with_capacity(kinds.len());
    for kind in kinds {
        replies.push(match validate::refusal(kind) {
            Some(refusal) => Reply::Refused(refusal),
            None => command(&mut ctx, kind)?,
        });
    }
    let (events, facts) = (ctx.take_new_events(), std::mem::take(&mut ctx.facts).into_list());
    Ok(ApplyOutput { replies, events, facts, effects: ctx.close()? })
}

fn command(ctx: &mut ShardApplyContext<'_, '_>, kind: &Kind) -> Result<Reply, Error> {
    ctx.facts.begin(kind);
    ctx.defers_index = matches!(kind, Kind::Append(append) if append.defers_index);
    match kind {
        Kind::Attempts(_) => Ok(Reply::Noted),
        Kind::Append(append) => match (&append.guards, &append.token) {
            (Some(guards), _) => guarded::append(ctx, &append.events, guards),
            (None, Some(token)) => token::append(ctx, append, token),
            (None, None) => append::append(ctx, append),
        },
        Kind::CloseAttempt(token) => put_attempts::close(ctx, token),
        Kind::ExpireTokens(_) => put_attempts::expire(ctx),
        Kind::UnblockKey(request) => ordered::unblock(ctx, request),
        Kind::MoveSlots(it) => leaving_slots::step(ctx, it.step.as_ref().ok_or(Error::NewerBuild)?),
        Kind::AppendTransfer(command) => transfer::append(ctx, command, transfer::LIMITS),
        Kind::Checkpoint(checkpoint) => checkpoint::checkpoint(ctx, checkpoint),
        Kind::Detach(detach) => lanes::detach(ctx, detach),
        Kind::Attach(attach) => lanes::attach(ctx, attach.target),
        Kind::DeadLetter(letter) => delivery_outcome::dead_letter(ctx, letter),
        Kind::Enqueue(enqueue) => delivery_outcome::enqueue(ctx, enqueue),
        Kind::Receive(receive) => queue::receive(ctx, receive),
        Kind::Settle(settle) => queue::settle(ctx, settle),
        Kind::Fail(fail) => queue::fail(ctx, fail),
        Kind::Tombstone(tombstone) => tombstone::add_tombstone(ctx, *tombstone),
        Kind::Expire(expire) => expire::expire(ctx, expire),
        Kind::ExpireArchive(expire) => archive::expire(ctx, *expire),
        Kind::AppendLog(append) => archive::append_log(ctx, append),
        Kind::Measure(measure) => size::measure(ctx, *measure),
        Kind::CountUsage(_) => usage::count(ctx),
        Kind::SendMessages(send) => send::send(ctx, send),
        Kind::Redeliver(redeliver) => append::redeliver(ctx, redeliver),
        Kind::ControlReplay(control) => replay::control(ctx, *control),
        Kind::AdvanceReplay(step) => replay::advance(ctx, step),
        Kind::ForgetReplay(uid) => Ok(replay::forget(ctx, *uid)),
        // The leader removes a record that is in its proper place.
        Kind::AuditRecord(_) => Ok(Reply::Refused(ShardRejection::Incomplete)),
    }
}
