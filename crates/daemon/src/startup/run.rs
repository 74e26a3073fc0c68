//! The daemon's lifecycle: start, report readiness, handle signals and shut down gracefully.

use std::cell::Cell;
use std::io::Write;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use opentelemetry::metrics::Counter;
use tokio::net::TcpListener;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::timeout;

use bascule_ingress::audit::Auditor;
use bascule_ingress::logins::ConsoleLinks;
use bascule_keyring::seal::Seal;
use bascule_model::ambient::TaskKind;
use bascule_replication::groups::stop_cause::{GroupStopCause, StopCauseSlot};

use crate::audit::copies;
use crate::config::changes::changed_sections;
use crate::config::settings::ListenConfig;
use crate::config::{self, ConfigSources, Settings, space};
use crate::disk::data_dir::DataDir;
use crate::disk::databases::{self, Databases, LossPolicy};
use crate::disk::node_audit::NodeAudit;
use crate::disk::scrub::Scrub;
use crate::disk::{file_copies, log_format, removal};
use crate::limits::{ADMIN_STOP_LIMIT_MS, FULL_STOP_LIMIT_MS, RELEASE_LIMIT_MS, START_ERROR_LIMIT_MS};
use crate::maintenance::repair::monitor::RepairMonitor;
use crate::maintenance::repair::{self, RepairOutcome};
use crate::process::error::Error;
use crate::process::fault_injection::InjectedFault;
use crate::process::notify::SystemdNotifier;
use crate::process::runtimes::Runtimes;
use crate::process::signals::{SignalAction, Signals, kill_self};
use crate::process::system::{self, Env, System, TaskMonitor};
use crate::services::admin::{self, Admin};
use crate::services::admin_access::AdminAccess;
use crate::services::bootstrap::{self, Bootstrap};
use crate::services::readiness::{self, Readiness};
use crate::services::wait_for_space::{self, WaitOutcome};
use crate::services::{file_watch, own_audit_logs, seal_watch, watchdog};
use crate::startup::api_listeners::ApiAddresses;
use crate::startup::node::RunningNode;
use crate::telemetry::metrics::{self, MetricsRegistry};
use crate::telemetry::{self, LogLevelHandle};
use crate::trust::cert_watcher::CertWatcher;
use crate::trust::listener_certificates::{self, Reloader};
use crate::trust::revocations::RevocationStatus;
use crate::trust::seal::proof::SealedNode;
use crate::trust::{sandbox, seal};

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

