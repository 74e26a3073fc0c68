//! `basculed init` creates the files of a new cluster, and `basculed renew` reissues its certificates.
//!
//! In: the node's settings.
//! Out: the data folder, root key, certificates and context file.
//! Never: overwrites an existing data folder or root key.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_audit::record::Log;
use bascule_audit_store::COPIES_FOLDER;
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::provider::local::LocalProvider;
use bascule_keyring::recovery::RecoveryKey;
use bascule_keyring::secret::Secret;
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;

use crate::config::settings::NodeConfig;
use crate::config::{Settings, forms};
use crate::disk::data_dir::{self, DataDir, InitState, NodeIdentity};
use crate::process::error::Error;
use crate::trust::certificates::{
    self, AUTHORITY, CONTEXT, CertIssuer, OPERATOR, OPERATOR_KEY, SERVER_AUTHORITY, WriteMode,
};
use crate::trust::seal;

pub mod preflight;

/// The result of `init`. The data folder stays locked until this value is dropped.
#[derive(Debug)]
pub struct InitializedNode {
    /// The data folder.
    pub folder: DataDir,
    /// The new node's identity.
    pub identity: NodeIdentity,
}

/// Creates the data folder, root key, node keys and certificates. The identity file is written last, so an incomplete
/// node cannot start.
///
/// # Errors
/// Fails with [`Error::PathsExist`], creating nothing, if any of the files exist. Other errors leave the created files for
/// inspection.
pub fn initialize(
    settings: &Settings,
    clock: &dyn Clock,
    entropy: &Arc<dyn Entropy>,
) -> Result<InitializedNode, Error> {
    let settings = &prepare(settings, None)?;
    let folder = DataDir::create(&settings.node.data)?;
    let mut cluster = [0; 16];
    entropy.fill(&mut cluster)?;
    let cluster = ClusterId(cluster);
    keys(settings, &folder, cluster, entropy)?;
    create_certificates(settings, cluster, clock, &**entropy)?;
    let NodeConfig { id: node, groups, ref scope, .. } = settings.node;
    let identity = NodeIdentity { cluster, node, groups, scope: scope.clone(), begun: InitState::New };
    folder.set_identity(&identity)?;
    Ok(InitializedNode { folder, identity })
}

/// Checks that a new node can be created, and returns the settings with its seal.
///
/// # Errors
/// Fails, creating no file, if one of the node's files exists, or if a folder or the seal cannot be used.
pub fn prepare(settings: &Settings, recovery: Option<RecoveryKey>) -> Result<Settings, Error> {
    let present = existing_paths(settings);
    if !present.is_empty() {
        return Err(Error::PathsExist { present });
    }
    preflight::check(settings)?;
    seal::create(settings, recovery)
}

/// Creates a new CA and the first node's certificates.
///
/// # Errors
/// Fails with [`Error::File`] or [`Error::Pki`].
pub fn create_certificates(
    settings: &Settings,
    cluster: ClusterId,
    clock: &dyn Clock,
    entropy: &dyn Entropy,
) -> Result<(), Error> {
    let issuer = CertIssuer::create(&settings.tls, cluster, clock, entropy)?;
    // Peers always authenticate through the cluster CA, even if the API uses external certificates.
    issuer.node(cluster, settings.node.id, WriteMode::Create)?;
    if !settings.tls.external_server {
        issuer.server(&settings.tls.names, WriteMode::Create)?;
    }
    if settings.tls.keeps_operator_key() {
        issuer.operator(certificates::operator(&settings.tls, cluster)?, WriteMode::Create)?;
    }
    Ok(())
}

/// Writes the context file of a cluster whose certificates `init` issued.
///
/// # Errors
/// Fails if the file exists or cannot be written.
pub fn context(settings: &Settings) -> Result<PathBuf, Error> {
    let path = settings.tls.folder.join(CONTEXT);
    let name = settings.tls.names.first().map_or("localhost", String::as_str);
    let ca = if settings.tls.external_server { SERVER_AUTHORITY } else { AUTHORITY };
    if settings.tls.external_server {
        let (authorities, _) = certificates::server_authorities(&settings.tls)?;
        data_dir::write_new(&settings.tls.folder.join(ca), 0o644, authorities.as_bytes())?;
    }
    let text =
        certificates::context_of(&forms::endpoint(name, settings.listen.grpc.port()), ca, OPERATOR, OPERATOR_KEY);
    data_dir::write_new(&path, 0o600, text.as_bytes())?;
    Ok(path)
}

/// Reissues the node, server and operator certificates from the cluster CA and re-signs its revocation list. It skips
/// those that another CA issues.
///
/// # Errors
/// Fails with [`Error::NotInitialised`], [`Error::File`] or [`Error::Pki`].
pub fn renew(
    settings: &Settings,
    (cluster, node): (ClusterId, NodeId),
    clock: &dyn Clock,
    entropy: &dyn Entropy,
) -> Result<Vec<&'static str>, Error> {
    let issuer = CertIssuer::open(&settings.tls, clock, entropy)?;
    issuer.node(cluster, node, WriteMode::Replace)?;
    let mut renewed = vec!["node certificate"];
    if !settings.tls.external_server {
        issuer.server(&settings.tls.names, WriteMode::Replace)?;
        renewed.push("server certificate");
    }
    // Only the node that initialized the cluster has an operator certificate.
    if settings.tls.keeps_operator_key() && settings.tls.folder.join(OPERATOR).exists() {
        issuer.operator(certificates::operator(&settings.tls, cluster)?, WriteMode::Replace)?;
        renewed.push("operator certificate");
    }
    if issuer.renew_list()? {
        renewed.push("revocation list");
    }
    Ok(renewed)
}

fn keys(settings: &Settings, folder: &DataDir, cluster: ClusterId, entropy: &Arc<dyn Entropy>) -> Result<(), Error> {
    if let Some(above) = settings.root_key.parent().filter(|above| !above.as_os_str().is_empty()) {
        data_dir::create_dir(above)?;
    }
    let secret = Secret::generate(&**entropy)?;
    let root = LocalProvider::create(&settings.root_key, folder.path(), secret, settings.seal(), Arc::clone(entropy))?;
    NodeKeys::generate(&**entropy)?.create(folder.path(), cluster, &root, &**entropy)?;
    Ok(())
}

/// Returns the paths that `init` would create but that already exist. An empty data folder is allowed.
pub fn existing_paths(settings: &Settings) -> Vec<PathBuf> {
    let there = |path: &Path| path.symlink_metadata().is_ok();
    let mut found = Vec::new();
    if let Ok(mut inside) = std::fs::read_dir(&settings.node.data)
        && inside.next().is_some()
    {
        found.push(settings.node.data.clone());
    }
    found.extend(Some(settings.root_key.clone()).filter(|path| there(path)));
    found.extend(certificates::files(&settings.tls).into_iter().filter(|path| there(path)));
    found.extend(audit_logs(settings).into_iter().filter(|path| there(path) && !path.starts_with(&settings.node.data)));
    found
}

/// Returns the folders of the audit logs. A new node must not continue those of another.
pub fn audit_logs(settings: &Settings) -> [PathBuf; 3] {
    [Log::Management.name(), Log::Data.name(), COPIES_FOLDER].map(|name| settings.audit.dir.join(name))
}

#[cfg(test)]
mod tests;
