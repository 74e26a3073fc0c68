//! Extends, returns, fails and deletes single messages. These are calls beside the stream, so they work while there is none,
//! and a missing permission does not end it.

use std::time::Duration;

use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::Code;

use super::nodes::Nodes;
use crate::client::failure::Failure;
use crate::client::retry::Repeat;
use crate::client::runtime::{Stopwatch, sleep_ms};
use crate::error::Error;
use crate::limits::{CALL_DEADLINE_MS, EXTENSION_MARGIN_MAX_S, SUBSCRIBE_CALL_MAX_MS, SUBSCRIBE_RETRY_MS};
use crate::reasons::{Again, Reason};
use crate::status::Refusal;
use crate::unary::AnyRequest;
use crate::v1::{
    ChangeMessageVisibilityRequest, DeleteMessageRequest, DeleteMessageResponse, DescribeQueueRequest,
    DescribeQueueResponse, FailMessageResponse, Warning,
};

const OLD_SERVER: &str = "the server does not know FailMessage, so errors are not recorded and giving up is not \
                          possible; delays still work. Upgrade the cluster";

fn is_unimplemented(error: &Error) -> bool {
    match error {
        Error::Refused(refusal) => refusal.reason == Reason::OperationUnknown,
        Error::Foreign { code, .. } => *code == Code::Unimplemented,
        _ => false,
    }
}

/// Whether a call that is safe to repeat may succeed later.
pub(super) fn is_transient(error: &Error) -> bool {
    !matches!(error, Error::Refused(refusal) if refusal.reason.again() == Again::Never)
}

/// How long an extension hides a message. It exceeds the timeout, so that a whole one is left for a while.
pub(super) fn extension_s(timeout_s: u32) -> u32 {
    timeout_s.saturating_add(timeout_s.div_ceil(2).min(EXTENSION_MARGIN_MAX_S)).min(VISIBILITY_LIMIT_SECONDS)
}

/// The calls for the messages of one queue.
#[derive(Clone)]
pub(in crate::client) struct Receipts {
    pub(super) nodes: Nodes,
    pub(super) queue_name: String,
}

impl Receipts {
    /// Reads the queue's visibility timeout, which releases before 0.4.0 do not send on the stream.
    pub(super) async fn timeout_s(&self) -> Option<u32> {
        let request = DescribeQueueRequest { queue_name: self.queue_name.clone(), allow_stale: true };
        let answer = self.nodes.call(Repeat::Freely, AnyRequest::new(request)).await.ok()?;
        Some(answer.into_message::<DescribeQueueResponse>()?.queue?.visibility_timeout_seconds)
    }

    fn change(&self, handle: &str) -> ChangeMessageVisibilityRequest {
        ChangeMessageVisibilityRequest {
            queue_name: self.queue_name.clone(),
            receipt_handle: handle.to_owned(),
            ..Default::default()
        }
    }

    /// Tries once, and pauses after a transient failure.
    pub(super) async fn extend(&self, handle: &str, visibility_timeout: u32) -> Result<(), Error> {
        let request = ChangeMessageVisibilityRequest { visibility_timeout, ..self.change(handle) };
        let answer = self.nodes.call(Repeat::Freely, AnyRequest::new(request)).await.map(drop);
        if answer.as_ref().is_err_and(is_transient) {
            sleep_ms(SUBSCRIBE_RETRY_MS).await;
        }
        answer
    }

    /// Sets how long a message stays hidden, with retries that outlast an election.
    pub(super) async fn hide(&self, handle: &str, seconds: u32) -> Result<(), Error> {
        let time = Stopwatch::start();
        loop {
            match self.extend(handle, seconds).await {
                Err(error) if is_transient(&error) && time.ms() < CALL_DEADLINE_MS => {}
                result => return result,
            }
        }
    }

    /// Returns a message that the application never saw. If that fails, it comes back after its timeout.
    pub(super) async fn release(&self, handle: &str) {
        let request = AnyRequest::new(ChangeMessageVisibilityRequest { unread: true, ..self.change(handle) });
        let time = Stopwatch::start();
        // A repeat after an unknown outcome could take the message from its next receiver.
        while let Err(Error::Refused(refusal)) = self.nodes.call(Repeat::IfRefused, request.clone()).await
            && refusal.reason.again() == Again::Later
            && time.ms() < SUBSCRIBE_CALL_MAX_MS
        {
            sleep_ms(SUBSCRIBE_RETRY_MS).await;
        }
    }

