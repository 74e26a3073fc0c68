//! The port that decides whether a node may join the cluster.

use std::net::IpAddr;

use bascule_api::peer::v1::{JoinAnswer, JoinRequest};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;

/// Why a join request was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JoinRefusal {
    /// The token is not valid. Does not reveal whether it is unknown, expired, used or wrong.
    #[error("the join token is invalid, expired, already used or for another zone; create a new token")]
    Denied,
    /// The request is invalid, regardless of the token.
    #[error("invalid join request: {why}")]
    Invalid {
        /// The reason.
        why: String,
    },
    /// This member cannot admit nodes right now. Another member may be able to.
    #[error("cannot accept new nodes right now: {why}")]
    Unavailable {
        /// The reason.
        why: String,
    },
}

/// Handles join requests. Callers are not yet authenticated.
pub trait Admission: Send + Sync + 'static {
    /// Admits the node if its token is valid. A repeated request gets the same node id.
    fn admit(&self, request: JoinRequest, from: IpAddr) -> PortFuture<'_, Result<JoinAnswer, JoinRefusal>>;

    /// Reports a refused connection for the audit log. `node` is the id in its certificate. Must not block.
    fn connection_refused(&self, _from: IpAddr, _node: Option<NodeId>, _error_code: &str) {}
}
