//! Accepts TLS connections on which a client certificate is optional, with the same connection limits as gRPC.

use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use bascule_api::reasons::Reason;
use bascule_model::ambient::PortFuture;

use crate::listener::accept::{self, AcceptOptions, Established, Handshake};
use crate::listener::anonymous::{AnonymousConnections, Authentication};
use crate::listener::grpc::ListenerOptions;
use crate::stack::ClientInfo;

/// The first byte that a TLS client sends.
const TLS_HANDSHAKE: u8 = 0x16;

/// A connection. Only those of the emulator can be without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Serves HTTP on one connection. It must enforce its own timeouts, and finish after [`ClientInfo::draining`].
pub type HttpHandler =
    Box<dyn Fn(Box<dyn Stream>, ClientInfo, Arc<Authentication>) -> PortFuture<'static, ()> + Send + Sync>;

/// Serves until `stop` is set, then returns when the last connection has closed.
pub async fn serve(options: ListenerOptions, handler: HttpHandler, allows_plain: bool, stop: watch::Receiver<bool>) {
    let ListenerOptions { socket, tls, services, connections_limit, bounds, proxies, spawn, meter, stack } = options;
    let options = AcceptOptions {
        name: "https",
        socket,
        callers: Some(Arc::clone(&tls)),
        connections_limit,
        bounds,
        proxies,
        auditor: Arc::clone(stack.auditor()),
        clock: services.clock,
        spawn,
        meter,
    };
    let shared = (tls, services.key_status, services.expiring_certs, Arc::new(handler), Arc::clone(stack.auditor()));
    let anonymous = AnonymousConnections::new(connections_limit);
    let handshake: Handshake = Box::new(move |tcp, address, limit| {
        let (tls, key_status, expiring_certs, handler, auditor) = shared.clone();
        let authentication = Arc::new(anonymous.add(address.ip()));
        Box::pin(async move {
            let (own, counter) = (Arc::clone(&authentication), Arc::clone(&auditor));
            let serve = move |stream: Box<dyn Stream>, client| -> PortFuture<'static, ()> {
                Box::pin(async move {
                    if own.unless_evicted(handler(stream, client, Arc::clone(&own))).await.is_err() {
                        counter.summarize("https", "Connect", Some(address.ip()), Reason::Throttled.name());
                    }
                })
            };
            let mut first = [TLS_HANDSHAKE];
            if allows_plain {
                let peek = Box::pin(tokio::time::timeout(limit, tcp.peek(&mut first)));
                // Starting a handshake instead would answer a late plain request with a TLS alert.
                let Ok(Ok(1)) = authentication.unless_evicted(peek).await? else {
                    return Err("the client sent nothing".to_owned());
                };
            }
            if first != [TLS_HANDSHAKE] {
                return Ok(Established::without_tls(move |client| serve(Box::new(tcp), client)));
            }
            let accepted = authentication.unless_evicted(Box::pin(tls.accept_https(tcp, limit))).await?;
            let (stream, caller) = accepted.map_err(|error| {
                auditor.summarize("https", "TlsHandshake", Some(address.ip()), Reason::Unauthenticated.name());
                error.to_string()
            })?;
            if let Some(caller) = &caller {
                authentication.set_done();
                let owner = auditor.owner_of(caller);
                key_status.observe_client(caller, owner);
                expiring_certs.observe_client(caller, owner);
            }
            Ok(Established::new(stream, caller, move |stream, client| serve(Box::new(stream), client)))
        })
    });
    accept::serve(options, handshake, stop).await;
}
