//! The HTTP client, whose connections all come from [`Outbound`].
//!
//! In: a request.
//! Out: the response.
//! Never: following redirects, using a proxy from the environment, or reading an unbounded response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderValue, Request, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tower::Service;

use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_model::time::BootMillis;

use crate::address::Address;
use crate::failure::Failure;
use crate::limits::{
    CONNECTION_AGE_LIMIT_MS, HTTP_BODY_LIMIT_MS, HTTP_IDLE_LIMIT_CONNECTIONS, HTTP_IDLE_LIMIT_MS, HTTP_LIMIT_MS,
    PING_INTERVAL_MS, PING_LIMIT_MS,
};
use crate::outbound::{Outbound, Security};
use crate::stream::Stream;

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The headers after the body.
    pub trailers: HeaderMap,
    /// The body. If it is not complete, only [`Http::call_for_start`] returns a part of it.
    pub body: Bytes,
    /// False if the body was too large, too slow or cut off.
    pub is_complete: bool,
}

impl HttpResponse {
    /// The first value of a header, if it is ASCII text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// Calls to one host use separate connections, so they neither share a stream limit nor stall together.
    Http1,
    Http2,
}

/// What becomes of a body that is not complete.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Partial {
    Dropped,
    Kept,
}

type Pool = Arc<Client<Connector, Full<Bytes>>>;

/// An HTTP client. It and its clones share a pool of connections.
#[derive(Clone)]
pub struct Http {
    connector: Connector,
    protocol: Protocol,
    /// The pool for new calls, and when it was created.
    pool: Arc<Mutex<Option<(BootMillis, Pool)>>>,
    of_accounts: Arc<Mutex<BTreeMap<AccountId, Self>>>,
}

impl Http {
    pub(crate) fn new(outbound: &Outbound, security: Security, protocol: Protocol) -> Self {
        Self {
            connector: Connector(Arc::new((outbound.clone(), security))),
            protocol,
            pool: Arc::default(),
            of_accounts: Arc::default(),
        }
    }

    /// Like [`Outbound::for_account`]. Only new connections are checked, so each account has its own pool.
    #[must_use]
    pub fn for_account(&self, account: AccountId) -> Self {
        let (outbound, security) = &*self.connector.0;
        if outbound.account == Some(account) {
            return self.clone();
        }
        let new = || Self::new(&outbound.for_account(account), security.clone(), self.protocol);
        self.of_accounts.lock().entry(account).or_insert_with(new).clone()
    }

    /// The account whose own rules it follows.
    #[must_use]
    pub fn account(&self) -> Option<AccountId> {
        self.outbound().account.and_then(|account| self.outbound().named(account))
    }

    /// What opens its connections.
    #[must_use]
    pub fn outbound(&self) -> &Outbound {
        &self.connector.0.0
    }

    /// Hyper cannot limit the age of a connection, so the whole pool is replaced. The old one closes after its last call.
    fn pool(&self) -> Pool {
        let mut current = self.pool.lock();
        let now = self.outbound().clock.boot();
        current.take_if(|(created, _)| now.since(*created) >= CONNECTION_AGE_LIMIT_MS);
        Arc::clone(&current.get_or_insert_with(|| (now, self.new_pool())).1)
    }

    fn new_pool(&self) -> Pool {
        let client = Client::builder(SpawnExecutor(Arc::clone(self.outbound().spawn())))
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(Duration::from_millis(HTTP_IDLE_LIMIT_MS))
            .pool_max_idle_per_host(HTTP_IDLE_LIMIT_CONNECTIONS)
            .http2_only(self.protocol == Protocol::Http2)
            .http2_keep_alive_interval(Duration::from_millis(PING_INTERVAL_MS))
            .http2_keep_alive_timeout(Duration::from_millis(PING_LIMIT_MS))
            .build(self.connector.clone());
        Arc::new(client)
    }

    /// Calls [`Self::call_within`] with the default timeout.
    ///
    /// # Errors
    /// Fails if the address is forbidden, the connection fails or the request times out.
    pub async fn call(&self, request: Request<Full<Bytes>>, limit_bytes: usize) -> Result<HttpResponse, Failure> {
        self.call_within(request, limit_bytes, Duration::from_millis(HTTP_LIMIT_MS)).await
    }

