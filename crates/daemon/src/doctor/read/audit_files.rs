//! Reads the node's audit logs and its copies of others, whether it runs or not.

use std::sync::Arc;

use bascule_audit_store::{Inspection, inspect};
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::root_keys::RootKeys;

use crate::config::Settings;
use crate::disk::data_dir;
use crate::doctor::readings::{Observation, RootKeyMatch};
use crate::limits::READ_THROUGH_LIMIT_MS;
use crate::process::error::{Error, file};
use crate::process::system::Env;

/// Checks as many segments as the time limit allows.
pub fn read(settings: &Settings, root_key: &Observation<RootKeyMatch>, env: &Env) -> Observation<Inspection> {
    if *root_key != Ok(RootKeyMatch::Yes) {
        return Err("the keys to decrypt the audit logs are unavailable".to_owned());
    }
    read_files(settings, env).map_err(|error| error.chain())
}

fn read_files(settings: &Settings, env: &Env) -> Result<Inspection, Error> {
    let (data, dir) = (&settings.node.data, &settings.audit.dir);
    let identity = data_dir::identity(data)?;
    let root = RootKeys::load(&settings.root_key, data, settings.seal(), Arc::clone(&env.entropy))?;
    let cipher = NodeKeys::load(data, identity.cluster, &root)?.cipher(identity.cluster, Arc::clone(&env.entropy))?;
    let began = env.clock.boot();
    let has_started = identity.begun == identity.begun.started();
    inspect(dir, identity.node, has_started, &cipher, &|| env.clock.boot().since(began) < READ_THROUGH_LIMIT_MS)
        .map_err(file("read", dir))
}
