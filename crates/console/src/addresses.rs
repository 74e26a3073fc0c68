//! Finds the URLs and servers behind the ARNs of targets, so that pages can show where events go.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::v1::{
    ApiDestination, DescribeApiDestinationRequest, ListApiDestinationsRequest, ListServiceDestinationsRequest,
    ServiceDestination,
};

use crate::html::format;
use crate::html::resources::{Kind, Resource};
use crate::limits::DETAILED_PAGE_ROWS;
use crate::visit::Visit;

/// The addresses of some destinations. Those that the user may not list have none.
pub(crate) struct Addresses {
    /// An ARN in the user's region and account.
    home: String,
    by_name: BTreeMap<String, String>,
}

fn of_api(it: &ApiDestination) -> (String, String) {
    (it.name.clone(), format!("{} {}", format::words(it.http_method()).to_uppercase(), it.invocation_endpoint))
}

fn of_service(it: &ServiceDestination) -> (String, String) {
    let places = [&it.topic, &it.subject, &it.exchange, &it.routing_key].into_iter().filter(|it| !it.is_empty());
    (it.name.clone(), places.fold(it.addresses.join(", "), |text, place| format!("{text} {place}")))
}

/// What all the names start with; none if there are no names.
fn common_prefix(names: &BTreeSet<String>) -> Option<String> {
    let pairs = names.first()?.chars().zip(names.last()?.chars());
    Some(pairs.take_while(|(first, last)| first == last).map(|(it, _)| it).collect())
}

impl Addresses {
    /// Takes one call for each kind of destination, unless the account has more than a page of them.
    pub(crate) async fn read(visit: &Visit<'_>, arns: &[&str]) -> Self {
        let home = visit.home_arn();
        let names = |kind| {
            let resources = arns.iter().filter_map(|arn| Resource::parse(&home, arn));
            resources.filter(|it| it.kind == kind && it.place.is_empty()).map(|it| it.name).collect::<BTreeSet<_>>()
        };
        let (apis, services, mut by_name) = (names(Kind::ApiDestination), names(Kind::Service), BTreeMap::new());
        if let Some(name_prefix) = common_prefix(&apis)
            && let Ok(listed) = visit.call(ListApiDestinationsRequest { name_prefix, ..Default::default() }).await
        {
            by_name.extend(listed.api_destinations.iter().map(of_api));
            let mut calls = Vec::new();
            for name in apis.into_iter().filter(|it| !listed.next_page_token.is_empty() && !by_name.contains_key(it)) {
                if calls.len() < DETAILED_PAGE_ROWS as usize {
                    calls.push(visit.call(DescribeApiDestinationRequest { name, allow_stale: false }));
                }
            }
            by_name.extend(join_all(calls).await.into_iter().filter_map(|it| Some(of_api(&it.ok()?.api_destination?))));
        }
        if let Some(name_prefix) = common_prefix(&services)
            && let Ok(listed) = visit.call(ListServiceDestinationsRequest { name_prefix, ..Default::default() }).await
        {
            by_name.extend(listed.service_destinations.iter().map(of_service));
        }
        Self { home, by_name }
    }

    /// The kind and the name of a target, and its address if it has one.
    pub(crate) fn show(&self, arn: &str) -> Html {
        let Some(it) = Resource::parse(&self.home, arn) else { return html! { (arn) } };
        let has_address = matches!(it.kind, Kind::ApiDestination | Kind::Service) && it.place.is_empty();
        html! {
            (it.with_kind())
            @if let Some(address) = self.by_name.get(&it.name).filter(|_| has_address) {
                " " code.address { (address) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_list_covers_all_names() {
        for (names, expected) in [(&[][..], None), (&["ab"], Some("ab")), (&["abc", "ax", "abd"], Some("a"))] {
            assert_eq!(common_prefix(&names.iter().map(|it| (*it).to_owned()).collect()).as_deref(), expected);
        }
    }
}
