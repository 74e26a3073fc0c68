//! Finds gaps in archives: reads the tables of a stopped node, or asks a running one what it has found.

use bascule_storage::tables::Database;

use crate::config::Settings;
use crate::disk::archive_check::NodeGaps;
use crate::doctor::read::control_state;
use crate::doctor::readings::{DataDirReadings, DatabaseHealth, Observation};
use crate::limits::READ_THROUGH_LIMIT_MS;
use crate::process::system::Env;

/// Returns a description of the gaps, or `None` if all archives are whole.
pub fn read(
    settings: &Settings,
    folder: &DataDirReadings,
    stored: &Observation<DatabaseHealth>,
    env: &Env,
) -> Observation<Option<String>> {
    match control_state::ask(settings, folder, stored, "/archives")? {
        Some(answer) => parse(&answer),
        None => read_tables(settings, env),
    }
}

fn parse(answer: &str) -> Observation<Option<String>> {
    match control_state::split(answer) {
        (Some("200"), _) => Ok(None),
        (Some("409"), body) => Ok(Some(body.to_owned())),
        (Some("503"), body) => Err(body.to_owned()),
        _ => Err("the running build does not check archives".to_owned()),
    }
}

fn read_tables(settings: &Settings, env: &Env) -> Observation<Option<String>> {
    let began = env.clock.boot();
    let should_continue = || env.clock.boot().since(began) < READ_THROUGH_LIMIT_MS;
    let read = |tables: &Database| {
        let gaps = NodeGaps::read(tables, &should_continue).map_err(|error| error.to_string())?;
        match gaps.describe(control_state::view(tables).as_ref()) {
            None if !gaps.is_complete => Err("only some archived events were read before the time limit".to_owned()),
            described => Ok(described),
        }
    };
    control_state::read_tables(settings, env, read)?.unwrap_or(Ok(None))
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
