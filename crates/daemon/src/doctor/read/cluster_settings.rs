//! Finds the cluster's security settings that are off.

use bascule_statemachine::codec::control::ClusterSettings;
use bascule_view::open_settings;

use crate::config::Settings;
use crate::doctor::read::control_state;
use crate::doctor::readings::{DataDirReadings, DatabaseHealth, Observation};
use crate::process::system::Env;

/// Returns each with its flag and what is possible without it, as far as this node knows.
pub fn read(
    settings: &Settings,
    folder: &DataDirReadings,
    stored: &Observation<DatabaseHealth>,
    env: &Env,
) -> Observation<Vec<(&'static str, &'static str)>> {
    let Some(answer) = control_state::ask(settings, folder, stored, "/settings")? else {
        let view = control_state::read_tables(settings, env, control_state::view)?.flatten();
        let view = view.filter(|view| view.cluster.is_some()).ok_or("the node's tables have no cluster yet")?;
        return Ok(open_settings::of(view.settings()).collect());
    };
    match control_state::split(&answer) {
        (Some("200"), body) => Ok(open_settings::of(ClusterSettings::default())
            .filter(|(flag, _)| body.lines().any(|line| line == *flag))
            .collect()),
        (Some("503"), body) => Err(body.to_owned()),
        _ => Err("the running build does not report its cluster's settings".to_owned()),
    }
}
