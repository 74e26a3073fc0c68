//! The broker that both sides deliver to: one more NATS server, with TLS and a stream.
//!
//! The stream is in memory, so that the broker's disk is not what gets measured.

use std::net::SocketAddr;
use std::path::Path;

use async_nats::jetstream::{self, stream};
use bascule_bench_cluster::nats_server::{self, Server};
use bascule_tests::{Outcome, wait};
use futures_util::StreamExt as _;
use tokio::task::JoinSet;

use crate::arrivals::Arrivals;

/// The subject to publish to.
pub const SUBJECT: &str = "delivered";
/// The stream's size limit. Older messages are discarded.
const STREAM_BYTES: i64 = 64 << 20;

/// The running broker. It is killed when it is dropped.
pub struct Broker {
    _observer: JoinSet<()>,
    server: Server,
}

impl Broker {
    /// Starts the broker in the folder `certificates`, and records every message that reaches it.
    ///
    /// # Errors
    /// Fails if the server does not start in time.
    pub async fn start(certificates: &Path, program: &Path, arrivals: Arrivals) -> Outcome<Self> {
        let files = certificates.display();
        let config = format!(
            "tls {{ cert_file: \"{files}/node.pem\", key_file: \"{files}/node.key\" }}\n\
             jetstream {{ store_dir: \"{files}/broker\", max_memory_store: 1GB }}\n"
        );
        let address = nats_server::free_addresses(1)?[0];
        let server = Server::launch(program, &certificates.join("broker"), address, &config)?;
        let client = wait::until("the broker accepts connections", wait::WAIT_TIMEOUT, async || {
            Ok(nats_server::connect(certificates, &[address]).await.ok())
        })
        .await?;
        // A plain subscription also sees the repeats that the stream drops.
        let mut messages = client.subscribe(SUBJECT).await?;
        let config = stream::Config {
            name: SUBJECT.to_owned(),
            subjects: vec![SUBJECT.to_owned()],
            max_bytes: STREAM_BYTES,
            storage: stream::StorageType::Memory,
            ..stream::Config::default()
        };
        jetstream::new(client).create_stream(config).await?;
        let mut observer = JoinSet::new();
        observer.spawn(async move {
            while let Some(message) = messages.next().await {
                arrivals.record(&message.payload);
            }
        });
        Ok(Self { _observer: observer, server })
    }

    /// Returns where it listens.
    pub const fn address(&self) -> SocketAddr {
        self.server.address
    }
}
