//! Adds, removes and lists the targets of rules.

use bascule_api::status::Refusal;
use bascule_api::v1::{
    DeadLetterConfig, HttpParameters, InputTransformer, ListRuleNamesByTargetRequest, ListRuleNamesByTargetResponse,
    ListTargetsByRuleRequest, ListTargetsByRuleResponse, PutTargetsRequest, PutTargetsResponse, RemoveTargetsRequest,
    RemoveTargetsResponse, RetryPolicy, Target, TargetFailure,
};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::TARGETS_CALL_LIMIT_ENTRIES;
use bascule_model::name::{BusName, RuleName, TargetId};
use bascule_model::target::{self, Input};
use bascule_model::time::Millis;
use bascule_routing::authorizer::{self, target_authz};
use bascule_routing::transform::{self, Transform};
use bascule_routing::view::{Lane, View};
use bascule_statemachine::codec::control::{self, Kind};
use bascule_targets::kind::RuleLocation;
use bascule_targets::kinds;

use crate::errors;
use crate::handlers::bus_loops::LoopSearch;
use crate::handlers::reachability::{self, SendingRule};
use crate::handlers::{ApiService, handlers, request_fields};
use crate::page::Page;
use crate::services::{Services, WriteOptions};
use crate::stack::{Authorized, Validated};

struct PutTargetsInput {
    rule: RuleName,
    bus: request_fields::NameOrArn,
    targets: Vec<control::Target>,
    failed: Vec<TargetFailure>,
    write_options: WriteOptions,
}

struct RemoveTargetsInput {
    rule: RuleName,
    bus: request_fields::NameOrArn,
    ids: Vec<String>,
    write_options: WriteOptions,
}

struct ListTargetsInput {
    page: Page,
    rule: RuleName,
    bus: request_fields::NameOrArn,
    allow_stale: bool,
}

struct RulesByTargetInput {
    page: Page,
    target: Arn,
    bus: request_fields::NameOrArn,
    allow_stale: bool,
}

fn check_put(_: &Authorized, request: PutTargetsRequest) -> Result<PutTargetsInput, Refusal> {
    let rule = RuleName::parse(&request.rule).map_err(errors::fault)?;
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let count = request.targets.len();
    if count == 0 || count > TARGETS_CALL_LIMIT_ENTRIES {
        let reason = format!("the number of targets must be between 1 and {TARGETS_CALL_LIMIT_ENTRIES}");
        return Err(errors::field("Targets", reason, &count.to_string()));
    }
    let (mut targets, mut failed) = (Vec::new(), Vec::new());
    for given in request.targets {
        let id = given.id.clone();
        match target_of(given) {
            Ok(target) => targets.push(target),
            // An invalid target does not fail the others.
            Err(refusal) => failed.push(failure(id, &refusal)),
        }
    }
    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
    Ok(PutTargetsInput { rule, bus, targets, failed, write_options })
}

fn target_of(given: Target) -> Result<control::Target, Refusal> {
    let id = TargetId::parse(&given.id).map_err(errors::fault)?;
    let arn = Arn::parse("Arn", &given.arn).map_err(errors::fault)?;
    let kind = kinds::checked(&arn).map_err(errors::fault)?;
    let input = input_of(&given)?;
    let mut target = target::Target::new(id, arn).map_err(errors::fault)?;
    if let Some(reason) = kind.refuses_retry_policy().filter(|_| given.retry_policy.is_some()) {
        return Err(errors::field("RetryPolicy", reason, &given.id));
    }
    let retry = given.retry_policy.unwrap_or_default();
    let default = target::RetryPolicy::default();
    let attempts = retry.maximum_retry_attempts.unwrap_or(default.attempts());
    let age_s = retry.maximum_event_age_seconds.unwrap_or(default.age_s());
    target.retry = target::RetryPolicy::new(attempts, age_s).map_err(errors::fault)?;
    target.role = request_fields::arn("RoleArn", &given.role_arn)?;
    target.dead_letter = request_fields::dead_letter(given.dead_letter_config.as_ref())?;
    let http = given.http_parameters.unwrap_or_default();
    target.http = target::HttpParameters {
        path_values: http.path_parameter_values,
        headers: http.header_parameters.into_iter().collect(),
        query: http.query_string_parameters.into_iter().collect(),
    };
    target.input = input;
    target.check().map_err(errors::fault)?;
    kind.check(&target).map_err(errors::fault)?;
    Transform::compile(target.id.as_str(), &target.input).map_err(errors::fault)?;
    transform::check_parameters(&target.http).map_err(errors::fault)?;
    let pairs = |pairs: Vec<(String, String)>| {
        pairs.into_iter().map(|(name, value)| control::Pair { name, value }).collect::<Vec<_>>()
    };
    Ok(control::Target {
        id: target.id.as_str().to_owned(),
        arn: target.arn.to_string(),
        role: request_fields::text(target.role.as_ref()),
        retry_attempts: attempts,
        retry_age_s: age_s,
        dead_letter: request_fields::text(target.dead_letter.as_ref()),
        path_values: target.http.path_values,
        headers: pairs(target.http.headers),
        query: pairs(target.http.query),
        ..control_input(target.input)
    })
}

