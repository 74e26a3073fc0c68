//! What the analysis of policies and the security detectors have found.

use maud::{Html, html};

use bascule_api::iam::v1::{AccessFinding, FindingType, ListFindingsRequest};
use bascule_api::status::Refusal;
use bascule_api::v1::SearchEventsRequest;

use crate::html::layout::Page;
use crate::html::{forms, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::events;
use crate::params::url;
use crate::visit::Visit;

/// Each list has its value in the query and its label. Those without a type of analysis are the detectors'.
const LISTS: [(&str, &str, Option<FindingType>); 4] = [
    ("", "Access from outside", Some(FindingType::ExternalAccess)),
    ("escalation", "Ways to more rights", Some(FindingType::Escalation)),
    ("statements", "Doubtful statements", Some(FindingType::Statements)),
    ("security", "Security findings", None),
];

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (chosen, page_size, page_token) = (visit.param("show"), PAGE_ROWS, visit.page_token());
    let (_, label, analysis) = LISTS.into_iter().find(|(value, ..)| *value == chosen).unwrap_or(LISTS[0]);
    let list = if let Some(analysis) = analysis {
        let request = ListFindingsRequest {
            finding_type: analysis.into(),
            include_missing_policies: true,
            page_size,
            page_token,
            ..Default::default()
        };
        parts::section(label, visit.call(request).await, |it| {
            let empty =
                if it.next_page_token.is_empty() { "The analysis found nothing." } else { "Nothing on this page." };
            html! {
                (parts::table(&["Finding", "About", "Details"], it.findings.iter().map(row), empty))
                (visit.pager(&it.next_page_token))
            }
        })
    } else {
        let source = "bascule.security".to_owned();
        let request = SearchEventsRequest { source, page_size, page_token, ..Default::default() };
        parts::section(label, events::find(visit, request).await, |found| {
            html! {
                p {
                    "Findings are events on the default bus. "
                    (parts::prose("There are none until you run `bascule finding detector create`."))
                }
                (events::list(visit, "default", &found))
            }
        })
    };
    let tabs = forms::tabs(visit, "Lists", "show", &LISTS.map(|(value, label, _)| (value, label)));
    let page = Page::new("Findings", html! { (tabs) (list) }).below("Access", "/access".to_owned());
    // An analysis evaluates all policies of the account.
    Ok(if analysis.is_some() { page.without_updates() } else { page })
}

fn row(finding: &AccessFinding) -> Html {
    html! {
        td { span.badge.warning { (finding.code) } @if finding.undecided { " " span.badge.plain { "undecided" } } }
        td { (finding.subject) p.muted { (parts::prose(&finding.place)) } }
        td {
            (parts::prose(&finding.message))
            @for it in &finding.examples {
                @let fields = [
                    ("principal", it.principal.as_str()), ("action", &it.action_name), ("resource", &it.resource_arn)
                ];
                p { a href=(url("/access", &fields)) { "Explain " (it.action_name) " by " (it.principal) } }
            }
        }
    }
}
