//! Opens the folder or bucket of backups with the node's settings, and tests it.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use bascule_backups::Cause;
use bascule_backups::bucket::{Bucket, Login};
use bascule_backups::location::Location;
use bascule_backups::probe::probe;
use bascule_backups::store::Store;
use bascule_egress::aws::credentials::RoleCredentials;
use bascule_egress::aws::credentials::source::{Source, SourceKind};
use bascule_egress::{Egress, Outbound};
use bascule_keyring::secret::KeyId;
use bascule_model::ambient::{Clock, Spawn};
use bascule_pki::client::{OutboundConfig, Roots, outbound};

use crate::config::Settings;
use crate::process::error::{Error, file};
use crate::process::system::{self, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::services::bootstrap::outbound_tls;
use crate::trust::key_providers::aws_variables;
use crate::trust::outbound_proxy;

/// Contacts nothing.
///
/// # Errors
/// Fails if a bucket has no source of credentials, or the CAs or the proxy's login cannot be read.
pub fn open(
    location: &Location,
    settings: &Settings,
    clock: &Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
) -> Result<Store, Error> {
    let (name, prefix) = match location {
        Location::Folder(path) => return Ok(Store::in_folder(path.clone(), spawn)),
        Location::Bucket { name, prefix } => (name, prefix),
    };
    let (config, variables) = (&settings.backup, aws_variables());
    let roots = match variables.ca_bundle() {
        Some(path) => trusting_only(&path, clock)?,
        None => outbound_tls(settings, clock)?,
    };
    let client = Outbound::new(roots, Egress::default(), Arc::clone(clock), Arc::clone(&spawn))
        .with_proxy(outbound_proxy::load(settings)?);
    let region = config.region.as_deref().unwrap_or(settings.node.scope.region());
    let login = match &config.credentials_file {
        Some(path) => Login::File(path.clone()),
        None => {
            let refused = |why: String| Error::BackupCredentials { why };
            let kind = SourceKind::detect(&variables);
            let kind = kind.ok_or_else(|| refused("no `AWS_*` variable names a role".to_owned()))?;
            let source = Source::new(kind, &variables, region).map_err(|error| refused(error.to_string()))?;
            Login::Role(RoleCredentials::new(source, &client))
        }
    };
    let client = match &config.ca_file {
        Some(path) => client.with_roots(trusting_only(path, clock)?),
        None => client,
    };
    let bucket = Bucket::new((name, prefix), (config.endpoint.as_deref(), region), login, &client, Arc::clone(clock));
    Ok(Store::in_bucket(bucket.with_patience(config.timetable.interval_ms), spawn))
}

pub(super) fn trusting_only(path: &Path, clock: &Arc<dyn Clock>) -> Result<OutboundConfig, Error> {
    let bundle = bascule_pki::pem::read(path).map_err(file("read", path))?;
    outbound(Roots::Only(&bundle), clock).map_err(|source| Error::BackupTrust { path: path.to_owned(), source })
}

/// Why no backup can be saved at a location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unusable {
    /// What happened.
    pub why: String,
    /// Whether the location only does not answer, so that the settings may be right.
    pub is_outage: bool,
}

/// Writes, reads, lists and deletes a small file at the location. Returns a warning if that leaves a doubt.
///
/// # Errors
/// Says why no backup can be saved there.
pub fn test(location: &Location, settings: &Settings) -> Result<Option<String>, Unusable> {
    let unusable = |why: String, is_outage| Unusable {
        why: format!("no backup can be saved in `{location}` (`backup.location`): {why}"),
        is_outage,
    };
    let runtime = system::runtime("bascule-location", Some(1)).map_err(|error| unusable(error.to_string(), false))?;
    let spawn = Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
    let probed = runtime.block_on(async {
        let store = open(location, settings, &(Arc::new(System) as _), spawn);
        let store = store.map_err(|error| unusable(error.chain(), false))?;
        let unique = KeyId::generate(&System).map_err(|error| unusable(error.to_string(), false))?;
        let probed = Box::pin(probe(&store, &unique.to_string())).await;
        probed.map_err(|error| unusable(error.text, error.cause == Cause::Outage))
    });
    // A folder that hangs has kept its thread.
    runtime.shutdown_background();
    let refusal =
        probed?.map(|why| format!("`{location}` refuses deletions, so old backups stay until it allows them: {why}"));
    Ok(refusal.or_else(|| tested_as_another_user(settings)))
}

/// Root can write to a folder to which the node cannot.
fn tested_as_another_user(settings: &Settings) -> Option<String> {
    let (folder, owner) = (settings.backup.folder()?, settings.node.data.metadata().ok()?.uid());
    let is_owners = folder.metadata().is_ok_and(|facts| facts.uid() == owner && facts.mode() & 0o700 == 0o700);
    (rustix::process::geteuid().as_raw() != owner && !is_owners)
        .then(|| format!("`{}` was not tested as user {owner}, who owns the data folder", folder.display()))
}
