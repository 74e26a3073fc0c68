//! Manages rules and handles TestEventPattern.

use std::sync::Arc;

use bascule_api::status::Refusal;
use bascule_api::v1::{
    DeleteRuleRequest, DeleteRuleResponse, DescribeRuleRequest, DescribeRuleResponse, DisableRuleRequest,
    DisableRuleResponse, EnableRuleRequest, EnableRuleResponse, ListRulesRequest, ListRulesResponse, PutRuleRequest,
    PutRuleResponse, Rule, RuleState, TestEventPatternRequest, TestEventPatternResponse,
};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::{NAME_LIMIT_CHARS, PATTERN_LIMIT_CHARS, Quotas};
use bascule_model::name::{BusName, RuleName};
use bascule_model::rule;
use bascule_model::schedule::Schedule;
use bascule_pattern::matcher::{Matcher, Scratch};
use bascule_pattern::{Event, Pattern};
use bascule_routing::view;
use bascule_statemachine::codec::control::{self, Kind};

use crate::family::{Front, Handle, given, tags, targets};
use crate::limits::{PATTERN_LIMIT_BYTES, TEST_EVENT_LIMIT_BYTES};
use crate::page::Page;
use crate::rooms::{Changed, Rooms, Writing};
use crate::stack::{Checked, Incoming, Permitted};
use crate::wire;

/// A validated PutRule request, not yet checked against the cluster's quotas.
struct Put {
    rule: rule::Rule,
    bus: given::NameOrArn,
    tags: Vec<control::Pair>,
    writing: Writing,
}

/// A request to enable, disable or delete a rule.
struct Named {
    name: RuleName,
    bus: given::NameOrArn,
    writing: Writing,
}

struct Read {
    name: RuleName,
    bus: given::NameOrArn,
    allow_stale: bool,
}

struct List {
    page: Page,
    bus: given::NameOrArn,
    prefix: String,
    allow_stale: bool,
}

fn check_put(_: &Permitted, request: PutRuleRequest) -> Result<Put, Refusal> {
    let some = |text: String| (!text.is_empty()).then_some(text);
    let bus = given::bus("EventBusName", &request.event_bus_name)?;
    let state = match request.state() {
        RuleState::Unspecified | RuleState::Enabled => rule::RuleState::Enabled,
        RuleState::Disabled => rule::RuleState::Disabled,
        RuleState::EnabledWithAllCloudtrailManagementEvents => rule::RuleState::EnabledWithAllManagementEvents,
    };
    let rule = rule::Rule {
        bus: BusName::parse(&bus.name).map_err(wire::fault)?,
        name: RuleName::parse(&request.name).map_err(wire::fault)?,
        pattern: some(request.event_pattern),
        schedule: some(request.schedule_expression),
        state,
        description: request.description,
        role: given::arn("RoleArn", &request.role_arn)?,
    };
    let widest = Quotas { pattern_chars: u32::try_from(PATTERN_LIMIT_CHARS).unwrap_or(u32::MAX), ..Quotas::default() };
    rule.check(&widest).map_err(wire::fault)?;
    if let Some(schedule) = &rule.schedule {
        Schedule::parse(schedule).map_err(wire::fault)?;
    }
    if let Some(pattern) = &rule.pattern {
        Pattern::parse(pattern).map_err(|why| wire::pattern(&why))?;
    }
    let tags = tags::pairs(request.tags)?;
    Ok(Put { rule, bus, tags, writing: given::writing(request.request_id, request.validate_only)? })
}

fn named(name: &str, bus: &str, request_id: String, validate_only: bool) -> Result<Named, Refusal> {
    let name = RuleName::parse(name).map_err(wire::fault)?;
    let bus = given::bus("EventBusName", bus)?;
    Ok(Named { name, bus, writing: given::writing(request_id, validate_only)? })
}

fn check_describe(_: &Permitted, request: DescribeRuleRequest) -> Result<Read, Refusal> {
    let name = RuleName::parse(&request.name).map_err(wire::fault)?;
    Ok(Read { name, bus: given::bus("EventBusName", &request.event_bus_name)?, allow_stale: request.allow_stale })
}

