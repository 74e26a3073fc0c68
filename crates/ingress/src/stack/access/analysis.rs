//! Permissions required by policy analysis and account settings. Both cover the caller's whole account.

use bascule_api::iam::v1::{
    CheckPolicyRequest, DescribeAccountSettingsRequest, ListAccessRequest, ListFindingsRequest,
    ListUnusedAccessRequest, UpdateAccountSettingsRequest,
};

use crate::stack::access::requires_permission;

requires_permission! {
    ListAccessRequest ListAccess |_request, scope| scope.everything();
    ListFindingsRequest ListFindings |_request, scope| scope.everything();
    ListUnusedAccessRequest ListUnusedAccess |_request, scope| scope.everything();
    CheckPolicyRequest CheckPolicy |_request, scope| scope.everything();
    DescribeAccountSettingsRequest DescribeAccountSettings |_request, scope| scope.everything();
    UpdateAccountSettingsRequest UpdateAccountSettings |_request, scope| scope.everything();
}
