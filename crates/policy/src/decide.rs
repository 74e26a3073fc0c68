//! Makes the authorization decision by evaluating each policy layer in IAM's order. A cross-account request must be
//! allowed by both accounts.
//!
//! Sources: `reference_policies_evaluation-logic`, `reference_policies_evaluation-logic-cross-account`,
//! `orgs_manage_policies_scps_evaluation`, `orgs_manage_policies_rcps_evaluation`.

use std::sync::Arc;

use crate::decision::{Decision, Denial, Grant, Layer, StatementRef};
use crate::index::RequestHashes;
use crate::kind::DocumentKind;
use crate::meter::MeteredRequest;
use crate::policy::{DenyCause, Policy, PrincipalMatch};
use crate::request::{PrincipalKind, Request};

/// The control policies attached to one root, unit or account. Every level must allow the request.
pub type ControlLevel = Box<[Arc<Policy>]>;

/// All policies that apply to one decision.
#[derive(Debug, Clone, Copy, Default)]
pub struct Layers<'a> {
    /// Service control policies, from the organization root down to the caller's account. Empty for the management
    /// account, or if there is no organization.
    pub scps: &'a [ControlLevel],
    /// Resource control policies from the organization root down to the resource's account.
    pub rcps: &'a [ControlLevel],
    /// The resource's policies. A deny in any of them wins.
    pub resource: &'a [Arc<Policy>],
    /// Whether the resource's policies must allow same-account requests.
    pub consent: Consent,
    /// The caller's inline, managed and group policies.
    pub identity: &'a [Arc<Policy>],
    /// The caller's boundary, if it has one.
    pub boundary: Option<&'a Policy>,
    /// The session policies, if any were passed when the session was created. At least one must allow.
    pub session: Option<&'a [Arc<Policy>]>,
}

/// Whether a same-account request needs an allow from the resource's policies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Consent {
    /// An identity policy of the same account is enough.
    #[default]
    Either,
    /// The resource's policy must also allow the request. This applies to the trust policies of roles.
    Explicit,
}

/// Decides a request. This never fails: if a statement cannot be evaluated, a `Deny` applies and an `Allow` does not.
/// Work is bounded by [`DECISION_LIMIT_STEPS`](crate::limits::DECISION_LIMIT_STEPS). Memory is allocated only for a
/// variable that stands for a whole ARN operand or is compared case-insensitively.
pub fn decide<'a>(request: &Request<'_>, layers: &Layers<'a>) -> Decision<'a> {
    match evaluate(request, layers) {
        Ok(grant) => Decision::Allowed(grant),
        Err(denial) => Decision::Denied(denial),
    }
}

fn evaluate<'a>(request: &Request<'_>, layers: &Layers<'a>) -> Result<Grant<'a>, Denial<'a>> {
    let evaluator = LayerEvaluator {
        request: MeteredRequest::of(request, layers.boundary.is_some()),
        request_hashes: RequestHashes::of(request),
    };
    // Federated callers and senders in other regions are decided like services: they have no account or policies here.
    let is_service = matches!(
        request.principal.kind,
        PrincipalKind::Service { .. } | PrincipalKind::Federated { .. } | PrincipalKind::Regional { .. }
    );
    // Service control policies do not apply to service principals.
    let scps = if is_service { &[][..] } else { layers.scps };
    // Evaluate every layer first, because an explicit deny overrides all allows.
    let scp = evaluator.levels(Layer::Scp, scps)?;
    let rcp = evaluator.levels(Layer::Rcp, layers.rcps)?;
    let resource = evaluator.layer(Layer::Resource, layers.resource.iter().map(|policy| &**policy))?;
    let caller = CallerPermissions {
        identity: evaluator.layer(Layer::Identity, layers.identity.iter().map(|policy| &**policy))?,
        boundary: evaluator.optional(Layer::Boundary, layers.boundary.map(std::iter::once))?,
        session: evaluator.optional(Layer::Session, layers.session.map(|all| all.iter().map(|policy| &**policy)))?,
    };
    scp?;
    rcp?;
    let consents = resource.map(|(source, _)| source);
    let implicit = Denial::Implicit { layer: Layer::Resource, level: None };
    if is_service {
        // Services have no policies of their own.
        return consents.map(|source| Grant { identity: None, resource: Some(source) }).ok_or(implicit);
    }
    if request.principal.account != Some(request.resource.account) {
        let resource = Some(consents.ok_or(implicit)?);
        return Ok(Grant { identity: caller.allows(request)?, resource });
    }
    match resource {
        Some((source, PrincipalMatch::Direct)) => Ok(Grant { identity: None, resource: Some(source) }),
        Some((source, PrincipalMatch::Role)) => {
            caller.limits_allow()?;
            Ok(Grant { identity: None, resource: Some(source) })
        }
        None if layers.consent == Consent::Explicit => Err(implicit),
        // A resource policy that names only the account delegates to that account's identity policies.
        Some((_, PrincipalMatch::Account)) | None => {
            Ok(Grant { identity: caller.allows(request)?, resource: consents })
        }
    }
}

