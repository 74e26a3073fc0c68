//! Creates and edits API destinations, and creates the simplest connections for them.

use bascule_api::status::Refusal;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    ApiDestination, ConnectionAuthorization, CreateApiDestinationRequest, CreateConnectionRequest,
    DescribeApiDestinationRequest, HttpMethod, NoAuthorization, TokenAuthorization, UpdateApiDestinationRequest,
};

use crate::actions::choices::Choices;
use crate::actions::form::{Form, Saving};
use crate::actions::{Change, outcome};
use crate::html::links;
use crate::visit::Visit;

const METHODS: [(&str, &str, i32); 7] = [
    ("POST", "POST", HttpMethod::Post as i32),
    ("PUT", "PUT", HttpMethod::Put as i32),
    ("PATCH", "PATCH", HttpMethod::Patch as i32),
    ("GET", "GET", HttpMethod::Get as i32),
    ("DELETE", "DELETE", HttpMethod::Delete as i32),
    ("HEAD", "HEAD", HttpMethod::Head as i32),
    ("OPTIONS", "OPTIONS", HttpMethod::Options as i32),
];

pub(crate) async fn stored_destination(visit: &Visit<'_>) -> Result<ApiDestination, Refusal> {
    let request = DescribeApiDestinationRequest { name: visit.param("name"), allow_stale: false };
    Ok(visit.call(request).await?.api_destination.unwrap_or_default())
}

pub(super) async fn put(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let saving = Saving::of(visit, "destination", validate_only);
    let stored = if saving.is_new() { ApiDestination::default() } else { stored_destination(visit).await? };
    let (mut form, connections) = (Form::new(visit), Choices::connections(visit).await);
    let name = form.name(&stored.name);
    let endpoint = form.line("URL", "endpoint", &stored.invocation_endpoint, "https://example.com/hook");
    form.require(!endpoint.is_empty(), "Enter the URL.");
    let http_method = form.one_of("Method", "method", stored.http_method, &METHODS);
    let connection_arn = form.pick("Connection", "connection-arn", &stored.connection_arn, &connections);
    form.require(!connection_arn.is_empty(), "Pick a connection. If there is none, go back and create one first.");
    let stored_rate = Some(stored.invocation_rate_limit_per_second).filter(|rate| *rate > 0);
    let rate = form.number("Requests per second from each node", "rate-limit-per-second", stored_rate, "300");
    let description = form.line("Description", "description", &stored.description, "");
    let save = async {
        form.check()?;
        if saving.is_new() {
            let request = CreateApiDestinationRequest {
                name: name.clone(),
                description,
                connection_arn,
                invocation_endpoint: endpoint,
                http_method,
                invocation_rate_limit_per_second: rate.unwrap_or_default(),
                validate_only,
                ..Default::default()
            };
            return visit.call(request).await.map(|_| "Rules and schedules can then pick it as a target.".to_owned());
        }
        let request = UpdateApiDestinationRequest {
            name: name.clone(),
            description: Some(description),
            connection_arn: Some(connection_arn),
            invocation_endpoint: Some(endpoint),
            http_method,
            invocation_rate_limit_per_second: rate,
            validate_only,
            ..Default::default()
        };
        visit.call(request).await.map(|_| "This also applies to the events that wait for it.".to_owned())
    };
    let result = save.await;
    Ok(saving.change(form, ("destination", &name), result, ("/destinations", links::named("/destination", &name))))
}

pub(super) async fn create_connection(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let mut form = Form::new(visit);
    let name = form.name("");
    // A form that is shown again has lost its secret, so an empty field must not mean "none".
    let is_open = form.choice("Login", "login", &[("token", "Bearer token"), ("none", "None")]) == "none";
    let token = form.secret("Token", "token-file");
    form.require(token.is_none() == is_open, "Enter a token, or choose no login and leave it empty.");
    form.hint("For a password, an API key, OAuth, signatures or your own CA, use `bascule connection create`.");
    let description = form.line("Description", "description", "", "");
    let (verb, consequence, method) = match is_open {
        true => ("connection create --no-login", "It sends no credentials.", Method::None(NoAuthorization {})),
        false => ("connection create", "It sends the token.", Method::Token(TokenAuthorization { token })),
    };
    let create = async {
        form.check()?;
        let authorization = Some(ConnectionAuthorization { method: Some(method), ..Default::default() });
        let request = CreateConnectionRequest {
            name: name.clone(),
            description,
            authorization,
            validate_only,
            ..Default::default()
        };
        visit.call(request).await?;
        Ok(outcome(validate_only, &format!("The connection `{name}`"), "created", consequence))
    };
    let result = create.await;
    Ok(form.change("New connection".to_owned(), (verb, &name), result, "/destinations?show=connections".to_owned()))
}
