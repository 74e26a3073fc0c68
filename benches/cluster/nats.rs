//! The baseline: three NATS servers with TLS and a three-replica JetStream stream that syncs every write.
//!
//! The setup favours NATS: publishers connect to the stream's leader, and there is one subject and no matching or
//! encryption at rest.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::jetstream::{self, stream};
use async_nats::{Client, HeaderMap, Request};
use bascule_tests::{Outcome, wait};
use bytes::Bytes;

use crate::certificates::certify;
use crate::cluster::CONNECTIONS;
use crate::nats_server::{self, CALL_LIMIT, Server};

/// Servers, and replicas of the stream.
const SERVERS: usize = 3;
/// How long the servers may take to form a cluster.
const FORM_LIMIT: Duration = Duration::from_secs(60);
/// The subject of all messages.
const SUBJECT: &str = "bench.event";
/// The name of the stream.
pub const STREAM: &str = "bench";

/// The NATS servers with their stream and clients.
pub struct Nats {
    servers: Vec<Server>,
    folder: PathBuf,
    publishers: Vec<Client>,
    streams: Vec<jetstream::Context>,
    next: AtomicU64,
}

impl Nats {
    /// Forms the cluster in `folder`. Beyond `stream_bytes`, the stream discards its oldest messages.
    ///
    /// # Errors
    /// Fails if a server does not start or the stream gets no leader in time.
    pub async fn form(folder: &Path, program: &Path, stream_bytes: Option<i64>) -> Outcome<Self> {
        certify(folder)?;
        let places = nats_server::free_addresses(2 * SERVERS)?;
        let (clients, routes) = places.split_at(SERVERS);
        let mut nats = Self {
            servers: Vec::new(),
            folder: folder.to_owned(),
            publishers: Vec::new(),
            streams: Vec::new(),
            next: AtomicU64::new(0),
        };
        for (nth, address) in clients.iter().enumerate() {
            let config = configuration(folder, nth, routes);
            nats.servers.push(Server::launch(program, &folder.join(format!("server-{nth}")), *address, &config)?);
        }
        let leader = nats.create(stream_bytes).await?;
        for _ in 0..CONNECTIONS {
            let client = nats.connect(&[leader]).await?;
            nats.streams.push(jetstream::new(client.clone()));
            nats.publishers.push(client);
        }
        Ok(nats)
    }

