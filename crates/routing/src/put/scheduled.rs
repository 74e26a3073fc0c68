//! Publishes the events of scheduled rules.

use bytes::Bytes;

use bascule_authz::EVENTS_SERVICE;
use bascule_authz::entrance::Sender;
use bascule_model::arn::Arn;
use bascule_model::event::Entry;
use bascule_model::id::{self, EventId};
use bascule_model::time::Millis;
use bascule_statemachine::codec::shard::{Origin, OriginKind, Token};
use bascule_view::{Bus, Rule, View};

use super::entrance::{Audience, Content, token};
use super::store::Placement;
use super::{EventPublisher, proposal};
use crate::envelope::Envelope;
use crate::error::EntryError;
use crate::limits::SCHEDULE_TOKEN_KEPT_MS;

/// The source and the detail type of a scheduled event.
pub const SCHEDULED_EVENT: [&str; 2] = ["aws.events", "Scheduled Event"];

impl EventPublisher {
    /// Publishes a scheduled event to its rule and the bus's archives only. Repeats within [`SCHEDULE_TOKEN_KEPT_MS`]
    /// of group time are deduplicated. On success it is durable, unless no target or archive receives it, or a
    /// policy or quota refuses it.
    ///
    /// # Errors
    /// Fails if the event cannot be encrypted or stored.
    pub async fn scheduled(&self, view: &View, bus: &Bus, rule: &Rule, due: Millis) -> Result<(), EntryError> {
        let Some(cluster) = &view.cluster else {
            return Ok(());
        };
        let scope = cluster.scope.of_account(bus.account);
        let (name, before) = (scheduled_event_id(rule.uid.0, due), scheduled_event_id(rule.uid.0, rule.fired));
        let id = EventId::from_random(name);
        let rule_arn = Arn::rule(&scope, &bus.name, &rule.name).to_string();
        let entry = Entry {
            source: SCHEDULED_EVENT[0].to_owned(),
            detail_type: SCHEDULED_EVENT[1].to_owned(),
            detail: "{}".to_owned(),
            resources: vec![rule_arn.clone()],
            time: Some(due),
            ..Entry::default()
        };
        let envelope = Envelope::of(&entry, id, &scope, due)?;
        let content = Content::Entry(&envelope, &entry);
        let sender = Sender::service(view, EVENTS_SERVICE, bus.account, rule_arn.clone());
        let origin = Origin::of(OriginKind::Schedule, rule_arn);
        // This comes first, because the decision is recorded as a put.
        if let Err(exceeded) = self.quotas.check_own_work(view, bus.account) {
            let empty = Entry { bus: Some(bus.name.to_string()), ..Entry::default() };
            self.report_refused(
                bus.account,
                &origin,
                &empty,
                ("LIMIT_EXCEEDED", &self.quotas.counted(exceeded).to_string()),
            );
            return Ok(());
        }
        let permitted = match self.permit_own(view, bus, (&sender, &origin), &entry) {
            // The due time is skipped, as for a disabled rule.
            Err(EntryError::Denied(_)) => return Ok(()),
            decided => decided?,
        };
        let admitted = self.admit(view, permitted, (id, id.arrival(), 0), content, Audience::Rule(rule)).await?;
        // All events of a rule go to one group, so that each token can replace the previous one.
        let group = proposal::fixed_group(view, bus, &rule.uid.0.to_be_bytes())?;
        let token =
            Token { replaces: Bytes::copy_from_slice(&before), ..token(bus.uid, id, name, SCHEDULE_TOKEN_KEPT_MS) };
        self.store(view, &origin, &mut [admitted], Placement::Once(group, token)).await
    }
}

/// Derives a scheduled event's id and deduplication token from its rule and due time.
#[must_use]
pub fn scheduled_event_id(rule_uid: u64, due: Millis) -> [u8; 16] {
    id::hash("schedule", &[&rule_uid.to_be_bytes(), &due.0.to_be_bytes()])
}
