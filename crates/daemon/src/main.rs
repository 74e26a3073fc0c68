//! `basculed`: reads the configuration and runs a node or a subcommand.
//!
//! In: arguments, a configuration file, `BASCULE__…` environment variables, signals.
//! Out: a running node; one line on stdout when it is ready; logs on stderr; an exit code.
//! Never: starts with data that it cannot read, verify or decrypt; decides how to handle an event; shares a data folder
//! with another process.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser;

use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;

use crate::args::{
    Arguments, CaArgs, Check, Config, ConfigArgs, ConfigVerb, Dev, Doctor, Issue, Join, OptionalConfigArgs, Print,
    Recover, Revoke, Verb,
};
use crate::config::keys::PREFIX;
use crate::config::{
    ConfigError, ConfigSources, DEFAULT_PATH, InvalidConfig, PLACEHOLDERS, Settings, ValueSource, otel_variables,
    reference, schema, show,
};
use crate::disk::data_dir::{self, DataDir, NodeIdentity};
use crate::disk::databases::LossPolicy;
use crate::disk::file_copies;
use crate::limits::OPEN_FILES_WANTED_COUNT;
use crate::maintenance::{backup, init, join, recovery};
use crate::process::error::Error;
use crate::process::fault_injection::{self, InjectedFault};
use crate::process::system::System;
use crate::process::{crash_dumps, health};
use crate::services::{backup_location, preflight};
use crate::startup::dev::{self, DevOptions};
use crate::startup::run::{self, RunOptions};
use crate::trust::certificates::{self, issue, propagation, revoke};
use crate::trust::{listener_certificates, node_settings, recovery_key, seal, secret_files};

mod args;
mod audit;
mod config;
mod disk;
mod doctor;
mod limits;
mod maintenance;
mod process;
mod services;
mod startup;
mod telemetry;
mod trust;

/// Uses jemalloc because events are too large for the C library's per-thread cache. RocksDB uses it too.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    prepare();
    match crash_dumps::disable().and_then(|()| dispatch(arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Error::AlreadyReported { exit }) => ExitCode::from(exit),
        Err(error) => {
            // If stderr is closed, the exit code still reports the failure.
            let _ = writeln!(io::stderr().lock(), "basculed: {}", error.with_advice());
            ExitCode::from(error.exit_code())
        }
    }
}

/// Makes new files private to their owner and raises the open file limit.
fn prepare() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
    umask(rustix::fs::Mode::from_raw_mode(0o077));
    let limit = getrlimit(Resource::Nofile);
    let most = limit.maximum.unwrap_or(OPEN_FILES_WANTED_COUNT).min(OPEN_FILES_WANTED_COUNT);
    if limit.current.is_some_and(|now| now < most) {
        // Keep the current limit if it cannot be raised.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(most), maximum: limit.maximum });
    }
}

fn dispatch(arguments: Arguments) -> Result<(), Error> {
    match arguments.verb {
        Some(Verb::Init(configured)) => init(configured),
        Some(Verb::Join(args)) => join(args),
        Some(Verb::Dev(Dev { data, grpc, admin, aws, emulator, apply, set })) => {
            let options = DevOptions { folder: data, grpc, admin, aws, emulator, apply, set };
            dev::dev(options, variables()?, read_injected_fault()?)
        }
        Some(Verb::Check(Check { configured, offline })) => check(sources(configured)?, offline),
        Some(Verb::Backup(verb)) => write_stdout(&backup::run(verb, variables()?)?),
        Some(Verb::Recover(Recover { configured, yes })) => {
            write_stdout(&recovery::run(&seal::open(node_settings::read(&mut sources(configured)?)?, None)?, yes)?)
        }
        Some(Verb::Doctor(args)) => run_doctor(args),
        Some(Verb::Health { looking, active }) => {
            health::health(&sources_or_default(looking.config, looking.set)?, active)
        }
        Some(Verb::Config(Config { what })) => configuration(what),
        Some(Verb::Renew(configured)) => renew(configured),
        Some(Verb::Issue(args)) => issue_one(args),
        Some(Verb::Revoke(args)) => revoke_one(args),
        Some(Verb::RecoveryKey(verb)) => write_stdout(&recovery_key::run(verb)?),
        Some(Verb::Version) => {
            let planted = if cfg!(feature = "planted") { " with fault injection" } else { "" };
            write_stdout(&format!("basculed {}{planted}\n", env!("CARGO_PKG_VERSION")))
        }
        None => {
            let loss = if arguments.accept_loss { LossPolicy::Accept } else { LossPolicy::Refuse };
            run_node(ConfigArgs { config: arguments.config.unwrap_or_default(), set: arguments.set }, loss)
        }
    }
}

