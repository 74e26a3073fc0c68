//! Publishes audit records on the audit bus, and keeps other events off it.

use bascule_authz::entrance::Sender;
use bascule_authz::permit::PermittedBus;
use bascule_model::arn::Scope;
use bascule_model::bus::AUDIT_BUS;
use bascule_model::event::{Entry, EntryRefusal};
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::rule::RuleState;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::{Origin, OriginKind, Stamp};
use bascule_statemachine::limits::TOKEN_LIMIT_MS;
use bascule_view::{Bus, View};

use super::EventPublisher;
use super::entrance::{Admitted, Audience, Content, NotAdmitted, token};
use super::proposal::{self, EventOrigin};
use super::store::Placement;
use crate::envelope::Envelope;
use crate::error::EntryError;

/// The most records in one call. Each has less than 64 KiB, so they fit into one command.
pub const BATCH_LIMIT_RECORDS: usize = 16;

/// An audit record as an event.
#[derive(Debug)]
pub struct AuditEvent {
    /// The record's id.
    pub id: EventId,
    /// The account in which the call was made, if known.
    pub account: Option<AccountId>,
    /// The event's content.
    pub entry: Entry,
    /// Whether the call was a successful read, which rules match only if they ask for it.
    pub is_read: bool,
    /// The deduplication token of a record that several nodes have.
    pub token: Option<[u8; 16]>,
}

/// Returns the audit bus, if it has been created.
#[must_use]
pub fn find_bus(view: &View) -> Option<&Bus> {
    let bus = view.bus(view.cluster.as_ref()?.scope.account(), AUDIT_BUS)?;
    bus.is_audit_bus.then_some(&**bus)
}

/// Whether a rule or an archive could receive an event.
#[must_use]
pub fn has_receivers(view: &View, bus: &Bus) -> bool {
    !bus.rule_matcher.matcher().is_empty() || view.archives_of(bus.uid).is_some()
}

/// Refuses an event from a caller or from another bus if its bus has only one sender: the audit log, or a partner.
pub(super) fn refuse_other_events(bus: &Bus) -> Result<(), EntryRefusal> {
    if bus.consent.is_some() {
        let reason = "a partner event bus accepts only its partner's events; use another bus.";
        return Err(EntryRefusal::argument("EventBusName", reason));
    }
    if bus.is_audit_bus {
        return Err(EntryRefusal::argument(
            "EventBusName",
            "the audit bus accepts only audit records; use another bus.",
        ));
    }
    Ok(())
}

impl EventPublisher {
    /// Stores the records that match a rule or an archive, and returns how many were denied or could not be matched.
    ///
    /// # Errors
    /// Fails if some may not have been stored. The call can be repeated.
    pub async fn audit_records(&self, view: &View, bus: &Bus, records: &[AuditEvent]) -> Result<u64, EntryError> {
        let cluster = view.cluster.as_ref().ok_or(EntryError::NoLeader)?;
        let (mut batch, mut skipped) = (Vec::new(), 0);
        let origin = Origin::of(OriginKind::Audit, String::new());
        let sender = Sender::audit_log(view, bus);
        for record in records {
            let Ok(permitted) = self.permit_own(view, bus, (&sender, &origin), &record.entry) else {
                skipped += 1;
                continue;
            };
            match (self.admit_record(view, permitted, &cluster.scope, record).await, record.token) {
                (Ok(admitted), Some(name)) => {
                    let group = proposal::fixed_group(view, bus, &name)?;
                    let token = token(bus.uid, record.id, name, TOKEN_LIMIT_MS);
                    self.store(view, &origin, &mut [admitted], Placement::Once(group, token)).await?;
                }
                (Ok(admitted), _) => batch.push(admitted),
                (Err(NotAdmitted::Encryption(error)), _) => return Err(error),
                (Err(NotAdmitted::Matching(error)), _) => {
                    tracing::error!(event_id = %record.id, %error, "the audit bus skips a record that cannot be matched");
                    skipped += 1;
                }
            }
        }
        // Events without a token go last, so that a retry after an earlier failure does not repeat them.
        self.store(view, &origin, &mut batch, Placement::AnyGroup(EventOrigin::Caller)).await?;
        Ok(skipped)
    }

    async fn admit_record(
        &self,
        view: &View,
        bus: PermittedBus<'_>,
        scope: &Scope,
        record: &AuditEvent,
    ) -> Result<Admitted, NotAdmitted> {
        let scope = scope.of_account(record.account.unwrap_or(bus.account));
        let envelope = Envelope::of(&record.entry, record.id, &scope, self.clock.wall())
            .map_err(|refusal| NotAdmitted::Matching(refusal.into()))?;
        let audience = Audience::Audit { is_read: record.is_read };
        self.admit(view, bus, (record.id, record.id.arrival(), 0), Content::Entry(&envelope, &record.entry), audience)
            .await
    }
}

pub(super) fn keep_rules_for_reads(view: &View, mut stamp: Stamp) -> Option<Stamp> {
    let wants_reads = |uid: u64| {
        view.rule(Uid(uid)).is_some_and(|rule| rule.settings.state == RuleState::EnabledWithAllManagementEvents)
    };
    stamp.rules.retain(|rule| wants_reads(*rule));
    stamp.direct.retain(|target| wants_reads(target.rule));
    (stamp.rules.len() + stamp.direct.len() > 0).then_some(stamp)
}
