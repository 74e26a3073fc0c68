//! Decides when this node reports that the deadline of exposed keys has passed.

use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::codec::control::issued::DeadlinePassed;
use bascule_view::View;

/// Returns the report, if one is due and would count.
pub(super) fn report(view: &View, node: NodeId, now: Millis) -> Option<DeadlinePassed> {
    let exposure = view.issued.state.exposure.as_ref().filter(|exposure| now.0 >= exposure.deadline_ms)?;
    let is_busy = view.cluster.as_ref()?.rotation.step().is_some()
        || view.members.nodes().any(|member| member.state == NodeState::Leaving);
    let counts = !is_busy && view.members.is_member(node) && !exposure.due_nodes.contains(&node.0);
    counts.then_some(DeadlinePassed { node: node.0, deadline_ms: exposure.deadline_ms })
}
