//! Starts rotations of the cluster's keys, reports their progress, and retires earlier keys.

use std::collections::BTreeSet;

use bascule_api::admin::v1::{
    AwaitedNode, DescribeRotationRequest, DescribeRotationResponse, RetireOldKeysRequest, RetireOldKeysResponse,
    SignerProblem, StartRotationRequest, StartRotationResponse,
};
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_model::time::Millis;
use bascule_model::uid::name_nodes;
use bascule_statemachine::codec::control::rotation::{MoveKeys, Rotate, RotationAction, RotationScope, RotationState};
use bascule_statemachine::codec::control::{Kind, NodeState};
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::Handlers;
use crate::handlers::issued;

/// The value of `Signer` that stands for the nodes themselves.
const LOCAL: &str = "local";

fn check_start(_: &Authorized, request: StartRotationRequest) -> Result<(RotationAction, WriteOptions), Refusal> {
    let StartRotationRequest { root_key, authority, node_certificates, signer, request_id, validate_only } = request;
    if !(root_key || authority || node_certificates) {
        return Err(errors::field("RootKey", "set at least one of RootKey, Authority and NodeCertificates", "false"));
    }
    let action = match signer.as_str() {
        "" => RotationAction::Start(RotationScope { root_key, authority, node_certificates }),
        _ if !authority => {
            return Err(errors::field("Signer", "it needs Authority, because a key cannot be copied there", &signer));
        }
        LOCAL => RotationAction::Move(MoveKeys { signer: String::new(), root_key }),
        _ => RotationAction::Move(MoveKeys { signer, root_key }),
    };
    Ok((action, request_fields::write_options(request_id, validate_only)?))
}

fn check_retire(_: &Authorized, request: RetireOldKeysRequest) -> Result<(bool, WriteOptions), Refusal> {
    Ok((request.force, request_fields::write_options(request.request_id, request.validate_only)?))
}

fn old_clients(state: &RotationState) -> Vec<String> {
    let all: BTreeSet<&String> = state.reports.iter().flat_map(|report| &report.old_clients).collect();
    all.into_iter().cloned().collect()
}

/// Returns what the members have reported about the signer.
pub(super) fn signer_problems(view: &View) -> Vec<SignerProblem> {
    let reports = view.cluster.iter().flat_map(|cluster| &cluster.rotation.reports);
    let failing = reports.filter(|report| !report.signer_problem.is_empty());
    failing.map(|report| SignerProblem { node_id: report.node, problem: report.signer_problem.clone() }).collect()
}

fn awaited_nodes(view: &View, state: &RotationState) -> Vec<AwaitedNode> {
    let members = view.members.nodes().filter(|node| view.members.is_member(node.id)).map(|node| node.id.0);
    // A single node without a peer listener is known only by its report.
    let nodes: BTreeSet<u64> = members.chain(state.reports.iter().map(|report| report.node)).collect();
    let awaited = |node_id| {
        let problem = state.report_of(node_id).map(|report| report.problem.clone()).unwrap_or_default();
        AwaitedNode { node_id, problem }
    };
    nodes.into_iter().filter(|node| state.awaits(*node)).map(awaited).collect()
}

/// Returns the nodes whose removal will start a rotation.
fn leaving_nodes(view: &View) -> Vec<u64> {
    let rotates = view.cluster.as_ref().is_some_and(|cluster| cluster.has(Feature::Rotation));
    view.members.nodes().filter(|node| rotates && node.state == NodeState::Leaving).map(|node| node.id.0).collect()
}

fn removal_obstacle(view: &View) -> Option<String> {
    let leaving = leaving_nodes(view);
    (!leaving.is_empty()).then(|| {
        format!(
            "is still removing {}, whose keys would stay valid: wait with `bascule cluster rotation status --wait 600`.",
            name_nodes(leaving)
        )
    })
}

impl Handlers {
    async fn handle_start_rotation(
        &self,
        validated: Validated<(RotationAction, WriteOptions)>,
    ) -> Result<StartRotationResponse, Refusal> {
        let (permit, (action, write_options)) = validated.into_parts();
        if let RotationAction::Move(to) = &action {
            let view = self.services.view(false).await?;
            Services::require_feature(&view, Feature::Signers)?;
            self.check_signer(&to.signer)?;
        }
        let kind = Kind::Rotate(Rotate { action: Some(action) });
        let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
        Ok(StartRotationResponse { control_index: changed.index.0 })
    }