    /// Starts a stopped server.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn start(&mut self, nth: usize) -> Outcome {
        self.servers.get_mut(nth).context("there is no such server")?.start()
    }

    /// Kills a server.
    ///
    /// # Errors
    /// Fails if the server is not running or cannot be killed.
    pub fn kill(&mut self, nth: usize) -> Outcome {
        self.servers.get_mut(nth).context("there is no such server")?.kill()
    }

    /// Returns a server's process id.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn pid(&self, nth: usize) -> Outcome<u32> {
        self.servers.get(nth).and_then(Server::pid).context("the server does not run")
    }

    /// Returns the process ids of all servers.
    ///
    /// # Errors
    /// Fails if a server is not running.
    pub fn pids(&self) -> Outcome<Vec<u32>> {
        (0..self.servers.len()).map(|nth| self.pid(nth)).collect()
    }

    /// Connects a client that reconnects to any of these servers.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub async fn connect(&self, servers: &[usize]) -> Outcome<Client> {
        let addresses: Vec<SocketAddr> = servers.iter().map(|nth| self.servers[*nth].address).collect();
        nats_server::connect(&self.folder, &addresses).await
    }

    /// Returns the stream, through a publisher's connection.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn stream(&self) -> Outcome<stream::Stream> {
        Ok(self.streams[0].get_stream(STREAM).await?)
    }

    /// Waits until the stream has a leader that all replicas follow, and returns it.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn leader(&self) -> Outcome<usize> {
        wait::until("the stream has a leader", FORM_LIMIT, async || {
            for nth in (0..self.servers.len()).filter(|nth| self.servers[*nth].pid().is_some()) {
                if let Ok(Ok(Some(leader))) = tokio::time::timeout(Duration::from_secs(3), self.look(nth)).await {
                    return Ok(Some(leader));
                }
            }
            Ok(None)
        })
        .await
    }

    async fn look(&self, asked: usize) -> Outcome<Option<usize>> {
        let stream = jetstream::new(self.connect(&[asked]).await?).get_stream(STREAM).await?;
        let info = stream.get_info().await?;
        let Some(cluster) = info.cluster else { return Ok(None) };
        let current = cluster.replicas.iter().filter(|replica| replica.current && !replica.offline).count();
        let leader = cluster.leader.as_deref().and_then(server_number);
        Ok(leader.filter(|_| current + 1 == SERVERS))
    }

    async fn create(&self, stream_bytes: Option<i64>) -> Outcome<usize> {
        let config = stream::Config {
            name: STREAM.to_owned(),
            subjects: vec!["bench.>".to_owned()],
            max_bytes: stream_bytes.unwrap_or(-1),
            num_replicas: SERVERS,
            storage: stream::StorageType::File,
            allow_atomic_publish: true,
            ..stream::Config::default()
        };
        let mut last = String::new();
        let made = wait::until("the stream is made", FORM_LIMIT, async || {
            let made = async {
                let client = self.connect(&[0]).await?;
                jetstream::new(client).get_or_create_stream(config.clone()).await?;
                Outcome::Ok(())
            };
            match made.await {
                Ok(()) => Ok(Some(())),
                Err(error) => {
                    last = format!("{error:#}");
                    Ok(None)
                }
            }
        });
        made.await.with_context(|| format!("the last answer: {last}"))?;
        self.leader().await
    }

    /// Publishes one message and waits until it is stored.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn publish(&self, caller: usize, payload: Bytes) -> Outcome<u64> {
        let stream = &self.streams[caller % self.streams.len()];
        stream.publish(SUBJECT, payload).await?.await?;
        Ok(1)
    }

    /// Publishes an atomic batch of messages (NATS ADR-50) and waits until it is stored.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn publish_batch(&self, caller: usize, mut payloads: Vec<Bytes>) -> Outcome<u64> {
        let count = payloads.len();
        let last_payload = payloads.pop().context("the batch is empty")?;
        let client = &self.publishers[caller % self.publishers.len()];
        let batch = format!("b{}", self.next.fetch_add(1, Ordering::Relaxed));
        let headers = |nth: usize| {
            let mut headers = HeaderMap::new();
            headers.insert("Nats-Batch-Id", batch.as_str());
            headers.insert("Nats-Batch-Sequence", nth.to_string().as_str());
            headers
        };
        for (nth, payload) in (1..).zip(payloads) {
            client.publish_with_headers(SUBJECT, headers(nth), payload).await?;
        }
        let mut last = headers(count);
        last.insert("Nats-Batch-Commit", "1");
        let request = Request::new().headers(last).payload(last_payload).timeout(Some(CALL_LIMIT));
        let answer = client.send_request(SUBJECT, request).await?;
        let told: serde_json::Value = serde_json::from_slice(&answer.payload)?;
        ensure!(told["error"].is_null() && told["count"] == count, "a batch was refused: {told}");
        Ok(count as u64)
    }
}

/// Returns the number of the server with this name.
pub fn server_number(name: &str) -> Option<usize> {
    name.strip_prefix("server-")?.parse().ok()
}

fn configuration(folder: &Path, nth: usize, routes: &[SocketAddr]) -> String {
    let files = folder.display();
    let tls = format!(
        "tls {{ cert_file: \"{files}/node.pem\", key_file: \"{files}/node.key\", ca_file: \"{files}/authority.pem\", verify: true }}"
    );
    let others: Vec<String> = routes.iter().map(|route| format!("\"tls://{route}\"")).collect();
    format!(
        "server_name: server-{nth}\n{tls}\n\
         jetstream {{ store_dir: \"{files}/store-{nth}\", sync_interval: always, max_memory_store: 1GB, max_file_store: 64GB }}\n\
         cluster {{ name: bench, listen: \"{route}\", routes: [{others}], {tls} }}\n",
        route = routes[nth],
        others = others.join(", "),
    )
}
