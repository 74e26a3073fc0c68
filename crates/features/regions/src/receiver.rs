//! Takes transfers from linked regions, and puts their accepted events on local buses.
//!
//! In: a transfer, and the cluster that its TLS handshake proved.
//! Out: events for the publisher; a result per event; audit records.
//! Never: storing an event that the acceptance, the bus's policy or the audit log does not allow at that moment.

mod admission;
pub mod envelope;
mod rate;
pub mod request;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use bascule_model::ambient::Clock;
use bascule_model::id::EventId;
use bascule_routing::error::EntryError;
use bascule_routing::put::{EventPublisher, Transfer, Transferred};
use bascule_routing::rate_limits::BusRates;
use bascule_statemachine::codec::shard::{Origin, OriginKind};
use bascule_view::View;
use bascule_view::regions::{Acceptance, Side};
use bascule_view::store::ViewStore;

use crate::audit::{Audit, Subject};
use crate::contacts::Contacts;
use crate::receiver::admission::{Admission, Context};
use crate::receiver::rate::Rates;
use crate::receiver::request::Header;
use crate::server::LinkPeer;
use crate::wire::{EventResult, Refusal, RefusalCode, TransferRequest, TransferResponse, refusal};

/// What the receiver works with.
pub struct ReceiverPorts {
    /// Provides the current view.
    pub views: Arc<ViewStore>,
    /// Stores events. Its proposer must add audit records.
    pub publisher: Arc<EventPublisher>,
    /// The rate limits of buses, which puts and transfers share.
    pub bus_rates: Arc<BusRates>,
    /// Records transfers and refusals.
    pub audit: Arc<Audit>,
    /// Remembers errors, and counts events.
    pub contacts: Arc<Contacts>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

/// Handles the transfers that reach this node.
pub struct Receiver {
    ports: ReceiverPorts,
    rates: Mutex<Rates>,
}

/// What became of one event.
type EventOutcome = Result<Transferred, Refusal>;

impl Receiver {
    /// Creates the receiver.
    #[must_use]
    pub fn new(ports: ReceiverPorts) -> Self {
        Self { ports, rates: Mutex::default() }
    }

    /// Handles an encoded transfer. An event without a refusal is durable, unless nothing matched it.
    pub async fn transfer(&self, peer: &LinkPeer, body: Bytes) -> TransferResponse {
        let (request, unreadable) = match request::decode(body) {
            Ok(request) => (request, None),
            Err(refusal) => (TransferRequest::default(), Some(refusal)),
        };
        let header = unreadable.map_or_else(|| Header::parse(&request, &peer.region, peer.cluster), Err);
        let subject = Subject::received(&self.ports.views.current(), peer, header.as_ref().ok(), request.events.len());
        let outcomes = match header {
            Ok(header) => self.receive(peer, &request, &header, &subject).await,
            Err(refusal) => Err(refusal),
        };
        self.note(&peer.region, &request, &outcomes);
        let response = match outcomes {
            Ok(outcomes) => {
                let results = outcomes.into_iter().map(|outcome| EventResult { refusal: outcome.err() }).collect();
                TransferResponse { refusal: None, results }
            }
            Err(refusal) => TransferResponse { refusal: Some(refusal), results: Vec::new() },
        };
        self.ports.audit.answered(&subject, &response).await;
        response
    }

    async fn receive(
        &self,
        peer: &LinkPeer,
        request: &TransferRequest,
        header: &Header<'_>,
        subject: &Subject,
    ) -> Result<Vec<EventOutcome>, Refusal> {
        let ReceiverPorts { views, publisher, audit, clock, .. } = &self.ports;
        let (view, acceptance) = peer.acceptance(views, clock.boot())?;
        let context = Context { header, cluster: peer.cluster, from: peer.address.ip(), now: clock.wall() };
        let mut admission = Admission::begin(&view, &acceptance, &context)?;
        // A policy that allows no event refuses the whole transfer, so that the sender's events keep their order.
        let permit = admission.authorize(None)?;
        if request.validate_only {
            audit.checked(subject);
            if request.reports_floors && request.floor > 0 {
                let report = Box::pin(publisher.report_floor(&view, permit, header.lane, request.floor));
                report.await.map_err(|error| unavailable(&error))?;
            }
            return Ok(Vec::new());
        }
        let (passed, throttled) = self.throttle(&acceptance, header, request.events.len());
        if passed == 0 {
            return Err(throttled);
        }
        // An admitted event counts as stored until the publisher says otherwise.
        let (mut outcomes, mut places, mut events) = (Vec::new(), Vec::new(), Vec::new());
        for (at, event) in request.events.iter().enumerate().take(passed) {
            outcomes.push(admission.admit(event).map(|event| {
                places.push(at);
                events.push(event);
                Transferred::Stored
            }));
        }
        outcomes.resize_with(request.events.len(), || Err(throttled.clone()));
        if events.is_empty() {
            return Ok(outcomes);
        }
        let ids: Vec<EventId> = events.iter().map(|event| event.event).collect();
        let (bus, lane) = (permit, header.lane);
        let sender = &header.sender;
        let name = if sender.rule_arn.is_empty() { sender.region } else { sender.rule_arn };
        let origin = Origin::of(OriginKind::Region, name.to_owned());
        let TransferRequest { floor, rewind, reports_floors, .. } = *request;
        let transfer = Transfer { bus, lane, floor, rewind, reports_floors, events, origin };
        let may_write = || self.is_still_admitted(peer, &view, &context, request, &places);
        let store = Box::pin(publisher.transfer(&view, transfer, &may_write));
        let unrecorded = |why: String| {
            tracing::warn!(region = %peer.region, %why, "refusing a transfer that cannot be recorded");
            refusal(RefusalCode::Unavailable, "the receiving node cannot write its audit log. Tell its operator")
        };
        let stored = audit.receiving(subject, &ids, store).await.map_err(unrecorded)?;
        let mut stored = stored.map_err(|error| unavailable(&error))?.into_iter();
        for at in &places {
            outcomes[*at] = stored.next().map_or_else(|| Err(unavailable(&EntryError::Unknown)), outcome);
        }
        Ok(outcomes)
    }

