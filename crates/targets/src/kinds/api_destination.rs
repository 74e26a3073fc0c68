//! Delivers to API destinations with one HTTPS request per event, authenticated by their connection.
//!
//! In: a delivery, the API destination and its connection as the view has them.
//! Out: the delivery outcome.
//! Never: a secret in a message, or reuse of a token that the endpoint rejected.

mod request;
mod tokens;

use std::sync::Arc;

use bascule_api::v1::CreateApiDestinationRequest;
use bascule_api::{fields, method};
use bascule_model::ambient::Pending;
use bascule_model::arn::Arn;
use bascule_model::connection::{Auth, Connection};
use bascule_model::destination::Destination;
use bascule_model::fault::Fault;
use bascule_model::target::Target;
use bascule_model::uid::Uid;
use bascule_routing::credentials;
use bascule_routing::view::{Resource, View};

use crate::attempted::Attempted;
use crate::code::Code;
use crate::kind::{Caller, Obstacle, Order, Ports, Rate, TargetKind};
use crate::kinds::api_destination::request::Parts;
use crate::kinds::api_destination::tokens::Tokens;
use crate::limits::{HTTP_ANSWER_LIMIT_BYTES, TOKEN_ANSWER_LIMIT_BYTES};

/// The API destination target kind.
pub(super) struct ApiDestination;

impl TargetKind for ApiDestination {
    fn name(&self) -> &'static str {
        "API destination"
    }

    fn label(&self) -> &'static str {
        "http"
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

    fn obstacle(&self, view: &View, arn: &Arn) -> Option<Obstacle> {
        view.account_here(arn)?;
        let Some(row) = view.destination_of(arn) else {
            return Some(Obstacle::Missing(format!("API destination `{}`", arn.destination_name().ok()??)));
        };
        let (connection, uid) = row.references.get("connection")?;
        if view.connection_by_uid(*uid).is_some_and(|connection| connection.authorized) {
            return None;
        }
        let name = &row.name;
        let why =
            format!("API destination `{name}` is inactive, since its connection `{connection}` is not authorized");
        Some(Obstacle::Inactive { why, until: "you authorize the connection again" })
    }

    fn rate(&self, view: &View, arn: &Arn) -> Option<Rate> {
        let row = view.destination_of(arn)?;
        let per_second = settings(row).map_or(1, |settings| settings.invocation_rate_limit_per_second.max(1));
        Some(Rate { of: row.uid, per_second })
    }

    fn caller(&self, ports: &Arc<Ports>) -> Box<dyn Caller> {
        Box::new(Calls { ports: Arc::clone(ports), tokens: Tokens::default() })
    }
}

struct Calls {
    ports: Arc<Ports>,
    tokens: Tokens,
}

impl Caller for Calls {
    fn call<'a>(&'a self, target: &'a Target, order: Order<'a>) -> Pending<'a, Attempted> {
        Box::pin(async move {
            match resolve(&order.view, &target.arn) {
                Ok(resolved) => self.deliver(&resolved, &order).await.unwrap_or_else(|attempted| attempted),
                Err(attempted) => attempted,
            }
        })
    }
}

/// Decodes a destination's settings. Returns `None` if a newer build wrote them in an unknown format.
fn settings(row: &Resource) -> Option<CreateApiDestinationRequest> {
    fields::decode(&row.spec).ok()
}

/// An API destination with its connection.
struct Resolved {
    destination: Destination,
    connection: Connection,
    /// The connection's uid and last change index, which key the token cache.
    connection_uid: (Uid, u64),
}

/// Looks up the destination and its connection. The error is the outcome of the attempt.
fn resolve(view: &View, arn: &Arn) -> Result<Resolved, Attempted> {
    let name = arn.destination_name().ok().flatten().map(|name| name.to_string()).unwrap_or_default();
    let row = view
        .destination_of(arn)
        .ok_or_else(|| Attempted::missing_target(view, arn, &format!("API destination `{name}`")))?;
    let connection = row.reference("connection").and_then(|uid| view.connection_by_uid(uid));
    let connection =
        connection.ok_or_else(|| Attempted::missing(&format!("the connection of API destination `{name}`")))?;
    let opened = credentials::connection(connection).ok_or_else(|| {
        Attempted::failed(
            Code::NoPermissions,
            format!("connection `{}` is not authorized; update it with new credentials", connection.name),
        )
    })?;
    let destination = settings(row).and_then(|settings| {
        let method = method::read(settings.http_method())?;
        Some(Destination { endpoint: settings.invocation_endpoint, method })
    });
    let destination = destination.ok_or_else(|| {
        Attempted::failed(
            Code::InternalError,
            format!("API destination `{name}` was written by a newer version; upgrade this node"),
        )
    })?;
    Ok(Resolved { destination, connection: opened, connection_uid: (connection.uid, connection.changed_at.0) })
}

impl Calls {
    /// Sends one request. An OAuth token that gets a 401 is dropped from the cache.
    async fn deliver(&self, to: &Resolved, order: &Order<'_>) -> Result<Attempted, Attempted> {
        let Resolved { destination, connection, connection_uid } = to;
        let token = match &connection.auth {
            Auth::Oauth { .. } => Some(self.token(*connection_uid, &connection.auth).await?),
            _ => None,
        };
        let parts = Parts {
            destination,
            connection,
            parameters: order.http,
            delivery: order.delivery,
            body: &order.payload.body,
            now: self.ports.clock.wall(),
            token: token.as_deref(),
        };
        let answer = self.ports.http.call(parts.request()?, HTTP_ANSWER_LIMIT_BYTES).await?;
        if answer.status == 401 && token.is_some() {
            self.tokens.forget(*connection_uid);
        }
        Ok(answer.meaning(self.ports.clock.wall()))
    }

    async fn token(&self, connection_uid: (Uid, u64), auth: &Auth) -> Result<String, Attempted> {
        match self.tokens.get(connection_uid, self.ports.clock.boot()) {
            Some(token) => Ok(token),
            None => self.tokens.asked_once(connection_uid, self.ask_token(connection_uid, auth)).await,
        }
    }

    async fn ask_token(&self, connection_uid: (Uid, u64), auth: &Auth) -> Result<String, Attempted> {
        let refused = |message: String| Attempted::failed(Code::SdkClientError, message);
        let answer = self.ports.http.call(tokens::request(auth)?, TOKEN_ANSWER_LIMIT_BYTES).await?;
        if !(200..300).contains(&answer.status) {
            return Err(refused(format!("the OAuth authorization endpoint answered {}", answer.status)));
        }
        let token = tokens::read(&answer.body);
        let token =
            token.ok_or_else(|| refused("the OAuth authorization endpoint returned no bearer token".to_owned()))?;
        self.tokens.keep(connection_uid, &token, self.ports.clock.boot());
        Ok(token.text)
    }
}
