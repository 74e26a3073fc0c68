//! Sends the join request of a new node, which has no certificate yet.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tonic::Code;

use bascule_api::peer::v1::{JoinAnswer, JoinRequest};
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_pki::joining::JoinTls;

use crate::transport::limits::{CONNECT_LIMIT_MS, HANDSHAKE_LIMIT_MS, JOIN_CALL_LIMIT_MS};
use crate::transport::outcome::chain;
use crate::transport::wire::PeerChannel;

/// Why a join attempt failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// This member is unreachable, belongs to another cluster, or cannot admit nodes right now. Try another.
    #[error("`{address}`: {why}")]
    TryAnother {
        /// The member.
        address: String,
        /// The reason.
        why: String,
    },
    /// The request was sent, but no response arrived. It is safe to retry with any member: the node gets the same id.
    #[error("`{address}` did not respond: {why}")]
    Unknown {
        /// The member.
        address: String,
        /// The reason.
        why: String,
    },
    /// The request was rejected, and every other member would reject it too.
    #[error("`{address}`: {why}")]
    Refused {
        /// The member.
        address: String,
        /// The reason.
        why: String,
    },
}

/// Asks the member at `address` (`host:port`) to admit this node.
///
/// # Errors
/// Fails if the member is unreachable, does not respond or rejects the request.
pub fn join<'a>(
    address: &'a str,
    tls: &'a JoinTls,
    request: JoinRequest,
    spawn: Arc<dyn Spawn>,
) -> PortFuture<'a, Result<JoinAnswer, Error>> {
    Box::pin(async move {
        let elsewhere = |why: String| Error::TryAnother { address: address.to_owned(), why };
        let limit = Duration::from_millis(CONNECT_LIMIT_MS);
        let tcp = match tokio::time::timeout(limit, TcpStream::connect(address)).await {
            Ok(Ok(tcp)) => tcp,
            Ok(Err(error)) => return Err(elsewhere(error.to_string())),
            Err(_) => return Err(elsewhere(format!("the connection attempt timed out after {CONNECT_LIMIT_MS} ms"))),
        };
        let handshake = tls.connect(tcp, Duration::from_millis(HANDSHAKE_LIMIT_MS)).await;
        let stream = handshake.map_err(|error| elsewhere(chain(&error)))?;
        let made = PeerChannel::over(stream, Arc::clone(&spawn)).await;
        let (wire, drive, cut) = made.map_err(|error| elsewhere(chain(&error)))?;
        spawn.spawn(TaskKind::Call, Box::pin(async move { drop(drive.await) }));
        let mut client = wire.join();
        let limit = Duration::from_millis(JOIN_CALL_LIMIT_MS);
        let answered = tokio::time::timeout(limit, client.join(request)).await;
        cut.abort();
        let unknown = |why: String| Error::Unknown { address: address.to_owned(), why };
        match answered {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => {
                let own = std::error::Error::source(&status).map(chain);
                Err(match (own, status.code()) {
                    (Some(why), _) => unknown(why),
                    (None, Code::Unavailable) => elsewhere(status.message().to_owned()),
                    (None, Code::PermissionDenied | Code::InvalidArgument) => {
                        Error::Refused { address: address.to_owned(), why: status.message().to_owned() }
                    }
                    (None, _) => unknown(status.message().to_owned()),
                })
            }
            Err(_) => Err(unknown(format!("timed out after {JOIN_CALL_LIMIT_MS} ms"))),
        }
    })
}
