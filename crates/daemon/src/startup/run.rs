//! Runs a node in this process, and starts it again after a full disk or a repair.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use bascule_ingress::logins::ConsoleLinks;
use bascule_replication::groups::stop_cause::{GroupStopCause, StopCauseSlot};

use crate::config::settings::ListenConfig;
use crate::config::{ConfigSources, Settings, space};
use crate::disk::data_dir::DataDir;
use crate::disk::databases::{Databases, LossPolicy};
use crate::disk::{file_copies, removal};
use crate::limits::RELEASE_LIMIT_MS;
use crate::maintenance::repair::{self, RepairOutcome};
use crate::process::error::Error;
use crate::process::fault_injection::InjectedFault;
use crate::process::runtimes::Runtimes;
use crate::process::system::{self, Env, System, TaskMonitor};
use crate::services::wait_for_space::{self, WaitOutcome};
use crate::startup::node_run::{Driver, NodeRun, RunState};
use crate::telemetry::{self, LogLevelHandle};
use crate::trust::sandbox;

/// The parameters for running a node.
pub struct RunOptions {
    /// The node's settings.
    pub settings: Settings,
    /// The configuration sources, which a reload reads again.
    pub sources: ConfigSources,
    /// The locked data folder.
    pub folder: DataDir,
    /// The files of the data folder that were restored from their copies before it could be opened.
    pub restored: Vec<&'static str>,
    /// What to do if the log is missing synced writes.
    pub loss: LossPolicy,
    /// The injected fault, if any.
    pub injected_fault: InjectedFault,
    /// Called when the API serves calls, before the node is reported as ready. Only after a failure is it called again.
    pub bound: Option<OnBound>,
}

/// A callback that receives the bound addresses, and the links to the console.
pub type OnBound = Box<dyn Fn(&BoundAddresses, Option<&ConsoleLinks>) -> Result<(), Error>>;

/// The bound listen addresses.
#[derive(Debug, Clone, Copy)]
pub struct BoundAddresses {
    /// The address of the gRPC API.
    pub grpc: SocketAddr,
    /// The address of the AWS endpoint, if enabled.
    pub aws: Option<SocketAddr>,
    /// The address of the console, if enabled.
    pub console: Option<SocketAddr>,
    /// The address for linked regions, if enabled.
    pub region: Option<SocketAddr>,
    /// The address for health checks and metrics.
    pub admin: SocketAddr,
}

/// Runs the daemon until it receives a stop signal or fails. The last log line gives the reason and any advice.
///
/// # Errors
/// Fails with [`Error::AlreadyReported`] after logging the cause.
pub fn run(options: RunOptions) -> Result<(), Error> {
    let air = Env { clock: Arc::new(System), entropy: Arc::new(System) };
    let (log, node) = (options.settings.log, &options.settings.node);
    let levels = telemetry::start(log, Arc::clone(&air.clock), node.id.0, &node.zone);
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!(version, data = %options.folder.path().display(), "starting");
    options.injected_fault.warn();
    options.restored.iter().copied().for_each(file_copies::log_restored);
    let ended = run_with_restarts(options, &air, &levels);
    telemetry::report_last_missing_lines();
    match ended {
        Ok(signal) => {
            tracing::info!("stopped by {signal}; shutdown complete");
            Ok(())
        }
        Err(error) => {
            tracing::error!(exit = error.exit_code(), "stopped: {}", error.with_advice());
            Err(Error::AlreadyReported { exit: error.exit_code() })
        }
    }
}

/// Runs another node in the process, with its log and sandbox, until the sender of `stop` is dropped.
///
/// # Errors
/// Fails like [`run`], but logs no cause, and never restarts the node.
pub fn run_further(mut options: RunOptions, stop: oneshot::Receiver<()>) -> Result<(), Error> {
    let env = Env { clock: Arc::new(System), entropy: Arc::new(System) };
    run_once(&mut options, &env, Driver::Channel(stop), &mut RunState::default()).map(drop)
}

