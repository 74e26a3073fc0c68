//! The Rust client: an mTLS channel with deadlines and with retries that honour the server's hints.
//!
//! In: the CLI's context; or an endpoint, PEM certificate, key and CA, and a source of randomness.
//! Out: a [`Client`] for applications; a [`Session`] with one stub per service, and [`Session::call`] that retries.
//! Never: writes a file, connects without TLS, omits a deadline (except on [`subscription`] and [`tail`] streams), or
//! retries a publish that may have succeeded.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bascule_model::ambient::Entropy;
use tonic::client::Grpc;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Response, Status};

use crate::client::retry::{Repeat, Rounds, Schedule};
use crate::client::runtime::Stopwatch;
use crate::client::wire::{Connection, SessionToken};
use crate::error::Error;
use crate::limits::{
    ATTEMPT_DEADLINE_MAX_MS, ATTEMPT_DEADLINE_MS, CALL_DEADLINE_MS, CONNECT_MAX_MS, KEEPALIVE_INTERVAL_MS,
    KEEPALIVE_TIMEOUT_MS, MESSAGE_MAX_BYTES,
};
use crate::reasons::Reason;
use crate::unary::{self, AnyRequest, AnyResponse};

mod application;
mod audit;
mod backup;
mod batches;
pub mod buffered;
pub mod consumer;
pub mod credentials;
pub mod endpoints;
pub mod event;
pub mod failover;
pub mod failure;
pub mod lookup;
pub mod publisher;
pub mod put;
mod put_stream;
pub mod reminder;
pub mod retry;
mod runtime;
pub mod subscription;
pub mod tail;
mod wire;

pub use application::Client;
pub use wire::{Envelope, Wire};

/// Names this client among the consumers of a queue, and in the audit log.
const USER_AGENT: &str = concat!("bascule-rust/", env!("CARGO_PKG_VERSION"));

/// A server's address and the client's credentials.
#[derive(Clone)]
pub struct Context {
    /// The address, as `https://host:port`. The host must match the server's certificate.
    pub endpoint: String,
    /// The CA certificates used to verify the server, in PEM.
    pub ca: Vec<u8>,
    /// The caller's certificate chain, leaf first, PEM.
    pub cert: Vec<u8>,
    /// The private key of the caller's certificate, in PEM.
    pub key: Vec<u8>,
}

/// How long calls may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadlines {
    /// The timeout of one attempt, in milliseconds; capped at 60,000.
    pub attempt_ms: u64,
    /// The timeout of a whole call, including retries and backoff, in milliseconds.
    pub call_ms: u64,
}

impl Default for Deadlines {
    fn default() -> Self {
        Self { attempt_ms: ATTEMPT_DEADLINE_MS, call_ms: CALL_DEADLINE_MS }
    }
}

impl Deadlines {
    fn attempt_ms(self) -> u64 {
        self.attempt_ms.min(ATTEMPT_DEADLINE_MAX_MS)
    }
}

impl Context {
    /// Connects with mutual TLS.
    ///
    /// # Errors
    /// Fails with [`Error::Endpoint`] or [`Error::Credentials`] if the context is invalid, or with
    /// [`Error::Unreachable`] if the connection or the TLS handshake fails.
    pub async fn connect(&self, entropy: Arc<dyn Entropy>) -> Result<Session, Error> {
        Ok(Session::over(self.channel().await?, entropy))
    }

    /// Whether the CA, the certificate or the key cannot be used, for example because the last two do not match.
    #[must_use]
    pub fn has_unusable_credentials(&self) -> bool {
        matches!(self.endpoint(), Err(Error::Credentials { .. }))
    }

    async fn channel(&self) -> Result<Channel, Error> {
        let channel = self.endpoint()?.connect().await;
        channel.map_err(|source| Error::Unreachable { endpoint: self.endpoint.clone(), source })
    }

