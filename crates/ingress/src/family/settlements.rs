//! Deletes received messages or changes their visibility timeout.

use std::collections::BTreeMap;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    ChangeMessageVisibilityRequest, ChangeMessageVisibilityResponse, DeleteMessageRequest, DeleteMessageResponse,
    DeleteMessageResult,
};
use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::shard::Settlement;
use bascule_statemachine::shard::reply::Settled;

use crate::family::queues::at_most;
use crate::family::{Front, Handle, given, receipts};
use crate::limits::DELETE_LIMIT_RECEIPTS;
use crate::stack::{Checked, Incoming, Permitted};
use crate::wire;

struct Settle {
    queue: given::NameOrArn,
    handles: Vec<String>,
    visible_in_ms: Option<u64>,
    validate_only: bool,
}

/// A receipt handle with its result.
pub(super) type Judged = (String, Result<Settled, Refusal>);

/// Settlements by shard group, each with its position in the request.
pub(super) type Settlements = BTreeMap<GroupId, Vec<(usize, Settlement)>>;

fn check_delete_message(_: &Permitted, request: DeleteMessageRequest) -> Result<Settle, Refusal> {
    given::request_id(request.request_id)?;
    let handles = request.receipt_handles;
    if handles.is_empty() || handles.len() > DELETE_LIMIT_RECEIPTS {
        let reason = format!("the number of handles must be between 1 and {DELETE_LIMIT_RECEIPTS}");
        return Err(wire::field("ReceiptHandles", reason, &handles.len().to_string()));
    }
    // Two results for one handle would be ambiguous.
    if let Some(twice) = handles.iter().enumerate().find(|(at, handle)| handles[..*at].contains(handle)) {
        return Err(wire::field(
            &format!("ReceiptHandles[{}]", twice.0),
            "the handle is listed more than once",
            twice.1,
        ));
    }
    let queue = given::queue("QueueName", &request.queue_name)?;
    Ok(Settle { queue, handles, visible_in_ms: None, validate_only: request.validate_only })
}

fn check_change(_: &Permitted, request: ChangeMessageVisibilityRequest) -> Result<Settle, Refusal> {
    given::request_id(request.request_id)?;
    let seconds = at_most("VisibilityTimeout", request.visibility_timeout, VISIBILITY_LIMIT_SECONDS)?;
    let queue = given::queue("QueueName", &request.queue_name)?;
    let visible_in_ms = Some(u64::from(seconds) * 1_000);
    Ok(Settle { queue, handles: vec![request.receipt_handle], visible_in_ms, validate_only: request.validate_only })
}

impl Front {
    /// Returns the result for each handle in request order, and the index of the view used.
    async fn settle(&self, checked: Checked<Settle>) -> Result<(Vec<Judged>, u64), Refusal> {
        let (permit, Settle { queue, handles, visible_in_ms, validate_only }) = checked.into_parts();
        let view = self.rooms.viewer.now();
        let uid = Self::find_queue(&view, &permit, &queue)?.uid;
        let (mut results, of_group) = self.sort(uid, handles, visible_in_ms);
        if !validate_only {
            self.carry_out(&mut results, of_group).await;
        }
        Ok((results, view.index.0))
    }

    /// Verifies the handles locally and groups the valid ones by shard group.
    pub(super) fn sort(
        &self,
        uid: Uid,
        handles: Vec<String>,
        visible_in_ms: Option<u64>,
    ) -> (Vec<Judged>, Settlements) {
        let mut results = Vec::with_capacity(handles.len());
        let mut of_group = Settlements::new();
        for (at, handle) in handles.into_iter().enumerate() {
            let result = receipts::read(&self.rooms.handles, uid, &handle).map(|(group, receipt)| {
                let settlement = Settlement { receipt: Some(receipt), visible_in_ms, unseen: false };
                of_group.entry(group).or_default().push((at, settlement));
                Settled::Gone
            });
            results.push((handle, result));
        }
        (results, of_group)
    }

    /// Sends the settlements to their groups and writes the outcomes into `results`.
    pub(super) async fn carry_out(&self, results: &mut [Judged], of_group: Settlements) {
        for (group, settlements) in of_group {
            let (places, settlements): (Vec<_>, Vec<_>) = settlements.into_iter().unzip();
            let settled = self.rooms.ask.settle(group, settlements).await;
            for (nth, at) in places.into_iter().enumerate() {
                let result = match &settled {
                    Ok(settled) => settled.get(nth).copied().ok_or_else(|| {
                        wire::internal("the shard group returned fewer results than there are receipt handles")
                    }),
                    Err(error) => Err(wire::asked(error)),
                };
                if let Some((_, place)) = results.get_mut(at) {
                    *place = result;
                }
            }
        }
    }

    async fn delete_messages(&self, checked: Checked<Settle>) -> Result<DeleteMessageResponse, Refusal> {
        let (results, control_index) = self.settle(checked).await?;
        let results = results.into_iter().map(|(receipt_handle, result)| {
            let refusal = match result {
                // Deleting an already deleted message succeeds.
                Ok(Settled::Deleted | Settled::Gone | Settled::Moved) => None,
                Ok(Settled::Stale) => Some(stale()),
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

    async fn move_message(&self, checked: Checked<Settle>) -> Result<ChangeMessageVisibilityResponse, Refusal> {
        let validate_only = checked.input().validate_only;
        let (results, control_index) = self.settle(checked).await?;
        match results.into_iter().next() {
            Some((_, Err(refusal))) => Err(refusal),
            Some((_, Ok(Settled::Stale | Settled::Gone))) if !validate_only => Err(stale()),
            _ => Ok(ChangeMessageVisibilityResponse { control_index }),
        }
    }
}

pub(super) fn stale() -> Refusal {
    Refusal::new(
        Reason::ReceiptHandleStale,
        "the receipt handle is stale: the message has been received again or is no longer in the queue",
    )
}

impl Handle<DeleteMessageRequest> for Front {
    type Answer = DeleteMessageResponse;

    async fn handle(&self, request: Incoming<DeleteMessageRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_delete_message, |checked| self.delete_messages(checked)).await
    }
}

impl Handle<ChangeMessageVisibilityRequest> for Front {
    type Answer = ChangeMessageVisibilityResponse;

    async fn handle(&self, request: Incoming<ChangeMessageVisibilityRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_change, |checked| self.move_message(checked)).await
    }
}
