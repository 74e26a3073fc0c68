//! Decides whether a delivery may use the connection of its target.
//!
//! A `Deny` holds for every kind of target. A target with AWS credentials and without a role also needs an `Allow` in
//! the connection's policy, because those credentials may reach far more than its users should.

use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::target::Route;
use bascule_policy::decision::Denial;
use bascule_policy::request::{Value, Values};
use bascule_policy::{Decision, Layers, decide};
use bascule_statemachine::codec::control::keys;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::SERVICE_DESTINATION;
use bascule_view::{Connection, Resource, View, builtin_policies};

use super::{SourceRule, TargetDenial, USE_CONNECTION};
use crate::{AuthzRequest, Caller, ResourceRef, key_use, via_service, with_request};

/// Returns the connection whose credentials a target with this ARN and route uses.
#[must_use]
pub fn connection_of<'a>(view: &'a View, target: &Arn, route: Route) -> Option<&'a Arc<Connection>> {
    // The source of a pipe is named by its connection.
    if let Some(name) = target.resource_of("events", "connection") {
        return view.connection(view.account_here(target)?, name);
    }
    view.connection_by_uid(route.connection().or_else(|| destination(view, target)?.reference("connection"))?)
}

/// Returns the API destination or service destination with this ARN.
pub(super) fn destination<'a>(view: &'a View, arn: &Arn) -> Option<&'a Arc<Resource>> {
    match arn.resource_of("bascule", "target") {
        Some(name) => view.resource(SERVICE_DESTINATION.kind, view.account_here(arn)?, name),
        None => view.destination_of(arn),
    }
}

impl SourceRule {
    /// `invocation` asks for the target's action on its ARN.
    pub(super) fn authorize_connection(
        &self,
        view: &View,
        caller: &Caller,
        invocation: &AuthzRequest<'_>,
        (target, route): (&Arn, Route),
    ) -> Result<(), TargetDenial> {
        let (Some(connection), Some(cluster)) = (connection_of(view, target, route), &view.cluster) else {
            return Ok(());
        };
        let (owner, on) = (connection.account, ResourceRef::Connection(connection.name.as_str()));
        let arn = Arn::connection(&cluster.scope.of_account(owner), &connection.name).to_string();
        let mut keys = self.source();
        keys.push(("events:TargetArn", Values::One(Value::Text(invocation.arn))));
        let question = AuthzRequest { action: USE_CONNECTION, arn: &arn, owner, on, keys: &keys, ..*invocation };
        if route != Route::Local || connection.claim.is_some() {
            self.check_consent(view, caller, &question)?;
        }
        if !view.has(Feature::DenyEverywhere) {
            return Ok(());
        }
        self.check_not_denied(view, caller, &question)?;
        // The service itself uses keys without a permission, as it does for buses and queues.
        let Some(key) = view.keys.key_of(connection.uid).filter(|_| self.role.is_some()) else { return Ok(()) };
        let (arn, on) = (key.arn(&cluster.scope), ResourceRef::Resource { kind: keys::KIND, name: &key.name });
        let via = via_service(view, question.arn);
        let via = via.as_ref().map(|(key, service)| (*key, Values::One(Value::Text(service))));
        let keys: Vec<_> = question.keys.iter().copied().chain(via).collect();
        let decrypt =
            AuthzRequest { action: key_use::DECRYPT, arn: &arn, owner: key.account, on, keys: &keys, ..question };
        self.check_not_denied(view, caller, &decrypt)
    }

    /// The events service needs the connection's consent. A role needs none, but the connection can deny it.
    fn check_consent(&self, view: &View, caller: &Caller, question: &AuthzRequest<'_>) -> Result<(), TargetDenial> {
        let identity = if self.role.is_some() { builtin_policies::administrator().to_vec() } else { Vec::new() };
        with_request(view, caller, question, |request, layers| {
            let layers =
                Layers { rcps: layers.rcps, resource: layers.resource, identity: &identity, ..Layers::default() };
            match decide(request, &layers) {
                Decision::Allowed(_) => Ok(()),
                Decision::Denied(denial) => Err(self.to_denial(question, request, &layers, &denial)),
            }
        })
    }

    pub(super) fn check_not_denied(
        &self,
        view: &View,
        caller: &Caller,
        question: &AuthzRequest<'_>,
    ) -> Result<(), TargetDenial> {
        with_request(view, caller, question, |request, layers| match decide(request, layers) {
            Decision::Allowed(_) | Decision::Denied(Denial::Implicit { .. }) => Ok(()),
            Decision::Denied(denial) => Err(self.to_denial(question, request, layers, &denial)),
        })
    }
}
