//! A test client with shortcuts for common API calls; use [`Client::session`] for the rest.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{DeadLetter, DescribeDeliveryRequest, ListDeadLettersRequest, TargetDelivery};
use bascule_api::client::{Context, Deadlines, Session};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    CallSettings, ConnectionAuthorization, CreateApiDestinationRequest, CreateConnectionRequest, CreateEventBusRequest,
    CreateQueueRequest, DeadLetterConfig, DeleteMessageRequest, HttpMethod, PutEventsRequest, PutEventsRequestEntry,
    PutEventsResponse, PutRuleRequest, PutTargetsRequest, QueueMessage, ReceiveMessageRequest, RetryPolicy, Secret,
    SigningSecrets, Target,
};
use bascule_model::limits::CALL_TIMEOUT_LIMIT_MS;
use tonic::Status;

use crate::Outcome;
use crate::chance::SystemAmbient;
use crate::daemon::Daemon;
use crate::ledger::Counts;
use crate::receiver::SECRET;
use crate::wait;

/// Longest wait of one receive, in seconds.
const RECEIVE_WAIT_SECONDS: u32 = 1;
/// Rate limit of test destinations. High, because throttling would look like a slow cluster.
const RATE_PER_SECOND: u32 = 100_000;
/// Maximum messages per receive call.
const RECEIVE_MESSAGES: u32 = 10;

/// An authenticated connection to a daemon.
#[derive(Debug, Clone)]
pub struct Client {
    session: Session,
}

/// An entry on the default bus.
#[must_use]
pub fn entry(source: &str, detail_type: &str, detail: &str) -> PutEventsRequestEntry {
    PutEventsRequestEntry {
        source: source.to_owned(),
        detail_type: detail_type.to_owned(),
        detail: detail.to_owned(),
        ..PutEventsRequestEntry::default()
    }
}

/// A target without a policy of its own.
#[must_use]
pub fn target(id: &str, arn: &str) -> Target {
    Target { id: id.to_owned(), arn: arn.to_owned(), ..Target::default() }
}

/// A target with the longest timeout, for tests that count repeats. On a busy machine, a call can exceed the default
/// timeout although it arrives, and is then sent again.
#[must_use]
pub fn target_with_longest_timeout(id: &str, arn: &str) -> Target {
    let settings = CallSettings { timeout_ms: Some(CALL_TIMEOUT_LIMIT_MS), ..CallSettings::default() };
    Target { call_settings: Some(settings), ..target(id, arn) }
}

/// Builds a retry policy with a maximum number of attempts and event age.
#[must_use]
pub const fn retries(attempts: u32, age_seconds: u32) -> Option<RetryPolicy> {
    Some(RetryPolicy { maximum_retry_attempts: Some(attempts), maximum_event_age_seconds: Some(age_seconds) })
}

/// A secret.
#[must_use]
pub fn secret(value: &str) -> Option<Secret> {
    Some(Secret { value: value.to_owned() })
}

/// Standard Webhooks signing with the receiver's own secret.
#[must_use]
pub fn signing() -> Method {
    Method::Signing(SigningSecrets { secrets: secret(SECRET).into_iter().collect() })
}

/// Returns the name of the error reason, or the gRPC code and message if the status has no reason.
#[must_use]
pub fn reason(status: &Status) -> String {
    match Refusal::from_status(status) {
        Ok(refusal) => refusal.reason.name().to_owned(),
        Err(_) => format!("{:?}: {}", status.code(), status.message()),
    }
}

impl Client {
    /// Connects as the daemon's operator.
    ///
    /// # Errors
    /// Fails if the daemon is not running or rejects the connection.
    pub async fn operator(daemon: &Daemon) -> Outcome<Self> {
        Self::connect(&daemon.context()?).await
    }

