//! Deletes received messages or changes their visibility timeout.

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use futures_util::future::join_all;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    ChangeMessageVisibilityRequest, ChangeMessageVisibilityResponse, DeleteMessageRequest, DeleteMessageResponse,
    DeleteMessageResult,
};
use bascule_handlers::{ApiService, request_fields};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::shard::Settlement;
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::reply::SettleResult;

use crate::Handlers;
use crate::consumers::{Call, Consumer, Place};
use crate::handlers::{at_most, receipts};
use crate::limits::DELETE_LIMIT_RECEIPTS;

struct SettleInput {
    queue: request_fields::NameOrArn,
    handles: Vec<String>,
    visible_in_ms: Option<u64>,
    is_unread: bool,
    fail_beyond_limit: bool,
    validate_only: bool,
}

/// A receipt handle with its result.
pub(super) type ReceiptResult = (String, Result<SettleResult, Refusal>);

/// Settlements by shard group, each with its position in the request.
pub(super) type Settlements = BTreeMap<GroupId, Vec<(usize, Settlement)>>;

fn check_delete_message(_: &Authorized, request: DeleteMessageRequest) -> Result<SettleInput, Refusal> {
    request_fields::request_id(request.request_id)?;
    let handles = request.receipt_handles;
    if handles.is_empty() || handles.len() > DELETE_LIMIT_RECEIPTS {
        let reason = format!("the number of handles must be between 1 and {DELETE_LIMIT_RECEIPTS}");
        return Err(errors::field("ReceiptHandles", reason, &handles.len().to_string()));
    }
    // Two results for one handle would be ambiguous.
    if let Some(twice) = handles.iter().enumerate().find(|(at, handle)| handles[..*at].contains(handle)) {
        return Err(errors::field(
            &format!("ReceiptHandles[{}]", twice.0),
            "the handle is listed more than once",
            twice.1,
        ));
    }
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    Ok(SettleInput {
        queue,
        handles,
        visible_in_ms: None,
        is_unread: false,
        fail_beyond_limit: false,
        validate_only: request.validate_only,
    })
}

fn check_change(_: &Authorized, request: ChangeMessageVisibilityRequest) -> Result<SettleInput, Refusal> {
    request_fields::request_id(request.request_id)?;
    let seconds = at_most("VisibilityTimeout", request.visibility_timeout, VISIBILITY_LIMIT_SECONDS)?;
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    if request.unread && seconds > 0 {
        return Err(errors::field("VisibilityTimeout", "it must be 0 for an unread message", &seconds.to_string()));
    }
    let visible_in_ms = Some(u64::from(seconds) * 1_000);
    Ok(SettleInput {
        queue,
        handles: vec![request.receipt_handle],
        visible_in_ms,
        is_unread: request.unread,
        fail_beyond_limit: request.fail_beyond_limit,
        validate_only: request.validate_only,
    })
}

impl Handlers {
    /// Returns the result for each handle in request order, and the index of the view used.
    async fn settle(&self, validated: Validated<SettleInput>) -> Result<(Vec<ReceiptResult>, u64), Refusal> {
        let (permit, SettleInput { queue, handles, visible_in_ms, is_unread, fail_beyond_limit, validate_only }) =
            validated.into_parts();
        let view = self.services.view_store.current();
        let uid = ApiService::find_queue(&view, &permit, &queue)?.uid;
        let consumer = Consumer::of(&permit, uid);
        let (mut results, mut of_group) = self.group_receipts(&consumer, handles, visible_in_ms);
        if fail_beyond_limit && of_group.values().flatten().any(|(_, it)| it.visible_in_ms != visible_in_ms) {
            return Err(beyond_limit(visible_in_ms.unwrap_or_default() / 1_000));
        }
        of_group.values_mut().flatten().for_each(|(_, settlement)| settlement.unseen = is_unread);
        if !validate_only {
            self.apply_settlements(&consumer, &mut results, of_group).await;
        }
        Ok((results, view.index.0))
    }