/// Reads a target's input setting. At most one of Input, InputPath and InputTransformer may be set.
fn input_of(given: &Target) -> Result<Input, Refusal> {
    match (&given.input, &given.input_path, &given.input_transformer) {
        (None, None, None) => Ok(Input::Event),
        (Some(input), None, None) => Ok(Input::Constant(input.clone())),
        (None, Some(path), None) => Ok(Input::Path(path.clone())),
        (None, None, Some(transformer)) => Ok(Input::Template {
            paths: transformer.input_paths_map.clone().into_iter().collect(),
            template: transformer.input_template.clone(),
        }),
        _ => {
            let reason =
                format!("Only one of Input, InputPath, or InputTransformer must be provided for target {}.", given.id);
            Err(errors::field("Input", reason, ""))
        }
    }
}

/// Returns a command target with only the input fields set.
fn control_input(input: Input) -> control::Target {
    match input {
        Input::Event => control::Target::default(),
        Input::Constant(input) => control::Target { input: Some(input), ..control::Target::default() },
        Input::Path(path) => control::Target { input_path: Some(path), ..control::Target::default() },
        Input::Template { paths, template } => control::Target {
            input_paths: paths.into_iter().map(|(name, value)| control::Pair { name, value }).collect(),
            template: Some(template),
            ..control::Target::default()
        },
    }
}

/// Returns an API target with only the input fields set.
fn input_to_api(input: &Input) -> Target {
    match input.clone() {
        Input::Event => Target::default(),
        Input::Constant(input) => Target { input: Some(input), ..Target::default() },
        Input::Path(path) => Target { input_path: Some(path), ..Target::default() },
        Input::Template { paths, template } => Target {
            input_transformer: Some(InputTransformer {
                input_paths_map: paths.into_iter().collect(),
                input_template: template,
            }),
            ..Target::default()
        },
    }
}

/// Returns the usable targets and adds the others to `failed`. A usable target is in this region, as is its dead-letter
/// queue. It is not the rule's own bus, and the events service can assume its role.
fn usable_targets(
    view: &View,
    rule: &Arn,
    bus: &str,
    targets: Vec<control::Target>,
    now: Millis,
    failed: &mut Vec<TargetFailure>,
) -> Result<Vec<control::Target>, Refusal> {
    let from = RuleLocation { cluster: &Services::cluster(view)?.scope, account: rule.account(), bus };
    let mut good = Vec::with_capacity(targets.len());
    for target in targets {
        let check = || {
            let arn = Arn::parse("Arn", &target.arn).map_err(errors::fault)?;
            let kind = kinds::checked(&arn).map_err(errors::fault)?;
            Services::require_feature(view, kind.feature())?;
            kind.check_location(&arn, &from).map_err(errors::fault)?;
            reachability::check_dead_letters(view, &target.dead_letter)?;
            check_assumable(view, rule, &target.role, now)
        };
        match check() {
            Ok(()) => good.push(target),
            Err(refusal) => failed.push(failure(target.id, &refusal)),
        }
    }
    Ok(good)
}

