//! Decides a request of which some condition keys are unknown, as they are for a call in the audit log.
//!
//! More grants and fewer denials never take access away. So the request is decided twice, once with every doubtful
//! statement against it and once with every one in its favour. If both decisions agree, the unknown keys do not matter.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::analysis;
use crate::arn::ArnPattern;
use crate::condition::{Condition, Operands};
use crate::decide::{ControlLevel, Layers, decide};
use crate::key::ConditionKey;
use crate::meter::MeteredRequest;
use crate::policy::Policy;
use crate::request::Request;
use crate::statement::{Effect, NegatableList, Statement};
use crate::template::PolicyTemplate;
use crate::truth::Truth;

/// Says whether the value of a condition key is unknown. Keys are passed as a policy spells them.
pub type IsUnknown<'a> = &'a dyn Fn(&str) -> bool;

/// The decision on a request with unknown keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartialDecision {
    /// It is allowed whatever their values are, for this reason.
    Allowed(String),
    /// It is denied whatever their values are, for this reason.
    Denied(String),
    /// The decision may depend on these keys.
    Depends(BTreeSet<String>),
}

/// Decides like [`decide`], without using the request's values for unknown keys.
#[must_use]
pub fn decide_partial(request: &Request<'_>, layers: &Layers<'_>, is_unknown: IsUnknown<'_>) -> PartialDecision {
    let mut keys = BTreeSet::new();
    let mut decide_assuming = |applying: Effect| {
        let metered = MeteredRequest::of(request, layers.boundary.is_some());
        let mut assumption = Assumption { request: metered, is_unknown, applying, keys: &mut keys };
        let (scps, rcps) = (assumption.levels(layers.scps), assumption.levels(layers.rcps));
        let (resource, identity) = (assumption.policies(layers.resource), assumption.policies(layers.identity));
        let session = layers.session.map(|session| assumption.policies(session));
        let boundary = layers.boundary.and_then(|boundary| assumption.policy(boundary));
        let assumed = Layers {
            scps: &scps,
            rcps: &rcps,
            resource: &resource,
            consent: layers.consent,
            identity: &identity,
            boundary: boundary.as_ref().or(layers.boundary),
            session: session.as_deref(),
        };
        let decision = decide(request, &assumed);
        (decision.is_allowed(), decision.to_string())
    };
    if let (true, reason) = decide_assuming(Effect::Deny) {
        return PartialDecision::Allowed(reason);
    }
    match decide_assuming(Effect::Allow) {
        (false, reason) => PartialDecision::Denied(reason),
        (true, _) => PartialDecision::Depends(keys),
    }
}

/// Assumes that unknown keys make all statements with one effect apply, and none with the other.
struct Assumption<'a, 'r> {
    request: MeteredRequest<'a, 'r>,
    is_unknown: IsUnknown<'a>,
    applying: Effect,
    /// Collects the unknown keys of the statements that may apply.
    keys: &'a mut BTreeSet<String>,
}

impl Assumption<'_, '_> {
    fn levels(&mut self, levels: &[ControlLevel]) -> Vec<ControlLevel> {
        levels.iter().map(|level| self.policies(level).into_boxed_slice()).collect()
    }

    fn policies(&mut self, policies: &[Arc<Policy>]) -> Vec<Arc<Policy>> {
        policies.iter().map(|policy| self.policy(policy).map_or_else(|| Arc::clone(policy), Arc::new)).collect()
    }

    /// Returns `None` if the policy uses no unknown key. Statements keep their positions, which reasons name.
    fn policy(&mut self, policy: &Policy) -> Option<Policy> {
        let is_unknown = self.is_unknown;
        policy.statements().iter().flat_map(statement_keys).find(|key| is_unknown(key))?;
        let mut statements = Vec::new();
        for statement in policy.statements() {
            let mut assumed = widened(statement, is_unknown);
            if assumed != *statement {
                if may_apply(&assumed, &self.request) {
                    self.keys.extend(statement_keys(statement).filter(|key| is_unknown(key)).map(str::to_owned));
                }
                if statement.effect != self.applying {
                    assumed.actions = NegatableList { negated: false, items: Box::default() };
                }
            }
            statements.push(assumed);
        }
        Some(policy.with_statements(statements))
    }
}

