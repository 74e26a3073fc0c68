//! Delivers to API destinations with one HTTP request per event, authenticated by their connection.
//!
//! In: a delivery, and the API destination and its connection from the view.
//! Out: the delivery outcome.
//! Never: a secret in a message, or reuse of a token that the endpoint rejected.

mod clients;
mod cloud_event;
mod evidence;
mod prepared;
mod request;
mod token_request;
pub(super) mod tokens;

use std::sync::Arc;

use bascule_api::v1::{CloudEventsMode, CreateApiDestinationRequest};
use bascule_api::{fields, method};
use bascule_egress::{Address, Failure, Http, Security};
use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::connection::{Auth, Connection, Secret};
use bascule_model::destination::{Destination, PLAIN_HTTP};
use bascule_model::fault::Fault;
use bascule_model::header;
use bascule_model::target::Target;
use bascule_model::uid::Uid;
use bascule_statemachine::level::Feature;
use bascule_view::{Lane, Resource, View};

use crate::adapter::Tokens;
use crate::code::DeadLetterCode;
use crate::kind::{Invocation, Invoker, Rate, TargetKind, TargetObstacle, TargetPorts};
use crate::kinds::api_destination::clients::Clients;
use crate::kinds::api_destination::cloud_event::CloudEvent;
use crate::kinds::api_destination::prepared::PreparedDestinations;
use crate::kinds::api_destination::request::{InvalidHttpRequest, RequestParts, Reused};
use crate::limits::{ANSWER_LIMIT_BYTES, HTTP_RESPONSE_LIMIT_BYTES};
use crate::outcome::{AttemptOutcome, EventText, Quotation};
use crate::sinks;
use crate::tokens::TargetTokens;

/// The API destination target kind.
pub(super) struct ApiDestination;

impl TargetKind for ApiDestination {
    fn name(&self) -> &'static str {
        "API destination"
    }

    fn label(&self) -> &'static str {
        "http"
    }

    fn feature(&self) -> Feature {
        Feature::Base
    }

    fn owns(&self, arn: &Arn) -> bool {
        arn.resource_of("events", "api-destination").is_some()
    }

    fn check_arn(&self, arn: &Arn) -> Result<(), Fault> {
        arn.destination_name().map(drop)
    }

    fn action(&self) -> &'static str {
        "events:InvokeApiDestination"
    }

    fn check(&self, target: &Target) -> Result<(), Fault> {
        let mut headers = target.http.headers.iter();
        headers.try_for_each(|(name, value)| header::check("HttpParameters.HeaderParameters", name, value))
    }

    fn obstacle(&self, view: &View, arn: &Arn) -> Option<TargetObstacle> {
        view.account_here(arn)?;
        let Some(row) = view.destination_of(arn) else {
            return Some(TargetObstacle::Missing(format!("API destination `{}`", arn.destination_name().ok()??)));
        };
        let (connection, uid) = row.referred("connection")?;
        if view.connection_by_uid(uid).is_some_and(|connection| connection.authorized) {
            return None;
        }
        let name = &row.name;
        let why =
            format!("API destination `{name}` is inactive, since its connection `{connection}` is not authorized");
        Some(TargetObstacle::Inactive { why, until: "you authorize the connection again" })
    }

    fn rate(&self, view: &View, arn: &Arn) -> Option<Rate> {
        let row = view.destination_of(arn)?;
        let per_second = settings(row).map_or(1, |settings| settings.invocation_rate_limit_per_second.max(1));
        Some(Rate { of: row.uid, per_second })
    }

    fn connection(&self, view: &View, target: &Target) -> Option<Uid> {
        view.destination_of(&target.arn)?.reference("connection")
    }

    fn invoker(&self, ports: &Arc<TargetPorts>) -> Option<Box<dyn Invoker>> {
        let (clients, prepared) = Default::default();
        Some(Box::new(DestinationInvoker { ports: Arc::clone(ports), clients, prepared }))
    }
}

struct DestinationInvoker {
    ports: Arc<TargetPorts>,
    clients: Clients,
    prepared: PreparedDestinations<Prepared>,
}

impl Invoker for DestinationInvoker {
    fn call<'a>(&'a self, target: &'a Target, invocation: Invocation<'a>) -> PortFuture<'a, AttemptOutcome> {
        Box::pin(async move { self.deliver(target, &invocation).await.unwrap_or_else(|outcome| outcome) })
    }

    fn forget_deleted(&self, view: &View) {
        self.clients.forget_changed(view);
        self.prepared.clear();
    }

    fn check<'a>(&'a self, view: &'a View, lane: &'a Arc<Lane>) -> PortFuture<'a, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            let (prepared, tokens, http) = self.resolve(view, lane, &lane.target.arn).await?;
            let Prepared { destination, connection, .. } = &*prepared;
            let address = Address::of_url(&destination.endpoint);
            let address = address.ok_or_else(|| InvalidHttpRequest("the endpoint has no valid host".to_owned()))?;
            let (security, found) = match destination.endpoint.starts_with(PLAIN_HTTP) {
                true => (Security::Plaintext, "accepts connections without TLS"),
                false => (
                    sinks::tls(&self.ports.outbound, connection)?,
                    "accepts TLS connections and has a trusted certificate",
                ),
            };
            http.outbound().connect(&address, &security).await?;
            let token =
                if bearer(tokens.as_deref()).await?.is_some() { ", and the connection has a token" } else { "" };
            Ok(format!(
                "{address} {found}{token}. No request was sent, so the path and the credentials were not checked."
            ))
        })
    }
}

