//! The permissions that this feature's requests need.

use bascule_api::v1::RuleState;
use bascule_authz::CREATOR;
use bascule_model::arn::Arn;
use bascule_model::limits::TARGETS_CALL_LIMIT_ENTRIES;
use bascule_model::rule;
use bascule_permissions::operation::OperationRequest;
use bascule_permissions::rules::{NewTarget, pass_role_accesses, put_targets};
use bascule_permissions::target_use::TargetUse;
use bascule_permissions::updates::Update;
use bascule_permissions::{Access, Accesses, literals, requires_permission};
use bascule_statemachine::control::rule_digest::RuleSettings;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    DescribeRule | DisableRule | DeleteRule: scope.rule(&request.event_bus_name, &request.name);
    ListRules | ListRuleNamesByTarget: scope.rules(&request.event_bus_name);
    TestEventPattern: scope.everything();
    ListTargetsByRule: scope.rule(&request.event_bus_name, &request.rule);
    EnableRule: scope.rule(&request.event_bus_name, &request.name)
        => Accesses::one(access).updating(Some(Update::EnableRule));
    RemoveTargets: scope.rule(&request.event_bus_name, &request.rule)
        => Accesses::one(access).updating(Some(Update::UseTargets(Some(request.ids.clone()), TargetUse::Remove)));
    PutRule: scope.rule(&request.event_bus_name, &request.name) => {
        let rule = request.resource(scope);
        let mut put = Access::of(Self::OPERATION, rule.clone()).with_tags(&request.tags);
        put.keys = literals::keys(&request.event_pattern);
        // For an existing rule, the stored creator is used instead.
        let tagging = Access::tagging("events:TagResource", &rule, &request.tags);
        let tagging = tagging.map(|access| access.with_text(CREATOR, &scope.account().to_string()));
        let update = Update::Rule(RuleSettings {
            pattern: request.event_pattern.clone(),
            schedule: request.schedule_expression.clone(),
            role: request.role_arn.clone(),
            state: match request.state() {
                RuleState::Unspecified | RuleState::Enabled => rule::RuleState::Enabled,
                RuleState::Disabled => rule::RuleState::Disabled,
                RuleState::EnabledWithAllCloudtrailManagementEvents => rule::RuleState::EnabledWithAllManagementEvents,
            },
        });
        let pass = pass_role_accesses([request.role_arn.as_str()], &rule, scope);
        Accesses::one(put).and(pass).and(tagging).updating(Some(update))
    };
    PutTargets: scope.rule(&request.event_bus_name, &request.rule) => {
        let rule = request.resource(scope);
        // A larger request is rejected entirely, so further targets need no authorization.
        let given = request.targets.iter().take(TARGETS_CALL_LIMIT_ENTRIES);
        let put = put_targets(given.clone().map(|target| target.arn.as_str()), &rule);
        // A target with an invalid ARN fails validation.
        let parse = |text: &str| Arn::parse("Arn", text).ok();
        let targets = given.filter_map(|target| {
            Some(NewTarget {
                id: target.id.clone(),
                arn: parse(&target.arn)?,
                role: parse(&target.role_arn),
                dead_letter: target.dead_letter_config.as_ref().and_then(|config| parse(&config.arn)),
            })
        });
        Accesses::one(put).updating(Some(Update::Targets(targets.collect())))
    };
}
