//! Finds the records that the node's audit logs have lost. Files that begin anew after an erasure look intact.

use bascule_audit::record::Log;
use bascule_audit_store::Inspection;

use crate::config::Settings;
use crate::disk::data_dir;
use crate::doctor::read::control_state;
use crate::doctor::readings::{DataDirReadings, DatabaseHealth, Observation};
use crate::process::system::Env;
use crate::services::audit_losses;

/// Returns the names of the losses that nobody has acknowledged.
pub fn read(
    settings: &Settings,
    folder: &DataDirReadings,
    stored: &Observation<DatabaseHealth>,
    files: &Observation<Inspection>,
    env: &Env,
) -> Observation<Vec<String>> {
    let Some(answer) = control_state::ask(settings, folder, stored, "/audit")? else {
        let logs = &files.as_ref().map_err(String::clone)?.logs;
        if logs.len() < Log::ALL.len() {
            return Err("the end of an audit log cannot be read".to_owned());
        }
        let view = control_state::read_tables(settings, env, control_state::view)?.flatten();
        let view = view.filter(|view| view.cluster.is_some()).ok_or("the node's tables have no cluster yet")?;
        let node = data_dir::identity(&settings.node.data).map_err(|error| error.chain())?.node;
        return Ok(audit_losses::unacknowledged(&view, node, logs));
    };
    match control_state::split(&answer) {
        (Some("200"), body) => Ok(body.lines().map(str::to_owned).collect()),
        (Some("503"), body) => Err(body.to_owned()),
        _ => Err("the running build does not report the losses of its audit logs".to_owned()),
    }
}
