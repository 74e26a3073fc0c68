//! Adds shard groups, and describes how far that has come.

use bascule_api::admin::v1::{GrowClusterRequest, GrowClusterResponse, Growth};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::fault::Fault;
use bascule_statemachine::codec::control::layout::Grow;
use bascule_statemachine::codec::control::{Kind, NodeState};
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::Handlers;

fn check_grow(_: &Authorized, request: GrowClusterRequest) -> Result<(Grow, WriteOptions), Refusal> {
    let grow = Grow { groups: request.group_count, key_groups: request.key_group_count };
    if grow == Grow::default() {
        return Err(errors::fault(Fault::invalid("GroupCount", "give it, or `KeyGroupCount`", "0")));
    }
    Ok((grow, request_fields::write_options(request.request_id, request.validate_only)?))
}

pub(super) fn describe(view: &View) -> Option<Growth> {
    let cluster = view.cluster.as_ref()?;
    let nodes = view.members.nodes().filter(|node| node.state == NodeState::Active).count();
    Some(Growth {
        group_count: cluster.open_groups().len() as u32,
        wanted_group_count: cluster.all_groups().count() as u32,
        key_group_count: cluster.key_group_count() as u32,
        wanted_key_group_count: cluster.wanted_key_group_count(nodes) as u32,
        moving_slot_count: cluster.moving_slots().count() as u32,
    })
}

impl Handlers {
    async fn handle_grow(&self, validated: Validated<(Grow, WriteOptions)>) -> Result<GrowClusterResponse, Refusal> {
        let (permit, (grow, write_options)) = validated.into_parts();
        Services::require_feature(&*self.services.view(false).await?, Feature::Growth)?;
        let changed = self.services.change(&permit, write_options, [0; 16], Kind::Grow(grow)).await?;
        Ok(GrowClusterResponse { growth: describe(&changed.view), control_index: changed.index.0 })
    }
}

handlers! {
    GrowClusterRequest: check_grow => handle_grow;
}
