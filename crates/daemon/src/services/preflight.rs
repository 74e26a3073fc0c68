//! Loads what a start loads from the settings, so that `check` and `doctor` fail where a start would.
//!
//! In: the settings, and the files and variables that they name.
//! Out: the problems.
//! Never: creates a file, opens the seal, or contacts anything.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Access, access, statfs};
use rustix::io::Errno;

use bascule_egress::{Egress, Outbound};
use bascule_keyring::error::Error as KeyError;
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::seal::Seal;
use bascule_model::ambient::Spawn;
use bascule_model::id::ClusterId;
use bascule_pki::secret::PrivateKey;
use bascule_pki::{inventory, pem};

use crate::config::Settings;
use crate::config::sandbox::SandboxMode;
use crate::config::settings::ListenConfig;
use crate::disk::data_dir::{self, InitState, NodeIdentity};
use crate::process::error::{Error, file};
use crate::process::system::{self, Env, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::services::admin_access::AdminAccess;
use crate::services::{backup_location, bootstrap, lent_credentials};
use crate::trust::certificates::{NODE, NODE_KEY};
use crate::trust::key_providers::{self, KeyProviders};
use crate::trust::sandbox::plan;
use crate::trust::{listener_certificates, node_settings, outbound_proxy, seal};

/// systemd creates this folder before it starts the node.
const SYSTEMD_LOGS: &str = "/var/log/bascule";
/// The secrets in this folder exist only while systemd runs the node.
const SYSTEMD_CREDENTIALS: &str = "/run/credentials/basculed.service";
/// proc and sysfs, as statfs(2) lists them. Not even root can create a file there.
const KERNEL_FILE_SYSTEMS: [u64; 2] = [0x9FA0, 0x6265_6572];

/// Returns the problems with the node's ways out, its listeners, and the folders that it writes to.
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
        listeners(&settings.listen),
        is_folder(&settings.node.data),
        is_folder(&settings.audit.dir),
        settings.delivery.log_folder.as_deref().map_or(Ok(()), |folder| log_folder(folder, &settings.node.data)),
        settings.delivery.log_file.as_deref().map_or(Ok(()), |path| log_file(path, &settings.node.data)),
        settings.backup.location.as_ref().map_or(Ok(()), open),
    ];
    describe(results)
}

/// Returns the further problems for which `doctor` has rows of its own.
#[must_use]
pub fn node_problems(settings: &Settings) -> Vec<String> {
    let mut results = Vec::new();
    if let Ok(identity) = data_dir::identity(&settings.node.data) {
        results.push(bootstrap::check_identity(settings, &identity));
        results.push(root_key(settings, identity.cluster));
        results.push(can_write(&settings.audit.dir, &settings.node.data));
        results.push(provided_certificate(settings));
    } else if settings.node.data.read_dir().into_iter().flatten().next().is_none() {
        // A start restores a lost identity from its copy, so only an empty folder is sure to stop it.
        results.push(node_settings::check_data_present(settings));
    }
    let mut problems = describe(results);
    if settings.sandbox.mode == SandboxMode::Strict {
        let plan = plan::of(settings, None).map_err(|error| error.chain());
        let missing = plan.and_then(|plan| bascule_sandbox::files::prepare(&plan)).err();
        problems.extend(missing.map(|why| format!("`sandbox.mode` is `strict`, but {why}")));
    }
    problems
}

/// Loads the keys, certificates and logins that a running node has only in memory.
///
/// # Errors
/// Fails as a start would.
pub fn keys_and_certificates(settings: &Settings) -> Result<(), Error> {
    let clock = env().clock;
    root_key(settings, data_dir::identity(&settings.node.data)?.cluster)?;
    provided_certificate(settings)?;
    own_files(settings)?;
    listener_certificates::check(&settings.tls, &clock)?;
    AdminAccess::load(settings)?;
    key_providers::configured(settings)?;
    outbound_proxy::load(settings)?;
    // The system's CAs take long to load, and are not the operator's to mend.
    settings.delivery.roots.as_ref().map(|_| bootstrap::outbound_tls(settings, &clock)).transpose()?;
    let backup_roots = settings.backup.ca_file.as_ref().filter(|_| settings.backup.uses_bucket());
    backup_roots.map(|path| backup_location::trusting_only(path, &clock)).transpose().map(drop)
}

/// A sealed key is left to the check of the seal.
fn own_files(settings: &Settings) -> Result<(), Error> {
    let (tls, stored) = (&settings.tls, seal::files::scan(settings)?);
    let invalid = |path: &Path, why: String| file("read", path)(std::io::Error::other(why));
    let for_peers = |name| settings.listen.peer.map(|_| tls.folder.join(name));
    for path in for_peers(NODE).iter().chain([&tls.certificate, &tls.authorities]) {
        let found = inventory::parse_pem(&pem::read(path).map_err(file("read", path))?);
        if found.map_err(|error| invalid(path, error.to_string()))?.is_empty() {
            return Err(invalid(path, "it has no certificate in PEM form".to_owned()));
        }
    }
    for path in for_peers(NODE_KEY).iter().chain([&tls.key]) {
        if !stored.iter().any(|it| it.path == *path && it.header.is_some()) {
            PrivateKey::read(path, &Seal::default()).map_err(|error| invalid(path, Error::from(error).chain()))?;
        }
    }
    Ok(())
}

/// Whether a problem is about a secret that is missing only because systemd is not running the node.
#[must_use]
pub fn awaits_systemd(problem: &str) -> bool {
    problem.contains(&format!("`{SYSTEMD_CREDENTIALS}/")) && !Path::new(SYSTEMD_CREDENTIALS).exists()
}

