//! The daemon's lifecycle: start, report readiness, handle signals and shut down gracefully.

use std::io::Write;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use opentelemetry::metrics::Counter;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;

use bascule_model::ambient::TaskKind;
use bascule_replication::groups::ending::Ending;

use crate::admin::{self, Admin};
use crate::ambient::Air;
use crate::ambient::{self, Ends, System};
use crate::config::settings::Listen;
use crate::config::{self, Settings, Sources};
use crate::disks::{self, Disks, Loss};
use crate::error::Error;
use crate::folder::Folder;
use crate::ground::{self, Ground};
use crate::house::House;
use crate::limits::{ADMIN_STOP_LIMIT_MS, FULL_STOP_LIMIT_MS, RELEASE_LIMIT_MS, START_WORD_LIMIT_MS};
use crate::lookout::Lookout;
use crate::notify::Notify;
use crate::planted::Plant;
use crate::readiness::Readiness;
use crate::revocations::Standing;
use crate::runtimes::Runtimes;
use crate::signals::{Heard, Signals, end_at_once};
use crate::space;
use crate::space::wait::{self, Waited};
use crate::telemetry::figures::{self, Figures};
use crate::telemetry::{self, Levels};

/// The parameters for running a node.
pub struct Order {
    /// The node's settings.
    pub settings: Settings,
    /// The configuration sources, which a reload reads again.
    pub sources: Sources,
    /// The locked data folder.
    pub folder: Folder,
    /// What to do if the log is missing synced writes.
    pub loss: Loss,
    /// The injected fault, if any.
    pub plant: Plant,
    /// Called once with the bound addresses, before the ready line is printed.
    pub bound: Option<Bound>,
}

/// A callback that receives the bound addresses.
pub type Bound = Box<dyn FnOnce(&Addresses) -> Result<(), Error>>;

/// The bound listen addresses.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// The address of the gRPC API.
    pub grpc: SocketAddr,
    /// The address for health checks and metrics.
    pub admin: SocketAddr,
}

/// Runs the daemon until it receives a stop signal or fails. The last log line gives the reason and any advice.
///
/// # Errors
/// Fails with [`Error::Told`] after logging the cause.
pub fn run(order: Order) -> Result<(), Error> {
    let air = Air { clock: Arc::new(System), entropy: Arc::new(System) };
    let (log, node) = (order.settings.log, &order.settings.node);
    let levels = telemetry::start(log, Arc::clone(&air.clock), node.id.0, &node.zone);
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!(version, data = %order.folder.path().display(), "starting");
    order.plant.warn();
    match lives(order, &air, &levels) {
        Ok(signal) => {
            tracing::info!("stopped by {signal}; shutdown complete");
            Ok(())
        }
        Err(error) => {
            tracing::error!(exit = error.exit(), "stopped: {}", error.explained());
            Err(Error::Told { exit: error.exit() })
        }
    }
}

/// Runs the node, restarting it when a full disk has space again. Returns the name of the stop signal.
fn lives(mut order: Order, air: &Air, levels: &Levels) -> Result<&'static str, Error> {
    loop {
        let mut left = Left::default();
        let error = match live_once(&mut order, air, levels, &mut left) {
            Ok(signal) => return Ok(signal),
            Err(error) => error,
        };
        let why = error.chain();
        // Do not wait for disk space after a stop signal.
        if left.told || !space::is_full(&why) {
            return Err(error);
        }
        if let Some(addresses) = left.addresses {
            // Reuse the bound ports so that clients and peers can reconnect even if port 0 was configured.
            let Listen { grpc, peer, admin } = &mut order.settings.listen;
            (*grpc, *admin, *peer) = (addresses.grpc, addresses.admin, left.peer.or(*peer));
            // `--accept-loss` applies only to the first start.
            order.loss = Loss::Refuse;
        }
        match wait::for_room(&order.settings, &why)? {
            Waited::Room => {}
            Waited::Told(signal) => return Ok(signal),
        }
    }
}

/// State that outlives one run of the node.
#[derive(Default)]
struct Left {
    disks: Option<Disks>,
    addresses: Option<Addresses>,
    peer: Option<SocketAddr>,
    /// Whether a signal stopped the run.
    told: bool,
}

