//! Looks for the files of the local customer-managed keys that the cluster has.

use crate::config::Settings;
use crate::doctor::read::control_state;
use crate::doctor::readings::{DataDirReadings, DatabaseHealth, Observation};
use crate::process::system::Env;
use crate::services::file_watch;

/// Returns the problem, if there is one. It continues "this node".
pub fn read(
    settings: &Settings,
    folder: &DataDirReadings,
    stored: &Observation<DatabaseHealth>,
    env: &Env,
) -> Observation<Option<String>> {
    let Some(answer) = control_state::ask(settings, folder, stored, "/files")? else {
        let view = control_state::read_tables(settings, env, control_state::view)?.flatten();
        return Ok(file_watch::missing_keys(settings, &view.ok_or("the node's tables have no cluster yet")?));
    };
    match control_state::split(&answer) {
        (Some("200"), body) => Ok(Some(body.to_owned()).filter(|problem| !problem.is_empty())),
        (Some("503"), body) => Err(body.to_owned()),
        _ => Err("the running build does not report on its files".to_owned()),
    }
}
