//! When a policy is stored, warns about any parts of it that have no effect.

use bascule_api::v1::PolicyWarning;
use bascule_policy::lint::{self, Finding};
use bascule_routing::view::View;
use bascule_statemachine::codec::control::Kind;

/// Returns the warnings for a policy document in this cluster.
pub(crate) fn of(document: &str, view: &View) -> Vec<PolicyWarning> {
    let scope = view.cluster.as_ref().map(|cluster| &cluster.scope);
    lint::findings(document, scope).into_iter().map(warning).collect()
}

/// Returns the warnings for the policy that a command stores, if it stores one.
pub(crate) fn of_command(kind: &Kind, view: &View) -> Vec<PolicyWarning> {
    document(kind).map_or_else(Vec::new, |document| of(document, view))
}

fn document(kind: &Kind) -> Option<&str> {
    match kind {
        Kind::CreatePolicy(create) => Some(&create.document),
        Kind::CreatePolicyVersion(create) => Some(&create.document),
        Kind::PutInlinePolicy(put) => Some(&put.document),
        Kind::PutResourcePolicy(put) => Some(&put.document),
        Kind::CreateRole(create) => Some(&create.trust),
        Kind::UpdateRole(update) => update.trust.as_deref(),
        _ => None,
    }
}

fn warning(finding: Finding) -> PolicyWarning {
    let Finding { code, place, value, message } = finding;
    PolicyWarning { code: code.name().to_owned(), place, value, message }
}
