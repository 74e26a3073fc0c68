//! Wraps an established TLS connection and its client identity for the gRPC server.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tonic::transport::server::Connected;

use bascule_pki::peer::Peer;
use bascule_pki::stream::TlsStream;

use crate::listener::connections::{Connections, Live, Seat};
use crate::listener::pace::Pace;
use crate::listener::retire::Retire;
use crate::stack::Caller;

/// An established connection, which holds its slot until it closes.
pub(crate) struct Secured {
    stream: TlsStream,
    from: IpAddr,
    pace: Pace,
    live: Arc<Live>,
    connections: Arc<Connections>,
    _seat: Seat,
    // Dropping this sender signals that the connection has closed.
    _gone: oneshot::Sender<()>,
}

impl Secured {
    /// Wraps a connection after its handshake. The receiver resolves when the connection closes.
    pub(super) fn new(
        stream: TlsStream,
        from: IpAddr,
        peer: Arc<Peer>,
        mut seat: Seat,
        connections: Arc<Connections>,
    ) -> (Self, oneshot::Receiver<()>) {
        let (gone, end) = oneshot::channel();
        let live = seat.shaken(peer);
        let pace = Pace::new(connections.now());
        (Self { stream, from, pace, live, connections, _seat: seat, _gone: gone }, end)
    }

    pub(super) fn retire(&self) -> &Retire {
        &self.live.retire
    }

    /// Checks received bytes for incomplete frames and floods.
    fn heard(&mut self, bytes: &[u8]) -> io::Result<()> {
        let connections = &self.connections;
        let orderly = self.pace.take(bytes, || connections.now());
        let since_ms = self.pace.unfinished_since().map_or(0, |since| since.0.max(1));
        self.live.unfinished_ms.store(since_ms, Ordering::Relaxed);
        if orderly {
            return Ok(());
        }
        tracing::info!(from = %self.from, "closing a client connection: too many HTTP/2 control frames");
        self.connections.ended("flood");
        self.live.cut.now();
        Err(io::ErrorKind::ConnectionAborted.into())
    }
}

impl Connected for Secured {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        let Live { peer, cut, retire, .. } = &*self.live;
        Caller { peer: Arc::clone(peer), from: Some(self.from), cut: cut.clone(), retire: retire.clone() }
    }
}

impl AsyncRead for Secured {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.live.cut.check(cx)?;
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        Poll::Ready(self.heard(&buf.filled()[before..]))
    }
}

impl AsyncWrite for Secured {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        // Check on writes too: if the client stops reading, the task blocks here and never reaches a read.
        self.live.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.live.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.live.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.live.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
