//! Delivers the dead letters in a queue again, each to the target that failed.
//!
//! The target is part of a message's key, which only apply writes. Nothing that a sender controls is consulted, and no
//! message is received, so those that stay keep their receive count and their place.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use futures_util::future::join_all;

use bascule_api::admin::v1::{RedriveDeadLetterQueueRequest, RedriveDeadLetterQueueResponse};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields::{self, NameOrArn};
use bascule_handlers::{ApiService, queues};
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::time::Millis;
use bascule_model::uid::Sequence;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::StoredDeadLetter;
use bascule_view::{Lane, View};

use super::redrive::lane_for;
use super::run_redrives;
use super::selection::{Filters, Selection};
use crate::Handlers;
use crate::limits::REDRIVEN_LIMIT_LETTERS;

struct QueueRedriveInput {
    queue: NameOrArn,
    selection: Selection,
    fallback_target_id: String,
    validate_only: bool,
}

fn check(permit: &Authorized, request: RedriveDeadLetterQueueRequest) -> Result<QueueRedriveInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    let RedriveDeadLetterQueueRequest { event_ids, error_code, rule_arn, all, next_token, .. } = request;
    let selection =
        Selection::check(permit, &queue.name, Filters { event_ids, error_code, rule_arn, all, next_token })?;
    request_fields::request_id(request.request_id)?;
    let RedriveDeadLetterQueueRequest { fallback_target_id, validate_only, .. } = request;
    Ok(QueueRedriveInput { queue, selection, fallback_target_id, validate_only })
}

/// Returns the dead letters that may go, with their targets, and counts the others in `response`.
fn permitted<'a>(
    (view, permit, now): (&'a View, &Authorized, Millis),
    letters: &'a [StoredDeadLetter],
    fallback_id: &str,
    response: &mut RedriveDeadLetterQueueResponse,
) -> Result<Vec<(&'a StoredDeadLetter, &'a Lane)>, Refusal> {
    let (mut permitted, mut denials) = (Vec::new(), BTreeMap::new());
    for letter in letters {
        if !letter.message.is_dead_letter() {
            response.other_message_count += 1;
            continue;
        }
        let Some(lane) = lane_for(view, letter, fallback_id) else {
            response.missing_target_count += 1;
            continue;
        };
        let denial: &Option<Refusal> = match denials.entry(lane.uid) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(permit.redrive_denial(view, lane)?),
        };
        if let Some(denial) = denial {
            count_denied(response, denial);
        } else if letter.message.is_in_flight(now) {
            response.in_flight_count += 1;
        } else {
            permitted.push((letter, lane));
        }
    }
    Ok(permitted)
}

fn count_denied(response: &mut RedriveDeadLetterQueueResponse, denial: &Refusal) {
    if response.denied_count == 0 {
        response.denied_message.clone_from(&denial.message);
    }
    response.denied_count += 1;
}

impl Handlers {
    async fn handle_redrive_queue(
        &self,
        validated: Validated<QueueRedriveInput>,
    ) -> Result<RedriveDeadLetterQueueResponse, Refusal> {
        let (permit, QueueRedriveInput { queue, selection, fallback_target_id, validate_only }) =
            validated.into_parts();
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::DeadLetterQueueRedrive)?;
        let queue = ApiService::find_queue(&view, &permit, &queue)?.uid;
        queues::check_key(&view, queue)?;
        let (letters, mut cursor) = selection.next(&self.services, queue, REDRIVEN_LIMIT_LETTERS).await?;
        let mut response = RedriveDeadLetterQueueResponse { control_index: view.index.0, ..Default::default() };
        let (now, mut ready) = (self.services.clock.wall(), Vec::new());
        // All permissions are decided before the first command, which carries the call's audit record.
        let allowed = permitted((&*view, &permit, now), &letters, &fallback_target_id, &mut response)?;
        let decryptions: Vec<_> =
            allowed.iter().map(|(letter, _)| self.decrypt_letter(&view, &letter.message)).collect();
        let payloads = join_all(decryptions).await;
        for ((letter, lane), payload) in allowed.into_iter().zip(payloads) {
            // Buses can share a queue, and the unavailable key of one must not hold up the others.
            let Some(payload) = payload.ok().flatten() else {
                response.undecryptable_count += 1;
                continue;
            };
            match permit.to_put_again(&view, lane.bus, &payload) {
                Err(denial) => count_denied(&mut response, &denial),
                Ok(_) if validate_only => response.redriven_count += 1,
                Ok(bus) => ready.push((letter, payload, (lane, bus))),
            }
        }
        let mut redrives = Vec::with_capacity(ready.len());
        for (letter, payload, lane) in &ready {
            redrives.push(self.services.put.redeliver(&view, letter, payload, *lane, Some(queue)));
        }
        let in_order = ready.iter().any(|(_, _, (lane, _))| lane.target.is_ordered());
        for sequence in run_redrives(redrives, in_order).await {
            match sequence.map_err(|error| errors::write_error(&error))? {
                // A consumer or another redrive has removed it.
                None => {}
                Some(Sequence(0)) => response.in_flight_count += 1,
                Some(sequence) => {
                    cursor.end_before(sequence);
                    response.redriven_count += 1;
                }
            }
        }
        Ok(RedriveDeadLetterQueueResponse { next_token: selection.token(&self.services, &cursor), ..response })
    }
}

handlers! {
    RedriveDeadLetterQueueRequest: check => handle_redrive_queue;
}
