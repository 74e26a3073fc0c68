//! Schedules, their groups, and one schedule with its next and last runs.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    ActionAfterCompletion, ListScheduleGroupsRequest, ListSchedulesRequest, Schedule, ScheduleGroup, ScheduleState,
    SearchEventsRequest, SearchEventsResponse,
};

use crate::actions::schedules::stored_schedule;
use crate::addresses::Addresses;
use crate::html::layout::Page;
use crate::html::{format, forms, links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::lists;
use crate::params::url;
use crate::visit::Visit;

/// Precedes the name of a group where the history takes that of a bus.
pub(super) const GROUP_PREFIX: &str = "schedule-group/";
const LAST_RUNS_COUNT: u32 = 10;

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (name_prefix, page_token, page_size) = (visit.param("prefix"), visit.page_token(), PAGE_ROWS);
    let group = visit.param("group");
    let list = if visit.param("show") == "groups" {
        let request = ListScheduleGroupsRequest { name_prefix, page_token, page_size, allow_stale: false };
        let rows = visit.call(request).await;
        let rows = rows.map(|it| (it.schedule_groups.iter().map(group_row).collect(), it.next_page_token));
        lists::searchable(visit, &["Group", "State", "#Schedules", "Actions"], rows, "There are no groups.")
    } else {
        let group_name = group.clone();
        let request = ListSchedulesRequest { name_prefix, page_token, page_size, group_name, ..Default::default() };
        let listed = visit.call(request).await;
        let targets = listed.iter().flat_map(|it| &it.schedules).filter_map(|it| it.target.as_ref());
        let arns: Vec<_> = targets.map(|it| it.arn.as_str()).collect();
        let addresses = Addresses::read(visit, &arns).await;
        let rows = listed.map(|it| (it.schedules.iter().map(|it| row(it, &addresses)).collect(), it.next_page_token));
        let none = "There are no schedules. A schedule invokes a target once, at a rate, or by a cron expression.";
        lists::searchable(visit, &["Schedule", "Group", "State", "When", "Target"], rows, none)
    };
    let body = html! {
        p.buttons { (links::action("New schedule", "put-schedule", &[])) }
        @if group.is_empty() { (forms::tabs(visit, "Lists", "show", &[("", "Schedules"), ("groups", "Groups")])) }
        (list)
    };
    Ok(match group.is_empty() {
        true => Page::new("Schedules", body),
        false => Page::new(format!("Group `{group}`"), body).below("Schedules", "/schedules".to_owned()),
    })
}

fn group_row(it: &ScheduleGroup) -> Html {
    html! {
        (lists::name_cell(&it.name, Some(url("/schedules", &[("group", &it.name)])), &it.description))
        td { (parts::badge(it.state())) }
        td.number { (format::count(it.schedule_count.into())) }
        td { (parts::button("Failed runs", &links::failed_runs(&it.name))) }
    }
}

fn when(it: &Schedule) -> Html {
    html! { code { (it.schedule_expression) } " " span.muted { (it.schedule_expression_timezone) } }
}

fn row(it: &Schedule, addresses: &Addresses) -> Html {
    html! {
        (lists::name_cell(&it.name, Some(links::schedule(&it.group_name, &it.name)), &it.description))
        td { (it.group_name) }
        td { (parts::badge(it.state())) }
        td { (when(it)) }
        td { @if let Some(target) = &it.target { (addresses.show(&target.arn)) } }
    }
}

fn last_runs(place: &str, found: &SearchEventsResponse) -> Html {
    let rows = found.events.iter().map(|run| {
        html! {
            td { (parts::time(run.received_time.as_ref())) }
            td { a href=(links::event(place, &run.event_id)) { code { (run.event_id) } } }
            td { (parts::badge(run.outcome())) }
        }
    });
    let none = match found.next_page_token.as_str() {
        "" => "The history has no run of this schedule.",
        _ => "None is among the account's newest runs. The CLI's event search looks further.",
    };
    html! {
        (parts::table(&["Started", "Run", "Outcome"], rows, none))
        (super::events::coverage(found.coverage.as_ref()))
    }
}

pub(super) async fn one(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let it = stored_schedule(visit).await?;
    let runs = SearchEventsRequest {
        event_bus_name: format!("{GROUP_PREFIX}{}", it.group_name),
        schedule: it.name.clone(),
        page_size: LAST_RUNS_COUNT,
        ..Default::default()
    };
    let (place, runs) = (runs.event_bus_name.clone(), visit.call(runs).await);
    let target = it.target.clone().unwrap_or_default();
    let addresses = Addresses::read(visit, &[&target.arn]).await;
    let event = target.event_bridge_parameters.unwrap_or_default();
    let window = it.flexible_time_window.and_then(|window| window.maximum_window_in_minutes);
    let is_deleted = it.action_after_completion() == ActionAfterCompletion::Delete;
    let is_disabled = it.state() == ScheduleState::Disabled;
    let action = |label, action| links::action(label, action, &[("group", &it.group_name), ("name", &it.name)]);
    let body = html! {
        p.buttons {
            (action("Edit", "put-schedule"))
            @if is_disabled { (action("Enable", "enable-schedule")) } @else { (action("Disable", "disable-schedule")) }
            (action("Delete", "delete-schedule"))
            (parts::button("Failed runs of its group", &links::failed_runs(&it.group_name)))
        }
        (parts::facts(&[
            ("State", parts::badge(it.state())),
            ("When", when(&it)),
            ("Not before", parts::time(it.start_date.as_ref())),
            ("Not after", parts::time(it.end_date.as_ref())),
            ("May start late", html! { @if let Some(it) = window { (format::counted(it.into(), "minute")) } }),
            ("After its last run", html! { @if is_deleted { "deleted" } }),
            ("Description", parts::text(&it.description)),
            ("ARN", parts::text(&it.arn)),
        ]))
        h2 { "Next runs" }
        @if it.next_runs.is_empty() {
            p.empty { @if is_disabled { "None, because it is disabled." } @else { "None. It has had its last run." } }
        } @else {
            ul { @for time in &it.next_runs { li { (parts::time(Some(time))) } } }
        }
        (parts::section("Last runs", runs, |runs| last_runs(&place, &runs)))
        h2 { "Target" }
        (parts::facts(&[
            ("Target", addresses.show(&target.arn)),
            ("Role", parts::text(&target.role_arn)),
            ("Source", parts::text(&event.source)),
            ("Detail type", parts::text(&event.detail_type)),
            ("Dead-letter queue", links::resource(&it.arn, &target.dead_letter_config.unwrap_or_default().arn)),
            ("Input", html! { @if !target.input.is_empty() { (parts::json(&target.input)) } }),
        ]))
    };
    let page = Page::new(format!("Schedule `{}`", it.name), body).below("Schedules", "/schedules".to_owned());
    Ok(page.below(&it.group_name, url("/schedules", &[("group", &it.group_name)])))
}