fn check_list(permit: &Permitted, request: ListRulesRequest) -> Result<List, Refusal> {
    let prefix = request.name_prefix;
    Fault::unless_at_most("NamePrefix", &prefix, NAME_LIMIT_CHARS).map_err(wire::fault)?;
    let bus = given::bus("EventBusName", &request.event_bus_name)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&bus.name, &prefix])?;
    Ok(List { page, bus, prefix, allow_stale: request.allow_stale })
}

/// Validates the pattern before the event, as EventBridge does. Sizes are checked before parsing.
fn check_test(_: &Permitted, request: TestEventPatternRequest) -> Result<(Pattern, String), Refusal> {
    if request.event_pattern.len() > PATTERN_LIMIT_BYTES {
        Fault::unless_at_most("EventPattern", &request.event_pattern, PATTERN_LIMIT_CHARS).map_err(wire::fault)?;
    }
    let pattern = Pattern::parse(&request.event_pattern).map_err(|why| wire::pattern(&why))?;
    if request.event.len() > TEST_EVENT_LIMIT_BYTES {
        let reason = format!("it has more than {TEST_EVENT_LIMIT_BYTES} bytes");
        return Err(wire::field("Event", reason, &request.event.len().to_string()));
    }
    let bad = || wire::field("Event", "Parameter Event is not valid.", "");
    let event = Event::parse(&request.event).map_err(|_| bad())?;
    if event.is_testable() { Ok((pattern, request.event)) } else { Err(bad()) }
}

fn shown(view: &view::View, bus: &view::Bus, rule: &view::Rule) -> Result<Rule, Refusal> {
    let scope = Rooms::cluster(view)?.scope.of_account(bus.account);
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
        role_arn: given::text(settings.role.as_ref()),
        managed_by: String::new(),
        created_by: rule.creator.to_string(),
    })
}

impl Front {
    async fn put_the_rule(&self, checked: Checked<Put>) -> Result<PutRuleResponse, Refusal> {
        let (permit, Put { rule, bus, tags, writing }) = checked.into_parts();
        let view = self.rooms.viewer.now();
        let cluster = Rooms::cluster(&view)?;
        rule.check(&cluster.quotas).map_err(wire::fault)?;
        let bus = bus.here(&cluster.scope, permit.account(), Noun::Bus)?;
        let scope = cluster.scope.of_account(permit.account());
        let rule_arn = Arn::rule(&scope, &rule.bus, &rule.name);
        targets::assumable(&view, &rule_arn, &given::text(rule.role.as_ref()), self.rooms.clock.wall())?;
        // Older nodes assume that the bus's account created the rule.
        let foreign = permit.caller_account() != permit.account() && cluster.level >= 1;
        let creator = foreign.then(|| permit.caller_account().number());
        let state = match rule.state {
            rule::RuleState::Enabled => control::RuleState::Enabled,
            rule::RuleState::Disabled => control::RuleState::Disabled,
            rule::RuleState::EnabledWithAllManagementEvents => control::RuleState::EnabledWithAllManagementEvents,
        };
        let kind = Kind::PutRule(control::Rule {
            bus: bus.to_owned(),
            name: rule.name.as_str().to_owned(),
            pattern: rule.pattern.unwrap_or_default(),
            schedule: rule.schedule.unwrap_or_default(),
            state: state.into(),
            description: rule.description,
            role: given::text(rule.role.as_ref()),
            tags,
            creator,
        });
        let changed = self.rooms.change(&permit, writing, [0; 16], kind).await?;
        Ok(PutRuleResponse { rule_arn: rule_arn.to_string(), control_index: changed.index.0 })
    }

    /// Proposes a change to the named rule and returns its control index.
    async fn change_rule(
        &self,
        checked: Checked<Named>,
        kind: impl FnOnce(control::RuleName) -> Kind,
    ) -> Result<u64, Refusal> {
        let (permit, Named { name, bus, writing }) = checked.into_parts();
        let view = self.rooms.viewer.now();
        let bus = bus.here(&Rooms::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let name = control::RuleName { bus: bus.to_owned(), name: name.as_str().to_owned() };
        let Changed { index, .. } = self.rooms.change(&permit, writing, [0; 16], kind(name)).await?;
        Ok(index.0)
    }

    async fn describe(&self, checked: Checked<Read>) -> Result<DescribeRuleResponse, Refusal> {
        let (permit, Read { name, bus, allow_stale }) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let bus = bus.here(&Rooms::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), bus).ok_or_else(|| wire::fault(Fault::not_found(Noun::Bus, bus)))?;
        let rule = bus.rules.get(name.as_str());
        let rule = rule.ok_or_else(|| wire::fault(Fault::not_found(Noun::Rule, name.as_str())))?;
        Ok(DescribeRuleResponse { rule: Some(shown(&view, bus, rule)?) })
    }

