//! Tests that a graceful shutdown leaves no call with an unknown outcome.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use rustls::{ClientConnection, StreamOwned};

use super::wire;

/// Whether a connection is served or dropped could depend on chance, so one is not enough.
const CONNECTIONS: usize = 8;

type Connection = StreamOwned<ClientConnection, TcpStream>;

/// Returns a connection that is established for the client, but whose last handshake message is not sent yet.
fn connect_without_last_message(daemon: &Daemon) -> Outcome<Connection> {
    let config = Arc::new(wire::tls(&daemon.context()?, &[&rustls::version::TLS13])?);
    let mut tls = ClientConnection::new(config, "localhost".try_into()?)?;
    let mut tcp = TcpStream::connect(daemon.grpc()?)?;
    tcp.set_read_timeout(Some(wire::IO_TIMEOUT))?;
    while tls.is_handshaking() {
        while tls.wants_write() {
            tls.write_tls(&mut tcp)?;
        }
        ensure!(tls.read_tls(&mut tcp)? > 0, "the node closed the connection");
        tls.process_new_packets()?;
    }
    Ok(StreamOwned::new(tls, tcp))
}

fn await_goaway(mut connection: Connection) -> Outcome {
    connection.write_all(&[wire::PREFACE, &wire::frame(wire::SETTINGS, 0, 0, &[])].concat())?;
    loop {
        let mut head = [0; 9];
        connection.read_exact(&mut head)?;
        if head[3] == wire::GOAWAY {
            return Ok(());
        }
        connection.read_exact(&mut vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize])?;
    }
}

/// Such a client may already have sent a call. Only GOAWAY tells it whether it can safely repeat that.
#[tokio::test(flavor = "multi_thread")]
async fn a_connection_in_its_handshake_is_closed_with_goaway() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let address = daemon.grpc()?;
    let connections = (0..CONNECTIONS).map(|_| connect_without_last_message(&daemon)).collect::<Outcome<Vec<_>>>()?;
    daemon.ask_to_stop()?;
    until("the port is closed", WAIT_TIMEOUT, async || Ok(TcpStream::connect(address).is_err().then_some(()))).await?;
    for (number, connection) in connections.into_iter().enumerate() {
        await_goaway(connection).with_context(|| format!("connection {number} got no GOAWAY"))?;
    }
    ensure!(daemon.await_exit()?.success(), "the shutdown failed:\n{}", daemon.log_tail());
    Ok(())
}
