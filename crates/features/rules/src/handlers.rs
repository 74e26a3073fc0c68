//! Manages rules and handles TestEventPattern.
//!
//! In: validated requests for rules and their targets.
//! Out: commands for the control group, and rules as the view has them.
//! Never: storing a pattern that the matcher cannot compile.

mod bus_loops;
mod rule_schemas;
pub mod targets;

use std::sync::Arc;

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    DeleteRuleRequest, DeleteRuleResponse, DescribeRuleRequest, DescribeRuleResponse, DisableRuleRequest,
    DisableRuleResponse, EnableRuleRequest, EnableRuleResponse, ListRulesRequest, ListRulesResponse, PutRuleRequest,
    PutRuleResponse, Rule, RuleState, TestEventPatternRequest, TestEventPatternResponse,
};
use bascule_handlers::page::Page;
use bascule_handlers::{request_fields, tags};
use bascule_ingress::routes::RequestHandler;
use bascule_ingress::services::{ChangeResult, Services, WriteOptions};
use bascule_ingress::stack::{Answer, Authorized, Incoming, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::{NAME_LIMIT_CHARS, PATTERN_LIMIT_CHARS, Quotas};
use bascule_model::name::{BusName, RuleName};
use bascule_model::rule;
use bascule_model::schedule::Schedule;
use bascule_pattern::matcher::{Matcher, Scratch};
use bascule_pattern::{Event, Pattern};
use bascule_permissions::limits::PATTERN_LIMIT_BYTES;
use bascule_statemachine::codec::control::{self, Kind};
use bascule_statemachine::level::Feature;
use bascule_view::{Bus, View};

use crate::Handlers;
use crate::handlers::bus_loops::LoopSearch;
use crate::limits::{NEXT_RUNS_COUNT, TEST_EVENT_LIMIT_BYTES};

/// A validated PutRule request, not yet checked against the cluster's quotas.
struct PutRuleInput {
    rule: rule::Rule,
    bus: request_fields::NameOrArn,
    tags: Vec<control::Pair>,
    write_options: WriteOptions,
}

/// A request to enable, disable or delete a rule.
struct RuleChange {
    name: RuleName,
    bus: request_fields::NameOrArn,
    write_options: WriteOptions,
}

struct DescribeRuleInput {
    name: RuleName,
    bus: request_fields::NameOrArn,
    allow_stale: bool,
}

struct ListRulesInput {
    page: Page,
    bus: request_fields::NameOrArn,
    prefix: String,
    allow_stale: bool,
}

fn check_put(_: &Authorized, request: PutRuleRequest) -> Result<PutRuleInput, Refusal> {
    let some = |text: String| (!text.is_empty()).then_some(text);
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let state = match request.state() {
        RuleState::Unspecified | RuleState::Enabled => rule::RuleState::Enabled,
        RuleState::Disabled => rule::RuleState::Disabled,
        RuleState::EnabledWithAllCloudtrailManagementEvents => rule::RuleState::EnabledWithAllManagementEvents,
    };
    let rule = rule::Rule {
        bus: BusName::parse(&bus.name).map_err(errors::fault)?,
        name: RuleName::parse(&request.name).map_err(errors::fault)?,
        pattern: some(request.event_pattern),
        schedule: some(request.schedule_expression),
        state,
        description: request.description,
        role: request_fields::arn("RoleArn", &request.role_arn)?,
    };
    let widest = Quotas { pattern_chars: u32::try_from(PATTERN_LIMIT_CHARS).unwrap_or(u32::MAX), ..Quotas::default() };
    rule.check(&widest).map_err(errors::fault)?;
    if let Some(schedule) = &rule.schedule {
        Schedule::parse(schedule).map_err(errors::fault)?;
    }
    if let Some(pattern) = &rule.pattern {
        Pattern::parse(pattern).map_err(|why| errors::pattern(&why))?;
    }
    let tags = tags::pairs(request.tags)?;
    Ok(PutRuleInput {
        rule,
        bus,
        tags,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn rule_change(name: &str, bus: &str, request_id: String, validate_only: bool) -> Result<RuleChange, Refusal> {
    let name = RuleName::parse(name).map_err(errors::fault)?;
    let bus = request_fields::bus("EventBusName", bus)?;
    Ok(RuleChange { name, bus, write_options: request_fields::write_options(request_id, validate_only)? })
}

fn check_describe(_: &Authorized, request: DescribeRuleRequest) -> Result<DescribeRuleInput, Refusal> {
    let name = RuleName::parse(&request.name).map_err(errors::fault)?;
    Ok(DescribeRuleInput {
        name,
        bus: request_fields::bus("EventBusName", &request.event_bus_name)?,
        allow_stale: request.allow_stale,
    })
}

fn check_list(permit: &Authorized, request: ListRulesRequest) -> Result<ListRulesInput, Refusal> {
    let prefix = request.name_prefix;
    Fault::check_max_chars("NamePrefix", &prefix, NAME_LIMIT_CHARS).map_err(errors::fault)?;
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&bus.name, &prefix])?;
    Ok(ListRulesInput { page, bus, prefix, allow_stale: request.allow_stale })
}

/// Validates the pattern before the event, as EventBridge does. Sizes are checked before parsing.
fn check_test(_: &Authorized, request: TestEventPatternRequest) -> Result<(Pattern, String), Refusal> {
    if request.event_pattern.len() > PATTERN_LIMIT_BYTES {
        Fault::check_max_chars("EventPattern", &request.event_pattern, PATTERN_LIMIT_CHARS).map_err(errors::fault)?;
    }
    let pattern = Pattern::parse(&request.event_pattern).map_err(|why| errors::pattern(&why))?;
    if request.event.len() > TEST_EVENT_LIMIT_BYTES {
        let reason = format!("it has more than {TEST_EVENT_LIMIT_BYTES} bytes");
        return Err(errors::field("Event", reason, &request.event.len().to_string()));
    }
    let bad = || errors::field("Event", "Parameter Event is not valid.", "");
    let event = Event::parse(&request.event).map_err(|_| bad())?;
    if event.is_testable() { Ok((pattern, request.event)) } else { Err(bad()) }
}

fn to_api(view: &bascule_view::View, bus: &bascule_view::Bus, rule: &bascule_view::Rule) -> Result<Rule, Refusal> {
    let scope = Services::cluster(view)?.scope.of_account(bus.account);
    let settings = rule.settings.clone();
    let state = match settings.state {
        rule::RuleState::Enabled => RuleState::Enabled,
        rule::RuleState::Disabled => RuleState::Disabled,
        rule::RuleState::EnabledWithAllManagementEvents => RuleState::EnabledWithAllCloudtrailManagementEvents,
    };
    Ok(Rule {
        name: rule.name.to_string(),
        arn: Arn::rule(&scope, &bus.name, &rule.name).to_string(),
        event_bus_name: bus.name.to_string(),
        event_pattern: settings.pattern.unwrap_or_default(),
        schedule_expression: settings.schedule.unwrap_or_default(),
        state: state.into(),
        description: settings.description,
        role_arn: request_fields::text(settings.role.as_ref()),
        managed_by: String::new(),
        created_by: rule.creator.to_string(),
    })
}

/// Keeps a tenth of a bus's rules for its owner, so that subscribers cannot use up the quota.
fn check_guest_rules(view: &View, bus: &Bus, quota: u32) -> Result<(), Refusal> {
    let (count, limit) = (
        bus.rules.values().filter(|it| it.creator != bus.account).count() as u64,
        u64::from(quota - quota.div_ceil(10)),
    );
    if count >= limit && view.has(Feature::ReceiversOwnDeliveries) {
        return Err(errors::fault(Fault::limit("rules of other accounts on an event bus", count + 1, limit)));
    }
    Ok(())
}

impl Handlers {
    async fn handle_put_rule(&self, validated: Validated<PutRuleInput>) -> Result<PutRuleResponse, Refusal> {
        let (permit, PutRuleInput { rule, bus, tags, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let cluster = Services::cluster(&view)?;
        rule.check(&cluster.quotas).map_err(errors::fault)?;
        let bus = bus.local_name(&cluster.scope, permit.account(), Noun::Bus)?;
        let scope = cluster.scope.of_account(permit.account());
        let rule_arn = Arn::rule(&scope, &rule.bus, &rule.name);
        targets::check_assumable(
            &view,
            &rule_arn,
            &request_fields::text(rule.role.as_ref()),
            self.services.clock.wall(),
        )?;
        if let Some(stored) = view.bus(permit.account(), bus).and_then(|bus| bus.rules.get(rule.name.as_str())) {
            targets::check_role_change(&view, stored, rule.role.as_ref())?;
        }
        // Older nodes assume that the bus's account created the rule.
        let foreign = permit.caller_account() != permit.account() && cluster.has(Feature::RuleCreators);
        let creator = foreign.then(|| permit.caller_account().number());
        if let Some(stored) =
            view.bus(permit.account(), bus).filter(|it| foreign && !it.rules.contains_key(rule.name.as_str()))
        {
            check_guest_rules(&view, stored, cluster.quotas.bus_rules)?;
        }
        let state = match rule.state {
            rule::RuleState::Enabled => control::RuleState::Enabled,
            rule::RuleState::Disabled => control::RuleState::Disabled,
            rule::RuleState::EnabledWithAllManagementEvents => control::RuleState::EnabledWithAllManagementEvents,
        };
        let kind = Kind::PutRule(control::Rule {
            bus: bus.to_owned(),
            name: rule.name.as_str().to_owned(),
            pattern: rule.pattern.clone().unwrap_or_default(),
            schedule: rule.schedule.clone().unwrap_or_default(),
            state: state.into(),
            description: rule.description.clone(),
            role: request_fields::text(rule.role.as_ref()),
            tags,
            creator,
        });
        let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
        let loops = LoopSearch::new(&changed.view, &permit, &rule, self.services.clock.wall());
        let mut warnings = loops.map(LoopSearch::stored_targets).unwrap_or_default();
        warnings.extend(self.check_against_schemas(&permit, &changed.view, &rule).await);
        Ok(PutRuleResponse { rule_arn: rule_arn.to_string(), warnings, control_index: changed.index.0 })
    }

    async fn handle_enable_rule(&self, validated: Validated<RuleChange>) -> Result<EnableRuleResponse, Refusal> {
        let (view, permit, input) = (self.services.view_store.current(), validated.permit(), validated.input());
        let stored = view.bus(permit.account(), &input.bus.name).and_then(|bus| bus.rules.get(input.name.as_str()));
        let enabled = stored.map(|it| rule::Rule { state: rule::RuleState::Enabled, ..it.settings.clone() });
        let loops = enabled.as_ref().and_then(|rule| LoopSearch::new(&view, permit, rule, self.services.clock.wall()));
        let control_index = self.change_rule(validated, Kind::EnableRule).await?;
        Ok(EnableRuleResponse { warnings: loops.map(LoopSearch::stored_targets).unwrap_or_default(), control_index })
    }

    /// Proposes a change to the named rule and returns its control index.
    async fn change_rule(
        &self,
        validated: Validated<RuleChange>,
        kind: impl FnOnce(control::RuleName) -> Kind,
    ) -> Result<u64, Refusal> {
        let (permit, RuleChange { name, bus, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let bus = bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let name = control::RuleName { bus: bus.to_owned(), name: name.as_str().to_owned() };
        let ChangeResult { index, .. } = self.services.change(&permit, write_options, [0; 16], kind(name)).await?;
        Ok(index.0)
    }

    async fn describe(&self, validated: Validated<DescribeRuleInput>) -> Result<DescribeRuleResponse, Refusal> {
        let (permit, DescribeRuleInput { name, bus, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let bus = bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), bus).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, bus)))?;
        let rule = bus.rules.get(name.as_str());
        let rule = rule.ok_or_else(|| errors::fault(Fault::not_found(Noun::Rule, name.as_str())))?;
        let schedule = rule.schedule.iter().filter(|_| rule.settings.state != rule::RuleState::Disabled);
        let runs =
            schedule.flat_map(|schedule| schedule.upcoming(self.services.clock.wall(), rule.fired, rule.anchored));
        let next_run_times = runs.take(NEXT_RUNS_COUNT).map(timestamp).collect();
        Ok(DescribeRuleResponse { rule: Some(to_api(&view, bus, rule)?), next_run_times })
    }

    async fn list(&self, validated: Validated<ListRulesInput>) -> Result<ListRulesResponse, Refusal> {
        let (permit, ListRulesInput { page, bus, prefix, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let bus = bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), bus).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, bus)))?;
        let rules = bus.rules.iter().filter(|(name, _)| name.starts_with(&prefix));
        let (rules, next_page_token) = page.take(&self.services.handles, rules.map(|(name, rule)| (&**name, rule)))?;
        let rules = rules.into_iter().map(|rule| to_api(&view, bus, rule)).collect::<Result<_, _>>()?;
        Ok(ListRulesResponse { rules, next_page_token })
    }
}

