//! Puts events of every origin on a bus. `admit` matches an event against rules and archives and encrypts it. `store`
//! appends a batch of admitted events, reports them as steps and shows them to tails. An event that matches nothing is
//! acknowledged without being stored.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::event::Entry;
use bascule_model::id::{ArrivalId, EventId};
use bascule_model::trace::{Span, TraceContext};
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Append, AppendTransfer, Event, Kind, Origin, Stamp, Token};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::reply::{Reply, TransferResult};

use super::proposal::{EventOrigin, unexpected};
use super::{EventPublisher, audit};
use crate::archiving::{self, MatchedArchives};
use crate::envelope::Envelope;
use crate::error::EntryError;
use crate::event_tail::AcceptedEvent;
use crate::limits::PUT_OVERHEAD_LIMIT_BYTES;
use crate::payload_crypto::FrameBinding;
use crate::stamp::{self, MatchInput};
use crate::steps::EventKey;
use crate::view::{Bus, Lane, Rule, View};

/// The content of an event.
pub(super) enum Content<'a> {
    /// A new entry and its envelope, which is serialized only if its text is needed.
    Entry(&'a Envelope<'a>, &'a Entry),
    /// A serialized event.
    Written(Payload),
}

impl Content<'_> {
    /// Returns the trace context that the event came with.
    pub(super) fn trace(&self) -> Option<TraceContext> {
        match self {
            Self::Entry(_, entry) => {
                entry.trace.clone().or_else(|| TraceContext::of_xray(entry.trace_header.as_deref()?))
            }
            Self::Written(payload) => payload.trace(),
        }
    }

    /// Serializes the event. If its arrival has a `span`, that becomes the parent of its deliveries.
    pub(super) fn into_payload(self, view: &View, span: Option<&Span>) -> Payload {
        let mut payload = match self {
            Self::Entry(envelope, entry) => {
                let trace_header = entry.trace_header.clone().unwrap_or_default();
                Payload { body: envelope.write().into(), trace_header, ..Payload::default() }
                    .with_trace(entry.trace.as_ref())
            }
            Self::Written(payload) => payload,
        };
        if let Some(span) = span {
            payload.set_trace(&span.context);
        }
        if !has(view, Feature::TraceContext) {
            payload.keep_only_xray_header();
        }
        payload
    }
}

fn has(view: &View, feature: Feature) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| cluster.has(feature))
}

/// Who may get an event, besides the archives of its bus.
#[derive(Clone, Copy)]
pub(super) enum Audience<'a> {
    /// The rules that match. Only these events are shown to tails even if nothing matches.
    All,
    /// One rule, whatever its pattern.
    Rule(&'a Rule),
    /// The rules that match an audit record. They get that of a read only if they ask for it.
    Audit { is_read: bool },
}

/// The group that stores a batch, and how it recognizes a repeat.
pub(super) enum Placement {
    /// Any group with a leader. A repeat is stored again.
    AnyGroup(EventOrigin),
    /// One event, unless the group knows the token.
    Once(GroupId, Token),
    /// The events that are new to the command's lane. `store` adds them to the command.
    Lane(GroupId, AppendTransfer),
}

/// What became of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transferred {
    /// This call stored it.
    Stored,
    /// No rule or archive matches it, so it is dropped.
    Unmatched,
    /// An earlier call stored it.
    Repeated,
    /// It was not stored, because its sender has reported it as finished before.
    BelowFloor,
}

/// An event that has been matched.
pub(super) struct Admitted {
    /// Its position in a put, or its sequence number in a lane.
    pub(super) number: u64,
    /// Final once `store` has succeeded.
    pub(super) outcome: Transferred,
    pub(super) event: Option<Event>,
    pub(super) bus: Uid,
    pub(super) key: EventKey,
    /// Who gets it, if it is to be stored.
    pub(super) stamp: Option<Stamp>,
    /// Its plaintext, if it is to be stored, or if a tail or a reader of steps wants it.
    pub(super) payload: Option<Payload>,
    pub(super) span: Option<Span>,
    is_for_tails: bool,
}

impl Admitted {
    pub(super) fn numbered(self, number: u64) -> Self {
        Self { number, ..self }
    }
}

