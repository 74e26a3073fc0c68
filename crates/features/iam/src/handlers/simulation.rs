//! Handles policy simulation, which explains authorization decisions without performing the actions.
//!
//! Source: `API_SimulatePrincipalPolicy`.

use std::sync::Arc;

use bascule_api::iam::v1::{
    ConsideredStatement, ContextEntry, EvaluationResult, PolicyDecision, SimulatePrincipalPolicyRequest,
    SimulatePrincipalPolicyResponse,
};
use bascule_api::status::Refusal;
use bascule_authz::cross_account::{ClaimedAttributes, ForeignPrincipal, SIMULATED_SESSION};
use bascule_authz::{AuthzDenial, Caller};
use bascule_ingress::stack::{Authorized, PolicySimulation, SimulatedPrincipal, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::ARN_LIMIT_CHARS;
use bascule_model::time::Millis;
use bascule_policy::decision::{Decision, Denial};
use bascule_policy::explain::{EvaluatedStatement, Explanation, StatementResult, UnmetReason};
use bascule_policy::limits::{KEY_LIMIT_CHARS, WILDCARD_VALUE_LIMIT_BYTES};
use bascule_policy::statement::Effect;
use bascule_policy::{DocumentKind, Policy};
use bascule_view::View;

use crate::Handlers;
use crate::limits::{
    SIMULATION_LIMIT_ACTIONS, SIMULATION_LIMIT_DECISIONS, SIMULATION_LIMIT_KEYS, SIMULATION_LIMIT_POLICIES,
    SIMULATION_LIMIT_RESOURCES, SIMULATION_LIMIT_STATEMENTS, SIMULATION_LIMIT_VALUES,
};

/// A validated simulation request.
struct SimulationInput {
    principal: String,
    actions: Vec<String>,
    resources: Vec<String>,
    keys: Vec<ContextEntry>,
    policies: Vec<Arc<Policy>>,
    allow_stale: bool,
}

fn check(_: &Authorized, request: SimulatePrincipalPolicyRequest) -> Result<SimulationInput, Refusal> {
    Fault::check_max_chars("PolicySourceArn", &request.policy_source_arn, ARN_LIMIT_CHARS).map_err(errors::fault)?;
    let count = |field: &str, count: usize, min: usize, max: usize| {
        let reason = format!("the number of entries must be between {min} and {max}");
        if (min..=max).contains(&count) { Ok(()) } else { Err(errors::field(field, reason, &count.to_string())) }
    };
    count("ActionNames", request.action_names.len(), 1, SIMULATION_LIMIT_ACTIONS)?;
    count("ResourceArns", request.resource_arns.len(), 0, SIMULATION_LIMIT_RESOURCES)?;
    let pairs = request.action_names.len() * request.resource_arns.len().max(1);
    count("ActionNames and ResourceArns together", pairs, 1, SIMULATION_LIMIT_DECISIONS)?;
    count("ContextEntries", request.context_entries.len(), 0, SIMULATION_LIMIT_KEYS)?;
    count("PolicyInputList", request.policy_input_list.len(), 0, SIMULATION_LIMIT_POLICIES)?;
    for action in &request.action_names {
        let (service, name) = action.split_once(':').unwrap_or_default();
        if service.is_empty() || name.is_empty() || action.len() > KEY_LIMIT_CHARS || !action.is_ascii() {
            return Err(errors::field("ActionNames", "expected `service:Action`, such as `events:PutEvents`", action));
        }
    }
    for arn in &request.resource_arns {
        Fault::check_max_chars("ResourceArns", arn, ARN_LIMIT_CHARS).map_err(errors::fault)?;
        if arn != "*" {
            Arn::parse("ResourceArns", arn).map_err(errors::fault)?;
        }
    }
    for entry in &request.context_entries {
        Fault::check_max_chars("ContextEntries.Key", &entry.key, KEY_LIMIT_CHARS).map_err(errors::fault)?;
        count("ContextEntries.Values", entry.values.len(), 0, SIMULATION_LIMIT_VALUES)?;
        for value in &entry.values {
            Fault::check_max_chars("ContextEntries.Values", value, WILDCARD_VALUE_LIMIT_BYTES)
                .map_err(errors::fault)?;
        }
    }
    let read = |(at, text): (usize, &String)| {
        let name = format!("input {at}");
        let policy = Policy::parse(DocumentKind::Identity, &name, text);
        policy.map(Arc::new).map_err(|why| errors::policy(&format!("PolicyInputList[{at}]"), &why))
    };
    let policies = request.policy_input_list.iter().enumerate().map(read).collect::<Result<_, _>>()?;
    let resources = if request.resource_arns.is_empty() { vec!["*".to_owned()] } else { request.resource_arns };
    Ok(SimulationInput {
        principal: request.policy_source_arn,
        actions: request.action_names,
        resources,
        keys: request.context_entries,
        policies,
        allow_stale: request.allow_stale,
    })
}

/// The principal to simulate. For a principal of another account, only what the caller is allowed to know is included.
enum ResolvedPrincipal {
    Own(Box<Caller>),
    Outsider(Box<ForeignPrincipal>),
}

impl ResolvedPrincipal {
    fn find(view: &View, permit: &Authorized, wanted: &mut SimulationInput, now: Millis) -> Result<Self, Refusal> {
        let arn = &wanted.principal;
        let parsed = Arn::parse("PolicySourceArn", arn).ok();
        let is_regional = parsed.as_ref().is_some_and(|arn| arn.service() == "iam" && !arn.region().is_empty());
        if !is_regional && parsed.and_then(|arn| arn.account()).is_none_or(|account| account == permit.account()) {
            let caller = principal(view, permit, arn, now)?;
            return Ok(Self::Own(Box::new(caller.with_identity_policies(std::mem::take(&mut wanted.policies)))));
        }
        // The permission to simulate goes by the principal's account number, which means nothing in another region.
        let owner = |arn: &str| Arn::parse("ResourceArns", arn).ok().and_then(|arn| arn.account());
        if let Some(foreign) = wanted.resources.iter().find(|arn| owner(arn).is_some_and(|it| it != permit.account())) {
            let reason = "it must be in your account when simulating a principal of another account or region";
            return Err(errors::field("ResourceArns", reason, foreign));
        }
        if !wanted.policies.is_empty() {
            let reason = "it must be empty when simulating a principal of another account";
            return Err(errors::field("PolicyInputList", reason, &wanted.policies.len().to_string()));
        }
        let outsider = ForeignPrincipal::of(view, arn, claimed_attributes(&wanted.keys), now);
        let refused = || errors::field("PolicySourceArn", "it must be the ARN of a user or role", arn);
        outsider.map(|outsider| Self::Outsider(Box::new(outsider))).ok_or_else(refused)
    }
}

/// Reads the tags and organization path of another account's principal from the request, because the caller may not see
/// the real ones.
fn claimed_attributes(keys: &[ContextEntry]) -> ClaimedAttributes {
    const TAG: &str = "aws:PrincipalTag/";
    let value = |entry: &ContextEntry| entry.values.first().cloned().unwrap_or_default();
    let tag = |entry: &ContextEntry| {
        let (start, key) = entry.key.split_at_checked(TAG.len())?;
        start.eq_ignore_ascii_case(TAG).then(|| (key.to_owned(), value(entry)))
    };
    let path = keys.iter().find(|entry| entry.key.eq_ignore_ascii_case("aws:PrincipalOrgPaths"));
    ClaimedAttributes { tags: keys.iter().filter_map(tag).collect(), path: path.map(value).unwrap_or_default() }
}

/// Builds a `Caller` for the user or role with this ARN.
fn principal(view: &View, permit: &Authorized, arn: &str, now: Millis) -> Result<Caller, Refusal> {
    let iam = &view.iam;
    let name = arn.rsplit_once('/').map_or("", |(_, name)| name);
    let user = iam.user(permit.account(), name).filter(|user| user.arn == arn);
    let role = iam.role_of(arn).filter(|role| role.account == permit.account());
    let caller = match (user, role) {
        (Some(user), _) => Caller::of_user(iam, user),
        (None, Some(role)) => Caller::of_role(iam, role, SIMULATED_SESSION, now),
        (None, None) => {
            let kind = if arn.contains(":role/") { Noun::Role } else { Noun::User };
            return Err(errors::fault(Fault::not_found(kind, arn)));
        }
    };
    caller.map_err(|unknown| errors::fault(Fault::AccessDenied { reason: unknown.to_string() }))
}

fn to_api(
    action: &str,
    resource: &str,
    explanation: &Explanation<'_>,
    told: Result<String, AuthzDenial>,
    room: usize,
) -> EvaluationResult {
    let (reason, decision) = match (told, &explanation.decision) {
        (Ok(why), _) => (why, PolicyDecision::Allowed),
        // Do not reveal whether another account's denial is implicit or explicit.
        (Err(refused), Decision::Denied(Denial::Explicit(_) | Denial::Indeterminate(_) | Denial::Unusable { .. }))
            if refused.public_reason == refused.why =>
        {
            (refused.public_reason, PolicyDecision::ExplicitDeny)
        }
        (Err(refused), _) => (refused.public_reason, PolicyDecision::ImplicitDeny),
    };
    let statements = explanation.statements.iter().take(room).map(statement).collect();
    EvaluationResult {
        action_name: action.to_owned(),
        resource_arn: resource.to_owned(),
        decision: decision.into(),
        reason,
        statements,
        missing_context_keys: explanation.missing_keys().into_iter().map(str::to_owned).collect(),
    }
}

fn statement(considered: &EvaluatedStatement<'_>) -> ConsideredStatement {
    let source = &considered.source;
    let effect = source.policy.statements().get(source.statement).map(|statement| match statement.effect() {
        Effect::Allow => "Allow",
        Effect::Deny => "Deny",
    });
    ConsideredStatement {
        layer: source.layer.label().to_owned(),
        level: considered.level.and_then(|level| u32::try_from(level).ok()),
        policy: source.policy.name().to_owned(),
        sid: source.sid().unwrap_or_default().to_owned(),
        place: u32::try_from(source.statement).unwrap_or(u32::MAX),
        effect: effect.unwrap_or_default().to_owned(),
        applies: considered.outcome == StatementResult::Applies,
        reason: reason(&considered.outcome),
    }
}

fn reason(outcome: &StatementResult<'_>) -> String {
    let unmet = match outcome {
        StatementResult::Applies => return String::new(),
        StatementResult::OtherPrincipals => return "the statement applies to other principals".to_owned(),
        StatementResult::DeletedPrincipal => {
            return "the statement names a deleted user or role; write its ARN again to trust a new one".to_owned();
        }
        StatementResult::OtherResources => return "the statement applies to other resources".to_owned(),
        StatementResult::Indeterminate => return "the statement cannot be evaluated for this request".to_owned(),
        StatementResult::Conditions(unmet) => unmet,
    };
    let each = unmet.iter().map(|unmet| match unmet.why {
        UnmetReason::Missing => format!("`{}` has no value", unmet.key),
        UnmetReason::Mismatch => format!("`{}` does not match", unmet.key),
        UnmetReason::Indeterminate => format!("`{}` cannot be compared", unmet.key),
    });
    each.collect::<Vec<_>>().join(", ")
}

impl Handlers {
    async fn simulate(
        &self,
        validated: Validated<SimulationInput>,
    ) -> Result<SimulatePrincipalPolicyResponse, Refusal> {
        let (permit, mut wanted) = validated.into_parts();
        let view = self.services.view(wanted.allow_stale).await?;
        let now = self.services.clock.wall();
        let wished = ResolvedPrincipal::find(&view, &permit, &mut wanted, now)?;
        let who = match &wished {
            ResolvedPrincipal::Own(caller) => SimulatedPrincipal::Own(caller),
            ResolvedPrincipal::Outsider(outsider) => SimulatedPrincipal::Outsider(outsider),
        };
        let simulated = PolicySimulation { view: &view, who, account: permit.account(), now, keys: &wanted.keys };
        // A decision can take milliseconds, so limit concurrent simulations and yield after each decision.
        let _turn = self.stack.simulation_slot().await;
        let mut results = Vec::with_capacity(wanted.actions.len() * wanted.resources.len());
        let mut room = SIMULATION_LIMIT_STATEMENTS;
        for action in &wanted.actions {
            for resource in &wanted.resources {
                let tell = |explanation: &Explanation<'_>, told| to_api(action, resource, explanation, told, room);
                let result = simulated.decide(action, resource, tell)?;
                room -= result.statements.len();
                results.push(result);
                tokio::task::yield_now().await;
            }
        }
        Ok(SimulatePrincipalPolicyResponse { results, control_index: view.index.0 })
    }
}

handlers! {
    SimulatePrincipalPolicyRequest: check => simulate;
}
