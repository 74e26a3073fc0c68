//! The services that the rest of a node depends on: Raft groups, the view, and routing to leaders.

use std::net::SocketAddr;
use std::sync::Arc;

use bascule_delivery::leadership::Leadership;
use bascule_ingress::audit::Auditor;
use bascule_ingress::key_status::KeyStatus;
use bascule_ingress::stack::BusRates;
use bascule_pki::peering::PeerTls;
use bascule_replication::groups::Groups;
use bascule_replication::survivor::StoredReplicas;
use bascule_routing::put::EventPublisher;
use bascule_routing::view_store::ViewStore;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_statemachine::ports::snapshots::Snapshots;
use bascule_targets::role_tokens::TokenIssuer;

use crate::audit_copies::AuditCopies;
use crate::node_audit::NodeAudit;

/// The Raft groups and the services built directly on them.
pub struct BaseServices {
    /// The groups.
    pub groups: Arc<Groups>,
    /// The groups' logs and rows.
    pub replicas: StoredReplicas,
    /// Pins the rows.
    pub snapshots: Arc<dyn Snapshots>,
    /// The view.
    pub view_store: Arc<ViewStore>,
    /// Routes queries to the group's leader, on this node or a peer.
    pub leaders: Arc<dyn LeaderQueries>,
    /// Accepts and routes events.
    pub put: Arc<EventPublisher>,
    /// Limits the events of each bus.
    pub bus_rates: Arc<BusRates>,
    /// Issues role tokens, if `delivery.token_issuer` is set.
    pub token_issuer: Option<Arc<TokenIssuer>>,
    /// The bound and advertised peer addresses, or `None` without a peer listener.
    pub peer: Option<(SocketAddr, String)>,
    /// Describes this node's root key and CAs.
    pub key_status: Arc<KeyStatus>,
    /// The certificates for peer connections.
    pub peer_tls: Option<Arc<PeerTls>>,
    /// The audit logs.
    pub audit: Arc<NodeAudit>,
    /// Reaches the audit logs of all nodes, and keeps copies of them.
    pub audit_copies: Arc<AuditCopies>,
    /// Records calls.
    pub auditor: Arc<Auditor>,
    /// The client for other regions, and the last contacts with them.
    pub regions: crate::regions::Regions,
    /// Which groups this node leads.
    pub leads: Arc<Leadership>,
}
