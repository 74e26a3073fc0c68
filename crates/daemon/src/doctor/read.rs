//! Collects readings for `doctor` from the system, disk, files, certificates and ports.
//!
//! In: settings, system files, clocks.
//! Out: readings, each either a value or the reason why it is unavailable.
//! Never: evaluates a reading, takes a lock, retains a key, or changes files other than its own temporary probes.

pub mod access;
pub mod archives;
pub mod audit_files;
mod audit_losses;
mod cluster_settings;
mod control_state;
pub mod disk;
pub mod folder;
pub mod host;
mod local_keys;
pub mod paths;
pub mod peers;
pub mod ports;
pub mod sandbox;
pub mod seal;
pub mod stored;
pub mod trust;
mod users;

use std::fs::File;
use std::io::Read;
use std::path::Path;

use bascule_ingress::limits::BROWSERS_LIMIT_CONNECTIONS;

use crate::config::Settings;
use crate::doctor::readings::{ConfigReadings, LockHolder, NodeReadings, Observation, Readings};
use crate::limits::SYSTEM_FILE_LIMIT_BYTES;
use crate::process::error::Error;
use crate::process::system::Env;
use crate::services::backup_location;

/// Collects all readings.
pub fn read(configuration: ConfigReadings, settings: Option<&Settings>, env: &Env) -> Readings {
    let node = settings.map(|settings| node(settings, configuration.file.as_deref(), env));
    let host = host::read(node.as_ref().map_or(LockHolder::Unlocked, |node| node.folder.holder), &*env.clock);
    Readings { configuration, host, node }
}

fn node(settings: &Settings, config_file: Option<&Path>, env: &Env) -> NodeReadings {
    let (settings, seal) = &seal::read(settings);
    let folder = folder::read(settings);
    let ports = ports::read(settings.listen);
    let root_key = folder::root_key(settings, &folder.state, env);
    let stored = stored::read(settings, &folder, &root_key, env);
    let audit_files = audit_files::read(settings, &root_key, env);
    NodeReadings {
        disk: disk::read(&settings.node.data, settings.space),
        audit_disk: (!settings.audit.dir.starts_with(&settings.node.data))
            .then(|| disk::read(&settings.audit.dir, settings.space)),
        other_disks: disk::others(settings),
        audit_losses: audit_losses::read(settings, &folder, &stored, &audit_files, env),
        audit_files,
        access: access::read(settings, config_file),
        log_folder: folder::log(settings),
        keys: folder::keys(settings),
        archive_gaps: archives::read(settings, &folder, &stored, env),
        cluster_settings: cluster_settings::read(settings, &folder, &stored, env),
        local_keys: local_keys::read(settings, &folder, &stored, env),
        stored,
        scrubs: settings.scrub.bytes_per_second > 0,
        seal: seal.clone(),
        recovery_key_id: settings.recovery_key.map(|key| key.id()),
        backup_location: settings
            .backup
            .location
            .as_ref()
            .map(|it| backup_location::test(it, settings).map_err(|it| it.why)),
        root_key,
        trust: trust::read(settings, env),
        peers: peers::read(settings, env),
        ports,
        region_port: settings.listen.region.map(|address| ports::probe("listen.region", address)),
        aws_port: settings.listen.aws.map(|address| ports::probe("listen.aws", address)),
        console_port: settings.listen.console.map(|address| ports::probe("listen.console", address)),
        sandbox: sandbox::read(settings, &folder.holder),
        connections: settings.limits.connections as u64
            * (1 + u64::from(settings.listen.aws.is_some()) + u64::from(settings.listen.region.is_some()))
            + settings.listen.console.map_or(0, |_| settings.limits.connections.min(BROWSERS_LIMIT_CONNECTIONS) as u64),
        election_min_ms: settings.timing.election_min_ms,
        folder,
    }
}

/// Reads a system file as text, up to a size limit.
fn text_of(path: &Path) -> Observation<String> {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(SYSTEM_FILE_LIMIT_BYTES).read_to_string(&mut text));
    read.map(|_| text).map_err(|error| format!("cannot read `{}`: {error}", path.display()))
}

/// Formats an error with its chain of causes.
fn error_chain(error: impl Into<Error>) -> String {
    error.into().chain()
}
