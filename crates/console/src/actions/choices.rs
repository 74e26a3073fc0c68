//! The lists from which a form lets the user pick a target, a role or another resource.

use maud::{Html, html};

use bascule_api::iam::v1::ListRolesRequest;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    ListApiDestinationsRequest, ListConnectionsRequest, ListEventBusesRequest, ListQueuesRequest,
    ListRegistriesRequest, ListSchemasRequest, ListServiceDestinationsRequest,
};

use crate::actions::confirmation::is_typing;
use crate::html::forms;
use crate::limits::DETAILED_PAGE_ROWS;
use crate::visit::Visit;

/// The ARN and the name of each resource on the first page of a list, and the token of the next.
type Listed = Result<(Vec<(String, String)>, String), Refusal>;

/// Lists by their headings. They are empty while the user types, because only the preview is replaced then.
#[derive(Default)]
pub(super) struct Choices(Vec<(String, Listed)>);

async fn buses(visit: &Visit<'_>) -> (String, Listed) {
    let listed = visit.call(ListEventBusesRequest::default()).await;
    let listed =
        listed.map(|it| (it.event_buses.into_iter().map(|it| (it.arn, it.name)).collect(), it.next_page_token));
    ("Buses".to_owned(), listed)
}

async fn queues(visit: &Visit<'_>) -> (String, Listed) {
    let listed = visit.call(ListQueuesRequest::default()).await;
    let listed = listed.map(|it| (it.queues.into_iter().map(|it| (it.arn, it.name)).collect(), it.next_page_token));
    ("Queues".to_owned(), listed)
}

async fn api_destinations(visit: &Visit<'_>) -> (String, Listed) {
    let listed = visit.call(ListApiDestinationsRequest::default()).await;
    let listed =
        listed.map(|it| (it.api_destinations.into_iter().map(|it| (it.arn, it.name)).collect(), it.next_page_token));
    ("API destinations".to_owned(), listed)
}

async fn service_destinations(visit: &Visit<'_>) -> (String, Listed) {
    let listed = visit.call(ListServiceDestinationsRequest::default()).await;
    let listed = listed
        .map(|it| (it.service_destinations.into_iter().map(|it| (it.arn, it.name)).collect(), it.next_page_token));
    ("Service destinations".to_owned(), listed)
}

impl Choices {
    pub(super) async fn targets(visit: &Visit<'_>) -> Self {
        if is_typing(visit) {
            return Self::default();
        }
        let lists = tokio::join!(queues(visit), api_destinations(visit), service_destinations(visit), buses(visit));
        Self(<[_; 4]>::from(lists).into())
    }

    pub(super) async fn buses(visit: &Visit<'_>) -> Self {
        if is_typing(visit) { Self::default() } else { Self(vec![buses(visit).await]) }
    }

    pub(super) async fn queues(visit: &Visit<'_>) -> Self {
        if is_typing(visit) { Self::default() } else { Self(vec![queues(visit).await]) }
    }

    pub(super) async fn connections(visit: &Visit<'_>) -> Self {
        if is_typing(visit) {
            return Self::default();
        }
        let listed = visit.call(ListConnectionsRequest::default()).await;
        let listed =
            listed.map(|it| (it.connections.into_iter().map(|it| (it.arn, it.name)).collect(), it.next_page_token));
        Self(vec![("Connections".to_owned(), listed)])
    }

    pub(super) async fn roles(visit: &Visit<'_>) -> Self {
        if is_typing(visit) {
            return Self::default();
        }
        let listed = visit.call(ListRolesRequest::default()).await;
        let listed =
            listed.map(|it| (it.roles.into_iter().map(|it| (it.arn, it.role_name)).collect(), it.next_page_token));
        Self(vec![("Roles".to_owned(), listed)])
    }

    pub(super) async fn schemas(visit: &Visit<'_>) -> Self {
        if is_typing(visit) {
            return Self::default();
        }
        let registries =
            visit.call(ListRegistriesRequest { page_size: DETAILED_PAGE_ROWS, ..Default::default() }).await;
        let mut lists = Vec::new();
        for registry in registries.iter().flat_map(|it| &it.registries).filter(|it| it.schema_count > 0) {
            let request = ListSchemasRequest { registry_name: registry.name.clone(), ..Default::default() };
            let listed = visit.call(request).await;
            let listed =
                listed.map(|it| (it.schemas.into_iter().map(|it| (it.arn, it.name)).collect(), it.next_page_token));
            lists.push((format!("Schemas of {}", registry.name), listed));
        }
        lists.push(("Registries".to_owned(), registries.map(|it| (Vec::new(), it.next_page_token))));
        Self(lists)
    }

    /// Says which lists are incomplete.
    fn gaps(&self) -> String {
        let headings = |has_gap: fn(&Listed) -> bool| {
            let found = self.0.iter().filter(|(_, listed)| has_gap(listed));
            found.map(|(heading, _)| heading.as_str()).collect::<Vec<_>>().join(", ")
        };
        let gaps = [
            ("Only the first are listed", headings(|it| it.as_ref().is_ok_and(|(_, next)| !next.is_empty()))),
            ("You may not list", headings(|it| it.as_ref().is_err_and(|it| it.reason == Reason::AccessDenied))),
            ("Cannot be listed now", headings(|it| it.as_ref().is_err_and(|it| it.reason != Reason::AccessDenied))),
        ];
        gaps.iter().filter(|(_, lists)| !lists.is_empty()).map(|(gap, lists)| format!("{gap}: {lists}. ")).collect()
    }

    /// Returns the ARN and the markup of its two fields. One that is typed comes before one that is picked.
    pub(super) fn pick(&self, visit: &Visit<'_>, label: &str, name: &str, stored: &str) -> (String, Html) {
        let list_name = format!("{name}-picked");
        let (picked, typed) = (visit.field(&list_name, stored), visit.field(name, "").trim().to_owned());
        let lists = || self.0.iter().filter_map(|(heading, listed)| Some((heading, &listed.as_ref().ok()?.0)));
        let is_listed = lists().any(|(_, all)| all.iter().any(|(arn, _)| *arn == picked));
        let gaps = self.gaps();
        let input = html! {
            .pick {
                label {
                    (label)
                    select name=(list_name) {
                        option value="" { "None" }
                        @if !is_listed && !picked.is_empty() { option value=(picked) selected { (picked) } }
                        @for (heading, all) in lists().filter(|(_, all)| !all.is_empty()) {
                            optgroup label=(heading) {
                                @for (arn, name) in all { option value=(arn) selected[*arn == picked] { (name) } }
                            }
                        }
                    }
                }
                (forms::line("or its ARN", name, &typed, ""))
            }
            @if !gaps.is_empty() { p.muted.hint { (gaps) } }
        };
        (if typed.is_empty() { picked } else { typed }, input)
    }
}
