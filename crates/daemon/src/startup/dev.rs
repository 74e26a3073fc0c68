//! `basculed dev`: runs one node on loopback with generated keys and certificates, in a temporary or persistent
//! directory.
//!
//! In: the flags of `basculed dev`.
//! Out: a running node, and the files that clients need to reach it.
//! Never: a listener outside loopback, except for the emulator's AWS endpoint.

mod apply;
mod aws_env;
mod regions;

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_aws::{DevAccess, Emulator, EmulatorNode, EmulatorRegion};
use bascule_ingress::logins::ConsoleLinks;
use bascule_ingress::signed::Login;
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::arn::Scope;
use bascule_model::shares::Accounts;

use crate::config::settings::ListenConfig;
use crate::config::{self, ConfigSources, Settings, forms};
use crate::disk::data_dir::{self, DataDir};
use crate::disk::databases::LossPolicy;
use crate::disk::file_copies;
use crate::maintenance::init::{self, InitializedNode};
use crate::process::error::{Error, file};
use crate::process::fault_injection::InjectedFault;
use crate::process::health;
use crate::process::system::System;
use crate::services::cluster_init::ADMINISTRATOR;
use crate::startup::dev::apply::Apply;
use crate::startup::dev::regions::Host;
use crate::startup::run::{self, RunOptions};
use crate::trust::certificates::{self, AUTHORITY, CertIssuer, RECEIVER, WriteMode};

const DATA: &str = "data";
const KEYS: &str = "keys/root.key";
const PKI: &str = "pki";
const CONTEXT: &str = "context.toml";
/// For `--apply`. Scripts take the other one as the sign that the node is ready.
const APPLY_CONTEXT: &str = "apply.toml";
/// Holds the gRPC and admin addresses in use, for `issue --dev` and `revoke --dev`.
const ADDRESSES: &str = "addresses";
/// An empty file that is written before anything else, so that even an interrupted first start leaves it.
const DEV_MARKER: &str = "development";
/// An empty file that `dev` leaves in a folder that it has not created, which then looks like its own otherwise.
const PRODUCTION_MARKER: &str = "production";
/// Holds the region that a node of the emulator has moved to.
const REGION_FILE: &str = "region";
const DEFAULT_REGION: &str = "us-east-1";
const LOOPBACK: &str = "127.0.0.0/8 account=*,::1/128 account=*";
/// Also the networks of containers. The metadata services of clouds lie outside these.
const LOCAL_NETWORKS: &str = "127.0.0.0/8 account=*,::1/128 account=*,10.0.0.0/8 account=*,172.16.0.0/12 account=*,\
                              192.168.0.0/16 account=*,fd80::/9 account=*";
const UNPROTECTED: &str =
    "This emulator is UNPROTECTED: whoever reaches its AWS endpoint is its administrator. Use it only for tests.";
const DEFAULT_GRPC_PORT: u16 = 6470;
const DEFAULT_AWS_PORT: u16 = 6471;
const DEFAULT_CONSOLE_PORT: u16 = 6475;
/// How long the printed link to the console works.
const CONSOLE_LINK_MS: u64 = 24 * 3_600_000;

/// The options of `basculed dev`.
#[derive(Debug, Clone, Default)]
pub struct DevOptions {
    /// A persistent directory. If `None`, a temporary one is created and removed on exit.
    pub folder: Option<PathBuf>,
    /// The gRPC listen address.
    pub grpc: Option<SocketAddr>,
    /// Address of the admin listener.
    pub admin: Option<SocketAddr>,
    /// The address of the AWS endpoint.
    pub aws: Option<SocketAddr>,
    /// Whether to be the unprotected emulator.
    pub emulator: bool,
    /// A folder of resources to start with.
    pub apply: Option<PathBuf>,
    /// Setting overrides, as `section.key=value`.
    pub set: Vec<String>,
}

