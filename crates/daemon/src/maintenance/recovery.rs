//! `basculed recover` makes a stopped node the only member of a cluster that has permanently lost its majority.
//!
//! In: the node's data folder, keys and certificates.
//! Out: a report of what may be missing; with `--yes`, a node that serves alone.
//! Never: changes a file in a dry run, runs while another member responds, or lets a half-recovered node start.

pub mod incomplete;
mod inspect;
mod probe;
mod rewrite;

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use bascule_api::admin::v1::RecoveryReport;
use bascule_api::json::{self, Style};
use bascule_model::uid::name_nodes;

use crate::config::Settings;
use crate::disk::data_dir::{self, DataDir, UNFINISHED};
use crate::disk::removal;
use crate::process::error::{Error, file};
use crate::process::system::{Env, System};
use crate::services::bootstrap;
use crate::trust::certificates::CertIssuer;
use crate::trust::node_settings;

/// Inspects the node, recovers it if `is_confirmed`, and returns the report as JSON.
///
/// # Errors
/// Fails with [`Error::Recovery`] if the node must not be recovered, or with the error of a file or database.
pub fn run(settings: &Settings, is_confirmed: bool) -> Result<String, Error> {
    node_settings::check_data_present(settings)?;
    let folder = DataDir::open(&settings.node.data)?;
    let identity = folder.identity()?;
    bootstrap::check_identity(settings, &identity)?;
    removal::check(folder.path()).map_err(|error| refused(error.chain()))?;
    check_user(folder.path())?;
    let env = Env { clock: Arc::new(System), entropy: Arc::new(System) };
    let issuer = CertIssuer::open(&settings.tls, &System, &System).map_err(|error| {
        refused(format!("it must replace the cluster CA, but {}", error.with_file_advice(". Put `authority.key` back")))
    })?;
    let mut report = match unfinished(folder.path())? {
        Some(report) => report,
        None => {
            let (report, addresses) = inspect::inspect(settings, &identity, &env)?;
            let responding = probe::responding(settings, &identity, addresses, &env)?;
            if !responding.is_empty() {
                return Err(refused(format!(
                    "this node can still reach {}. Start this node and run `bascule cluster status`: with a majority, \
                     replace the lost nodes instead. Without one, stop all nodes, and recover only one of them",
                    name_nodes(responding.iter().map(|node| node.0))
                )));
            }
            report
        }
    };
    if is_confirmed {
        let path = folder.path().join(UNFINISHED);
        let stored = data_dir::replace(&path, &path.with_extension("next"), render(&report).as_bytes());
        stored.map_err(file("written", &path))?;
        report.signer_problem =
            rewrite::rewrite(settings, (&folder, &identity), &report, &env).map_err(|error| Error::Recovery {
                why: format!(
                    "the recovery is not finished: {}. Fix the cause, and run the command again",
                    error.chain()
                ),
            })?;
        fs::remove_file(&path).and_then(|()| data_dir::sync_parent(&path)).map_err(file("removed", &path))?;
        report.recovered = true;
    } else {
        report.signer_problem = issuer.check_signer().err().map(|error| error.chain());
    }
    Ok(render(&report))
}

/// Returns the report of an interrupted recovery.
fn unfinished(data: &Path) -> Result<Option<RecoveryReport>, Error> {
    let path = data.join(UNFINISHED);
    let text = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(file("read", &path))?,
    };
    let damaged = |_| Error::Recovery { why: format!("`{}` is damaged. Restore a backup", path.display()) };
    json::decode(&mut serde_json::Deserializer::from_slice(&text)).map(Some).map_err(damaged)
}

/// The daemon could not read the files that another user creates.
fn check_user(data: &Path) -> Result<(), Error> {
    let (owner, user) = (fs::metadata(data).map_err(file("read", data))?.uid(), rustix::process::geteuid());
    if user.is_root() && owner != 0 {
        return Err(refused(format!("the data folder belongs to user {owner}. Run the command as that user")));
    }
    Ok(())
}

fn render(report: &RecoveryReport) -> String {
    format!("{:#}\n", serde_json::json!(json::encode(report, Style::ANSWER)))
}

fn refused(why: impl std::fmt::Display) -> Error {
    Error::Recovery { why: format!("the recovery was refused, and nothing was changed: {why}") }
}