/// Tests a pattern with the same matcher that buses use. The evaluator would try every `$or` combination, which can
/// take many seconds.
async fn test(validated: Validated<(Pattern, String)>) -> Result<TestEventPatternResponse, Refusal> {
    let (_, (pattern, event)) = validated.into_parts();
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    match Matcher::build([(0, Arc::new(pattern))]).find(&event, &mut scratch, &mut found) {
        Ok(()) => Ok(TestEventPatternResponse { result: !found.is_empty() }),
        Err(why) => Err(errors::field("Event", why.to_string(), "")),
    }
}

handlers! {
    PutRuleRequest: check_put => handle_put_rule;
    DescribeRuleRequest: check_describe => describe;
    ListRulesRequest: check_list => list;
}

impl RequestHandler<EnableRuleRequest> for Handlers {
    fn handle(&self, request: Incoming<EnableRuleRequest>) -> Answer<'_, EnableRuleRequest> {
        let check = |_: &Authorized, request: EnableRuleRequest| {
            rule_change(&request.name, &request.event_bus_name, request.request_id, request.validate_only)
        };
        self.stack.run(request, check, |validated| self.handle_enable_rule(validated))
    }
}

impl RequestHandler<DisableRuleRequest> for Handlers {
    fn handle(&self, request: Incoming<DisableRuleRequest>) -> Answer<'_, DisableRuleRequest> {
        let check = |_: &Authorized, request: DisableRuleRequest| {
            rule_change(&request.name, &request.event_bus_name, request.request_id, request.validate_only)
        };
        let handle = |validated| async {
            let control_index = self.change_rule(validated, Kind::DisableRule).await?;
            Ok(DisableRuleResponse { control_index })
        };
        self.stack.run(request, check, handle)
    }
}

impl RequestHandler<DeleteRuleRequest> for Handlers {
    fn handle(&self, request: Incoming<DeleteRuleRequest>) -> Answer<'_, DeleteRuleRequest> {
        let check = |_: &Authorized, request: DeleteRuleRequest| {
            rule_change(&request.name, &request.event_bus_name, request.request_id, request.validate_only)
        };
        let handle = |validated| async {
            let control_index = self.change_rule(validated, Kind::DeleteRule).await?;
            Ok(DeleteRuleResponse { control_index })
        };
        self.stack.run(request, check, handle)
    }
}

impl RequestHandler<TestEventPatternRequest> for Handlers {
    fn handle(&self, request: Incoming<TestEventPatternRequest>) -> Answer<'_, TestEventPatternRequest> {
        self.stack.run(request, check_test, test)
    }
}