fn live_once(order: &mut Order, air: &Air, levels: &Levels, left: &mut Left) -> Result<&'static str, Error> {
    let refused = |source| Error::System { what: "a runtime", source };
    let rooms = ambient::runtime("bascule-rooms", None).map_err(refused)?;
    let raft = ambient::runtime("bascule-raft", Some(ambient::raft_threads())).map_err(refused)?;
    let (ends, ending) = (Ends::default(), Ending::default());
    let handles = (rooms.handle().clone(), raft.handle().clone());
    let runtimes = Runtimes { rooms: handles.0, raft: handles.1, ends: ends.clone(), ending: ending.clone() };
    let life = Life { order, runtimes };
    let result = rooms.block_on(Box::pin(life.live((air.clone(), levels.clone()), left)));
    // Stop all tasks before closing the databases, and close those before releasing the directory lock.
    ends.stopping();
    let limit = Duration::from_millis(RELEASE_LIMIT_MS);
    raft.shutdown_timeout(limit);
    rooms.shutdown_timeout(limit);
    let damage = left.disks.as_ref().and_then(Disks::damage);
    let failure = left.disks.as_ref().and_then(Disks::failure);
    if let Some(disks) = left.disks.take() {
        disks.close();
    }
    match (damage, result.map_err(|error| error.because(failure, ending.cause(), telemetry::panic()))) {
        (Some(what), Err(error)) => {
            if !matches!(error, Error::DamageMet { .. }) {
                tracing::warn!(error = error.chain(), "this error was caused by damaged data");
            }
            Err(Error::DamageMet { what })
        }
        (_, result) => result,
    }
}

/// One run of the node, from start to shutdown.
struct Life<'a> {
    order: &'a mut Order,
    runtimes: Runtimes,
}

/// Process-level facilities that exist independently of the node's services.
struct Beside {
    air: Air,
    levels: Levels,
    notify: Notify,
    figures: Arc<Figures>,
    readiness: Arc<Readiness>,
    /// Set once the node is serving.
    revocations: Arc<OnceLock<Arc<Standing>>>,
}