/// What controls a node.
enum Driver {
    /// The node gets the process's signals, sets its log level, and reports to stdout and systemd.
    Process(LogLevelHandle),
    /// The node stops when the sender is dropped.
    Channel(oneshot::Receiver<()>),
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

/// State that outlives one run of the node.
#[derive(Default)]
struct RunState {
    databases: Option<Databases>,
    addresses: Option<BoundAddresses>,
    peer: Option<SocketAddr>,
    /// Whether a signal stopped the run.
    signaled: bool,
    /// Whether a thread kept the databases from closing.
    is_still_open: bool,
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

/// One run of the node, from start to shutdown.
struct NodeRun<'a> {
    options: &'a mut RunOptions,
    runtimes: Runtimes,
}

/// Process-level facilities that exist independently of the node's services.
struct ProcessContext {
    env: Env,
    /// Only the node that the process's signals control has it.
    levels: Option<LogLevelHandle>,
    notify: &'static SystemdNotifier,
    metrics: Arc<MetricsRegistry>,
    readiness: Arc<Readiness>,
    /// Set once the node is serving.
    revocations: Arc<OnceLock<Arc<RevocationStatus>>>,
    /// Set once the node is serving.
    auditor: Arc<OnceLock<Arc<Auditor>>>,
}

impl ProcessContext {
    /// Runs a step of the start, which is given a function to say why it waits.
    async fn showing_waits<T>(&self, step: impl AsyncFnOnce(&dyn Fn(&str)) -> T) -> T {
        let has_waited = Cell::new(false);
        let waiting = |why: &str| {
            has_waited.set(true);
            self.readiness.waiting(why.to_owned());
            self.notify.waiting(why);
        };
        let result = step(&waiting).await;
        if has_waited.get() {
            waiting(readiness::STARTING);
        }
        result
    }
}

/// The reason why a node stopped serving.
enum ShutdownReason {
    /// The named signal was received.
    Signal(&'static str),
    /// A critical task exited.
    TaskExited(system::TaskExit),
    /// The databases reported corruption.
    Damaged(String),
}

/// The result of a successful start.
struct StartedNode {
    bootstrap: Bootstrap,
    running_node: RunningNode,
    reload_failures: Counter<u64>,
    _scrub: Scrub,
}

/// Triggers the checks that the node could start again.
struct RestartChecks {
    seal: Arc<Notify>,
    files: file_watch::FileWatch,
}

impl NodeRun<'_> {
    async fn run(mut self, (env, driver): (Env, Driver), state: &mut RunState) -> Result<&'static str, Error> {
        let (mut signals, levels, notify) = match driver {
            Driver::Process(levels) => (Signals::catch()?, Some(levels), SystemdNotifier::of_process()),
            Driver::Channel(stop) => (Signals::Channel(Some(stop)), None, SystemdNotifier::NONE),
        };
        let metrics = Arc::new(MetricsRegistry::start()?.showing_names(self.options.settings.listen.admin_bus_metrics));
        metrics::watch_process(&metrics.meter(), Arc::clone(&env.clock));
        bascule_telemetry::process_metrics::watch(&metrics.meter(), env.clock.wall());
        let (readiness, revocations, auditor) = Default::default();
        let context = ProcessContext { env, levels, notify, metrics, readiness, revocations, auditor };
        let (admin, stop_admin) = self.start_admin(&context).await?;
        self.options.settings.tls.seal = tokio::select! {
            opened = Box::pin(self.open_seal(&context)) => opened?,
            name = signals.stop() => return Ok(name),
        };
        let started = {
            let mut start = pin!(self.start(&context, &mut state.databases));
            tokio::select! {
                started = &mut start => started?,
                name = signals.stop() => {
                    tracing::info!(signal = name, "stopped during startup");
                    return Ok(name);
                }
                ended = self.runtimes.monitor.first() => {
                    tracing::warn!(kind = ?ended.kind, "a critical task exited during startup");
                    // Tasks also exit when startup fails. Wait briefly for the startup error, which is more specific.
                    let start_result = timeout(Duration::from_millis(START_ERROR_LIMIT_MS), start).await;
                    return Err(start_result.ok().and_then(Result::err).unwrap_or(Error::TaskExited(ended)));
                }
            }
        };
        let ApiAddresses { grpc, aws, console } = started.running_node.api.addresses;
        let addresses = BoundAddresses { grpc, aws, console, region: started.running_node.region, admin };
        let services = started.running_node.services();
        let _ = context.revocations.set(Arc::clone(&started.running_node.revocations));
        let _ = context.auditor.set(Arc::clone(&services.auditor));
        (state.addresses, state.peer) = (Some(addresses), services.peer.as_ref().map(|(address, _)| *address));
        let links = started.running_node.api.console_links.as_deref();
        if let Some(Err(error)) = self.options.bound.as_ref().map(|bound| bound(&addresses, links)) {
            // Otherwise the databases stay open, and the process could not start this node again.
            self.runtimes.monitor.stopping();
            Box::pin(started.running_node.stop(self.options.settings.limits.stop)).await;
            return Err(error);
        }
        self.options.bound = None;
        let checks = self.watch_readiness(&context, &started);
        if context.levels.is_some() {
            self.print_ready(&addresses);
        }
        context.notify.ready();
        let ended = tokio::select! {
            ended = self.serve(&mut signals, &context, &started, &checks) => ended,
            // Stop on corruption: readers would otherwise retry forever, and peers can take over.
            what = databases::wait_for_corruption(state.databases.as_ref()) => ShutdownReason::Damaged(what),
        };
        let full = state.databases.as_ref().and_then(Databases::failure).is_some_and(|why| space::is_full(&why));
        state.signaled = matches!(ended, ShutdownReason::Signal(_));
        context.readiness.stopping();
        let damaged = state.databases.as_ref().and_then(Databases::damage).is_some();
        if state.signaled || !(full || (damaged && repair::has_enough_peers(&self.options.settings))) {
            // Not sent for a full disk or a repair, because the process stays up and resumes later.
            context.notify.stopping();
        }
        self.runtimes.monitor.stopping();
        let limit = self.options.settings.limits.stop;
        let limit = if full { limit.min(Duration::from_millis(FULL_STOP_LIMIT_MS)) } else { limit };
        let orderly = tokio::select! {
            orderly = started.running_node.stop(limit) => orderly,
            name = signals.stop() => {
                tracing::warn!(signal = name, "received a second signal and exiting immediately; the next start recovers from the logs");
                kill_self()
            }
        };
        stop_admin.stop().await;
        match ended {
            ShutdownReason::Damaged(what) => Err(Error::DamageDetected { what }),
            ShutdownReason::TaskExited(ended) => Err(Error::TaskExited(ended)),
            ShutdownReason::Signal(signal) if orderly => Ok(signal),
            ShutdownReason::Signal(_) => Err(Error::ShutdownTimeout),
        }
    }

