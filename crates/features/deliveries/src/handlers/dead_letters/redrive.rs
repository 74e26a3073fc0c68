//! Delivers the dead letters of a bus again, and releases its quarantined events.
//!
//! A row's key names the target that failed. One `Redeliver` command deletes the row and stores the event for that
//! target alone.

use std::collections::{BTreeMap, BTreeSet};

use bascule_api::admin::v1::{RedriveDeadLettersRequest, RedriveDeadLettersResponse};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::uid::{Sequence, Uid};
use bascule_permissions::operation::Operation;
use bascule_routing::event_text::EventText;
use bascule_routing::put::{PutMode, Released};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::StoredDeadLetter;
use bascule_view::{Bus, Lane, View};

use super::selection::{Filters, Selection};
use super::{LetterOwner, LetterTable, attribute, run_redrives};
use crate::Handlers;
use crate::limits::{REDRIVE_LIMIT_QUEUES, REDRIVEN_LIMIT_LETTERS};

struct RedriveInput {
    owner: LetterOwner,
    selection: Selection,
    fallback_target_id: String,
    skip_validation: bool,
    validate_only: bool,
}

enum RedriveOutcome {
    Pending(Sequence),
    /// It was only validated, or it was released and matched nothing.
    Counted,
    Invalid(EventText),
    Denied(String),
    AlreadyGone,
    MissingTarget,
    Undecryptable,
}

fn check(permit: &Authorized, request: RedriveDeadLettersRequest) -> Result<RedriveInput, Refusal> {
    let owner = LetterOwner::parse(&request.event_bus_name)?;
    let RedriveDeadLettersRequest { event_ids, error_code, rule_arn, all, next_token, .. } = request;
    let selection =
        Selection::check(permit, &owner.bus.name, Filters { event_ids, error_code, rule_arn, all, next_token })?;
    request_fields::request_id(request.request_id)?;
    let RedriveDeadLettersRequest { fallback_target_id, skip_validation, validate_only, .. } = request;
    Ok(RedriveInput { owner, selection, fallback_target_id, skip_validation, validate_only })
}

/// Returns the target that failed, or, if that is gone, the target `fallback_id` of the same rule.
pub(super) fn lane_for<'a>(view: &'a View, letter: &StoredDeadLetter, fallback_id: &str) -> Option<&'a Lane> {
    let fallback = || {
        let rule = Arn::parse("RuleArn", attribute(&letter.message, "RULE_ARN")).ok()?;
        let bus = view.bus_by_uid(letter.message.bus())?;
        bus.rules.get(rule.resource().rsplit('/').next()?)?.targets.get(fallback_id)
    };
    view.lane(letter.target).or_else(fallback).map(|lane| &**lane)
}

/// Returns the queues in which the caller can look for more of the owner's dead letters.
fn queue_arns(view: &View, permit: &Authorized, table: &LetterTable<'_>) -> Vec<String> {
    if Services::require_feature(view, Feature::DeadLetterQueueRedrive).is_err() {
        return Vec::new();
    }
    let used = table.lanes(view).filter_map(|lane| lane.target.dead_letter.as_ref());
    let arns: BTreeSet<String> = used.filter(|arn| view.queue_of(arn).is_some()).map(Arn::to_string).collect();
    let readable = arns.into_iter().filter(|arn| permit.may_read_events(Operation::ReceiveMessage, arn));
    readable.take(REDRIVE_LIMIT_QUEUES).collect()
}

