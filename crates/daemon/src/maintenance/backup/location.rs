//! Opens a folder or a bucket with the node's settings.

use std::sync::Arc;

use bascule_backups::bucket::{Bucket, Login};
use bascule_backups::location::Location;
use bascule_backups::store::Store;
use bascule_egress::aws::credentials::RoleCredentials;
use bascule_egress::aws::credentials::source::{Source, SourceKind};
use bascule_egress::{Egress, Outbound};
use bascule_model::ambient::{Clock, Spawn};
use bascule_pki::client::{Roots, outbound};

use crate::config::Settings;
use crate::process::error::{Error, file};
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
        Some(path) => {
            let bundle = bascule_pki::pem::read(&path).map_err(file("read", &path))?;
            outbound(Roots::Only(&bundle), clock).map_err(Error::TargetTrust)?
        }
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
    let bucket = Bucket::new((name, prefix), (config.endpoint.as_deref(), region), login, &client, Arc::clone(clock));
    Ok(Store::in_bucket(bucket, spawn))
}
