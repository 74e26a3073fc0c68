//! The client that most applications need: the CLI's context, plain values, and the safe retry rule for each call.

use std::env;
use std::path::Path;

use serde::Serialize;
use tonic::{Request, Status};

use crate::client::buffered::BufferedPublisher;
use crate::client::consumer::{ConsumeOptions, ConsumeSummary};
use crate::client::endpoints::Endpoints;
use crate::client::event::{self, Event, PutError};
use crate::client::failure::Failure;
use crate::client::lookup::{self, ContextError};
use crate::client::retry::Repeat;
use crate::client::subscription::{Following, Subscription};
use crate::client::{Deadlines, Session, runtime};
use crate::error::Error;
use crate::limits::{LONG_POLL_MAX_MS, SUBSCRIBE_CREDITS_DEFAULT_COUNT};
use crate::unary::{AnyRequest, AnyResponse, UnaryRequest};
use crate::v1::{PutEventsRequest, PutEventsResponse, QueueMessage, ReceiveMessageRequest};

/// A client for one cluster. Cheap to clone; clones share the connections, which are opened on first use.
#[derive(Debug, Clone)]
pub struct Client {
    endpoints: Endpoints,
}

impl Client {
    /// Uses the context that the CLI would use. Like the CLI, it acts as a role if `BASCULE_SESSION_TOKEN` is set.
    ///
    /// # Errors
    /// Fails like [`lookup::find`].
    pub fn from_env() -> Result<Self, ContextError> {
        lookup::find(None, &|name| env::var_os(name)).map(Self::new)
    }

    /// Like [`Client::from_env`], for the name of a saved context or the path of a context file.
    ///
    /// # Errors
    /// Fails like [`lookup::find`].
    pub fn from_context(name_or_path: impl AsRef<Path>) -> Result<Self, ContextError> {
        lookup::find(Some(name_or_path.as_ref()), &|name| env::var_os(name)).map(Self::new)
    }

    /// Uses a pool with its credentials, deadlines and retry schedule.
    #[must_use]
    pub const fn new(endpoints: Endpoints) -> Self {
        Self { endpoints }
    }

    /// Returns the pool, which offers all options.
    #[must_use]
    pub const fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// Puts one event on the default bus and returns its id. The arguments are those of [`Event::new`].
    ///
    /// # Errors
    /// Fails like [`Event::new`] and [`Client::put_event`].
    pub async fn put(&self, source: &str, detail_type: &str, detail: impl Serialize) -> Result<String, PutError> {
        let event = Event::new(source, detail_type, detail)?;
        self.put_event(event).await
    }

    /// Puts one event and returns its id.
    ///
    /// # Errors
    /// Fails if the event is too large or is refused, or if the call fails. See [`PutError::is_outcome_unknown`].
    pub async fn put_event(&self, event: Event) -> Result<String, PutError> {
        let request = PutEventsRequest { entries: vec![event.into_entry()?], ..PutEventsRequest::default() };
        let result = self.put_events(&request).await?.entries.pop();
        event::id_of(result.ok_or(PutError::Interrupted)?)
    }

    /// Puts up to ten entries, like [`Endpoints::put_events`]. Check the result of each.
    ///
    /// # Errors
    /// Fails like [`Endpoints::put_events`].
    pub async fn put_events(&self, request: &PutEventsRequest) -> Result<PutEventsResponse, Error> {
        Box::pin(self.endpoints.put_events(request)).await
    }

    /// Starts a publisher, whose task runs on the caller's runtime.
    pub async fn publisher(&self) -> BufferedPublisher {
        let (publisher, courier) = BufferedPublisher::new(self.endpoints.clone());
        runtime::spawn(Box::pin(courier.run()));
        publisher
    }

    /// Subscribes to a queue, and prefetches up to ten messages. [`Subscription::receive`] returns them.
    ///
    /// # Errors
    /// Fails like [`Endpoints::subscribe`].
    pub async fn subscribe(&self, queue: &str) -> Result<Subscription, Error> {
        let credits = SUBSCRIBE_CREDITS_DEFAULT_COUNT;
        let following = Following { queue_name: queue.to_owned(), credits, visibility_timeout: None };
        Box::pin(self.endpoints.subscribe(following)).await
    }

