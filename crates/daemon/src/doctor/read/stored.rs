//! Inspects the databases of a stopped node in the same way as its next start would.

use std::sync::Arc;

use bascule_keyring::atrest::AtRest;
use bascule_keyring::mac::IndexKey;
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::provider::local::Local;
use bascule_storage::recovery::{self, Examined};
use bascule_storage::seal::{Keys, Seal};

use crate::ambient::Air;
use crate::config::Settings;
use crate::disks;
use crate::doctor::readings::{DataFolder, Holder, Opened, Seen, State, Stored};
use crate::error::Error;
use crate::folder::{self, Identity};
use crate::limits::READ_THROUGH_LIMIT_MS;

/// Inspects the databases if they are not in use and their keys are available.
pub fn read(settings: &Settings, folder: &DataFolder, root_key: &Seen<Opened>, air: &Air) -> Seen<Stored> {
    match (&folder.state, folder.holder) {
        (State::Unmade, _) => return Err("there is no data yet".to_owned()),
        (State::Unseen(why), _) => return Err(why.clone()),
        (State::Wrong(_), _) => return Err("the data_folder check failed".to_owned()),
        (State::Made { .. }, Holder::Nobody) => {}
        (State::Made { .. }, _) => {
            return Err("basculed is using the data; it exits with code 78 if it finds corruption".to_owned());
        }
    }
    if *root_key != Ok(Opened::Yes) {
        return Err("the keys to decrypt the data are unavailable".to_owned());
    }
    let data = &settings.node.data;
    let opened = folder::identity(data).and_then(|identity| Ok((seal(settings, &identity, air)?, identity)));
    let (seal, identity) = opened.map_err(|error| error.chain())?;
    if folder::databases(data).iter().take(2).any(|part| !part.join("CURRENT").exists()) {
        return Err("the node has not started yet".to_owned());
    }
    let is_one_of_several = identity.begun.by_others() || folder::knows_others(data);
    let looks = |_: &_| is_one_of_several;
    let terms = disks::terms(&identity, &seal, (false, settings.compression), &looks);
    let began = air.clock.boot();
    let go_on = || air.clock.boot().since(began) < READ_THROUGH_LIMIT_MS;
    Ok(match recovery::examine(&disks::places(data), &terms, &go_on) {
        Ok(Examined { cuts, is_read_through }) => {
            let cuts = cuts.into_iter();
            let cuts =
                cuts.map(|(place, why)| format!("`{}` from byte {}, {why}", place.file.display(), place.position));
            Stored::Whole { cuts: cuts.collect(), is_read_through }
        }
        Err(error) => Stored::Damaged(error.to_string()),
    })
}

fn seal(settings: &Settings, identity: &Identity, air: &Air) -> Result<Arc<dyn Seal>, Error> {
    let data = &settings.node.data;
    let root = Local::load(&settings.root_key, data, Arc::clone(&air.entropy))?;
    let keys = NodeKeys::load(data, identity.cluster, &root)?;
    let index = IndexKey::new(&keys.index);
    Ok(Arc::new(Keys::new(AtRest::start(identity.cluster, keys.at_rest, Arc::clone(&air.entropy))?, index)))
}
