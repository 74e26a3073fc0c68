//! Initializes the cluster. The first start after `init` proposes the `Init` command, which also creates the
//! organization and its first administrator. A cluster that predates organizations gets one on its next start.

use std::time::Duration;

use bascule_model::ambient::Entropy;
use bascule_model::name::PolicyName;
use bascule_model::organization::{OrganizationId, RootId};
use bascule_model::policy::{PolicyArn, PolicyKind};
use bascule_model::principal::NO_PATH;
use bascule_model::time::BootMillis;
use bascule_model::uid::{ControlIndex, GroupId};
use bascule_ports::snapshots::Snapshots;
use bascule_replication::limits::FORMAT;
use bascule_statemachine::codec::control::{
    self, AdmitFirst, AnnounceNode, Command, CreateUser, IdentityKind, Init, Kind, NodeFacts, Organize,
};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::state;
use bascule_statemachine::control::topology::{self, Cluster};
use bascule_statemachine::level;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_statemachine::ports::tables::Tables;

use crate::config::Settings;
use crate::config::tls::TlsConfig;
use crate::disk::data_dir::{DataDir, InitState, NodeIdentity};
use crate::disk::databases::Databases;
use crate::limits::{QUORUM_LOG_INTERVAL_MS, QUORUM_POLL_MS, VIEW_LIMIT_MS};
use crate::process::error::Error;
use crate::process::system::Env;
use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;
use crate::trust::certificates;

/// The names of the first user, its policy and its account.
pub(crate) const ADMINISTRATOR: &str = "administrator";
const ADMINISTRATOR_POLICY: &str = "BasculeAdministrator";
const MANAGEMENT: &str = "management";

/// How often a starting node tries to update its own record.
const ANNOUNCE_TRIES: u32 = 10;

/// The incarnation number of a new cluster.
const INCARNATION: u32 = 1;

/// Initializes the cluster on the first start; otherwise verifies that the cluster matches the data folder. Waits
/// without a timeout until the view has caught up with the control group.
///
/// Returns the time at which a majority confirmed the view.
///
/// # Errors
/// Fails with [`Error::InconsistentDataDir`], [`Error::Rows`], [`Error::Disk`] or [`Error::Init`].
pub async fn ensure_initialized(
    (settings, env): (&Settings, &Env),
    folder: &DataDir,
    bootstrap: &Bootstrap,
    databases: &Databases,
    services: &BaseServices,
) -> Result<BootMillis, Error> {
    let (identity, entropy) = (&bootstrap.identity, &*env.entropy);
    let (row, _) = state_of(databases)?;
    match (&row, identity.begun) {
        (Some(row), _) => check_same_cluster(folder, identity, row)?,
        (None, InitState::New) => {
            let organize = organize(&settings.tls, identity, entropy)?;
            let init = init(settings, bootstrap, services, organize).await?;
            propose(bootstrap, services, Kind::Init(init)).await?;
        }
        // A node that has just joined receives the control state from its peers.
        (None, InitState::Joined) => {}
        // So does a node that is being repaired.
        (None, _) if !databases.term_floors.is_empty() => {}
        (None, InitState::Formed | InitState::Member) => {
            let why = "the cluster was already initialized, but the control group has no data".to_owned();
            return Err(Error::InconsistentDataDir { folder: folder.path().to_owned(), why });
        }
    }
    let (began, index) = wait_for_view(services, env).await;
    tracing::info!(%index, "caught up with the control group");
    let (row, organized) = state_of(databases)?;
    let row =
        row.ok_or_else(|| Error::Rows { group: GroupId::CONTROL, why: "the cluster record is missing".to_owned() })?;
    check_same_cluster(folder, identity, &row)?;
    if !organized && !identity.begun.has_joined() {
        let organize = organize(&settings.tls, identity, entropy)?;
        let identities = certificates::administrators(&settings.tls, identity.cluster)?.join(", ");
        tracing::warn!(administrator = identities, "the cluster has no organization yet; creating one");
        propose(bootstrap, services, Kind::Organize(organize)).await?;
    }
    // The leader can change at any time, above all during a rolling upgrade. That must not end the start.
    let mut tries = 1;
    while let Err(error) = announce(settings, bootstrap, services).await {
        if tries == ANNOUNCE_TRIES {
            return Err(error);
        }
        tries += 1;
        tokio::time::sleep(Duration::from_millis(QUORUM_POLL_MS)).await;
        wait_for_view(services, env).await;
    }
    let begun = identity.begun.started();
    if identity.begun != begun {
        // An older build looks for the feature level in the tables only, and would replay `Init` at any level.
        databases.tables.flush(GroupId::CONTROL).map_err(|error| Error::Disk { why: error.to_string() })?;
        // From now on, missing databases are an error.
        folder.set_identity(&NodeIdentity { begun, ..identity.clone() })?;
        tracing::info!(cluster = %identity.cluster, "this node has completed its first start");
    }
    Ok(began)
}

