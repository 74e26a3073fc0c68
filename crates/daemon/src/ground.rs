//! Loads what a node needs before it opens its databases: identity, keys, certificates and outbound settings. Any error
//! aborts the start.

use std::sync::Arc;

use bascule_keyring::atrest::AtRest;
use bascule_keyring::mac::{HandleKeys, IndexKey};
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::provider::local::Local;
use bascule_keyring::sealer::Sealer;
use bascule_keyring::session::SessionKeys;
use bascule_model::ambient::{Clock, Spawn};
use bascule_model::arn::Scope;
use bascule_pki::Source;
use bascule_pki::client::{OutboundConfig, Roots, outbound};
use bascule_pki::server::ServerTls;
use bascule_routing::vault::Vault;
use bascule_storage::seal::{Keys, Seal};
use bascule_targets::egress::Egress;
use bascule_targets::log::Sink;

use crate::ambient::Air;
use crate::certificates;
use crate::config::Settings;
use crate::config::settings::Tls;
use crate::error::{Error, file};
use crate::folder::{Folder, Identity};
use crate::log_target::{Files, OwnLog};
use crate::planted::Plant;
use crate::renewal::Renewal;

/// The identity, keys and certificates from which the node's services are built.
pub struct Ground {
    /// The node's identity.
    pub identity: Identity,
    /// Encrypts rows and log records.
    pub seal: Arc<dyn Seal>,
    /// Encrypts event payloads.
    pub vault: Arc<Vault>,
    /// Authenticates receipt handles and page tokens.
    pub handles: Arc<HandleKeys>,
    /// Encrypts session tokens.
    pub sessions: Arc<SessionKeys>,
    /// The listener's certificates.
    pub tls: Arc<ServerTls>,
    /// The TLS configuration for calls to targets.
    pub outbound: OutboundConfig,
    /// The address ranges allowed for targets.
    pub egress: Egress,
    /// The output of log targets.
    pub sink: Arc<dyn Sink>,
    /// The log target files, if `delivery.log_folder` is set.
    pub files: Option<Arc<Files>>,
    /// Renews the node's certificates.
    pub renewal: Arc<Renewal>,
    /// The injected fault, if any.
    pub plant: Plant,
}

/// Loads the identity, keys and certificates for the given settings and data folder.
///
/// # Errors
/// Fails on the first item that cannot be read, verified or decrypted.
pub fn lay(
    settings: &Settings,
    folder: &Folder,
    air: &Air,
    plant: Plant,
    spawn: Arc<dyn Spawn>,
) -> Result<Ground, Error> {
    let identity = folder.identity()?;
    agree(settings, &identity)?;
    let root = Local::load(&settings.root_key, folder.path(), Arc::clone(&air.entropy))?;
    let keys = NodeKeys::load(folder.path(), identity.cluster, &root)?;
    // Handle keys are not in the control state yet, so derive them from the index key with distinct labels.
    let handles = Arc::new(HandleKeys::new(&keys.index, None));
    let sessions = Arc::new(SessionKeys::new(identity.cluster, &keys.index, Arc::clone(&air.entropy)));
    let index = IndexKey::new(&keys.index);
    let (at_rest, sealer) = sealers(&identity, keys, air, plant)?;
    let seal: Arc<dyn Seal> = Arc::new(Keys::new(at_rest, index));
    let vault = Vault::new(sealer, Arc::new(root), Arc::clone(&air.clock), Arc::clone(&air.entropy), spawn);
    // Renew before loading, because the certificates may have expired while the node was down.
    let renewal = Renewal::new(settings.tls.clone(), identity.clone(), air.clone());
    renewal.look();
    let tls = ServerTls::load(source(&settings.tls), Arc::clone(&air.clock)).map_err(|source| {
        let Tls { certificate, key, authorities, .. } = settings.tls.clone();
        Error::Listener { chain: certificate, key, authorities, source }
    });
    let tls = Arc::new(tls?);
    let outbound = trusted(settings, &air.clock)?;
    let egress = Egress::new(settings.delivery.allow_private.clone())?;
    let (sink, files): (Arc<dyn Sink>, _) = match &settings.delivery.log_folder {
        Some(logs) => {
            let files = Arc::new(Files::within(logs, folder.path(), Arc::clone(&air.clock))?);
            (Arc::clone(&files) as Arc<dyn Sink>, Some(files))
        }
        None => (Arc::new(OwnLog::new(Arc::clone(&air.clock))), None),
    };
    Ok(Ground { identity, seal, vault, handles, sessions, tls, outbound, egress, sink, files, renewal, plant })
}

/// Returns the files from which the API listener loads its certificates.
#[must_use]
pub fn source(tls: &Tls) -> Source {
    Source::Files {
        chain: tls.certificate.clone(),
        key: tls.key.clone(),
        authorities: tls.authorities.clone(),
        crls: tls.crls.clone(),
        own_crl: (!tls.foreign).then(|| certificates::own_crl(&tls.folder)),
    }
}

/// Checks that the immutable settings match the stored identity.
///
/// # Errors
/// Fails with [`Error::Differs`] for the first key that differs.
pub fn agree(settings: &Settings, identity: &Identity) -> Result<(), Error> {
    let facts = |node: u64, groups: u32, scope: &Scope| {
        let (partition, region) = (scope.partition().to_owned(), scope.region().to_owned());
        [node.to_string(), groups.to_string(), partition, region, scope.account().to_string()]
    };
    let keys = ["node.id", "node.groups", "node.partition", "node.region", "node.account"];
    let configured = facts(settings.node.id.0, settings.node.groups, &settings.node.scope);
    let made = facts(identity.node.0, identity.groups, &identity.scope);
    for ((key, configured), made) in keys.into_iter().zip(configured).zip(made) {
        if configured != made {
            return Err(Error::Differs { key, configured, made });
        }
    }
    Ok(())
}

#[cfg(not(feature = "planted"))]
fn sealers(identity: &Identity, keys: NodeKeys, air: &Air, _: Plant) -> Result<(AtRest, Sealer), Error> {
    let at_rest = AtRest::start(identity.cluster, keys.at_rest, Arc::clone(&air.entropy))?;
    Ok((at_rest, Sealer::start(Arc::clone(&air.entropy))?))
}

#[cfg(feature = "planted")]
fn sealers(identity: &Identity, keys: NodeKeys, air: &Air, plant: Plant) -> Result<(AtRest, Sealer), Error> {
    let sealing = plant.sealing();
    let at_rest = AtRest::start_with(identity.cluster, keys.at_rest, Arc::clone(&air.entropy), sealing)?;
    Ok((at_rest, Sealer::start_with(Arc::clone(&air.entropy), sealing)?))
}

/// Builds the TLS configuration for calls to targets from the system CAs and `delivery.roots`.
///
/// # Errors
/// Fails with [`Error::File`] or [`Error::Pki`].
pub fn trusted(settings: &Settings, clock: &Arc<dyn Clock>) -> Result<OutboundConfig, Error> {
    let Some(path) = &settings.delivery.roots else {
        return Ok(outbound(Roots::System, clock)?);
    };
    let bundle = bascule_pki::pem::read(path).map_err(file("read", path))?;
    Ok(outbound(Roots::SystemAnd(&bundle), clock)?)
}
