//! The permissions to put a rule's targets and to pass their roles.

use std::collections::BTreeSet;

use bascule_authz::target_authz::PIPES_SERVICE;
use bascule_model::arn::Arn;
use bascule_model::target::Route;
use bascule_targets::route;
use bascule_view::View;

use crate::operation::Operation;
use crate::target_use::{TargetUse, UsedTarget};
use crate::updates::stored_rule;
use crate::{Access, ConditionKeyValue, NamedResource, RequestScope};

/// The service principal that assumes the roles of rules and targets.
const PASSED_TO: &str = "events.amazonaws.com";

/// A target in a request.
#[derive(Debug, Clone)]
pub struct NewTarget {
    /// Its id.
    pub id: String,
    /// What it invokes.
    pub arn: Arn,
    /// Its own role.
    pub role: Option<Arn>,
    /// Its dead-letter queue.
    pub dead_letter: Option<Arn>,
}

impl NewTarget {
    /// Returns what putting it on the rule `on` needs besides `events:PutTargets`.
    pub(super) fn accesses(&self, on: &NamedResource, view: &View, scope: &RequestScope) -> Vec<Access> {
        let rule = stored_rule(on, view);
        let lane = rule.and_then(|rule| rule.targets.get(&self.id));
        let stored = lane.map(|lane| &lane.target);
        let target = UsedTarget {
            source: on.clone(),
            account: scope.account(),
            arn: &self.arn,
            route: route::resolve(view, on.owner, &self.arn, stored).unwrap_or(Route::Recorded),
            role: self.role.as_ref(),
            role_of_rule: rule.and_then(|rule| rule.settings.role.as_ref()),
            dead_letter: self.dead_letter.as_ref(),
        };
        let mut all = target.accesses(TargetUse::Configure, view, scope);
        all.extend(
            lane.into_iter()
                .flat_map(|old| UsedTarget::stored(old, view, scope).accesses(TargetUse::Remove, view, scope)),
        );
        all
    }
}

/// Returns the permission to put targets with these ARNs.
pub fn put_targets<'t>(arns: impl IntoIterator<Item = &'t str>, rule: &NamedResource) -> Access {
    let arns = ConditionKeyValue::Texts(arns.into_iter().map(RequestScope::target).collect());
    Access::of(Operation::PutTargets, rule.clone()).with("events:TargetArn", arns)
}

/// Returns the `iam:PassRole` permission for each role, naming the service and rule that will use the role.
pub fn pass_role_accesses<'r>(
    roles: impl IntoIterator<Item = &'r str>,
    rule: &NamedResource,
    request_scope: &RequestScope,
) -> Vec<Access> {
    let roles: BTreeSet<&str> = roles.into_iter().filter(|role| !role.is_empty()).collect();
    let service = if rule.arn.split(':').nth(2) == Some("pipes") { PIPES_SERVICE } else { PASSED_TO };
    let pass = roles.into_iter().map(|role| {
        Access::to("iam:PassRole", request_scope.passed_role(role))
            .with_text("iam:PassedToService", service)
            .with_text("iam:AssociatedResourceArn", &rule.arn)
    });
    pass.collect()
}
