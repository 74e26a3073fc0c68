//! Sends any HTTP request to a test daemon, with any client certificate. The daemon's certificate is not verified.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bascule_api::client::Context;
use bascule_api::v1::{CreateWebhookSourceRequest, WebhookPreset};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::Outcome;
use crate::client::{Client, secret};
use crate::signature::hmac_sha256;
use crate::wait::WAIT_TIMEOUT;

/// How to connect.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Its certificate and key are presented.
    pub identity: Option<Context>,
    /// The name in the handshake.
    pub server_name: String,
    /// The application protocol, such as `h2`.
    pub protocol: &'static str,
}

impl Caller {
    /// A caller that asks for `localhost`.
    #[must_use]
    pub fn new(identity: Option<&Context>, protocol: &'static str) -> Self {
        Self { identity: identity.cloned(), server_name: "localhost".to_owned(), protocol }
    }

    async fn connect(&self, address: SocketAddr) -> Outcome<TlsStream<TcpStream>> {
        self.handshake(TcpStream::connect(address).await?).await
    }

    /// Starts TLS on a connection.
    ///
    /// # Errors
    /// Fails if the handshake fails.
    pub async fn handshake(&self, tcp: TcpStream) -> Outcome<TlsStream<TcpStream>> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder.with_protocol_versions(&[&rustls::version::TLS13])?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyServer));
        let mut config = match &self.identity {
            Some(identity) => {
                let chain = CertificateDer::pem_slice_iter(&identity.cert).collect::<Result<Vec<_>, _>>()?;
                builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(&identity.key)?)?
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![self.protocol.as_bytes().to_vec()];
        let name = ServerName::try_from(self.server_name.clone())?;
        tcp.set_nodelay(true)?;
        Ok(timeout(WAIT_TIMEOUT, TlsConnector::from(Arc::new(config)).connect(name, tcp)).await??)
    }

    /// Whether the listener rejects the certificate within `limit`. In TLS 1.3, that shows only at the first read.
    ///
    /// # Errors
    /// Fails if the handshake ends before the certificate is sent.
    pub async fn is_rejected(&self, address: SocketAddr, limit: Duration) -> Outcome<bool> {
        let mut stream = Box::pin(self.connect(address)).await?;
        let read = timeout(limit, stream.read_u8()).await;
        // An alert is invalid data. It can be overtaken by the reset of a socket that was closed with unread data.
        Ok(
            matches!(read, Ok(Err(error)) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::ConnectionReset)),
        )
    }

    /// Opens an HTTP/1.1 connection for many requests.
    ///
    /// # Errors
    /// Fails if the handshake fails.
    pub async fn keep_alive(&self, address: SocketAddr) -> Outcome<Connection> {
        let (sender, connection) = http1::handshake(TokioIo::new(Box::pin(self.connect(address)).await?)).await?;
        tokio::spawn(connection);
        Ok(Connection(sender))
    }

    /// Sends one request on a new connection. The response's headers include its trailers.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub async fn send(&self, address: SocketAddr, request: Request<Bytes>) -> Outcome<Response<Bytes>> {
        let (stream, request) = (TokioIo::new(Box::pin(self.connect(address)).await?), request.map(Full::new));
        let exchange = async {
            let response = if self.protocol == "h2" {
                let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
                tokio::spawn(connection);
                sender.send_request(request).await?
            } else {
                let (mut sender, connection) = http1::handshake(stream).await?;
                tokio::spawn(connection);
                sender.send_request(request).await?
            };
            let (mut head, body) = response.into_parts();
            let body = body.collect().await?;
            head.headers.extend(body.trailers().cloned().unwrap_or_default());
            anyhow::Ok(Response::from_parts(head, body.to_bytes()))
        };
        timeout(WAIT_TIMEOUT, Box::pin(exchange)).await.context("no response in time")?
    }
}

/// An open HTTP/1.1 connection.
#[derive(Debug)]
pub struct Connection(http1::SendRequest<Full<Bytes>>);

impl Connection {
    /// Sends a webhook as GitHub does, and returns the reply.
    ///
    /// # Errors
    /// Fails unless the status is 200.
    pub async fn send_webhook(&mut self, path: &str, secret: &str, id: &str, body: &str) -> Outcome<Bytes> {
        self.send_signed_webhook(path, &SignedBody::new(secret, body), id).await
    }

    /// Like [`Self::send_webhook`], for a body that is already signed.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub async fn send_signed_webhook(&mut self, path: &str, signed: &SignedBody, id: &str) -> Outcome<Bytes> {
        let SignedBody { body, signature } = signed;
        let request = Request::post(path).header("x-hub-signature-256", signature).header("x-github-delivery", id);
        self.send(request.body(body.clone())?).await
    }

    /// Sends a request, and returns the reply.
    ///
    /// # Errors
    /// Fails unless the status is 200.
    pub async fn send(&mut self, request: Request<Bytes>) -> Outcome<Bytes> {
        self.0.ready().await?;
        let sent = self.0.send_request(request.map(Full::from));
        let (head, reply) = timeout(WAIT_TIMEOUT, sent).await.context("no response in time")??.into_parts();
        let reply = reply.collect().await?.to_bytes();
        anyhow::ensure!(head.status == 200, "{}: {reply:?}", head.status);
        Ok(reply)
    }
}

impl Client {
    /// Creates the source `code` of GitHub's webhooks, for the default bus of this caller's `account`.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn github_source(&self, account: &str, signing_secret: &str) -> Outcome {
        let request = CreateWebhookSourceRequest {
            name: "code".to_owned(),
            event_bus_arn: format!("arn:aws:events:us-east-1:{account}:event-bus/default"),
            source: "github".to_owned(),
            preset: WebhookPreset::Github.into(),
            secret: secret(signing_secret),
            max_requests_per_second: 10_000,
            ..Default::default()
        };
        self.session().webhook_sources().create_webhook_source(request).await?;
        Ok(())
    }
}

/// A webhook's body with GitHub's signature, which does not cover the id.
#[derive(Debug)]
pub struct SignedBody {
    body: Bytes,
    signature: String,
}

impl SignedBody {
    /// Signs `body`.
    #[must_use]
    pub fn new(secret: &str, body: &str) -> Self {
        let signature = format!("sha256={}", hex::encode(hmac_sha256(secret.as_bytes(), body.as_bytes())));
        Self { body: Bytes::copy_from_slice(body.as_bytes()), signature }
    }
}

#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