fn check(mut sources: ConfigSources, offline: bool) -> Result<(), Error> {
    let settings = &node_settings::read(&mut sources)?;
    secret_files::check(settings)?;
    seal::check(settings)?;
    // Before `init`, the files may still be to come.
    if data_dir::identity(&settings.node.data).is_ok() {
        listener_certificates::check(&settings.tls, &(Arc::new(System) as _))?;
    }
    let mut problems = [preflight::problems(settings), preflight::node_problems(settings)].concat();
    let mut warnings = settings.otlp.warnings.clone();
    if let Some(location) = settings.backup.location.as_ref().filter(|_| !offline && problems.is_empty()) {
        match backup_location::test(location, settings) {
            Ok(warning) => warnings.extend(warning),
            // A start may depend on this check, and must not depend on the location.
            Err(it) if it.is_outage => warnings.push(format!("{}. If this is no outage, correct `[backup]`", it.why)),
            Err(it) => problems.push(it.why),
        }
    }
    let unchecked = problems.extract_if(.., |problem| preflight::awaits_systemd(problem));
    warnings.extend(unchecked.map(|why| format!("a file that systemd supplies at the start was not checked: {why}")));
    if !problems.is_empty() {
        let source = || ValueSource::File(sources.file.clone().unwrap_or_default());
        return Err(
            InvalidConfig(problems.into_iter().map(|text| ConfigError { source: source(), text }).collect()).into()
        );
    }
    warnings.extend(settings.otlp.export.destinations.iter().filter_map(|destination| destination.check_files().err()));
    let missing = settings.sealing.files().filter(|path| !path.exists());
    warnings
        .extend(missing.map(|path| format!("`{}` in `[seal]` was not checked: it does not exist now", path.display())));
    warnings.dedup();
    let text = warnings.iter().fold(String::new(), |text, warning| text + "warning: " + warning + "\n");
    write_stdout(&(text + "the configuration is valid\n"))
}

fn run_node(configured: ConfigArgs, loss: LossPolicy) -> Result<(), Error> {
    let injected_fault = read_injected_fault()?;
    let mut sources = sources(configured)?;
    let restored = file_copies::restore(&config::read(&sources)?.node.data);
    let settings = node_settings::read(&mut sources)?;
    node_settings::check_data_present(&settings)?;
    let folder = DataDir::open(&settings.node.data)?;
    run::run(RunOptions { settings, sources, folder, restored, loss, injected_fault, bound: None })
}

fn run_doctor(args: Doctor) -> Result<(), Error> {
    let Doctor { looking: OptionalConfigArgs { config, set }, json, responsibilities, fail_on, cert_expiry } = args;
    let form = if json { doctor::ReportFormat::Json } else { doctor::ReportFormat::Text };
    let sources = sources_or_default(config, set)?;
    let (text, exit) = doctor::doctor(doctor::DoctorOptions {
        sources,
        form,
        by_responsibility: responsibilities,
        fail_on,
        expiry_seconds: cert_expiry,
    })?;
    write_stdout(&text)?;
    if exit == 0 { Ok(()) } else { Err(Error::AlreadyReported { exit }) }
}