    /// Returns how many events pass the rates of the acceptance and of the bus, and the refusal for the others. They
    /// are counted before they are parsed, which bounds the work that a linked cluster can cause.
    fn throttle(&self, acceptance: &Acceptance, header: &Header<'_>, count: usize) -> (usize, Refusal) {
        let (region, now) = (&acceptance.region, self.ports.clock.boot());
        let rate = acceptance.rate.unwrap_or_default();
        let (passed, wait_ms) = if rate == 0 { (count, 0) } else { self.rates.lock().take(region, rate, count, now) };
        let (passed, wait_ms, message) = match self.ports.bus_rates.take_up_to(&header.bus.to_string(), passed, now) {
            Some((passed, wait)) => {
                (passed, wait.as_millis() as u64 + 1, "the bus's `limits.bus_events_per_second`".to_owned())
            }
            None => (passed, wait_ms, format!("the acceptance's rate of {rate} events per second")),
        };
        let message =
            format!("the receiving node has reached {message}. The events wait; its operator can raise the limit");
        (passed, Refusal { retry_after_ms: wait_ms.max(1), ..refusal(RefusalCode::Throttled, message) })
    }

    /// Encrypting can wait for a key provider, so a revocation may have come since the events were admitted.
    fn is_still_admitted(
        &self,
        peer: &LinkPeer,
        admitted_by: &View,
        context: &Context<'_>,
        request: &TransferRequest,
        places: &[usize],
    ) -> bool {
        let clock = &self.ports.clock;
        let Ok((view, acceptance)) = peer.acceptance(&self.ports.views, clock.boot()) else { return false };
        let context = Context { now: clock.wall(), ..*context };
        view.index == admitted_by.index
            || Admission::begin(&view, &acceptance, &context)
                .is_ok_and(|mut admission| places.iter().all(|at| admission.admit(&request.events[*at]).is_ok()))
    }

    /// Updates the acceptance's status and metrics. Throttling and late copies are not errors.
    fn note(&self, region: &str, request: &TransferRequest, outcomes: &Result<Vec<EventOutcome>, Refusal>) {
        let (contacts, side) = (&self.ports.contacts, Side::Acceptance);
        let each = outcomes.as_deref().unwrap_or_default();
        let mut refused = request.events.len();
        for (name, wanted) in [
            ("stored", Transferred::Stored),
            ("repeated", Transferred::Repeated),
            ("unmatched", Transferred::Unmatched),
        ] {
            let count = each.iter().filter(|outcome| outcome.as_ref().is_ok_and(|found| *found == wanted)).count();
            contacts.count(side, region, name, count as u64);
            refused -= count;
        }
        contacts.count(side, region, "refused", refused as u64);
        if refused < request.events.len() {
            contacts.succeeded(side, region);
        }
        let mut refusals = outcomes.as_ref().err().into_iter().chain(each.iter().filter_map(|it| it.as_ref().err()));
        let error = refusals.find(|it| !matches!(it.code(), RefusalCode::Throttled | RefusalCode::BelowFloor));
        if let Some(error) = error.filter(|_| !request.validate_only) {
            contacts.failed(side, region, &error.message);
        }
    }
}

fn outcome(stored: Result<Transferred, EntryError>) -> EventOutcome {
    match stored {
        Ok(Transferred::BelowFloor) => {
            let message = "the receiver was told that this event is no longer pending, so it is a late copy";
            Err(refusal(RefusalCode::BelowFloor, message))
        }
        Ok(stored) => Ok(stored),
        Err(
            error @ (EntryError::Refused(_)
            | EntryError::TokenReused(_)
            | EntryError::TooManyCombinations
            | EntryError::TooManyMatches { .. }),
        ) => Err(refusal(RefusalCode::InvalidEvent, format!("the receiver refuses the event: {error}"))),
        Err(error) => Err(unavailable(&error)),
    }
}

/// The names of keys, nodes and files stay in this region, so the details go only to the log.
fn unavailable(error: &EntryError) -> Refusal {
    tracing::debug!(%error, "cannot store an event from another region");
    let why = match error {
        EntryError::Key(_) => "the key of the bus or of its archive cannot be used",
        EntryError::StorageFull(_) => "a disk is nearly full",
        EntryError::Quota(_) => "the account or an archive of the bus has reached a quota",
        EntryError::NoLeader => "a shard group has no leader",
        EntryError::Busy => "it is overloaded, or its permissions have just changed",
        EntryError::Unknown => "the write was not confirmed",
        _ => "it had an internal error",
    };
    refusal(RefusalCode::Unavailable, format!("the receiver cannot store events now: {why}. They will be sent again"))
}