/// Waits until the view includes everything committed before this call, logging the reason for the wait every few
/// seconds.
async fn wait_for_view(services: &BaseServices, env: &Env) -> (BootMillis, ControlIndex) {
    let mut said = env.clock.boot();
    loop {
        let began = env.clock.boot();
        let why = match services.leaders.barrier().await {
            Ok(index) if services.view_store.reached_within(index, VIEW_LIMIT_MS).await.is_some() => {
                return (began, index);
            }
            Ok(index) => format!("this node did not catch up to control index {index} within {VIEW_LIMIT_MS} ms"),
            Err(error) => error.to_string(),
        };
        if env.clock.boot().since(said) >= QUORUM_LOG_INTERVAL_MS {
            said = env.clock.boot();
            tracing::warn!(
                why,
                "waiting for a majority of the control group; check that the other nodes are running and \
                 reachable"
            );
        }
        tokio::time::sleep(Duration::from_millis(QUORUM_POLL_MS)).await;
    }
}

/// Updates this node's record in the control group if it is out of date. Creates the first node's record if the cluster
/// predates node records.
async fn announce(settings: &Settings, bootstrap: &Bootstrap, services: &BaseServices) -> Result<(), Error> {
    let Some(facts) = facts(settings, services) else { return Ok(()) };
    let node = bootstrap.identity.node;
    let view = services.view_store.current();
    match view.members.node(node) {
        Some(row) if is_same(&row.facts, &facts) => Ok(()),
        Some(_) => {
            propose(bootstrap, services, Kind::AnnounceNode(AnnounceNode { node: node.0, facts: Some(facts) })).await
        }
        None if view.members.nodes().next().is_none() => {
            let first = AdmitFirst { node: node.0, zone: settings.node.zone.clone(), facts: Some(facts) };
            propose(bootstrap, services, Kind::AdmitFirst(first)).await
        }
        None => Err(Error::Init { why: format!("the cluster has no node {}", node.0) }),
    }
}

fn is_same(known: &NodeFacts, said: &NodeFacts) -> bool {
    NodeFacts { serial: said.serial.clone(), ..known.clone() } == *said
}

/// Returns this node's addresses, names and version, or `None` if it has no peer listener.
fn facts(settings: &Settings, services: &BaseServices) -> Option<NodeFacts> {
    let (_, address) = services.peer.clone()?;
    let host = settings.tls.names.first().map_or("localhost", String::as_str);
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Some(NodeFacts {
        address,
        api_address: format!("{host}:{}", settings.listen.grpc.port()),
        names: settings.tls.announced_names(),
        build: env!("CARGO_PKG_VERSION").to_owned(),
        format: FORMAT,
        serial: bytes::Bytes::new(),
    })
}

