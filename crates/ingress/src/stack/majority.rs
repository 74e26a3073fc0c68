//! Names the unresponsive nodes in errors that are caused by a lost majority.

use std::sync::Arc;

use parking_lot::Mutex;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, NodeId, name_nodes};
use bascule_ports::cluster::{Cluster, Status};
use bascule_view::store::ViewStore;

use crate::limits::MAJORITY_CACHE_MS;

/// Checks whether this node hears from a majority of the control group.
pub(super) struct MajorityCheck {
    cluster: Arc<dyn Cluster>,
    view_store: Arc<ViewStore>,
    /// The last result. Every call fails during an outage, and reading the status for each would add load.
    cached: Mutex<Option<(BootMillis, Option<String>)>>,
}

impl MajorityCheck {
    pub(super) fn new(cluster: Arc<dyn Cluster>, view_store: Arc<ViewStore>) -> Self {
        Self { cluster, view_store, cached: Mutex::default() }
    }

    /// Replaces the error's message if a lost majority explains it.
    pub(super) async fn explain(&self, refusal: &mut Refusal, now: BootMillis) {
        if matches!(refusal.reason, Reason::StaleView | Reason::NoLeader)
            && let Some(message) = self.message(now).await
        {
            refusal.message = message;
        }
    }

    async fn message(&self, now: BootMillis) -> Option<String> {
        let cached = self.cached.lock().clone();
        if let Some((_, message)) = cached.filter(|(at, _)| now.since(*at) < MAJORITY_CACHE_MS) {
            return message;
        }
        let status = self.cluster.status().await.ok()?;
        let view = self.view_store.current();
        let message = view.members.assignment(GroupId::CONTROL).and_then(|it| lost_majority(&status, &it.voters));
        *self.cached.lock() = Some((now, message.clone()));
        message
    }
}

/// The message for a lost majority, or `None` if enough voters respond.
fn lost_majority(status: &Status, voters: &[NodeId]) -> Option<String> {
    let silent: Vec<_> = status.nodes.iter().filter(|(id, node)| voters.contains(id) && !node.reachable).collect();
    let tolerated = voters.len().saturating_sub(1) / 2;
    let which = match silent.len().saturating_sub(tolerated) {
        0 => return None,
        1 if silent.len() == 1 => "it".to_owned(),
        1 => "one of them".to_owned(),
        missing => format!("{missing} of them"),
    };
    let shortest_ms = silent.iter().filter_map(|(_, node)| node.silent_ms).min();
    let duration = shortest_ms.map_or_else(|| "since it started".to_owned(), |ms| format!("for {} s", ms / 1_000));
    let (nodes, own) = (name_nodes(silent.iter().map(|(id, _)| id.0)), status.seen_from.0);
    let have = if silent.len() == 1 { "has" } else { "have" };
    Some(format!(
        "{nodes} {have} not responded to node {own} {duration}, so it has no majority. Start {which}, or check the network"
    ))
}

#[cfg(test)]
mod tests {
    use bascule_ports::cluster::{NodeStatus, Upgrade};

    use super::*;

    #[test]
    fn only_a_lost_majority_of_voters_is_reported() {
        for (voters, silent, expected) in [
            (&[1, 2, 3][..], &[2][..], None),
            (&[1, 2, 3], &[2, 4, 5], None),
            (&[1, 2, 4], &[2, 4], Some(("nodes 2 and 4 have not responded to node 1 for 11 s", "Start one of them"))),
            (&[1, 2, 3, 4, 5], &[2, 3, 4, 5], Some(("nodes 2, 3, 4 and 5 have", "Start 2 of them"))),
            (&[2], &[2], Some(("node 2 has", "Start it"))),
        ] {
            let node =
                |id| NodeStatus { reachable: !silent.contains(&id), silent_ms: Some(11_328), ..NodeStatus::default() };
            let nodes = (1..=5).map(|id| (NodeId(id), node(id))).collect();
            let status = Status { seen_from: NodeId(1), groups: Vec::new(), nodes, upgrade: Upgrade::default() };
            let message = lost_majority(&status, &voters.iter().copied().map(NodeId).collect::<Vec<_>>());
            assert_eq!(message.is_some(), expected.is_some(), "{voters:?} {silent:?}");
            if let Some((message, (start, advice))) = message.zip(expected) {
                assert!(message.starts_with(start) && message.contains(advice), "{message}");
            }
        }
    }
}
