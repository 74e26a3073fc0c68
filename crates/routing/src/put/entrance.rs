//! Puts events of every origin on a bus. `admit` validates an event, matches it against rules and archives and encrypts
//! it. `store` appends a batch of admitted events, reports them as steps and shows them to tails. An event that matches
//! nothing is acknowledged without being stored. One that a validator rejects takes the same path, so that it is
//! reported, and its `result` is an error.

use std::sync::Arc;

use bytes::Bytes;

use bascule_authz::permit::PermittedBus;
use bascule_model::ambient::PortFuture;
use bascule_model::event::Entry;
use bascule_model::id::{ArrivalId, EventId};
use bascule_model::trace::{Span, TraceContext};
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Append, AppendTransfer, Event, Kind, Origin, Stamp, Token, ViolationStamp};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::reply::{Reply, TransferResult};
use bascule_view::{Bus, Lane, Rule, View, rule_stamp};

use super::proposal::{EventOrigin, unexpected};
use super::{EventPublisher, audit};
use crate::archiving::{self, MatchedArchives};
use crate::envelope::Envelope;
use crate::error::EntryError;
use crate::event_tail::AcceptedEvent;
use crate::event_text::EventText;
use crate::limits::PUT_OVERHEAD_LIMIT_BYTES;
use crate::payload_crypto::FrameBinding;
use crate::quotas::Exceeded;
use crate::stamp::{self, MatchInput};
use crate::steps::EventKey;
use crate::validation::{Invalid, Mode};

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

    fn input(&self) -> Result<MatchInput<'_>, EntryError> {
        Ok(match self {
            Self::Entry(envelope, _) => MatchInput::Entry(envelope),
            Self::Written(payload) => MatchInput::Written(
                std::str::from_utf8(&payload.body).map_err(|error| EntryError::Internal(error.to_string()))?,
            ),
        })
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
    /// The rules that match. Only these events are validated, and shown to tails even if nothing matches.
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
    /// The same for a sender outside the cluster. The token counts against the share of the bus's account.
    OnceFromOutside(GroupId, Token),
    /// The events that are new to the command's lane. `store` adds them to the command.
    Lane(GroupId, AppendTransfer),
}

/// What became of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transferred {
    /// This call stored it, possibly in quarantine.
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
    /// Final once `store` has succeeded. A rejected event is `Unmatched`, so callers use `result`.
    pub(super) outcome: Transferred,
    pub(super) invalid: Option<Invalid>,
    pub(super) event: Option<Event>,
    pub(super) bus: Uid,
    pub(super) key: EventKey,
    /// Who gets it, if it is to be stored.
    pub(super) stamp: Option<Stamp>,
    /// Its plaintext, if it is to be stored, or if a tail or a reader of steps wants it.
    pub(super) payload: Option<Payload>,
    pub(super) span: Option<Span>,
    is_for_tails: bool,
    /// The quota that kept it from being stored.
    pub(super) exceeded: Option<Exceeded>,
}

impl Admitted {
    pub(super) fn numbered(self, number: u64) -> Self {
        Self { number, ..self }
    }

    /// What became of it, once `store` has succeeded.
    pub(super) fn result(&self) -> Result<Transferred, EntryError> {
        let exceeded = self.exceeded.clone().map(EntryError::from);
        exceeded.or_else(|| self.invalid.as_ref()?.refusal()).map_or(Ok(self.outcome), Err)
    }