/// Runs a development node until it is stopped.
///
/// # Errors
/// Fails like [`run::run`], or with [`Error::NotLoopback`] or [`Error::ProductionFolder`].
pub fn dev(options: DevOptions, variables: Vec<(String, String)>, injected_fault: InjectedFault) -> Result<(), Error> {
    let home = match &options.folder {
        Some(folder) => {
            let problem = |text| config::ConfigError { source: config::ValueSource::Flag("--data".to_owned()), text };
            config::layers::path(&folder.to_string_lossy())
                .map_err(|text| config::InvalidConfig(vec![problem(text)]))?;
            DevDirectory::persistent(folder)?
        }
        None => DevDirectory::temporary()?,
    };
    let mut sources = sources(&home.path, &options, variables);
    let listen = config::read(&sources)?.listen;
    let aws = listen.aws.unwrap_or_else(|| default_address(listen, DEFAULT_AWS_PORT));
    let console = listen.console.unwrap_or_else(|| default_address(listen, DEFAULT_CONSOLE_PORT));
    sources.defaults.extend([("listen.aws", aws.to_string()), ("listen.console", console.to_string())]);
    let mut settings = config::read(&sources)?;
    for address in [listen.grpc, listen.admin, console].into_iter().chain((!options.emulator).then_some(aws)) {
        if !address.ip().is_loopback() {
            return Err(Error::NotLoopback { address });
        }
    }
    let moved_to = fs::read_to_string(home.path.join(REGION_FILE)).ok().filter(|_| options.emulator);
    let apply = options.apply.as_deref().map(|folder| Apply::new(folder, &settings, moved_to)).transpose()?;
    let is_production = is_production(&home.path);
    if is_production && options.emulator {
        return Err(Error::ProductionFolder { folder: home.path.clone() });
    }
    let marker = home.path.join(if is_production { PRODUCTION_MARKER } else { DEV_MARKER });
    fs::write(&marker, "").map_err(file("written", &marker))?;
    let restored = file_copies::restore(&settings.node.data);
    let folder = open(&settings)?;
    let secret = aws_env::secret(&home.path)?;
    settings.dev_folder = Some(home.path.clone());
    let (path, scope, is_emulator) = (home.path.clone(), folder.identity()?.scope, options.emulator);
    let host = Arc::new(Host::new(&path, &sources, secret.clone(), apply.clone()));
    let emulator = is_emulator.then(|| Emulator::new(Arc::clone(&host) as _));
    let file = (scope.region() == DEFAULT_REGION).then(|| path.join(REGION_FILE));
    let region = EmulatorRegion { first: scope.region().to_owned(), file };
    let node =
        emulator.clone().map(|emulator| EmulatorNode { number: 0, region, is_pinned: apply.is_some(), emulator });
    settings.dev_access = Some(DevAccess { administrator: ADMINISTRATOR, secret, emulator: node });
    settings.dev_runs_cli = apply.is_some();
    let further = Arc::clone(&host);
    let bound: run::OnBound = Box::new(move |addresses, links| {
        emulator.iter().try_for_each(|emulator| further.resume(emulator))?;
        if let Some(apply) = &apply {
            write_context(&path.join(APPLY_CONTEXT), addresses)?;
            apply.run(&path.join(APPLY_CONTEXT))?;
        }
        print_next_steps(&path, (&scope, is_emulator), addresses, links)?;
        emulator.iter().for_each(|emulator| emulator.set_ready());
        Ok(())
    });
    let (loss, bound) = (LossPolicy::Refuse, Some(bound));
    run::run(RunOptions { settings, sources, folder, restored, loss, injected_fault, bound }).and(host.stop())
}

/// Whether the folder has a node's data that `dev` did not create. Earlier releases wrote no [`DEV_MARKER`], but only `dev`
/// issues a certificate for receivers.
fn is_production(home: &Path) -> bool {
    let has_data = fs::read_dir(home.join(DATA)).is_ok_and(|mut entries| entries.next().is_some());
    let is_of_dev = home.join(DEV_MARKER).exists() || home.join(PKI).join(RECEIVER).exists();
    (has_data && (!is_of_dev || home.join(PRODUCTION_MARKER).exists())) || home.join(data_dir::IDENTITY).exists()
}

