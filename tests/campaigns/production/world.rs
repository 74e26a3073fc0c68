//! Creates the resources and destinations of the workloads, and reads what has arrived there.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use bascule_api::v1::{CreateAlarmRequest, CreatePipeRequest, CreateQueueRequest, HttpParameters, Target};
use bascule_tests::Outcome;
use bascule_tests::archives::everything;
use bascule_tests::chance::now_ms;
use bascule_tests::client::{Client, signing, target};
use bascule_tests::ledger::read_event;
use bascule_tests::peers::proxy::Proxy;
use bascule_tests::peers::{self, Peer, nats};
use bascule_tests::pipes::pipe;
use bascule_tests::principals::{allow, trust};
use bascule_tests::producers::SentEvent;
use bascule_tests::receiver::Receiver;
use serde_json::json;
use tokio::task::block_in_place;

use super::cluster::{Cluster, Login};
use super::record::{Arrival, LaneRecord};
use super::workloads::{ACCOUNTS, BAD, Destination, GOOD, WORKLOADS, Workload};
use super::{PATIENCE, POLL, programs, verdict};
use crate::arguments::Arguments;
use crate::say;

/// A queue's alarm fires when its oldest message is older than this.
const ALARM_AGE_SECONDS: f64 = 4.0;

/// The folder of `nats-server`, if it is installed.
pub fn installed_nats() -> Option<PathBuf> {
    peers::installed(nats::KIND.program)
}

/// The cluster, and everything around it.
pub struct World {
    /// Whether this is the short form.
    pub is_short: bool,
    /// Whether the nodes have a planted bug.
    pub is_planted: bool,
    /// The workloads that run.
    pub lanes: Vec<Arc<Lane>>,
    receiver: Receiver,
    broker: Broker,
    _proxy: Proxy,
    errors: Mutex<Vec<String>>,
    /// The nodes.
    pub cluster: Cluster,
}

enum Broker {
    Real(Box<nats::Server>),
    Fake(Box<dyn Peer>),
}

impl Broker {
    fn peer(&self) -> &dyn Peer {
        match self {
            Self::Real(server) => &**server,
            Self::Fake(fake) => &**fake,
        }
    }
}

/// A running workload.
pub struct Lane {
    /// Its row of the table.
    pub workload: &'static Workload,
    /// The user of its account.
    pub login: Login,
    /// The target of its rule or schedules.
    pub target: Target,
    /// Whether its worker is slow now.
    pub is_slow: AtomicBool,
    handled: Mutex<Vec<Arrival>>,
}

impl Lane {
    /// Records that its worker got a message.
    pub fn record(&self, body: &str, receive_count: u64) {
        let arrival = Arrival { receive_count, ..arrival(body.as_bytes(), now_ms()) };
        self.handled.lock().unwrap_or_else(PoisonError::into_inner).push(arrival);
    }
}

fn arrival(body: &[u8], at_ms: u64) -> Arrival {
    Arrival { event: read_event(&String::from_utf8_lossy(body)).unwrap_or_default(), at_ms, receive_count: 0 }
}

impl World {
    /// Starts the cluster and the destinations, and creates the resources of each workload that can run.
    pub async fn create(arguments: &Arguments, bug: Option<&str>) -> Outcome<Self> {
        let (is_short, is_planted) = (arguments.is_short, bug.is_some());
        let (cluster, receiver) = Box::pin(Cluster::form(arguments, bug)).await?;
        let proxy = Proxy::start()?;
        let broker = match installed_nats().filter(|_| !is_short) {
            Some(folder) => {
                let server = nats::Server::start(proxy.address(), &folder, "", json!({}))?;
                server.add_silent_subscriber()?;
                Broker::Real(Box::new(server))
            }
            None => Broker::Fake((nats::KIND.fake)(proxy.address())?),
        };
        proxy.forward_to(broker.peer().address());
        let logins = Box::pin(cluster.create_accounts(&ACCOUNTS)).await?;
        let (lanes, errors) = (Vec::new(), Mutex::default());
        let mut world = Self { is_short, is_planted, lanes, receiver, broker, _proxy: proxy, errors, cluster };
        let has_driver = |language| !is_short && programs::driver_path(language).is_some();
        // Another daemon may be from before pipes.
        let has_feature =
            |workload: &&Workload| workload.destination != Destination::Pipe || arguments.daemon.is_none();
        for workload in
            WORKLOADS.iter().filter(has_feature).filter(|workload| workload.language().is_none_or(has_driver))
        {
            let login = logins[workload.account].clone();
            let client = Client::connect(&login.contexts[0]).await?;
            let target = Box::pin(world.create_resources(workload, &client)).await.context(workload.name)?;
            let (is_slow, handled) = (AtomicBool::new(false), Mutex::default());
            world.lanes.push(Arc::new(Lane { workload, login, target, is_slow, handled }));
        }
        world.cluster.await_views().await?;
        Ok(world)
    }

