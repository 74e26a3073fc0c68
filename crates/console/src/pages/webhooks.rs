//! Webhook sources, and one source with its settings.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{ListWebhookSourcesRequest, WebhookSource};

use crate::actions::webhooks::{sender, stored_source};
use crate::html::layout::Page;
use crate::html::{links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::lists;
use crate::params::url;
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (name_prefix, page_token) = (visit.param("prefix"), visit.page_token());
    let request = ListWebhookSourcesRequest { name_prefix, page_token, page_size: PAGE_ROWS, ..Default::default() };
    let rows = visit.call(request).await.map(|it| (it.webhook_sources.iter().map(row).collect(), it.next_page_token));
    let none = "There are no webhook sources. Each is a URL at which GitHub, Stripe or another sender puts events.";
    let body = html! {
        p.buttons { (links::action("New webhook source", "put-webhook", &[])) }
        (lists::searchable(visit, &["Webhook source", "State", "Sender", "Bus", "Source of its events"], rows, none))
    };
    Ok(Page::new("Webhook sources", body))
}

fn state(it: &WebhookSource) -> Html {
    html! { @if it.paused { span.badge.warning { "paused" } } @else { span.badge.good { "active" } } }
}

fn row(it: &WebhookSource) -> Html {
    html! {
        (lists::name_cell(&it.name, Some(links::named("/webhook", &it.name)), &it.description))
        td { (state(it)) }
        td { (sender(it.preset)) }
        td { (links::resource(&it.arn, &it.event_bus_arn)) }
        td { (it.source) }
    }
}

pub(super) async fn one(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let it = stored_source(visit).await?;
    let action = |label, action| links::action(label, action, &[("name", &it.name)]);
    let events = url("/events", &[("bus", lists::bus_name(&it.event_bus_arn)), ("source", &it.source)]);
    let body = html! {
        p.buttons {
            (parts::button("Recent events", &events))
            (action("Edit", "put-webhook"))
            @if it.paused { (action("Resume", "resume-webhook")) } @else { (action("Pause", "pause-webhook")) }
            (action("Replace the secret", "rotate-webhook"))
            (action("Delete", "delete-webhook"))
        }
        (parts::facts(&[
            ("State", state(&it)),
            ("Path", html! { code { (it.path) } " " span.muted { "on the HTTPS listener of any node" } }),
            ("Sender", parts::text(sender(it.preset))),
            ("Signature header", parts::text(&it.signature_header)),
            ("Bus", links::resource(&it.arn, &it.event_bus_arn)),
            ("Source of its events", parts::text(&it.source)),
            ("Detail type from", parts::text(&it.detail_type_from)),
            ("Copied headers", parts::text(&it.copied_headers)),
            ("Old secret works until", parts::time(it.previous_secret_expiry_time.as_ref())),
            ("Description", parts::text(&it.description)),
            ("ARN", parts::text(&it.arn)),
            ("Changed", parts::time(it.last_modified_time.as_ref())),
        ]))
    };
    Ok(Page::new(format!("Webhook source `{}`", it.name), body).below("Webhook sources", "/webhooks".to_owned()))
}
