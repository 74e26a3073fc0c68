//! Appends a batch of admitted events, each in the group that its key or token asks for, and sets their outcomes.

use bascule_model::ambient::PortFuture;
use bascule_model::event::EntryRefusal;
use bascule_model::id::EventId;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::shard::{
    Append, AppendTransfer, Event, EventGuard, Guards, Kind, Origin, StoreCode, StoreResult, Token,
};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::reply::{Reply, TransferResult};
use bascule_view::{View, group_selector};
use bytes::Bytes;
use futures_util::future::join_all;

use super::entrance::{Admitted, Transferred};
use super::keys::{self, FailedKey};
use super::proposal::{EventOrigin, unexpected};
use super::{EventPublisher, slots};
use crate::error::EntryError;
use crate::limits::{ENCODED_EVENT_LIMIT_BYTES, PUT_OVERHEAD_LIMIT_BYTES};
use crate::quotas::Exceeded;

/// How a batch recognizes a repeat, and the group for its events that have no key or token of their own.
pub(super) enum Placement {
    /// Any group with a leader.
    AnyGroup(EventOrigin),
    /// The same for the entries of a call, with the MAC of its attempt's id or nothing, and its entries that have failed.
    Call(Bytes, Vec<FailedKey>),
    /// One event, unless the group knows the token.
    Once(GroupId, Token),
    /// The same for a sender outside the cluster. The token counts against the share of the bus's account.
    OnceFromOutside(GroupId, Token),
    /// The events that are new to the command's lane. Each group that gets some keeps its own floor.
    Lane(GroupId, AppendTransfer),
}

/// The events of one command, and their group unless any will do.
type Part<'a> = (Option<GroupId>, Vec<&'a mut Admitted>);

/// A token is stored also for an event that matched nothing, so that its repeat gets the same id.
fn split<'a>(view: &View, batch: &'a mut [Admitted], placement: &Placement) -> Result<Vec<Part<'a>>, EntryError> {
    let default = match placement {
        Placement::AnyGroup(_) | Placement::Call(..) => None,
        Placement::Once(group, _) | Placement::OnceFromOutside(group, _) | Placement::Lane(group, _) => Some(*group),
    };
    let mut parts: Vec<Part<'a>> = Vec::new();
    for admitted in batch.iter_mut().filter(|it| it.event.is_some() || (it.token.is_some() && it.result().is_ok())) {
        let group = assign_slot(view, admitted)?.or(default);
        add_to_part(&mut parts, group, admitted);
    }
    Ok(parts)
}

fn add_to_part<'a>(parts: &mut Vec<Part<'a>>, group: Option<GroupId>, admitted: &'a mut Admitted) {
    match parts.iter_mut().find(|(other, _)| *other == group) {
        Some((_, events)) => events.push(admitted),
        None => parts.push((group, vec![admitted])),
    }
}

/// Gives an event the slot of its key, or else of its own token, and returns the group that has the slot.
fn assign_slot(view: &View, admitted: &mut Admitted) -> Result<Option<GroupId>, EntryError> {
    let name = admitted.order.as_ref().map(|key| &key[..]).or(admitted.token.as_ref().map(|token| &token.mac[..]));
    let Some(name) = name else { return Ok(None) };
    let bus = view.bus_by_uid(admitted.bus).ok_or(EntryError::NoLeader)?;
    let stamped = admitted.event.as_ref().and_then(|event| event.stamp.as_ref()?.order.as_ref()?.slot);
    let slot = stamped.unwrap_or_else(|| group_selector::slot_of(bus.account, bus.uid, name));
    admitted.slot = slots::stored(view, slot);
    if let Some(token) = admitted.token.as_mut().filter(|_| admitted.order.is_none()) {
        token.slot = admitted.slot;
    }
    slots::owner(view, slot).map(Some)
}

/// Returns the positions of the events that a group has turned away, because their slots have left it.
fn moved_positions(reply: &Reply) -> Vec<usize> {
    match reply {
        Reply::Moved => vec![0],
        Reply::Results(results) => (0..results.len()).filter(|at| results[*at].code() == StoreCode::Moved).collect(),
        Reply::Transferred(results) => (0..results.len()).filter(|at| results[*at] == TransferResult::Moved).collect(),
        _ => Vec::new(),
    }
}

/// Refuses the entries of a call that no longer fit into one command, because escaping made the events grow.
fn withhold_excess(batch: &mut [Admitted]) {
    let mut taken = 0;
    for admitted in batch {
        let bytes = admitted.event.as_ref().map_or(0, |event| event.frame.len());
        if taken == 0 || bytes == 0 || taken + bytes <= ENCODED_EVENT_LIMIT_BYTES {
            taken += bytes;
            continue;
        }
        let reason = format!(
            "with this entry, the events of the call take {} bytes as JSON, with their characters escaped, and may \
             take {ENCODED_EVENT_LIMIT_BYTES}. Send it in another call.",
            taken + bytes
        );
        admitted.withhold(EntryRefusal::argument("Entries", &reason).into());
    }
}