/// Runs the node, restarting it after a full disk or damage. Returns the name of the stop signal.
fn run_with_restarts(mut options: RunOptions, env: &Env, levels: &LogLevelHandle) -> Result<&'static str, Error> {
    sandbox::enter(&options.settings, options.sources.file.as_deref())?;
    loop {
        removal::check(options.folder.path())?;
        let mut state = RunState::default();
        let error = match run_once(&mut options, env, Driver::Process(levels.clone()), &mut state) {
            Ok(signal) => return Ok(signal),
            Err(error) => error,
        };
        let why = error.chain();
        let damage =
            repair::cause(&error, options.folder.path()).filter(|_| repair::has_enough_peers(&options.settings));
        // Do not wait for disk space or peers after a stop signal.
        if state.signaled || (damage.is_none() && !space::is_full(&why)) {
            return Err(error);
        }
        if let Some(addresses) = state.addresses {
            // Reuse the bound ports so that clients and peers can reconnect even if port 0 was configured.
            let ListenConfig { grpc, aws, console, peer, region, admin, .. } = &mut options.settings.listen;
            (*aws, *console, *region) = (addresses.aws, addresses.console, addresses.region);
            (*grpc, *admin, *peer) = (addresses.grpc, addresses.admin, state.peer.or(*peer));
            // `--accept-loss` applies only to the first start.
            options.loss = LossPolicy::Refuse;
        }
        if let Some(cause) = damage {
            if state.is_still_open {
                // Only a new process can be sure that nothing uses the old data any more.
                return Err(Error::Disk { why: cause });
            }
            match repair::run(&options.settings, &options.folder, env, &cause)? {
                RepairOutcome::Restart => continue,
                RepairOutcome::GiveUp => return Err(error),
                RepairOutcome::Signal(signal) => return Ok(signal),
            }
        }
        match wait_for_space::for_space(&options.settings, &why)? {
            WaitOutcome::SpaceAvailable => {}
            WaitOutcome::Signal(signal) => return Ok(signal),
        }
    }
}

fn run_once(options: &mut RunOptions, env: &Env, driver: Driver, state: &mut RunState) -> Result<&'static str, Error> {
    let refused = |source| Error::System { what: "a runtime", source };
    let main = system::runtime("bascule-main", None).map_err(refused)?;
    let raft = system::runtime("bascule-raft", Some(system::raft_threads(&main))).map_err(refused)?;
    let (monitor, ending) = (TaskMonitor::default(), StopCauseSlot::default());
    let handles = (main.handle().clone(), raft.handle().clone());
    let runtimes = Runtimes { main: handles.0, raft: handles.1, monitor: monitor.clone(), ending: ending.clone() };
    let node_run = NodeRun { options, runtimes };
    let result = main.block_on(Box::pin(node_run.run((env.clone(), driver), state)));
    if ending.cause() == Some(&GroupStopCause::Removed) {
        removal::record(options.folder.path());
    }
    // Stop all tasks before closing the databases, and close those before releasing the directory lock.
    monitor.stopping();
    let limit = Duration::from_millis(RELEASE_LIMIT_MS);
    raft.shutdown_timeout(limit);
    main.shutdown_timeout(limit);
    let damage = state.databases.as_ref().and_then(Databases::damage);
    let failure = state.databases.as_ref().and_then(Databases::failure);
    if let Some(databases) = state.databases.take() {
        state.is_still_open = !databases.close();
    }
    match (damage, result.map_err(|error| error.with_root_cause(failure, ending.cause(), telemetry::panic()))) {
        (Some(what), Err(error)) => {
            if !matches!(error, Error::DamageDetected { .. }) {
                tracing::warn!(error = error.chain(), "this error was caused by damaged data");
            }
            Err(Error::DamageDetected { what })
        }
        (_, result) => result,
    }
}