/// The reason why a node stopped serving.
enum Stopped {
    /// The named signal was received.
    Told(&'static str),
    /// A critical task exited.
    Ended(ambient::Ended),
    /// The databases reported corruption.
    Damaged(String),
}

/// The result of a successful start.
struct Started {
    ground: Ground,
    house: House,
    reload_failures: Counter<u64>,
}

impl Life<'_> {
    async fn live(mut self, (air, levels): (Air, Levels), left: &mut Left) -> Result<&'static str, Error> {
        let mut signals = Signals::catch()?;
        let figures = Arc::new(Figures::start()?);
        figures::watch_process(&figures.meter(), Arc::clone(&air.clock));
        let notify = Notify::open(std::env::var_os(crate::notify::VARIABLE).as_deref());
        let beside = Beside { air, levels, notify, figures, readiness: Arc::default(), revocations: Arc::default() };
        let (admin, stop_admin) = self.administer(&beside).await?;
        let started = {
            let mut start = pin!(self.start(&beside, &mut left.disks));
            tokio::select! {
                started = &mut start => started?,
                name = signals.stop() => {
                    tracing::info!(signal = name, "stopped during startup");
                    return Ok(name);
                }
                ended = self.runtimes.ends.first() => {
                    tracing::warn!(kind = ?ended.kind, "a critical task exited during startup");
                    // A failing start makes its tasks exit, so wait briefly for the start's own, more specific error.
                    let word = timeout(Duration::from_millis(START_WORD_LIMIT_MS), start).await;
                    return Err(word.ok().and_then(Result::err).unwrap_or(Error::Ended(ended)));
                }
            }
        };
        let addresses = Addresses { grpc: started.house.grpc, admin };
        let lower = started.house.lower();
        let _ = beside.revocations.set(Arc::clone(&started.house.revocations));
        (left.addresses, left.peer) = (Some(addresses), lower.peer.as_ref().map(|(address, _)| *address));
        let clock = Arc::clone(&beside.air.clock);
        beside.readiness.serving(&lower.groups, &lower.viewer, started.ground.identity.groups as usize, clock);
        if let Some(bound) = self.order.bound.take() {
            bound(&addresses)?;
        }
        self.announce(&addresses);
        beside.notify.ready();
        let ended = tokio::select! {
            ended = self.serve(&mut signals, &beside, &started) => ended,
            // Exit on corruption: readers would otherwise retry forever, and peers can take over.
            what = disks::damaged(left.disks.as_ref()) => Stopped::Damaged(what),
        };
        let full = left.disks.as_ref().and_then(Disks::failure).is_some_and(|why| space::is_full(&why));
        left.told = matches!(ended, Stopped::Told(_));
        beside.readiness.stopping();
        if left.told || !full {
            // Not sent for a full disk, because the process stays up and resumes later.
            beside.notify.stopping();
        }
        self.runtimes.ends.stopping();
        let limit = self.order.settings.limits.stop;
        let limit = if full { limit.min(Duration::from_millis(FULL_STOP_LIMIT_MS)) } else { limit };
        let orderly = tokio::select! {
            orderly = started.house.stop(limit) => orderly,
            name = signals.stop() => {
                tracing::warn!(signal = name, "received a second signal and exiting immediately; the next start recovers from the logs");
                end_at_once()
            }
        };
        stop_admin.stop().await;
        match ended {
            Stopped::Damaged(what) => Err(Error::DamageMet { what }),
            Stopped::Ended(ended) => Err(Error::Ended(ended)),
            Stopped::Told(signal) if orderly => Ok(signal),
            Stopped::Told(_) => Err(Error::StopTooLong),
        }
    }

    /// Starts the admin listener. It starts first so that a long recovery can be monitored.
    async fn administer(&self, beside: &Beside) -> Result<(SocketAddr, StopAdmin), Error> {
        let address = self.order.settings.listen.admin;
        let failed = |source| Error::Socket { key: "listen.admin", address, source };
        let socket = TcpListener::bind(address).await.map_err(failed)?;
        let bound = socket.local_addr().map_err(failed)?;
        let (stop, stopped) = watch::channel(false);
        let (done, ended) = tokio::sync::oneshot::channel();
        let (readiness, figures) = (Arc::clone(&beside.readiness), Arc::clone(&beside.figures));
        let admin = Admin { readiness, figures, revocations: Arc::clone(&beside.revocations) };
        let work = async move {
            if let Err(error) = admin::serve(socket, admin, stopped).await {
                tracing::error!(%error, "the admin listener failed");
            }
            let _ = done.send(());
        };
        self.runtimes.tasks().spawn(TaskKind::Listener, Box::pin(work));
        Ok((bound, StopAdmin { stop, ended }))
    }

    async fn start(&self, beside: &Beside, kept: &mut Option<Disks>) -> Result<Started, Error> {
        let (settings, tasks) = (&self.order.settings, self.runtimes.tasks());
        let meter = beside.figures.meter();
        let ground = ground::lay(settings, &self.order.folder, &beside.air, self.order.plant, Arc::clone(&tasks))?;
        let clock = Arc::clone(&beside.air.clock);
        let reload_failures = figures::watch_certificates(&meter, &ground.tls, &ground.renewal, Arc::clone(&clock));
        tasks.spawn(TaskKind::Upkeep, Box::pin(Arc::clone(&ground.renewal).run(Arc::clone(&tasks))));
        let (tls, failures) = (Arc::clone(&ground.tls), reload_failures.clone());
        let lookout = Lookout { tls, clock, spawn: Arc::clone(&tasks), failures };
        // This is a critical task: without it, the listener would miss updated revocation lists.
        tasks.spawn(TaskKind::Listener, Box::pin(lookout.watch()));
        let identity = &ground.identity;
        tracing::info!(cluster = %identity.cluster, groups = identity.groups, "loaded keys and certificates");
        let how = (self.order.loss, self.order.plant.sync(), settings.compression);
        let clock = Arc::clone(&beside.air.clock);
        let disks =
            kept.insert(Disks::open((&self.order.folder, identity), &ground.seal, clock, how, meter.clone(), &*tasks)?);
        tracing::info!("the databases are open");
        let stood = (&ground, &*disks);
        let house = House::build(settings, &self.order.folder, stood, &beside.air, &meter, &self.runtimes).await?;
        Ok(Started { ground, house, reload_failures })
    }

    /// Prints the ready line, the only output on stdout.
    fn announce(&self, addresses: &Addresses) {
        let data = serde_json::Value::String(self.order.settings.node.data.display().to_string());
        let Addresses { grpc, admin } = addresses;
        let line = format!("{{\"event\":\"ready\",\"grpc\":\"{grpc}\",\"admin\":\"{admin}\",\"data\":{data}}}");
        let mut out = std::io::stdout().lock();
        if let Err(error) = writeln!(out, "{line}").and_then(|()| out.flush()) {
            tracing::warn!(%error, "cannot write to stdout");
        }
        tracing::info!(grpc = %addresses.grpc, admin = %addresses.admin, "ready");
    }

    /// Handles reloads until a stop signal arrives or a critical task exits.
    async fn serve(&mut self, signals: &mut Signals, beside: &Beside, started: &Started) -> Stopped {
        loop {
            tokio::select! {
                heard = signals.any() => match heard {
                    Heard::Stop(name) => {
                        tracing::info!(signal = name, "stopping");
                        return Stopped::Told(name);
                    }
                    Heard::Reload => self.reload(beside, started),
                },
                ended = self.runtimes.ends.first() => {
                    tracing::warn!(kind = ?ended.kind, panicked = ended.panicked, "critical task exited; stopping");
                    return Stopped::Ended(ended);
                }
            }
        }
    }

    /// Reloads the log level and certificates. On an error, the previous values stay in use.
    fn reload(&mut self, beside: &Beside, started: &Started) {
        beside.notify.reloading(System.monotonic_us());
        let tls = &started.ground.tls;
        let certificates = match config::read(&self.order.sources) {
            Ok(next) => {
                beside.levels.set(next.log.level);
                tracing::info!(from = %next.log.level, "log level set");
                let replaced = tls.replace(ground::source(&next.tls));
                if replaced.is_ok() {
                    started.ground.renewal.replace(next.tls.clone());
                    self.order.settings.tls.clone_from(&next.tls);
                }
                self.order.settings.log.level = next.log.level;
                let rest = unlike(&self.order.settings, &next);
                if !rest.is_empty() {
                    tracing::warn!(
                        sections = rest.join(" "),
                        "changes in these configuration sections take effect only after a restart"
                    );
                }
                replaced
            }
            Err(refused) => {
                for problem in &refused.0 {
                    tracing::error!(%problem, "the new configuration is invalid; keeping the previous one");
                }
                tls.reload()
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
        if let Some(files) = &started.ground.files {
            files.reopen();
        }
        beside.notify.ready();
    }
}

/// Returns the sections with changes that a reload does not apply.
fn unlike(now: &Settings, next: &Settings) -> Vec<&'static str> {
    let timing = now.timing != next.timing || now.start_limit != next.start_limit;
    let pairs = [
        ("node", now.node != next.node),
        ("listen", now.listen != next.listen),
        ("peers", now.peers != next.peers),
        ("tls", now.tls.operators != next.tls.operators),
        ("keys", now.root_key != next.root_key),
        ("storage", now.compression != next.compression || now.space != next.space),
        ("limits", now.limits != next.limits),
        ("delivery", now.delivery != next.delivery),
        ("log", now.log.format != next.log.format),
        ("raft", timing),
    ];
    pairs.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name).collect()
}

/// A handle for stopping the admin listener, which stops last.
struct StopAdmin {
    stop: watch::Sender<bool>,
    ended: tokio::sync::oneshot::Receiver<()>,
}

impl StopAdmin {
    async fn stop(self) {
        self.stop.send_replace(true);
        // Use a timeout so that a scraper's open connection cannot delay the exit.
        let _ = timeout(Duration::from_millis(ADMIN_STOP_LIMIT_MS), self.ended).await;
    }
}
