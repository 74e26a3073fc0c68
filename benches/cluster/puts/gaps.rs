//! Measures the gap in acknowledgements when a leader is killed or paused, using producers that fail over.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use bascule_api::client::Context;
use bascule_api::v1::TagResourceRequest;
use bascule_bench_cluster::events;
use bascule_bench_cluster::nats::Nats;
use bascule_bench_cluster::run::say;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::nodes::FORM_LIMIT;
use bascule_tests::producers::longest;
use bascule_tests::wait;
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::ours::Ours;

/// The number of concurrent producers, initially spread across the nodes.
const PRODUCERS: usize = 6;
/// Pause between two puts of one producer. This benchmark measures gaps, not throughput.
const PAUSE: Duration = Duration::from_millis(2);
/// A client's deadline for each call.
const DEADLINE: Duration = Duration::from_secs(1);
/// How long a leader is paused.
const STILL: Duration = Duration::from_secs(5);
/// How long to keep measuring after the first acknowledgement that follows a fault.
const AFTER: Duration = Duration::from_secs(2);
/// A gap longer than this counts as an outage.
const OUTAGE: Duration = Duration::from_secs(60);

/// A fault to inject into a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Kills the leader.
    Kill,
    /// Pauses the leader for five seconds.
    Pause,
}

/// The times of all acknowledgements.
#[derive(Debug, Clone, Default)]
struct Times(Arc<Mutex<Vec<Instant>>>);

impl Times {
    fn now(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
    }

    fn after(&self, from: Instant) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).last().is_some_and(|last| *last > from)
    }

    fn longest(&self, from: Instant, to: Instant) -> f64 {
        let times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        longest(&times, from, to).as_secs_f64() * 1e3
    }

    /// Waits for an acknowledgement after `from`, then a little longer. Returns the end time.
    async fn settled(&self, from: Instant) -> Outcome<Instant> {
        wait::until("puts are acknowledged again", OUTAGE, async || Ok(self.after(from).then_some(()))).await?;
        sleep(AFTER).await;
        Ok(Instant::now())
    }
}

/// The longest gap between acknowledgements for each fault, in milliseconds.
#[derive(Debug, Clone, Default)]
pub struct Gaps {
    /// Gaps of unkeyed puts across all nodes.
    pub puts: Vec<f64>,
    /// Gaps of control writes after a fault of the control leader.
    pub control: Vec<f64>,
    /// Gaps of NATS publishes after a fault of the stream leader.
    pub peer: Vec<f64>,
}

/// Injects the fault into Bascule and NATS leaders in turn.
///
/// # Errors
/// Fails if a cluster does not recover.
pub async fn measure(ours: &mut Ours, mut nats: Option<&mut Nats>, fault: Fault, times: usize) -> Outcome<Gaps> {
    let mut gaps = Gaps::default();
    for nth in 1..=times {
        let (puts, control) = hit_ours(ours, fault).await?;
        gaps.puts.push(puts);
        gaps.control.push(control);
        if let Some(nats) = nats.as_deref_mut() {
            gaps.peer.push(hit_peer(nats, fault).await?);
        }
        let peer = gaps.peer.last().copied().unwrap_or(f64::NAN);
        say(&format!("{fault:?} {nth} of {times}: puts {puts:.0} ms, control {control:.0} ms, NATS {peer:.0} ms"))?;
    }
    Ok(gaps)
}

