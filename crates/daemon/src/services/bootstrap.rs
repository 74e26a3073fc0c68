//! Loads what a node needs before it opens its databases: identity, keys, certificates and outbound settings. Any error
//! aborts the start.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bascule_egress::{Egress, Outbound};
use bascule_keyring::at_rest::AtRestCipher;
use bascule_keyring::encryptor::FrameEncryptor;
use bascule_keyring::live_keys::LiveKeys;
use bascule_keyring::mac::{HandleKeys, IndexKey};
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::ordering::OrderingSecrets;
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::session::SessionKeys;
use bascule_model::ambient::{Clock, Spawn};
use bascule_model::arn::Scope;
use bascule_pki::TlsSource;
use bascule_pki::client::{OutboundConfig, Roots, outbound};
use bascule_pki::server::ServerTls;
use bascule_pki::server_certificate::ListenerCertificates;
use bascule_routing::payload_crypto::PayloadCrypto;
use bascule_storage::encryption::{KeyringCipher, StorageCipher};
use bascule_targets::adapter::AdapterPorts;
use bascule_targets::log::Sink;
use bascule_targets::recorder::Recorder;

use crate::config::Settings;
use crate::config::tls::TlsConfig;
use crate::disk::data_dir::{DataDir, NodeIdentity};
use crate::process::error::{Error, file};
use crate::process::fault_injection::InjectedFault;
use crate::process::system::Env;
use crate::services::log_target::{FileSink, StderrSink};
use crate::trust::key_providers::KeyProviders;
use crate::trust::renewal::RenewalService;
use crate::trust::{certificates, listener_certificates, outbound_proxy};

/// The identity, keys and certificates from which the node's services are built.
pub struct Bootstrap {
    /// The node's identity.
    pub identity: NodeIdentity,
    /// Encrypts rows and log records.
    pub cipher: Arc<dyn StorageCipher>,
    /// Hides names and client tokens.
    pub index_key: Arc<IndexKey>,
    /// The secret for ordering keys and tokens.
    pub ordering_secrets: Arc<OrderingSecrets>,
    /// Encrypts event payloads.
    pub payload_crypto: Arc<PayloadCrypto>,
    /// Customer-managed keys and key files.
    pub key_providers: KeyProviders,
    /// The keys that a rotation of the root key replaces.
    pub keys: LiveKeys,
    /// The listener's certificates.
    pub tls: Arc<ServerTls>,
    /// The certificates of single listeners.
    pub listener_certificates: ListenerCertificates,
    /// Opens connections to targets.
    pub outbound: Outbound,
    /// What the clients of outside services need.
    pub adapter_ports: AdapterPorts,
    /// Takes the events for targets in AWS, if this node is the emulator.
    pub recorder: Option<Arc<Recorder>>,
    /// The output of log targets.
    pub sink: Arc<dyn Sink>,
    /// The log target files, if `delivery.log_folder` is set.
    pub files: Option<Arc<FileSink>>,
    /// Tells the writer of the delivery logs to reopen its files.
    pub must_reopen_logs: Arc<AtomicBool>,
    /// Renews the node's certificates.
    pub renewal: Arc<RenewalService>,
    /// The injected fault, if any.
    pub injected_fault: InjectedFault,
}

/// Loads the identity, keys and certificates for the given settings and data folder. `root` replaces `keys.root`.
///
/// # Errors
/// Fails on the first item that cannot be read, verified or decrypted.
pub fn load(
    settings: &Settings,
    folder: &DataDir,
    root: Option<RootKeys>,
    env: &Env,
    injected_fault: InjectedFault,
    spawn: Arc<dyn Spawn>,
) -> Result<Bootstrap, Error> {
    let identity = folder.identity()?;
    check_identity(settings, &identity)?;
    crate::disk::data_dir::check_not_interrupted(folder.path())?;
    let from_file = || RootKeys::load(&settings.root_key, folder.path(), settings.seal(), Arc::clone(&env.entropy));
    let root = root.map_or_else(from_file, Ok)?;
    let keys = NodeKeys::load(folder.path(), identity.cluster, &root)?;
    let handles = Arc::new(HandleKeys::new(&keys.index, None));
    let sessions = Arc::new(SessionKeys::new(identity.cluster, &keys.index, Arc::clone(&env.entropy)));
    let index = IndexKey::new(&keys.index);
    let (at_rest, encryptor) = ciphers(&identity, &keys, env, injected_fault)?;
    let live = LiveKeys { root: Arc::new(root), at_rest: at_rest.clone(), handles, sessions };
    live.install(&live.root, &keys)?;
    let cipher: Arc<dyn StorageCipher> = Arc::new(KeyringCipher::new(at_rest, index));
    crate::trust::secret_files::check(settings)?;
    let key_providers = KeyProviders::load(settings, &identity, env, &spawn)?;
    let payload_crypto = PayloadCrypto::new(
        encryptor,
        Arc::clone(&live.root) as _,
        Arc::clone(&env.clock),
        Arc::clone(&env.entropy),
        Arc::clone(&spawn),
    );
    // Renew before loading, because the certificates may have expired while the node was down.
    let renewal = RenewalService::new(settings.tls.clone(), identity.clone(), env.clone());
    renewal.renew_due();
    let listener_certificates = listener_certificates::of_api(&settings.tls, &env.clock)?;
    let tls = Arc::new(server_tls(&settings.tls, listener_certificates.clone(), env)?);
    let roots = outbound_tls(settings, &env.clock)?;
    let rules = Egress::new(settings.delivery.allow_private.clone())?;
    let outbound = Outbound::new(roots, rules, Arc::clone(&env.clock), Arc::clone(&spawn))
        .with_http_rules(Egress::new(settings.delivery.allow_http.clone())?)
        .with_proxy(outbound_proxy::load(settings)?);
    let (clock, entropy) = (Arc::clone(&env.clock), Arc::clone(&env.entropy));
    let lent = crate::services::lent_credentials::load(settings, &clock, &outbound)?;
    let adapter_ports = AdapterPorts { outbound: outbound.clone(), clock, entropy, lent };
    let (sink, files): (Arc<dyn Sink>, _) = match &settings.delivery.log_folder {
        Some(logs) => {
            let files = Arc::new(FileSink::new(logs, folder.path(), Arc::clone(&env.clock), spawn)?);
            (Arc::clone(&files) as Arc<dyn Sink>, Some(files))
        }
        None => (Arc::new(StderrSink::new(settings, Arc::clone(&env.clock), spawn)), None),
    };
    Ok(Bootstrap {
        identity,
        cipher,
        index_key: Arc::new(IndexKey::new(&keys.index)),
        ordering_secrets: Arc::new(OrderingSecrets::new(&keys.index)),
        payload_crypto,
        key_providers,
        keys: live,
        tls,
        listener_certificates,
        outbound,
        adapter_ports,
        recorder: settings.dev_access.as_ref().filter(|dev| dev.emulator.is_some()).map(|_| Arc::default()),
        sink,
        files,
        must_reopen_logs: Arc::default(),
        renewal,
        injected_fault,
    })
}