/// Checks that the events service may assume this role for the rule. An empty role passes.
pub(super) fn check_assumable(view: &View, rule: &Arn, role: &str, now: Millis) -> Result<(), Refusal> {
    let Some(arn) = request_fields::arn("RoleArn", role)? else { return Ok(()) };
    if arn.service() != "iam" || !arn.region().is_empty() || !arn.resource().starts_with("role/") {
        return Err(errors::field("RoleArn", "it must be the ARN of a role: `arn:aws:iam::ACCOUNT:role/NAME`", role));
    }
    let partition = Services::cluster(view)?.scope.partition();
    if arn.partition() != partition {
        let theirs = arn.partition();
        let reason =
            format!("The role's ARN says partition {theirs}, but this cluster's is {partition}. Correct the ARN.");
        return Err(errors::field("RoleArn", reason, role));
    }
    target_authz::assumable(view, rule, &arn, now).map_err(|refused| {
        let reason = format!(
            "Provided role '{role}' cannot be assumed by principal '{}': {}.",
            authorizer::EVENTS_SERVICE,
            refused.public_reason
        );
        errors::field("RoleArn", reason, role)
    })
}

fn failure(target_id: String, refusal: &Refusal) -> TargetFailure {
    TargetFailure { target_id, error_code: refusal.reason.name().to_owned(), error_message: refusal.message.clone() }
}

fn failures(failed: Vec<(String, Fault)>) -> Vec<TargetFailure> {
    failed.into_iter().map(|(id, fault)| failure(id, &errors::fault(fault))).collect()
}

fn check_remove(_: &Authorized, request: RemoveTargetsRequest) -> Result<RemoveTargetsInput, Refusal> {
    let rule = RuleName::parse(&request.rule).map_err(errors::fault)?;
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    for id in &request.ids {
        TargetId::parse(id).map_err(errors::fault)?;
    }
    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
    Ok(RemoveTargetsInput { rule, bus, ids: request.ids, write_options })
}

fn check_list(permit: &Authorized, request: ListTargetsByRuleRequest) -> Result<ListTargetsInput, Refusal> {
    let rule = RuleName::parse(&request.rule).map_err(errors::fault)?;
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&bus.name, rule.as_str()])?;
    Ok(ListTargetsInput { page, rule, bus, allow_stale: request.allow_stale })
}

fn check_by_target(permit: &Authorized, request: ListRuleNamesByTargetRequest) -> Result<RulesByTargetInput, Refusal> {
    let target = Arn::parse("TargetArn", &request.target_arn).map_err(errors::fault)?;
    let bus = request_fields::bus("EventBusName", &request.event_bus_name)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&bus.name, &request.target_arn])?;
    Ok(RulesByTargetInput { page, target, bus, allow_stale: request.allow_stale })
}

fn to_api(lane: &Lane) -> Target {
    let target = &lane.target;
    let http = &target.http;
    let any = !(http.path_values.is_empty() && http.headers.is_empty() && http.query.is_empty());
    Target {
        id: target.id.as_str().to_owned(),
        arn: target.arn.to_string(),
        role_arn: request_fields::text(target.role.as_ref()),
        retry_policy: Some(RetryPolicy {
            maximum_retry_attempts: Some(target.retry.attempts()),
            maximum_event_age_seconds: Some(target.retry.age_s()),
        }),
        dead_letter_config: target.dead_letter.as_ref().map(|arn| DeadLetterConfig { arn: arn.to_string() }),
        http_parameters: any.then(|| HttpParameters {
            header_parameters: http.headers.iter().cloned().collect(),
            query_string_parameters: http.query.iter().cloned().collect(),
            path_parameter_values: http.path_values.clone(),
        }),
        ..input_to_api(&target.input)
    }
}

