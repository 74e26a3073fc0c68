//! Applies node commands: admission, reported details and lifecycle changes.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{CLUSTER_NODES_LIMIT_COUNT, NODE_ADDRESS_LIMIT_CHARS, NODE_NAMES_LIMIT_COUNT};
use bascule_model::name::ZoneName;

use crate::codec::control as wire;
use crate::codec::control::rows::{AssignmentRow, NodeRow};
use crate::codec::control::{NodeFacts, NodeState};
use crate::control::desk::{Desk, Stop, room};
use crate::control::limits::{BUILD_LIMIT_CHARS, SERIAL_LIMIT_BYTES, VOTERS_LEAST_COUNT};
use crate::control::organization::digits;
use crate::control::reply::Done;
use crate::control::state::node_key;
use crate::control::{Error, assignment};
use crate::register::Table;

/// Records the first node and assigns all groups to it. Later nodes join with a token.
pub(super) fn first(desk: &mut Desk<'_, '_>, first: &wire::AdmitFirst) -> Result<Done, Stop> {
    of_cluster(desk)?;
    if let Some(row) = desk.list::<NodeRow>(Table::Nodes)?.first() {
        return Err(Fault::already_exists(Kind::Node, row.id.to_string()).into());
    }
    if first.node == 0 {
        return Err(Fault::invalid("Node", "it must be 1 or more", "0").into());
    }
    admitted(desk, first.node, &first.zone, first.facts.as_ref(), NodeState::Active)?;
    for group in assignment::groups(desk) {
        let assignment = Some(wire::Assignment { group, voters: vec![first.node], learners: Vec::new() });
        desk.put(AssignmentRow { assignment, changed_at: desk.index.0 });
    }
    Ok(Done::about(first.node))
}

/// Adds a joining node and returns its new id.
///
/// INVARIANT CO-11: a node id is never reused, because node rows are never deleted.
pub(super) fn joins(desk: &mut Desk<'_, '_>, zone: &str, facts: Option<&NodeFacts>) -> Result<u64, Stop> {
    let nodes = desk.list::<NodeRow>(Table::Nodes)?;
    let there = nodes.iter().filter(|row| row.state() != NodeState::Gone).count();
    room("nodes of the cluster", u32::try_from(there).unwrap_or(u32::MAX), CLUSTER_NODES_LIMIT_COUNT)?;
    let id = nodes.iter().map(|row| row.id).max().unwrap_or_default().checked_add(1).ok_or(Error::Exhausted)?;
    admitted(desk, id, zone, facts, NodeState::Joining)?;
    Ok(id)
}

fn admitted(
    desk: &mut Desk<'_, '_>,
    id: u64,
    zone: &str,
    facts: Option<&NodeFacts>,
    state: NodeState,
) -> Result<(), Stop> {
    ZoneName::parse(zone)?;
    let facts = checked(facts)?;
    let row = NodeRow { id, zone: zone.to_owned(), facts: Some(facts.clone()), ..NodeRow::default() };
    put(desk, NodeRow { state: state as i32, joined_ms: desk.now_ms, ..row });
    Ok(())
}

/// Updates a node's details. This does not invalidate placement plans.
pub(super) fn announce(desk: &mut Desk<'_, '_>, announce: &wire::AnnounceNode) -> Result<Done, Stop> {
    of_cluster(desk)?;
    let row = need(desk, announce.node)?;
    if row.state() == NodeState::Gone {
        return Err(stands(&row, "is gone.".to_owned()));
    }
    let mut facts = checked(announce.facts.as_ref())?.clone();
    let old = row.facts.clone().unwrap_or_default();
    if facts.serial.is_empty() {
        facts.serial = old.serial.clone();
    }
    if facts != old {
        desk.put(NodeRow { facts: Some(facts), ..row });
    }
    Ok(Done::about(announce.node))
}

/// Changes a node's state. Succeeds without effect if the node is already in that state.
pub(super) fn change(desk: &mut Desk<'_, '_>, change: &wire::ChangeNode) -> Result<Done, Stop> {
    of_cluster(desk)?;
    let to = NodeState::try_from(change.state).map_err(|_| Error::NewerCommand)?;
    let row = need(desk, change.node)?;
    desk.unless_changed(Kind::Node, &row.id.to_string(), row.changed_at)?;
    let from = row.state();
    if from == to {
        return Ok(Done::about(row.id));
    }
    if !follows(from, to) {
        return Err(stands(&row, format!("can't become `{}` since it is `{}`.", word(to), word(from))));
    }
    if from == NodeState::Active {
        another_leads(desk, &row, to)?;
    }
    match to {
        NodeState::Leaving if is_usable(&row) => enough_are_left(desk, &row)?,
        NodeState::Gone => assignment::unless_assigned(desk, &row)?,
        _ => {}
    }
    put(desk, NodeRow { state: to as i32, ..row });
    Ok(Done::about(change.node))
}

