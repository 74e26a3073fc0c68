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

use crate::handlers::{ApiService, RequestHandler};
use crate::stack::Incoming;

impl RequestHandler<DescribeOrganizationRequest> for ApiService {
    type Answer = DescribeOrganizationResponse;

    async fn handle(&self, request: Incoming<DescribeOrganizationRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_describe, |validated| self.handle_describe_organization(validated)).await
    }
}

impl RequestHandler<CreateOrganizationalUnitRequest> for ApiService {
    type Answer = CreateOrganizationalUnitResponse;

    async fn handle(&self, request: Incoming<CreateOrganizationalUnitRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_create_unit, |validated| self.handle_create_unit(validated)).await
    }
}

impl RequestHandler<UpdateOrganizationalUnitRequest> for ApiService {
    type Answer = UpdateOrganizationalUnitResponse;

    async fn handle(&self, request: Incoming<UpdateOrganizationalUnitRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            let (organizational_unit, control_index) = self.handle_change_unit(validated).await?;
            Ok(UpdateOrganizationalUnitResponse { organizational_unit, control_index })
        };
        self.stack.run(request, tree::check_update_unit, work).await
    }
}

impl RequestHandler<DeleteOrganizationalUnitRequest> for ApiService {
    type Answer = DeleteOrganizationalUnitResponse;

    async fn handle(&self, request: Incoming<DeleteOrganizationalUnitRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            Ok(DeleteOrganizationalUnitResponse { control_index: self.apply_iam_change(validated).await?.index() })
        };
        self.stack.run(request, tree::check_delete_unit, work).await
    }
}

impl RequestHandler<ListOrganizationalUnitsRequest> for ApiService {
    type Answer = ListOrganizationalUnitsResponse;

    async fn handle(&self, request: Incoming<ListOrganizationalUnitsRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_list_units, |validated| self.handle_list_units(validated)).await
    }
}

impl RequestHandler<CreateAccountRequest> for ApiService {
    type Answer = CreateAccountResponse;

    async fn handle(&self, request: Incoming<CreateAccountRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_create_account, |validated| self.handle_create_account(validated)).await
    }
}

impl RequestHandler<DescribeAccountRequest> for ApiService {
    type Answer = DescribeAccountResponse;

    async fn handle(&self, request: Incoming<DescribeAccountRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_describe_account, |validated| self.handle_describe_account(validated)).await
    }
}

impl RequestHandler<ListAccountsRequest> for ApiService {
    type Answer = ListAccountsResponse;

    async fn handle(&self, request: Incoming<ListAccountsRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tree::check_list_accounts, |validated| self.handle_list_accounts(validated)).await
    }
}

impl RequestHandler<MoveAccountRequest> for ApiService {
    type Answer = MoveAccountResponse;

    async fn handle(&self, request: Incoming<MoveAccountRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            let (account, control_index) = self.handle_change_account(validated).await?;
            Ok(MoveAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_move_account, work).await
    }
}

impl RequestHandler<CloseAccountRequest> for ApiService {
    type Answer = CloseAccountResponse;

    async fn handle(&self, request: Incoming<CloseAccountRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            let (account, control_index) = self.handle_change_account(validated).await?;
            Ok(CloseAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_close_account, work).await
    }
}

impl RequestHandler<ReopenAccountRequest> for ApiService {
    type Answer = ReopenAccountResponse;

    async fn handle(&self, request: Incoming<ReopenAccountRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            let (account, control_index) = self.handle_change_account(validated).await?;
            Ok(ReopenAccountResponse { account, control_index })
        };
        self.stack.run(request, tree::check_reopen_account, work).await
    }
}

impl RequestHandler<CreateControlPolicyRequest> for ApiService {
    type Answer = CreateControlPolicyResponse;

    async fn handle(&self, request: Incoming<CreateControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        self.stack
            .run(request, control_policies::check_create, |validated| self.handle_create_control_policy(validated))
            .await
    }
}

impl RequestHandler<UpdateControlPolicyRequest> for ApiService {
    type Answer = UpdateControlPolicyResponse;

    async fn handle(&self, request: Incoming<UpdateControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        self.stack
            .run(request, control_policies::check_update, |validated| self.handle_update_control_policy(validated))
            .await
    }
}

impl RequestHandler<DescribeControlPolicyRequest> for ApiService {
    type Answer = DescribeControlPolicyResponse;

    async fn handle(&self, request: Incoming<DescribeControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = |validated| self.handle_describe_control_policy(validated);
        self.stack.run(request, control_policies::check_describe, work).await
    }
}

impl RequestHandler<ListControlPoliciesRequest> for ApiService {
    type Answer = ListControlPoliciesResponse;

    async fn handle(&self, request: Incoming<ListControlPoliciesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack
            .run(request, control_policies::check_list, |validated| self.handle_list_control_policies(validated))
            .await
    }
}

impl RequestHandler<DeleteControlPolicyRequest> for ApiService {
    type Answer = DeleteControlPolicyResponse;

    async fn handle(&self, request: Incoming<DeleteControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            Ok(DeleteControlPolicyResponse { control_index: self.handle_delete_control_policy(validated).await? })
        };
        self.stack.run(request, control_policies::check_delete, work).await
    }
}

impl RequestHandler<AttachControlPolicyRequest> for ApiService {
    type Answer = AttachControlPolicyResponse;

    async fn handle(&self, request: Incoming<AttachControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            Ok(AttachControlPolicyResponse { control_index: self.apply_iam_change(validated).await?.index() })
        };
        self.stack.run(request, control_policies::check_attach, work).await
    }
}

impl RequestHandler<DetachControlPolicyRequest> for ApiService {
    type Answer = DetachControlPolicyResponse;

    async fn handle(&self, request: Incoming<DetachControlPolicyRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            Ok(DetachControlPolicyResponse { control_index: self.apply_iam_change(validated).await?.index() })
        };
        self.stack.run(request, control_policies::check_detach, work).await
    }
}