/// Takes the usual port only next to the default gRPC port, so that several nodes can run without more flags.
fn default_address(listen: ListenConfig, port: u16) -> SocketAddr {
    let usual = SocketAddr::new(listen.grpc.ip(), port);
    let is_assigned =
        [Some(listen.admin), listen.peer, listen.aws, listen.console, listen.region].contains(&Some(usual));
    let is_usual = listen.grpc.port() == DEFAULT_GRPC_PORT && usual.ip().is_loopback() && !is_assigned;
    if is_usual && TcpListener::bind(usual).is_ok() { usual } else { SocketAddr::new(usual.ip(), 0) }
}

/// Opens the data folder, initializing it if needed, and issues certificates for this run.
fn open(settings: &Settings) -> Result<DataDir, Error> {
    if !settings.seal().is_plain() {
        let why = "`basculed dev` cannot be sealed, because it keeps the administrator's keys in its folder";
        return Err(Error::Seal { why: why.to_owned() });
    }
    let entropy: Arc<dyn Entropy> = Arc::new(System);
    let folder = match data_dir::identity(&settings.node.data) {
        Ok(_) => DataDir::open(&settings.node.data)?,
        Err(Error::NotInitialised { .. }) => {
            let InitializedNode { folder, .. } = init::initialize(settings, &System, &entropy)?;
            folder
        }
        Err(other) => return Err(other),
    };
    // Reissue on every run, because certificates in a persistent directory may have expired.
    let identity = folder.identity()?;
    init::renew(settings, (identity.cluster, identity.node), &System, &System)?;
    CertIssuer::open(&settings.tls, &System as &dyn Clock, &System)?.receiver(WriteMode::Replace)?;
    Ok(folder)
}

/// Returns the configuration of a `dev` directory, for commands such as `issue --dev`.
#[must_use]
pub fn sources_for(home: &Path, set: Vec<String>, variables: Vec<(String, String)>) -> ConfigSources {
    let mut sources = sources(home, &DevOptions { set, ..DevOptions::default() }, variables);
    if let Some([_, admin]) = last_addresses(home) {
        sources.defaults.push(("listen.admin", admin.to_string()));
    }
    sources
}

/// The API endpoint of the dev node that last ran in this folder.
#[must_use]
pub fn last_endpoint(home: &Path) -> Option<String> {
    last_addresses(home).map(|[grpc, _]| forms::endpoint(&grpc.ip().to_string(), grpc.port()))
}

fn last_addresses(home: &Path) -> Option<[SocketAddr; 2]> {
    let text = fs::read_to_string(home.join(ADDRESSES)).ok()?;
    let (grpc, admin) = text.trim().split_once(' ')?;
    Some([grpc.parse().ok()?, admin.parse().ok()?])
}

fn sources(home: &Path, options: &DevOptions, variables: Vec<(String, String)>) -> ConfigSources {
    let text = |path: PathBuf| path.display().to_string();
    let ranges = if options.emulator { LOCAL_NETWORKS } else { LOOPBACK };
    let defaults = [
        ("node.region", DEFAULT_REGION),
        ("node.account", "000000000000"),
        ("delivery.allow_private", ranges),
        ("delivery.allow_http", ranges),
        // A developer's disk is often nearly full, and little is written here.
        ("storage.warn_free", "15%,1GiB"),
        ("storage.refuse_free", "10%,512MiB"),
        ("storage.pause_free", "5%,256MiB"),
        ("audit.data_max_mib", "128"),
        // A single node needs no votes from peers, so short timeouts just speed up the start.
        ("raft.heartbeat_ms", "100"),
        ("raft.election_min_ms", "150"),
        ("raft.election_max_ms", "300"),
    ];
    let mut flags = options.set.clone();
    flags.extend(options.grpc.map(|address| format!("listen.grpc={address}")));
    flags.extend(options.aws.map(|address| format!("listen.aws={address}")));
    flags.extend(options.admin.map(|address| format!("listen.admin={address}")));
    ConfigSources {
        defaults: defaults.map(|(key, value)| (key, value.to_owned())).to_vec(),
        file: None,
        variables,
        flags,
        // A single node has no peers.
        omitted: vec!["listen.peer"],
        forced: vec![
            ("node.data", text(home.join(DATA))),
            ("keys.root", text(home.join(KEYS))),
            ("tls.folder", text(home.join(PKI))),
            ("delivery.roots", text(home.join(PKI).join(AUTHORITY))),
        ],
    }
}