    async fn create_resources(&self, workload: &Workload, client: &Client) -> Outcome<Target> {
        let name = workload.name;
        let mut target = match workload.destination {
            Destination::Webhook => {
                let arn = client.destination(name, &self.receiver.url(&format!("/{name}/*")), signing()).await?;
                let path = HttpParameters { path_parameter_values: vec!["$.detail-type".into()], ..Default::default() };
                Target { http_parameters: Some(path), ..target(name, &arn) }
            }
            Destination::Broker => peers::create(client, nats::KIND.name, name, self.broker.peer().setup()).await?,
            Destination::Pipe => target(name, &Box::pin(self.create_pipe(name, client)).await?),
            Destination::Queue(_) => target(name, &client.queue(&workload.queue()).await?),
        };
        target.ordered = workload.is_ordered().then_some(true);
        if workload.uses_bus() {
            let pattern = json!({ "source": [name] }).to_string();
            client.archive(name, "default", &pattern).await?;
            client.rule("", name, &pattern).await?;
            client.targets("", name, vec![target.clone()]).await?;
        } else {
            let scheduler = trust(r#"{"Service":"scheduler.amazonaws.com"}"#);
            target.role_arn = client.role(name, &scheduler, &allow("*", &target.arn)).await?;
        }
        if workload.can_be_slow() {
            let request = CreateAlarmRequest {
                name: name.to_owned(),
                queue_name: name.to_owned(),
                metric_name: "ApproximateAgeOfOldestMessage".to_owned(),
                period_seconds: 10,
                threshold: ALARM_AGE_SECONDS,
                ..Default::default()
            };
            // An older daemon has no such metric. The run goes on, and finds that nothing names a slow worker.
            if let Err(status) = client.session().alarms().create_alarm(request).await {
                say(&format!("the queue `{name}` has no alarm: {}", status.message()));
            }
        }
        Ok(target)
    }

    /// Creates a pipe to the receiver, and returns the ARN of its queue.
    async fn create_pipe(&self, name: &str, client: &Client) -> Outcome<String> {
        // What a failed node has received comes again after this time.
        let queue =
            CreateQueueRequest { name: name.to_owned(), visibility_timeout_seconds: Some(2), ..Default::default() };
        let queue = client.session().queues().create_queue(queue).await?.into_inner().queue.unwrap_or_default().arn;
        let hook = client.destination(name, &self.receiver.url(&format!("/{name}/{GOOD}")), signing()).await?;
        let request = pipe(name, (&queue, &hook), &client.pipe_role(name).await?);
        client.create_pipe(CreatePipeRequest { input_template: "<$.body>".to_owned(), ..request }).await?;
        Ok(queue)
    }

    /// The running workload with this name.
    pub fn lane(&self, name: &str) -> Outcome<&Lane> {
        let lane = self.lanes.iter().find(|lane| lane.workload.name == name);
        lane.map(Arc::as_ref).with_context(|| format!("the workload `{name}` does not run"))
    }

    /// Keeps an error for the verdict, so that the run can go on and write its report.
    pub fn note<T>(&self, what: &str, outcome: Outcome<T>) -> Option<T> {
        if let Err(error) = &outcome {
            let text = format!("{what}: {error:#}");
            say(&text);
            self.errors.lock().unwrap_or_else(PoisonError::into_inner).push(text);
        }
        outcome.ok()
    }

    /// The errors that were noted.
    pub fn errors(&self) -> Vec<String> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes a workload's destination fail its bad events, or accept them again.
    pub fn fail_bad_events(&self, name: &str, is_failing: bool) -> Outcome {
        match (self.lane(name)?.workload.destination, &self.broker) {
            (Destination::Webhook, _) => {
                self.receiver.behave(&format!("/{name}/{BAD}"), if is_failing { "/status/503" } else { "/ok" })
            }
            (Destination::Broker, Broker::Real(server)) => {
                server.store_only(&format!("events.{}", if is_failing { GOOD } else { ">" }))
            }
            _ => bail!("the destination of `{name}` cannot fail single events"),
        }
    }

    fn arrivals(&self, lane: &Lane) -> Outcome<Vec<Arrival>> {
        block_in_place(|| {
            Ok(match (lane.workload.destination, &self.broker) {
                (Destination::Webhook | Destination::Pipe, _) => {
                    let (records, path) = (self.receiver.records()?, format!("/{}/", lane.workload.name));
                    let accepted = records.iter().filter(|it| it.is_accepted() && it.path.starts_with(&path));
                    accepted.map(|it| arrival(it.body.as_bytes(), it.time_ms)).collect()
                }
                (Destination::Broker, Broker::Real(server)) => {
                    server.stored()?.iter().map(|(time, it)| arrival(&it.body, time.0)).collect()
                }
                // The fake records no times, and the short form shows none.
                (Destination::Broker, Broker::Fake(fake)) => {
                    fake.arrivals()?.iter().map(|it| arrival(&it.body, 0)).collect()
                }
                (Destination::Queue(_), _) => lane.handled.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            })
        })
    }

    /// Waits until one more event of every workload has arrived.
    pub async fn await_arrivals(&self) -> Outcome {
        let before = self.lanes.iter().map(|lane| Ok(self.arrivals(lane)?.len())).collect::<Outcome<Vec<_>>>()?;
        let began = Instant::now();
        for (lane, before) in self.lanes.iter().zip(before) {
            while self.arrivals(lane)?.len() == before {
                ensure!(began.elapsed() < PATIENCE, "no event of `{}` arrived in {PATIENCE:?}", lane.workload.name);
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Waits for the events that are still on their way, then reads the archives and the daemon's counters.
    pub async fn collect(&self, sent: Vec<Vec<SentEvent>>) -> Outcome<Vec<LaneRecord>> {
        let (began, mut records) = (Instant::now(), Vec::new());
        for (lane, sent) in self.lanes.iter().zip(sent) {
            let name = lane.workload.name;
            let mut record = LaneRecord { name, sent, arrivals: self.arrivals(lane)?, archived: None, counts: None };
            while !verdict::account(&record).absent.is_empty() && began.elapsed() < PATIENCE {
                tokio::time::sleep(POLL).await;
                record.arrivals = self.arrivals(lane)?;
            }
            records.push(record);
        }
        // Only now, so that this work delays no event.
        for (lane, record) in self.lanes.iter().zip(&mut records).filter(|(lane, _)| lane.workload.uses_bus()) {
            let read = Box::pin(read_stored(lane, record)).await;
            self.note(&format!("cannot read the archive or the counters of `{}`", record.name), read);
        }
        Ok(records)
    }
}

async fn read_stored(lane: &Lane, record: &mut LaneRecord) -> Outcome {
    let client = Client::connect(&lane.login.contexts[0]).await?;
    let archived = client.archived(everything(record.name)).await?;
    record.archived = Some(archived.iter().map(|it| read_event(&it.event).unwrap_or_default()).collect());
    record.counts = Some(client.counts("", record.name, record.name).await?);
    Ok(())
}
