//! Wraps an established TLS connection and its client identity for the gRPC server.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tonic::transport::server::Connected;

use bascule_pki::peer::TlsPeer;
use bascule_pki::stream::TlsStream;

use crate::audit::TlsDetails;
use crate::listener::connections::{ClientSlot, ConnectionTracker, LiveConnection};
use crate::listener::drain::DrainSignal;
use crate::listener::frame_monitor::FrameMonitor;
use crate::listener::write_delay::WriteDelay;
use crate::stack::ClientInfo;

/// An established connection, which holds its slot until it closes.
pub(crate) struct ClientTlsConnection {
    stream: TlsStream,
    from: IpAddr,
    pace: FrameMonitor,
    delay: WriteDelay,
    live: Arc<LiveConnection>,
    connections: Arc<ConnectionTracker>,
    _slot: ClientSlot,
    // Dropping this sender signals that the connection has closed.
    _gone: oneshot::Sender<()>,
}

impl ClientTlsConnection {
    /// Wraps a connection after its handshake. The receiver resolves when the connection closes.
    pub(super) fn new(
        stream: TlsStream,
        from: IpAddr,
        peer: Arc<TlsPeer>,
        mut slot: ClientSlot,
        connections: Arc<ConnectionTracker>,
    ) -> (Self, oneshot::Receiver<()>) {
        let (gone, end) = oneshot::channel();
        let live = slot.establish(Some(peer));
        let pace = FrameMonitor::new(connections.now());
        (Self { stream, from, pace, delay: WriteDelay::default(), live, connections, _slot: slot, _gone: gone }, end)
    }

    pub(super) fn drain_signal(&self) -> &DrainSignal {
        &self.live.drain
    }

    pub(super) fn open_calls(&self) -> Weak<()> {
        self.delay.open_calls()
    }

    /// Checks received bytes for incomplete frames and floods.
    fn inspect_frames(&mut self, bytes: &[u8]) -> io::Result<()> {
        let connections = &self.connections;
        let orderly = self.pace.feed(bytes, || connections.now());
        let since_ms = self.pace.unfinished_since().map_or(0, |since| since.0.max(1));
        self.live.unfinished_ms.store(since_ms, Ordering::Relaxed);
        if orderly {
            return Ok(());
        }
        tracing::info!(from = %self.from, "closing a client connection: too many HTTP/2 control frames");
        self.connections.count_closed("flood");
        self.live.abort.trigger();
        Err(io::ErrorKind::ConnectionAborted.into())
    }
}

impl Connected for ClientTlsConnection {
    type ConnectInfo = ClientInfo;

    fn connect_info(&self) -> ClientInfo {
        self.live.client("grpc", self.from, TlsDetails::of(&self.stream))
    }
}

impl AsyncRead for ClientTlsConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.live.abort.check(cx)?;
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        Poll::Ready(self.inspect_frames(&buf.filled()[before..]))
    }
}

impl AsyncWrite for ClientTlsConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        // Check on writes too: if the client stops reading, the task blocks here and never reaches a read.
        self.live.abort.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.live.abort.check(cx)?;
        ready!(self.delay.poll(cx, bufs));
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.live.abort.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.live.abort.check(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