    /// Rejects an event that had no room in quarantine.
    fn reject(&mut self) {
        let Some(invalid) = self.invalid.as_mut().filter(|invalid| invalid.mode == Mode::Quarantine) else { return };
        invalid.mode = Mode::Reject;
        for text in [&mut invalid.message, &mut invalid.stored] {
            text.push_str("; it was not quarantined, because the bus has too many dead letters");
        }
        (self.outcome, self.stamp) = (Transferred::Unmatched, None);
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
    /// Validates and matches an event, and encrypts it if it is to be stored.
    pub(super) async fn admit(
        &self,
        view: &View,
        bus: PermittedBus<'_>,
        identity: (EventId, ArrivalId, u32),
        content: Content<'_>,
        audience: Audience<'_>,
    ) -> Result<Admitted, NotAdmitted> {
        let invalid = match audience {
            Audience::All => self.validate(view, &bus, &content).await.map_err(NotAdmitted::Matching)?,
            Audience::Rule(_) | Audience::Audit { .. } => None,
        };
        self.admit_validated(view, bus, identity, content, audience, invalid).await
    }

    /// Returns what the validators of its bus find invalid in an event.
    pub(super) async fn validate(
        &self,
        view: &View,
        bus: &Bus,
        content: &Content<'_>,
    ) -> Result<Option<Invalid>, EntryError> {
        let Some(validators) = view.validators_of(bus.uid) else { return Ok(None) };
        let Some(invalid) = self.validation.check(view, bus.account, validators, content.input()?).await? else {
            return Ok(None);
        };
        let mut text = EventText::of_refusal(&invalid.message);
        text.protect(&self.crypto, view, bus.uid, bus.key).await;
        Ok(Some(Invalid { stored: text.stored(), ..invalid }))
    }

    /// Admits an event that has been validated, or that is exempt.
    pub(super) async fn admit_validated(
        &self,
        view: &View,
        bus: PermittedBus<'_>,
        (id, arrival, hops): (EventId, ArrivalId, u32),
        content: Content<'_>,
        audience: Audience<'_>,
        invalid: Option<Invalid>,
    ) -> Result<Admitted, NotAdmitted> {
        let mode = invalid.as_ref().map(|invalid| invalid.mode);
        let (stamp, archives) = match mode {
            Some(Mode::Reject) => Default::default(),
            Some(Mode::Quarantine) => {
                (Some(Stamp { control_index: view.index.0, ..Stamp::default() }), MatchedArchives::default())
            }
            _ => self.match_event(view, &bus, &content, audience).map_err(NotAdmitted::Matching)?,
        };
        let is_matched = stamp.is_some() || !archives.is_empty();
        let key = EventKey { id, arrival, received: self.clock.wall() };
        let mut admitted = Admitted {
            number: 0,
            outcome: Transferred::Unmatched,
            invalid,
            event: None,
            bus: bus.uid,
            key,
            stamp: None,
            payload: None,
            exceeded: None,
            span: self.arrival_span(key, &content),
            is_for_tails: !matches!(mode, Some(Mode::Reject | Mode::Quarantine))
                && (is_matched || (matches!(audience, Audience::All) && self.tails.is_watched(bus.uid))),
        };
        // The readers are asked even if a tail wants it, because they count the questions.
        if !is_matched && !self.steps.wants_dropped_payload(view, &bus) && !admitted.is_for_tails {
            return Ok(admitted);
        }
        let payload = content.into_payload(view, admitted.span.as_ref());
        if let Some(stamp) = archives.add_to(stamp, view, &payload.body) {
            let violation = admitted.invalid.clone().map(|Invalid { mode, stored: message, .. }| {
                let is_unlimited = has(view, Feature::DeadLettersUnlimited);
                Box::new(ViolationStamp { message, is_quarantined: mode == Mode::Quarantine, is_unlimited })
            });
            let stamp = Stamp { hops, violation, ..stamp };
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
        let input = content.input()?;
        let matching = || stamp::stamp(view, bus, input, &self.scratches, self.target_check(view));
        let stamp = match audience {
            Audience::All | Audience::Audit { is_read: false } => matching()?,
            Audience::Audit { is_read: true } => matching()?.and_then(|stamp| audit::keep_rules_for_reads(view, stamp)),
            Audience::Rule(rule) => rule_stamp::of_rule(view, rule, self.target_check(view)),
        };
        Ok((stamp, MatchedArchives::find(view, bus.uid, input, &self.scratches)?))
    }

    /// Returns a check for whether a target may be invoked. Decisions are cached for a second, or until an epoch
    /// changes.
    pub(super) fn target_check<'a>(&'a self, view: &'a View) -> impl Fn(&Rule, &Arc<Lane>) -> bool + use<'a> {
        let now = self.clock.wall();
        move |rule, lane| self.authz_cache.is_allowed(view, rule, lane, now) && self.has_room_for(view, lane)
    }

    /// Encrypts an event for its bus and its archives.
    pub(super) async fn encrypt(
        &self,
        view: &View,
        bus: PermittedBus<'_>,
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
    pub(super) fn store<'a>(
        &'a self,
        view: &'a View,
        origin: &'a Origin,
        batch: &'a mut [Admitted],
        placement: Placement,
    ) -> PortFuture<'a, Result<(), EntryError>> {
        Box::pin(async move {
            // A transfer fails as a whole. A put's unmatched entries succeed even if the others fail.
            let fails_whole = matches!(placement, Placement::Lane(..));
            let placement = self.apply_quotas(view, origin, batch, placement);
            let written = self.append(batch, placement, has(view, Feature::History).then_some(origin)).await;
            let finished = batch.iter().filter(|admitted| match admitted.outcome {
                Transferred::Stored => written.is_ok(),
                Transferred::Unmatched => admitted.exceeded.is_none() && (written.is_ok() || !fails_whole),
                Transferred::Repeated | Transferred::BelowFloor => false,
            });
            self.report(view, origin, finished);
            written
        })
    }

    /// Stores a call's events in one command, so that they cost one append. Each event's number is its position in
    /// `results`, where its error goes.
    pub(super) async fn store_call(
        &self,
        view: &View,
        origin: &Origin,
        batch: &mut [Admitted],
        results: &mut [Result<EventId, EntryError>],
    ) {
        let written = self.store(view, origin, batch, Placement::AnyGroup(EventOrigin::Caller)).await;
        for admitted in &*batch {
            let error = match &written {
                Err(error) if admitted.outcome != Transferred::Unmatched => Some(error.clone()),
                _ => admitted.result().err(),
            };
            if let Some((result, error)) = results.get_mut(admitted.number as usize).zip(error) {
                *result = Err(error);
            }
        }
    }

    /// Reports events as steps, and shows them to tails.
    pub(super) fn report<'a>(&self, view: &View, origin: &Origin, events: impl Iterator<Item = &'a Admitted>) {
        let (mut copies, ended) = (Vec::new(), self.clock.wall());
        for admitted in events {
            self.report_admitted(view, origin, admitted, ended);
            let payload = admitted.payload.as_ref().filter(|_| admitted.is_for_tails);
            let copy = |payload: &Payload| AcceptedEvent { id: admitted.key.id, text: payload.body.clone() };
            copies.extend(payload.map(|payload| (admitted.bus, copy(payload))));
        }
        self.tails.broadcast(&copies);
    }