    /// Sends one request, waits up to `timeout` for the response's headers, and reads up to `limit_bytes` of its body.
    ///
    /// The body gets [`HTTP_BODY_LIMIT_MS`] more. In HTTP/2 it gets `timeout` again, because a gRPC server may send its
    /// headers before it starts to work.
    ///
    /// # Errors
    /// Fails if the address is forbidden, the connection fails or the request times out.
    pub fn call_within(
        &self,
        request: Request<Full<Bytes>>,
        limit_bytes: usize,
        timeout: Duration,
    ) -> PortFuture<'_, Result<HttpResponse, Failure>> {
        let body_limit = match self.protocol {
            Protocol::Http1 => Duration::from_millis(HTTP_BODY_LIMIT_MS),
            Protocol::Http2 => timeout,
        };
        self.exchange(request, limit_bytes, (timeout, body_limit), Partial::Dropped)
    }

    /// Like [`Self::call_within`] in HTTP/1.1, but the response has the start of a body that is not complete.
    ///
    /// # Errors
    /// Fails if the address is forbidden, the connection fails or the request times out.
    pub fn call_for_start(
        &self,
        request: Request<Full<Bytes>>,
        limit_bytes: usize,
        timeout: Duration,
    ) -> PortFuture<'_, Result<HttpResponse, Failure>> {
        self.exchange(request, limit_bytes, (timeout, Duration::from_millis(HTTP_BODY_LIMIT_MS)), Partial::Kept)
    }

    /// Like [`Self::call_within`], but a large body gets `timeout` too.
    ///
    /// # Errors
    /// Fails if the address is forbidden, the connection fails or the request times out.
    pub fn download(
        &self,
        request: Request<Full<Bytes>>,
        limit_bytes: usize,
        timeout: Duration,
    ) -> PortFuture<'_, Result<HttpResponse, Failure>> {
        self.exchange(request, limit_bytes, (timeout, timeout), Partial::Dropped)
    }

    fn exchange(
        &self,
        mut request: Request<Full<Bytes>>,
        limit_bytes: usize,
        (timeout, body_limit): (Duration, Duration),
        partial: Partial,
    ) -> PortFuture<'_, Result<HttpResponse, Failure>> {
        Box::pin(async move {
            if self.protocol == Protocol::Http1 && !self.outbound().kept.has_room(self.outbound().account) {
                request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            let pool = self.pool();
            let response = tokio::time::timeout(timeout, pool.request(request)).await;
            let (head, body) =
                response.map_err(|_| Failure::Timeout)?.map_err(|error| Failure::of(&error))?.into_parts();
            let mut content = Vec::new();
            let trailers = tokio::time::timeout(body_limit, read(body, limit_bytes, &mut content)).await.ok().flatten();
            let (is_complete, trailers) = (trailers.is_some(), trailers.unwrap_or_default());
            let body = if is_complete || partial == Partial::Kept { content.into() } else { Bytes::new() };
            Ok(HttpResponse { status: head.status.as_u16(), headers: head.headers, trailers, body, is_complete })
        })
    }
}

/// Reads a body into `content`. Returns its trailers, or `None` if it is too large or cut off.
///
/// The pieces are copied. Each keeps a whole read buffer alive, so tiny pieces could hold gigabytes within the limit.
async fn read(
    mut body: impl Body<Data = Bytes> + Unpin,
    limit_bytes: usize,
    content: &mut Vec<u8>,
) -> Option<HeaderMap> {
    let mut trailers = HeaderMap::new();
    while let Some(frame) = body.frame().await.map(Result::ok) {
        match frame?.into_data() {
            Ok(piece) if content.len() + piece.len() > limit_bytes => {
                content.extend_from_slice(&piece[..limit_bytes - content.len()]);
                return None;
            }
            Ok(piece) => content.extend_from_slice(&piece),
            Err(other) => trailers = other.into_trailers().unwrap_or_default(),
        }
    }
    Some(trailers)
}

#[derive(Clone)]
struct Connector(Arc<(Outbound, Security)>);

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = Failure;
    type Future = PortFuture<'static, Result<TokioIo<Stream>, Failure>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let (outbound, security) = &*shared;
            let address = address_of(&url, security)?;
            let counted = Some(outbound.kept.count(outbound.account));
            Ok(TokioIo::new(Stream { _counted: counted, ..outbound.connect(&address, security).await? }))
        })
    }
}

fn address_of(url: &Uri, security: &Security) -> Result<Address, Failure> {
    let default_port = match (url.scheme_str(), security) {
        (Some("https"), Security::Tls(_)) => 443,
        (Some("http"), Security::Plaintext) => 80,
        (Some("http"), Security::Tls(_)) => return Err(Failure::PlaintextForbidden),
        _ => return Err(Failure::because("the URL must start with `https://` for TLS, or `http://` for plain text")),
    };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    Ok(Address { host, port: url.port_u16().unwrap_or(default_port) })
}

/// Runs the client's connections as tasks of the daemon.
#[derive(Clone)]
struct SpawnExecutor(Arc<dyn Spawn>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for SpawnExecutor {
    fn execute(&self, work: F) {
        self.0.spawn(TaskKind::Call, Box::pin(work));
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::pin::Pin;

    use hyper::body::Frame;

    use super::*;

    /// Yields a buffer byte by byte. Like a connection, it can reuse the buffer only if no earlier piece is kept.
    struct Trickle {
        buffer: Bytes,
        sent: usize,
    }

    impl Body for Trickle {
        type Data = Bytes;
        type Error = io::Error;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
            assert!(self.buffer.is_unique(), "an earlier piece keeps the buffer alive");
            let at = self.sent;
            self.sent += 1;
            Poll::Ready(match self.buffer.get(at) {
                Some(b'!') => Some(Err(io::ErrorKind::UnexpectedEof.into())),
                Some(_) => Some(Ok(Frame::data(self.buffer.slice(at..=at)))),
                None => None,
            })
        }
    }

    #[tokio::test]
    async fn a_body_is_read_up_to_its_limit_without_keeping_read_buffers() {
        for (sent, start, is_complete) in [("abc", "abc", true), ("abcd", "abc", false), ("a!", "a", false)] {
            let mut content = Vec::new();
            let trailers = read(Trickle { buffer: sent.as_bytes().to_vec().into(), sent: 0 }, 3, &mut content).await;
            assert_eq!((&content[..], trailers.is_some()), (start.as_bytes(), is_complete), "{sent}");
        }
    }
}
