//! A daemon's life: start, say that it is ready, hear signals, stop in order.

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

/// What is to be run.
pub struct Order {
    /// With which settings.
    pub settings: Settings,
    /// Where they came from, for a reload.
    pub sources: Sources,
    /// On which folder.
    pub folder: Folder,
    /// What to do where a log is behind its marker.
    pub loss: Loss,
    /// What is planted.
    pub plant: Plant,
    /// Told of the addresses in use, once, before the ready line is printed.
    pub bound: Option<Bound>,
}

/// What a verb does once addresses are known.
pub type Bound = Box<dyn FnOnce(&Addresses) -> Result<(), Error>>;

/// Addresses in use.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// gRPC.
    pub grpc: SocketAddr,
    /// Health and figures.
    pub admin: SocketAddr,
}

/// Runs a daemon until it is told to stop. The last line of its log says why it ended, and what to do.
///
/// # Errors
/// [`Error::Told`], with the reason in the log.
pub fn run(order: Order) -> Result<(), Error> {
    let air = Air { clock: Arc::new(System), entropy: Arc::new(System) };
    let (log, node) = (order.settings.log, &order.settings.node);
    let levels = telemetry::start(log, Arc::clone(&air.clock), node.id.0, &node.zone);
    let version = env!("CARGO_PKG_VERSION");
    tracing::info!(version, data = %order.folder.path().display(), "starting");
    order.plant.warn();
    match lives(order, &air, &levels) {
        Ok(signal) => {
            tracing::info!("stopped by {signal}; nothing is left to do");
            Ok(())
        }
        Err(error) => {
            tracing::error!(exit = error.exit(), "stopped: {}", error.explained());
            Err(Error::Told { exit: error.exit() })
        }
    }
}

/// Runs the node, and runs it again after its disk was full. Gives the signal that ended it.
fn lives(mut order: Order, air: &Air, levels: &Levels) -> Result<&'static str, Error> {
    loop {
        let mut left = Left::default();
        let error = match live_once(&mut order, air, levels, &mut left) {
            Ok(signal) => return Ok(signal),
            Err(error) => error,
        };
        let why = error.chain();
        // Whoever told it to stop does not wait for room.
        if left.told || !space::is_full(&why) {
            return Err(error);
        }
        if let Some(addresses) = left.addresses {
            // Clients and peers find it again also where the system had chosen the ports.
            let Listen { grpc, peer, admin } = &mut order.settings.listen;
            (*grpc, *admin, *peer) = (addresses.grpc, addresses.admin, left.peer.or(*peer));
            // A loss was accepted once, for what was missing then.
            order.loss = Loss::Refuse;
        }
        match wait::for_room(&order.settings, &why)? {
            Waited::Room => {}
            Waited::Told(signal) => return Ok(signal),
        }
    }
}

/// What one life of the node leaves behind.
#[derive(Default)]
struct Left {
    disks: Option<Disks>,
    addresses: Option<Addresses>,
    peer: Option<SocketAddr>,
    /// Whether a signal ended it.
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
    // Whatever still runs lets go of the databases before they are closed, and they before the folder's lock.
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
                tracing::warn!(error = error.chain(), "damaged data has led to this");
            }
            Err(Error::DamageMet { what })
        }
        (_, result) => result,
    }
}

/// One daemon, from its start on.
struct Life<'a> {
    order: &'a mut Order,
    runtimes: Runtimes,
}

/// What lives beside the rooms.
struct Beside {
    air: Air,
    levels: Levels,
    notify: Notify,
    figures: Arc<Figures>,
    readiness: Arc<Readiness>,
    /// There once the node serves.
    revocations: Arc<OnceLock<Arc<Standing>>>,
}

