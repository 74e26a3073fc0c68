//! A thread that relays TCP connections, possibly between network namespaces.

use std::io;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use anyhow::Context as _;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{oneshot, watch};

use super::{Cuts, Pair};
use crate::Outcome;

/// Buffer size per direction of a connection.
const BUFFER_BYTES: usize = 64 * 1024;

/// The relay thread. Dropping it closes every connection.
#[derive(Debug)]
pub(super) struct TcpRelay {
    handle: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl TcpRelay {
    /// Starts a relay in `namespace` (`/proc/PID/ns/net`), or in the test's own. It has its own thread so that a
    /// blocked test does not stall traffic between nodes.
    pub(super) fn start(namespace: Option<&Path>) -> Outcome<Self> {
        let place = namespace.map(std::fs::File::open).transpose()?;
        let (send, begun) = mpsc::channel::<io::Result<Handle>>();
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime = || -> io::Result<Runtime> {
                if let Some(place) = place {
                    move_into_link_name_space(place.as_fd(), Some(LinkNameSpaceType::Network))?;
                }
                Builder::new_current_thread().enable_all().build()
            };
            match runtime() {
                Ok(runtime) => {
                    let _ = send.send(Ok(runtime.handle().clone()));
                    // An error means that the sender was dropped, which is the stop signal.
                    let _ = runtime.block_on(stopped);
                }
                Err(error) => drop(send.send(Err(error))),
            }
        });
        let handle = begun.recv()?.context("connections cannot be carried")?;
        Ok(Self { handle, stop: Some(stop), thread: Some(thread) })
    }

    /// Binds a listener in this relay's namespace. Another relay may accept on it.
    pub(super) fn listen(&self, address: SocketAddr) -> Outcome<StdListener> {
        let (send, bound) = mpsc::channel();
        self.handle.spawn(async move { send.send(StdListener::bind(address)) });
        let listener = bound.recv()?.with_context(|| format!("nobody can listen at {address}"))?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }

    /// Forwards connections from `listener` to `target` in this relay's namespace, pausing while the link is cut.
    pub(super) fn carry(&self, pair: Pair, listener: StdListener, target: SocketAddr, cuts: watch::Receiver<Cuts>) {
        self.handle.spawn(async move {
            let Ok(listener) = TcpListener::from_std(listener) else { return };
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(connect(pair, near, target, cuts.clone()));
            }
        });
    }
}

impl Drop for TcpRelay {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // The thread exits with its runtime. Its result no longer matters.
            let _ = thread.join();
        }
    }
}

async fn connect(pair: Pair, near: TcpStream, target: SocketAddr, mut cuts: watch::Receiver<Cuts>) {
    let back = (pair.1, pair.0);
    // The TCP handshake needs both directions.
    if cuts.wait_for(|cuts| !cuts.contains(&pair) && !cuts.contains(&back)).await.is_err() {
        return;
    }
    // If the target is not listening, dropping `near` closes the client's connection.
    let Ok(far) = TcpStream::connect(target).await else { return };
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    let (near_read, near_write) = near.into_split();
    let (far_read, far_write) = far.into_split();
    tokio::join!(carry(pair, near_read, far_write, cuts.clone()), carry(back, far_read, near_write, cuts));
}

/// Copies one direction until either side closes.
async fn carry(way: Pair, mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut cuts: watch::Receiver<Cuts>) {
    let mut held = vec![0; BUFFER_BYTES];
    loop {
        let count = from.read(&mut held).await.unwrap_or(0);
        // Check after the read, so that data sent during a cut is held back.
        if cuts.wait_for(|cuts| !cuts.contains(&way)).await.is_err() || count == 0 {
            return;
        }
        if to.write_all(&held[..count]).await.is_err() {
            return;
        }
    }
}
