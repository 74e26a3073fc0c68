//! The list of buses, each with its traffic.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{EventBus, ListEventBusesRequest};

use crate::html::layout::Page;
use crate::html::{format, forms, links, parts};
use crate::limits::DETAILED_PAGE_ROWS;
use crate::pages::metrics::{FAILED, Metrics, PUT, REFUSED, UNMATCHED};
use crate::params::url;
use crate::visit::Visit;

const HEADINGS: [&str; 6] = ["Bus", "#Put", "#Unmatched", "#Refused", "#Failed", "#Waiting"];

/// One page of buses.
pub(super) struct Buses {
    rows: Vec<(EventBus, Result<Metrics, Refusal>)>,
    next_page_token: String,
    /// Whether the query has left out some before or between them.
    is_selection: bool,
}

impl Buses {
    pub(super) async fn read(visit: &Visit<'_>) -> Result<Self, Refusal> {
        let (name_prefix, page_token) = (visit.param("prefix"), visit.page_token());
        let is_selection = !name_prefix.is_empty() || !page_token.is_empty();
        let request =
            ListEventBusesRequest { name_prefix, page_size: DETAILED_PAGE_ROWS, page_token, allow_stale: false };
        let response = visit.call(request).await?;
        let metrics = join_all(response.event_buses.iter().map(|bus| Metrics::read(visit, &bus.name, ""))).await;
        Ok(Self {
            rows: response.event_buses.into_iter().zip(metrics).collect(),
            next_page_token: response.next_page_token,
            is_selection,
        })
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.rows.iter().map(|(bus, _)| bus.name.as_str()).collect()
    }

    pub(super) const fn has_more(&self) -> bool {
        self.is_selection || !self.next_page_token.is_empty()
    }

    /// The deliveries that wait on all buses, if that is known.
    pub(super) fn waiting(&self) -> Option<u64> {
        let all = self.rows.iter().map(|(_, it)| it.as_ref().ok().filter(|it| !it.is_partial()).map(Metrics::waiting));
        all.sum::<Option<u64>>().filter(|_| !self.has_more())
    }

    fn troubled(&self) -> impl Iterator<Item = &(EventBus, Result<Metrics, Refusal>)> {
        self.rows.iter().filter(|(_, it)| it.as_ref().is_ok_and(|it| problems(it).iter().any(|(count, ..)| *count > 0)))
    }

    /// How many buses have had a problem, and how many have no complete counts.
    pub(super) fn troubled_and_uncounted(&self) -> (usize, usize) {
        let uncounted = self.rows.iter().filter(|(_, it)| it.as_ref().map_or(true, Metrics::is_partial));
        (self.troubled().count(), uncounted.count())
    }

    pub(super) fn needing_attention(&self) -> Html {
        html! {
            @if self.troubled().next().is_some() {
                h2 { "Buses that need attention" }
                p.muted { "The counts are for the time range under Traffic, so a bus stays here after it is mended." }
                (parts::table(&HEADINGS, self.troubled().map(row), ""))
            }
        }
    }
}

/// Each count with its tone, and the outcome by which its events are found.
fn problems(metrics: &Metrics) -> [(u64, &'static str, &'static str); 4] {
    [
        (metrics.total(UNMATCHED), "warning", "unmatched"),
        (metrics.total(REFUSED), "bad", "refused"),
        (metrics.total(FAILED), "bad", "failed"),
        (metrics.waiting(), "warning", "waiting"),
    ]
}

fn row((bus, metrics): &(EventBus, Result<Metrics, Refusal>)) -> Html {
    html! {
        td {
            a href=(links::bus(&bus.name)) { (bus.name) }
            @if metrics.as_ref().is_ok_and(Metrics::is_partial) { " " span.badge.warning { "counts incomplete" } }
            @if !bus.description.is_empty() { p.muted { (bus.description) } }
        }
        @match metrics {
            Err(refusal) => td.muted colspan="5" { "No counts: " (parts::prose(&refusal.message)) },
            Ok(metrics) => {
                td.number { (format::count(metrics.total(PUT))) }
                @for (count, tone, outcome) in problems(metrics) {
                    @let events = url("/events", &[("bus", &bus.name), ("outcome", outcome)]);
                    td.number {
                        @if count == 0 { span.muted { "0" } } @else {
                            a.badge.(tone) href=(events) { (format::count(count)) " " (outcome) }
                        }
                    }
                }
            }
        }
    }
}

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let search = forms::line("Name starts with", "prefix", &visit.param("prefix"), "");
    let list = parts::section("Events in the last hour", Buses::read(visit).await, |buses| {
        let empty = "No bus has such a name. Create one with `bascule bus create`.";
        html! { (parts::table(&HEADINGS, buses.rows.iter().map(row), empty)) (visit.pager(&buses.next_page_token)) }
    });
    Ok(Page::new("Buses", html! { (forms::filter(visit, "Search", &search)) (list) }))
}

/// The names of the first buses.
pub(super) async fn names(visit: &Visit<'_>) -> Result<Vec<String>, Refusal> {
    Ok(visit.call(ListEventBusesRequest::default()).await?.event_buses.into_iter().map(|bus| bus.name).collect())
}

/// Links to this page for other buses.
pub(super) fn shortcuts(visit: &Visit<'_>, names: &[String]) -> Html {
    html! {
        @if names.len() > 1 {
            nav.tabs aria-label="Buses" {
                @for name in names.iter().take(DETAILED_PAGE_ROWS as usize) {
                    a href=(visit.url_with("bus", name)) aria-current=[(*name == visit.bus()).then_some("true")] {
                        (name)
                    }
                }
            }
        }
    }
}
