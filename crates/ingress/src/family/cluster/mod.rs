//! Handles cluster administration: nodes, groups and join tokens.
//!
//! In: validated `bascule.admin.v1.Cluster` requests.
//! Out: responses built from the view and the nodes' status; membership changes with their rebalancing plans.
//! Never: executing a plan, revealing a token twice, or deciding which node state changes are valid (the state machine
//! does that).

mod nodes;
mod shown;
mod stop_summary;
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

use crate::family::{Front, Handle};
use crate::stack::{Incoming, Permitted};

impl Handle<DescribeClusterRequest> for Front {
    type Answer = DescribeClusterResponse;

    async fn handle(&self, request: Incoming<DescribeClusterRequest>) -> Result<Self::Answer, Refusal> {
        let check = |_: &Permitted, _: DescribeClusterRequest| Ok(());
        self.stack.run(request, check, |_| self.describe_the_cluster()).await
    }
}

impl Handle<ListNodesRequest> for Front {
    type Answer = ListNodesResponse;

    async fn handle(&self, request: Incoming<ListNodesRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, nodes::check_list, |checked| self.list_the_nodes(checked)).await
    }
}

impl Handle<CreateJoinTokenRequest> for Front {
    type Answer = CreateJoinTokenResponse;

    async fn handle(&self, request: Incoming<CreateJoinTokenRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tokens::check_create, |checked| self.create_a_join_token(checked)).await
    }
}

impl Handle<ListJoinTokensRequest> for Front {
    type Answer = ListJoinTokensResponse;

    async fn handle(&self, request: Incoming<ListJoinTokensRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tokens::check_list, |checked| self.list_the_join_tokens(checked)).await
    }
}

impl Handle<DeleteJoinTokenRequest> for Front {
    type Answer = DeleteJoinTokenResponse;

    async fn handle(&self, request: Incoming<DeleteJoinTokenRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, tokens::check_delete, |checked| self.delete_a_join_token(checked)).await
    }
}

impl Handle<DrainNodeRequest> for Front {
    type Answer = DrainNodeResponse;

    async fn handle(&self, request: Incoming<DrainNodeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let nodes::Moved { node, plan, control_index } = self.change_a_node(checked).await?;
            Ok(DrainNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_drain, work).await
    }
}

impl Handle<ResumeNodeRequest> for Front {
    type Answer = ResumeNodeResponse;

    async fn handle(&self, request: Incoming<ResumeNodeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let nodes::Moved { node, plan, control_index } = self.change_a_node(checked).await?;
            Ok(ResumeNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_resume, work).await
    }
}

impl Handle<RemoveNodeRequest> for Front {
    type Answer = RemoveNodeResponse;

    async fn handle(&self, request: Incoming<RemoveNodeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| {
            let nodes::Moved { node, plan, control_index } = self.change_a_node(checked).await?;
            Ok(RemoveNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_remove, work).await
    }
}

impl Handle<CanStopNodeRequest> for Front {
    type Answer = CanStopNodeResponse;

    async fn handle(&self, request: Incoming<CanStopNodeRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, nodes::check_can_stop, |checked| self.can_stop_a_node(checked)).await
    }
}

impl Handle<FinishUpgradeRequest> for Front {
    type Answer = FinishUpgradeResponse;

    async fn handle(&self, request: Incoming<FinishUpgradeRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, upgrade::check_finish, |checked| self.finish_the_upgrade(checked)).await
    }
}

impl Handle<HoldUpgradeRequest> for Front {
    type Answer = HoldUpgradeResponse;

    async fn handle(&self, request: Incoming<HoldUpgradeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |_| Ok(HoldUpgradeResponse { upgrade: Some(self.set_upgrade_hold(true).await?) });
        self.stack.run(request, |_: &Permitted, _: HoldUpgradeRequest| Ok(()), work).await
    }
}

impl Handle<ResumeUpgradeRequest> for Front {
    type Answer = ResumeUpgradeResponse;

    async fn handle(&self, request: Incoming<ResumeUpgradeRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |_| Ok(ResumeUpgradeResponse { upgrade: Some(self.set_upgrade_hold(false).await?) });
        self.stack.run(request, |_: &Permitted, _: ResumeUpgradeRequest| Ok(()), work).await
    }
}