/// What the caller's own policies allow.
struct CallerPermissions<'a> {
    identity: Option<(StatementRef<'a>, PrincipalMatch)>,
    boundary: LayerResult<'a>,
    session: LayerResult<'a>,
}

/// The result of a layer that can only restrict permissions.
type LayerResult<'a> = Result<(), Denial<'a>>;

impl<'a> CallerPermissions<'a> {
    fn allows(&self, request: &Request<'_>) -> Result<Option<StatementRef<'a>>, Denial<'a>> {
        let identity = self.identity.map(|(source, _)| source);
        // The root user needs no identity policy.
        let is_root = matches!(request.principal.kind, PrincipalKind::Root { .. });
        if identity.is_none() && !is_root {
            return Err(Denial::Implicit { layer: Layer::Identity, level: None });
        }
        self.limits_allow()?;
        Ok(identity)
    }

    fn limits_allow(&self) -> LayerResult<'a> {
        self.boundary?;
        self.session
    }
}

struct LayerEvaluator<'q, 'r> {
    request: MeteredRequest<'q, 'r>,
    request_hashes: RequestHashes,
}

impl LayerEvaluator<'_, '_> {
    /// Returns the layer's allowing statement with the most direct principal match, or `Err` if a statement denies.
    fn layer<'a>(
        &self,
        layer: Layer,
        policies: impl Iterator<Item = &'a Policy>,
    ) -> Result<Option<(StatementRef<'a>, PrincipalMatch)>, Denial<'a>> {
        let mut best: Option<(StatementRef<'a>, PrincipalMatch)> = None;
        for policy in policies {
            if !is_valid_in_layer(layer, policy.kind()) {
                return Err(Denial::Unusable { layer, policy });
            }
            let judgement = policy.evaluate(&self.request, &self.request_hashes);
            let source = |statement| StatementRef { layer, policy, statement };
            match judgement.deny {
                None => {}
                Some(DenyCause::Statement(at)) => return Err(Denial::Explicit(source(at))),
                Some(DenyCause::Indeterminate(at)) => return Err(Denial::Indeterminate(source(at))),
                Some(DenyCause::Unreadable) => return Err(Denial::Unusable { layer, policy }),
            }
            if let Some((at, reach)) = judgement.allow
                && best.is_none_or(|(_, before)| before < reach)
            {
                best = Some((source(at), reach));
            }
        }
        Ok(best)
    }

    /// Evaluates control policies. The outer `Err` is an explicit deny; the inner `Err` is the first level without an
    /// allow.
    fn levels<'a>(&self, layer: Layer, levels: &'a [ControlLevel]) -> Result<LayerResult<'a>, Denial<'a>> {
        let mut all = Ok(());
        for (at, level) in levels.iter().enumerate() {
            if self.layer(layer, level.iter().map(|policy| &**policy))?.is_none() && all.is_ok() {
                all = Err(Denial::Implicit { layer, level: Some(at) });
            }
        }
        Ok(all)
    }

    /// Evaluates a layer that restricts permissions only if it is present.
    fn optional<'a>(
        &self,
        layer: Layer,
        policies: Option<impl Iterator<Item = &'a Policy>>,
    ) -> Result<LayerResult<'a>, Denial<'a>> {
        let Some(policies) = policies else { return Ok(Ok(())) };
        let allowed = self.layer(layer, policies)?.is_some();
        Ok(if allowed { Ok(()) } else { Err(Denial::Implicit { layer, level: None }) })
    }
}

/// Returns whether a policy kind is valid in a layer. An identity policy used as a resource policy, for example, would
/// apply to everyone.
pub(crate) const fn is_valid_in_layer(layer: Layer, kind: DocumentKind) -> bool {
    matches!(
        (layer, kind),
        (Layer::Scp, DocumentKind::Scp)
            | (Layer::Rcp, DocumentKind::Rcp)
            | (Layer::Resource, DocumentKind::Resource | DocumentKind::Trust)
            | (Layer::Identity, DocumentKind::Identity)
            // A managed policy can also be a session policy or a permissions boundary.
            | (Layer::Boundary, DocumentKind::Boundary | DocumentKind::Identity)
            | (Layer::Session, DocumentKind::Session | DocumentKind::Identity)
    )
}