    /// Verifies the handles locally and groups the valid ones by shard group.
    pub(super) fn group_receipts(
        &self,
        consumer: &Consumer,
        handles: Vec<String>,
        visible_in_ms: Option<u64>,
    ) -> (Vec<ReceiptResult>, Settlements) {
        let mut results = Vec::with_capacity(handles.len());
        let mut of_group = Settlements::new();
        let (view, uid, now) = (self.services.view_store.current(), consumer.queue, self.services.clock.wall());
        let (accepts_older, mut longest_ms) = (view.has(Feature::OlderReceipts), 0);
        for (at, handle) in handles.into_iter().enumerate() {
            let result =
                receipts::read(&self.services.handles, uid, &handle).and_then(|(group, receipt, received_at)| {
                    longest_ms = received_at.map_or(0, |time| now.since(time)).max(longest_ms);
                    let capped = visible_in_ms.map(|ms| receipts::cap_visibility(ms, received_at, now));
                    if capped == Some(0) && visible_in_ms != capped {
                        let message = "the message was received over 12 hours ago and cannot stay hidden";
                        return Err(Refusal::new(Reason::ReceiptHandleStale, message));
                    }
                    let settlement =
                        Settlement { receipt: Some(receipt), visible_in_ms: capped, unseen: false, accepts_older };
                    of_group.entry(group).or_default().push((at, settlement));
                    Ok(SettleResult::Gone)
                });
            results.push((handle, result));
        }
        let is_late = view.queue_by_uid(uid).is_some_and(|it| longest_ms > u64::from(it.settings.visibility_s) * 1_000);
        if is_late && visible_in_ms.is_none() {
            self.state.consumers.note(consumer, Call::LateDeletion, &[], &*self.services.clock);
        }
        (results, of_group)
    }

    /// Sends the settlements to their groups and writes the outcomes into `results`.
    pub(super) async fn apply_settlements(
        &self,
        consumer: &Consumer,
        results: &mut [ReceiptResult],
        of_group: Settlements,
    ) {
        let sent = of_group.into_iter().map(|(group, asked)| {
            let settlements = asked.iter().map(|(_, settlement)| *settlement).collect();
            self.services.leaders.settle(group, settlements).map(move |settled| (group, asked, settled))
        });
        for (group, asked, settled) in join_all(sent).await {
            for (result, call) in [(SettleResult::Deleted, Call::Deletion), (SettleResult::Moved, Call::Extension)] {
                let done = asked.iter().zip(settled.iter().flatten()).filter(|(_, it)| **it == result);
                let places: Vec<_> = done.filter_map(|((_, it), _)| Some(Place::of(group, it.receipt?))).collect();
                if !places.is_empty() {
                    self.state.consumers.note(consumer, call, &places, &*self.services.clock);
                }
            }
            for (nth, (at, _)) in asked.into_iter().enumerate() {
                let result = match &settled {
                    Ok(settled) => settled.get(nth).copied().ok_or_else(|| {
                        errors::internal("the shard group returned fewer results than there are receipt handles")
                    }),
                    Err(error) => Err(errors::query_error(error)),
                };
                if let Some((_, place)) = results.get_mut(at) {
                    *place = result;
                }
            }
        }
    }

    async fn delete_messages(&self, validated: Validated<SettleInput>) -> Result<DeleteMessageResponse, Refusal> {
        let (results, control_index) = self.settle(validated).await?;
        let results = results.into_iter().map(|(receipt_handle, result)| {
            let refusal = match result {
                // Deleting an already deleted message succeeds.
                Ok(SettleResult::Deleted | SettleResult::Gone | SettleResult::Moved) => None,
                Ok(SettleResult::Stale) => Some(stale()),
                Err(refusal) => Some(refusal),
            };
            let (error_code, error_message) =
                refusal.map(|refusal| (refusal.reason.name().to_owned(), refusal.message)).unwrap_or_default();
            DeleteMessageResult { receipt_handle, error_code, error_message }
        });
        let results: Vec<_> = results.collect();
        let failed = results.iter().filter(|result| !result.error_code.is_empty()).count();
        let failed_entry_count = u32::try_from(failed).unwrap_or(u32::MAX);
        Ok(DeleteMessageResponse { failed_entry_count, results, control_index })
    }

    async fn change_visibility(
        &self,
        validated: Validated<SettleInput>,
    ) -> Result<ChangeMessageVisibilityResponse, Refusal> {
        let validate_only = validated.input().validate_only;
        let (results, control_index) = self.settle(validated).await?;
        match results.into_iter().next() {
            Some((_, Err(refusal))) => Err(refusal),
            Some((_, Ok(SettleResult::Stale))) if !validate_only => Err(stale()),
            Some((_, Ok(SettleResult::Gone))) if !validate_only => Err(stale().with_metadata("deleted", "true")),
            _ => Ok(ChangeMessageVisibilityResponse { control_index }),
        }
    }
}

/// The metadata lets the SQS endpoint give this error the wording of SQS.
fn beyond_limit(seconds: u64) -> Refusal {
    let reason = format!("a message can stay hidden for at most {VISIBILITY_LIMIT_SECONDS} seconds after its receive");
    let value = seconds.to_string();
    errors::field("VisibilityTimeout", reason, &value).with_metadata("timeout_beyond_limit", value)
}

pub(super) fn stale() -> Refusal {
    Refusal::new(
        Reason::ReceiptHandleStale,
        "the receipt handle is stale: the message has been received again or is no longer in the queue, or its \
         visibility timeout in a FIFO queue has expired",
    )
}

handlers! {
    DeleteMessageRequest: check_delete_message => delete_messages;
    ChangeMessageVisibilityRequest: check_change => change_visibility;
}