    fn check_signer(&self, signer: &str) -> Result<(), Refusal> {
        let keys = self.services.key_status.summary();
        if signer.is_empty() || keys.providers.iter().any(|name| name == signer) {
            return Ok(());
        }
        let known: Vec<&str> = keys.providers.iter().map(String::as_str).chain([LOCAL]).collect();
        let reason =
            format!("it must be one of: {}. Add a provider in `keys.providers` on every node", known.join(", "));
        Err(errors::field("Signer", reason, signer))
    }

    async fn handle_describe_rotation(&self, validated: Validated<bool>) -> Result<DescribeRotationResponse, Refusal> {
        let (_, allow_stale) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let state = &Services::cluster(&view)?.rotation;
        let keys = self.services.key_status.summary();
        let time = |ms: u64| (ms > 0).then(|| timestamp(Millis(ms)));
        let leaving_node_ids = leaving_nodes(&view);
        Ok(DescribeRotationResponse {
            in_progress: state.step().is_some() || !leaving_node_ids.is_empty(),
            leaving_node_ids,
            // The API numbers the steps as the control group does.
            remaining_steps: state.steps.clone(),
            awaited_nodes: awaited_nodes(&view, state),
            removed_node_id: state.removed_node,
            start_time: time(state.started_ms),
            finish_time: time(state.finished_ms),
            root_key_id: keys.root_key_id.clone(),
            authorities: keys.authorities.clone(),
            accepts_old_keys: keys.accepts_old_keys(),
            old_clients: old_clients(state),
            signer: Some(state.signer.clone()).filter(|name| !name.is_empty()),
            exposed_keys: issued::exposed_keys(&view, &keys),
            records_first_use: (view.issued.state.first_use_before_ms != 0).then_some(true),
        })
    }

    async fn handle_retire_old_keys(
        &self,
        validated: Validated<(bool, WriteOptions)>,
    ) -> Result<RetireOldKeysResponse, Refusal> {
        let (permit, (force, write_options)) = validated.into_parts();
        let view = self.services.view(false).await?;
        let cluster = Services::cluster(&view)?;
        // During a rotation the control group refuses the command, or recognizes a retry.
        let mut obstacle =
            removal_obstacle(&view).or_else(|| self.retirement_obstacle(&permit, &cluster.rotation, force));
        if obstacle.is_none() && !force {
            obstacle = self.regions_left_behind().await;
        }
        if let Some(reason) = obstacle.filter(|_| cluster.rotation.step().is_none()) {
            let name = cluster.id.to_string();
            return Err(errors::fault(Fault::invalid_state(Noun::Cluster, name, reason)));
        }
        let kind = Kind::Rotate(Rotate { action: Some(RotationAction::Retire(cluster.rotation.step_at)) });
        let content = id::hash("content", &[b"retire".as_slice()]);
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        Ok(RetireOldKeysResponse { control_index: changed.index.0 })
    }

    async fn regions_left_behind(&self) -> Option<String> {
        if self.services.key_status.summary().old_issuers.is_empty() {
            return None;
        }
        let regions = self.services.regions.on_earlier_authority().await;
        (!regions.is_empty()).then(|| {
            format!(
                "is linked with regions that may still trust only an earlier CA: {}. They learn the new one within \
                 seconds while the link is up. Wait for that, or set Force and pair them again later.",
                regions.join(", ")
            )
        })
    }

    fn retirement_obstacle(&self, permit: &Authorized, state: &RotationState, force: bool) -> Option<String> {
        if permit.certificate_issuer().is_some_and(|issuer| self.services.key_status.summary().is_old(issuer)) {
            let reason = "would lock you out, because your certificate is from an earlier CA: get a new one with \
                          `basculed issue`, or copy the operator's files again.";
            return Some(reason.to_owned());
        }
        let mut others = old_clients(state);
        let own = permit.principal().identity();
        others.retain(|client| own.is_none_or(|own| own.value() != client));
        (!force && !others.is_empty()).then(|| {
            format!(
                "still has clients with certificates from an earlier CA: {}. Issue new ones, or set Force to lock \
                 them out.",
                others.join(", ")
            )
        })
    }
}

handlers! {
    StartRotationRequest: check_start => handle_start_rotation;
    DescribeRotationRequest: |_, request| Ok(request.allow_stale) => handle_describe_rotation;
    RetireOldKeysRequest: check_retire => handle_retire_old_keys;
}
