//! Repairs a node of a cluster whose Raft log or tables are damaged: sets them aside, so that it fetches them again.
//!
//! The process keeps running. If only the scrub has met the damage, the node keeps serving until the others are an
//! undamaged majority in every group, and none lacks archived events that it has. Nodes that report damage never count
//! towards that majority. The old files stay while an archive has a gap, because they may have its events. After
//! `REPAIR_LIMIT_ATTEMPTS` unfinished repairs in a row, the node exits with 78.
//!
//! Other damage needs no repair. `identity` and `keys` are restored from their `.copy` files. `peers` and one of the
//! two copies in `synced` are written again. Damage in purged log data is ignored. The scrub reads neither `history`
//! nor `metrics`, and reads through the kernel's cache, so it sees damage in a cached file only later.
//!
//! In: the error that ended a run of the node, and its peers' view of the groups.
//! Out: empty databases with term floors, the old files beside them, and a record of the repair.
//! Never: a change before every group has committed without this node, or more than one copy of old files.

mod archives;
mod history;
pub mod monitor;
mod peers;

use std::path::Path;

use bascule_replication::repair::NewLeader;
use bascule_storage::error::Error as StorageError;
use bascule_storage::raftlog::term_floors::TermFloor;
use bascule_storage::set_aside;

use crate::config::Settings;
use crate::disk::data_dir::{self, DataDir};
use crate::disk::{databases, peer_addresses};
use crate::limits::REPAIR_LIMIT_ATTEMPTS;
use crate::maintenance::repair::history::{History, Phase};
use crate::maintenance::repair::peers::PeerVerdict;
use crate::process::error::Error;
use crate::process::system::Env;
use crate::services::bootstrap;

/// What the daemon does after an attempt to repair.
pub enum RepairOutcome {
    /// Start the node again, with empty databases or with the unchanged ones.
    Restart,
    /// Exit with the error that reported the damage.
    GiveUp,
    /// Exit, because the named stop signal was received.
    Signal(&'static str),
}

/// Whether the node knows enough peers to form a majority without it.
pub fn has_enough_peers(settings: &Settings) -> bool {
    settings.listen.peer.is_some() && peer_addresses::of_others(settings, settings.node.id).len() >= 2
}

/// Whether a repair has set this node's data aside, and has not fetched all of it again.
pub fn is_unfinished(data: &Path) -> bool {
    History::read(data).phase != Phase::Done
}

/// Describes the damage if `error` is one that a repair can remove. The data of another node or build is left alone.
pub fn cause(error: &Error, data: &Path) -> Option<String> {
    match error {
        Error::Damaged(StorageError::WrongOwner { .. } | StorageError::WrongKeys { .. }) => None,
        Error::Damaged(source) | Error::LossOfMember { source, .. } => Some(source.to_string()),
        Error::DamageDetected { what } => Some(what.clone()),
        Error::InconsistentDataDir { .. } => {
            let part = data_dir::missing_database(data, &data_dir::read_identity(data).ok()?)?;
            Some(format!("there is no database in `{}`", data.join(part).display()))
        }
        _ => None,
    }
}

/// Waits for the peers, and replaces the databases if that is safe. The node's groups and databases must be closed.
///
/// # Errors
/// Fails if the certificates cannot be loaded or a file cannot be written. The next start then repairs again.
pub fn run(settings: &Settings, folder: &DataDir, env: &Env, cause: &str) -> Result<RepairOutcome, Error> {
    let identity = data_dir::read_identity(folder.path())?;
    bootstrap::check_identity(settings, &identity)?;
    if identity.begun != identity.begun.started() {
        // After a crash during the repair, such a node would create its databases anew, without term floors.
        return Ok(RepairOutcome::GiveUp);
    }
    let history = History::read(folder.path());
    if history.phase != Phase::Done && history.attempts >= REPAIR_LIMIT_ATTEMPTS {
        tracing::error!(
            attempts = history.attempts,
            "the data was damaged again during each repair; check the disk, and replace the node"
        );
        return Ok(RepairOutcome::GiveUp);
    }
    tracing::error!(cause, "this node's data is damaged; checking that the other nodes have all of it");
    match peers::wait(settings, &identity, env)? {
        PeerVerdict::Confirmed(leaders) => replace(folder, history.begin(cause, env.clock.wall()), &leaders)?,
        PeerVerdict::NotYet(why) => tracing::error!(
            cause,
            "the damaged data is kept, because it cannot be repaired yet: {why}. Start the other nodes; this node \
             keeps trying. If most nodes are damaged, see docs/troubleshooting.md#data-damaged"
        ),
        PeerVerdict::Never(why) => {
            tracing::error!("the damaged data cannot be repaired automatically: {why}");
            return Ok(RepairOutcome::GiveUp);
        }
        PeerVerdict::Signal(name) => return Ok(RepairOutcome::Signal(name)),
    }
    Ok(RepairOutcome::Restart)
}

fn replace(folder: &DataDir, mut history: History, leaders: &[NewLeader]) -> Result<(), Error> {
    let (data, paths) = (folder.path(), databases::storage_paths(folder.path()));
    if !folder.peers_flag().exists() {
        data_dir::write_new(&folder.peers_flag(), 0o600, b"")?;
    }
    if history.phase == Phase::Done {
        set_aside::delete(&paths)?;
        history.phase = Phase::SettingAside;
    }
    history.write(data)?;
    // If the damage came during a repair, the earlier files are the more complete ones, so they stay.
    if history.phase == Phase::SettingAside {
        set_aside::move_databases(&paths)?;
        history.phase = Phase::Fetching;
        history.write(data)?;
    }
    let floor = |leader: &NewLeader| TermFloor { group: leader.group, term: leader.term, vote: leader.vote() };
    set_aside::create_empty(&paths, &leaders.iter().map(floor).collect::<Vec<_>>())?;
    let [tables, log, _] = set_aside::places(&paths);
    tracing::warn!(
        log = %log.display(), tables = %tables.display(),
        "set the damaged data aside; fetching it again from the other nodes"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use bascule_model::uid::NodeId;

    use super::*;

    #[test]
    fn only_damage_of_the_nodes_own_databases_is_repaired() {
        let corrupt = || StorageError::Corrupt { what: "table database", why: "x".to_owned() };
        for (error, is_repaired) in [
            (Error::Damaged(corrupt()), true),
            (Error::DamageDetected { what: "x".to_owned() }, true),
            (Error::LossOfMember { node: NodeId(1), source: StorageError::SyncedDamaged }, true),
            (Error::Loss(StorageError::SyncedDamaged), false),
            (Error::LossInCluster { node: NodeId(1) }, false),
            (Error::Damaged(StorageError::WrongKeys { what: "log database", path: "log".into() }), false),
            (Error::NewerLevel { folder: "data".into(), why: "x".to_owned() }, false),
            (Error::InconsistentDataDir { folder: "data".into(), why: "x".to_owned() }, false),
            (Error::Disk { why: "No space left on device".to_owned() }, false),
        ] {
            assert_eq!(cause(&error, Path::new("/nonexistent")).is_some(), is_repaired, "{error}");
        }
    }
}