fn command((group, part): &mut Part<'_>, placement: &Placement, origin: &Origin, view: &View) -> Kind {
    let (origin, defers_index) = (view.has(Feature::History).then(|| origin.clone()), view.has(Feature::DeferredIndex));
    let events: Vec<Event> = part.iter_mut().map(|admitted| admitted.take_event()).collect();
    let attempt = match placement {
        Placement::Lane(_, command) => {
            let sequences = part.iter().map(|admitted| admitted.number).collect();
            let guard = |(position, admitted): (u32, &&mut Admitted)| {
                Some(EventGuard { position, token: Some(admitted.token.clone()?), skip: Vec::new() })
            };
            let guards = (0..).zip(part.iter()).filter_map(guard).collect();
            return Kind::AppendTransfer(AppendTransfer { events, sequences, origin, guards, ..command.clone() });
        }
        Placement::Once(_, token) | Placement::OnceFromOutside(_, token) => {
            return Kind::Append(Append { events, token: Some(token.clone()), origin, guards: None, defers_index });
        }
        Placement::Call(attempt, _) => attempt.clone(),
        Placement::AnyGroup(_) => Bytes::new(),
    };
    let guard = |admitted: &&mut Admitted| EventGuard {
        position: admitted.number as u32,
        token: admitted.token.clone(),
        skip: Vec::new(),
    };
    let guards =
        (group.is_some() || !attempt.is_empty()).then(|| Guards { events: part.iter().map(guard).collect(), attempt });
    Kind::Append(Append { events, token: None, origin, guards, defers_index })
}

fn token_reused(admitted: &Admitted) -> EntryError {
    EntryError::TokenReused(admitted.token.as_ref().map_or(0, |token| token.kept_ms / 1_000))
}