fn configuration(what: ConfigVerb) -> Result<(), Error> {
    let text = match what {
        ConfigVerb::Schema => schema::schema(),
        ConfigVerb::Docs => reference::page(),
        ConfigVerb::Print(Print { configured, json }) => {
            let form = if json { show::ConfigFormat::Json } else { show::ConfigFormat::Toml };
            show::render(&sources(configured)?, form)?
        }
    };
    write_stdout(&text)
}

fn init(configured: ConfigArgs) -> Result<(), Error> {
    let settings = config::read(&sources(configured)?)?;
    let entropy: Arc<dyn Entropy> = Arc::new(System);
    let founded = init::initialize(&settings, &System, &entropy)?;
    let mut text = format!(
        "cluster {} is initialized: data in {}, root key in {}\n",
        founded.identity.cluster,
        settings.node.data.display(),
        settings.root_key.display(),
    );
    if settings.recovery_key.is_none() {
        text += "Back up the root key separately from the data: without it, the data cannot be decrypted.\n";
    }
    if settings.tls.keeps_operator_key() {
        let context = init::context(&settings)?;
        text += &format!(
            "Certificates are in {0}. The authority.key there is needed to issue and renew certificates.\nFor \
             the operator: export BASCULE_CONTEXT={1}\n",
            settings.tls.folder.display(),
            context.display()
        );
        text += certificates::server_authorities(&settings.tls)?.1;
    } else if !settings.tls.external {
        text += "The node is sealed, so it keeps no key for the administrator. Issue one, and move it to your own \
                 machine:\n  basculed issue --operator --config FILE --out /dev/shm/operator\n";
    }
    write_stdout(&text)
}

fn join(args: Join) -> Result<(), Error> {
    let Join { configured, token } = args;
    let sources = sources(configured)?;
    let settings = config::read(&sources)?;
    let entropy: Arc<dyn Entropy> = Arc::new(System);
    let number = config::is_set(&sources, "node.id").then_some(settings.node.id);
    let joined = join::join(&settings, number, &token, &entropy)?;
    write_stdout(&joined)
}

fn renew(configured: ConfigArgs) -> Result<(), Error> {
    let settings = seal::open(config::read(&sources(configured)?)?, None)?;
    let NodeIdentity { cluster, node, .. } = data_dir::identity(&settings.node.data)?;
    let renewed = init::renew(&settings, (cluster, node), &System, &System)?.join(", ");
    write_stdout(&format!("Renewed: {renewed}. A running node loads the new files automatically.\n"))
}

fn issue_one(args: Issue) -> Result<(), Error> {
    let Issue { founded, name, dns, operator, valid, out } = args;
    let node_arguments = node_arguments(&founded);
    let endpoint = founded.dev.as_deref().and_then(dev::last_endpoint);
    let (settings, cluster) = own_authority(ca_sources(founded)?)?;
    let whose = match dns {
        Some(dns) => issue::ClientSubject::Dns(dns),
        None if operator => issue::ClientSubject::Operator,
        None => issue::ClientSubject::Name(name.unwrap_or_default()),
    };
    let args = issue::IssueRequest { subject: whose, valid_seconds: valid, out, endpoint, node_arguments };
    write_stdout(&issue::issue(&settings, cluster, &args, &System, &System)?)
}

/// The arguments that select the same node in another `basculed` command.
fn node_arguments(founded: &CaArgs) -> Vec<String> {
    let paths = [("--config", &founded.config), ("--dev", &founded.dev)].into_iter();
    let paths = paths.filter_map(|(flag, path)| Some([flag.to_owned(), path.as_ref()?.display().to_string()]));
    paths.chain(founded.set.iter().map(|setting| ["--set".to_owned(), setting.clone()])).flatten().collect()
}

