//! The permissions that this feature's requests need.

use bascule_permissions::requires_permission;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    DescribeQuotas: scope.everything();
    UpdateQuotas | UpdateAccountQuotas: scope.cluster();
    DescribeQuotaUsage: if request.all_accounts { scope.cluster() } else { scope.everything() };
}
