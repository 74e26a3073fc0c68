//! Asks the peers of a stopped node, until every group has shown that it needs nothing from that node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use bascule_api::peer::v1::GreetAnswer;
use bascule_model::uid::NodeId;
use bascule_pki::peering::PeerTls;
use bascule_replication::limits::HEARTBEAT_LIMIT_MS;
use bascule_replication::peers::{PeerError, Peers as _};
use bascule_replication::repair::{NewLeader, RepairCheck, Step, damaged_nodes};
use bascule_replication::transport::connections::PeerConnections;
use bascule_statemachine::level::{self, Feature};

use crate::config::Settings;
use crate::disk::data_dir::NodeIdentity;
use crate::disk::peer_addresses;
use crate::limits::{RELEASE_LIMIT_MS, REPAIR_POLL_MS, REPAIR_WAIT_LIMIT_MS};
use crate::process::error::Error;
use crate::process::notify::SystemdNotifier;
use crate::process::signals::Signals;
use crate::process::system::{self, Env};
use crate::services::wait_for_space::serve_not_ready;
use crate::trust::{peer_probe, peer_setup};

const WAITING: &str = "the data is damaged; the node repairs itself once the other nodes have a majority without it";
const CALL_LIMIT: Duration = Duration::from_millis(HEARTBEAT_LIMIT_MS);

/// The result of asking the peers.
pub enum PeerVerdict {
    /// The data may be replaced.
    Confirmed(Vec<NewLeader>),
    /// Not within the time limit, for this reason.
    NotYet(String),
    /// Waiting would not help, for this reason.
    Never(String),
    /// The named stop signal was received.
    Signal(&'static str),
}

/// Asks for a limited time, and reports on `/readyz` meanwhile. After that time, a node that can still serve had
/// better do so.
///
/// # Errors
/// Fails if the certificates cannot be loaded, or the runtime or signal handlers cannot be created.
pub fn wait(settings: &Settings, identity: &NodeIdentity, env: &Env) -> Result<PeerVerdict, Error> {
    let tls = PeerTls::load(identity.cluster, peer_setup::source(&settings.tls), Arc::clone(&env.clock))?;
    let runtime = system::runtime("bascule-repair", Some(1));
    let runtime = runtime.map_err(|source| Error::System { what: "a runtime", source })?;
    SystemdNotifier::of_process().waiting(WAITING);
    let addresses = peer_addresses::of_others(settings, identity.node);
    let nodes: Vec<NodeId> = addresses.keys().copied().collect();
    let peers = peer_probe::connections(Arc::new(tls), addresses, runtime.handle(), env);
    let verdict = runtime.block_on(Box::pin(async {
        let mut signals = Signals::catch()?;
        let (stop, stopped) = watch::channel(false);
        let verdict = tokio::select! {
            name = signals.stop() => PeerVerdict::Signal(name),
            verdict = ask(&peers, &nodes, identity, env) => verdict,
            () = serve_not_ready(settings, WAITING.to_owned(), stopped) => PeerVerdict::NotYet(WAITING.to_owned()),
        };
        stop.send_replace(true);
        Ok::<_, Error>(verdict)
    }));
    runtime.shutdown_timeout(Duration::from_millis(RELEASE_LIMIT_MS));
    verdict
}

async fn ask(peers: &PeerConnections, nodes: &[NodeId], identity: &NodeIdentity, env: &Env) -> PeerVerdict {
    let (mut check, began) = (RepairCheck::new(identity.node, identity.groups), env.clock.boot());
    loop {
        let calls = nodes.iter().map(|node| timeout(CALL_LIMIT, peers.heartbeat(*node, peer_probe::request(identity))));
        let results: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        if results.iter().any(|result| matches!(result, Err(PeerError::Removed { .. }))) {
            return PeerVerdict::Never("this node was removed from the cluster".to_owned());
        }
        let answers: Vec<GreetAnswer> = results.into_iter().flatten().collect();
        let why = match (check.step(&answers), unsuitable_level(&answers)) {
            (Step::Wait(group), _) => {
                let (responding, damaged) = (answers.len(), damaged_nodes(&answers).len());
                format!(
                    "{group} has no undamaged majority without this node; {responding} of {} other nodes respond, and \
                     {damaged} of them report damage",
                    nodes.len()
                )
            }
            (_, Some(why)) => return PeerVerdict::Never(why),
            (Step::Replace(leaders), None) => return PeerVerdict::Confirmed(leaders),
            (Step::HandOver(requests), None) => {
                // The next round shows whether a request has worked.
                let calls =
                    requests.into_iter().map(|(node, request)| timeout(CALL_LIMIT, peers.hand_over(node, request)));
                join_all(calls).await;
                "not every group has elected a new leader".to_owned()
            }
        };
        if env.clock.boot().since(began) >= REPAIR_WAIT_LIMIT_MS {
            return PeerVerdict::NotYet(why);
        }
        sleep(Duration::from_millis(REPAIR_POLL_MS)).await;
    }
}

/// Says why the cluster's feature level rules out a repair, if it does.
fn unsuitable_level(answers: &[GreetAnswer]) -> Option<String> {
    let (level, needed) = (answers.iter().map(|answer| answer.level).max()?, Feature::Repair.level());
    if level > level::HIGHEST {
        return Some(format!("the cluster is at feature level {level}, which this build does not support"));
    }
    (level < needed).then(|| format!("that needs feature level {needed}, and the cluster is at level {level}"))
}
