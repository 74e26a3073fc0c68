//! The optional TLS and bearer token of the admin listener.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, header};
use axum::serve::Listener;
use futures_util::StreamExt;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use opentelemetry::metrics::Meter;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

use bascule_keyring::signature::constant_time_eq;
use bascule_pki::server_certificate::ServerCertificate;

use crate::config::Settings;
use crate::limits::{ADMIN_LIMIT_HANDSHAKES, HANDSHAKE_LIMIT_MS};
use crate::process::error::Error;
use crate::process::supplied_secret::admin_token;
use crate::process::system::System;
use crate::trust::listener_certificates::{self, Reloader};

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// What the admin listener asks of its clients.
#[derive(Clone, Default)]
pub struct AdminAccess {
    certificate: Option<Arc<ServerCertificate>>,
    token: Option<(PathBuf, Arc<Mutex<String>>)>,
}

impl AdminAccess {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// Fails if one is missing or invalid.
    pub fn load(settings: &Settings) -> Result<Self, Error> {
        let certificate = listener_certificates::load("admin", settings.tls.admin.as_ref(), &(Arc::new(System) as _))?;
        let read = |path: &PathBuf| admin_token(path).map(|token| (path.clone(), Arc::new(Mutex::new(token))));
        Ok(Self { certificate, token: settings.admin_token_file.as_ref().map(read).transpose()? })
    }

    /// Starts reloading the files.
    pub fn watch(&self, meter: &Meter, reloader: &Reloader) {
        if let Some(certificate) = self.certificate.clone() {
            listener_certificates::watch("admin", certificate, meter, reloader);
        }
        if let Some((path, token)) = self.token.clone() {
            let refresh =
                move || admin_token(&path).map(|next| std::mem::replace(&mut *token.lock(), next.clone()) != next);
            reloader.start("admin", Arc::new(refresh));
        }
    }

    /// Whether a request has the token, or none is needed.
    pub fn allows(&self, headers: &HeaderMap) -> bool {
        let Some((_, token)) = &self.token else { return true };
        let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        given.is_some_and(|(scheme, given)| {
            scheme.eq_ignore_ascii_case("bearer") && constant_time_eq(given.trim().as_bytes(), token.lock().as_bytes())
        })
    }

    /// Adds TLS to the socket's connections, if there is a certificate.
    pub fn listener(&self, socket: TcpListener) -> AdminListener {
        AdminListener {
            socket,
            certificate: self.certificate.clone(),
            handshakes: FuturesUnordered::new(),
            latest: VecDeque::new(),
        }
    }
}

/// A connection with or without TLS.
pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Connection for T {}

type Accepted = (Box<dyn Connection>, SocketAddr);

/// Accepts connections, so that a slow handshake delays no other.
pub struct AdminListener {
    socket: TcpListener,
    certificate: Option<Arc<ServerCertificate>>,
    handshakes: FuturesUnordered<BoxFuture<'static, Option<Accepted>>>,
    /// Ends the handshakes that too many later connections have overtaken.
    latest: VecDeque<AbortHandle>,
}

impl Listener for AdminListener {
    type Io = Box<dyn Connection>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Accepted {
        loop {
            tokio::select! {
                (tcp, from) = Listener::accept(&mut self.socket) => {
                    let Some(certificate) = self.certificate.clone() else { return (Box::new(tcp), from) };
                    let (handshake, abort) = abortable(handshake(certificate, tcp, from));
                    self.handshakes.push(Box::pin(async { handshake.await.ok()? }));
                    self.latest.push_front(abort);
                    self.latest.drain(self.latest.len().min(ADMIN_LIMIT_HANDSHAKES)..).for_each(|oldest| oldest.abort());
                }
                Some(done) = self.handshakes.next() => {
                    if let Some(accepted) = done {
                        return accepted;
                    }
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// `basculed health` and `doctor` need not trust the certificate: their connections never leave the machine.
async fn handshake(certificate: Arc<ServerCertificate>, tcp: TcpStream, from: SocketAddr) -> Option<Accepted> {
    let (limit, mut first) = (Duration::from_millis(HANDSHAKE_LIMIT_MS), [0]);
    if from.ip() == tcp.local_addr().ok()?.ip() {
        tokio::time::timeout(limit, tcp.peek(&mut first)).await.ok()?.ok()?;
        if first != [TLS_HANDSHAKE] {
            return Some((Box::new(tcp), from));
        }
    }
    Some((Box::new(certificate.accept(tcp, limit).await.ok()?), from))
}
