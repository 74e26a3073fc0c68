//! One run of a node: start, report readiness, handle signals and shut down gracefully.

use std::cell::Cell;
use std::io::Write;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use bascule_ingress::audit::Auditor;

use crate::config::space;
use crate::disk::databases::{self, Databases};
use crate::limits::{FULL_STOP_LIMIT_MS, START_ERROR_LIMIT_MS};
use crate::maintenance::repair;
use crate::process::error::Error;
use crate::process::notify::SystemdNotifier;
use crate::process::runtimes::Runtimes;
use crate::process::signals::{SignalAction, Signals, kill_self};
use crate::process::system::{self, Env};
use crate::services::readiness::{self, Readiness};
use crate::startup::api_listeners::ApiAddresses;
use crate::startup::run::{BoundAddresses, RunOptions};
use crate::startup::start_steps::{RestartChecks, StartedNode};
use crate::telemetry::LogLevelHandle;
use crate::telemetry::metrics::{self, MetricsRegistry};
use crate::trust::revocations::RevocationStatus;

/// What controls a node.
pub(super) enum Driver {
    /// The node gets the process's signals, sets its log level, and reports to stdout and systemd.
    Process(LogLevelHandle),
    /// The node stops when the sender is dropped.
    Channel(oneshot::Receiver<()>),
}

/// State that outlives one run of the node.
#[derive(Default)]
pub(super) struct RunState {
    pub(super) databases: Option<Databases>,
    pub(super) addresses: Option<BoundAddresses>,
    pub(super) peer: Option<SocketAddr>,
    /// Whether a signal stopped the run.
    pub(super) signaled: bool,
    /// Whether a thread kept the databases from closing.
    pub(super) is_still_open: bool,
}

/// One run of the node, from start to shutdown.
pub(super) struct NodeRun<'a> {
    pub(super) options: &'a mut RunOptions,
    pub(super) runtimes: Runtimes,
}

/// Process-level facilities that exist independently of the node's services.
pub(super) struct ProcessContext {
    pub(super) env: Env,
    /// Only the node that the process's signals control has it.
    pub(super) levels: Option<LogLevelHandle>,
    pub(super) notify: &'static SystemdNotifier,
    pub(super) metrics: Arc<MetricsRegistry>,
    pub(super) readiness: Arc<Readiness>,
    /// Set once the node is serving.
    pub(super) revocations: Arc<OnceLock<Arc<RevocationStatus>>>,
    /// Set once the node is serving.
    pub(super) auditor: Arc<OnceLock<Arc<Auditor>>>,
}

impl ProcessContext {
    /// Runs a step of the start, which is given a function to say why it waits.
    pub(super) async fn showing_waits<T>(&self, step: impl AsyncFnOnce(&dyn Fn(&str)) -> T) -> T {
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

impl NodeRun<'_> {
    pub(super) async fn run(
        mut self,
        (env, driver): (Env, Driver),
        state: &mut RunState,
    ) -> Result<&'static str, Error> {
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
}