/// Whether a state transition is allowed. A node that never finishes joining can also leave.
const fn follows(from: NodeState, to: NodeState) -> bool {
    use NodeState::{Active, Draining, Gone, Joining, Leaving};
    matches!(
        (from, to),
        (Joining, Active | Leaving) | (Active, Draining | Leaving) | (Draining, Active | Leaving) | (Leaving, Gone)
    )
}

/// INVARIANT CO-12: once a cluster has an active node, it always has at least one.
fn another_leads(desk: &Desk<'_, '_>, row: &NodeRow, to: NodeState) -> Result<(), Stop> {
    let nodes = desk.list::<NodeRow>(Table::Nodes)?;
    if nodes.iter().any(|other| other.id != row.id && other.state() == NodeState::Active) {
        return Ok(());
    }
    Err(stands(row, format!("can't become `{}` since no other node is active.", word(to))))
}

/// INVARIANT CO-13: once a cluster has three usable nodes, it keeps at least three.
fn enough_are_left(desk: &Desk<'_, '_>, row: &NodeRow) -> Result<(), Stop> {
    let now = usable(desk)?;
    let left = now.saturating_sub(1);
    if left >= VOTERS_LEAST_COUNT || (now < VOTERS_LEAST_COUNT && left > 0) {
        return Ok(());
    }
    let reason = format!(
        "can't leave since `{left}` nodes would be left, and groups have {} voters: admit another first.",
        VOTERS_LEAST_COUNT.min(now)
    );
    Err(stands(row, reason))
}

/// Counts the nodes that can host replicas.
pub(super) fn usable(desk: &Desk<'_, '_>) -> Result<usize, Stop> {
    Ok(desk.list::<NodeRow>(Table::Nodes)?.iter().filter(|row| is_usable(row)).count())
}

fn is_usable(row: &NodeRow) -> bool {
    matches!(row.state(), NodeState::Active | NodeState::Draining)
}

/// Returns a state's name for error messages.
const fn word(state: NodeState) -> &'static str {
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
pub(super) fn need(desk: &Desk<'_, '_>, id: u64) -> Result<NodeRow, Stop> {
    Ok(desk.get(&node_key(id))?.ok_or_else(|| Fault::not_found(Kind::Node, id.to_string()))?)
}

/// Requires the command to act on the default account, which owns the cluster.
pub(super) fn of_cluster(desk: &Desk<'_, '_>) -> Result<(), Stop> {
    if desk.account == desk.meta.account {
        return Ok(());
    }
    let reason = format!("the cluster belongs to account `{}`", digits(desk.meta.account));
    Err(Fault::invalid("Account", reason, &digits(desk.account)).into())
}

pub(super) fn stands(row: &NodeRow, reason: String) -> Stop {
    Fault::InvalidState { kind: Kind::Node, name: row.id.to_string(), reason }.into()
}

fn put(desk: &mut Desk<'_, '_>, row: NodeRow) {
    desk.meta.placement_at = desk.index.0;
    desk.put(NodeRow { changed_ms: desk.now_ms, changed_at: desk.index.0, ..row });
}

/// Checks counts and sizes. The proposer has already validated the address syntax.
fn checked(facts: Option<&NodeFacts>) -> Result<&NodeFacts, Stop> {
    let facts = facts.ok_or_else(|| Fault::invalid("Address", "it must be there", ""))?;
    for (field, address) in [("Address", &facts.address), ("ApiAddress", &facts.api_address)] {
        Fault::unless_at_most(field, address, NODE_ADDRESS_LIMIT_CHARS)?;
    }
    if facts.address.is_empty() {
        return Err(Fault::invalid("Address", "it must be there", "").into());
    }
    if facts.names.len() > NODE_NAMES_LIMIT_COUNT {
        let count = facts.names.len() as u64;
        return Err(Fault::limit("names of a node", count, NODE_NAMES_LIMIT_COUNT as u64).into());
    }
    facts.names.iter().try_for_each(|name| Fault::unless_at_most("Names", name, NODE_ADDRESS_LIMIT_CHARS))?;
    Fault::unless_at_most("Build", &facts.build, BUILD_LIMIT_CHARS)?;
    if facts.serial.len() > SERIAL_LIMIT_BYTES {
        return Err(
            Fault::limit("bytes of a serial number", facts.serial.len() as u64, SERIAL_LIMIT_BYTES as u64).into()
        );
    }
    Ok(facts)
}
