//! Orders the steps of a rotation of the cluster's keys. The nodes perform the steps and report them here.
//! No node uses a key before all members have it, so a node that was down can always connect and read snapshots.

use bascule_model::fault::{Fault, Kind};

use crate::codec::control::rotation::{
    MoveKeys, Rotate, RotationAction, RotationReport, RotationScope, RotationState, RotationStep, StepPreparation,
};
use crate::codec::control::rows::NodeRow;
use crate::codec::control::{ChangeNode, NodeState};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::{Error, cluster, exposure, membership};
use crate::level::Feature;
use crate::table_ids::Table;

pub(super) fn apply(ctx: &mut CommandContext<'_, '_>, rotate: &Rotate) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    let mut state = ctx.meta.rotation.take().unwrap_or_default();
    match rotate.action.as_ref().ok_or(Error::NewerCommand)? {
        RotationAction::Start(_) | RotationAction::Retire(_) if state.step().is_some() => {
            return Err(refuse(ctx, "is still rotating its keys: see `bascule cluster rotation status`."));
        }
        RotationAction::Retire(step_at) if *step_at != state.step_at => {
            return Err(refuse(ctx, "has rotated its keys meanwhile: try again."));
        }
        RotationAction::DestroyRootKeys(step_at) if state.step().is_some() || *step_at != state.step_at => {
            return Err(ctx.invalid_state(Kind::Cluster, cluster::id(ctx), RefusalCode::RootKeyUnsettled, &[]).into());
        }
        RotationAction::DestroyRootKeys(_) => start(ctx, &mut state, vec![RotationStep::DestroyRootKeys], 0),
        RotationAction::Start(scope) => start(ctx, &mut state, steps(*scope), 0),
        RotationAction::Move(to) => move_keys(ctx, &mut state, to),
        RotationAction::Retire(_) => start(ctx, &mut state, vec![RotationStep::Retire], 0),
        RotationAction::Prepare(prepared) => prepare(ctx, &mut state, prepared)?,
        RotationAction::Report(report) => record(ctx, &mut state, report)?,
    }
    ctx.meta.rotation = Some(state);
    Ok(CommandSuccess::default())
}

/// Chooses the signer and rotates the CA. This replaces a running rotation, because most steps need a signature, so a
/// lost signer would hold up that rotation and every later one for ever.
fn move_keys(ctx: &mut CommandContext<'_, '_>, state: &mut RotationState, to: &MoveKeys) {
    state.signer.clone_from(&to.signer);
    // A retirement needs the signer too. It is dropped, and not repeated at once, since it would end one more CA.
    if state.step() == Some(RotationStep::Retire) {
        let exposed = ctx.meta.issued.as_mut().and_then(|issued| issued.exposure.as_mut());
        exposed.into_iter().for_each(|exposed| exposure::leave_time(exposed, ctx.now_ms));
    }
    let unfinished = must_finish(state).filter(|step| *step != RotationStep::Retire);
    let root_key = to.root_key || state.steps().any(|step| step == RotationStep::ReplaceDataKeys);
    let next = steps(RotationScope { root_key, authority: true, node_certificates: true });
    let removed_node = if state.step().is_some() { state.removed_node } else { 0 };
    start(ctx, state, unfinished.into_iter().chain(next).collect(), removed_node);
}

/// Returns the current step if, without its end, the nodes would differ in which keys they use and accept.
fn must_finish(state: &RotationState) -> Option<RotationStep> {
    state.step().filter(|step| {
        matches!(step, RotationStep::ActivateRootKey | RotationStep::Retire | RotationStep::DestroyRootKeys)
    })
}

/// Changes a node's state. A removal rotates everything, and replaces a running rotation, whose keys the node may have.
pub(super) fn change_node(
    ctx: &mut CommandContext<'_, '_>,
    change: &ChangeNode,
) -> Result<CommandSuccess, CommandAbort> {
    let was_member = members(ctx)?.contains(&change.node);
    let done = membership::change(ctx, change)?;
    if change.kept_certificate != 0 {
        exposure::keep(ctx.meta.issued.get_or_insert_default(), change.kept_certificate);
    }
    if was_member && change.state() == NodeState::Gone && ctx.has(Feature::IssuedCredentials) {
        exposure::begin(ctx.meta.issued.get_or_insert_default(), ctx.now_ms);
    }
    if was_member && change.state() == NodeState::Gone && ctx.has(Feature::Rotation) {
        let mut state = ctx.meta.rotation.take().unwrap_or_default();
        state.reports.retain(|report| report.node != change.node);
        let unfinished = must_finish(&state);
        let everything = steps(RotationScope { root_key: true, authority: true, node_certificates: true });
        start(ctx, &mut state, unfinished.into_iter().chain(everything).collect(), change.node);
        ctx.meta.rotation = Some(state);
    }
    Ok(done)
}

