//! The webhook: an HTTP/1.1 server with TLS on loopback that does as little as it can.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bascule_tests::Outcome;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::arrivals::Arrivals;

/// Twelve shard groups may open 128 connections each at once. One that does not fit the queue loses a second.
const ACCEPT_QUEUE_CONNECTIONS: u32 = 4_096;

/// What a receiver does with a request.
#[derive(Clone)]
pub enum Behaviour {
    /// Records the event and answers 200.
    Record(Arrivals),
    /// Never answers.
    Hang,
}

/// A running receiver. It closes its connections when it is dropped.
pub struct Receiver {
    /// Where it listens.
    pub address: SocketAddr,
    connections: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

impl Receiver {
    /// Starts a receiver with the certificate in the folder `certificates`.
    ///
    /// # Errors
    /// Fails if the certificate cannot be read or no port is free.
    pub fn start(certificates: &Path, behaviour: Behaviour) -> Outcome<Self> {
        let chain = vec![CertificateDer::from_pem_file(certificates.join("node.pem"))?];
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_file(certificates.join("node.key"))?)?;
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let listener = socket.listen(ACCEPT_QUEUE_CONNECTIONS)?;
        let (address, connections, mut task) = (listener.local_addr()?, Arc::default(), JoinSet::new());
        task.spawn(accept(listener, TlsAcceptor::from(Arc::new(config)), behaviour, Arc::clone(&connections)));
        Ok(Self { address, connections, _task: task })
    }

    /// Returns the URL to post to.
    pub fn url(&self) -> String {
        format!("https://{}/", self.address)
    }

    /// Returns how many connections it has accepted.
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }
}

async fn accept(listener: TcpListener, tls: TlsAcceptor, behaviour: Behaviour, connections: Arc<AtomicU64>) {
    let mut open = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process may be out of file descriptors until a connection closes.
            open.join_next().await;
            continue;
        };
        connections.fetch_add(1, Ordering::Relaxed);
        open.spawn(serve(stream, tls.clone(), behaviour.clone()));
        // A sender may close its connection at any time. An event that this loses is reported as missing.
        while open.try_join_next().is_some() {}
    }
}

async fn serve(stream: TcpStream, tls: TlsAcceptor, behaviour: Behaviour) -> Outcome {
    stream.set_nodelay(true)?;
    let stream = TokioIo::new(tls.accept(stream).await?);
    let service = service_fn(move |request| answer(request, behaviour.clone()));
    Ok(http1::Builder::new().serve_connection(stream, service).await?)
}

async fn answer(request: Request<Incoming>, behaviour: Behaviour) -> hyper::Result<Response<Empty<Bytes>>> {
    let body = request.into_body().collect().await?.to_bytes();
    match behaviour {
        Behaviour::Record(arrivals) => arrivals.record(&body),
        Behaviour::Hang => std::future::pending().await,
    }
    Ok(Response::new(Empty::new()))
}
