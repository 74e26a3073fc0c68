//! A collector in this process, which serves both protocols on one port and can misbehave.

use std::convert::Infallible;
use std::io::Read as _;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{future, thread};

use anyhow::{Context as _, anyhow};
use bascule_api::client::Context;
use bytes::Bytes;
use flate2::read::GzDecoder;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTracePartialSuccess, ExportTraceServiceResponse};
use prost::Message as _;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio_rustls::TlsAcceptor;

use super::{Collector, Item, decode};
use crate::Outcome;

/// How the fake answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Behaviour {
    /// It accepts everything.
    #[default]
    Accept,
    /// It asks for a retry.
    Unavailable,
    /// It reports a partial success that rejects every item, and quotes the header `authorization`.
    Reject,
    /// It answers with bytes that are not OTLP.
    Garbage,
    /// It never answers.
    Hang,
}

#[derive(Default)]
struct State {
    behaviour: Behaviour,
    tls: Option<TlsAcceptor>,
    items: Vec<Item>,
    calls: Vec<(HeaderMap, Vec<Item>)>,
}

/// The fake. It stops when it is dropped.
pub struct Fake {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    _stop: oneshot::Sender<()>,
}

impl Fake {
    /// Starts it, without TLS.
    ///
    /// # Errors
    /// Fails if it cannot listen.
    pub fn start() -> Outcome<Self> {
        let (listener, state) = (TcpListener::bind("127.0.0.1:0")?, Arc::<Mutex<State>>::default());
        let ((stop, stopped), address) = (oneshot::channel(), listener.local_addr()?);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.spawn(accept(listener, Arc::clone(&state)));
        thread::spawn(move || runtime.block_on(stopped));
        Ok(Self { address, state, _stop: stop })
    }

    /// Changes how it answers later requests.
    pub fn behave(&self, behaviour: Behaviour) {
        lock(&self.state).behaviour = behaviour;
    }

    /// Makes later connections use TLS with the certificate of `server`, and require a client certificate of its CA.
    ///
    /// # Errors
    /// Fails if a certificate or the key is invalid.
    pub fn require_tls(&self, server: &Context) -> Outcome {
        let (provider, mut roots) = (Arc::new(rustls::crypto::aws_lc_rs::default_provider()), RootCertStore::empty());
        roots.add(CertificateDer::from_pem_slice(&server.ca)?)?;
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()?;
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let (leaf, key) = (CertificateDer::from_pem_slice(&server.cert)?, PrivateKeyDer::from_pem_slice(&server.key)?);
        let config = builder.with_client_cert_verifier(clients).with_single_cert(vec![leaf], key)?;
        lock(&self.state).tls = Some(TlsAcceptor::from(Arc::new(config)));
        Ok(())
    }

    /// The headers and the items of each request so far, also of those that it did not accept.
    #[must_use]
    pub fn calls(&self) -> Vec<(HeaderMap, Vec<Item>)> {
        lock(&self.state).calls.clone()
    }
}

impl Collector for Fake {
    fn address(&self, _: &str) -> SocketAddr {
        self.address
    }

    fn find(&self, wanted: &dyn Fn(&Item) -> bool) -> Outcome<Option<Item>> {
        Ok(lock(&self.state).items.iter().find(|item| wanted(item)).cloned())
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn accept(listener: TcpListener, state: Arc<Mutex<State>>) -> Outcome {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    loop {
        let (tcp, _) = listener.accept().await?;
        let (tls, state) = (lock(&state).tls.clone(), Arc::clone(&state));
        tokio::spawn(async move {
            tcp.set_nodelay(true)?;
            match tls {
                Some(tls) => Box::pin(serve(Box::pin(tls.accept(tcp)).await?, state)).await,
                None => Box::pin(serve(tcp, state)).await,
            }
        });
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, state: Arc<Mutex<State>>) -> Outcome {
    let service = service_fn(move |request| answer(request, Arc::clone(&state)));
    let server = auto::Builder::new(TokioExecutor::new());
    server.serve_connection(TokioIo::new(stream), service).await.map_err(|error| anyhow!("{error}"))
}

async fn answer(request: Request<Incoming>, state: Arc<Mutex<State>>) -> Outcome<Response<BoxBody<Bytes, Infallible>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let header = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_grpc = header("content-type") == "application/grpc";
    let mut message = body.get(if is_grpc { 5 } else { 0 }..).context("no message")?.to_vec();
    if header("content-encoding") == "gzip" || (header("grpc-encoding") == "gzip" && body.starts_with(&[1])) {
        let compressed = std::mem::take(&mut message);
        GzDecoder::new(compressed.as_slice()).read_to_end(&mut message)?;
    }
    let items = decode::items(head.uri.path(), &message)?;
    let rejected_spans = i64::try_from(items.len())?;
    let behaviour = record(&mut lock(&state), head.headers.clone(), items);
    let reply = match behaviour {
        Behaviour::Accept | Behaviour::Unavailable => Vec::new(),
        Behaviour::Reject => {
            let error_message = format!("no quota for {}", header("authorization"));
            let partial_success = Some(ExportTracePartialSuccess { rejected_spans, error_message });
            ExportTraceServiceResponse { partial_success }.encode_to_vec()
        }
        Behaviour::Garbage => vec![0xff; 100],
        Behaviour::Hang => future::pending().await,
    };
    let is_unavailable = behaviour == Behaviour::Unavailable;
    let response = Response::builder().header("content-type", header("content-type"));
    if !is_grpc {
        return Ok(response
            .status(if is_unavailable { 503_u16 } else { 200 })
            .body(Full::new(Bytes::from(reply)).boxed())?);
    }
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static(if is_unavailable { "14" } else { "0" }));
    let framed = Bytes::from([vec![0], u32::try_from(reply.len())?.to_be_bytes().to_vec(), reply].concat());
    Ok(response.body(Full::new(framed).with_trailers(future::ready(Some(Ok::<_, Infallible>(trailers)))).boxed())?)
}

fn record(state: &mut State, headers: HeaderMap, items: Vec<Item>) -> Behaviour {
    if state.behaviour == Behaviour::Accept {
        state.items.extend_from_slice(&items);
    }
    state.calls.push((headers, items));
    state.behaviour
}
