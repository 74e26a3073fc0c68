//! Applies node commands: admission, reported details and lifecycle changes.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{CLUSTER_NODES_LIMIT_COUNT, NODE_ADDRESS_LIMIT_CHARS, NODE_NAMES_LIMIT_COUNT};
use bascule_model::name::ZoneName;

use crate::codec::control as wire;
use crate::codec::control::rows::{AssignmentRow, NodeRow};
use crate::codec::control::{NodeFacts, NodeState};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::limits::{BUILD_LIMIT_CHARS, SERIAL_LIMIT_BYTES, VOTERS_LEAST_COUNT};
use crate::control::organization::digits;
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::node_key;
use crate::control::{Error, assignment, audit_anchor};
use crate::table_ids::Table;

/// Records the first node and assigns all groups to it. Later nodes join with a token.
pub(super) fn first(
    ctx: &mut CommandContext<'_, '_>,
    first: &wire::AdmitFirst,
) -> Result<CommandSuccess, CommandAbort> {
    require_cluster_account(ctx)?;
    if let Some(row) = ctx.list::<NodeRow>(Table::Nodes)?.first() {
        return Err(Fault::already_exists(Kind::Node, row.id.to_string()).into());
    }
    if first.node == 0 {
        return Err(Fault::invalid("Node", "it must be 1 or more", "0").into());
    }
    insert_node(ctx, first.node, &first.zone, first.facts.as_ref(), NodeState::Active)?;
    for group in assignment::groups(ctx) {
        let assignment = Some(wire::Assignment { group, voters: vec![first.node], learners: Vec::new() });
        ctx.put(AssignmentRow { assignment, changed_at: ctx.index.0 });
    }
    Ok(CommandSuccess::for_uid(first.node))
}

/// Adds a joining node and returns its new id.
///
/// INVARIANT CO-11: a node id is never reused, because node rows are never deleted.
pub(super) fn add_joining(
    ctx: &mut CommandContext<'_, '_>,
    zone: &str,
    facts: Option<&NodeFacts>,
) -> Result<u64, CommandAbort> {
    let nodes = ctx.list::<NodeRow>(Table::Nodes)?;
    let there = nodes.iter().filter(|row| row.state() != NodeState::Gone).count();
    check_quota("nodes of the cluster", u32::try_from(there).unwrap_or(u32::MAX), CLUSTER_NODES_LIMIT_COUNT)?;
    let id = nodes.iter().map(|row| row.id).max().unwrap_or_default().checked_add(1).ok_or(Error::Exhausted)?;
    insert_node(ctx, id, zone, facts, NodeState::Joining)?;
    Ok(id)
}

fn insert_node(
    ctx: &mut CommandContext<'_, '_>,
    id: u64,
    zone: &str,
    facts: Option<&NodeFacts>,
    state: NodeState,
) -> Result<(), CommandAbort> {
    ZoneName::parse(zone)?;
    let facts = validate_facts(facts)?;
    let row = NodeRow { id, zone: zone.to_owned(), facts: Some(facts.clone()), ..NodeRow::default() };
    put(ctx, NodeRow { state: state as i32, joined_ms: ctx.now_ms, ..row });
    Ok(())
}

/// Updates a node's details. This does not invalidate placement plans.
pub(super) fn announce(
    ctx: &mut CommandContext<'_, '_>,
    announce: &wire::AnnounceNode,
) -> Result<CommandSuccess, CommandAbort> {
    require_cluster_account(ctx)?;
    let row = get_or_not_found(ctx, announce.node)?;
    if row.state() == NodeState::Gone {
        return Err(invalid_state(&row, ctx.reason(RefusalCode::NodeRemoved, &[])));
    }
    let mut facts = validate_facts(announce.facts.as_ref())?.clone();
    let old = row.facts.clone().unwrap_or_default();
    if facts.serial.is_empty() {
        facts.serial = old.serial.clone();
    }
    if facts != old {
        ctx.put(NodeRow { facts: Some(facts), ..row });
    }
    Ok(CommandSuccess::for_uid(announce.node))
}

/// Changes a node's state. Succeeds without effect if the node is already in that state.
pub(super) fn change(
    ctx: &mut CommandContext<'_, '_>,
    change: &wire::ChangeNode,
) -> Result<CommandSuccess, CommandAbort> {
    require_cluster_account(ctx)?;
    let to = NodeState::try_from(change.state).map_err(|_| Error::NewerCommand)?;
    let row = get_or_not_found(ctx, change.node)?;
    ctx.check_unchanged(Kind::Node, &row.id.to_string(), row.changed_at)?;
    let from = row.state();
    if from == to {
        return Ok(CommandSuccess::for_uid(row.id));
    }
    if !is_valid_transition(from, to) {
        return Err(invalid_state(
            &row,
            format!("can't become `{}` since it is `{}`.", state_name(to), state_name(from)),
        ));
    }
    if from == NodeState::Active {
        check_another_active(ctx, &row, to)?;
    }
    match to {
        NodeState::Leaving if is_usable(&row) => check_enough_remain(ctx, &row, change)?,
        NodeState::Leaving => audit_anchor::store_unused(ctx, row.id)?,
        NodeState::Gone => assignment::check_unassigned(ctx, &row)?,
        _ => {}
    }
    put(ctx, NodeRow { state: to as i32, ..row });
    Ok(CommandSuccess::for_uid(change.node))
}

