//! Permissions required by AssumeRole, GetCallerIdentity and policy simulation.

use bascule_api::iam::v1::{AssumeRoleRequest, GetCallerIdentityRequest, SimulatePrincipalPolicyRequest};

use crate::limits::SIMULATION_LIMIT_RESOURCES;
use crate::operation::OperationRequest;
use crate::stack::access::{Access, Accesses, NamedResource, RequestScope, RequiresPermissions, requires_permission};

requires_permission! {
    SimulatePrincipalPolicyRequest |request, asking| {
        let principal = asking.by_arn(&request.policy_source_arn);
        let resources = &request.resource_arns;
        // A resource owner may simulate another account's principal, but sees only the owner's side of the decision.
        let about_own = (1..=SIMULATION_LIMIT_RESOURCES).contains(&resources.len())
            && resources.iter().all(|arn| asking.is_own(&asking.simulated(arn)));
        if about_own { asking.as_own(principal) } else { principal }
    };
}

/// Needs no permission and cannot be denied, as in AWS (`API_GetCallerIdentity`): callers must always be able to find
/// out who they are.
impl RequiresPermissions for GetCallerIdentityRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.everything()
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        Accesses::one(Access::of(Self::OPERATION, self.resource(request_scope))).free()
    }
}

impl RequiresPermissions for AssumeRoleRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.role_by_arn(&self.role_arn)
    }

    /// The role must also allow setting a source identity and session tags, if the request has them.
    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let role = self.resource(request_scope);
        // Check an inherited source identity too, so that chaining cannot carry it into a role that does not allow it.
        let source_identity = request_scope.source_identity(&self.source_identity).to_owned();
        let keyed = |action: &'static str| {
            let mut access = Access::to(action, role.clone()).with_tags(&self.tags);
            let keys = [
                ("sts:ExternalId", &self.external_id),
                ("sts:RoleSessionName", &self.role_session_name),
                ("sts:SourceIdentity", &source_identity),
            ];
            for (key, text) in keys.into_iter().filter(|(_, text)| !text.is_empty()) {
                access = access.with_text(key, text);
            }
            access
        };
        let who = (!source_identity.is_empty()).then(|| keyed("sts:SetSourceIdentity"));
        let tagged = (!self.tags.is_empty()).then(|| keyed("sts:TagSession"));
        Accesses::one(keyed(Self::OPERATION.action())).and(who.into_iter().chain(tagged))
    }
}
