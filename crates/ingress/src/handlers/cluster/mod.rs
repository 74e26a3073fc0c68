//! Handles cluster administration: nodes, groups and join tokens.
//!
//! In: validated `bascule.admin.v1.Cluster` requests.
//! Out: responses built from the view and the nodes' status; membership changes with their rebalancing plans.
//! Never: executing a plan, revealing a token twice, or deciding which node state changes are valid (the state machine
//! does that).

mod nodes;
mod rotation;
mod stop_summary;
mod to_api;
mod tokens;
mod upgrade;

use bascule_api::admin::v1::{
    CanStopNodeRequest, CanStopNodeResponse, CreateJoinTokenRequest, CreateJoinTokenResponse, DeleteJoinTokenRequest,
    DeleteJoinTokenResponse, DescribeClusterRequest, DescribeClusterResponse, DrainNodeRequest, DrainNodeResponse,
    FinishUpgradeRequest, FinishUpgradeResponse, HoldUpgradeRequest, HoldUpgradeResponse, ListJoinTokensRequest,
    ListJoinTokensResponse, ListNodesRequest, ListNodesResponse, RemoveNodeRequest, RemoveNodeResponse,
    ResumeNodeRequest, ResumeNodeResponse, ResumeUpgradeRequest, ResumeUpgradeResponse,
};
use bascule_api::status::Refusal;

use crate::handlers::{ApiService, RequestHandler};
use crate::stack::{Authorized, Incoming};

impl RequestHandler<DescribeClusterRequest> for ApiService {
    type Answer = DescribeClusterResponse;

    async fn handle(&self, request: Incoming<DescribeClusterRequest>) -> Result<Self::Answer, Refusal> {
        let check = |_: &Authorized, _: DescribeClusterRequest| Ok(());
        self.stack.run(request, check, |_| self.handle_describe_cluster()).await
    }
}

impl RequestHandler<ListNodesRequest> for ApiService {
    type Answer = ListNodesResponse;

    async fn handle(&self, request: Incoming<ListNodesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, nodes::check_list, |validated| self.handle_list_nodes(validated)).await
    }
}

impl RequestHandler<CreateJoinTokenRequest> for ApiService {
    type Answer = CreateJoinTokenResponse;

    async fn handle(&self, request: Incoming<CreateJoinTokenRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tokens::check_create, |validated| self.handle_create_join_token(validated)).await
    }
}

impl RequestHandler<ListJoinTokensRequest> for ApiService {
    type Answer = ListJoinTokensResponse;

    async fn handle(&self, request: Incoming<ListJoinTokensRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tokens::check_list, |validated| self.handle_list_join_tokens(validated)).await
    }
}

impl RequestHandler<DeleteJoinTokenRequest> for ApiService {
    type Answer = DeleteJoinTokenResponse;

    async fn handle(&self, request: Incoming<DeleteJoinTokenRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tokens::check_delete, |validated| self.handle_delete_join_token(validated)).await
    }
}

impl RequestHandler<DrainNodeRequest> for ApiService {
    type Answer = DrainNodeResponse;

    async fn handle(&self, request: Incoming<DrainNodeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            let nodes::NodeStateResult { node, plan, control_index } = self.handle_change_node(validated).await?;
            Ok(DrainNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_drain, work).await
    }
}

impl RequestHandler<ResumeNodeRequest> for ApiService {
    type Answer = ResumeNodeResponse;

    async fn handle(&self, request: Incoming<ResumeNodeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            let nodes::NodeStateResult { node, plan, control_index } = self.handle_change_node(validated).await?;
            Ok(ResumeNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_resume, work).await
    }
}

impl RequestHandler<RemoveNodeRequest> for ApiService {
    type Answer = RemoveNodeResponse;

    async fn handle(&self, request: Incoming<RemoveNodeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |validated| {
            let nodes::NodeStateResult { node, plan, control_index } = self.handle_change_node(validated).await?;
            Ok(RemoveNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_remove, work).await
    }
}

impl RequestHandler<CanStopNodeRequest> for ApiService {
    type Answer = CanStopNodeResponse;

    async fn handle(&self, request: Incoming<CanStopNodeRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, nodes::check_can_stop, |validated| self.handle_can_stop_node(validated)).await
    }
}

impl RequestHandler<FinishUpgradeRequest> for ApiService {
    type Answer = FinishUpgradeResponse;

    async fn handle(&self, request: Incoming<FinishUpgradeRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, upgrade::check_finish, |validated| self.handle_finish_upgrade(validated)).await
    }
}

impl RequestHandler<HoldUpgradeRequest> for ApiService {
    type Answer = HoldUpgradeResponse;

    async fn handle(&self, request: Incoming<HoldUpgradeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |_| Ok(HoldUpgradeResponse { upgrade: Some(self.set_upgrade_hold(true).await?) });
        self.stack.run(request, |_: &Authorized, _: HoldUpgradeRequest| Ok(()), work).await
    }
}

impl RequestHandler<ResumeUpgradeRequest> for ApiService {
    type Answer = ResumeUpgradeResponse;

    async fn handle(&self, request: Incoming<ResumeUpgradeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |_| Ok(ResumeUpgradeResponse { upgrade: Some(self.set_upgrade_hold(false).await?) });
        self.stack.run(request, |_: &Authorized, _: ResumeUpgradeRequest| Ok(()), work).await
    }
}