    async fn list(&self, checked: Checked<List>) -> Result<ListRulesResponse, Refusal> {
        let (permit, List { page, bus, prefix, allow_stale }) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let bus = bus.here(&Rooms::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), bus).ok_or_else(|| wire::fault(Fault::not_found(Noun::Bus, bus)))?;
        let rules = bus.rules.iter().filter(|(name, _)| name.starts_with(&prefix));
        let (rules, next_page_token) = page.take(&self.rooms.handles, rules.map(|(name, rule)| (&**name, rule)))?;
        let rules = rules.into_iter().map(|rule| shown(&view, bus, rule)).collect::<Result<_, _>>()?;
        Ok(ListRulesResponse { rules, next_page_token })
    }
}

/// Tests a pattern with the same matcher that buses use. The evaluator would try every `$or` combination, which can
/// take many seconds.
async fn test(checked: Checked<(Pattern, String)>) -> Result<TestEventPatternResponse, Refusal> {
    let (_, (pattern, event)) = checked.into_parts();
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    match Matcher::build([(0, Arc::new(pattern))]).find(&event, &mut scratch, &mut found) {
        Ok(()) => Ok(TestEventPatternResponse { result: !found.is_empty() }),
        Err(why) => Err(wire::field("Event", why.to_string(), "")),
    }
}

impl Handle<PutRuleRequest> for Front {
    type Answer = PutRuleResponse;

    async fn handle(&self, request: Incoming<PutRuleRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_put, |checked| self.put_the_rule(checked)).await
    }
}

impl Handle<DescribeRuleRequest> for Front {
    type Answer = DescribeRuleResponse;

    async fn handle(&self, request: Incoming<DescribeRuleRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_describe, |checked| self.describe(checked)).await
    }
}

impl Handle<ListRulesRequest> for Front {
    type Answer = ListRulesResponse;

    async fn handle(&self, request: Incoming<ListRulesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_list, |checked| self.list(checked)).await
    }
}

impl Handle<EnableRuleRequest> for Front {
    type Answer = EnableRuleResponse;

    async fn handle(&self, request: Incoming<EnableRuleRequest>) -> Result<Self::Answer, Refusal> {
        let check = |_: &Permitted, request: EnableRuleRequest| {
            named(&request.name, &request.event_bus_name, request.request_id, request.validate_only)
        };
        let handle = |checked| async {
            let control_index = self.change_rule(checked, Kind::EnableRule).await?;
            Ok(EnableRuleResponse { control_index })
        };
        self.stack.run(request, check, handle).await
    }
}

impl Handle<DisableRuleRequest> for Front {
    type Answer = DisableRuleResponse;

    async fn handle(&self, request: Incoming<DisableRuleRequest>) -> Result<Self::Answer, Refusal> {
        let check = |_: &Permitted, request: DisableRuleRequest| {
            named(&request.name, &request.event_bus_name, request.request_id, request.validate_only)
        };
        let handle = |checked| async {
            let control_index = self.change_rule(checked, Kind::DisableRule).await?;
            Ok(DisableRuleResponse { control_index })
        };
        self.stack.run(request, check, handle).await
    }
}

impl Handle<DeleteRuleRequest> for Front {
    type Answer = DeleteRuleResponse;

    async fn handle(&self, request: Incoming<DeleteRuleRequest>) -> Result<Self::Answer, Refusal> {
        let check = |_: &Permitted, request: DeleteRuleRequest| {
            named(&request.name, &request.event_bus_name, request.request_id, request.validate_only)
        };
        let handle = |checked| async {
            let control_index = self.change_rule(checked, Kind::DeleteRule).await?;
            Ok(DeleteRuleResponse { control_index })
        };
        self.stack.run(request, check, handle).await
    }
}

impl Handle<TestEventPatternRequest> for Front {
    type Answer = TestEventPatternResponse;

    async fn handle(&self, request: Incoming<TestEventPatternRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_test, test).await
    }
}
