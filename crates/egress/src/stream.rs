//! A connection to an outside service, with or without TLS.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper_util::client::legacy::connect::{Connected, Connection};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use bascule_pki::stream::TlsStream;

use crate::kept_connections::Counted;

/// A connection to a checked address. Flush it after writing, because TLS buffers.
#[derive(Debug)]
pub struct Stream {
    pub(crate) transport: Transport,
    /// Counts a connection that an HTTP client may keep, for as long as it is open.
    pub(crate) _counted: Option<Counted>,
}

#[derive(Debug)]
pub(crate) enum Transport {
    Tcp(TcpStream),
    Tls(TlsStream),
}

trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

impl Stream {
    pub(crate) const fn new(transport: Transport) -> Self {
        Self { transport, _counted: None }
    }

    fn inner(&mut self) -> Pin<&mut dyn Duplex> {
        let inner: &mut dyn Duplex = match &mut self.transport {
            Transport::Tcp(tcp) => tcp,
            Transport::Tls(tls) => tls,
        };
        Pin::new(inner)
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().inner().poll_read(cx, buf)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().inner().poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().inner().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().inner().poll_shutdown(cx)
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
