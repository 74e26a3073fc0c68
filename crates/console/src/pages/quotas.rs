//! What the account uses, beside its quotas.

use maud::{Html, html};

use bascule_api::admin::v1::{AccountUsage, DescribeQuotaUsageRequest, DescribeQuotasRequest};
use bascule_api::status::Refusal;
use bascule_api::v1::{
    ListApiDestinationsRequest, ListConnectionsRequest, ListEventBusesRequest, ListQueuesRequest,
    ListServiceDestinationsRequest,
};
use bascule_model::size;

use crate::html::layout::Page;
use crate::html::{format, forms, links, parts};
use crate::limits::PAGE_ROWS;
use crate::pages::lists::read_all;
use crate::visit::Visit;

const HEADINGS: [&str; 4] = ["Quota", "#Used", "#Limit", "Share"];

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let all_accounts = visit.param("show") == "accounts";
    let usage = visit.call(DescribeQuotaUsageRequest { all_accounts }).await;
    let usage = parts::section("Stored bytes and rate", usage, |it| {
        html! {
            @if it.incomplete_group_count > 0 {
                p.notice.warning { "Some shard groups are not counted yet, so the sizes may be wrong." }
            }
            @if all_accounts { (accounts(visit, &it.accounts)) } @else { @for it in &it.accounts { (own(visit, it)) } }
        }
    });
    let body = html! {
        @if visit.is_operator_account() {
            (forms::tabs(visit, "Accounts", "show", &[("", "This account"), ("accounts", "All accounts")]))
        }
        (usage)
        // Counting the resources can take a hundred calls.
        div #resources data-keep {
            @if !all_accounts && !visit.is_update() {
                (parts::section("Resources when the page was opened", resources(visit).await, |table| table))
            }
        }
    };
    Ok(Page::new("Quotas", body))
}

/// How much of a limit is used. A limit of 0 means unlimited.
fn share(used: u64, limit: u64) -> Html {
    let percent = (u128::from(used) * 100).checked_div(limit.into());
    html! {
        @if let Some(percent) = percent {
            span.share {
                meter max="100" low="75" high="90" optimum="0" value=(percent.min(100)) aria-hidden="true" {}
                @if percent >= 90 { span.badge.bad { (percent) " %" } } @else { (percent) " %" }
            }
        }
    }
}

fn row(label: &str, used: u64, limit: u64, unit: fn(u64) -> String) -> Html {
    html! {
        td { (label) }
        td.number { (unit(used)) }
        td.number { @if limit == 0 { span.muted { "none" } } @else { (unit(limit)) } }
        td { (share(used, limit)) }
    }
}

fn own(visit: &Visit<'_>, it: &AccountUsage) -> Html {
    let quotas = it.quotas.unwrap_or_default();
    let mut rows = vec![
        row("Stored bytes", it.stored_bytes, quotas.stored_bytes, size::format),
        row("Events per second", it.events_per_second, quotas.events_per_second.into(), format::count),
    ];
    rows.extend(
        it.disk_share_bytes.map(|share| row("Share of the low disk space", it.stored_bytes, share, size::format)),
    );
    let mut archives: Vec<_> = it.limited_archives.iter().collect();
    archives.sort_by_key(|it| std::cmp::Reverse((u128::from(it.size_bytes) * 1_000).checked_div(it.max_bytes.into())));
    let fullest = archives.iter().take(PAGE_ROWS as usize);
    rows.extend(fullest.map(|it| row(&format!("Archive {}", it.name), it.size_bytes, it.max_bytes, size::format)));
    let kinds = [
        ("On buses", it.event_bus_bytes),
        ("In queues", it.queue_bytes),
        ("In archives", it.archive_bytes),
        ("In log groups", it.log_group_bytes),
        ("Ids of repeats", it.deduplication_bytes),
    ];
    html! {
        (parts::table(&HEADINGS, rows, ""))
        @if archives.len() > PAGE_ROWS as usize { p.muted { "Only the fullest archives are shown." } }
        dl.tiles { @for (label, bytes) in kinds { div { dt { (label) } dd { (size::format(bytes)) } } } }
        @if visit.is_operator_account() {
            p.buttons { (links::action("Set the quotas", "set-quotas", &[("account", &it.account_id)])) }
        }
    }
}

/// The API returns all accounts at once, so the token of a page is its first account.
fn accounts(visit: &Visit<'_>, all: &[AccountUsage]) -> Html {
    let first = visit.page_token();
    let mut rest = all.iter().filter(|it| it.account_id >= first);
    let rows = rest.by_ref().take(PAGE_ROWS as usize).map(|it| {
        let quotas = it.quotas.unwrap_or_default();
        html! {
            (row(&it.account_id, it.stored_bytes, quotas.stored_bytes, size::format))
            td.number {
                (format::count(it.events_per_second))
                @if quotas.events_per_second > 0 { " of " (format::count(quotas.events_per_second.into())) }
            }
            td { (links::action("Set the quotas", "set-quotas", &[("account", &it.account_id)])) }
        }
    });
    let table =
        parts::table(&["Account", "#Stored", "#Limit", "Share", "#Events per second", "Actions"], rows, "None.");
    html! { (table) (visit.pager(rest.next().map_or("", |it| &it.account_id))) }
}

async fn resources(visit: &Visit<'_>) -> Result<Html, Refusal> {
    let quotas = visit.call(DescribeQuotasRequest::default()).await?.quotas.unwrap_or_default();
    macro_rules! count {
        ($request:ident, $field:ident) => {{
            let request = |page_token| $request { page_token, ..Default::default() };
            let all = read_all(visit, request, |it| (vec![(); it.$field.len()], it.next_page_token)).await;
            all.map(|(all, is_whole)| (all.len() as u64, is_whole))
        }};
    }
    let destinations = quotas.api_destinations_per_account;
    let counted = [
        ("Buses", count!(ListEventBusesRequest, event_buses), quotas.event_buses_per_account),
        ("Queues", count!(ListQueuesRequest, queues), quotas.queues_per_account),
        ("Connections", count!(ListConnectionsRequest, connections), quotas.connections_per_account),
        ("API destinations", count!(ListApiDestinationsRequest, api_destinations), destinations),
        ("Service destinations", count!(ListServiceDestinationsRequest, service_destinations), destinations),
    ];
    let rows = counted.into_iter().map(|(label, used, limit)| match used {
        Ok((used, true)) => row(label, used, limit.into(), format::count),
        other => html! {
            td { (label) }
            td.number { @if let Ok((used, _)) = &other { "over " (format::count(*used)) } @else { "unknown" } }
            td.number { (format::count(limit.into())) }
            td.muted { @if let Err(it) = &other { (parts::prose(&it.message)) } @else { "too many to count here" } }
        },
    });
    Ok(html! {
        (parts::table(&HEADINGS, rows, ""))
        p {
            "A bus can have " (format::counted(quotas.rules_per_event_bus.into(), "rule")) ", a rule "
            (format::counted(quotas.targets_per_rule.into(), "target")) ", and a pattern "
            (format::counted(quotas.event_pattern_characters.into(), "character")) "."
        }
        @if visit.is_operator_account() {
            p.buttons { (links::action("Change for all accounts", "update-quotas", &[])) }
        }
    })
}
