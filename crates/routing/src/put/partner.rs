//! Publishes a partner's events on the bus of their source, or drops them while the source is pending.

use bytes::Bytes;
use opentelemetry::metrics::{Counter, Meter};

use bascule_authz::permit::Permit;
use bascule_model::event::Entry;
use bascule_model::id::EventId;
use bascule_statemachine::codec::shard::Origin;
use bascule_view::{Bus, View};

use super::entrance::{Admitted, token};
use super::store::Placement;
use super::{Accepted, EventPublisher, PutMode, PutOutcome, proposal};
use crate::envelope::Envelope;
use crate::error::EntryError;
use crate::steps::{Arrival, ArrivalResult, EventKey, Step};

/// The code with which the history of a bus has an event that was dropped because its source was deactivated.
pub const SOURCE_DEACTIVATED: &str = "SOURCE_DEACTIVATED";

pub(super) fn dropped_counter(meter: &Meter) -> Counter<u64> {
    let counter = meter
        .u64_counter("bascule.partner.dropped_events")
        .with_description("Events of partners that were accepted and dropped because their source was pending.")
        .build();
    counter.add(0, &[]);
    counter
}

impl EventPublisher {
    /// Publishes entries in one command. The caller has checked them, and verified their partner.
    ///
    /// `once` is a name for the only entry, and how long a repeat of it is recognized. The event's id follows from it.
    pub async fn put_for_partner(
        &self,
        view: &View,
        permit: Permit,
        origin: &Origin,
        entries: &[Entry],
        once: Option<([u8; 16], u64)>,
        mode: PutMode,
    ) -> PutOutcome {
        let (mut results, mut batch, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
        let mut failed = Vec::new();
        for (at, entry) in entries.iter().enumerate() {
            let prepared = async {
                let bus = permit.bus(view)?;
                let scope = view.cluster.as_ref().ok_or(EntryError::NoLeader)?.scope.of_account(bus.account);
                let id = once.map_or_else(|| self.new_event_id(), |(name, _)| Ok(EventId::from_random(name)))?;
                self.prepare_for(view, bus, &scope, (entry, id), once.is_some(), mode).await
            };
            results.push(prepared.await.map(|(id, admitted, invalid)| {
                warnings.extend(invalid.map(|invalid| (at, invalid)));
                batch.extend(admitted.map(|admitted| admitted.numbered(at as u64)));
                Accepted::from(id)
            }));
            if let (Some(Err(error)), Ok(bus)) = (results.last(), permit.bus(view)) {
                failed.extend(self.failed_key_on(view, (&bus, bus.account), (at, entry), error.is_temporary()));
            }
        }
        if let (Some(once), [admitted]) = (once, batch.as_mut_slice()) {
            results = vec![self.store_once(view, permit, origin, admitted, once).await.map(Accepted::from)];
        } else {
            self.store_call(view, origin, (&mut batch, &mut results), (Bytes::new(), &failed)).await;
        }
        warnings.retain(|(at, _)| results.get(*at).is_some_and(Result::is_ok));
        PutOutcome { index: view.index, entries: results, warnings, final_errors: Vec::new() }
    }

    async fn store_once(
        &self,
        view: &View,
        permit: Permit,
        origin: &Origin,
        admitted: &mut Admitted,
        (name, kept_ms): ([u8; 16], u64),
    ) -> Result<EventId, EntryError> {
        let bus = &permit.bus(view)?;
        let (id, group) = (admitted.key.id, proposal::fixed_group(view, bus, &name)?);
        if let Some(shortage) = self.propose.disk_shortage(group) {
            return Err(EntryError::StorageFull(shortage));
        }
        let placement = Placement::OnceFromOutside(group, token(bus.uid, id, name, kept_ms));
        self.store(view, origin, std::slice::from_mut(admitted), placement).await?;
        admitted.result().map(|_| id)
    }

    /// Acknowledges an entry for a pending source, as EventBridge does. A deactivated source has a `bus`, whose history
    /// gets the event's id, but not the content that its owner has declined.
    ///
    /// # Errors
    /// Fails if the detail is malformed.
    pub fn drop_for_partner(
        &self,
        view: &View,
        bus: Option<&Bus>,
        origin: &Origin,
        entry: &Entry,
        mode: PutMode,
    ) -> Result<EventId, EntryError> {
        let (id, now) = (self.new_event_id()?, self.clock.wall());
        Envelope::of(entry, id, &view.cluster.as_ref().ok_or(EntryError::NoLeader)?.scope, now)?;
        if mode == PutMode::ValidateOnly {
            return Ok(id);
        }
        self.dropped_partner_events.add(1, &[]);
        if let Some(bus) = bus {
            let event = EventKey { id, arrival: id.arrival(), received: now };
            let result =
                ArrivalResult::Refused { code: SOURCE_DEACTIVATED, message: "the event source is deactivated" };
            let arrival =
                Arrival { bus, event, origin, result, violation: None, payload: None, ended: now, span: None };
            self.steps.observe(view, Step::Arrived(&arrival));
        }
        Ok(id)
    }
}