impl ApiService {
    async fn handle_put_targets(&self, validated: Validated<PutTargetsInput>) -> Result<PutTargetsResponse, Refusal> {
        let (permit, PutTargetsInput { rule, bus, targets, mut failed, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let cluster = Services::cluster(&view)?;
        let bus = bus.local_name(&cluster.scope, permit.account(), Noun::Bus)?;
        let mut control_index = view.index.0;
        let scope = cluster.scope.of_account(permit.account());
        let arn = Arn::rule(&scope, &BusName::parse(bus).map_err(errors::fault)?, &rule);
        let now = self.services.clock.wall();
        let targets = usable_targets(&view, &arn, bus, targets, now, &mut failed)?;
        let found = view.bus(permit.account(), bus).and_then(|bus| bus.rules.get(rule.as_str()));
        let role = &request_fields::text(found.and_then(|rule| rule.settings.role.as_ref()));
        let mut warnings = Vec::new();
        if targets.is_empty() && write_options.validate_only {
            // Report invalid targets even if the rule does not exist yet, because `bascule plan` validates before
            // creating it.
        } else if targets.is_empty() {
            let bus = view.bus(permit.account(), bus).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, bus)))?;
            let missing = || errors::fault(Fault::not_found(Noun::Rule, rule.as_str()));
            bus.rules.get(rule.as_str()).ok_or_else(missing)?;
        } else {
            let name = Some(control::RuleName { bus: bus.to_owned(), name: rule.as_str().to_owned() });
            let kind = Kind::PutTargets(control::PutTargets { rule: name, targets: targets.clone() });
            let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
            failed.extend(failures(changed.done.failed));
            let written = targets.iter().filter(|target| failed.iter().all(|failure| failure.target_id != target.id));
            let sender = SendingRule { rule: &arn, role, now };
            warnings.extend(written.clone().flat_map(|target| sender.warnings(&changed.view, target)));
            let stored = changed.view.bus(permit.account(), bus).and_then(|bus| bus.rules.get(rule.as_str()));
            if let Some(mut loops) = stored.and_then(|it| LoopSearch::new(&changed.view, &permit, &it.settings, now)) {
                warnings
                    .extend(written.filter_map(|it| loops.target(&it.id, &Arn::parse("Arn", &it.arn).ok()?, &it.role)));
            }
            control_index = changed.index.0;
        }
        let failed_entry_count = u32::try_from(failed.len()).unwrap_or(u32::MAX);
        Ok(PutTargetsResponse { failed_entry_count, failed_entries: failed, warnings, control_index })
    }

    async fn remove(&self, validated: Validated<RemoveTargetsInput>) -> Result<RemoveTargetsResponse, Refusal> {
        let (permit, RemoveTargetsInput { rule, bus, ids, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let bus = bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let rule = Some(control::RuleName { bus: bus.to_owned(), name: rule.as_str().to_owned() });
        let kind = Kind::RemoveTargets(control::RemoveTargets { rule, ids });
        let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
        let failed_entries = failures(changed.done.failed);
        let failed_entry_count = u32::try_from(failed_entries.len()).unwrap_or(u32::MAX);
        Ok(RemoveTargetsResponse { failed_entry_count, failed_entries, control_index: changed.index.0 })
    }

    async fn list_targets(&self, validated: Validated<ListTargetsInput>) -> Result<ListTargetsByRuleResponse, Refusal> {
        let (permit, ListTargetsInput { page, rule, bus, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let bus = bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), bus).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, bus)))?;
        let missing = || errors::fault(Fault::not_found(Noun::Rule, rule.as_str()));
        let rule = bus.rules.get(rule.as_str()).ok_or_else(missing)?;
        let lanes = rule.targets.iter().map(|(id, lane)| (id.as_str(), lane));
        let (lanes, next_page_token) = page.take(&self.services.handles, lanes)?;
        Ok(ListTargetsByRuleResponse { targets: lanes.into_iter().map(|lane| to_api(lane)).collect(), next_page_token })
    }

    async fn list_by_target(
        &self,
        validated: Validated<RulesByTargetInput>,
    ) -> Result<ListRuleNamesByTargetResponse, Refusal> {
        let (permit, RulesByTargetInput { page, target, bus, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let bus = bus.local_name(&Services::cluster(&view)?.scope, permit.account(), Noun::Bus)?;
        let bus = view.bus(permit.account(), bus).ok_or_else(|| errors::fault(Fault::not_found(Noun::Bus, bus)))?;
        let wants = bus.rules.iter().filter(|(_, rule)| rule.targets.values().any(|lane| lane.target.arn == target));
        let wants = wants.map(|(name, _)| (&**name, name.to_string()));
        let (rule_names, next_page_token) = page.take(&self.services.handles, wants)?;
        Ok(ListRuleNamesByTargetResponse { rule_names, next_page_token })
    }
}

handlers! {
    PutTargetsRequest: check_put => handle_put_targets;
    RemoveTargetsRequest: check_remove => remove;
    ListTargetsByRuleRequest: check_list => list_targets;
    ListRuleNamesByTargetRequest: check_by_target => list_by_target;
}
