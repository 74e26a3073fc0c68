//! API destinations, service destinations, and the connections with which they log in.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    ApiDestination, ApiDestinationState, AuthorizationType, CloudEventsMode, Connection, ListApiDestinationsRequest,
    ListConnectionsRequest, ListServiceDestinationsRequest, ServiceDestination,
};

use crate::actions::destinations::stored_destination;
use crate::html::layout::Page;
use crate::html::{format, forms, links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::lists;
use crate::params::url;
use crate::visit::Visit;

const TABS: [(&str, &str); 3] =
    [("", "API destinations"), ("services", "Service destinations"), ("connections", "Connections")];

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (name_prefix, page_token, page_size) = (visit.param("prefix"), visit.page_token(), PAGE_ROWS);
    let list = match visit.param("show").as_str() {
        "services" => {
            let request = ListServiceDestinationsRequest { name_prefix, page_token, page_size, ..Default::default() };
            let rows = visit.call(request).await;
            let rows = rows.map(|it| (it.service_destinations.iter().map(service).collect(), it.next_page_token));
            let none = "There are none. Add a broker or a gRPC service with `bascule service-destination create`.";
            lists::searchable(visit, &["Destination", "Servers", "Sends to", "Connection"], rows, none)
        }
        "connections" => {
            let request = ListConnectionsRequest { name_prefix, page_token, page_size, ..Default::default() };
            let rows = visit.call(request).await;
            let rows = rows.map(|it| (it.connections.iter().map(connection).collect(), it.next_page_token));
            let none = "There are no connections. A connection says how a destination logs in.";
            lists::searchable(visit, &["Connection", "State", "Login", "Changed"], rows, none)
        }
        _ => {
            let request = ListApiDestinationsRequest { name_prefix, page_token, page_size, ..Default::default() };
            let rows = visit.call(request).await;
            let rows = rows.map(|it| (it.api_destinations.iter().map(api).collect(), it.next_page_token));
            let none = "There are no API destinations. Each is a URL that gets events, and needs a connection.";
            lists::searchable(visit, &["Destination", "State", "Request", "Connection"], rows, none)
        }
    };
    let body = html! {
        p.buttons {
            (links::action("New destination", "put-destination", &[]))
            (links::action("New connection", "create-connection", &[]))
        }
        (forms::tabs(visit, "Lists", "show", &TABS))
        (list)
    };
    Ok(Page::new("Destinations", body))
}

fn connection_link(arn: &str) -> Html {
    let name = arn.split('/').nth(1).unwrap_or_default();
    let found = url("/destinations", &[("show", "connections"), ("prefix", name)]);
    html! { @if !name.is_empty() { a href=(found) { (name) } } }
}

fn request(it: &ApiDestination) -> Html {
    html! { code { (format::words(it.http_method()).to_uppercase()) " " (it.invocation_endpoint) } }
}

fn api(it: &ApiDestination) -> Html {
    html! {
        (lists::name_cell(&it.name, Some(links::named("/destination", &it.name)), &it.description))
        td { (parts::badge(it.state())) }
        td { (request(it)) }
        td { (connection_link(&it.connection_arn)) }
    }
}

fn service(it: &ServiceDestination) -> Html {
    let places = [&it.topic, &it.subject, &it.exchange, &it.routing_key];
    html! {
        (lists::name_cell(&it.name, None, &it.description))
        td { (it.addresses.join(", ")) @if it.plaintext { " " span.badge.warning { "without TLS" } } }
        td { @for place in places.into_iter().filter(|it| !it.is_empty()) { code { (place) } " " } }
        td { (connection_link(&it.connection_arn)) }
    }
}

fn connection(it: &Connection) -> Html {
    let login = match it.authorization.as_ref().map(|it| it.authorization_type()).unwrap_or_default() {
        AuthorizationType::Unspecified => String::new(),
        AuthorizationType::ApiKey => "API key".to_owned(),
        AuthorizationType::OauthClientCredentials => "OAuth".to_owned(),
        AuthorizationType::Aws => "AWS".to_owned(),
        other => format::words(other),
    };
    html! {
        (lists::name_cell(&it.name, None, &it.description))
        td { (parts::badge(it.state())) p { (parts::prose(&it.state_reason)) } }
        td { (login) }
        td { (parts::time(it.last_modified_time.as_ref())) }
    }
}

pub(super) async fn one(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let it = stored_destination(visit).await?;
    let (rate, mode) = (format::count(it.invocation_rate_limit_per_second.into()), it.cloud_events());
    let action = |label, action| links::action(label, action, &[("name", &it.name)]);
    let body = html! {
        p.buttons { (action("Edit", "put-destination")) (action("Delete", "delete-destination")) }
        @if it.state() == ApiDestinationState::Inactive {
            p.notice.bad { (parts::prose("Its connection is not authorized. Run `bascule connection update`.")) }
        }
        (parts::facts(&[
            ("State", parts::badge(it.state())),
            ("Request", request(&it)),
            ("Connection", connection_link(&it.connection_arn)),
            ("Rate limit", html! { (rate) " a second from each node" }),
            ("CloudEvents", html! { @if mode != CloudEventsMode::Unspecified { (format::words(mode)) } }),
            ("Description", parts::text(&it.description)),
            ("ARN", parts::text(&it.arn)),
            ("Changed", parts::time(it.last_modified_time.as_ref())),
        ]))
        p.muted { "The page of a target that uses it shows whether it answers, and can send it a test event." }
    };
    Ok(Page::new(format!("Destination `{}`", it.name), body).below("Destinations", "/destinations".to_owned()))
}