impl EventPublisher {
    /// Appends the events, reports the accepted ones as steps, and shows them to tails. Returns the error of a command
    /// that failed, which is also the result of its events. The commands for other groups may have succeeded.
    pub(super) fn store<'a>(
        &'a self,
        view: &'a View,
        origin: &'a Origin,
        batch: &'a mut [Admitted],
        placement: Placement,
    ) -> PortFuture<'a, Result<(), EntryError>> {
        Box::pin(async move {
            if matches!(placement, Placement::Call(..)) {
                withhold_excess(batch);
            }
            let placement = self.apply_quotas(view, origin, batch, placement);
            if let Placement::Call(_, failed) = &placement {
                keys::withhold_successors(batch, failed);
            }
            if batch.iter().any(|it| it.event.is_some()) {
                self.propose.note_events(&mut batch.iter().filter(|it| it.event.is_some()).map(|it| it.key.id));
            }
            let appends =
                split(view, batch, &placement)?.into_iter().map(|part| self.append(view, part, &placement, origin));
            let written: Result<(), EntryError> = join_all(appends).await.into_iter().collect();
            // A transfer fails as a whole. A put's unmatched entries succeed even if the others fail.
            let fails_whole = written.is_err() && matches!(placement, Placement::Lane(..));
            let finished = batch.iter().filter(|admitted| match admitted.outcome {
                Transferred::Stored => admitted.failure.is_none(),
                Transferred::Unmatched => admitted.failure.is_none() && !fails_whole,
                Transferred::Repeated | Transferred::BelowFloor => false,
            });
            self.report(view, origin, finished);
            written
        })
    }

    async fn append(
        &self,
        view: &View,
        mut part: Part<'_>,
        placement: &Placement,
        origin: &Origin,
    ) -> Result<(), EntryError> {
        let bytes: usize = part.1.iter().filter_map(|it| it.event.as_ref()).map(|event| event.frame.len() + 256).sum();
        debug_assert!(bytes < 2 * 1_048_576 + PUT_OVERHEAD_LIMIT_BYTES);
        let kind = command(&mut part, placement, origin, view);
        let reply = match (part.0, placement) {
            (Some(group), Placement::Once(..)) => self.propose(group, kind.clone()).await,
            (group, Placement::AnyGroup(origin)) => self.propose_to(group, &kind, bytes, *origin).await,
            (group, _) => self.propose_to(group, &kind, bytes, EventOrigin::Caller).await,
        };
        let moved = reply.as_ref().map(moved_positions).unwrap_or_default();
        let written = reply.and_then(|reply| self.set_outcomes(&mut part.1, placement, reply));
        written.inspect_err(|error| part.1.iter_mut().for_each(|admitted| admitted.failure = Some(error.clone())))?;
        if moved.is_empty() { Ok(()) } else { self.append_moved(view, (part, kind, moved), placement, origin).await }
    }

    /// Sends the events at the `moved` positions of a command on to the groups that have their slots now.
    fn append_moved<'a>(
        &'a self,
        view: &'a View,
        ((asked, part), sent, moved): (Part<'a>, Kind, Vec<usize>),
        placement: &'a Placement,
        origin: &'a Origin,
    ) -> PortFuture<'a, Result<(), EntryError>> {
        let events = match sent {
            Kind::Append(Append { events, .. }) | Kind::AppendTransfer(AppendTransfer { events, .. }) => events,
            _ => Vec::new(),
        };
        // One view for all, so that the events of a key stay in one command.
        let (latest, mut parts, mut placed) = (self.view_store.current(), Vec::new(), Ok(()));
        for (_, (admitted, event)) in part.into_iter().zip(events).enumerate().filter(|(at, _)| moved.contains(at)) {
            admitted.event = Some(event);
            match admitted.slot.zip(asked).and_then(|(slot, asked)| slots::next_group(&latest, slot, asked)) {
                Some(group) => add_to_part(&mut parts, Some(group), admitted),
                None => (admitted.failure, placed) = (Some(EntryError::NoLeader), Err(EntryError::NoLeader)),
            }
        }
        Box::pin(async move {
            let appends: Vec<_> = parts.into_iter().map(|part| self.append(view, part, placement, origin)).collect();
            join_all(appends).await.into_iter().chain([placed]).collect()
        })
    }

    fn set_outcomes(&self, part: &mut [&mut Admitted], placement: &Placement, reply: Reply) -> Result<(), EntryError> {
        let has_share = matches!(placement, Placement::OnceFromOutside(_, token) if token.share.is_some());
        match reply {
            Reply::Appended(sequences) => {
                let unstored = part.iter_mut().zip(sequences).filter(|(_, sequence)| sequence.0 == 0);
                unstored.for_each(|(admitted, _)| admitted.reject());
            }
            Reply::Moved => {}
            Reply::Repeated(_) => part.iter_mut().for_each(|admitted| admitted.outcome = Transferred::Repeated),
            Reply::Results(results) if results.len() == part.len() => {
                for (at, result) in results.iter().enumerate() {
                    let (earlier, rest) = part.split_at_mut(at);
                    self.set_outcome(rest[0], result, earlier);
                }
            }
            Reply::Transferred(results) if results.len() == part.len() => {
                for (admitted, result) in part.iter_mut().zip(results) {
                    match result {
                        TransferResult::Stored | TransferResult::Moved => {}
                        TransferResult::Repeated => admitted.outcome = Transferred::Repeated,
                        TransferResult::BelowFloor => admitted.outcome = Transferred::BelowFloor,
                        TransferResult::NoRoom => admitted.reject(),
                        TransferResult::TokenReused => {
                            let error = token_reused(admitted);
                            admitted.withhold(error);
                        }
                        TransferResult::TokensFull => admitted.withhold(self.tokens_full()),
                    }
                }
            }
            Reply::TokensFull if has_share => return Err(self.tokens_full()),
            Reply::TokensFull => return Err(EntryError::Busy),
            other => return Err(unexpected(&[other])),
        }
        Ok(())
    }

    fn set_outcome(&self, admitted: &mut Admitted, result: &StoreResult, earlier: &[&mut Admitted]) {
        admitted.sequence = result.sequence;
        match result.code() {
            StoreCode::Stored | StoreCode::Moved => {}
            StoreCode::Repeated => {
                (admitted.outcome, admitted.key.id) =
                    (Transferred::Repeated, EventId::from_slice(&result.id).unwrap_or_default())
            }
            StoreCode::NoRoom => admitted.reject(),
            StoreCode::TokenReused => admitted.withhold(token_reused(admitted)),
            StoreCode::TokensFull => admitted.withhold(self.tokens_full()),
            StoreCode::PredecessorFailed => {
                let mut of_key = earlier.iter().filter(|it| it.order == admitted.order);
                let (position, is_temporary) =
                    of_key.find_map(|it| Some((it.number, it.result().err()?.is_temporary()))).unwrap_or_default();
                admitted.withhold(EntryError::PredecessorFailed { position, is_temporary });
            }
            StoreCode::AttemptClosed => admitted.withhold(
                EntryRefusal::argument("AttemptId", "that attempt has been resolved; give each attempt a new id.")
                    .into(),
            ),
            StoreCode::Unspecified => admitted.withhold(EntryError::Unknown),
        }
    }

    pub(super) fn tokens_full(&self) -> EntryError {
        self.quotas.counted(Exceeded::DeduplicationIds).into()
    }
}
