//! Opens the seal as a start would, and finds the secrets that it does not protect.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bascule_keyring::seal::Seal;

use crate::config::Settings;
use crate::doctor::readings::{Observation, SealState};
use crate::process::error::Error;
use crate::trust::{key_providers, seal};

/// Also returns the settings with the opened seal, for the checks that need a key.
pub fn read(settings: &Settings) -> (Settings, SealState) {
    let state_of = |error: Error| match error {
        Error::File { .. } => SealState::Unknown(error.chain()),
        _ => SealState::Unusable(error.chain()),
    };
    match seal::open(settings.clone(), None) {
        Ok(opened) => {
            let state = inspect(&opened).unwrap_or_else(state_of);
            (opened, state)
        }
        Err(error) => {
            let mut closed = settings.clone();
            closed.tls.seal = Seal::closed();
            (closed, state_of(error))
        }
    }
}

/// Keeps a check from blaming a key that only the seal makes unreadable.
pub fn require_open(settings: &Settings) -> Observation<()> {
    if *settings.seal() == Seal::closed() { Err("the seal could not be opened".to_owned()) } else { Ok(()) }
}

fn inspect(settings: &Settings) -> Result<SealState, Error> {
    seal::check(settings)?;
    let files = seal::files::scan(settings)?;
    let plain: Vec<PathBuf> = files.into_iter().filter(|file| file.header.is_none()).map(|file| file.path).collect();
    if !plain.is_empty() {
        return Ok(SealState::Plain(plain));
    }
    let Some(header) = settings.seal().header() else {
        return Ok(SealState::Unknown("there is no key file that this user can read".to_owned()));
    };
    let providers = key_providers::configured(settings)?;
    let others = settings.sealing.files().chain(settings.tls.provided_keys()).chain(settings.console.secret_file());
    let secrets = others.map(PathBuf::as_path).chain(providers.iter().filter_map(|it| it.credentials_file()));
    let device = |path: &Path| path.metadata().ok().map(|facts| facts.dev());
    let disks = [&settings.node.data, &settings.root_key, &settings.tls.folder].map(|path| device(path));
    let on_same_disk =
        secrets.filter(|path| path.exists() && disks.contains(&device(path))).map(Path::to_owned).collect();
    Ok(SealState::Sealed { by: header.to_string(), on_same_disk })
}
