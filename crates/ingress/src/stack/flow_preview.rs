//! Decides a call that nobody makes, to tell whom the permissions on the flow of events would refuse.

use std::sync::Arc;

use bascule_authz::{Caller, Requirement};
use bascule_model::time::Millis;
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::{Access, Accesses};
use bascule_view::View;

use crate::routes::{self, Feature};
use crate::stack::authorization::AuthzSnapshot;

/// A principal in one view.
pub struct FlowPreview {
    features: &'static [Feature],
    snapshot: AuthzSnapshot,
}

/// A request, prepared for all principals of one account.
pub struct SampleCall {
    /// Its operation.
    pub operation: Operation,
    accesses: Accesses,
}

impl SampleCall {
    /// Gives it the effects of another call on the same resource.
    pub fn with_effects_of(mut self, other: &Self) -> Self {
        self.accesses.flow.clone_from(&other.accesses.flow);
        self
    }

    /// Its main resource.
    pub fn arn(&self) -> &str {
        &self.accesses.first.resource.arn
    }
}

impl FlowPreview {
    /// Returns `None` for a caller without an account, and before the cluster is initialized.
    pub fn new(features: &'static [Feature], view: &Arc<View>, caller: &Caller, now: Millis) -> Option<Self> {
        let scope = view.cluster.as_ref()?.scope.of_account(caller.account()?);
        Some(Self { features, snapshot: AuthzSnapshot::of_caller(Arc::clone(view), caller.clone(), scope, now) })
    }

    /// Prepares a request. Its permissions come from its feature, on which the caller need not depend.
    pub fn sample<Q: OperationRequest>(&self, request: &Q) -> SampleCall {
        let (operation, scope) = (Q::OPERATION, self.snapshot.request_scope());
        let accesses = routes::required(self.features, operation, request, &scope);
        // The daemon does not compile unless a feature serves each operation.
        let accesses = accesses.unwrap_or_else(|| Accesses::one(Access::of(operation, scope.everything())));
        SampleCall { operation, accesses }
    }

    /// Whether the principal has the call's own action. The rest of a sample is made up, so it is not checked.
    pub fn may_call(&self, call: &SampleCall) -> bool {
        self.snapshot.preview(&call.accesses.first).is_ok()
    }

    /// Returns the first missing permission of those that an earlier release did not check, with the reason.
    pub fn refusal(&self, call: &SampleCall) -> Option<String> {
        let mut all = self.snapshot.flow_accesses(&call.accesses);
        all.extend(
            self.snapshot.stored_accesses(&call.accesses).into_iter().filter(|it| it.requirement != Requirement::Allow),
        );
        all.extend(call.accesses.iter().filter(|it| it.requirement != Requirement::Allow).cloned());
        // The call's own action can bring a permission on a key with it.
        all.push(Access::clone(&call.accesses.first));
        all.iter().find_map(|access @ Access { action, resource, .. }| {
            let why = self.snapshot.preview(access).err()?.public_reason;
            Some(format!("it needs {action} on `{}`: {why}", resource.arn))
        })
    }
}
