//! Loads what a start loads from the settings, so that `check` and `doctor` fail where a start would.
//!
//! In: the settings, and the files and variables that they name.
//! Out: the problems.
//! Never: creates a file, opens the seal, or contacts anything.

use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Access, access};

use bascule_egress::{Egress, Outbound};
use bascule_model::ambient::Spawn;
use bascule_model::id::ClusterId;

use crate::config::Settings;
use crate::config::sandbox::SandboxMode;
use crate::disk::data_dir::{self, InitState, NodeIdentity};
use crate::process::error::{Error, file};
use crate::process::system::{self, Env, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::services::admin_access::AdminAccess;
use crate::services::{backup_location, bootstrap, lent_credentials};
use crate::trust::key_providers::KeyProviders;
use crate::trust::sandbox::plan;
use crate::trust::{listener_certificates, outbound_proxy};

/// Returns the problems with the node's ways out, its admin listener and its log file.
#[must_use]
pub fn problems(settings: &Settings) -> Vec<String> {
    let runtime = match system::runtime("bascule-check", Some(1)) {
        Ok(runtime) => runtime,
        Err(source) => return vec![Error::System { what: "a runtime", source }.chain()],
    };
    let (_entered, env) = (runtime.enter(), env());
    let spawn: Arc<dyn Spawn> =
        Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
    let identity = data_dir::identity(&settings.node.data).ok();
    // Before `init`, a listener's certificate may still be to come.
    let has_admin_files = identity.is_some() || settings.tls.admin.is_none();
    let open = |location| backup_location::open(location, settings, &env.clock, Arc::clone(&spawn)).map(drop);
    let results = [
        outbound(settings, &env, &spawn),
        KeyProviders::load(settings, &identity.unwrap_or_else(|| future_identity(settings)), &env, &spawn).map(drop),
        if has_admin_files { AdminAccess::load(settings).map(drop) } else { Ok(()) },
        settings.delivery.log_file.as_deref().map_or(Ok(()), log_file),
        settings.backup.location.as_ref().map_or(Ok(()), open),
    ];
    describe(results)
}

/// Returns the further problems for which `doctor` has rows of its own.
#[must_use]
pub fn node_problems(settings: &Settings) -> Vec<String> {
    let mut results = Vec::from_iter(settings.delivery.log_folder.as_deref().map(can_write));
    if let Ok(identity) = data_dir::identity(&settings.node.data) {
        results.push(bootstrap::check_identity(settings, &identity));
        results.push(settings.root_key.metadata().map(drop).map_err(file("found", &settings.root_key)));
        results.push(can_write(&settings.audit.dir));
        results.push(provided_certificate(settings));
    }
    let mut problems = describe(results);
    if settings.sandbox.mode == SandboxMode::Strict {
        let plan = plan::of(settings, None).map_err(|error| error.chain());
        let missing = plan.and_then(|plan| bascule_sandbox::files::prepare(&plan)).err();
        problems.extend(missing.map(|why| format!("`sandbox.mode` is `strict`, but {why}")));
    }
    problems
}

fn env() -> Env {
    Env { clock: Arc::new(System), entropy: Arc::new(System) }
}

fn describe(results: impl IntoIterator<Item = Result<(), Error>>) -> Vec<String> {
    let mut problems = Vec::new();
    for problem in results.into_iter().filter_map(Result::err).map(|error| error.with_advice()) {
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
    problems
}

fn future_identity(settings: &Settings) -> NodeIdentity {
    let (node, groups, scope) = (settings.node.id, settings.node.groups, settings.node.scope.clone());
    NodeIdentity { cluster: ClusterId([0; 16]), node, groups, scope, begun: InitState::Formed }
}

fn outbound(settings: &Settings, env: &Env, spawn: &Arc<dyn Spawn>) -> Result<(), Error> {
    let roots = bootstrap::outbound_tls(settings, &env.clock)?;
    let rules = Egress::new(settings.delivery.allow_private.clone())?;
    let outbound = Outbound::new(roots, rules, Arc::clone(&env.clock), Arc::clone(spawn))
        .with_http_rules(Egress::new(settings.delivery.allow_http.clone())?)
        .with_proxy(outbound_proxy::load(settings)?);
    lent_credentials::load(settings, &env.clock, &outbound).map(drop)
}

/// The node's own certificate is left out, because a start renews it, and its key may be sealed.
fn provided_certificate(settings: &Settings) -> Result<(), Error> {
    let (tls, env) = (&settings.tls, env());
    if tls.certificate.starts_with(&tls.folder) || tls.key.starts_with(&tls.folder) {
        let mut given = tls.crls.iter().chain([&tls.authorities]);
        return given.try_for_each(|path| path.metadata().map(drop).map_err(file("found", path)));
    }
    bootstrap::server_tls(tls, listener_certificates::of_api(tls, &env.clock)?, &env).map(drop)
}

fn log_file(path: &Path) -> Result<(), Error> {
    for (is_wrong, why) in [(path.is_symlink(), "is a symbolic link"), (path.is_dir(), "is a directory")] {
        if is_wrong {
            return Err(Error::LogFileRefused { path: path.to_owned(), why });
        }
    }
    if path.exists() {
        return access(path, Access::WRITE_OK).map_err(|error| file("written", path)(error.into()));
    }
    can_write(std::path::absolute(path).map_err(file("found", path))?.parent().unwrap_or(path))
}

/// Checks that files can be created in the folder, or the folder in the nearest one that exists.
fn can_write(folder: &Path) -> Result<(), Error> {
    let nearest = folder.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    // The dot makes it fail for a file.
    access(nearest.join("."), Access::WRITE_OK).map_err(|error| file("written", folder)(error.into()))
}