/// The statements that only one of two policies has.
#[derive(Debug)]
pub struct Difference {
    statements: Vec<Statement>,
    /// The `Deny` statements that only the new policy has.
    denies: Vec<Statement>,
    /// An unreadable policy denies everything.
    is_total: bool,
}

impl Difference {
    /// Compares statements without their `Sid`.
    #[must_use]
    pub fn of(old: Option<&Policy>, new: &Policy) -> Self {
        let unnamed = |policy: &Policy| -> Vec<Statement> {
            policy.statements().iter().map(|statement| Statement { sid: None, ..statement.clone() }).collect()
        };
        let (before, after) = (old.map(unnamed).unwrap_or_default(), unnamed(new));
        let removed = before.iter().filter(|statement| !after.contains(statement));
        let added = after.iter().filter(|statement| !before.contains(statement));
        let denies = added.clone().filter(|statement| statement.effect == Effect::Deny).cloned().collect();
        let is_total = old.is_some_and(|it| !it.is_readable());
        Self { statements: removed.chain(added).cloned().collect(), denies, is_total }
    }

    /// Whether the new policy has a new `Deny`, of this action if one is given.
    #[must_use]
    pub fn adds_deny(&self, action: Option<&str>) -> bool {
        action.map_or(!self.denies.is_empty(), |action| analysis::any_covers(&self.denies, action))
    }

    /// If this is false, both policies decide the request alike, whatever the unknown keys are.
    #[must_use]
    pub fn may_affect(&self, request: &Request<'_>, layers: &Layers<'_>, is_unknown: IsUnknown<'_>) -> bool {
        let request = MeteredRequest::of(request, layers.boundary.is_some());
        self.is_total || self.statements.iter().any(|statement| may_apply(&widened(statement, is_unknown), &request))
    }
}

fn may_apply(statement: &Statement, request: &MeteredRequest<'_, '_>) -> bool {
    statement.match_principal(request).is_some() && statement.applies(request) != Truth::No
}

/// Returns the statement without the restrictions that use an unknown key.
fn widened(statement: &Statement, is_unknown: IsUnknown<'_>) -> Statement {
    let list = |list: &NegatableList<PolicyTemplate>| {
        let known = || list.items.iter().filter(|item| !variables(item).any(is_unknown));
        match (list.negated, known().count() == list.items.len()) {
            (false, false) => NegatableList { negated: true, items: Box::default() },
            _ => NegatableList { negated: list.negated, items: known().cloned().collect() },
        }
    };
    let conditions = statement.conditions.iter().filter(|condition| !condition_keys(condition).any(is_unknown));
    Statement {
        sid: statement.sid.clone(),
        effect: statement.effect,
        principals: statement.principals.clone(),
        actions: list(&statement.actions),
        resources: statement.resources.as_ref().map(list),
        conditions: conditions.cloned().collect(),
    }
}

pub(crate) fn statement_keys(statement: &Statement) -> impl Iterator<Item = &str> {
    let templates = statement.resources.iter().chain([&statement.actions]).flat_map(|list| list.items.iter());
    templates.flat_map(variables).chain(statement.conditions.iter().flat_map(condition_keys))
}

fn condition_keys(condition: &Condition) -> impl Iterator<Item = &str> {
    condition_templates(condition).into_iter().flat_map(variables).chain([condition.key.name()])
}

pub(crate) fn condition_templates(condition: &Condition) -> Vec<&PolicyTemplate> {
    match &condition.operands {
        Operands::Texts(texts) => texts.iter().collect(),
        Operands::Arns(arns) => arns.iter().flat_map(arn_templates).collect(),
        Operands::Numbers(_) | Operands::Dates(_) | Operands::Bytes(_) | Operands::Blocks(_) | Operands::Nulls(_) => {
            Vec::new()
        }
    }
}

fn arn_templates(arn: &ArnPattern) -> &[PolicyTemplate] {
    match arn {
        ArnPattern::Parts(parts) => parts,
        ArnPattern::Deferred(whole) => std::slice::from_ref(whole),
    }
}

