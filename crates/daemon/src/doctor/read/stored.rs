//! Inspects the databases of a stopped node in the same way as its next start would.

use std::sync::Arc;

use bascule_keyring::mac::IndexKey;
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::root_keys::RootKeys;
use bascule_storage::encryption::{KeyringCipher, StorageCipher};
use bascule_storage::recovery::{self, InspectionReport};

use crate::config::Settings;
use crate::disk::data_dir::{self, NodeIdentity};
use crate::disk::databases;
use crate::doctor::readings::{DataDirReadings, DataDirState, DatabaseHealth, LockHolder, Observation, RootKeyMatch};
use crate::limits::READ_THROUGH_LIMIT_MS;
use crate::process::error::Error;
use crate::process::system::Env;

/// Inspects the databases if they are not in use and their keys are available.
pub fn read(
    settings: &Settings,
    folder: &DataDirReadings,
    root_key: &Observation<RootKeyMatch>,
    env: &Env,
) -> Observation<DatabaseHealth> {
    match (&folder.state, folder.holder) {
        (DataDirState::Uninitialized, _) => return Err("there is no data yet".to_owned()),
        (DataDirState::Inaccessible(why), _) => return Err(why.clone()),
        (DataDirState::Invalid(_), _) => return Err("the data_folder check failed".to_owned()),
        (DataDirState::Initialized { .. }, LockHolder::Unlocked) => {}
        (DataDirState::Initialized { .. }, _) => {
            return Err(
                "basculed is using the data; `bascule cluster status` shows what its scrub has found".to_owned()
            );
        }
    }
    if folder.closed_to_owner.is_some() {
        return Err("the data_folder check failed".to_owned());
    }
    if *root_key != Ok(RootKeyMatch::Yes) {
        return Err("the keys to decrypt the data are unavailable".to_owned());
    }
    let data = &settings.node.data;
    let opened = data_dir::identity(data).and_then(|identity| Ok((load_cipher(settings, &identity, env)?, identity)));
    let (cipher, identity) = opened.map_err(|error| error.chain())?;
    if data_dir::databases(data).iter().take(2).any(|part| !part.join("CURRENT").exists()) {
        return Err("the node has not started yet".to_owned());
    }
    let is_multi_node = identity.begun.has_joined() || data_dir::has_seen_peers(data);
    let looks = |_: &_| is_multi_node;
    let options = databases::open_options(&identity, &cipher, (false, settings.compression), &looks);
    let began = env.clock.boot();
    let should_continue = || env.clock.boot().since(began) < READ_THROUGH_LIMIT_MS;
    Ok(match recovery::examine(&databases::storage_paths(data), &options, &should_continue) {
        Ok(InspectionReport { cuts, is_read_through }) => {
            let cuts = cuts.into_iter();
            let cuts =
                cuts.map(|(place, why)| format!("`{}` from byte {}, {why}", place.file.display(), place.position));
            DatabaseHealth::Intact { cuts: cuts.collect(), is_read_through }
        }
        Err(error) => DatabaseHealth::Damaged(error.to_string()),
    })
}

/// Loads the keys that decrypt the logs and rows.
pub fn load_cipher(settings: &Settings, identity: &NodeIdentity, env: &Env) -> Result<Arc<dyn StorageCipher>, Error> {
    let data = &settings.node.data;
    let root = RootKeys::load(&settings.root_key, data, settings.seal(), Arc::clone(&env.entropy))?;
    let keys = NodeKeys::load(data, identity.cluster, &root)?;
    let index = IndexKey::new(&keys.index);
    Ok(Arc::new(KeyringCipher::new(keys.cipher(identity.cluster, Arc::clone(&env.entropy))?, index)))
}
