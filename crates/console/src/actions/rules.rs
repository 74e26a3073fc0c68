//! Creates, edits, copies, enables and disables rules.

use maud::html;
use serde_json::json;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{
    DescribeRuleRequest, DisableRuleRequest, EnableRuleRequest, ExplainEventRequest, PutRuleRequest, Rule, RuleState,
};

use crate::actions::{Change, back_to, confirmation, outcome, pattern_trial, targets, warnings};
use crate::html::{format, forms, links};
use crate::limits::COPY_LIMIT_TARGETS;
use crate::params::invalid;
use crate::visit::Visit;

const ONLY_LATER_EVENTS: &str = "This applies to events that are put afterwards.";

pub(super) async fn stored_rule(visit: &Visit<'_>, bus: &str, name: &str) -> Result<Rule, Refusal> {
    let request = DescribeRuleRequest { name: name.to_owned(), event_bus_name: bus.to_owned(), allow_stale: false };
    Ok(visit.call(request).await?.rule.unwrap_or_default())
}

/// `PutRule` would replace a rule of the same name.
async fn ensure_new(visit: &Visit<'_>, bus: &str, name: &str) -> Result<(), Refusal> {
    match stored_rule(visit, bus, name).await {
        Ok(_) => Err(invalid(format!("The bus `{bus}` already has a rule `{name}`."))),
        Err(refusal) if refusal.reason == Reason::ResourceNotFound => Ok(()),
        Err(refusal) => Err(refusal),
    }
}

fn put_request(bus: &str, rule: &Rule, validate_only: bool) -> PutRuleRequest {
    let Rule { name, event_pattern, schedule_expression, state, description, role_arn, .. } = rule.clone();
    let event_bus_name = bus.to_owned();
    let rest = PutRuleRequest { validate_only, ..Default::default() };
    PutRuleRequest { name, event_bus_name, event_pattern, schedule_expression, state, description, role_arn, ..rest }
}

fn put_command(bus: &str, rule: &Rule) -> String {
    let state = if rule.state() == RuleState::Enabled { String::new() } else { format::words(rule.state()) };
    let state = state.replace(' ', "-");
    let flags = [
        ("bus", bus),
        ("pattern", &rule.event_pattern),
        ("schedule", &rule.schedule_expression),
        ("state", &state),
        ("description", &rule.description),
        ("role-arn", &rule.role_arn),
    ];
    format::command("rule put", &[&rule.name], &flags)
}

/// A rule for events like the one whose page led here, or else for all events of the account.
async fn new_rule(visit: &Visit<'_>) -> Result<Rule, Refusal> {
    let (event_id, event_bus_name) = (visit.param("event"), visit.bus());
    let pattern = if event_id.is_empty() {
        json!({"account": [visit.session.identity.account]})
    } else {
        let event = visit.call(ExplainEventRequest { event_id, event_bus_name, rule: String::new() }).await?;
        json!({"source": [event.source], "detail-type": [event.detail_type]})
    };
    Ok(Rule { event_pattern: pattern.to_string(), state: RuleState::Enabled.into(), ..Rule::default() })
}

pub(super) async fn put(visit: &Visit<'_>, dry_run: bool) -> Result<Change, Refusal> {
    let (bus, stored_name) = (visit.bus(), visit.param("rule"));
    let is_new = stored_name.is_empty();
    let stored = if is_new { new_rule(visit).await? } else { stored_rule(visit, &bus, &stored_name).await? };
    let typed = visit.field("pattern", &format::indent(&stored.event_pattern));
    let rule = Rule {
        name: if is_new { visit.field("name", "").trim().to_owned() } else { stored_name.clone() },
        // The editor's indentation must not count towards the limit of a pattern's size.
        event_pattern: format::compact(&typed),
        description: visit.field("description", &stored.description),
        ..stored
    };
    let put = async {
        if rule.name.is_empty() {
            return Err(invalid("Give the rule a name."));
        } else if is_new {
            ensure_new(visit, &bus, &rule.name).await?;
        }
        let response = visit.call(put_request(&bus, &rule, dry_run)).await?;
        Ok(outcome(dry_run, &format!("The rule `{}`", rule.name), "saved", ONLY_LATER_EVENTS)
            + &warnings(&response.warnings))
    };
    let result = put.await;
    let is_invalid = result.as_ref().is_err_and(|refusal| refusal.reason == Reason::EventPatternInvalid);
    let mut details = None;
    if dry_run && !is_invalid && !rule.event_pattern.is_empty() {
        details = Some(pattern_trial::section(visit, &bus, &stored_name, &rule.event_pattern).await);
    }
    let inputs = html! {
        @if is_new { (forms::line("Name", "name", &rule.name, "")) }
        (forms::lines("Pattern", "pattern", &typed))
        (forms::line("Description", "description", &rule.description, ""))
    };
    let (title, back) = match (is_new, dry_run) {
        (true, true) => (format!("New rule on `{bus}`"), back_to(visit, links::bus(&bus))),
        (true, false) => (format!("New rule on `{bus}`"), links::rule(&bus, &rule.name)),
        (false, _) => (format!("Edit rule `{}`", rule.name), back_to(visit, links::rule(&bus, &rule.name))),
    };
    Ok(Change { details, ..Change::new(title, put_command(&bus, &rule), result, back).with_inputs(inputs) })
}