/// Starts the retirement of earlier keys. No rotation may be running.
pub(super) fn retire(ctx: &mut CommandContext<'_, '_>) {
    let mut state = ctx.meta.rotation.take().unwrap_or_default();
    start(ctx, &mut state, vec![RotationStep::Retire], 0);
    ctx.meta.rotation = Some(state);
}

/// The CA comes first, so that the new root key travels only between nodes that the new CA has authenticated.
pub(super) fn steps(scope: RotationScope) -> Vec<RotationStep> {
    let RotationScope { root_key, authority, node_certificates } = scope;
    let all = [
        (RotationStep::DistributeAuthority, authority),
        (RotationStep::IssueCertificates, authority || node_certificates),
        (RotationStep::Reconnect, authority || node_certificates),
        (RotationStep::RestrictPeers, authority),
        (RotationStep::DistributeRootKey, root_key),
        (RotationStep::ActivateRootKey, root_key),
        (RotationStep::ReplaceDataKeys, root_key),
        (RotationStep::EraseTransferFiles, authority || root_key),
    ];
    all.into_iter().filter_map(|(step, needed)| needed.then_some(step)).collect()
}

fn start(ctx: &CommandContext<'_, '_>, state: &mut RotationState, steps: Vec<RotationStep>, removed_node: u64) {
    state.steps = steps.into_iter().map(i32::from).collect();
    (state.removed_node, state.started_ms) = (removed_node, ctx.now_ms);
    begin_step(ctx, state);
}

fn begin_step(ctx: &CommandContext<'_, '_>, state: &mut RotationState) {
    (state.step_at, state.prepared) = (ctx.index.0, None);
    state.finished_ms = if state.steps.is_empty() { ctx.now_ms } else { 0 };
}

fn prepare(
    ctx: &CommandContext<'_, '_>,
    state: &mut RotationState,
    prepared: &StepPreparation,
) -> Result<(), CommandAbort> {
    if prepared.step_at != state.step_at || state.prepared.is_some() {
        return Err(refuse(ctx, "has already prepared this step of its rotation."));
    }
    state.transfer_files.extend(Some(prepared.file.clone()).filter(|file| !file.is_empty()));
    state.prepared = Some(prepared.clone());
    Ok(())
}

/// INVARIANT CO-20: a step ends only when every member has finished it, including members admitted during the step.
fn record(
    ctx: &mut CommandContext<'_, '_>,
    state: &mut RotationState,
    report: &RotationReport,
) -> Result<(), CommandAbort> {
    let mut members = members(ctx)?;
    // A single node without a peer listener has no row.
    if members.is_empty() {
        members.push(report.node);
    }
    if !members.contains(&report.node) {
        return Err(Fault::not_found(Kind::Node, report.node.to_string()).into());
    }
    match state.reports.binary_search_by_key(&report.node, |known| known.node) {
        Ok(position) => state.reports[position] = report.clone(),
        Err(position) => state.reports.insert(position, report.clone()),
    }
    if let Some(step) = state.step().filter(|_| !members.iter().any(|node| state.awaits(*node))) {
        if step == RotationStep::EraseTransferFiles {
            state.transfer_files.clear();
        }
        state.steps.remove(0);
        // Steps remain after a retirement only if another node was removed meanwhile.
        if step == RotationStep::Retire && state.steps.is_empty() {
            ctx.meta.issued.iter_mut().for_each(|issued| issued.exposure = None);
        }
        begin_step(ctx, state);
    }
    Ok(())
}

fn members(ctx: &CommandContext<'_, '_>) -> Result<Vec<u64>, CommandAbort> {
    let nodes = ctx.list::<NodeRow>(Table::Nodes)?;
    Ok(nodes.iter().filter(|row| row.state() != NodeState::Gone).map(|row| row.id).collect())
}

fn refuse(ctx: &CommandContext<'_, '_>, reason: &str) -> CommandAbort {
    Fault::invalid_state(Kind::Cluster, cluster::id(ctx), reason).into()
}