    async fn append(
        &self,
        batch: &mut [Admitted],
        placement: Placement,
        origin: Option<&Origin>,
    ) -> Result<(), EntryError> {
        let events: Vec<Event> = batch.iter_mut().filter_map(|admitted| admitted.event.take()).collect();
        let count = events.len();
        let has_share = matches!(&placement, Placement::OnceFromOutside(_, token) if token.share.is_some());
        let reply = match placement {
            _ if count == 0 => return Ok(()),
            Placement::AnyGroup(when_full) => {
                let bytes: usize = events.iter().map(|event| event.frame.len() + 256).sum();
                debug_assert!(bytes < 2 * 1_048_576 + PUT_OVERHEAD_LIMIT_BYTES);
                let append = Append { events, token: None, origin: origin.cloned() };
                self.propose_to_any_group(&Kind::Append(append), bytes, when_full).await?
            }
            Placement::Once(group, token) | Placement::OnceFromOutside(group, token) => {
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
            Reply::Appended(sequences) => {
                let unstored = matched(batch).zip(sequences).filter(|(_, sequence)| sequence.0 == 0);
                unstored.for_each(|(admitted, _)| admitted.reject());
            }
            Reply::Repeated(_) => matched(batch).for_each(|admitted| admitted.outcome = Transferred::Repeated),
            Reply::Transferred(results) if results.len() == count => {
                for (admitted, result) in matched(batch).zip(results) {
                    match result {
                        TransferResult::Stored => {}
                        TransferResult::Repeated => admitted.outcome = Transferred::Repeated,
                        TransferResult::BelowFloor => admitted.outcome = Transferred::BelowFloor,
                        TransferResult::NoRoom => admitted.reject(),
                    }
                }
            }
            Reply::TokensFull if has_share => return Err(self.quotas.counted(Exceeded::DeduplicationIds).into()),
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
    Token { bus: bus.uid.0, mac: name.clone(), content: name, event_id, kept_ms, ..Token::default() }
}