    /// Starts the admin listener. It starts first so that a long recovery can be monitored.
    async fn start_admin(&mut self, context: &ProcessContext) -> Result<(SocketAddr, AdminHandle), Error> {
        let address = self.options.settings.listen.admin;
        let failed = |source| Error::Socket { key: "listen.admin", address, source };
        let socket = TcpListener::bind(address).await.map_err(failed)?;
        let bound = socket.local_addr().map_err(failed)?;
        let RunOptions { settings, sources, .. } = &mut *self.options;
        if settings.dev_folder.is_some() && settings.delivery.token_issuer.is_none() {
            // The port may be known only now. As a default, it is also in the settings that a reload reads.
            settings.delivery.token_issuer = Some(format!("http://{bound}"));
            sources.defaults.push(("delivery.token_issuer", format!("http://{bound}")));
        }
        let (stop, stopped) = watch::channel(false);
        let (done, ended) = tokio::sync::oneshot::channel();
        let (readiness, metrics) = (Arc::clone(&context.readiness), Arc::clone(&context.metrics));
        let access = AdminAccess::load(&self.options.settings)?;
        access.watch(&context.metrics.meter(), &self.reloader(context));
        let admin = Admin {
            access,
            readiness,
            metrics,
            revocations: Arc::clone(&context.revocations),
            auditor: Arc::clone(&context.auditor),
        };
        let work = async move {
            if let Err(error) = admin::serve(socket, admin, stopped).await {
                tracing::error!(%error, "the admin listener failed");
            }
            let _ = done.send(());
        };
        self.runtimes.tasks().spawn(TaskKind::Listener, Box::pin(work));
        Ok((bound, AdminHandle { stop, ended }))
    }

    /// If the seal needs a wait, `/readyz` and systemd show the reason.
    async fn open_seal(&self, context: &ProcessContext) -> Result<Seal, Error> {
        context
            .showing_waits(async |waiting| {
                seal::open_at_start(&self.options.settings, self.runtimes.tasks(), waiting).await
            })
            .await
    }

    fn reloader(&self, context: &ProcessContext) -> Reloader {
        Reloader { spawn: self.runtimes.tasks(), failures: metrics::reload_failures(&context.metrics.meter()) }
    }

    async fn start(&self, context: &ProcessContext, kept: &mut Option<Databases>) -> Result<StartedNode, Error> {
        let (settings, tasks) = (&self.options.settings, self.runtimes.tasks());
        let meter = context.metrics.meter();
        let bootstrap = bootstrap::load(
            settings,
            &self.options.folder,
            None,
            &context.env,
            self.options.injected_fault,
            Arc::clone(&tasks),
        )?;
        let clock = Arc::clone(&context.env.clock);
        let reload_failures =
            metrics::watch_certificates(&meter, &bootstrap.tls, &bootstrap.renewal, Arc::clone(&clock));
        tasks.spawn(TaskKind::Maintenance, Box::pin(Arc::clone(&bootstrap.renewal).run(Arc::clone(&tasks))));
        let (tls, failures) = (Arc::clone(&bootstrap.tls), reload_failures.clone());
        let watcher = CertWatcher { tls, clock, spawn: Arc::clone(&tasks), failures };
        // This is a critical task: without it, the listener would miss updated revocation lists.
        tasks.spawn(TaskKind::Listener, Box::pin(watcher.watch()));
        let own = bootstrap.listener_certificates.clone();
        for (listener, certificate) in [("aws", own.https), ("console", own.browsers)] {
            let Some(certificate) = certificate else { continue };
            listener_certificates::watch(listener, certificate, &meter, &self.reloader(context));
        }
        let identity = &bootstrap.identity;
        tracing::info!(cluster = %identity.cluster, groups = identity.groups, "loaded keys and certificates");
        self.complete_audit_logs(context, &bootstrap).await?;
        let how =
            (self.options.loss, self.options.injected_fault.sync(), settings.compression, settings.row_memory_bytes);
        let clock = Arc::clone(&context.env.clock);
        let databases = kept.insert(Databases::open(
            (&self.options.folder, identity),
            &bootstrap.cipher,
            clock,
            how,
            meter.clone(),
            &tasks,
            || {
                NodeAudit::open(
                    identity.node,
                    &settings.audit,
                    &bootstrap.keys.at_rest,
                    &context.env,
                    Arc::clone(&tasks),
                )
            },
        )?);
        tracing::info!("the databases are open");
        if let Err(error) = log_format::mark_keys_file(&self.options.folder, identity.cluster) {
            tracing::warn!(%error, "cannot update the format of the file `keys`; the next start tries again");
        }
        let storage = (&bootstrap, &*databases);
        let (folder, metrics) = (&self.options.folder, &context.metrics);
        let build = context.showing_waits(async |waiting| {
            RunningNode::build(settings, folder, storage, &context.env, metrics, &self.runtimes, waiting).await
        });
        let running_node = build.await?;
        let scrub = self.watch_for_damage(context, storage, &running_node);
        Ok(StartedNode { bootstrap, running_node, reload_failures, _scrub: scrub })
    }

