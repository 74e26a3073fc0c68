//! Finds gaps in archives: reads the tables of a stopped node, or asks a running one what it has found.

use bascule_model::uid::{ControlIndex, GroupId};
use bascule_statemachine::control::state;
use bascule_statemachine::ports::tables::Tables;
use bascule_storage::recovery;
use bascule_storage::tables::Database;
use bascule_view::View;

use crate::config::Settings;
use crate::disk::archive_check::NodeGaps;
use crate::disk::{data_dir, databases};
use crate::doctor::read::stored::load_cipher;
use crate::doctor::readings::{DataDirReadings, DatabaseHealth, LockHolder, Observation};
use crate::limits::READ_THROUGH_LIMIT_MS;
use crate::process::health;
use crate::process::system::Env;

/// Returns a description of the gaps, or `None` if all archives are whole.
pub fn read(
    settings: &Settings,
    folder: &DataDirReadings,
    stored: &Observation<DatabaseHealth>,
    env: &Env,
) -> Observation<Option<String>> {
    match (folder.holder, stored) {
        (LockHolder::Unlocked, Ok(DatabaseHealth::Intact { .. })) => read_tables(settings, env),
        (LockHolder::Unlocked, Ok(_)) => Err("the stored data is damaged".to_owned()),
        (LockHolder::Unlocked, Err(why)) => Err(why.clone()),
        _ if settings.listen.admin.port() == 0 => {
            Err("basculed is running, and cannot be asked because `listen.admin` has port 0".to_owned())
        }
        _ => {
            let answer = health::get(settings.listen.admin, settings.admin_token_file.as_deref(), "/archives");
            parse(&answer.map_err(|error| format!("basculed is running, but cannot be asked: {error}"))?)
        }
    }
}

fn parse(answer: &str) -> Observation<Option<String>> {
    let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body).trim().to_owned();
    match answer.strip_prefix("HTTP/").and_then(|rest| rest.split(' ').nth(1)) {
        Some("200") => Ok(None),
        Some("409") => Ok(Some(body)),
        Some("503") => Err(body),
        _ => Err("the running build does not check archives".to_owned()),
    }
}

fn read_tables(settings: &Settings, env: &Env) -> Observation<Option<String>> {
    let data = &settings.node.data;
    let identity = data_dir::identity(data).map_err(|error| error.chain())?;
    let cipher = load_cipher(settings, &identity, env).map_err(|error| error.chain())?;
    let is_multi_node = |_: &Database| identity.begun.has_joined() || data_dir::has_seen_peers(data);
    let options = databases::open_options(&identity, &cipher, (false, settings.compression), &is_multi_node);
    let began = env.clock.boot();
    let should_continue = || env.clock.boot().since(began) < READ_THROUGH_LIMIT_MS;
    let read = |tables: &Database| {
        let gaps = NodeGaps::read(tables, &should_continue).map_err(|error| error.to_string())?;
        match gaps.describe(view(tables).as_ref()) {
            None if !gaps.is_complete => Err("only some archived events were read before the time limit".to_owned()),
            described => Ok(described),
        }
    };
    let found = recovery::read_tables(&databases::storage_paths(data), &options, read);
    found.map_err(|error| error.to_string())?.unwrap_or(Ok(None))
}

/// Builds a view for the names of archives.
fn view(tables: &Database) -> Option<View> {
    if !tables.groups().contains(&GroupId::CONTROL) {
        return None;
    }
    let rows = tables.view(GroupId::CONTROL).ok()?;
    Some(View::of(ControlIndex(0), state::without_schedules(&*rows).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finished_check_without_gaps_passes() {
        assert_eq!(parse("HTTP/1.0 200 OK\r\n\r\nno gaps\n"), Ok(None));
        assert_eq!(parse("HTTP/1.0 409 Conflict\r\na: b\r\n\r\nit lacks 1\n"), Ok(Some("it lacks 1".to_owned())));
        for answer in
            ["HTTP/1.0 503 Service Unavailable\r\n\r\nnot yet\n", "HTTP/1.0 404 Not Found\r\n\r\n", "x 200", ""]
        {
            assert!(parse(answer).is_err(), "{answer}");
        }
    }
}
