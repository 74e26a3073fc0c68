//! A stream that can be aborted from outside, because the HTTP library keeps a connection open while any call is
//! active.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use bascule_pki::stream::TlsStream;

/// Aborts one stream.
#[derive(Debug, Default)]
pub(super) struct StreamAbortHandle {
    off: AtomicBool,
    reader: AtomicWaker,
}

/// A stream with an abort handle. A single task reads and writes it.
pub(super) struct AbortableStream {
    stream: TlsStream,
    cut: Arc<StreamAbortHandle>,
}

impl StreamAbortHandle {
    /// Aborts the stream. All further reads and writes fail.
    pub(super) fn abort(&self) {
        self.off.store(true, Ordering::Release);
        self.reader.wake();
    }

    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        // Register before checking, so that a later abort wakes the reader.
        self.reader.register(cx.waker());
        if self.off.load(Ordering::Acquire) { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
    }
}

impl AbortableStream {
    pub(super) fn new(stream: TlsStream) -> (Self, Arc<StreamAbortHandle>) {
        let cut = Arc::new(StreamAbortHandle::default());
        (Self { stream, cut: Arc::clone(&cut) }, cut)
    }
}

impl AsyncRead for AbortableStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for AbortableStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.cut.check(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
