//! Permissions required by rule and target requests, including passing roles and invoking targets that have no role.

use std::collections::BTreeSet;

use bascule_api::v1::{
    DeleteRuleRequest, DescribeRuleRequest, DisableRuleRequest, EnableRuleRequest, ListRuleNamesByTargetRequest,
    ListRulesRequest, ListTargetsByRuleRequest, PutRuleRequest, PutTargetsRequest, RemoveTargetsRequest,
    TestEventPatternRequest,
};
use bascule_model::arn::Arn;
use bascule_model::limits::TARGETS_CALL_LIMIT_ENTRIES;
use bascule_routing::authorizer::CREATOR;
use bascule_routing::authorizer::target_authz::PUT_EVENTS;
use bascule_targets::kinds;

use crate::operation::OperationRequest;
use crate::stack::access::{
    Access, Accesses, ConditionKeyValue, NamedResource, RequestScope, RequiresPermissions, literals,
    requires_permission,
};

/// The service principal that assumes the roles of rules and targets.
const PASSED_TO: &str = "events.amazonaws.com";

requires_permission! {
    DescribeRuleRequest |request, asking| asking.rule(&request.event_bus_name, &request.name);
    EnableRuleRequest |request, asking| asking.rule(&request.event_bus_name, &request.name);
    DisableRuleRequest |request, asking| asking.rule(&request.event_bus_name, &request.name);
    DeleteRuleRequest |request, asking| asking.rule(&request.event_bus_name, &request.name);
    ListRulesRequest |request, asking| asking.rules(&request.event_bus_name);
    TestEventPatternRequest |_request, asking| asking.everything();
    RemoveTargetsRequest |request, asking| asking.rule(&request.event_bus_name, &request.rule);
    ListTargetsByRuleRequest |request, asking| asking.rule(&request.event_bus_name, &request.rule);
    ListRuleNamesByTargetRequest |request, asking| asking.rules(&request.event_bus_name);
}

impl RequiresPermissions for PutRuleRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.rule(&self.event_bus_name, &self.name)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let rule = self.resource(request_scope);
        let mut put = Access::of(Self::OPERATION, rule.clone()).with_tags(&self.tags);
        put.keys = literals::keys(&self.event_pattern);
        // For an existing rule, the stored creator is used instead.
        let tagging = Access::tagging("events:TagResource", &rule, &self.tags);
        let tagging = tagging.map(|access| access.with_text(CREATOR, &request_scope.account().to_string()));
        Accesses::one(put).and(pass_role_accesses([self.role_arn.as_str()], &rule, request_scope)).and(tagging)
    }
}

impl RequiresPermissions for PutTargetsRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.rule(&self.event_bus_name, &self.rule)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let rule = self.resource(request_scope);
        // A larger request is rejected entirely, so further targets need no authorization.
        let asked = || self.targets.iter().take(TARGETS_CALL_LIMIT_ENTRIES);
        let targets = asked().map(|target| RequestScope::target(&target.arn)).collect();
        let put = Access::of(Self::OPERATION, rule.clone()).with("events:TargetArn", ConditionKeyValue::Texts(targets));
        let roles = asked().map(|target| target.role_arn.as_str());
        // The request does not include the rule's role, so a target without its own role is treated as having none.
        let alone = asked().filter(|target| target.role_arn.is_empty()).map(|target| target.arn.as_str());
        // Dead letters are always sent as the service, never with a role.
        let letters = asked().filter_map(|target| target.dead_letter_config.as_ref()).map(|config| config.arn.as_str());
        let lent = invoke_accesses(alone.chain(letters), &rule, request_scope);
        Accesses::one(put).and(pass_role_accesses(roles, &rule, request_scope)).and(lent)
    }
}

/// Returns the permissions that the caller needs for targets in the rule's own account. The events service can invoke
/// those targets without a grant, so the caller must be allowed to invoke them too. Targets in other accounts must
/// allow the service in their own policy. Invalid targets fail validation.
fn invoke_accesses<'t>(
    targets: impl IntoIterator<Item = &'t str>,
    rule: &NamedResource,
    request_scope: &RequestScope,
) -> Vec<Access> {
    let targets: BTreeSet<&str> = targets.into_iter().collect();
    let lend = targets.into_iter().filter_map(|text| {
        let arn = Arn::parse("Arn", text).ok().filter(|arn| arn.account() == Some(rule.owner))?;
        let action = kinds::checked(&arn).ok()?.action();
        let access = Access::to(action, request_scope.by_arn(text));
        Some(if action == PUT_EVENTS {
            access.with("events:eventBusInvocation", ConditionKeyValue::Bool(true))
        } else {
            access
        })
    });
    lend.collect()
}

/// Returns the permission to pass the rule's role, needed to add a target that has no role of its own.
pub fn pass_role_access(role: &str, rule: &Arn, request_scope: &RequestScope) -> Access {
    Access::to("iam:PassRole", request_scope.role_by_arn(role))
        .with_text("iam:PassedToService", PASSED_TO)
        .with_text("iam:AssociatedResourceArn", &rule.to_string())
}

/// Returns the `iam:PassRole` permission for each role, naming the service and rule that will use the role.
fn pass_role_accesses<'r>(
    roles: impl IntoIterator<Item = &'r str>,
    rule: &NamedResource,
    request_scope: &RequestScope,
) -> Vec<Access> {
    let roles: BTreeSet<&str> = roles.into_iter().filter(|role| !role.is_empty()).collect();
    let pass = roles.into_iter().map(|role| {
        Access::to("iam:PassRole", request_scope.role_by_arn(role))
            .with_text("iam:PassedToService", PASSED_TO)
            .with_text("iam:AssociatedResourceArn", &rule.arn)
    });
    pass.collect()
}