    /// Fetches what the audit logs lack. If that needs a wait, `/readyz` and systemd show the reason.
    async fn complete_audit_logs(&self, context: &ProcessContext, bootstrap: &Bootstrap) -> Result<(), Error> {
        let (settings, env) = (&self.options.settings, &context.env);
        context
            .showing_waits(async |waiting| {
                own_audit_logs::complete_own_logs(settings, bootstrap, env, &self.runtimes, waiting).await
            })
            .await
    }

    /// Ends the startup phase of readiness, and starts the watchdog.
    fn watch_readiness(&self, context: &ProcessContext, started: &StartedNode) -> RestartChecks {
        let (services, clock) = (started.running_node.services(), Arc::clone(&context.env.clock));
        context.readiness.serving(services, Arc::clone(&clock));
        let node = SealedNode {
            settings: self.options.settings.clone(),
            renewal: Arc::clone(&started.bootstrap.renewal),
            key_folder: started.bootstrap.key_providers.folder(),
            spawn: self.runtimes.tasks(),
        };
        let seal = seal_watch::start(node, &context.readiness, Arc::clone(&clock), &context.metrics.meter());
        let settings = &self.options.settings;
        let files = file_watch::start(settings, &context.readiness, &context.metrics.meter(), &self.runtimes.tasks());
        crate::services::load::start(
            services,
            &context.readiness,
            clock,
            &context.metrics.meter(),
            &*self.runtimes.tasks(),
        );
        let folders = (&self.options.settings, &self.options.folder);
        watchdog::start(folders, services, &context.readiness, &context.metrics.meter(), &*self.runtimes.tasks());
        RestartChecks { seal, files }
    }

    /// Starts the scrub, and the task that acts on its findings.
    fn watch_for_damage(
        &self,
        context: &ProcessContext,
        (bootstrap, databases): (&Bootstrap, &Databases),
        node: &RunningNode,
    ) -> Scrub {
        let (data, tasks, meter) = (self.options.folder.path(), self.runtimes.tasks(), context.metrics.meter());
        let mut parts = databases.scrubbed_parts();
        let mut files = Arc::clone(&bootstrap.renewal)
            .with_files_locked(file_copies::check(data.to_owned(), Arc::clone(&databases.tables)));
        // The copies must exist even if the scrub is off, or the node stops before its first pass.
        files(&mut |_| true);
        parts.push(("files", files));
        parts.push(copies::scrubbing::part(&databases.audit.folder));
        let clock = &context.env.clock;
        let scrub = Scrub::start(self.options.settings.scrub, parts, Arc::clone(clock), &meter, &*tasks);
        let (watched, findings) = ((&node.services().groups, databases), scrub.findings.clone());
        let monitor =
            RepairMonitor::start(data.to_owned(), watched, findings, Arc::clone(clock), Arc::clone(&tasks), &meter);
        tasks.spawn(TaskKind::Maintenance, Box::pin(monitor.run()));
        scrub
    }

