//! Handles the Organizations API: the tree of units and accounts, and its control policies.
//!
//! In: validated `bascule.iam.v1.Organizations` requests.
//! Out: responses built from the view's IAM index or from a proposal's result.
//! Never: enforcing that only the management account changes the tree (the state machine does that).

mod control_policies;
mod shown;
mod tree;

use bascule_api::iam::v1::{
    AttachControlPolicyRequest, AttachControlPolicyResponse, CloseAccountRequest, CloseAccountResponse,
    CreateAccountRequest, CreateAccountResponse, CreateControlPolicyRequest, CreateControlPolicyResponse,
    CreateOrganizationalUnitRequest, CreateOrganizationalUnitResponse, DeleteControlPolicyRequest,
    DeleteControlPolicyResponse, DeleteOrganizationalUnitRequest, DeleteOrganizationalUnitResponse,
    DescribeAccountRequest, DescribeAccountResponse, DescribeControlPolicyRequest, DescribeControlPolicyResponse,
    DescribeOrganizationRequest, DescribeOrganizationResponse, DetachControlPolicyRequest, DetachControlPolicyResponse,
    ListAccountsRequest, ListAccountsResponse, ListControlPoliciesRequest, ListControlPoliciesResponse,
    ListOrganizationalUnitsRequest, ListOrganizationalUnitsResponse, MoveAccountRequest, MoveAccountResponse,
    ReopenAccountRequest, ReopenAccountResponse, UpdateControlPolicyRequest, UpdateControlPolicyResponse,
    UpdateOrganizationalUnitRequest, UpdateOrganizationalUnitResponse,
};
use bascule_api::status::Refusal;

use crate::family::{Front, Handle};
use crate::stack::Incoming;

impl Handle<DescribeOrganizationRequest> for Front {
    type Answer = DescribeOrganizationResponse;

    async fn handle(&self, request: Incoming<DescribeOrganizationRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_describe, |checked| self.describe_the_organization(checked)).await
    }
}

impl Handle<CreateOrganizationalUnitRequest> for Front {
    type Answer = CreateOrganizationalUnitResponse;

    async fn handle(&self, request: Incoming<CreateOrganizationalUnitRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_create_unit, |checked| self.create_a_unit(checked)).await
    }
}

impl Handle<UpdateOrganizationalUnitRequest> for Front {
    type Answer = UpdateOrganizationalUnitResponse;

    async fn handle(&self, request: Incoming<UpdateOrganizationalUnitRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let (organizational_unit, control_index) = self.change_a_unit(checked).await?;
            Ok(UpdateOrganizationalUnitResponse { organizational_unit, control_index })
        };
        self.stack.run(request, tree::check_update_unit, work).await
    }
}

impl Handle<DeleteOrganizationalUnitRequest> for Front {
    type Answer = DeleteOrganizationalUnitResponse;

    async fn handle(&self, request: Incoming<DeleteOrganizationalUnitRequest>) -> Result<Self::Answer, Refusal> {
        let work =
            async |checked| Ok(DeleteOrganizationalUnitResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, tree::check_delete_unit, work).await
    }
}

impl Handle<ListOrganizationalUnitsRequest> for Front {
    type Answer = ListOrganizationalUnitsResponse;

    async fn handle(&self, request: Incoming<ListOrganizationalUnitsRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_list_units, |checked| self.list_the_units(checked)).await
    }
}

impl Handle<CreateAccountRequest> for Front {
    type Answer = CreateAccountResponse;

    async fn handle(&self, request: Incoming<CreateAccountRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_create_account, |checked| self.create_an_account(checked)).await
    }
}

impl Handle<DescribeAccountRequest> for Front {
    type Answer = DescribeAccountResponse;

    async fn handle(&self, request: Incoming<DescribeAccountRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_describe_account, |checked| self.describe_an_account(checked)).await
    }
}

impl Handle<ListAccountsRequest> for Front {
    type Answer = ListAccountsResponse;

    async fn handle(&self, request: Incoming<ListAccountsRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_list_accounts, |checked| self.list_the_accounts(checked)).await
    }
}

impl Handle<MoveAccountRequest> for Front {
    type Answer = MoveAccountResponse;

    async fn handle(&self, request: Incoming<MoveAccountRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let (account, control_index) = self.change_an_account(checked).await?;
            Ok(MoveAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_move_account, work).await
    }
}

impl Handle<CloseAccountRequest> for Front {
    type Answer = CloseAccountResponse;

    async fn handle(&self, request: Incoming<CloseAccountRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let (account, control_index) = self.change_an_account(checked).await?;
            Ok(CloseAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_close_account, work).await
    }
}

impl Handle<ReopenAccountRequest> for Front {
    type Answer = ReopenAccountResponse;

    async fn handle(&self, request: Incoming<ReopenAccountRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let (account, control_index) = self.change_an_account(checked).await?;
            Ok(ReopenAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_reopen_account, work).await
    }
}

impl Handle<CreateControlPolicyRequest> for Front {
    type Answer = CreateControlPolicyResponse;

    async fn handle(&self, request: Incoming<CreateControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, control_policies::check_create, |checked| self.create_a_control_policy(checked)).await
    }
}

impl Handle<UpdateControlPolicyRequest> for Front {
    type Answer = UpdateControlPolicyResponse;

    async fn handle(&self, request: Incoming<UpdateControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, control_policies::check_update, |checked| self.update_a_control_policy(checked)).await
    }
}

impl Handle<DescribeControlPolicyRequest> for Front {
    type Answer = DescribeControlPolicyResponse;

    async fn handle(&self, request: Incoming<DescribeControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = |checked| self.describe_a_control_policy(checked);
        self.stack.run(request, control_policies::check_describe, work).await
    }
}

impl Handle<ListControlPoliciesRequest> for Front {
    type Answer = ListControlPoliciesResponse;

    async fn handle(&self, request: Incoming<ListControlPoliciesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, control_policies::check_list, |checked| self.list_the_control_policies(checked)).await
    }
}

impl Handle<DeleteControlPolicyRequest> for Front {
    type Answer = DeleteControlPolicyResponse;

    async fn handle(&self, request: Incoming<DeleteControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            Ok(DeleteControlPolicyResponse { control_index: self.delete_a_control_policy(checked).await? })
        };
        self.stack.run(request, control_policies::check_delete, work).await
    }
}

impl Handle<AttachControlPolicyRequest> for Front {
    type Answer = AttachControlPolicyResponse;

    async fn handle(&self, request: Incoming<AttachControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(AttachControlPolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, control_policies::check_attach, work).await
    }
}

impl Handle<DetachControlPolicyRequest> for Front {
    type Answer = DetachControlPolicyResponse;

    async fn handle(&self, request: Incoming<DetachControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(DetachControlPolicyResponse { control_index: self.act(checked).await?.index() });
        self.stack.run(request, control_policies::check_detach, work).await
    }
}
