//! Publishes audit records on the audit bus, and keeps other events off it.

use bytes::Bytes;

use bascule_model::arn::Scope;
use bascule_model::bus::AUDIT_BUS;
use bascule_model::event::{Entry, EntryRefusal};
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::rule::RuleState;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Append, Event, Stamp, Token};
use bascule_statemachine::limits::TOKEN_LIMIT_MS;

use super::{AppendOutcome, EventOrigin, EventPublisher, tail_copy};
use crate::archiving::MatchedArchives;
use crate::error::EntryError;
use crate::stamp::MatchInput;
use crate::view::{Bus, View};
use crate::{envelope, group_selector, stamp};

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

/// Refuses an event for the audit bus that comes from a caller or from another bus.
pub(super) fn refuse_other_events(bus: &Bus) -> Result<(), EntryRefusal> {
    if bus.is_audit_bus {
        return Err(EntryRefusal::argument(
            "EventBusName",
            "the audit bus accepts only audit records; use another bus.",
        ));
    }
    Ok(())
}

impl EventPublisher {
    /// Stores the records that match a rule or an archive, and returns how many could not be matched.
    ///
    /// # Errors
    /// Fails if some may not have been stored. The call can be repeated.
    pub async fn audit_records(&self, view: &View, bus: &Bus, records: &[AuditEvent]) -> Result<u64, EntryError> {
        let cluster = view.cluster.as_ref().ok_or(EntryError::NoLeader)?;
        let (mut events, mut copies, mut skipped) = (Vec::new(), Vec::new(), 0);
        for record in records {
            let (stamp, body) = match self.match_record(view, bus, &cluster.scope, record) {
                Ok(Some(matched)) => matched,
                Ok(None) => continue,
                Err(error) => {
                    tracing::error!(event_id = %record.id, %error, "the audit bus skips a record that cannot be matched");
                    skipped += 1;
                    continue;
                }
            };
            let copy = tail_copy(bus, record.id, &body);
            let payload = Payload { body, ..Payload::default() };
            let event = self.encrypt(view, bus, stamp, (record.id, record.id.arrival()), &payload).await?;
            if let Some(token) = record.token {
                let group = group_selector::group_for_key(&cluster.groups, bus.account, bus.uid, &token);
                if self.propose(group.ok_or(EntryError::NoLeader)?, append_once(event, token)).await?
                    == AppendOutcome::Now
                {
                    self.tails.broadcast(&[copy]);
                }
            } else {
                events.push(event);
                copies.push(copy);
            }
        }
        // Events without a token go last, so that a retry after an earlier failure does not repeat them.
        if !events.is_empty() {
            self.append(events, EventOrigin::Caller).await?;
            self.tails.broadcast(&copies);
        }
        Ok(skipped)
    }

    fn match_record(
        &self,
        view: &View,
        bus: &Bus,
        scope: &Scope,
        record: &AuditEvent,
    ) -> Result<Option<(Stamp, Bytes)>, EntryError> {
        let scope = scope.of_account(record.account.unwrap_or(bus.account));
        let text = envelope::render(&record.entry, record.id, &scope, self.clock.wall())?;
        let input = MatchInput::Written(&text);
        let mut stamp = stamp::stamp(view, bus, input, &self.scratches, self.target_check(view))?;
        if record.is_read {
            stamp = stamp.and_then(|stamp| keep_rules_for_reads(view, stamp));
        }
        let stamp = MatchedArchives::find(view, bus.uid, input, &self.scratches)?.add_to(stamp, view, text.as_bytes());
        Ok(stamp.map(|stamp| (stamp, Bytes::from(text))))
    }
}

fn keep_rules_for_reads(view: &View, mut stamp: Stamp) -> Option<Stamp> {
    let wants_reads = |uid: u64| {
        view.rule(Uid(uid)).is_some_and(|rule| rule.settings.state == RuleState::EnabledWithAllManagementEvents)
    };
    stamp.rules.retain(|rule| wants_reads(*rule));
    stamp.direct.retain(|target| wants_reads(target.rule));
    (stamp.rules.len() + stamp.direct.len() > 0).then_some(stamp)
}

fn append_once(event: Event, token: [u8; 16]) -> Append {
    let token = Bytes::copy_from_slice(&token);
    let token = Token {
        bus: event.bus,
        mac: token.clone(),
        content: token,
        event_id: event.event_id.clone(),
        kept_ms: TOKEN_LIMIT_MS,
        replaces: Bytes::new(),
    };
    Append { events: vec![event], token: Some(token) }
}
