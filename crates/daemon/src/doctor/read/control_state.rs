//! Reaches what a node has stored: the tables of a stopped node, or the admin listener of a running one.

use bascule_model::uid::{ControlIndex, GroupId};
use bascule_statemachine::control::state;
use bascule_statemachine::ports::tables::Tables;
use bascule_storage::recovery;
use bascule_storage::tables::Database;
use bascule_view::View;

use crate::config::Settings;
use crate::disk::{data_dir, databases};
use crate::doctor::read::stored::load_cipher;
use crate::doctor::readings::{DataDirReadings, DatabaseHealth, LockHolder, Observation};
use crate::process::health;
use crate::process::system::Env;

/// Returns a running node's HTTP answer for `path`, or `None` if the node is stopped and its tables can be read.
pub fn ask(
    settings: &Settings,
    folder: &DataDirReadings,
    stored: &Observation<DatabaseHealth>,
    path: &str,
) -> Observation<Option<String>> {
    match (folder.holder, stored) {
        (LockHolder::Unlocked, Ok(DatabaseHealth::Intact { .. })) => Ok(None),
        (LockHolder::Unlocked, Ok(_)) => Err("the stored data is damaged".to_owned()),
        (LockHolder::Unlocked, Err(why)) => Err(why.clone()),
        _ if settings.listen.admin.port() == 0 => {
            Err("basculed is running, and cannot be asked because `listen.admin` has port 0".to_owned())
        }
        _ => health::get(settings.listen.admin, settings.admin_token_file.as_deref(), path)
            .map(Some)
            .map_err(|error| format!("basculed is running, but cannot be asked: {error}")),
    }
}

/// Returns the status and the body of an HTTP answer.
pub fn split(answer: &str) -> (Option<&str>, &str) {
    let status = answer.strip_prefix("HTTP/").and_then(|rest| rest.split(' ').nth(1));
    (status, answer.split_once("\r\n\r\n").map_or("", |(_, body)| body).trim())
}

/// Returns `None` if the node has no tables yet.
pub fn read_tables<T>(settings: &Settings, env: &Env, read: impl FnOnce(&Database) -> T) -> Observation<Option<T>> {
    let data = &settings.node.data;
    let identity = data_dir::identity(data).map_err(|error| error.chain())?;
    let cipher = load_cipher(settings, &identity, env).map_err(|error| error.chain())?;
    let is_multi_node = |_: &Database| identity.begun.has_joined() || data_dir::has_seen_peers(data);
    let options = databases::open_options(&identity, &cipher, (false, settings.compression), &is_multi_node);
    recovery::read_tables(&databases::storage_paths(data), &options, read).map_err(|error| error.to_string())
}

/// Builds a view without schedules.
pub fn view(tables: &Database) -> Option<View> {
    if !tables.groups().contains(&GroupId::CONTROL) {
        return None;
    }
    let rows = tables.view(GroupId::CONTROL).ok()?;
    Some(View::of(ControlIndex(0), state::without_schedules(&*rows).ok()?))
}