pub(super) fn server_tls(tls: &TlsConfig, own: ListenerCertificates, env: &Env) -> Result<ServerTls, Error> {
    ServerTls::load_with(source(tls), own, Arc::clone(&env.clock)).map_err(|source| {
        let TlsConfig { certificate, key, authorities, .. } = tls.clone();
        Error::Listener { chain: certificate, key, authorities, source }
    })
}

/// Returns the files from which the API listener loads its certificates.
#[must_use]
pub fn source(tls: &TlsConfig) -> TlsSource {
    TlsSource::Files {
        chain: tls.certificate.clone(),
        key: tls.key.clone(),
        seal: tls.seal.clone(),
        authorities: tls.authorities.clone(),
        crls: tls.crls.clone(),
        own_crl: (!tls.external).then(|| certificates::own_crl(&tls.folder)),
    }
}

/// Checks that the immutable settings match the stored identity.
///
/// # Errors
/// Fails with [`Error::IdentityMismatch`] for the first key that differs.
pub fn check_identity(settings: &Settings, identity: &NodeIdentity) -> Result<(), Error> {
    let facts = |node: u64, groups: u32, scope: &Scope| {
        let (partition, region) = (scope.partition().to_owned(), scope.region().to_owned());
        [node.to_string(), groups.to_string(), partition, region, scope.account().to_string()]
    };
    let keys = ["node.id", "node.groups", "node.partition", "node.region", "node.account"];
    let configured = facts(settings.node.id.0, settings.node.groups, &settings.node.scope);
    let made = facts(identity.node.0, identity.groups, &identity.scope);
    for ((key, configured), made) in keys.into_iter().zip(configured).zip(made) {
        if configured != made {
            return Err(Error::IdentityMismatch { key, configured, made });
        }
    }
    Ok(())
}

#[cfg(not(feature = "planted"))]
fn ciphers(
    identity: &NodeIdentity,
    keys: &NodeKeys,
    env: &Env,
    _: InjectedFault,
) -> Result<(AtRestCipher, FrameEncryptor), Error> {
    let at_rest = keys.cipher(identity.cluster, Arc::clone(&env.entropy))?;
    Ok((at_rest, FrameEncryptor::start(Arc::clone(&env.entropy))?))
}

#[cfg(feature = "planted")]
fn ciphers(
    identity: &NodeIdentity,
    keys: &NodeKeys,
    env: &Env,
    injected_fault: InjectedFault,
) -> Result<(AtRestCipher, FrameEncryptor), Error> {
    let sealing = injected_fault.sealing();
    let first = bascule_keyring::secret::Secret::new(*keys.at_rest.expose());
    let at_rest = AtRestCipher::start_with(identity.cluster, first, Arc::clone(&env.entropy), sealing)?;
    Ok((at_rest, FrameEncryptor::start_with(Arc::clone(&env.entropy), sealing)?))
}

/// Builds the TLS configuration for calls to targets from the system CAs and `delivery.roots`.
///
/// # Errors
/// Fails with [`Error::File`] or [`Error::TargetTrust`].
pub fn outbound_tls(settings: &Settings, clock: &Arc<dyn Clock>) -> Result<OutboundConfig, Error> {
    let Some(path) = &settings.delivery.roots else {
        return outbound(Roots::System, clock).map_err(Error::TargetTrust);
    };
    let bundle = bascule_pki::pem::read(path).map_err(file("read", path))?;
    outbound(Roots::SystemAnd(&bundle), clock).map_err(Error::TargetTrust)
}