fn revoke_one(args: Revoke) -> Result<(), Error> {
    let Revoke { founded, serial, certificate } = args;
    // Node certificates always come from the cluster CA, so allow this even with external API certificates.
    let settings = seal::open(config::read(&ca_sources(founded)?)?, None)?;
    let which = match certificate {
        Some(path) => revoke::CertSelector::Certificate(path),
        None => revoke::CertSelector::Serial(serial.unwrap_or_default()),
    };
    let revoked = revoke::revoke(&settings, &which, &System, &System)?;
    let where_else =
        propagation::wait_for_propagation(settings.listen.admin, settings.admin_token_file.as_deref(), &revoked.serial);
    write_stdout(&format!("{}\n{where_else}\n", revoke::summary(&revoked)))
}

/// Returns the settings and cluster id, or an error if client certificates come from an external CA.
fn own_authority(sources: ConfigSources) -> Result<(Settings, ClusterId), Error> {
    let settings = config::read(&sources)?;
    if settings.tls.external {
        let text = "client certificates come from an external CA (`tls.authorities`); issue them there".to_owned();
        let place = ValueSource::File(sources.file.unwrap_or_default());
        return Err(InvalidConfig(vec![ConfigError { source: place, text }]).into());
    }
    let cluster = data_dir::identity(&settings.node.data)?.cluster;
    Ok((seal::open(settings, None)?, cluster))
}

fn ca_sources(founded: CaArgs) -> Result<ConfigSources, Error> {
    let CaArgs { config, dev, set } = founded;
    match (config, dev) {
        (_, Some(folder)) => Ok(dev::sources_for(&folder, set, variables()?)),
        (config, None) => sources(ConfigArgs { config: config.unwrap_or_default(), set }),
    }
}

fn sources(configured: ConfigArgs) -> Result<ConfigSources, Error> {
    let ConfigArgs { config, set } = configured;
    Ok(ConfigSources { file: Some(config), variables: variables()?, flags: set, ..ConfigSources::default() })
}

/// Returns sources that use the given file, else the default file, else placeholders for the required settings.
fn sources_or_default(config: Option<PathBuf>, set: Vec<String>) -> Result<ConfigSources, Error> {
    let file = config.or_else(|| Some(PathBuf::from(DEFAULT_PATH)).filter(|path| path.is_file()));
    let defaults = if file.is_none() { PLACEHOLDERS.to_vec() } else { Vec::new() };
    let defaults = defaults.into_iter().map(|(key, value)| (key, value.to_owned())).collect();
    Ok(ConfigSources { defaults, file, variables: variables()?, flags: set, ..ConfigSources::default() })
}

/// Returns the `BASCULE__` and `OTEL_` environment variables.
fn variables() -> Result<Vec<(String, String)>, Error> {
    let mut found = Vec::new();
    for (name, value) in std::env::vars_os() {
        let Some(name) =
            name.to_str().filter(|name| name.starts_with(PREFIX) || name.starts_with(otel_variables::PREFIX))
        else {
            continue;
        };
        let Some(value) = value.to_str() else {
            if !name.starts_with(PREFIX) {
                continue;
            }
            let text = "the value is not valid UTF-8".to_owned();
            return Err(
                InvalidConfig(vec![ConfigError { source: ValueSource::Variable(name.to_owned()), text }]).into()
            );
        };
        found.push((name.to_owned(), value.to_owned()));
    }
    found.sort();
    Ok(found)
}

fn read_injected_fault() -> Result<InjectedFault, Error> {
    let value = std::env::var_os(fault_injection::VARIABLE);
    InjectedFault::read(value.as_ref().map(|value| value.to_string_lossy()).as_deref())
}

/// Writes to stdout, ignoring a broken pipe.
fn write_stdout(text: &str) -> Result<(), Error> {
    match io::stdout().lock().write_all(text.as_bytes()) {
        Err(source) if source.kind() != io::ErrorKind::BrokenPipe => {
            Err(Error::File { verb: "written", path: PathBuf::from("standard output"), source })
        }
        _ => Ok(()),
    }
}
