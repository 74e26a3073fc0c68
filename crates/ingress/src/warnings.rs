//! When a policy is stored, warns about any parts of it that have no effect.

use bascule_api::v1::PolicyWarning;
use bascule_policy::lint::{self, Finding};
use bascule_routing::view::View;

/// Returns the warnings for a policy document in this cluster.
pub(crate) fn of(document: &str, view: &View) -> Vec<PolicyWarning> {
    let scope = view.cluster.as_ref().map(|cluster| &cluster.scope);
    lint::findings(document, scope).into_iter().map(warning).collect()
}

fn warning(finding: Finding) -> PolicyWarning {
    let Finding { code, place, value, message } = finding;
    PolicyWarning { code: code.name().to_owned(), place, value, message }
}