/// Returns the cluster's row and whether an organization exists.
fn state_of(databases: &Databases) -> Result<(Option<Cluster>, bool), Error> {
    let failed = |why: String| Error::Rows { group: GroupId::CONTROL, why };
    let rows = databases.tables.view(GroupId::CONTROL).map_err(|error| failed(error.to_string()))?;
    let state = state::without_schedules(&*rows).map_err(|error| failed(error.to_string()))?;
    let cluster = topology::cluster(&*rows).map_err(|error| failed(error.to_string()))?;
    Ok((cluster, state.organization.is_some()))
}

/// Builds the command that creates the organization and its first administrator from `tls.operators`. Later changes to
/// that setting do not affect the user.
fn organize(tls: &TlsConfig, identity: &NodeIdentity, entropy: &dyn Entropy) -> Result<Organize, Error> {
    let failed = |why: String| Error::Init { why };
    let (mut id, mut root) = ([0; 10], [0; 4]);
    entropy.fill(&mut id)?;
    entropy.fill(&mut root)?;
    let administrator = PolicyName::parse(ADMINISTRATOR_POLICY).map_err(|fault| failed(fault.to_string()))?;
    let policy = PolicyArn::builtin(identity.scope.partition(), PolicyKind::Identity, administrator);
    let of_spiffe = |value: String| control::Identity { kind: IdentityKind::Spiffe.into(), value };
    let identities = certificates::administrators(tls, identity.cluster)?.into_iter().map(of_spiffe);
    let user = CreateUser {
        name: ADMINISTRATOR.to_owned(),
        path: NO_PATH.to_owned(),
        description: "The first administrator, named when the cluster began.".to_owned(),
        identities: identities.collect(),
        ..CreateUser::default()
    };
    Ok(Organize {
        id: OrganizationId::from_random(id).to_string(),
        root: RootId::from_random(root).to_string(),
        account_name: MANAGEMENT.to_owned(),
        administrator: Some(user),
        administrator_policy: policy.to_string(),
    })
}

async fn init(
    settings: &Settings,
    bootstrap: &Bootstrap,
    services: &BaseServices,
    organize: Organize,
) -> Result<Init, Error> {
    let failed = |why: String| Error::Init { why };
    let (cluster, scope) = (bootstrap.identity.cluster, &bootstrap.identity.scope);
    let data_key =
        bootstrap.payload_crypto.generate_data_key(cluster).await.map_err(|error| failed(error.to_string()))?;
    Ok(Init {
        cluster_id: cluster.0.to_vec().into(),
        incarnation: INCARNATION,
        partition: scope.partition().to_owned(),
        region: scope.region().to_owned(),
        groups: bootstrap.identity.shards().into_iter().map(|GroupId(id)| id).collect(),
        quotas: None,
        data_key: Some(data_key),
        organization: Some(organize),
        first: facts(settings, services).map(|facts| {
            let (node, zone) = (bootstrap.identity.node.0, settings.node.zone.clone());
            Box::new(AdmitFirst { node, zone, facts: Some(facts) })
        }),
        level: level::HIGHEST,
    })
}

async fn propose(bootstrap: &Bootstrap, services: &BaseServices, kind: Kind) -> Result<(), Error> {
    let failed = |why: String| Error::Init { why };
    let account = bootstrap.identity.scope.account().number();
    let command = Command { account, kind: Some(kind), ..Command::default() };
    let change = ControlChange { command, record: Default::default(), only_in_term: None };
    let reply = services.groups.control(change).await.map_err(|error| failed(error.to_string()))?;
    match reply.outcome {
        Outcome::Done(_) => Ok(()),
        Outcome::Refused(fault) => Err(failed(fault.to_string())),
        Outcome::Dropped => Err(failed("the leader changed".to_owned())),
    }
}

/// Checks that the control group belongs to the cluster named in the data folder's identity file.
fn check_same_cluster(folder: &DataDir, identity: &NodeIdentity, row: &Cluster) -> Result<(), Error> {
    if row.id == identity.cluster && row.first_groups() == identity.shards() && row.scope == identity.scope {
        return Ok(());
    }
    let why = "its control group belongs to another cluster".to_owned();
    Err(Error::InconsistentDataDir { folder: folder.path().to_owned(), why })
}
