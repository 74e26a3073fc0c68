//! Stores which nodes should host each group. Group leaders then move their replicas to match.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::fault::{Fault, Kind};
use bascule_model::uid::GroupId;

use crate::codec::control as wire;
use crate::codec::control::NodeState;
use crate::codec::control::rows::{AssignmentRow, NodeRow};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::limits::VOTERS_LEAST_COUNT;
use crate::control::reply::CommandSuccess;
use crate::control::state::assignment_key;
use crate::control::{cluster, membership};
use crate::table_ids::Table;

/// Stores all assignments or none. Rejects a plan that is based on outdated nodes or assignments.
pub(super) fn assign(ctx: &mut CommandContext<'_, '_>, assign: &wire::Assign) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    if ctx.if_changed_at != ctx.meta.placement_at {
        return Err(Fault::ConcurrentModification { kind: Kind::Cluster, name: cluster::id(ctx) }.into());
    }
    if !assign.assignments.is_sorted_by(|a, b| a.group < b.group) {
        let count = assign.assignments.len().to_string();
        return Err(Fault::invalid("Assignments", "they must ascend by group", &count).into());
    }
    let nodes = ctx.list::<NodeRow>(Table::Nodes)?.into_iter().map(|row| (row.id, row.state())).collect();
    let least = if membership::usable(ctx)? >= VOTERS_LEAST_COUNT { VOTERS_LEAST_COUNT } else { 1 };
    for assignment in &assign.assignments {
        let old = old(ctx, assignment.group)?;
        check(assignment, &old, &nodes, least)?;
        if *assignment != old {
            ctx.meta.placement_at = ctx.index.0;
            ctx.put(AssignmentRow { assignment: Some(assignment.clone()), changed_at: ctx.index.0 });
        }
    }
    Ok(CommandSuccess::default())
}

/// Returns all group ids in order, starting with the control group.
pub(super) fn groups(ctx: &CommandContext<'_, '_>) -> Vec<u32> {
    let new = ctx.meta.layout.iter().flat_map(|layout| &layout.new_groups).map(|new| new.group);
    [GroupId::CONTROL.0].into_iter().chain(ctx.meta.groups.iter().copied()).chain(new).collect()
}

/// Rejects the removal of a node that is still assigned to a group.
pub(super) fn check_unassigned(ctx: &CommandContext<'_, '_>, row: &NodeRow) -> Result<(), CommandAbort> {
    let rows = ctx.list::<AssignmentRow>(Table::Assignments)?;
    let has =
        |assignment: &&wire::Assignment| assignment.voters.contains(&row.id) || assignment.learners.contains(&row.id);
    match rows.iter().filter_map(|row| row.assignment.as_ref()).find(has) {
        None => Ok(()),
        Some(assignment) => {
            let reason = format!("can't go since it is to have {}.", GroupId(assignment.group));
            Err(membership::invalid_state(row, reason))
        }
    }
}

fn old(ctx: &CommandContext<'_, '_>, group: u32) -> Result<wire::Assignment, CommandAbort> {
    let row = ctx.get::<AssignmentRow>(&assignment_key(group))?;
    let missing = || Fault::invalid("Assignments", "the cluster has no such group", &group.to_string());
    Ok(row.and_then(|row| row.assignment).ok_or_else(missing)?)
}

fn check(
    assignment: &wire::Assignment,
    old: &wire::Assignment,
    nodes: &BTreeMap<u64, NodeState>,
    least: usize,
) -> Result<(), CommandAbort> {
    let group = GroupId(assignment.group);
    let refused =
        |field: &str, reason: String, value: u64| Err(Fault::invalid(field, reason, &value.to_string()).into());
    let count = assignment.voters.len();
    if !matches!(count, 1 | 3 | 5) || count < least {
        let reason = format!("{group} must have 1, 3 or 5, and at least {least}");
        return refused("Voters", reason, count as u64);
    }
    if !assignment.learners.is_sorted() {
        return refused("Learners", format!("those of {group} must ascend"), assignment.learners.len() as u64);
    }
    let mut named = BTreeSet::new();
    if let Some(twice) = assignment.voters.iter().chain(&assignment.learners).find(|node| !named.insert(**node)) {
        return refused("Voters", format!("{group} names it twice"), *twice);
    }
    for node in &assignment.voters {
        let state = nodes.get(node).copied();
        // A leaving node may remain a voter until it is replaced.
        let stays = state == Some(NodeState::Leaving) && old.voters.contains(node);
        if !stays && !matches!(state, Some(NodeState::Active | NodeState::Draining)) {
            return refused("Voters", format!("{group} can't have this node vote"), *node);
        }
    }
    for node in &assignment.learners {
        let state = nodes.get(node).copied();
        let stays = state == Some(NodeState::Leaving) && (old.voters.contains(node) || old.learners.contains(node));
        if !stays && !matches!(state, Some(NodeState::Joining | NodeState::Active | NodeState::Draining)) {
            return refused("Learners", format!("{group} can't have this node follow"), *node);
        }
    }
    Ok(())
}