    /// Keeps a message hidden that was just handed out, for `limit` or until the cluster refuses. Returns why it stopped.
    pub(super) async fn keep_hidden(
        &self,
        handle: &str,
        timeout_s: Option<u32>,
        limit: Duration,
        lock: &Mutex<()>,
    ) -> String {
        // An unknown timeout may be short, so it is replaced at once.
        let mut due_ms = timeout_s.map_or(0, |seconds| u64::from(seconds) * 1_000 / 4);
        let (timeout_s, time) = (timeout_s.unwrap_or(EXTENSION_MARGIN_MAX_S), Stopwatch::start());
        let (seconds, reserve_ms) = (extension_s(timeout_s), u64::from(timeout_s) * 2_000 / 3);
        let extending = async {
            loop {
                sleep_ms(due_ms.saturating_sub(time.ms())).await;
                let _extending = lock.lock().await;
                let sent_ms = time.ms();
                match self.extend(handle, seconds).await {
                    Ok(()) => due_ms = sent_ms + (u64::from(seconds) * 1_000).saturating_sub(reserve_ms),
                    Err(error) if is_transient(&error) => {}
                    Err(error) => return error.to_string(),
                }
            }
        };
        timeout(limit, extending).await.unwrap_or_else(|_| format!("its handler has run for {} s", limit.as_secs()))
    }

    /// Reports a failure, with retries that outlast an election. A server without FailMessage only gets the delay, and
    /// the response then has a warning with the code OPERATION_UNKNOWN.
    pub(in crate::client) async fn fail(&self, handle: &str, failure: Failure) -> Result<FailMessageResponse, Error> {
        let request = failure.into_request(&self.queue_name, handle);
        let (delay_s, request, time) = (request.retry_delay_seconds, AnyRequest::new(request), Stopwatch::start());
        loop {
            match self.nodes.call(Repeat::Freely, request.clone()).await {
                Err(error) if is_unimplemented(&error) => break,
                Err(error) if is_transient(&error) && time.ms() < CALL_DEADLINE_MS => {}
                result => return result.map(|answer| answer.into_message().unwrap_or_default()),
            }
            sleep_ms(SUBSCRIBE_RETRY_MS).await;
        }
        if let Some(seconds) = delay_s {
            self.hide(handle, seconds).await?;
        }
        let warning = Warning {
            warning_code: Reason::OperationUnknown.name().to_owned(),
            subject: self.queue_name.clone(),
            warning_message: OLD_SERVER.to_owned(),
            ..Warning::default()
        };
        Ok(FailMessageResponse { warnings: vec![warning], ..FailMessageResponse::default() })
    }

    /// A number for jitter. Without randomness there is none.
    pub(in crate::client) fn random(&self) -> u64 {
        self.nodes.random().unwrap_or(0)
    }

    /// Deletes a message, with retries that outlast an election.
    pub(in crate::client) async fn delete(&self, handle: String) -> Result<(), Error> {
        let (queue_name, time) = (self.queue_name.clone(), Stopwatch::start());
        let request =
            AnyRequest::new(DeleteMessageRequest { queue_name, receipt_handles: vec![handle], ..Default::default() });
        loop {
            let answer = self.nodes.call(Repeat::Freely, request.clone()).await;
            match answer.and_then(|answer| deleted(answer.into_message().unwrap_or_default())) {
                Err(error) if is_transient(&error) && time.ms() < CALL_DEADLINE_MS => self.nodes.leave(),
                result => return result,
            }
            sleep_ms(SUBSCRIBE_RETRY_MS).await;
        }
    }
}

fn deleted(response: DeleteMessageResponse) -> Result<(), Error> {
    let Some(failed) = response.results.into_iter().find(|it| !it.error_code.is_empty()) else { return Ok(()) };
    let reason = Reason::from_name(&failed.error_code).unwrap_or(Reason::OutcomeUnknown);
    Err(Error::Refused(Box::new(Refusal::new(reason, failed.error_message))))
}