    /// Runs `handler` for each message, like [`Endpoints::consume`].
    ///
    /// # Errors
    /// Fails like [`Endpoints::consume`].
    pub async fn consume<W: Future<Output = Result<(), E>>, E>(
        &self,
        queue: &str,
        options: ConsumeOptions,
        handler: impl FnMut(QueueMessage) -> W,
        shutdown: impl Future<Output = ()>,
    ) -> Result<ConsumeSummary, Error> {
        self.endpoints.consume(queue, options, handler, shutdown).await
    }

    /// Runs `handler` for each message, like [`Endpoints::consume_reporting`].
    ///
    /// # Errors
    /// Fails like [`Endpoints::consume`].
    pub async fn consume_reporting<W: Future<Output = Result<(), Failure>>>(
        &self,
        queue: &str,
        options: ConsumeOptions,
        handler: impl FnMut(QueueMessage) -> W,
        shutdown: impl Future<Output = ()>,
    ) -> Result<ConsumeSummary, Error> {
        self.endpoints.consume_reporting(queue, options, handler, shutdown).await
    }

    /// Calls the unary operation that the request's type names. After an unknown outcome, it is sent again only if it
    /// [is repeatable](UnaryRequest::is_repeatable).
    ///
    /// # Errors
    /// Fails like [`Endpoints::call`].
    pub async fn call<Q: UnaryRequest>(&self, request: Q) -> Result<Q::Response, Error> {
        let repeat = if request.is_repeatable() { Repeat::Freely } else { Repeat::IfRefused };
        let response = self.call_any(repeat, AnyRequest::new(request)).await?;
        response.into_message().ok_or_else(|| Status::internal("the response is of another operation").into())
    }

    async fn call_any(&self, repeat: Repeat, request: AnyRequest) -> Result<AnyResponse, Error> {
        let deadlines = deadlines_of(request.operation(), self.endpoints.deadlines);
        let endpoints = self.endpoints.clone().with_deadlines(deadlines);
        let send = |session: Session, request: Request<AnyRequest>| async move { session.send(request).await };
        Box::pin(endpoints.call(repeat, request, send)).await
    }
}

/// A receive may wait for a message, and that time is not part of the usual deadlines.
fn deadlines_of(operation: &str, usual: Deadlines) -> Deadlines {
    let wait_ms = if operation == ReceiveMessageRequest::OPERATION { LONG_POLL_MAX_MS } else { 0 };
    Deadlines { attempt_ms: usual.attempt_ms.saturating_add(wait_ms), call_ms: usual.call_ms.saturating_add(wait_ms) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{admin, iam, v1};

    fn rule<Q: UnaryRequest>(request: Q) -> (&'static str, bool) {
        (Q::OPERATION, request.is_repeatable())
    }

    #[test]
    fn only_reads_and_changes_that_an_id_protects_are_repeated() {
        macro_rules! with_id {
            ($($request:ident)::+) => {
                rule($($request)::+ { request_id: "a".to_owned(), ..Default::default() })
            };
        }
        let rows = [
            (rule(v1::ListQueuesRequest::default()), true),
            (rule(v1::GetEventRequest::default()), true),
            (rule(v1::CheckEventRequest::default()), true),
            (rule(v1::ReceiveMessageRequest::default()), false),
            (rule(iam::v1::AssumeRoleRequest::default()), false),
            (rule(v1::CreateQueueRequest::default()), false),
            (with_id!(v1::CreateQueueRequest), true),
            (with_id!(v1::TagQueueRequest), true),
            (with_id!(v1::PutEventsRequest), false),
            (with_id!(v1::SendMessageRequest), false),
            (with_id!(v1::PurgeQueueRequest), false),
            (with_id!(v1::StartMessageMoveTaskRequest), false),
            (with_id!(admin::v1::TestTargetRequest), false),
            // These return a secret only once.
            (with_id!(v1::CreateWebhookSourceRequest), false),
            (with_id!(v1::IssueRegionLinkTokenRequest), false),
            (with_id!(admin::v1::CreateJoinTokenRequest), false),
            (with_id!(iam::v1::CreateAccessKeyRequest), false),
        ];
        for ((operation, is_repeatable), expected) in rows {
            assert_eq!(is_repeatable, expected, "{operation}");
        }
    }

    #[test]
    fn only_a_receive_gets_time_to_wait() {
        for (operation, attempt_ms, call_ms) in [("ReceiveMessage", 30_000, 50_000), ("ListQueues", 10_000, 30_000)] {
            assert_eq!(deadlines_of(operation, Deadlines::default()), Deadlines { attempt_ms, call_ms }, "{operation}");
        }
    }
}
