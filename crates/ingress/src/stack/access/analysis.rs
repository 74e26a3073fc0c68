//! Permissions required by policy analysis and account settings. Both cover the caller's whole account.

use bascule_api::iam::v1::{
    CheckPolicyRequest, DescribeAccountSettingsRequest, ListAccessRequest, ListFindingsRequest,
    ListUnusedAccessRequest, UpdateAccountSettingsRequest,
};

use crate::stack::access::requires_permission;

requires_permission! {
    ListAccessRequest |_request, scope| scope.everything();
    ListFindingsRequest |_request, scope| scope.everything();
    ListUnusedAccessRequest |_request, scope| scope.everything();
    CheckPolicyRequest |_request, scope| scope.everything();
    DescribeAccountSettingsRequest |_request, scope| scope.everything();
    UpdateAccountSettingsRequest |_request, scope| scope.everything();
}
