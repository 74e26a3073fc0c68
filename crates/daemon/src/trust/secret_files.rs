//! Checks the modes of the secrets that a node reads only when it needs them, so that a wrong mode stops the start and
//! not a call or a renewal hours later.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use bascule_model::file_mode::is_open_to_all;
use bascule_providers::config::ProviderConfig;

use crate::config::Settings;
use crate::process::error::Error;
use crate::trust::certificates::AUTHORITY_KEY;
use crate::trust::key_providers;

/// Checks the providers' credentials, the local keys, the CA's key, the console's client secret and the credentials
/// for backups.
///
/// # Errors
/// Fails if the provider file is invalid, or if one of these files is open to all users.
pub fn check(settings: &Settings) -> Result<(), Error> {
    let providers = key_providers::configured(settings)?;
    let credentials: Vec<PathBuf> =
        providers.iter().filter_map(ProviderConfig::credentials_file).map(PathBuf::from).collect();
    for path in &credentials {
        // The program that writes the file may start after the node. Opening a pipe would block.
        if !path.is_file() || File::open(path).is_err() {
            tracing::warn!(path = %path.display(), "the credentials of a key provider are missing or cannot be read");
        }
    }
    let in_folder = settings.key_folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let local_keys = in_folder.filter(|path| path.extension().is_some_and(|extension| extension == "key"));
    let authority = (!settings.tls.external).then(|| settings.tls.folder.join(AUTHORITY_KEY));
    for path in credentials
        .into_iter()
        .chain(local_keys)
        .chain(authority)
        .chain(settings.console.secret_file().cloned())
        .chain(settings.backup.credentials_file.clone())
    {
        let mode = path.metadata().map_or(0, |metadata| metadata.mode() & 0o7777);
        if is_open_to_all(mode) {
            return Err(Error::SecretExposed { path, mode });
        }
    }
    Ok(())
}
