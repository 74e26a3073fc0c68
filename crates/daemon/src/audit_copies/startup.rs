//! Completes this node's own audit logs from their copies before they are opened.
//!
//! This cannot wait until the node runs: a log that is continued after a loss no longer matches its copies.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use bascule_api::peer::v1::AuditLogAction;
use bascule_audit::record::Log;
use bascule_audit_store::{LogId, Source, StoppedLogs};
use bascule_model::ambient::{Clock, Spawn};
use bascule_model::uid::NodeId;
use bascule_pki::peering::PeerTls;
use bascule_replication::peers::Peers;
use bascule_replication::transport::connections::PeerConnections;

use crate::audit_copies::catalog::Catalog;
use crate::audit_copies::{blocking, logs_of, source, wire};
use crate::bootstrap::Bootstrap;
use crate::config::Settings;
use crate::error::{Error, file};
use crate::runtimes::Runtimes;
use crate::system::{self, Env};
use crate::{data_dir, node_audit, peer_addresses, peer_probe, peer_setup};

/// This file in the data folder says that the cluster has reached the level at which other nodes keep copies. The level
/// itself is in the databases, which are not open yet.
const FLAG_FILE: &str = "audit-copied";
/// How long a start waits for the other nodes if the logs look whole, and if they do not.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
const WAIT_LIMIT_MS: u64 = 30_000;
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Notes that other nodes may have copies of this node's logs.
pub(super) fn note_copies(data: &Path) {
    let path = data.join(FLAG_FILE);
    if !path.exists()
        && let Err(error) = data_dir::write_new(&path, 0o600, b"")
    {
        tracing::debug!(error = error.chain(), "cannot note that the audit logs have copies; retrying");
    }
}

/// The runtime of the connections to the other nodes, which end with it.
struct ConnectionRuntime(Option<Runtime>);

impl Drop for ConnectionRuntime {
    fn drop(&mut self) {
        // A plain drop would block, which async code must not do.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Repairs the end of each log, and fetches what a copy has after it. Waits for other nodes only if a log is damaged or
/// missing. Whatever is still damaged afterwards becomes a gap when the logs are opened.
///
/// # Errors
/// Fails if `audit.dir` or the node's certificates are unusable.
pub async fn complete_own_logs(
    settings: &Settings,
    bootstrap: &Bootstrap,
    env: &Env,
    runtimes: &Runtimes,
) -> Result<(), Error> {
    let (node, dir) = (bootstrap.identity.node, &settings.audit.dir);
    if !settings.node.data.join(FLAG_FILE).exists() {
        return Ok(());
    }
    let members = peer_addresses::read(&settings.node.data).into_keys().filter(|peer| *peer != node).collect();
    let (spawn, clock) = (runtimes.tasks(), Arc::clone(&env.clock));
    let tls = PeerTls::load(bootstrap.identity.cluster, peer_setup::source(&settings.tls), Arc::clone(&clock))?;
    let runtime = system::runtime("bascule-audit", Some(1));
    let runtime = runtime.map_err(|source| Error::System { what: "a runtime", source })?;
    let peers =
        peer_probe::connections(Arc::new(tls), peer_addresses::of_others(settings, node), runtime.handle(), env);
    let _runtime = ConnectionRuntime(Some(runtime));
    node_audit::create_folder(dir)?;
    let logs = Arc::new(StoppedLogs::lock(dir, node, &bootstrap.keys.at_rest).map_err(file("opened", dir))?);
    let completion = Completion { node, members, peers, logs, spawn, clock };
    let result = completion.run().await;
    completion.logs.unlock();
    result.map_err(file("read", dir))
}

struct Completion {
    node: NodeId,
    members: Vec<NodeId>,
    peers: Arc<PeerConnections>,
    logs: Arc<StoppedLogs>,
    spawn: Arc<dyn Spawn>,
    clock: Arc<dyn Clock>,
}

impl Completion {
    async fn run(&self) -> io::Result<()> {
        let (began, mut asked, mut has_waited) = (self.clock.boot(), self.members.clone(), false);
        loop {
            let (catalog, mut failed) = (self.ask(&asked).await, Vec::new());
            for id in logs_of(self.node) {
                for (holder, extent) in catalog.holders(id) {
                    let (logs, source, now) = (Arc::clone(&self.logs), self.source(holder, id), self.clock.wall());
                    if let Err(error) =
                        blocking(&*self.spawn, move || logs.complete(id.log, &source, extent, now)).await
                    {
                        tracing::info!(peer = holder.0, log = id.name(), %error, "cannot fetch the copy of an audit log");
                        failed.push(holder);
                    }
                }
            }
            asked.retain(|node| !catalog.answers.contains_key(node) || failed.contains(node));
            if asked.is_empty() || self.clock.boot().since(began) >= WAIT_LIMIT_MS || !self.needs_copy().await? {
                return Ok(());
            }
            if !std::mem::replace(&mut has_waited, true) {
                tracing::warn!(
                    limit_ms = WAIT_LIMIT_MS,
                    "an audit log is damaged or missing; waiting for the nodes that may have a copy"
                );
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn needs_copy(&self) -> io::Result<bool> {
        let logs = Arc::clone(&self.logs);
        blocking(&*self.spawn, move || Ok(logs.needs_copy(Log::Management)? || logs.needs_copy(Log::Data)?)).await
    }

    async fn ask(&self, nodes: &[NodeId]) -> Catalog {
        let mut asked = Vec::new();
        for node in nodes.iter().copied() {
            asked.push(async move {
                let answer = self.peers.read_audit_log(node, wire::request(AuditLogAction::List));
                Some((node, wire::decode_logs(timeout(ANSWER_LIMIT, answer).await.ok()?.ok()?)?))
            });
        }
        Catalog { answers: join_all(asked).await.into_iter().flatten().collect(), ..Catalog::default() }
    }

    fn source(&self, holder: NodeId, id: LogId) -> Source {
        let peers = Arc::clone(&self.peers);
        source(Arc::clone(&self.spawn), id, move |request| {
            let peers = Arc::clone(&peers);
            Box::pin(async move { peers.read_audit_log(holder, request).await.map_err(|error| error.to_string()) })
        })
    }
}
