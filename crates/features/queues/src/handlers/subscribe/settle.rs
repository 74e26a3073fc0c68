//! Applies a subscription's acks, nacks and extensions.

use std::sync::Arc;

use bascule_api::status::Refusal;
use bascule_api::v1::{SettledReceipt, SubscribeSettled};
use bascule_ingress::audit::{self, CallAudit};
use bascule_statemachine::shard::reply::SettleResult;

use crate::Handlers;
use crate::consumers::Consumer;
use crate::handlers::settlements;

/// Applies the handles of several requests as one call, and returns a response for each request.
pub(super) async fn apply(
    service: Handlers,
    audit: Arc<CallAudit>,
    consumer: Consumer,
    requests: Vec<Vec<String>>,
    visible_in_ms: Option<u64>,
) -> Result<Vec<SubscribeSettled>, Refusal> {
    let sizes: Vec<_> = requests.iter().map(Vec::len).collect();
    let handles: Vec<_> = requests.into_iter().flatten().collect();
    audit.enter(|| audit::note(|facts| facts.parameters = format!(r#"{{"entryCount":{}}}"#, handles.len())));
    let (mut outcomes, of_group) = service.group_receipts(&consumer, handles, visible_in_ms);
    audit.scope(service.apply_settlements(&consumer, &mut outcomes, of_group)).await;
    let all = SubscribeSettled { results: outcomes.into_iter().map(|it| settled(it, visible_in_ms)).collect() };
    audit.finish(Ok(&all));
    audit.durable().await?;
    let mut results = all.results.into_iter();
    Ok(sizes.into_iter().map(|size| SubscribeSettled { results: results.by_ref().take(size).collect() }).collect())
}

fn settled((receipt_handle, result): settlements::ReceiptResult, visible_in_ms: Option<u64>) -> SettledReceipt {
    let refusal = match (result, visible_in_ms) {
        (Err(refusal), _) => Some(refusal),
        // Acknowledging a deleted message succeeds, but changing its visibility fails.
        (Ok(SettleResult::Stale), _) | (Ok(SettleResult::Gone), Some(_)) => Some(settlements::stale()),
        (Ok(SettleResult::Deleted | SettleResult::Moved | SettleResult::Gone), _) => None,
    };
    let (error_code, error_message) =
        refusal.map(|refusal| (refusal.reason.name().to_owned(), refusal.message)).unwrap_or_default();
    SettledReceipt { receipt_handle, error_code, error_message }
}

#[cfg(test)]
mod tests {
    use bascule_api::reasons::Reason;

    use super::*;

    #[test]
    fn receipts_are_answered() {
        let outcomes = |result| ("handle".to_owned(), result);
        let refused = || Err(Refusal::new(Reason::ReceiptHandleInvalid, "none of this queue"));
        for (result, visible_in_ms, code) in [
            (Ok(SettleResult::Deleted), None, ""),
            (Ok(SettleResult::Gone), None, ""),
            (Ok(SettleResult::Moved), Some(0), ""),
            (Ok(SettleResult::Gone), Some(0), "RECEIPT_HANDLE_STALE"),
            (Ok(SettleResult::Stale), None, "RECEIPT_HANDLE_STALE"),
            (Ok(SettleResult::Stale), Some(5), "RECEIPT_HANDLE_STALE"),
            (refused(), None, "RECEIPT_HANDLE_INVALID"),
            (refused(), Some(0), "RECEIPT_HANDLE_INVALID"),
        ] {
            let reported = settled(outcomes(result), visible_in_ms);
            assert_eq!((reported.receipt_handle.as_str(), reported.error_code.as_str()), ("handle", code));
            assert_eq!(reported.error_message.is_empty(), code.is_empty());
        }
    }
}
