//! One rule, with its pattern, targets and traffic.

use maud::html;

use bascule_api::status::Refusal;
use bascule_api::v1::{DescribeRuleRequest, RuleState};

use crate::addresses::Addresses;
use crate::html::layout::Page;
use crate::html::{links, parts};
use crate::pages::{bus, metrics};
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (bus, name) = (visit.bus(), visit.param("rule"));
    let request = DescribeRuleRequest { name: name.clone(), event_bus_name: bus.clone(), allow_stale: false };
    let response = visit.call(request).await?;
    let rule = response.rule.unwrap_or_default();
    let (targets, traffic) = tokio::join!(bus::deliveries(visit, &bus, &name), metrics::section(visit, &bus, &name));
    let arns: Vec<_> = targets.iter().flatten().map(|it| it.target_arn.as_str()).collect();
    let addresses = Addresses::read(visit, &arns).await;
    let action = |label, action| links::action(label, action, &[("bus", &bus), ("rule", &name)]);
    let body = html! {
        p.buttons {
            (action("Edit and test", "put-rule"))
            @if rule.state() == RuleState::Disabled {
                (action("Enable", "enable-rule"))
            } @else {
                (action("Disable", "disable-rule"))
            }
            (action("Add a target", "put-target"))
        }
        (parts::facts(&[
            ("State", parts::badge(rule.state())),
            ("ARN", parts::text(&rule.arn)),
            ("Description", parts::text(&rule.description)),
            ("Role", parts::text(&rule.role_arn)),
            ("Managed by", parts::text(&rule.managed_by)),
            ("Schedule", parts::text(&rule.schedule_expression)),
            ("Next run", parts::time(response.next_run_times.first())),
        ]))
        @if !rule.event_pattern.is_empty() { h2 { "Pattern" } (parts::json(&rule.event_pattern)) }
        (parts::section("Targets", targets, |targets| html! {
            @if targets.is_empty() { p.empty { "The rule has no target, so its events go nowhere." } }
            @for target in &targets { (bus::target_card(&bus, &name, target, &addresses)) }
        }))
        (traffic)
    };
    Ok(Page::new(format!("Rule `{name}`"), body).below("Buses", "/buses".to_owned()).below(&bus, links::bus(&bus)))
}
