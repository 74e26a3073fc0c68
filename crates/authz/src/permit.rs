//! The proof that something may enter one bus or queue. `put` stores nothing without it.
//!
//! Only the permit for the hidden bus of schedules needs no decision. A tidy test allows it only in
//! `routing::put::runs`. The commands that enqueue or move stored messages take no permit, so their callers must ask
//! for the decision.

use std::ops::Deref;

use bascule_model::limits::PUT_EVENTS_LIMIT_ENTRIES;
use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_view::{Bus, View, schedule_bus_uid};

use crate::target_authz::{DeliveryPermit, PUT_EVENTS, SEND_MESSAGE};
use crate::{AuthzDenial, AuthzRequest, Caller, Observer, Requirement, ResourceRef, require};

/// Lets events into one bus, or messages into one queue. Only the authorizer can create it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Permit(pub(super) Uid);

impl Permit {
    /// Returns the permit for the bus or queue of a target that may be invoked, or `None` if that does not exist.
    #[must_use]
    pub fn of_delivery(view: &View, delivery: DeliveryPermit) -> Option<Self> {
        let arn = view.lane(delivery.lane())?.target.local_arn()?;
        if arn.service() == "sqs" {
            view.queue_of(arn).map(|it| Self(it.uid))
        } else {
            view.bus_of(arn).map(|it| Self(it.uid))
        }
    }

    /// The hidden bus of an account's schedules has no policy. A run is decided when it is delivered.
    pub const fn of_schedules(account: AccountId) -> Self {
        Self(schedule_bus_uid(account))
    }

    /// The uid of the bus or queue. A later one with the same name is not covered.
    #[must_use]
    pub const fn destination(self) -> Uid {
        self.0
    }

    /// Returns the permit's bus, unless that has been deleted.
    pub fn bus(self, view: &View) -> Result<PermittedBus<'_>, NoBus> {
        view.bus_by_uid(self.0).map(|bus| PermittedBus(bus)).ok_or_else(|| NoBus(self.0.to_string()))
    }
}

/// The name or uid of a bus that was created or deleted after the decision.
#[derive(Debug)]
pub struct NoBus(pub String);

/// The bus of a permit.
#[derive(Clone, Copy)]
pub struct PermittedBus<'v>(&'v Bus);

impl Deref for PermittedBus<'_> {
    type Target = Bus;

    fn deref(&self) -> &Bus {
        self.0
    }
}

/// The permits that one API call has been granted. They take no allocation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Permits([Option<Permit>; PUT_EVENTS_LIMIT_ENTRIES]);

impl Permits {
    /// Decides like [`require`], and keeps the permit if the request is an allowed put or send.
    ///
    /// # Errors
    /// Fails if the policies do not meet the requirement.
    pub fn require(
        &mut self,
        view: &View,
        caller: &Caller,
        question: &AuthzRequest<'_>,
        requirement: Requirement,
        observe: Observer,
    ) -> Result<(), AuthzDenial> {
        require(view, caller, question, requirement, observe)?;
        let permit = match (requirement, question.action, question.on) {
            (Requirement::Allow, PUT_EVENTS, ResourceRef::Bus(name)) => {
                view.bus(question.owner, name).map(|bus| Permit(bus.uid))
            }
            (Requirement::Allow, SEND_MESSAGE, ResourceRef::Queue(name)) => {
                view.queue(question.owner, name).map(|queue| Permit(queue.uid))
            }
            _ => return Ok(()),
        };
        if let Some(place) = self.0.iter_mut().find(|place| place.is_none() || **place == permit) {
            *place = permit;
        }
        Ok(())
    }

    /// Returns the permit for a bus or queue. There is none if that was created after the decision.
    #[must_use]
    pub fn get(&self, destination: Uid) -> Option<Permit> {
        self.0.iter().flatten().copied().find(|permit| permit.0 == destination)
    }

    /// Returns the bus if there is a permit for it.
    pub fn bus<'v>(&self, bus: &'v Bus) -> Result<PermittedBus<'v>, NoBus> {
        self.get(bus.uid).map(|_| PermittedBus(bus)).ok_or_else(|| NoBus(bus.name.to_string()))
    }
}