/// The step at which an event failed.
pub(super) enum NotAdmitted {
    Matching(EntryError),
    Encryption(EntryError),
}

impl From<NotAdmitted> for EntryError {
    fn from(failure: NotAdmitted) -> Self {
        let (NotAdmitted::Matching(error) | NotAdmitted::Encryption(error)) = failure;
        error
    }
}

impl EventPublisher {
    /// Matches an event, and encrypts it if it is to be stored.
    pub(super) async fn admit(
        &self,
        view: &View,
        bus: &Bus,
        (id, arrival, hops): (EventId, ArrivalId, u32),
        content: Content<'_>,
        audience: Audience<'_>,
    ) -> Result<Admitted, NotAdmitted> {
        let (stamp, archives) = self.match_event(view, bus, &content, audience).map_err(NotAdmitted::Matching)?;
        let is_matched = stamp.is_some() || !archives.is_empty();
        let key = EventKey { id, arrival, received: self.clock.wall() };
        let mut admitted = Admitted {
            number: 0,
            outcome: Transferred::Unmatched,
            event: None,
            bus: bus.uid,
            key,
            stamp: None,
            payload: None,
            span: self.arrival_span(key, &content),
            is_for_tails: is_matched || (matches!(audience, Audience::All) && self.tails.is_watched(bus.uid)),
        };
        // The readers are asked even if a tail wants it, because they count the questions.
        if !is_matched && !self.steps.wants_dropped_payload(bus) && !admitted.is_for_tails {
            return Ok(admitted);
        }
        let payload = content.into_payload(view, admitted.span.as_ref());
        if let Some(stamp) = archives.add_to(stamp, view, &payload.body) {
            let stamp = Stamp { hops, ..stamp };
            let event = self.encrypt(view, bus, stamp.clone(), (id, arrival), &payload).await;
            admitted.event = Some(event.map_err(NotAdmitted::Encryption)?);
            (admitted.outcome, admitted.stamp) = (Transferred::Stored, Some(stamp));
        }
        admitted.payload = Some(payload);
        Ok(admitted)
    }

    /// Returns the rules and the archives that get an event.
    pub(super) fn match_event(
        &self,
        view: &View,
        bus: &Bus,
        content: &Content<'_>,
        audience: Audience<'_>,
    ) -> Result<(Option<Stamp>, MatchedArchives), EntryError> {
        let input = match content {
            Content::Entry(envelope, _) => MatchInput::Entry(envelope),
            Content::Written(payload) => MatchInput::Written(
                std::str::from_utf8(&payload.body).map_err(|error| EntryError::Internal(error.to_string()))?,
            ),
        };
        let matching = || stamp::stamp(view, bus, input, &self.scratches, self.target_check(view));
        let stamp = match audience {
            Audience::All | Audience::Audit { is_read: false } => matching()?,
            Audience::Audit { is_read: true } => matching()?.and_then(|stamp| audit::keep_rules_for_reads(view, stamp)),
            Audience::Rule(rule) => stamp::of_rule(view, rule, self.target_check(view)),
        };
        Ok((stamp, MatchedArchives::find(view, bus.uid, input, &self.scratches)?))
    }

    /// Returns a check for whether a target may be invoked. Decisions are cached for a second, or until an epoch
    /// changes.
    pub(super) fn target_check<'a>(&'a self, view: &'a View) -> impl Fn(&Rule, &Arc<Lane>) -> bool + use<'a> {
        let now = self.clock.wall();
        move |rule, lane| self.authz_cache.is_allowed(view, rule, lane, now)
    }

    /// Encrypts an event for its bus and its archives.
    pub(super) async fn encrypt(
        &self,
        view: &View,
        bus: &Bus,
        stamp: Stamp,
        (id, arrival): (EventId, ArrivalId),
        payload: &Payload,
    ) -> Result<Event, EntryError> {
        let uid = bus.uid;
        let place = FrameBinding::of_stamp(uid, id, &stamp);
        let archive_keys = archiving::own_keys(view, &stamp);
        let frame = self.crypto.encrypt_for(view, (bus.key, &archive_keys), place, payload).await?;
        let event_id = Bytes::copy_from_slice(&id.0);
        let arrival_id = Bytes::copy_from_slice(&arrival.0);
        Ok(Event { event_id, arrival_id, bus: uid.0, stamp: Some(stamp), frame })
    }