    /// Connects with the identity in `context`.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn connect(context: &Context) -> Outcome<Self> {
        let session = context.connect(Arc::new(SystemAmbient)).await?;
        let deadlines = Deadlines { attempt_ms: 30_000, call_ms: 30_000 };
        Ok(Self { session: session.with_deadlines(deadlines) })
    }

    /// Wraps an existing session.
    #[must_use]
    pub const fn over(session: Session) -> Self {
        Self { session }
    }

    /// Returns the session, which has stubs for all services.
    #[must_use]
    pub const fn session(&self) -> &Session {
        &self.session
    }

    /// Creates a bus.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn bus(&self, name: &str) -> Outcome {
        let request = CreateEventBusRequest { name: name.to_owned(), ..CreateEventBusRequest::default() };
        self.session.event_buses().create_event_bus(request).await?;
        Ok(())
    }

    /// Creates or replaces a rule and returns its ARN.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn rule(&self, bus: &str, name: &str, pattern: &str) -> Outcome<String> {
        let request = PutRuleRequest {
            name: name.to_owned(),
            event_bus_name: bus.to_owned(),
            event_pattern: pattern.to_owned(),
            ..PutRuleRequest::default()
        };
        Ok(self.session.rules().put_rule(request).await?.into_inner().rule_arn)
    }

    /// Creates or replaces targets of a rule. Returns the control index at which they take effect.
    ///
    /// # Errors
    /// Fails if the call or any target is rejected.
    pub async fn targets(&self, bus: &str, rule: &str, targets: Vec<Target>) -> Outcome<u64> {
        let request = PutTargetsRequest {
            rule: rule.to_owned(),
            event_bus_name: bus.to_owned(),
            targets,
            ..PutTargetsRequest::default()
        };
        let answer = self.session.targets().put_targets(request).await?.into_inner();
        ensure!(answer.failed_entry_count == 0, "targets were refused: {:?}", answer.failed_entries);
        Ok(answer.control_index)
    }

    /// Creates a queue and returns its ARN.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn queue(&self, name: &str) -> Outcome<String> {
        let request = CreateQueueRequest { name: name.to_owned(), ..CreateQueueRequest::default() };
        let answer = self.session.queues().create_queue(request).await?.into_inner();
        Ok(answer.queue.context("an answer without the queue")?.arn)
    }

    /// Creates a connection and returns its ARN.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn connection(&self, name: &str, method: Method) -> Outcome<String> {
        let authorization = ConnectionAuthorization { method: Some(method), ..Default::default() };
        let request = CreateConnectionRequest {
            name: name.to_owned(),
            authorization: Some(authorization),
            ..CreateConnectionRequest::default()
        };
        let answer = self.session.connections().create_connection(request).await?.into_inner();
        Ok(answer.connection.context("an answer without the connection")?.arn)
    }

    /// Creates a POST API destination and a connection with the same name. Returns the destination's ARN.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn destination(&self, name: &str, url: &str, method: Method) -> Outcome<String> {
        let connection = self.connection(name, method).await?;
        self.destination_over(name, url, &connection).await
    }

    /// Creates a POST API destination that uses `connection`, and returns its ARN.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn destination_over(&self, name: &str, url: &str, connection: &str) -> Outcome<String> {
        let request = CreateApiDestinationRequest {
            name: name.to_owned(),
            connection_arn: connection.to_owned(),
            invocation_endpoint: url.to_owned(),
            http_method: HttpMethod::Post.into(),
            invocation_rate_limit_per_second: RATE_PER_SECOND,
            ..CreateApiDestinationRequest::default()
        };
        let answer = self.session.api_destinations().create_api_destination(request).await?.into_inner();
        Ok(answer.api_destination.context("an answer without the destination")?.arn)
    }

    /// Creates a rule on the default bus that sends signed POSTs to `url`. The rule, target, destination and connection
    /// are all called `name`.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn webhook(&self, name: &str, pattern: &str, url: &str) -> Outcome {
        let arn = self.destination(name, url, signing()).await?;
        self.rule("", name, pattern).await?;
        self.targets("", name, vec![target(name, &arn)]).await?;
        Ok(())
    }

    /// Creates a rule on the default bus that delivers to a new queue. The rule, target and queue are all called
    /// `name`.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn queued(&self, name: &str, pattern: &str) -> Outcome {
        let arn = self.queue(name).await?;
        self.rule("", name, pattern).await?;
        self.targets("", name, vec![target(name, &arn)]).await?;
        Ok(())
    }

    /// Puts entries and returns the response, even if some entries failed.
    ///
    /// # Errors
    /// Fails if the whole call is rejected.
    pub async fn try_put(&self, entries: Vec<PutEventsRequestEntry>) -> Result<PutEventsResponse, Status> {
        let request = PutEventsRequest { entries, ..PutEventsRequest::default() };
        Ok(self.session.events().put_events(request).await?.into_inner())
    }

    /// Like [`Client::try_put`], but requires the node's view to have reached `min_control_index`.
    ///
    /// # Errors
    /// Fails if the whole call is rejected.
    pub async fn try_put_after(
        &self,
        min_control_index: u64,
        entries: Vec<PutEventsRequestEntry>,
    ) -> Result<PutEventsResponse, Status> {
        let request = PutEventsRequest { entries, min_control_index, ..PutEventsRequest::default() };
        Ok(self.session.events().put_events(request).await?.into_inner())
    }

    /// Puts one entry once the node's view has reached `min_control_index`. Returns the event id.
    ///
    /// # Errors
    /// Fails if the call or the entry is rejected.
    pub async fn put_after(&self, min_control_index: u64, entry: PutEventsRequestEntry) -> Outcome<String> {
        let answer = self.try_put_after(min_control_index, vec![entry]).await?;
        let told = answer.entries.into_iter().next().context("an answer without an entry")?;
        ensure!(told.error_code.is_empty(), "the entry was refused: {told:?}");
        Ok(told.event_id)
    }

    /// Puts entries and returns their event ids. Like the client library, it waits and tries again while the node is
    /// overloaded, which a busy test machine can cause.
    ///
    /// # Errors
    /// Fails if the call or any entry is rejected.
    pub async fn put(&self, entries: Vec<PutEventsRequestEntry>) -> Outcome<Vec<String>> {
        let began = Instant::now();
        let answer = loop {
            let answer = self.try_put(entries.clone()).await;
            let refusal = answer.as_ref().err().and_then(|status| Refusal::from_status(status).ok());
            match refusal.filter(|it| it.reason == Reason::Overloaded).and_then(|it| it.retry_after) {
                Some(pause) if began.elapsed() < wait::WAIT_TIMEOUT => wait::let_pass(pause, "the node asks").await,
                _ => break answer?,
            }
        };
        ensure!(answer.failed_entry_count == 0, "entries were refused: {:?}", answer.entries);
        Ok(answer.entries.into_iter().map(|entry| entry.event_id).collect())
    }

    /// Puts one entry and returns its event id.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn put_one(&self, entry: PutEventsRequestEntry) -> Outcome<String> {
        self.put(vec![entry]).await?.pop().context("an answer without an entry")
    }

    /// Receives up to ten messages, waiting up to a second. `hidden_s` overrides the queue's visibility timeout.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn receive(&self, queue: &str, hidden_s: Option<u32>) -> Outcome<Vec<QueueMessage>> {
        let request = ReceiveMessageRequest {
            queue_name: queue.to_owned(),
            max_messages: RECEIVE_MESSAGES,
            visibility_timeout: hidden_s,
            wait_seconds: RECEIVE_WAIT_SECONDS,
            ..Default::default()
        };
        Ok(self.session.queues().receive_message(request).await?.into_inner().messages)
    }

    /// Receives and deletes messages until none arrives for a second.
    ///
    /// # Errors
    /// Fails if a receive or delete call is rejected.
    pub async fn drain(&self, queue: &str) -> Outcome<Vec<QueueMessage>> {
        let mut drained = Vec::new();
        loop {
            let messages = with_leader(|| self.receive(queue, None)).await?;
            if messages.is_empty() {
                return Ok(drained);
            }
            let handles: Vec<_> = messages.iter().map(|message| message.receipt_handle.clone()).collect();
            with_leader(|| self.delete(queue, handles.clone())).await?;
            drained.extend(messages);
        }
    }

    /// Drains until at least `count` messages have come.
    ///
    /// # Errors
    /// Fails on timeout, or if [`Client::drain`] fails.
    pub async fn drain_at_least(&self, queue: &str, count: usize) -> Outcome<Vec<QueueMessage>> {
        let mut drained = Vec::new();
        wait::until(&format!("{count} messages of `{queue}`"), wait::WAIT_TIMEOUT, async || {
            drained.extend(self.drain(queue).await?);
            Ok((drained.len() >= count).then_some(()))
        })
        .await?;
        Ok(drained)
    }

    /// Deletes messages that were received, also while their leader changes.
    ///
    /// # Errors
    /// Fails if the call or any receipt handle is rejected.
    pub async fn delete(&self, queue: &str, mut receipt_handles: Vec<String>) -> Outcome {
        // A future with the closure of `wait::until` could not be sent to another task.
        let deadline = std::time::Instant::now() + wait::WAIT_TIMEOUT;
        loop {
            let request = DeleteMessageRequest { queue_name: queue.to_owned(), receipt_handles, ..Default::default() };
            let mut refused = self.session.queues().delete_message(request).await?.into_inner().results;
            refused.retain(|it| !it.error_code.is_empty());
            if refused.is_empty() {
                return Ok(());
            }
            let may_pass = refused.iter().all(|it| it.error_code == "NO_LEADER");
            ensure!(may_pass && std::time::Instant::now() < deadline, "receipts were refused: {refused:?}");
            receipt_handles = refused.into_iter().map(|it| it.receipt_handle).collect();
            wait::let_pass(wait::LONG_PAUSE, "a refused call is not repeated at once").await;
        }
    }

    /// Returns the delivery counters of each target of a rule.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn deliveries(&self, bus: &str, rule: &str) -> Outcome<Vec<TargetDelivery>> {
        let request =
            DescribeDeliveryRequest { event_bus_name: bus.to_owned(), rule: rule.to_owned(), target_id: String::new() };
        Ok(self.session.deliveries().describe_delivery(request).await?.into_inner().targets)
    }

    /// Returns the delivery counters of one target.
    ///
    /// # Errors
    /// Fails if the call is rejected or the target does not exist.
    pub async fn counts(&self, bus: &str, rule: &str, target: &str) -> Outcome<Counts> {
        let all = self.deliveries(bus, rule).await?;
        let one = all.iter().find(|told| told.target_id == target);
        Ok(one.with_context(|| format!("`{rule}` has no target `{target}`"))?.into())
    }

    /// Waits until nothing is pending for any target of a rule.
    ///
    /// # Errors
    /// Fails on timeout, or if a call is rejected.
    pub async fn settled(&self, bus: &str, rule: &str, limit: Duration) -> Outcome<Vec<TargetDelivery>> {
        wait::until(&format!("nothing pending for `{rule}`"), limit, async || {
            let all = with_leader(|| self.deliveries(bus, rule)).await?;
            Ok(all.iter().all(|told| told.pending == 0).then_some(all))
        })
        .await
    }

    /// Every dead letter in the table of a bus.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn dead_letters(&self, bus: &str) -> Outcome<Vec<DeadLetter>> {
        let mut all = Vec::new();
        let mut request =
            ListDeadLettersRequest { event_bus_name: bus.to_owned(), ..ListDeadLettersRequest::default() };
        loop {
            let answer = self.session.dead_letters().list_dead_letters(request.clone()).await?.into_inner();
            all.extend(answer.dead_letters);
            if answer.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = answer.next_page_token;
        }
    }
}

/// Builds a dead-letter configuration for this queue.
#[must_use]
pub fn dead_letters_to(queue_arn: &str) -> Option<DeadLetterConfig> {
    Some(DeadLetterConfig { arn: queue_arn.to_owned() })
}

/// Repeats a call while a group has no leader, as real clients do. On a busy machine, an election can begin at any time.
async fn with_leader<T, F: Future<Output = Outcome<T>>>(call: impl Fn() -> F) -> Outcome<T> {
    let began = Instant::now();
    loop {
        let result = call().await;
        let status = result.as_ref().err().and_then(|error| error.downcast_ref::<Status>());
        if status.is_none_or(|status| reason(status) != "NO_LEADER") || began.elapsed() > wait::WAIT_TIMEOUT {
            return result;
        }
        wait::let_pass(wait::LONG_PAUSE, "a leader is elected").await;
    }
}