async fn hit_ours(ours: &mut Ours, fault: Fault) -> Outcome<(f64, f64)> {
    let (puts, control, mut tasks) = (Times::default(), Times::default(), JoinSet::new());
    let contexts = ours.cluster.nodes.contexts()?;
    for producer in 0..PRODUCERS {
        tasks.spawn(produce(contexts.clone(), producer, puts.clone()));
    }
    for writer in 0..contexts.len() {
        tasks.spawn(write(contexts.clone(), writer, control.clone()));
    }
    let began = Instant::now();
    let (_, _) = (puts.settled(began).await?, control.settled(began).await?);
    let victim = ours.cluster.nodes.leader(0, &ours.cluster.nodes.numbers()).await?;
    let from = Instant::now();
    match fault {
        Fault::Kill => ours.cluster.nodes.node_mut(victim)?.kill9()?,
        Fault::Pause => {
            ours.cluster.nodes.node(victim)?.pause()?;
            sleep(STILL).await;
            ours.cluster.nodes.node(victim)?.go_on()?;
        }
    }
    // Ignore acknowledgements of calls sent before the fault.
    let after = from + Duration::from_millis(10);
    let (_, to) = (puts.settled(after).await?, control.settled(after).await?);
    let told = (puts.longest(from, to), control.longest(from, to));
    tasks.shutdown().await;
    ours.cluster.nodes.node_mut(victim)?.start_again()?;
    ours.cluster.nodes.whole(FORM_LIMIT).await?;
    Ok(told)
}

async fn connected(contexts: &[Context], at: usize) -> Outcome<Client> {
    timeout(DEADLINE, Client::connect(&contexts[at % contexts.len()])).await.context("in time")?
}

async fn produce(contexts: Vec<Context>, producer: usize, times: Times) {
    let (mut at, mut client) = (producer, None);
    let detail = events::detail(None, "kind-1");
    loop {
        let open = match client.take() {
            Some(open) => Ok(open),
            None => connected(&contexts, at).await,
        };
        if let Ok(open) = open
            && let Ok(Ok(_)) = timeout(DEADLINE, open.put_one(entry("bench", "Benched", &detail))).await
        {
            times.now();
            client = Some(open);
        } else {
            at += 1;
        }
        sleep(PAUSE).await;
    }
}

async fn write(contexts: Vec<Context>, writer: usize, times: Times) {
    let (mut at, mut number, mut client) = (writer, 0_u64, None);
    let arn = "arn:aws:events:us-east-1:000000000000:rule/rule-1".to_owned();
    loop {
        let open = match client.take() {
            Some(open) => Ok(open),
            None => connected(&contexts, at).await,
        };
        number += 1;
        let tags = [(format!("w{writer}"), number.to_string())].into();
        let request = TagResourceRequest { resource_arn: arn.clone(), tags, ..TagResourceRequest::default() };
        if let Ok(open) = open
            && let Ok(Ok(_)) = timeout(DEADLINE, open.session().tags().tag_resource(request)).await
        {
            times.now();
            client = Some(open);
        } else {
            at += 1;
        }
        sleep(PAUSE).await;
    }
}

async fn hit_peer(nats: &mut Nats, fault: Fault) -> Outcome<f64> {
    let (times, mut tasks) = (Times::default(), JoinSet::new());
    for producer in 0..PRODUCERS {
        let servers: Vec<usize> = (0..3).map(|nth| (producer + nth) % 3).collect();
        let mut stream = jetstream::new(nats.connect(&servers).await?);
        stream.set_timeout(DEADLINE);
        let (times, payload) = (times.clone(), events::message(0));
        tasks.spawn(async move {
            loop {
                if let Ok(Ok(stored)) = timeout(DEADLINE, stream.publish("bench.event", payload.clone())).await
                    && let Ok(Ok(_)) = timeout(DEADLINE, stored.into_future()).await
                {
                    times.now();
                }
                sleep(PAUSE).await;
            }
        });
    }
    times.settled(Instant::now()).await?;
    let victim = nats.leader().await?;
    let from = Instant::now();
    match fault {
        Fault::Kill => nats.kill(victim)?,
        Fault::Pause => {
            signal(nats.pid(victim)?, Signal::STOP)?;
            sleep(STILL).await;
            signal(nats.pid(victim)?, Signal::CONT)?;
        }
    }
    let to = times.settled(from + Duration::from_millis(10)).await?;
    let told = times.longest(from, to);
    tasks.shutdown().await;
    if fault == Fault::Kill {
        nats.start(victim)?;
    }
    nats.leader().await?;
    Ok(told)
}

fn signal(pid: u32, signal: Signal) -> Outcome {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("no process")?;
    ensure!(kill_process(pid, signal).is_ok(), "the signal was not sent");
    Ok(())
}