/// Decodes a destination's settings. Returns `None` if a newer build wrote them in an unknown format.
fn settings(row: &Resource) -> Option<CreateApiDestinationRequest> {
    fields::decode(&row.spec).ok()
}

async fn bearer(tokens: Option<&TargetTokens>) -> Result<Option<Secret>, AttemptOutcome> {
    match tokens {
        Some(tokens) => tokens.bearer().await,
        None => Ok(None),
    }
}

/// An API destination with its connection, decoded and decrypted.
struct Prepared {
    destination: Destination,
    cloud_events: CloudEventsMode,
    connection: Connection,
    reused: Reused,
}

impl DestinationInvoker {
    /// Looks up the destination and its connection. The error is the outcome of the attempt.
    async fn resolve(
        &self,
        view: &View,
        lane: &Arc<Lane>,
        arn: &Arn,
    ) -> Result<(Arc<Prepared>, Option<Box<TargetTokens>>, Http), AttemptOutcome> {
        let row = view.destination_of(arn).ok_or_else(|| {
            let name = arn.destination_name().ok().flatten().map(|name| name.to_string()).unwrap_or_default();
            AttemptOutcome::missing_target(view, arn, &format!("API destination `{name}`"))
        })?;
        let stored = row.reference("connection").and_then(|uid| view.connection_by_uid(uid));
        let stored = stored
            .ok_or_else(|| AttemptOutcome::missing(&format!("the connection of API destination `{}`", row.name)))?;
        let prepared = match self.prepared.get(view.index, row.uid) {
            Some(prepared) => prepared,
            None => Box::pin(self.prepare(view, row, stored)).await?,
        };
        let auth = &prepared.connection.auth;
        let has_tokens = matches!(auth, Auth::Oauth { .. } | Auth::RoleToken { .. } | Auth::Token { .. });
        let tokens = has_tokens.then(|| Box::new(TargetTokens::new(&self.ports, lane, stored, auth.clone())));
        let http = self.clients.get(&self.ports, stored, &prepared.connection, &prepared.destination.endpoint)?;
        Ok((prepared, tokens, http))
    }

    async fn prepare(
        &self,
        view: &View,
        row: &Resource,
        stored: &bascule_view::Connection,
    ) -> Result<Arc<Prepared>, AttemptOutcome> {
        let connection = sinks::secrets(&self.ports, view, stored).await?;
        let destination = settings(row).and_then(|settings| {
            let method = method::read(settings.http_method())?;
            Some((settings.cloud_events(), Destination { endpoint: settings.invocation_endpoint, method }))
        });
        let (cloud_events, destination) = destination.ok_or_else(|| {
            AttemptOutcome::failed(
                DeadLetterCode::InternalError,
                format!("API destination `{}` was written by a newer version; upgrade this node", row.name),
            )
        })?;
        let prepared = Arc::new(Prepared { destination, cloud_events, connection, reused: Reused::default() });
        // A customer-managed key can be revoked at its provider, which changes no view. So each call decrypts with it.
        if view.keys.own_key(stored.uid).is_none() {
            self.prepared.keep(view.index, row.uid, &prepared);
        }
        Ok(prepared)
    }

    /// Sends one request. A token that gets a 401 is not used again.
    async fn deliver(&self, target: &Target, invocation: &Invocation<'_>) -> Result<AttemptOutcome, AttemptOutcome> {
        let lane = invocation.view.lane(invocation.target).ok_or(AttemptOutcome::Cancelled)?;
        let (prepared, tokens, http) = self.resolve(&invocation.view, lane, &target.arn).await?;
        let Prepared { destination, cloud_events, connection, reused } = &*prepared;
        let token = bearer(tokens.as_deref()).await?;
        let cloud_event = CloudEvent::of(*cloud_events, &invocation.event, &target.input, &invocation.payload.body)?;
        let parts = RequestParts {
            reused,
            destination,
            connection,
            parameters: invocation.http,
            delivery: invocation.delivery,
            body: cloud_event.as_ref().map_or(&invocation.payload.body, |event| &event.data),
            cloud_event: cloud_event.as_ref(),
            trace: invocation.payload.trace(),
            order: invocation.payload.order(),
            now: self.ports.clock.wall(),
            token: token.as_ref().map(Secret::reveal),
        };
        let limits = ApiDestination.call_limits(target);
        let request = parts.request()?;
        let url = request.uri().clone();
        let limit_bytes = if invocation.answer.is_some() { ANSWER_LIMIT_BYTES } else { HTTP_RESPONSE_LIMIT_BYTES };
        let answer = http.call_for_start(request, limit_bytes, limits.timeout).await;
        let mut outcome = match &answer {
            Ok(answer) => {
                invocation.http_status.get_or_init(|| answer.status);
                if let Some(slot) = invocation.answer.as_ref().filter(|_| answer.is_complete) {
                    slot.get_or_init(|| answer.body.clone());
                }
                if let Some(tokens) = tokens.filter(|_| matches!(answer.status, 401 | 407)) {
                    tokens.rejected();
                }
                crate::http::outcome(answer, self.ports.clock.wall())
            }
            Err(Failure::Timeout) => limits.timed_out(),
            Err(other) => other.clone().into(),
        };
        // Older nodes would show these words to callers who may not read the event.
        if let Some(message) = outcome.failure_message().filter(|_| invocation.view.has(Feature::EncryptedQuotations)) {
            let words = evidence::describe((destination, connection, parts.token), &url, answer.as_ref().ok());
            *message = EventText::quoting(&format!("{message}. "), Quotation::new(&words), "");
        }
        Ok(outcome)
    }
}
