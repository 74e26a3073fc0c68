//! The list of buses, each with its traffic.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    EventBus, GetMetricDataRequest, GetMetricTotalsRequest, GetMetricTotalsResponse, ListEventBusesRequest,
};

use crate::html::layout::Page;
use crate::html::{format, forms, links, parts};
use crate::limits::{DETAILED_PAGE_ROWS, WAITING_LIMIT_SECONDS};
use crate::pages::metrics::{BACKLOG_AGE, FAILED, Metrics, PENDING, PUT, REFUSED, UNMATCHED};
use crate::params::url;
use crate::visit::Visit;

const HEADINGS: [&str; 6] = ["Bus", "#Put", "#Unmatched", "#Refused", "#Failed", "#Waiting"];

/// How far back the counts reach. One call has the totals of all buses for at most this long.
const WINDOW_SECONDS: u32 = 900;

/// The recent traffic of one bus.
struct Counts {
    put: u64,
    unmatched: u64,
    refused: u64,
    failed: u64,
    waiting: u64,
    /// A busy bus always has deliveries under way. They are a problem only if they get old.
    is_stuck: bool,
    is_partial: bool,
}

impl Counts {
    fn new(total: impl Fn(&str) -> u64, latest: impl Fn(&str) -> u64, is_partial: bool) -> Self {
        let [put, unmatched, refused, failed] = [PUT, UNMATCHED, REFUSED, FAILED].map(total);
        let (waiting, is_stuck) = (latest(PENDING), latest(BACKLOG_AGE) >= WAITING_LIMIT_SECONDS);
        Self { put, unmatched, refused, failed, waiting, is_stuck, is_partial }
    }

    async fn of_one(visit: &Visit<'_>, bus: &str, all: Option<&GetMetricTotalsResponse>) -> Result<Self, Refusal> {
        if let Some(all) = all {
            let own = all.totals.iter().find(|it| it.event_bus_name == bus && it.rule.is_empty());
            // The totals leave out both quiet buses and forbidden ones. Only a call for the bus tells them apart.
            if own.is_some() || visit.was_never_denied::<GetMetricDataRequest>() {
                let total = |name: &str| own.and_then(|it| it.values.get(name)).copied().unwrap_or_default();
                return Ok(Self::new(total, total, !all.notes.is_empty()));
            }
        }
        let it = Metrics::read_last(visit, (bus, ""), WINDOW_SECONDS.into(), 60).await?;
        Ok(Self::new(|name| it.total(name), |name| it.latest(name), it.is_partial()))
    }

    /// A user whose rights name single buses cannot get the totals, and needs a call for each bus.
    async fn read(visit: &Visit<'_>, buses: &[EventBus]) -> Vec<Result<Self, Refusal>> {
        let metric_names = [PUT, UNMATCHED, REFUSED, FAILED, PENDING, BACKLOG_AGE].map(str::to_owned).into();
        let all = visit.call(GetMetricTotalsRequest { metric_names, window_seconds: WINDOW_SECONDS }).await.ok();
        join_all(buses.iter().map(|bus| Self::of_one(visit, &bus.name, all.as_ref()))).await
    }
}

/// One page of buses.
pub(super) struct Buses {
    rows: Vec<(EventBus, Result<Counts, Refusal>)>,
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
        let counts = Counts::read(visit, &response.event_buses).await;
        Ok(Self {
            rows: response.event_buses.into_iter().zip(counts).collect(),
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
        let all = self.rows.iter().map(|(_, it)| it.as_ref().ok().filter(|it| !it.is_partial).map(|it| it.waiting));
        all.sum::<Option<u64>>().filter(|_| !self.has_more())
    }

    fn troubled(&self) -> impl Iterator<Item = &(EventBus, Result<Counts, Refusal>)> {
        self.rows.iter().filter(|(_, it)| {
            it.as_ref().is_ok_and(|it| problems(it).iter().any(|(count, tone, _)| *count > 0 && *tone != "plain"))
        })
    }

    /// How many buses have had a problem, and how many have no complete counts.
    pub(super) fn troubled_and_uncounted(&self) -> (usize, usize) {
        let uncounted = self.rows.iter().filter(|(_, it)| it.as_ref().map_or(true, |it| it.is_partial));
        (self.troubled().count(), uncounted.count())
    }

    pub(super) fn needing_attention(&self) -> Html {
        html! {
            @if self.troubled().next().is_some() {
                h2 { "Buses that need attention" }
                p.muted { "The counts are for the last 15 minutes, so a bus stays here after it is mended." }
                (parts::table(&HEADINGS, self.troubled().map(row), ""))
            }
        }
    }
}

/// Each count with its tone, and the outcome by which its events are found.
const fn problems(counts: &Counts) -> [(u64, &'static str, &'static str); 4] {
    [
        (counts.unmatched, "warning", "unmatched"),
        (counts.refused, "bad", "refused"),
        (counts.failed, "bad", "failed"),
        (counts.waiting, if counts.is_stuck { "warning" } else { "plain" }, "waiting"),
    ]
}

fn row((bus, counts): &(EventBus, Result<Counts, Refusal>)) -> Html {
    html! {
        td {
            a href=(links::bus(&bus.name)) { (bus.name) }
            @if counts.as_ref().is_ok_and(|it| it.is_partial) { " " span.badge.warning { "counts incomplete" } }
            @if !bus.description.is_empty() { p.muted { (bus.description) } }
        }
        @match counts {
            Err(refusal) => td.muted colspan="5" { "No counts: " (parts::prose(&refusal.message)) },
            Ok(counts) => {
                td.number { (format::count(counts.put)) }
                @for (count, tone, outcome) in problems(counts) {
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
    let list = parts::section("Events in the last 15 minutes", Buses::read(visit).await, |buses| {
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