fn write_context(path: &Path, addresses: &run::BoundAddresses) -> Result<(), Error> {
    let endpoint = forms::endpoint(&addresses.grpc.ip().to_string(), addresses.grpc.port());
    let text = certificates::context(&endpoint, &format!("{PKI}/"));
    data_dir::replace(path, &path.with_extension("toml.next"), text.as_bytes()).map_err(file("written", path))
}

/// Writes the files for clients, and prints the next steps.
fn print_next_steps(
    home: &Path,
    (scope, is_emulator): (&Scope, bool),
    addresses: &run::BoundAddresses,
    links: Option<&ConsoleLinks>,
) -> Result<(), Error> {
    let path = home.join(ADDRESSES);
    fs::write(&path, format!("{} {}\n", addresses.grpc, addresses.admin)).map_err(file("written", &path))?;
    let write_env = |aws| {
        let (aws, authority) = (health::reachable(aws), home.join(PKI).join(AUTHORITY));
        let steps = aws_env::write(home, &format!("https://{aws}"), scope.region(), &authority);
        steps.map(|it| if is_emulator { format!("{UNPROTECTED}\nIt also serves http://{aws}.\n\n{it}") } else { it })
    };
    let aws_steps = addresses.aws.map(write_env).transpose()?.unwrap_or_default();
    let context = home.join(CONTEXT);
    write_context(&context, addresses)?;
    let (context, receiver) = (context.display(), home.join(PKI).join(RECEIVER));
    let owner = (scope.account(), Accounts { count: 1, management: scope.account() });
    let link = links.and_then(|links| {
        links.create(&Login::of_dev_user(scope.account(), ADMINISTRATOR), owner, CONSOLE_LINK_MS).ok()
    });
    let console = link
        .map(|link| format!("Console: {}\n(The link works once. `bascule console` prints another.)\n", link.reveal()));
    let console = console.unwrap_or_default();
    let words = format!(
        "\nBascule is running in development mode. In another shell:\n\n  export BASCULE_CONTEXT={context}\n  bascule bus list\n\n{aws_steps}{console}Metrics: http://{}/metrics\nLocal HTTPS receivers can use the certificate {} and its key.\n\n",
        addresses.admin,
        receiver.display()
    );
    // Ignore the error: stderr may be closed.
    let _ = std::io::stderr().lock().write_all(words.as_bytes());
    Ok(())
}

/// The root directory of a development node. A temporary one is removed on drop.
struct DevDirectory {
    path: PathBuf,
    temporary: bool,
}

impl DevDirectory {
    fn persistent(path: &Path) -> Result<Self, Error> {
        data_dir::create_dir(path)?;
        let path = path.canonicalize().map_err(file("found", path))?;
        Ok(Self { path, temporary: false })
    }

    fn temporary() -> Result<Self, Error> {
        let mut drawn = [0; 8];
        System.fill(&mut drawn)?;
        let path = std::env::temp_dir().join(format!("basculed-dev-{:016x}", u64::from_be_bytes(drawn)));
        data_dir::create_dir(&path)?;
        let path = path.canonicalize().map_err(file("found", &path))?;
        Ok(Self { path, temporary: true })
    }
}

impl Drop for DevDirectory {
    fn drop(&mut self) {
        if self.temporary
            && let Err(error) = fs::remove_dir_all(&self.path)
        {
            tracing::warn!(%error, path = %self.path.display(), "cannot remove the temporary directory");
        }
    }
}
