//! The links to other regions, and the acceptances of their events.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    GetRegionAcceptanceStatusRequest, GetRegionLinkStatusRequest, ListRegionAcceptancesRequest, ListRegionLinksRequest,
    RegionLinkState, RegionLinkStatus,
};

use crate::html::{format, links, parts};
use crate::visit::Visit;

const HEADINGS: [&str; 5] = ["Region", "State", "Health", "Last contact", "Actions"];

pub(super) async fn sections(visit: &Visit<'_>) -> Html {
    let (outgoing, incoming) = tokio::join!(outgoing(visit), incoming(visit));
    html! {
        (parts::section("Links to other regions", outgoing, |table| table))
        (parts::section("Regions that may send here", incoming, |table| table))
    }
}

async fn outgoing(visit: &Visit<'_>) -> Result<Html, Refusal> {
    let list = visit.call(ListRegionLinksRequest::default()).await?;
    let rows = list.region_links.iter().map(|it| async {
        let status = visit.call(GetRegionLinkStatusRequest { name: it.name.clone() }).await;
        row(&it.name, "outgoing", (it.state(), it.paused), status.map(|it| it.status.unwrap_or_default()))
    });
    Ok(table(join_all(rows).await, &list.next_page_token, "There are no links. See `bascule region link create`."))
}

async fn incoming(visit: &Visit<'_>) -> Result<Html, Refusal> {
    let list = visit.call(ListRegionAcceptancesRequest::default()).await?;
    let rows = list.region_acceptances.iter().map(|it| async {
        let status = visit.call(GetRegionAcceptanceStatusRequest { name: it.name.clone() }).await;
        row(&it.name, "incoming", (it.state(), it.paused), status.map(|it| it.status.unwrap_or_default()))
    });
    Ok(table(join_all(rows).await, &list.next_page_token, "No region may send events to this one."))
}

fn table(rows: Vec<Html>, next_page_token: &str, empty: &str) -> Html {
    html! {
        (parts::table(&HEADINGS, rows, empty))
        @if !next_page_token.is_empty() {
            p.muted { (parts::prose("There are more. `bascule region link list` shows all.")) }
        }
    }
}

fn row(
    region: &str,
    direction: &str,
    (state, is_paused): (RegionLinkState, bool),
    status: Result<RegionLinkStatus, Refusal>,
) -> Html {
    let (label, action) = if is_paused { ("Resume", "resume-link") } else { ("Pause", "pause-link") };
    html! {
        td { (region) }
        td { (parts::badge(state)) }
        @match status {
            Err(refusal) => td.muted colspan="2" { (parts::prose(&refusal.message)) },
            Ok(status) => {
                td {
                    (parts::badge(status.health()))
                    @if status.pending_events > 0 {
                        " " (format::count(status.pending_events)) @if status.pending_is_lower_bound { "+" } " waiting"
                    }
                    @if !status.last_error.is_empty() {
                        p {
                            @if status.last_error_ended { "Earlier error, at " } @else { "Last error, at " }
                            (parts::time(status.last_error_time.as_ref())) ": "
                            (parts::prose(&status.last_error))
                        }
                    }
                    @for note in &status.notes { p.muted { (parts::prose(note)) } }
                }
                td { (parts::time(status.last_contact_time.as_ref())) }
            },
        }
        td { (links::action(label, action, &[("region", region), ("direction", direction)])) }
    }
}
