//! Connects readers of audit records to this node's logs and to those of its peers.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use bascule_api::peer::v1::{AuditLogAnswer, AuditLogRequest};
use bascule_audit::reader::LogReader;
use bascule_ingress::audit_logs::{self, AuditLogs, AuditNodes};
use bascule_model::ambient::{PortFuture, Spawn};
use bascule_model::uid::NodeId;
use bascule_replication::groups::Groups;
use bascule_replication::peers::AuditLogHandler;
use bascule_routing::view_store::ViewStore;
use bascule_statemachine::codec::control::NodeState;

use crate::base_services::BaseServices;

/// Lets peers read this node's logs, and returns the logs of all nodes.
pub fn connect(
    node: NodeId,
    reader: Arc<dyn LogReader>,
    services: &BaseServices,
    spawn: Arc<dyn Spawn>,
) -> Arc<AuditLogs> {
    let (view_store, groups) = (Arc::clone(&services.view_store), Arc::downgrade(&services.groups));
    let nodes = Arc::new(ClusterNodes { node, reader, view_store, groups });
    services.groups.set_audit_log_handler(Arc::clone(&nodes) as _);
    AuditLogs::new(nodes, spawn)
}

struct ClusterNodes {
    node: NodeId,
    reader: Arc<dyn LogReader>,
    view_store: Arc<ViewStore>,
    /// Weak, because the groups hold this handler.
    groups: Weak<Groups>,
}

impl AuditNodes for ClusterNodes {
    fn members(&self) -> Vec<NodeId> {
        let view = self.view_store.current();
        let members = view.members.nodes().filter(|node| node.state != NodeState::Gone).map(|node| node.id);
        Vec::from_iter(BTreeSet::from_iter(members.chain([self.node])))
    }

    fn call(&self, node: NodeId, request: AuditLogRequest) -> PortFuture<'_, Result<AuditLogAnswer, String>> {
        Box::pin(async move {
            if node == self.node {
                return Ok(audit_logs::answer(&*self.reader, request).await);
            }
            let groups = self.groups.upgrade().ok_or("this node is stopping")?;
            groups.read_audit_log_of(node, request).await.map_err(|error| error.to_string())
        })
    }
}

impl AuditLogHandler for ClusterNodes {
    fn serve(&self, caller: NodeId, request: AuditLogRequest) -> PortFuture<'_, Result<AuditLogAnswer, String>> {
        Box::pin(async move {
            if !self.view_store.current().members.may_be_member(caller) {
                return Err("the caller is not a cluster member".to_owned());
            }
            self.call(self.node, request).await
        })
    }
}
