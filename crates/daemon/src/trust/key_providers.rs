//! Builds the key providers from the settings, and connects the transfer of key files to the cluster.

use std::sync::{Arc, Weak};

use opentelemetry::metrics::Meter;

use bascule_api::peer::v1::{KeyFileAnswer, KeyFileRequest};
use bascule_egress::aws::credentials::source::Variables;
use bascule_keyring::key_store::{KeyFiles, KeyStores};
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::NodeId;
use bascule_providers::config::{self, ProviderConfig};
use bascule_providers::env::ProviderEnv;
use bascule_providers::folder::KeyFolder;
use bascule_providers::registry::Registry;
use bascule_providers::transfer::{KeyPeers, KeyTransfer, Members};
use bascule_replication::peers::KeyFileHandler;
use bascule_replication::transport::connections::PeerConnections;
use bascule_statemachine::codec::control::NodeState;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::disk::data_dir::NodeIdentity;
use crate::process::error::Error;
use crate::process::system::Env;
use crate::trust::outbound_proxy;
use crate::trust::peer_setup::PeerSetup;

/// The keys that a node keeps or uses outside its data folder.
pub struct KeyProviders {
    /// The providers of customer-managed keys.
    pub stores: Arc<dyn KeyStores>,
    /// The key files that all members share.
    pub files: Arc<dyn KeyFiles>,
    registry: Arc<Registry>,
    transfer: Arc<KeyTransfer>,
}

/// Reads the file `keys.providers`, if it is set.
///
/// # Errors
/// Fails with [`Error::KeyProviders`].
pub fn configured(settings: &Settings) -> Result<Vec<ProviderConfig>, Error> {
    settings.key_providers.as_deref().map_or(Ok(Vec::new()), config::load).map_err(|why| invalid(settings, why))
}

/// Reads the variables that say where an AWS role's credentials come from.
#[must_use]
pub fn aws_variables() -> Variables {
    std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())).collect()
}

fn invalid(settings: &Settings, why: String) -> Error {
    Error::KeyProviders { path: settings.key_providers.clone().unwrap_or_default(), why }
}

impl KeyProviders {
    /// Writes nothing and contacts no provider.
    ///
    /// # Errors
    /// Fails if the provider file is invalid, or if a link leads `keys.folder` into the data folder.
    pub fn load(
        settings: &Settings,
        identity: &NodeIdentity,
        env: &Env,
        spawn: &Arc<dyn Spawn>,
    ) -> Result<Self, Error> {
        let path = settings.key_folder.clone();
        let existing = path.ancestors().find_map(|path| path.canonicalize().ok()).unwrap_or_default();
        if let Some(folder) = settings.node.data.canonicalize().ok().filter(|data| existing.starts_with(data)) {
            return Err(bascule_keyring::error::Error::KeyInsideData { path, folder }.into());
        }
        let transfer =
            Arc::new(KeyTransfer::new(identity.node, KeyFolder::new(path, settings.seal().clone()), Arc::clone(spawn)));
        let files: Arc<dyn KeyFiles> = transfer.clone();
        let env = ProviderEnv {
            clock: Arc::clone(&env.clock),
            entropy: Arc::clone(&env.entropy),
            spawn: Arc::clone(spawn),
            aws_variables: aws_variables(),
            proxy: outbound_proxy::load(settings)?,
        };
        let registry = Registry::new(identity.cluster, configured(settings)?, Arc::clone(&files), &env);
        let registry = Arc::new(registry.map_err(|why| invalid(settings, why))?);
        Ok(Self { stores: registry.clone(), files, registry, transfer })
    }

    /// Lets key files travel to and from peers. Call it before the peer listener starts.
    pub fn connect(&self, peers: &mut PeerSetup, view_store: &Arc<ViewStore>, leaders: &Arc<dyn LeaderQueries>) {
        let (view_store, leaders) = (Arc::clone(view_store), Arc::downgrade(leaders));
        self.transfer.connect(Arc::new(ClusterPeers { view_store, leaders, connections: peers.connections.clone() }));
        peers.key_files = Some(Arc::new(Handler(Arc::clone(&self.transfer))));
    }

    /// This node's local keys.
    #[must_use]
    pub fn folder(&self) -> Arc<KeyFolder> {
        self.transfer.folder()
    }

    /// Starts the metrics, the renewal of tokens and the synchronization of key files.
    pub fn start(&self, meter: &Meter, spawn: &dyn Spawn) {
        self.registry.record_metrics(meter);
        spawn.spawn(TaskKind::Maintenance, Box::pin(Arc::clone(&self.registry).renew_logins()));
        spawn.spawn(TaskKind::Maintenance, Box::pin(Arc::clone(&self.transfer).run(meter.clone())));
    }
}

struct Handler(Arc<KeyTransfer>);

impl KeyFileHandler for Handler {
    fn serve(&self, caller: NodeId, request: KeyFileRequest) -> PortFuture<'_, Result<KeyFileAnswer, String>> {
        Box::pin(async move { self.0.serve(caller, request).await.map_err(|error| error.to_string()) })
    }
}

struct ClusterPeers {
    view_store: Arc<ViewStore>,
    /// Weak, so that the databases can close while key files are still in use.
    leaders: Weak<dyn LeaderQueries>,
    connections: Option<Arc<PeerConnections>>,
}

/// Returns `None` at feature level 0, where members may not know key files.
fn members(view: &View) -> Option<Members> {
    let except = |states: &[NodeState]| {
        view.members.nodes().filter(|node| !states.contains(&node.state)).map(|node| node.id).collect()
    };
    let supported = view.cluster.as_ref()?.has(Feature::EncryptionKeys);
    supported
        .then(|| Members { all: except(&[NodeState::Gone]), joined: except(&[NodeState::Gone, NodeState::Joining]) })
}

impl KeyPeers for ClusterPeers {
    fn known_members(&self) -> Vec<NodeId> {
        members(&self.view_store.current()).unwrap_or_default().all
    }

    fn confirmed_members(&self) -> PortFuture<'_, Option<Members>> {
        Box::pin(async move {
            let index = self.leaders.upgrade()?.barrier().await.ok()?;
            members(&*self.view_store.reached(index).await?)
        })
    }

    fn call(&self, peer: NodeId, request: KeyFileRequest) -> PortFuture<'_, Result<KeyFileAnswer, String>> {
        Box::pin(async move {
            let Some(connections) = &self.connections else { return Err("`listen.peer` is not set".to_owned()) };
            connections.key_file(peer, request).await.map_err(|error| error.to_string())
        })
    }
}