/// Whether a state transition is allowed. A node that never finishes joining can also leave.
const fn is_valid_transition(from: NodeState, to: NodeState) -> bool {
    use NodeState::{Active, Draining, Gone, Joining, Leaving};
    matches!(
        (from, to),
        (Joining, Active | Leaving) | (Active, Draining | Leaving) | (Draining, Active | Leaving) | (Leaving, Gone)
    )
}

/// INVARIANT CO-12: once a cluster has an active node, it always has at least one.
fn check_another_active(ctx: &CommandContext<'_, '_>, row: &NodeRow, to: NodeState) -> Result<(), CommandAbort> {
    let nodes = ctx.list::<NodeRow>(Table::Nodes)?;
    if nodes.iter().any(|other| other.id != row.id && other.state() == NodeState::Active) {
        return Ok(());
    }
    Err(invalid_state(row, format!("can't become `{}` since no other node is active.", state_name(to))))
}

/// INVARIANT CO-13: once a cluster has three usable nodes, it keeps at least three, unless a removal says otherwise.
fn check_enough_remain(ctx: &CommandContext<'_, '_>, row: &NodeRow, it: &wire::ChangeNode) -> Result<(), CommandAbort> {
    let now = usable(ctx)?;
    let left = now.saturating_sub(1);
    if left >= VOTERS_LEAST_COUNT || ((now < VOTERS_LEAST_COUNT || it.without_redundancy) && left > 0) {
        return Ok(());
    }
    let reason = format!(
        "can't leave since `{left}` nodes would be left, and groups have {} voters: admit another first.",
        VOTERS_LEAST_COUNT.min(now)
    );
    Err(invalid_state(row, reason))
}

/// Counts the nodes that can host replicas.
pub(super) fn usable(ctx: &CommandContext<'_, '_>) -> Result<usize, CommandAbort> {
    Ok(ctx.list::<NodeRow>(Table::Nodes)?.iter().filter(|row| is_usable(row)).count())
}

fn is_usable(row: &NodeRow) -> bool {
    matches!(row.state(), NodeState::Active | NodeState::Draining)
}

/// Returns a state's name for error messages.
const fn state_name(state: NodeState) -> &'static str {
    match state {
        NodeState::Unspecified => "unspecified",
        NodeState::Joining => "joining",
        NodeState::Active => "active",
        NodeState::Draining => "draining",
        NodeState::Leaving => "leaving",
        NodeState::Gone => "gone",
    }
}

/// Returns the node, or a not-found fault.
pub(super) fn get_or_not_found(ctx: &CommandContext<'_, '_>, id: u64) -> Result<NodeRow, CommandAbort> {
    Ok(ctx.get(&node_key(id))?.ok_or_else(|| Fault::not_found(Kind::Node, id.to_string()))?)
}

/// Requires the command to act on the default account, which owns the cluster.
pub(super) fn require_cluster_account(ctx: &CommandContext<'_, '_>) -> Result<(), CommandAbort> {
    if ctx.account == ctx.meta.account {
        return Ok(());
    }
    let reason = format!("the cluster belongs to account `{}`", digits(ctx.meta.account));
    Err(Fault::invalid("Account", reason, &digits(ctx.account)).into())
}

pub(super) fn invalid_state(row: &NodeRow, reason: String) -> CommandAbort {
    Fault::invalid_state(Kind::Node, row.id.to_string(), reason).into()
}

fn put(ctx: &mut CommandContext<'_, '_>, row: NodeRow) {
    ctx.meta.placement_at = ctx.index.0;
    ctx.put(NodeRow { changed_ms: ctx.now_ms, changed_at: ctx.index.0, ..row });
}

/// Checks counts and sizes. The proposer has already validated the address syntax.
fn validate_facts(facts: Option<&NodeFacts>) -> Result<&NodeFacts, CommandAbort> {
    let facts = facts.ok_or_else(|| Fault::invalid("Address", "it must be there", ""))?;
    for (field, address) in [("Address", &facts.address), ("ApiAddress", &facts.api_address)] {
        Fault::check_max_chars(field, address, NODE_ADDRESS_LIMIT_CHARS)?;
    }
    if facts.address.is_empty() {
        return Err(Fault::invalid("Address", "it must be there", "").into());
    }
    if facts.names.len() > NODE_NAMES_LIMIT_COUNT {
        let count = facts.names.len() as u64;
        return Err(Fault::limit("names of a node", count, NODE_NAMES_LIMIT_COUNT as u64).into());
    }
    facts.names.iter().try_for_each(|name| Fault::check_max_chars("Names", name, NODE_ADDRESS_LIMIT_CHARS))?;
    Fault::check_max_chars("Build", &facts.build, BUILD_LIMIT_CHARS)?;
    if facts.serial.len() > SERIAL_LIMIT_BYTES {
        return Err(
            Fault::limit("bytes of a serial number", facts.serial.len() as u64, SERIAL_LIMIT_BYTES as u64).into()
        );
    }
    Ok(facts)
}
