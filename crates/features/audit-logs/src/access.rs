//! The permissions that this feature's requests need.

use bascule_api::admin::v1::{AuditCategory, AuditFilter};
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::{Access, Accesses, RequestScope, requires_permission};

use crate::Handlers;

/// The data log needs a permission of its own, because its records can contain events.
fn accesses(operation: Operation, filter: Option<&AuditFilter>, scope: &RequestScope) -> Accesses {
    let lookup = Accesses::one(Access::of(operation, scope.everything()));
    let Some(filter) = filter else { return lookup };
    let reads_data = matches!(filter.category(), AuditCategory::Data | AuditCategory::All);
    let names_other = !filter.account_id.is_empty() && filter.account_id != scope.account().to_string();
    let reads_others = filter.all_accounts || names_other;
    lookup
        .and(reads_data.then(|| Access::to("bascule:ReadAuditData", scope.everything())))
        .and(reads_others.then(|| Access::to("bascule:ReadOrganizationAudit", scope.whole_cluster())))
}

requires_permission! {
    |request, scope, access|
    LookupEvents | TailAuditRecords: scope.everything() => accesses(Self::OPERATION, request.filter.as_ref(), scope);
    GetAuditPublicKey | GetAuditManifest | AcknowledgeAuditLoss: scope.whole_cluster();
    ReadAuditLog: scope.whole_cluster() => {
        Accesses::one(access)
            .and((request.log == "data").then(|| Access::to("bascule:ReadAuditData", scope.everything())))
    };
}