/// Why a node serves no longer.
enum Stopped {
    /// A signal of this name said so.
    Told(&'static str),
    /// A task ended that it needs.
    Ended(ambient::Ended),
    /// Its data is damaged.
    Damaged(String),
}

/// What was started.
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
                    tracing::info!(signal = name, "stopped before the start was over");
                    return Ok(name);
                }
                ended = self.runtimes.ends.first() => {
                    tracing::warn!(kind = ?ended.kind, "the start does not go on");
                    // A start that fails takes its tasks with it. Then its own word says why.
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
            // Whoever needs what is damaged would try again and again; of a cluster the others take over.
            what = disks::damaged(left.disks.as_ref()) => Stopped::Damaged(what),
        };
        let full = left.disks.as_ref().and_then(Disks::failure).is_some_and(|why| space::is_full(&why));
        left.told = matches!(ended, Stopped::Told(_));
        beside.readiness.stopping();
        if left.told || !full {
            // Else the process stays, and serves again.
            beside.notify.stopping();
        }
        self.runtimes.ends.stopping();
        let limit = self.order.settings.limits.stop;
        let limit = if full { limit.min(Duration::from_millis(FULL_STOP_LIMIT_MS)) } else { limit };
        let orderly = tokio::select! {
            orderly = started.house.stop(limit) => orderly,
            name = signals.stop() => {
                tracing::warn!(signal = name, "stopped at once by a second signal; the next start recovers from the logs");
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

    /// Serves the admin listener, early, so that a long recovery can be watched.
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
                tracing::error!(%error, "the admin listener ended");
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
        // Without it the listener would let in whoever is revoked.
        tasks.spawn(TaskKind::Listener, Box::pin(lookout.watch()));
        let identity = &ground.identity;
        tracing::info!(cluster = %identity.cluster, groups = identity.groups, "keys and certificates are read");
        let how = (self.order.loss, self.order.plant.sync(), settings.compression);
        let clock = Arc::clone(&beside.air.clock);
        let disks =
            kept.insert(Disks::open((&self.order.folder, identity), &ground.seal, clock, how, meter.clone(), &*tasks)?);
        tracing::info!("the databases are open");
        let stood = (&ground, &*disks);
        let house = House::build(settings, &self.order.folder, stood, &beside.air, &meter, &self.runtimes).await?;
        Ok(Started { ground, house, reload_failures })
    }

    /// The one line of the standard output.
    fn announce(&self, addresses: &Addresses) {
        let data = serde_json::Value::String(self.order.settings.node.data.display().to_string());
        let Addresses { grpc, admin } = addresses;
        let line = format!("{{\"event\":\"ready\",\"grpc\":\"{grpc}\",\"admin\":\"{admin}\",\"data\":{data}}}");
        let mut out = std::io::stdout().lock();
        if let Err(error) = writeln!(out, "{line}").and_then(|()| out.flush()) {
            tracing::warn!(%error, "nobody reads the standard output");
        }
        tracing::info!(grpc = %addresses.grpc, admin = %addresses.admin, "ready");
    }

    /// Serves until a signal says to stop, or a task ends that is needed.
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
                    tracing::warn!(kind = ?ended.kind, panicked = ended.panicked, "a task ended that is needed: stopping");
                    return Stopped::Ended(ended);
                }
            }
        }
    }

    /// Reads level and certificates anew; what cannot be read leaves the old in use.
    fn reload(&mut self, beside: &Beside, started: &Started) {
        beside.notify.reloading(System.monotonic_us());
        let tls = &started.ground.tls;
        let certificates = match config::read(&self.order.sources) {
            Ok(next) => {
                beside.levels.set(next.log.level);
                tracing::info!(from = %next.log.level, "logged from this level on");
                let replaced = tls.replace(ground::source(&next.tls));
                if replaced.is_ok() {
                    started.ground.renewal.replace(next.tls.clone());
                    self.order.settings.tls.clone_from(&next.tls);
                }
                self.order.settings.log.level = next.log.level;
                let rest = unlike(&self.order.settings, &next);
                if !rest.is_empty() {
                    tracing::warn!(sections = rest.join(" "), "these are changed, which takes a restart");
                }
                replaced
            }
            Err(refused) => {
                for problem in &refused.0 {
                    tracing::error!(%problem, "the configuration is refused, the old one stays");
                }
                tls.reload()
            }
        };
        match certificates {
            Ok(()) => {
                tracing::info!(generation = tls.generation(), "certificates, authorities and lists are read anew")
            }
            Err(error) => {
                started.reload_failures.add(1, &[]);
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "the certificates are refused, the old ones stay"
                );
            }
        }
        if let Some(files) = &started.ground.files {
            files.reopen();
        }
        beside.notify.ready();
    }
}

/// Sections that differ beyond what a reload takes over.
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

/// Stops the admin listener, last of all.
struct StopAdmin {
    stop: watch::Sender<bool>,
    ended: tokio::sync::oneshot::Receiver<()>,
}

impl StopAdmin {
    async fn stop(self) {
        self.stop.send_replace(true);
        // A scraper that keeps its connection open does not hold the process up.
        let _ = timeout(Duration::from_millis(ADMIN_STOP_LIMIT_MS), self.ended).await;
    }
}
