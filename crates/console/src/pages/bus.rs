//! The map of one bus: its rules, and their targets with the state of their deliveries.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::admin::v1::{DescribeDeliveryRequest, TargetDelivery};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{DescribeEventBusRequest, ListRulesRequest, Rule};

use crate::addresses::Addresses;
use crate::html::layout::Page;
use crate::html::links::{self, TargetPath};
use crate::html::{format, forms, parts};
use crate::limits::DETAILED_PAGE_ROWS;
use crate::pages::metrics;
use crate::params::url;
use crate::visit::Visit;

/// Characters of a pattern that the map shows.
const PATTERN_SHOWN_CHARS: usize = 160;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let name = visit.bus();
    let describe = visit.call(DescribeEventBusRequest { name: name.clone(), allow_stale: false });
    let (bus, map, traffic) = tokio::join!(describe, map(visit, &name), metrics::section(visit, &name, ""));
    if let Err(refusal @ Refusal { reason: Reason::ResourceNotFound, .. }) = bus {
        return Err(refusal);
    }
    let body = html! {
        p.buttons {
            (parts::button("Recent events", &url("/events", &[("bus", &name)])))
            (parts::button("Dead letters", &url("/dead-letters", &[("bus", &name)])))
            (links::put_event(&name))
            (links::action("New rule", "put-rule", &[("bus", &name)]))
        }
        (parts::section("Rules and targets", map, |map| map))
        (traffic)
        (parts::section("Settings", bus, |response| {
            let bus = response.event_bus.unwrap_or_default();
            parts::facts(&[
                ("ARN", parts::text(&bus.arn)),
                ("Description", parts::text(&bus.description)),
                ("Encryption key", parts::text(&bus.kms_key_identifier)),
                ("Policy", html! { @if !bus.policy.is_empty() { (parts::json(&bus.policy)) } }),
            ])
        }))
    };
    Ok(Page::new(format!("Bus `{name}`"), body).below("Buses", "/buses".to_owned()))
}

pub(super) async fn deliveries(visit: &Visit<'_>, bus: &str, rule: &str) -> Result<Vec<TargetDelivery>, Refusal> {
    let request =
        DescribeDeliveryRequest { event_bus_name: bus.to_owned(), rule: rule.to_owned(), ..Default::default() };
    Ok(visit.call(request).await?.targets)
}

async fn map(visit: &Visit<'_>, bus: &str) -> Result<Html, Refusal> {
    let request = ListRulesRequest {
        event_bus_name: bus.to_owned(),
        name_prefix: visit.param("prefix"),
        page_size: DETAILED_PAGE_ROWS,
        page_token: visit.page_token(),
        allow_stale: false,
    };
    let response = visit.call(request).await?;
    let targets = join_all(response.rules.iter().map(|rule| deliveries(visit, bus, &rule.name))).await;
    let arns: Vec<_> = targets.iter().flatten().flatten().map(|it| it.target_arn.as_str()).collect();
    let (addresses, prefix) = (Addresses::read(visit, &arns).await, visit.param("prefix"));
    let search = html! {
        input type="hidden" name="bus" value=(bus);
        (forms::line("Rule name starts with", "prefix", &prefix, ""))
    };
    Ok(html! {
        @if !(response.rules.is_empty() && prefix.is_empty()) { (forms::filter(visit, "Search", &search)) }
        @if response.rules.is_empty() {
            p.empty { "No rule was found. An event that matches no rule goes nowhere." }
        } @else {
            .card.bus { span.muted { "Bus " } strong { (bus) } }
            ul.map {
                @for (rule, targets) in response.rules.iter().zip(targets) {
                    li {
                        (rule_card(bus, rule))
                        ul {
                            @match targets {
                                Err(refusal) => li { .card.muted { (parts::prose(&refusal.message)) } },
                                Ok(targets) if targets.is_empty() => li {
                                    .card { span.badge.warning { "no target" } }
                                },
                                Ok(targets) => @for it in targets {
                                    li { (target_card(bus, &rule.name, &it, &addresses)) }
                                },
                            }
                        }
                    }
                }
            }
        }
        (visit.pager(&response.next_page_token))
    })
}

fn rule_card(bus: &str, rule: &Rule) -> Html {
    let selection = if rule.event_pattern.is_empty() { &rule.schedule_expression } else { &rule.event_pattern };
    let shown: String = selection.chars().take(PATTERN_SHOWN_CHARS).collect();
    html! {
        .card {
            span.muted { "Rule " } a href=(links::rule(bus, &rule.name)) {
                (rule.name)
            } " " (parts::badge(rule.state()))
            p.muted { code { (shown) @if shown.len() < selection.len() { "…" } } }
        }
    }
}

pub(super) fn target_card(bus: &str, rule: &str, it: &TargetDelivery, addresses: &Addresses) -> Html {
    html! {
        .card {
            span.muted { "Target " }
            a href=(TargetPath::new(bus, rule, &it.target_id).url()) { (it.target_id) } " " (parts::badge(it.state()))
            p { (addresses.show(&it.target_arn)) }
            p {
                (format::count(it.delivered)) " delivered "
                @if it.pending > 0 {
                    span.badge.warning {
                        (format::count(it.pending)) @if it.pending_is_lower_bound { "+" } " waiting"
                    } " "
                }
                @if it.dead_lettered > 0 { span.badge.bad { (format::count(it.dead_lettered)) " dead lettered" } }
            }
            @if !it.reason.is_empty() { p { (parts::prose(&it.reason)) } }
        }
    }
}