fn variables(template: &PolicyTemplate) -> impl Iterator<Item = &str> {
    template.variable_keys().map(ConditionKey::name)
}

#[cfg(test)]
mod tests {
    use bascule_model::name::AccountId;
    use bascule_model::time::Millis;

    use super::*;
    use crate::DocumentKind;
    use crate::request::{Principal, PrincipalKind, Resource};

    const ALLOW: &str = r#"{"Effect":"Allow","Action":"a:Put","Resource":"*"}"#;
    const ALLOW_IF: &str =
        r#"{"Effect":"Allow","Action":"a:Put","Resource":"*","Condition":{"StringEquals":{"x:key":"1"}}}"#;
    const DENY_IF: &str = r#"{"Effect":"Deny","Action":"a:Put","Resource":"*","Condition":{"Null":{"x:key":"false"}}}"#;
    const OTHER: &str = r#"{"Effect":"Allow","Action":"a:Get","Resource":"*","Condition":{"Null":{"x:other":"true"}}}"#;

    fn policy(statements: &[&str]) -> Policy {
        let text = format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, statements.join(","));
        Policy::parse(DocumentKind::Identity, "p", &text).unwrap()
    }

    fn request() -> Request<'static> {
        let (account, kind) = (AccountId::default(), PrincipalKind::User { arn: "arn:aws:iam::0:user/u", name: "u" });
        Request {
            principal: Principal { kind, account: Some(account), org: None, tags: &[], id: "" },
            action: "a:Put",
            resource: Resource { arn: "arn:aws:sqs:r:000000000000:q", account, org: None, tags: &[] },
            naming: crate::request::Naming::Aws,
            now: Millis(0),
            tags: &[],
            context: &[],
        }
    }

    fn is_unknown(key: &str) -> bool {
        key.starts_with("x:")
    }

    #[test]
    fn a_partial_decision_names_only_the_keys_that_matter() {
        let known_fails = r#"{"Effect":"Allow","Action":"a:Put","Resource":"*","Condition":{"StringEquals":{"x:key":"1","aws:username":"v"}}}"#;
        let in_resource = r#"{"Effect":"Allow","Action":"a:Put","Resource":"arn:aws:sqs:r:000000000000:${x:key}"}"#;
        let in_value = r#"{"Effect":"Allow","Action":"a:Put","Resource":"*","Condition":{"StringEquals":{"aws:username":"${x:key}"}}}"#;
        let rows: [(&[&str], &str); 8] = [
            (&[ALLOW_IF, OTHER], "depends on x:key"),
            (&[ALLOW_IF, ALLOW], "allowed by statement 1 of identity policy `p`"),
            (&[ALLOW, DENY_IF], "depends on x:key"),
            (&[DENY_IF], "no identity policy allows it"),
            (&[OTHER], "no identity policy allows it"),
            (&[known_fails], "no identity policy allows it"),
            (&[in_resource], "depends on x:key"),
            (&[in_value], "depends on x:key"),
        ];
        for (statements, expected) in rows {
            let identity = [Arc::new(policy(statements))];
            let found =
                match decide_partial(&request(), &Layers { identity: &identity, ..Layers::default() }, &is_unknown) {
                    PartialDecision::Allowed(reason) | PartialDecision::Denied(reason) => reason,
                    PartialDecision::Depends(keys) => format!("depends on {}", Vec::from_iter(keys).join(" ")),
                };
            assert_eq!(found, expected, "{statements:?}");
        }
    }

    #[test]
    fn a_partial_request_is_affected_only_by_changed_statements_that_may_apply() {
        let renamed = ALLOW_IF.replacen('{', r#"{"Sid":"New","#, 1);
        let rows: [(&[&str], bool); 4] =
            [(&[OTHER, ALLOW_IF], false), (&[&renamed], false), (&[OTHER], true), (&[ALLOW_IF, DENY_IF], true)];
        for (statements, expected) in rows {
            let difference = Difference::of(Some(&policy(&[ALLOW_IF])), &policy(statements));
            assert_eq!(difference.may_affect(&request(), &Layers::default(), &is_unknown), expected, "{statements:?}");
        }
    }
}
