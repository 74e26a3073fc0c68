//! Validators, and one validator with its settings.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{ListValidatorsRequest, Validator};

use crate::actions::validators::{effect, stored_validator};
use crate::html::layout::Page;
use crate::html::{links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::lists;
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (name_prefix, page_token) = (visit.param("prefix"), visit.page_token());
    let request = ListValidatorsRequest { name_prefix, page_token, page_size: PAGE_ROWS, ..Default::default() };
    let rows = visit.call(request).await.map(|it| (it.validators.iter().map(row).collect(), it.next_page_token));
    let none = "There are no validators. A validator checks the events of a bus against a schema.";
    let body = html! {
        p.buttons { (links::action("New validator", "put-validator", &[])) }
        (lists::searchable(visit, &["Validator", "Mode", "Bus", "Checks", "Schema"], rows, none))
    };
    Ok(Page::new("Validators", body))
}

fn checks(it: &Validator) -> Html {
    let part = |noun: &str, value: &str| html! { @if value == "*" { "any " (noun) } @else { code { (value) } } };
    html! { (part("source", &it.source)) ", " (part("detail type", &it.detail_type)) }
}

fn schema(it: &Validator) -> Html {
    html! {
        @if it.schema_arn.is_empty() { "none, so every event is invalid" } @else {
            (links::resource(&it.arn, &it.schema_arn))
            @if it.current_version > 0 { ", version " (it.current_version) @if it.schema_version == 0 { " (newest)" } }
        }
        @if !it.problem.is_empty() { p { span.badge.bad { "broken" } " " (parts::prose(&it.problem)) } }
    }
}

fn row(it: &Validator) -> Html {
    html! {
        (lists::name_cell(&it.name, Some(links::named("/validator", &it.name)), &it.description))
        td { (parts::badge(it.mode())) }
        td { (links::resource(&it.arn, &it.event_bus_arn)) }
        td { (checks(it)) }
        td { (schema(it)) }
    }
}

pub(super) async fn one(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let it = stored_validator(visit).await?;
    let (bus, action) =
        (lists::bus_name(&it.event_bus_arn), |label, name| links::action(label, name, &[("name", &it.name)]));
    let body = html! {
        p.buttons {
            (parts::button("Quarantine of its bus", &links::dead_letters(bus, links::QUARANTINED)))
            (links::put_event(bus))
            (action("Edit", "put-validator"))
            (action("Delete", "delete-validator"))
        }
        (parts::facts(&[
            ("Mode", html! { (parts::badge(it.mode())) " An invalid event " (effect(it.mode)) "." }),
            ("Bus", links::resource(&it.arn, &it.event_bus_arn)),
            ("Checks", checks(&it)),
            ("Schema", schema(&it)),
            ("Description", parts::text(&it.description)),
            ("ARN", parts::text(&it.arn)),
            ("Changed", parts::time(it.last_modified_time.as_ref())),
        ]))
    };
    Ok(Page::new(format!("Validator `{}`", it.name), body).below("Validators", "/validators".to_owned()))
}