    /// Prints the ready line, the only output on stdout.
    fn print_ready(&self, addresses: &BoundAddresses) {
        let data = serde_json::Value::String(self.options.settings.node.data.display().to_string());
        let BoundAddresses { grpc, aws, console, region, admin } = *addresses;
        let optional = [("aws", aws), ("console", console), ("region", region)].into_iter();
        let optional: String = optional.filter_map(|(name, at)| Some(format!(",\"{name}\":\"{}\"", at?))).collect();
        let line =
            format!("{{\"event\":\"ready\",\"grpc\":\"{grpc}\",\"admin\":\"{admin}\",\"data\":{data}{optional}}}");
        let mut out = std::io::stdout().lock();
        if let Err(error) = writeln!(out, "{line}").and_then(|()| out.flush()) {
            tracing::warn!(%error, "cannot write to stdout");
        }
        tracing::info!(grpc = %addresses.grpc, admin = %addresses.admin, aws = addresses.aws.map(tracing::field::display), "ready");
    }

    /// Handles reloads until a stop signal arrives or a critical task exits.
    async fn serve(
        &mut self,
        signals: &mut Signals,
        context: &ProcessContext,
        started: &StartedNode,
        checks: &RestartChecks,
    ) -> ShutdownReason {
        loop {
            tokio::select! {
                heard = signals.any() => match heard {
                    SignalAction::Stop(name) => {
                        tracing::info!(signal = name, "stopping");
                        return ShutdownReason::Signal(name);
                    }
                    SignalAction::Reload => {
                        let next = self.reload(context, started);
                        checks.seal.notify_one();
                        checks.files.after_reload(&self.options.settings, next);
                    }
                },
                ended = self.runtimes.monitor.first() => {
                    tracing::warn!(kind = ?ended.kind, panicked = ended.panicked, "critical task exited; stopping");
                    return ShutdownReason::TaskExited(ended);
                }
            }
        }
    }

    /// Reloads the log level and certificates. On an error, the previous values stay in use. Returns the settings
    /// that it has read, if they are valid.
    fn reload(&mut self, context: &ProcessContext, started: &StartedNode) -> Option<Settings> {
        context.notify.reloading(System.monotonic_us());
        let tls = &started.bootstrap.tls;
        let (certificates, next) = match config::read(&self.options.sources) {
            Ok(mut next) => {
                next.tls.seal = self.options.settings.seal().clone();
                next.tls.signers = self.options.settings.tls.signers.clone();
                let rest = changed_sections(&self.options.settings, &next);
                context.levels.iter().for_each(|levels| levels.set(next.log.level));
                tracing::info!(from = %next.log.level, "log level set");
                let replaced = tls.replace(bootstrap::source(&next.tls));
                if replaced.is_ok() {
                    sandbox::check_reload(&self.options.settings, &next);
                    started.bootstrap.renewal.replace(next.tls.clone());
                    self.options.settings.tls.clone_from(&next.tls);
                }
                self.options.settings.log.level = next.log.level;
                if !rest.is_empty() {
                    tracing::warn!(
                        sections = rest.join(" "),
                        "changes in these configuration sections take effect only after a restart"
                    );
                }
                (replaced, Some(next))
            }
            Err(refused) => {
                for problem in &refused.0 {
                    tracing::error!(%problem, "the new configuration is invalid; keeping the previous one");
                }
                (tls.reload(), None)
            }
        };
        match certificates {
            Ok(()) => {
                tracing::info!(generation = tls.generation(), "certificate files were reloaded")
            }
            Err(error) => {
                started.reload_failures.add(1, &[]);
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "cannot reload the certificates; keeping the previous ones"
                );
            }
        }
        if let Some(files) = &started.bootstrap.files {
            files.folder.reopen();
        }
        started.bootstrap.must_reopen_logs.store(true, Ordering::Relaxed);
        context.notify.ready();
        next
    }
}

/// A handle for stopping the admin listener, which stops last.
struct AdminHandle {
    stop: watch::Sender<bool>,
    ended: tokio::sync::oneshot::Receiver<()>,
}

impl AdminHandle {
    async fn stop(self) {
        self.stop.send_replace(true);
        // Use a timeout so that a scraper's open connection cannot delay the exit.
        let _ = timeout(Duration::from_millis(ADMIN_STOP_LIMIT_MS), self.ended).await;
    }
}
