//! Handles the Organizations API: the tree of units and accounts, and its control policies.
//!
//! In: validated `bascule.iam.v1.Organizations` requests.
//! Out: responses built from the view's IAM index or from a proposal's result.
//! Never: enforcing that only the management account changes the tree (the state machine does that).

mod control_policies;
mod to_api;
mod tree;

use bascule_api::iam::v1::{
    AttachControlPolicyRequest, AttachControlPolicyResponse, CloseAccountRequest, CloseAccountResponse,
    CreateAccountRequest, CreateControlPolicyRequest, CreateOrganizationalUnitRequest, DeleteControlPolicyRequest,
    DeleteControlPolicyResponse, DeleteOrganizationalUnitRequest, DeleteOrganizationalUnitResponse,
    DescribeAccountRequest, DescribeControlPolicyRequest, DescribeOrganizationRequest, DetachControlPolicyRequest,
    DetachControlPolicyResponse, ListAccountsRequest, ListControlPoliciesRequest, ListOrganizationalUnitsRequest,
    MoveAccountRequest, MoveAccountResponse, ReopenAccountRequest, ReopenAccountResponse, UpdateControlPolicyRequest,
    UpdateOrganizationalUnitRequest, UpdateOrganizationalUnitResponse,
};
use bascule_ingress::handlers;
use bascule_ingress::routes::RequestHandler;
use bascule_ingress::stack::{Answer, Incoming};

use crate::Handlers;

handlers! {
    DescribeOrganizationRequest: tree::check_describe => handle_describe_organization;
    CreateOrganizationalUnitRequest: tree::check_create_unit => handle_create_unit;
    ListOrganizationalUnitsRequest: tree::check_list_units => handle_list_units;
    CreateAccountRequest: tree::check_create_account => handle_create_account;
    DescribeAccountRequest: tree::check_describe_account => handle_describe_account;
    ListAccountsRequest: tree::check_list_accounts => handle_list_accounts;
    CreateControlPolicyRequest: control_policies::check_create => handle_create_control_policy;
    UpdateControlPolicyRequest: control_policies::check_update => handle_update_control_policy;
    DescribeControlPolicyRequest: control_policies::check_describe => handle_describe_control_policy;
    ListControlPoliciesRequest: control_policies::check_list => handle_list_control_policies;
}

impl RequestHandler<UpdateOrganizationalUnitRequest> for Handlers {
    fn handle(
        &self,
        request: Incoming<UpdateOrganizationalUnitRequest>,
    ) -> Answer<'_, UpdateOrganizationalUnitRequest> {
        let work = async |validated| {
            let (organizational_unit, control_index) = self.handle_change_unit(validated).await?;
            Ok(UpdateOrganizationalUnitResponse { organizational_unit, control_index })
        };
        self.stack.run(request, tree::check_update_unit, work)
    }
}

impl RequestHandler<DeleteOrganizationalUnitRequest> for Handlers {
    fn handle(
        &self,
        request: Incoming<DeleteOrganizationalUnitRequest>,
    ) -> Answer<'_, DeleteOrganizationalUnitRequest> {
        let work = async |validated| {
            Ok(DeleteOrganizationalUnitResponse { control_index: self.apply_iam_change(validated).await?.index() })
        };
        self.stack.run(request, tree::check_delete_unit, work)
    }
}

impl RequestHandler<MoveAccountRequest> for Handlers {
    fn handle(&self, request: Incoming<MoveAccountRequest>) -> Answer<'_, MoveAccountRequest> {
        let work = async |validated| {
            let (account, control_index) = self.handle_change_account(validated).await?;
            Ok(MoveAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_move_account, work)
    }
}

impl RequestHandler<CloseAccountRequest> for Handlers {
    fn handle(&self, request: Incoming<CloseAccountRequest>) -> Answer<'_, CloseAccountRequest> {
        let work = async |validated| {
            let (account, control_index) = self.handle_change_account(validated).await?;
            Ok(CloseAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_close_account, work)
    }
}

impl RequestHandler<ReopenAccountRequest> for Handlers {
    fn handle(&self, request: Incoming<ReopenAccountRequest>) -> Answer<'_, ReopenAccountRequest> {
        let work = async |validated| {
            let (account, control_index) = self.handle_change_account(validated).await?;
            Ok(ReopenAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_reopen_account, work)
    }
}

impl RequestHandler<DeleteControlPolicyRequest> for Handlers {
    fn handle(&self, request: Incoming<DeleteControlPolicyRequest>) -> Answer<'_, DeleteControlPolicyRequest> {
        let work = async |validated| {
            Ok(DeleteControlPolicyResponse { control_index: self.handle_delete_control_policy(validated).await? })
        };
        self.stack.run(request, control_policies::check_delete, work)
    }
}

impl RequestHandler<AttachControlPolicyRequest> for Handlers {
    fn handle(&self, request: Incoming<AttachControlPolicyRequest>) -> Answer<'_, AttachControlPolicyRequest> {
        let work = async |validated| {
            let result = self.apply_iam_change(validated).await?;
            let warnings = control_policies::spared_account(&result.changed.view, &result.name).into_iter().collect();
            Ok(AttachControlPolicyResponse { warnings, control_index: result.index() })
        };
        self.stack.run(request, control_policies::check_attach, work)
    }
}

impl RequestHandler<DetachControlPolicyRequest> for Handlers {
    fn handle(&self, request: Incoming<DetachControlPolicyRequest>) -> Answer<'_, DetachControlPolicyRequest> {
        let work = async |validated| {
            Ok(DetachControlPolicyResponse { control_index: self.apply_iam_change(validated).await?.index() })
        };
        self.stack.run(request, control_policies::check_detach, work)
    }
}
