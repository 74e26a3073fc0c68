//! Handles cluster administration: nodes, groups and join tokens.
//!
//! In: validated `bascule.admin.v1.Cluster` requests.
//! Out: responses built from the view and the nodes' status; membership changes with their rebalancing plans.
//! Never: executing a plan, revealing a token twice, or deciding which node state changes are valid (the state machine
//! does that).

mod growth;
mod nodes;
mod rotation;
mod settings;
mod stop_check;
mod stop_summary;
mod to_api;
mod tokens;
mod upgrade;

use bascule_api::admin::v1::{
    CanStopNodeRequest, CreateJoinTokenRequest, DeleteJoinTokenRequest, DescribeClusterRequest, DrainNodeRequest,
    DrainNodeResponse, FinishUpgradeRequest, HoldUpgradeRequest, HoldUpgradeResponse, ListJoinTokensRequest,
    ListNodesRequest, RemoveNodeRequest, RemoveNodeResponse, ResumeNodeRequest, ResumeNodeResponse,
    ResumeUpgradeRequest, ResumeUpgradeResponse,
};
use bascule_ingress::handlers;
use bascule_ingress::routes::RequestHandler;
use bascule_ingress::stack::{Answer, Authorized, Incoming};

use crate::Handlers;

impl RequestHandler<DescribeClusterRequest> for Handlers {
    fn handle(&self, request: Incoming<DescribeClusterRequest>) -> Answer<'_, DescribeClusterRequest> {
        let check = |_: &Authorized, _: DescribeClusterRequest| Ok(());
        self.stack.run(request, check, |_| self.handle_describe_cluster())
    }
}

handlers! {
    ListNodesRequest: nodes::check_list => handle_list_nodes;
    CreateJoinTokenRequest: tokens::check_create => handle_create_join_token;
    ListJoinTokensRequest: tokens::check_list => handle_list_join_tokens;
    DeleteJoinTokenRequest: tokens::check_delete => handle_delete_join_token;
    CanStopNodeRequest: nodes::check_can_stop => handle_can_stop_node;
    FinishUpgradeRequest: upgrade::check_finish => handle_finish_upgrade;
}

impl RequestHandler<DrainNodeRequest> for Handlers {
    fn handle(&self, request: Incoming<DrainNodeRequest>) -> Answer<'_, DrainNodeRequest> {
        let work = async |validated| {
            let nodes::NodeStateResult { node, plan, control_index, .. } = self.handle_change_node(validated).await?;
            Ok(DrainNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_drain, work)
    }
}

impl RequestHandler<ResumeNodeRequest> for Handlers {
    fn handle(&self, request: Incoming<ResumeNodeRequest>) -> Answer<'_, ResumeNodeRequest> {
        let work = async |validated| {
            let nodes::NodeStateResult { node, plan, control_index, .. } = self.handle_change_node(validated).await?;
            Ok(ResumeNodeResponse { node, plan, control_index })
        };
        self.stack.run(request, nodes::check_resume, work)
    }
}

impl RequestHandler<RemoveNodeRequest> for Handlers {
    fn handle(&self, request: Incoming<RemoveNodeRequest>) -> Answer<'_, RemoveNodeRequest> {
        let work = async |validated| {
            let nodes::NodeStateResult { node, plan, notes, control_index } =
                self.handle_change_node(validated).await?;
            let warnings = self.removal_warnings(node.as_ref().map_or(0, |node| node.id), notes).await;
            Ok(RemoveNodeResponse { node, plan, warnings, control_index })
        };
        self.stack.run(request, nodes::check_remove, work)
    }
}

impl RequestHandler<HoldUpgradeRequest> for Handlers {
    fn handle(&self, request: Incoming<HoldUpgradeRequest>) -> Answer<'_, HoldUpgradeRequest> {
        let work = async |_| Ok(HoldUpgradeResponse { upgrade: Some(self.set_upgrade_hold(true).await?) });
        self.stack.run(request, |_: &Authorized, _: HoldUpgradeRequest| Ok(()), work)
    }
}

impl RequestHandler<ResumeUpgradeRequest> for Handlers {
    fn handle(&self, request: Incoming<ResumeUpgradeRequest>) -> Answer<'_, ResumeUpgradeRequest> {
        let work = async |_| Ok(ResumeUpgradeResponse { upgrade: Some(self.set_upgrade_hold(false).await?) });
        self.stack.run(request, |_: &Authorized, _: ResumeUpgradeRequest| Ok(()), work)
    }
}
