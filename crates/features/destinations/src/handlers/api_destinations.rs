//! API destinations: HTTP endpoints that rules call through a connection.

use bascule_api::fields::Fields;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    ApiDestination, ApiDestinationState, CreateApiDestinationRequest, DeleteApiDestinationRequest,
    DescribeApiDestinationRequest, HttpMethod, ListApiDestinationsRequest, UpdateApiDestinationRequest, Warning,
};
use bascule_handlers::in_use::DeletedResource;
use bascule_handlers::resource_handlers;
use bascule_handlers::resources::{Draft, Needs, Reference, ResourceDefinition};
use bascule_ingress::errors;
use bascule_model::arn::Arn;
use bascule_model::destination;
use bascule_model::limits::{DESTINATION_RATE_DEFAULT_PER_SECOND, Quotas};
use bascule_model::name::{AccountId, DestinationName};
use bascule_model::time::Millis;
use bascule_routing::credentials;
use bascule_statemachine::level::resources::{API_DESTINATION, ResourceLevels};
use bascule_view::{Resource, View};

use crate::Handlers;

/// The resource kind for API destinations.
pub(super) struct ApiDestinations;

impl ResourceDefinition for ApiDestinations {
    type Create = CreateApiDestinationRequest;
    type Shown = ApiDestination;

    const LEVELS: ResourceLevels = API_DESTINATION;
    const NOUN: &'static str = "api destination";
    const REFERENCES: &'static [Reference] = &[Reference::to("connection", "connection_arn", Needs::OwnAction)];

    fn check(resource: &mut CreateApiDestinationRequest) -> Result<(), Refusal> {
        if resource.http_method() == HttpMethod::Unspecified {
            return Err(errors::field("HttpMethod", "a value is required", ""));
        }
        let has_body = !matches!(resource.http_method(), HttpMethod::Get | HttpMethod::Head | HttpMethod::Options);
        if resource.cloud_events != 0 && !has_body {
            let method = resource.http_method().as_str_name().trim_start_matches("HTTP_METHOD_");
            return Err(errors::field(
                "HttpMethod",
                "a CloudEvent needs a body: use POST, PUT, PATCH or DELETE",
                method,
            ));
        }
        if resource.invocation_rate_limit_per_second == 0 {
            resource.invocation_rate_limit_per_second = DESTINATION_RATE_DEFAULT_PER_SECOND;
        }
        destination::check_endpoint(&resource.invocation_endpoint).map_err(errors::fault)
    }

    fn check_update(update: &Fields) -> Result<(), Refusal> {
        let update: UpdateApiDestinationRequest = update.message();
        match update.invocation_rate_limit_per_second {
            Some(0) => Err(errors::field("InvocationRateLimitPerSecond", "it must be at least 1", "0")),
            _ => Ok(()),
        }
    }

    async fn prepare(draft: &mut Draft<'_, CreateApiDestinationRequest>) -> Result<(), Refusal> {
        // The operator may have removed the range since, which must not prevent other changes.
        let update: UpdateApiDestinationRequest = draft.request.converted();
        let endpoint = update.invocation_endpoint.unwrap_or_default();
        let (view, account) = (draft.view, draft.permit.account());
        super::check_plain_http(draft.services, view, account, ("InvocationEndpoint", &endpoint))?;
        let name = draft.resource.connection_arn.split('/').nth(1).unwrap_or_default();
        // If its key is unavailable now, this is found at delivery.
        if let Some(stored) = view.connection(account, name)
            && draft.resource.invocation_endpoint.starts_with(destination::PLAIN_HTTP)
            && credentials::open(&draft.services.crypto, view, stored).await.is_ok_and(|it| !it.tls.is_empty())
        {
            return Err(errors::field(
                "ConnectionArn",
                "it has TLS settings, so the endpoint must begin with `https://`",
                name,
            ));
        }
        Ok(())
    }

    fn limit(quotas: &Quotas) -> u32 {
        quotas.account_destinations
    }

    fn complete(shown: &mut ApiDestination, resource: &Resource, view: &View) {
        // Look up by uid, so that a new connection with the same name does not match.
        let connection = resource.reference("connection").and_then(|uid| view.connection_by_uid(uid));
        let active = connection.is_some_and(|connection| connection.authorized);
        shown.set_state(if active { ApiDestinationState::Active } else { ApiDestinationState::Inactive });
    }

    async fn usage_warnings(view: &View, account: AccountId, name: &str, now: Millis) -> Vec<Warning> {
        let Some((cluster, name)) = view.cluster.as_ref().zip(DestinationName::parse(name).ok()) else {
            return Vec::new();
        };
        let arn = Arn::destination(&cluster.scope.of_account(account), &name);
        DeletedResource::Target(arn.clone()).warnings(view, &arn, "API destination", name.as_str(), now).await
    }
}

resource_handlers! {
    ApiDestinations:
        CreateApiDestinationRequest,
        DescribeApiDestinationRequest,
        UpdateApiDestinationRequest,
        DeleteApiDestinationRequest,
        ListApiDestinationsRequest,
}