fn env() -> Env {
    Env { clock: Arc::new(System), entropy: Arc::new(System) }
}

fn describe(results: impl IntoIterator<Item = Result<(), Error>>) -> Vec<String> {
    let mut problems = Vec::new();
    for problem in results.into_iter().filter_map(Result::err).map(|error| error.chain()) {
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
    if !tls.external_server {
        for path in &tls.crls {
            let periods = inventory::crl_periods(&pem::read(path).map_err(file("read", path))?);
            if periods.map_err(|error| file("read", path)(std::io::Error::other(error)))?.is_empty() {
                return Err(file("read", path)(std::io::Error::other("it has no revocation list in PEM form")));
            }
        }
        return pem::read(&tls.authorities).map(drop).map_err(file("read", &tls.authorities));
    }
    bootstrap::server_tls(tls, listener_certificates::of_api(tls, &env.clock)?, &env).map(drop)
}

/// A sealed key is left to the check of the seal.
fn root_key(settings: &Settings, cluster: ClusterId) -> Result<(), Error> {
    if seal::files::scan(settings)?.iter().any(|it| it.path == settings.root_key && it.header.is_some()) {
        return Ok(());
    }
    let root = RootKeys::load(&settings.root_key, &settings.node.data, &Seal::default(), Arc::new(System))?;
    match NodeKeys::load(&settings.node.data, cluster, &root) {
        Err(error @ KeyError::OtherProviderKey { .. }) => Err(error.into()),
        // A start restores a damaged file from its copy.
        _ => Ok(()),
    }
}

/// A port that is in use is no problem here, because the node may be running.
fn listeners(listen: &ListenConfig) -> Result<(), Error> {
    let all = [
        ("listen.grpc", Some(listen.grpc)),
        ("listen.admin", Some(listen.admin)),
        ("listen.aws", listen.aws),
        ("listen.console", listen.console),
        ("listen.peer", listen.peer),
        ("listen.region", listen.region),
    ];
    let all: Vec<(&'static str, SocketAddr)> =
        all.into_iter().filter_map(|(key, address)| Some((key, address?))).collect();
    for (nth, (key, address)) in all.iter().copied().enumerate() {
        let overlaps = |other: SocketAddr| {
            let is_any = address.ip().is_unspecified() || other.ip().is_unspecified();
            other.ip() == address.ip() || (is_any && other.is_ipv4() == address.is_ipv4())
        };
        let same =
            all[..nth].iter().find(|(_, it)| address.port() != 0 && it.port() == address.port() && overlaps(*it));
        if let Some((other, _)) = same {
            let source = std::io::Error::other(format!("`{other}` has the same port"));
            return Err(Error::Socket { key, address, source });
        }
        if let Err(source) = TcpListener::bind((address.ip(), 0))
            && source.kind() == ErrorKind::AddrNotAvailable
        {
            return Err(Error::Socket { key, address, source });
        }
    }
    Ok(())
}

fn log_folder(folder: &Path, data: &Path) -> Result<(), Error> {
    match inside(folder, data) {
        Some(data) => Err(Error::LogFolderInside { folder: folder.to_owned(), data }),
        // A node starts with a folder to which it cannot write, and `doctor` has a row for that.
        None if folder.is_dir() => Ok(()),
        None => can_write(folder, data),
    }
}

fn log_file(path: &Path, data: &Path) -> Result<(), Error> {
    for (is_wrong, why) in [
        (inside(path, data).is_some(), "is inside the data folder"),
        (path.is_symlink(), "is a symbolic link"),
        (path.is_dir(), "is a directory"),
    ] {
        if is_wrong {
            return Err(Error::LogFileRefused { path: path.to_owned(), why });
        }
    }
    if path.exists() { has_write_access(path, data) } else { can_write(path, data) }
}

/// The path itself, or the folder in which it would be created.
fn nearest(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."))
}

/// Returns the real data folder, if the path leads into it.
fn inside(path: &Path, data: &Path) -> Option<PathBuf> {
    let real = nearest(path).canonicalize().ok()?;
    data.canonicalize().ok().filter(|data| real.starts_with(data))
}

/// Fails if the folder is none, and nobody could create it.
fn is_folder(folder: &Path) -> Result<(), Error> {
    let at = nearest(folder);
    // The magic number has 32 bits, although the field's type varies by platform.
    let is_kernels = statfs(at).is_ok_and(|seen| KERNEL_FILE_SYSTEMS.contains(&((seen.f_type as u64) & 0xFFFF_FFFF)));
    match (at.is_dir(), is_kernels) {
        (true, false) => Ok(()),
        (true, true) => Err(file("created", folder)(ErrorKind::ReadOnlyFilesystem.into())),
        (false, _) => Err(file("created", folder)(ErrorKind::NotADirectory.into())),
    }
}

fn can_write(folder: &Path, data: &Path) -> Result<(), Error> {
    is_folder(folder)?;
    if folder.starts_with(SYSTEMD_LOGS) && !Path::new(SYSTEMD_LOGS).exists() {
        return Ok(());
    }
    has_write_access(folder, data)
}

fn has_write_access(path: &Path, data: &Path) -> Result<(), Error> {
    let is_daemons_user = data.metadata().is_ok_and(|facts| facts.uid() == rustix::process::geteuid().as_raw());
    match access(nearest(path), Access::WRITE_OK) {
        // The rights of another user say nothing about the node.
        Err(Errno::ACCESS) if !is_daemons_user => Ok(()),
        other => other.map_err(|error| file("written", path)(error.into())),
    }
}
