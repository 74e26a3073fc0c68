//! Decides who sees the words of an error that may quote an event: only someone who can have the event too.

use bascule_model::arn::Arn;
use bascule_model::uid::Uid;

use bascule_statemachine::codec::control::schedules::GROUP_KIND;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::shard::stored::StoredMessage;
use bascule_view::{Bus, View, schedule_bus_uid};

use crate::payload_read::{self, Origin};
use crate::resolved_resource::ResolvedResource;
use crate::{AuthzRequest, Caller, authorize};

/// The actions that show stored events. They bring `kms:Decrypt` on the bus's keys with them.
const READS: [&str; 2] = ["bascule:GetEvent", "bascule:ListDeadLetters"];

/// The right to see the quotations in texts about the events of one bus.
#[derive(Debug, Clone, Copy)]
pub struct TextPermit {
    bus: Uid,
}

impl TextPermit {
    /// For a caller that is allowed `request`, if that reads the events of a bus or of a group of schedules.
    #[must_use]
    pub fn for_reader(view: &View, caller: &Caller, request: &AuthzRequest<'_>) -> Option<Self> {
        if payload_read::omits_event(request) || !READS.contains(&request.action) {
            return None;
        }
        authorize(view, caller, request).ok()?;
        if let ResolvedResource::Bus(bus) = ResolvedResource::of(request, view) {
            return Some(Self { bus: bus.uid });
        }
        let arn = Arn::parse("Arn", request.arn).ok()?;
        let group = Origin::Group(arn.resource_of("scheduler", GROUP_KIND)?);
        payload_read::check(view, caller, request, (group, None), |_, _| {}).ok()?;
        Some(Self { bus: schedule_bus_uid(request.owner) })
    }

    /// For the receiver of a dead letter in a queue, who is given its decrypted `event`.
    #[must_use]
    pub fn for_receiver(letter: &StoredMessage, _event: &Payload) -> Self {
        Self { bus: letter.bus() }
    }

    /// For a reader of an event who may also receive its message. The errors of a FIFO queue's consumers are bound to
    /// the queue and not to the bus, so `owner` is whichever the message names.
    #[must_use]
    pub const fn for_errors_of_message(self, owner: Uid) -> Self {
        Self { bus: owner }
    }

    /// For the delivery log of a bus, if that holds the content of events.
    #[must_use]
    pub fn for_delivery_log(bus: &Bus) -> Option<Self> {
        bus.log.is_full.then_some(Self { bus: bus.uid })
    }

    /// The bus whose texts it opens.
    pub const fn bus(self) -> Uid {
        self.bus
    }
}
