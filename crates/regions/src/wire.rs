//! The messages between regions, and how both sides read and write them.

pub use bascule_api::region::v1::{
    Backlog, EventResult, HelloRequest, HelloResponse, Refusal, RefusalCode, Sender, TransferEvent, TransferRequest,
    TransferResponse,
};

/// A refusal without a waiting time.
#[must_use]
pub fn refusal(code: RefusalCode, message: impl Into<String>) -> Refusal {
    Refusal { code: code.into(), message: message.into(), retry_after_ms: 0 }
}
