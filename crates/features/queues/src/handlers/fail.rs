//! Records that a consumer could not process a message, and retries the message or gives it up.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{FailMessageRequest, FailMessageResponse, Warning};
use bascule_handlers::{ApiService, request_fields};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;
use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_routing::event_text::{self, EventText, Quotation};
use bascule_statemachine::codec::shard::{Fail, Receipt, Settlement};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::reply::SettleResult;
use bascule_view::{Queue, View};

use super::settlements::stale;
use super::{arn_of, at_most, receipts, redrive};
use crate::Handlers;
use crate::consumers::{Call, Consumer, Place};

/// A message that has failed needs an error, to tell it from one whose timeout has ended.
const NO_ERROR: &str = "The consumer gave no reason.";
/// An error does not count towards the size of its message, so it must be small.
const ERROR_LIMIT_BYTES: usize = 1_024;

struct FailInput {
    queue: request_fields::NameOrArn,
    request: FailMessageRequest,
}

fn check(_: &Authorized, request: FailMessageRequest) -> Result<FailInput, Refusal> {
    request_fields::request_id(request.request_id.clone())?;
    request.retry_delay_seconds.map(|it| at_most("RetryDelaySeconds", it, VISIBILITY_LIMIT_SECONDS)).transpose()?;
    Ok(FailInput { queue: request_fields::queue("QueueName", &request.queue_name)?, request })
}

fn warning(queue: &Queue, reason: Reason, warning_message: String) -> Warning {
    let (warning_code, subject) = (reason.name().to_owned(), queue.settings.name.to_string());
    Warning { warning_code, subject, warning_message, ..Warning::default() }
}

/// Says why a message that was given up has stayed in its queue.
fn kept(queue: &Queue, has_redrive: bool) -> Warning {
    let name = &queue.settings.name;
    let (reason, why) = match &queue.settings.redrive {
        None => (
            Reason::ResourceNotFound,
            format!(
                "`{name}` has no dead-letter queue; set one with `bascule queue update {name} --redrive-arn QUEUE --max-receive-count N`"
            ),
        ),
        Some(_) if has_redrive && queue.is_fifo() => {
            (Reason::InvalidState, "an earlier message of its group is still in the queue".to_owned())
        }
        Some(redrive) => (
            Reason::InvalidState,
            format!("the dead-letter queue `{}` was deleted, or a policy denies the move", redrive.to.resource()),
        ),
    };
    warning(queue, reason, format!("the message was not given up and will come again, because {why}"))
}

impl Handlers {
    /// Encrypts an error with the key of its message. Returns `None` if the message is no longer in the queue.
    async fn protected(
        &self,
        view: &View,
        group: GroupId,
        receipt: Receipt,
        error: &str,
    ) -> Result<Option<String>, Refusal> {
        if error.trim().is_empty() {
            return Ok(Some(NO_ERROR.to_owned()));
        }
        let (queue, sequence) = (Uid(receipt.queue), Sequence(receipt.sequence));
        let next = self
            .services
            .leaders
            .dead_letters(group, queue, (sequence, Uid(receipt.target.saturating_sub(1))), 1)
            .await;
        let next = next.map_err(|error| errors::query_error(&error))?.pop();
        let Some(found) = next.filter(|it| (it.sequence, it.target.0) == (sequence, receipt.target)) else {
            return Ok(None);
        };
        let mut text =
            EventText::quoting("", Quotation::new(&error[..error.floor_char_boundary(ERROR_LIMIT_BYTES)]), "");
        if let Some(key) = event_text::key_of(found.message.frame()) {
            text.protect(&self.services.crypto, view, found.message.bus(), key).await;
        }
        Ok(Some(text.stored()))
    }

    /// Does what a cluster with nodes of 0.4.0 can: it only applies the delay.
    async fn fail_without_error(
        &self,
        group: GroupId,
        receipt: Receipt,
        visible_in_ms: Option<u64>,
    ) -> Result<SettleResult, Refusal> {
        if visible_in_ms.is_none() {
            return Ok(SettleResult::Moved);
        }
        let delay = Settlement { receipt: Some(receipt), visible_in_ms, unseen: false, accepts_older: false };
        let results =
            self.services.leaders.settle(group, vec![delay]).await.map_err(|error| errors::query_error(&error))?;
        Ok(results.first().copied().unwrap_or(SettleResult::Gone))
    }

    async fn fail_message(&self, validated: Validated<FailInput>) -> Result<FailMessageResponse, Refusal> {
        let (permit, FailInput { queue, request }) = validated.into_parts();
        let view = self.services.view_store.current();
        let queue = ApiService::find_queue(&view, &permit, &queue)?;
        let (group, receipt, received_at) = receipts::read(&self.services.handles, queue.uid, &request.receipt_handle)?;
        let mut response = FailMessageResponse { control_index: view.index.0, ..FailMessageResponse::default() };
        if request.validate_only {
            return Ok(response);
        }
        let capped =
            |seconds| receipts::cap_visibility(u64::from(seconds) * 1_000, received_at, self.services.clock.wall());
        let visible_in_ms = request.retry_delay_seconds.map(capped);
        let result = if view.has(Feature::HandlerErrors) {
            let error = self.protected(&view, group, receipt, &request.error).await?.ok_or_else(stale)?;
            let redrive = redrive(&self.services, &view, queue.uid);
            let to = redrive.as_ref().and_then(|redrive| view.queue_by_uid(Uid(redrive.queue)));
            let fail = Fail { receipt, error, visible_in_ms, redrive, gives_up: request.give_up };
            let result = self.services.leaders.fail(group, fail).await.map_err(|error| errors::query_error(&error))?;
            match to {
                Some(to) if result == SettleResult::Deleted => response.dead_letter_queue_arn = arn_of(&view, to)?,
                _ => response.warnings.extend(request.give_up.then(|| kept(&queue, to.is_some()))),
            }
            result
        } else {
            let message = "the error was not recorded, and the message will come again, because the cluster's upgrade is not finished";
            response.warnings.push(warning(&queue, Reason::InvalidState, message.to_owned()));
            self.fail_without_error(group, receipt, visible_in_ms).await?
        };
        if matches!(result, SettleResult::Stale | SettleResult::Gone) {
            return Err(stale());
        }
        let consumer = Consumer::of(&permit, queue.uid);
        self.state.consumers.note(
            &consumer,
            Call::Failure { is_last: result == SettleResult::Deleted },
            &[Place::of(group, receipt)],
            &*self.services.clock,
        );
        Ok(response)
    }
}

handlers! {
    FailMessageRequest: check => fail_message;
}