    fn endpoint(&self) -> Result<Endpoint, Error> {
        let wrong = || Error::Endpoint { endpoint: self.endpoint.clone() };
        let endpoint = Endpoint::from_shared(self.endpoint.clone()).map_err(|_| wrong())?;
        // Any other scheme would send plain text, even with TLS configured.
        if endpoint.uri().scheme_str() != Some("https") || endpoint.uri().host().is_none_or(str::is_empty) {
            return Err(wrong());
        }
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&self.ca))
            .identity(Identity::from_pem(&self.cert, &self.key));
        let endpoint = endpoint
            .tls_config(tls)
            .map_err(|source| Error::Credentials { endpoint: self.endpoint.clone(), source })?;
        let endpoint = endpoint.user_agent(USER_AGENT).map_err(|_| wrong())?;
        Ok(endpoint
            .connect_timeout(Duration::from_millis(CONNECT_MAX_MS))
            .timeout(Duration::from_millis(ATTEMPT_DEADLINE_MAX_MS))
            .http2_keep_alive_interval(Duration::from_millis(KEEPALIVE_INTERVAL_MS))
            .keep_alive_timeout(Duration::from_millis(KEEPALIVE_TIMEOUT_MS)))
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

/// A connection with its deadlines and retry schedule. Cheap to clone; clones share the connection.
#[derive(Clone)]
pub struct Session {
    // Shared, so that renewing one clone renews all of them.
    connection: Connection,
    entropy: Arc<dyn Entropy>,
    deadlines: Deadlines,
    schedule: Schedule,
    /// The refusals that only the deadline limits.
    waited_out: &'static [Reason],
}

