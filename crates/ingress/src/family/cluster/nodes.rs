//! Reports the status of nodes and groups, and changes node states.

use std::sync::Arc;
use std::time::Duration;

use bascule_api::admin::v1::{
    self as admin, CanStopNodeRequest, CanStopNodeResponse, DescribeClusterResponse, DrainNodeRequest,
    ListNodesRequest, ListNodesResponse, RemoveNodeRequest, ResumeNodeRequest,
};
use bascule_api::status::Refusal;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::uid::NodeId;
use bascule_routing::view::View;
use bascule_statemachine::codec::control::{ChangeNode, Kind, NodeState};
use bascule_statemachine::control::topology::ClusterNode;
use bascule_statemachine::ports::cluster::Change;

use super::{shown, stop_summary};
use crate::family::{Front, given};
use crate::limits::STATUS_MAJORITY_LIMIT_MS;
use crate::page::Page;
use crate::rooms::{Rooms, Writing};
use crate::stack::{Checked, Permitted};
use crate::wire;

pub(super) struct List {
    page: Page,
    gone: Gone,
    allow_stale: bool,
}

/// Whether to list removed nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gone {
    Listed,
    Left,
}

/// A request to change a node's state.
pub(super) struct Turn {
    node: NodeId,
    state: NodeState,
    writing: Writing,
}

/// A node in its new state, with the resulting rebalancing plan.
pub(super) struct Moved {
    pub(super) node: Option<admin::Node>,
    pub(super) plan: Option<admin::Plan>,
    pub(super) control_index: u64,
}

fn node(id: u64) -> Result<NodeId, Refusal> {
    if id == 0 {
        return Err(wire::field("NodeId", "it must be 1 or more", "0"));
    }
    Ok(NodeId(id))
}

fn turn(id: u64, state: NodeState, writing: Writing) -> Result<Turn, Refusal> {
    Ok(Turn { node: node(id)?, state, writing })
}

pub(super) fn check_list(permit: &Permitted, request: ListNodesRequest) -> Result<List, Refusal> {
    let gone = if request.include_gone { Gone::Listed } else { Gone::Left };
    let page = Page::check(permit, request.page_size, request.page_token, &[&format!("{gone:?}")])?;
    Ok(List { page, gone, allow_stale: request.allow_stale })
}

pub(super) fn check_drain(_: &Permitted, request: DrainNodeRequest) -> Result<Turn, Refusal> {
    let writing = given::writing(request.request_id, request.validate_only)?;
    turn(request.node_id, NodeState::Draining, writing)
}

pub(super) fn check_resume(_: &Permitted, request: ResumeNodeRequest) -> Result<Turn, Refusal> {
    let writing = given::writing(request.request_id, request.validate_only)?;
    turn(request.node_id, NodeState::Active, writing)
}

pub(super) fn check_remove(_: &Permitted, request: RemoveNodeRequest) -> Result<Turn, Refusal> {
    let writing = given::writing(request.request_id, request.validate_only)?;
    turn(request.node_id, NodeState::Leaving, writing)
}

pub(super) fn check_can_stop(_: &Permitted, request: CanStopNodeRequest) -> Result<NodeId, Refusal> {
    node(request.node_id)
}

fn there(view: &View, node: NodeId) -> Result<(), Refusal> {
    let missing = || wire::fault(Fault::not_found(Noun::Node, node.0.to_string()));
    if view.members.is_member(node) { Ok(()) } else { Err(missing()) }
}

impl Front {
    pub(super) async fn describe_the_cluster(&self) -> Result<DescribeClusterResponse, Refusal> {
        // Only the plan needs a majority.
        let limit = Duration::from_millis(STATUS_MAJORITY_LIMIT_MS);
        let plan = tokio::time::timeout(limit, self.rooms.nodes.plan(Change::Nothing)).await.ok().and_then(Result::ok);
        let status = self.rooms.nodes.status().await.map_err(|error| wire::asked(&error))?;
        // Use the local view: the status is needed most when there is no leader to ask.
        let view = self.rooms.viewer.now();
        let described = shown::cluster(&view, &status, plan.as_ref())?;
        let ending_certificates = self.rooms.endings.all().iter().map(shown::ending).collect();
        Ok(DescribeClusterResponse { ending_certificates, ..described })
    }

    pub(super) async fn list_the_nodes(&self, checked: Checked<List>) -> Result<ListNodesResponse, Refusal> {
        let (_, List { page, gone, allow_stale }) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        let scope = &Rooms::cluster(&view)?.scope;
        let listed = |row: &&Arc<ClusterNode>| gone == Gone::Listed || shown::is_there(row);
        // Zero-pad the ids so that they sort numerically.
        let rows: Vec<_> = view.members.nodes().filter(listed).map(|row| (format!("{:020}", row.id.0), row)).collect();
        let named = rows.iter().map(|(id, row)| (id.as_str(), *row));
        let (rows, next_page_token) = page.take(&self.rooms.handles, named)?;
        Ok(ListNodesResponse { nodes: rows.into_iter().map(|row| shown::node(scope, row)).collect(), next_page_token })
    }

    /// Changes a node's state. The plan is computed first, because rebalancing may start as soon as the change commits.
    pub(super) async fn change_a_node(&self, checked: Checked<Turn>) -> Result<Moved, Refusal> {
        let (permit, Turn { node, state, writing }) = checked.into_parts();
        let plan = self.rooms.nodes.plan(Change::State { node, state }).await;
        let plan = plan.map_err(|error| wire::asked(&error))?;
        let kind = Kind::ChangeNode(ChangeNode { node: node.0, state: state.into() });
        let changed = self.rooms.change(&permit, writing, [0; 16], kind).await?;
        let scope = &Rooms::cluster(&changed.view)?.scope;
        let node = changed.view.members.node(node).map(|row| shown::node(scope, row));
        Ok(Moved { node, plan: Some(shown::plan(&plan)), control_index: changed.index.0 })
    }

    pub(super) async fn can_stop_a_node(&self, checked: Checked<NodeId>) -> Result<CanStopNodeResponse, Refusal> {
        let (_, node) = checked.into_parts();
        there(&self.rooms.viewer.now(), node)?;
        let status = self.rooms.nodes.status().await.map_err(|error| wire::asked(&error))?;
        let obstacles: Vec<String> = status.obstacles(node).iter().map(ToString::to_string).collect();
        Ok(CanStopNodeResponse {
            can_stop: obstacles.is_empty(),
            obstacles,
            summary: stop_summary::lines(&status, node),
        })
    }
}
