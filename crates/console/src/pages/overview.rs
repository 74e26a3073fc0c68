//! The first page: what is wrong, and then how much is happening.

use maud::html;

use bascule_api::status::Refusal;

use crate::html::layout::Page;
use crate::html::{links, parts};
use crate::pages::buses::Buses;
use crate::pages::metrics;
use crate::pages::trouble::Trouble;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (buses, traffic) = tokio::join!(Buses::read(visit), metrics::section(visit, "", ""));
    let trouble = Box::pin(Trouble::find(visit, &buses)).await;
    let body = html! {
        (trouble.render())
        @if let Ok(buses) = &buses { (buses.needing_attention()) }
        (traffic)
        p.buttons { (parts::button("Show the map", "/map")) (links::action("Put a test event", "put-event", &[])) }
    };
    Ok(Page::new("Overview", body))
}