macro_rules! stubs {
    ($($(#[doc = $doc:literal])+ $name:ident $($client:ident)::+;)+) => {
        impl Session {
            $($(#[doc = $doc])+
            pub fn $name(&self) -> crate::$($client)::+<Wire> {
                crate::$($client)::+::new(self.connection.for_calls(self.deadlines.attempt_ms()))
                    .max_decoding_message_size(MESSAGE_MAX_BYTES)
                    .max_encoding_message_size(MESSAGE_MAX_BYTES)
            })+
        }
    };
}

stubs! {
    /// Returns the stub for publishing events. Its calls have a deadline; use [`Session::call`] to add retries.
    events v1::events_client::EventsClient;
    /// Streamed puts. Set a longer deadline on the request, or use a [`publisher::Publisher`].
    event_streams v1::event_streams_client::EventStreamsClient;
    /// What became of recent events.
    event_history v1::event_history_client::EventHistoryClient;
    /// Buses.
    event_buses v1::event_buses_client::EventBusesClient;
    /// Replays.
    replays v1::replays_client::ReplaysClient;
    /// Rules.
    rules v1::rules_client::RulesClient;
    /// Targets.
    targets v1::targets_client::TargetsClient;
    /// Detectors and imported findings.
    findings v1::findings_client::FindingsClient;
    /// Pipes.
    pipes v1::pipes_client::PipesClient;
    /// Validators.
    validators v1::validators_client::ValidatorsClient;
    /// Webhook sources.
    webhook_sources v1::webhook_sources_client::WebhookSourcesClient;
    /// Deliveries of the logs of buses, with their sources and destinations.
    log_deliveries v1::log_deliveries_client::LogDeliveriesClient;
    /// Resource policies of log groups.
    log_policies v1::log_policies_client::LogPoliciesClient;
    /// Schedules and their groups.
    schedules v1::schedules_client::SchedulesClient;
    /// Discoverers of schemas.
    discoverers v1::discoverers_client::DiscoverersClient;
    /// Alarms.
    alarms v1::alarms_client::AlarmsClient;
    /// Schema registries and schemas.
    schemas v1::schemas_client::SchemasClient;
    /// Archives.
    archives v1::archives_client::ArchivesClient;
    /// Log groups.
    log_groups v1::log_groups_client::LogGroupsClient;
    /// Brokers and gRPC services.
    service_destinations v1::service_destinations_client::ServiceDestinationsClient;
    /// Links between regions.
    region_links v1::region_links_client::RegionLinksClient;
    /// Partners, for operators.
    partners v1::partners_client::PartnersClient;
    /// Partner event sources, for partners and their customers.
    event_sources v1::event_sources_client::EventSourcesClient;
    /// API destinations.
    api_destinations v1::api_destinations_client::ApiDestinationsClient;
    /// Connections.
    connections v1::connections_client::ConnectionsClient;
    /// Queues.
    queues v1::queues_client::QueuesClient;
    /// Dead letters, for operators.
    dead_letters admin::v1::dead_letters_client::DeadLettersClient;
    /// Delivery status, for operators.
    deliveries admin::v1::deliveries_client::DeliveriesClient;
    /// Pausing, testing and checking targets, and resending events.
    target_controls admin::v1::target_controls_client::TargetControlsClient;
    /// Metrics of the account, its buses and its rules.
    metrics v1::metrics_client::MetricsClient;
    /// Tags.
    tags v1::tags_client::TagsClient;
    /// Audit records, with a deadline. [`Session::tail_audit_records`] has none.
    audit admin::v1::audit_client::AuditClient;
    /// Backups, with a deadline. [`Session::create_backup`] has none.
    backups admin::v1::backups_client::BackupsClient;
    /// Quotas, for operators.
    quotas admin::v1::quotas_client::QuotasClient;
    /// Returns the stub for managing the cluster's nodes and groups.
    cluster admin::v1::cluster_client::ClusterClient;
    /// Revoked certificates, for operators.
    certificates admin::v1::certificates_client::CertificatesClient;
    /// Rotation of the cluster's keys, for operators.
    rotation admin::v1::rotation_client::RotationClient;
    /// The keys that sign role tokens.
    role_tokens admin::v1::role_tokens_client::RoleTokensClient;
    /// Links to the web console.
    console admin::v1::console_client::ConsoleClient;
    /// Signed heads and raw records of the audit logs.
    audit_proofs admin::v1::audit_proofs_client::AuditProofsClient;
    /// Users.
    users iam::v1::users_client::UsersClient;
    /// Access keys of users.
    access_keys iam::v1::access_keys_client::AccessKeysClient;
    /// Customer-managed encryption keys.
    encryption_keys v1::encryption_keys_client::EncryptionKeysClient;
    /// Further names for encryption keys.
    key_aliases v1::key_aliases_client::KeyAliasesClient;
    /// OpenID Connect providers.
    oidc_providers iam::v1::oidc_providers_client::OidcProvidersClient;
    /// Roles.
    roles iam::v1::roles_client::RolesClient;
    /// Managed policies.
    policies iam::v1::policies_client::PoliciesClient;
    /// The organization.
    organizations iam::v1::organizations_client::OrganizationsClient;
    /// Policy analysis and account settings.
    analysis iam::v1::analysis_client::AnalysisClient;
    /// Role sessions.
    sessions iam::v1::sessions_client::SessionsClient;
    /// Simulation of authorization decisions.
    authorization iam::v1::authorization_client::AuthorizationClient;
}

impl Session {
    /// Wraps a channel that the caller has opened and secured, using the default deadlines and retry schedule.
    pub fn over(channel: Channel, entropy: Arc<dyn Entropy>) -> Self {
        let connection = Connection::new(channel);
        let waited_out = retry::THROTTLING;
        Self { connection, entropy, deadlines: Deadlines::default(), schedule: Schedule::default(), waited_out }
    }

    /// Reconnects with `context`, typically to replace an expiring certificate. New calls and streams of all clones use
    /// the new connection; those in progress finish on the old one. The server drains a connection shortly before its
    /// certificate expires, so subscriptions switch automatically.
    ///
    /// # Errors
    /// Fails like [`Context::connect`], in which case the old connection stays in use.
    pub async fn renew(&self, context: &Context) -> Result<(), Error> {
        self.connection.replace(context.channel().await?);
        Ok(())
    }

    /// Sets the deadlines. For a long-polling ReceiveMessage, `attempt_ms` must exceed the wait.
    #[must_use]
    pub fn with_deadlines(mut self, deadlines: Deadlines) -> Self {
        self.deadlines = deadlines;
        self
    }

    /// Sends a token from AssumeRole with every call, subscription and tail, to act as that role.
    ///
    /// # Errors
    /// Fails with [`Error::Token`] if the token is malformed.
    pub fn with_session_token(self, token: &str) -> Result<Self, Error> {
        let token = SessionToken::read(token)?;
        Ok(self.with_token(Some(token)))
    }

    fn with_token(self, token: Option<SessionToken>) -> Self {
        Self { connection: self.connection.with_token(token), ..self }
    }

    /// Sets the retry schedule. Its limits also apply to throttling, which is otherwise waited out until the deadline.
    #[must_use]
    pub fn with_schedule(mut self, schedule: Schedule) -> Self {
        self.schedule = schedule;
        self.waited_out = &[];
        self
    }

    /// Sends the request of any unary operation once, as its stub would. Pass it to [`Session::call`] to add retries.
    /// A program that makes all its calls this way compiles [`Session::call`] only once.
    ///
    /// # Errors
    /// Fails with the status of the server or the transport.
    pub async fn send(&self, request: Request<AnyRequest>) -> Result<Response<AnyResponse>, Status> {
        let mut grpc = Grpc::new(self.connection.for_calls(self.deadlines.attempt_ms()))
            .max_decoding_message_size(MESSAGE_MAX_BYTES)
            .max_encoding_message_size(MESSAGE_MAX_BYTES);
        unary::send(&mut grpc, request).await
    }

    /// Sends a request, retrying until it succeeds, fails permanently or times out. `send` is called for each attempt,
    /// with the deadline already set. A typical `send` is `|request| { let mut stub = session.rules(); async move {
    /// stub.put_rule(request).await } }`.
    ///
    /// # Errors
    /// Fails with [`Error::Refused`] for a server error, [`Error::Foreign`] for a transport or proxy error, or
    /// [`Error::Deadline`] on timeout. After the last two, a write may have taken effect.
    pub async fn call<Q, A, F, W>(&self, repeat: Repeat, request: Q, send: F) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Request<Q>) -> W,
        W: Future<Output = Result<Response<A>, Status>>,
    {
        let deadline_ms = self.deadlines.call_ms;
        let attempts = self.attempts(repeat, request, send);
        let answer = tokio::time::timeout(Duration::from_millis(deadline_ms), attempts).await;
        answer.unwrap_or(Err(Error::Deadline { deadline_ms }))
    }

    async fn attempts<Q, A, F, W>(&self, repeat: Repeat, request: Q, send: F) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Request<Q>) -> W,
        W: Future<Output = Result<Response<A>, Status>>,
    {
        let attempt_ms = self.deadlines.attempt_ms();
        let mut rounds = Rounds::new(self.schedule, self.waited_out, self.deadlines.call_ms);
        let time = Stopwatch::start();
        loop {
            let mut sent = Request::new(request.clone());
            sent.set_timeout(Duration::from_millis(attempt_ms));
            let status = match send(sent).await {
                Ok(answer) => return Ok(answer.into_inner()),
                Err(status) => status,
            };
            rounds.note(retry::reason_of(&status));
            let Some(wait) = rounds.wait(repeat, &status, random_u64(&*self.entropy)?, time.ms()) else {
                return Err(failure(status, attempt_ms));
            };
            tokio::time::sleep(wait).await;
            rounds.advance();
        }
    }
}

/// The channel reports its own timeout as a cancellation without details.
fn failure(status: Status, deadline_ms: u64) -> Error {
    let code = status.code();
    match Error::from(status) {
        Error::Foreign { .. } if matches!(code, Code::Cancelled | Code::DeadlineExceeded) => {
            Error::Deadline { deadline_ms }
        }
        other => other,
    }
}

fn random_u64(entropy: &dyn Entropy) -> Result<u64, Error> {
    let mut bytes = [0; 8];
    entropy.fill(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("deadlines", &self.deadlines)
            .field("schedule", &self.schedule)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
