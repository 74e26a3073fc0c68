//! Stores the heads of the nodes' audit logs, in two rows for each node.

use bascule_model::fault::{Fault, Kind};

use crate::codec::control::NodeState;
use crate::codec::control::audit_anchors::{AnchorAuditLog, AuditAnchor};
use crate::codec::control::rows::NodeRow;
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::membership;
use crate::control::reply::CommandSuccess;
use crate::control::state::StoredRow;
use crate::level::Feature;
use crate::table_ids::Table;

/// INVARIANT CO-21: an anchor's size never decreases, its root changes only with its size, and a mismatch stays.
pub(super) fn store(
    ctx: &mut CommandContext<'_, '_>,
    command: &AnchorAuditLog,
) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    if !is_member(ctx, command.node)? {
        return Err(Fault::not_found(Kind::Node, command.node.to_string()).into());
    }
    let empty = AuditAnchor { node: command.node, data: command.data, ..AuditAnchor::default() };
    let mut anchor = ctx.get::<AuditAnchor>(&empty.key())?.unwrap_or(empty);
    if anchor.size() != command.compared_size {
        return Err(Fault::ConcurrentModification { kind: Kind::Node, name: command.node.to_string() }.into());
    }
    if command.mismatch {
        anchor.mismatch_size = anchor.size();
    }
    if let Some(head) = &command.head {
        if head.size <= anchor.size() || head.root.len() != 32 {
            let must = "it must be larger than the anchor and have a root of 32 bytes";
            return Err(Fault::invalid("Head", must, &head.size.to_string()).into());
        }
        anchor.head = Some(head.clone());
        anchor.is_complete = false;
    }
    if command.ends {
        anchor.ended_ms = ctx.now_ms.max(1);
        anchor.is_complete |= command.is_complete;
    }
    ctx.put(anchor);
    Ok(CommandSuccess::default())
}

/// Notes that a node which leaves before it became active has served no calls, so that its logs are not missed.
pub(super) fn store_unused(ctx: &mut CommandContext<'_, '_>, node: u64) -> Result<(), CommandAbort> {
    for data in [false, true] {
        let unused = AuditAnchor { node, data, is_complete: true, ..AuditAnchor::default() };
        if ctx.has(Feature::AuditCopies) && ctx.get::<AuditAnchor>(&unused.key())?.is_none() {
            ctx.put(unused);
        }
    }
    Ok(())
}

fn is_member(ctx: &CommandContext<'_, '_>, node: u64) -> Result<bool, CommandAbort> {
    let nodes = ctx.list::<NodeRow>(Table::Nodes)?;
    if nodes.is_empty() {
        // A single node without a peer listener has no row.
        return Ok(ctx.list::<AuditAnchor>(Table::AuditAnchors)?.iter().all(|it| it.node == node || it.is_restored));
    }
    Ok(nodes.iter().any(|row| row.id == node && row.state() != NodeState::Gone))
}