impl Handlers {
    async fn handle_redrive(&self, validated: Validated<RedriveInput>) -> Result<RedriveDeadLettersResponse, Refusal> {
        let (permit, input) = validated.into_parts();
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::Redrive)?;
        let mut response = RedriveDeadLettersResponse { control_index: view.index.0, ..Default::default() };
        let Some(table) = input.owner.table(&view, permit.account())? else { return Ok(response) };
        let (letters, mut cursor) = input.selection.next(&self.services, table.bus.uid, REDRIVEN_LIMIT_LETTERS).await?;
        let selected = letters.iter().filter(|letter| table.has(&view, letter));
        let lanes = selected.clone().filter_map(|letter| lane_for(&view, letter, &input.fallback_target_id));
        let mut denials = BTreeMap::new();
        for (uid, lane) in lanes.map(|lane| (lane.uid, lane)).collect::<BTreeMap<_, _>>() {
            denials.extend(permit.redrive_denial(&view, lane)?.map(|denial| (uid, denial.message)));
        }
        if selected.clone().any(|letter| letter.target == table.bus.uid) {
            denials.extend(permit.release_denial(&view, table.bus)?.map(|denial| (table.bus.uid, denial.message)));
        }
        let redrives: Vec<_> =
            selected.map(|letter| self.redrive_one(&view, (&permit, &denials), table.bus, letter, &input)).collect();
        let in_order =
            table.bus.rules.values().flat_map(|rule| rule.targets.values()).any(|lane| lane.target.is_ordered());
        for outcome in run_redrives(redrives, in_order).await {
            match outcome? {
                RedriveOutcome::Pending(sequence) => {
                    cursor.end_before(sequence);
                    response.redriven_count += 1;
                }
                RedriveOutcome::Counted => response.redriven_count += 1,
                RedriveOutcome::Invalid(message) => {
                    if response.invalid_count == 0 {
                        response.invalid_message = message.shown(super::text_permit(&permit));
                    }
                    response.invalid_count += 1;
                }
                RedriveOutcome::Denied(message) => {
                    if response.denied_count == 0 {
                        response.denied_message = message;
                    }
                    response.denied_count += 1;
                }
                RedriveOutcome::AlreadyGone => {}
                RedriveOutcome::MissingTarget => response.missing_target_count += 1,
                RedriveOutcome::Undecryptable => response.undecryptable_count += 1,
            }
        }
        response.next_token = input.selection.token(&self.services, &cursor);
        if response.next_token.is_empty() {
            response.dead_letter_queue_arns = queue_arns(&view, &permit, &table);
        }
        Ok(response)
    }

    async fn redrive_one(
        &self,
        view: &View,
        (caller, denied_targets): (&Authorized, &BTreeMap<Uid, String>),
        bus: &Bus,
        letter: &StoredDeadLetter,
        input: &RedriveInput,
    ) -> Result<RedriveOutcome, Refusal> {
        let (lane, is_quarantined) = (lane_for(view, letter, &input.fallback_target_id), letter.target == bus.uid);
        if lane.is_none() && !is_quarantined {
            return Ok(RedriveOutcome::MissingTarget);
        }
        if let Some(message) = denied_targets.get(&lane.map_or(bus.uid, |lane| lane.uid)) {
            return Ok(RedriveOutcome::Denied(message.clone()));
        }
        let Some(payload) = self.decrypt_letter(view, &letter.message).await? else {
            return Ok(RedriveOutcome::Undecryptable);
        };
        let permit = match caller.to_put_again(view, bus.uid, &payload) {
            Ok(permit) => permit,
            Err(denial) => return Ok(RedriveOutcome::Denied(denial.message)),
        };
        let Some(lane) = lane else {
            let mode = if input.validate_only { PutMode::ValidateOnly } else { PutMode::Write };
            let release = self.services.put.release(view, permit, (letter, payload), input.skip_validation, mode);
            return Ok(match Box::pin(release).await.map_err(|error| errors::write_error(&error))? {
                Released::Accepted(sequence) => sequence.map_or(RedriveOutcome::Counted, RedriveOutcome::Pending),
                Released::Gone => RedriveOutcome::AlreadyGone,
                Released::Invalid(message) => RedriveOutcome::Invalid(message),
            });
        };
        if input.validate_only {
            return Ok(RedriveOutcome::Counted);
        }
        let sequence = self.services.put.redeliver(view, letter, &payload, (lane, permit), None).await;
        Ok(sequence
            .map_err(|error| errors::write_error(&error))?
            .map_or(RedriveOutcome::AlreadyGone, RedriveOutcome::Pending))
    }
}

handlers! {
    RedriveDeadLettersRequest: check => handle_redrive;
}