    /// Appends the events that matched in one command and sets their outcomes. Reports the accepted ones as steps, and
    /// shows them to tails.
    pub(super) async fn store(
        &self,
        view: &View,
        origin: &Origin,
        batch: &mut [Admitted],
        placement: Placement,
    ) -> Result<(), EntryError> {
        // A transfer fails as a whole. A put's unmatched entries succeed even if the others fail.
        let fails_whole = matches!(placement, Placement::Lane(..));
        let written = self.append(batch, placement, has(view, Feature::History).then_some(origin)).await;
        let (mut copies, ended) = (Vec::new(), self.clock.wall());
        for admitted in &*batch {
            let is_accepted = match admitted.outcome {
                Transferred::Stored => written.is_ok(),
                Transferred::Unmatched => written.is_ok() || !fails_whole,
                Transferred::Repeated | Transferred::BelowFloor => false,
            };
            if is_accepted {
                self.report_accepted(view, origin, admitted, ended);
                let payload = admitted.payload.as_ref().filter(|_| admitted.is_for_tails);
                let copy = |payload: &Payload| AcceptedEvent { id: admitted.key.id, text: payload.body.clone() };
                copies.extend(payload.map(|payload| (admitted.bus, copy(payload))));
            }
        }
        self.tails.broadcast(&copies);
        written
    }

    async fn append(
        &self,
        batch: &mut [Admitted],
        placement: Placement,
        origin: Option<&Origin>,
    ) -> Result<(), EntryError> {
        let events: Vec<Event> = batch.iter_mut().filter_map(|admitted| admitted.event.take()).collect();
        let count = events.len();
        let reply = match placement {
            _ if count == 0 => return Ok(()),
            Placement::AnyGroup(when_full) => {
                let bytes: usize = events.iter().map(|event| event.frame.len() + 256).sum();
                debug_assert!(bytes < 2 * 1_048_576 + PUT_OVERHEAD_LIMIT_BYTES);
                let append = Append { events, token: None, origin: origin.cloned() };
                self.propose_to_any_group(&Kind::Append(append), bytes, when_full).await?
            }
            Placement::Once(group, token) => {
                self.propose(group, Kind::Append(Append { events, token: Some(token), origin: origin.cloned() }))
                    .await?
            }
            Placement::Lane(group, command) => {
                let sequences: Vec<u64> = matched(batch).map(|admitted| admitted.number).collect();
                let command = AppendTransfer { events, sequences, origin: origin.cloned(), ..command };
                self.propose(group, Kind::AppendTransfer(command)).await?
            }
        };
        match reply {
            Reply::Appended(_) => {}
            Reply::Repeated(_) => matched(batch).for_each(|admitted| admitted.outcome = Transferred::Repeated),
            Reply::Transferred(results) if results.len() == count => {
                for (admitted, result) in matched(batch).zip(results) {
                    admitted.outcome = match result {
                        TransferResult::Stored => Transferred::Stored,
                        TransferResult::Repeated => Transferred::Repeated,
                        TransferResult::BelowFloor => Transferred::BelowFloor,
                    };
                }
            }
            Reply::TokensFull => return Err(EntryError::Busy),
            other => return Err(unexpected(&[other])),
        }
        Ok(())
    }
}

fn matched(batch: &mut [Admitted]) -> impl Iterator<Item = &mut Admitted> {
    batch.iter_mut().filter(|admitted| admitted.outcome != Transferred::Unmatched)
}

/// Builds the token of an event whose `name` determines its content. The name is not secret, so it serves as both MAC
/// and content hash.
pub(super) fn token(bus: &Bus, id: EventId, name: [u8; 16], kept_ms: u64) -> Token {
    let (name, event_id) = (Bytes::copy_from_slice(&name), Bytes::copy_from_slice(&id.0));
    Token { bus: bus.uid.0, mac: name.clone(), content: name, event_id, kept_ms, replaces: Bytes::new() }
}
