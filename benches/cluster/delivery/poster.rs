//! The HTTP client of the NATS consumer: HTTP/1.1 with TLS, as Bascule uses, over connections that stay open.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::ensure;
use bascule_tests::Outcome;
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

type Connection = SendRequest<Full<Bytes>>;

/// Posts events to one receiver.
pub struct Poster {
    address: SocketAddr,
    host: HeaderValue,
    tls: TlsConnector,
    idle: Mutex<Vec<Connection>>,
}

impl Poster {
    /// Creates a client that trusts the CA in the folder `certificates`.
    ///
    /// # Errors
    /// Fails if the CA cannot be read.
    pub fn new(certificates: &Path, address: SocketAddr) -> Outcome<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(certificates.join("authority.pem"))?)?;
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let (host, tls) = (address.to_string().parse()?, TlsConnector::from(Arc::new(config)));
        Ok(Self { address, host, tls, idle: Mutex::default() })
    }

    /// Posts one event and waits for the answer.
    ///
    /// # Errors
    /// Fails unless the receiver answers with 2xx.
    pub async fn post(&self, body: Bytes) -> Outcome {
        let idle = self.idle().pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Box::pin(self.connect()).await?,
        };
        let request = Request::post("/")
            .header(HOST, self.host.clone())
            .header(CONTENT_TYPE, HeaderValue::from_static("application/json"))
            // The user `app` with the password `secret`, as on Bascule's side.
            .header(AUTHORIZATION, HeaderValue::from_static("Basic YXBwOnNlY3JldA=="))
            .body(Full::new(body))?;
        connection.ready().await?;
        let status = connection.send_request(request).await?.status();
        ensure!(status.is_success(), "the receiver answered {status}");
        self.idle().push(connection);
        Ok(())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn connect(&self) -> Outcome<Connection> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let stream = self.tls.connect(ServerName::from(self.address.ip()), stream).await?;
        let (connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(driver);
        Ok(connection)
    }
}