pub(super) async fn copy(visit: &Visit<'_>, dry_run: bool) -> Result<Change, Refusal> {
    let (from, bus, name) = (visit.param("from"), visit.bus(), visit.param("rule"));
    let (rule, targets) =
        tokio::try_join!(stored_rule(visit, &from, &name), targets::stored_targets(visit, &from, &name))?;
    let mut commands = vec![put_command(&bus, &rule)];
    commands.extend((!targets.is_empty()).then(|| targets::put_command(&bus, &name, &targets)));
    let count = format::counted(targets.len() as u64, "target");
    let command = commands.join(" &&\n");
    let copy = async {
        confirmation::ensure_as_shown(visit, dry_run, &command)?;
        if targets.len() > COPY_LIMIT_TARGETS || targets.iter().any(|target| target.paused) {
            let limit = format!("more than {COPY_LIMIT_TARGETS} targets");
            return Err(invalid(format!("The console does not copy a rule with a paused target, or with {limit}.")));
        }
        ensure_new(visit, &bus, &name).await?;
        visit.call(put_request(&bus, &rule, dry_run)).await?;
        // Targets cannot be checked before their rule exists.
        if !dry_run && !targets.is_empty() {
            targets::store(visit, &bus, &name, targets, false).await.map_err(|refusal| {
                let message =
                    format!("The rule was created, but it lacks targets. Add them on its page. {}", refusal.message);
                Refusal { message, ..refusal }
            })?;
        }
        let unchecked = if dry_run { " The targets are checked only when you confirm." } else { "" };
        let consequence =
            format!("The rule on `{from}` stays, and its tags are not copied. {ONLY_LATER_EVENTS}{unchecked}");
        Ok(outcome(dry_run, &format!("The rule `{name}` with {count}"), &format!("copied to `{bus}`"), &consequence))
    };
    let result = copy.await;
    Ok(Change::new(format!("Copy rule `{name}`"), command, result, back_to(visit, links::bus(&bus))))
}

pub(super) async fn enable(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (name, event_bus_name) = (visit.param("rule"), visit.bus());
    let result = visit.call(EnableRuleRequest { name, event_bus_name, validate_only, ..Default::default() }).await;
    let result =
        result.map(|it| outcome(validate_only, "The rule", "enabled", ONLY_LATER_EVENTS) + &warnings(&it.warnings));
    Ok(switched(visit, "Enable", result))
}

pub(super) async fn disable(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (name, event_bus_name) = (visit.param("rule"), visit.bus());
    let result = visit.call(DisableRuleRequest { name, event_bus_name, validate_only, ..Default::default() }).await;
    let consequence =
        "Its targets never get the events that are put while it is disabled. To keep those, pause the targets.";
    Ok(switched(visit, "Disable", result.map(|_| outcome(validate_only, "The rule", "disabled", consequence))))
}

fn switched(visit: &Visit<'_>, verb: &str, result: Result<String, Refusal>) -> Change {
    let (bus, name) = (visit.bus(), visit.param("rule"));
    let command = format::command(&format!("rule {}", verb.to_lowercase()), &[&name], &[("bus", &bus)]);
    Change::new(format!("{verb} rule `{name}`"), command, result, back_to(visit, links::rule(&bus, &name)))
}
