//! Admits events of every origin to a bus: validates each, matches it against rules and archives and encrypts it.
//!
//! An event that matches nothing is acknowledged without being stored. One that a validator rejects takes the same
//! path, so that it is reported, and its `result` is an error.
//!
//! A new source of events calls `admit` and then `store`. It chooses who may get its events (`Audience`) and how a
//! repeat is recognized (`Placement`). It gets its permit as a `Sender` of `authz::entrance`, counts itself for the
//! audit log in `steps::entrance_counts`, and must be listed in `analysis::entrances`. Replays and redrives name their
//! targets, and skip archives and tails.

use std::sync::Arc;

use bytes::Bytes;

use bascule_authz::permit::PermittedBus;
use bascule_model::event::{Entry, EntryRefusal};
use bascule_model::id::{ArrivalId, EventId};
use bascule_model::trace::{Span, TraceContext};
use bascule_model::uid::Uid;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Event, OrderStamp, Origin, Stamp, Token, ViolationStamp};
use bascule_statemachine::level::Feature;
use bascule_view::{Bus, Lane, Rule, View, group_selector, rule_stamp};

use super::{EventPublisher, audit, keys};
use crate::archiving::{self, MatchedArchives};
use crate::envelope::Envelope;
use crate::error::EntryError;
use crate::event_tail::AcceptedEvent;
use crate::event_text::EventText;
use crate::limits::ENCODED_EVENT_LIMIT_BYTES;
use crate::payload_crypto::FrameBinding;
use crate::stamp::{self, MatchInput};
use crate::steps::EventKey;
use crate::validation::{Invalid, Mode};

/// The content of an event.
#[expect(clippy::large_enum_variant, reason = "it is only an argument, and a box would cost an allocation")]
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

    /// Returns the ordering key, which can be empty, with the number of its account.
    fn ordering_key(&self) -> (u64, &str) {
        match self {
            Self::Entry(envelope, _) => envelope.ordering_key(),
            Self::Written(payload) => (payload.ordering_account, &payload.ordering_key),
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
                let (body, (ordering_account, key)) = (envelope.write().into(), envelope.ordering_key());
                Payload { body, trace_header, ordering_account, ordering_key: key.to_owned(), ..Payload::default() }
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

/// An entry within the limit of a call can exceed this one, because a character that JSON escapes takes up to six bytes.
fn check_encoded_size(bytes: usize) -> Result<(), EntryRefusal> {
    if bytes <= ENCODED_EVENT_LIMIT_BYTES {
        return Ok(());
    }
    let reason = format!(
        "the event has {bytes} bytes as JSON, with its characters escaped, and may have {ENCODED_EVENT_LIMIT_BYTES}."
    );
    Err(EntryRefusal::argument("Entry", &reason))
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
    /// Why it was not stored, or may not have been.
    pub(super) failure: Option<EntryError>,
    /// The MAC of its ordering key.
    pub(super) order: Option<[u8; 16]>,
    /// The slot of its key or its own token, once `store` has chosen its group. `None` below feature level 4.
    pub(super) slot: Option<u32>,
    /// Its own token, if its batch has none.
    pub(super) token: Option<Box<Token>>,
    /// Its public sequence number, once it is stored with a key.
    pub(super) sequence: u64,
}

impl Admitted {
    pub(super) fn numbered(self, number: u64) -> Self {
        Self { number, ..self }
    }

    /// What became of it, once `store` has succeeded.
    pub(super) fn result(&self) -> Result<Transferred, EntryError> {
        self.failure.clone().or_else(|| self.invalid.as_ref()?.refusal()).map_or(Ok(self.outcome), Err)
    }

    /// Rejects an event that had no room in quarantine.
    pub(super) fn reject(&mut self) {
        let Some(invalid) = self.invalid.as_mut().filter(|invalid| invalid.mode == Mode::Quarantine) else { return };
        invalid.mode = Mode::Reject;
        for text in [&mut invalid.message, &mut invalid.stored] {
            text.push_str("; it was not quarantined, because the bus has too many dead letters");
        }
        (self.outcome, self.stamp) = (Transferred::Unmatched, None);
    }

    /// Keeps it from being stored.
    pub(super) fn withhold(&mut self, why: EntryError) {
        (self.failure, self.event, self.stamp, self.token) = (Some(why), None, None, None);
    }

    /// Takes its event. If it matched no rule, returns one without targets, so that its token can still be stored.
    pub(super) fn take_event(&mut self) -> Event {
        let slot = self.slot;
        let keyed = |key: [u8; 16]| Box::new(OrderStamp { key: key.to_vec().into(), slot, ..OrderStamp::default() });
        self.event.take().unwrap_or_else(|| Event {
            event_id: Bytes::copy_from_slice(&self.key.id.0),
            arrival_id: Bytes::copy_from_slice(&self.key.arrival.0),
            bus: self.bus.0,
            stamp: Some(Stamp { order: self.order.map(keyed), ..Stamp::default() }),
            frame: Bytes::new(),
        })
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
        // Unboxed, this large future would be copied for each event of a bus without validators too.
        Box::pin(async move {
            let Some(invalid) = self.validation.check(view, bus.account, validators, content.input()?).await? else {
                return Ok(None);
            };
            let mut text = EventText::of_refusal(&invalid.message);
            text.protect(&self.crypto, view, bus.uid, bus.key).await;
            Ok(Some(Invalid { stored: text.stored(), ..invalid }))
        })
        .await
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
            failure: None,
            order: self.key_mac(bus.uid, content.ordering_key()),
            slot: None,
            token: None,
            sequence: 0,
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
            check_encoded_size(payload.body.len()).map_err(|refusal| NotAdmitted::Matching(refusal.into()))?;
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
        // Every event passes here, so one that is replayed or sent again also goes to the end of its key's line.
        let key = self.key_mac(uid, (payload.ordering_account, &payload.ordering_key));
        let order = |key: [u8; 16]| OrderStamp {
            slot: view.has(Feature::Growth).then(|| group_selector::slot_of(bus.account, uid, &key)),
            ..keys::order_stamp(view, key, &stamp.rules)
        };
        let stamp = Stamp { order: key.map(order).map(Box::new), ..stamp };
        let place = FrameBinding::of_stamp(uid, id, &stamp);
        let archive_keys = archiving::own_keys(view, &stamp);
        let frame = self.crypto.encrypt_for(view, (bus.key, &archive_keys), place, payload).await?;
        // Copies of the command share this allocation.
        let event_id = Bytes::from_owner(id.0);
        let arrival_id = if arrival.0 == id.0 { event_id.clone() } else { Bytes::from_owner(arrival.0) };
        Ok(Event { event_id, arrival_id, bus: uid.0, stamp: Some(stamp), frame })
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
}

/// Builds the token of an event whose `name` determines its content. The name is a MAC or no secret, and also serves
/// as the hash of the content.
pub(super) fn token(bus: Uid, id: EventId, name: [u8; 16], kept_ms: u64) -> Token {
    let (name, event_id) = (Bytes::copy_from_slice(&name), Bytes::copy_from_slice(&id.0));
    Token { bus: bus.0, mac: name.clone(), content: name, event_id, kept_ms, ..Token::default() }
}
