//! Compares batches with single calls: the time in which one node delivers a backlog to a peer.
//!
//! Both use the same number of concurrent calls. The peers are measured on loopback, and with the delay of a network.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::v1::{CallSettings, Target};
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::orders;
use bascule_tests::peers::proxy::Mode;
use bascule_tests::peers::{self, KINDS, Reachable};
use bascule_tests::{Outcome, command, wait};
use tokio::task::JoinSet;

const MEASURED: [&str; 6] = ["sqs", "kinesis", "kafka", "nats", "rabbitmq", "grpc"];
/// The size of one backlog.
const EVENTS: usize = 20_000;
/// The number of clients that fill it.
const PRODUCERS: usize = 8;
/// None, and a round trip between two zones.
const DELAYS_MS: [u64; 2] = [0, 2];
const LIMIT: Duration = Duration::from_secs(600);

#[tokio::main]
async fn main() -> Outcome {
    writeln!(io::stdout(), "{:<9}{:>9}{:>11}{:>11}{:>7}", "kind", "delay ms", "single/s", "batches/s", "ratio")?;
    for name in MEASURED {
        for delay in DELAYS_MS {
            let (single, batches) = Box::pin(measure(name, Duration::from_millis(delay))).await?;
            writeln!(io::stdout(), "{name:<9}{delay:>9}{single:>11.0}{batches:>11.0}{:>7.1}", batches / single)?;
        }
    }
    Ok(())
}

/// Returns the rates with single calls and with batches. The node and the peer are new, so that no row of the table
/// pays for the data of an earlier one.
async fn measure(name: &str, delay: Duration) -> Outcome<(f64, f64)> {
    let kind = KINDS.iter().find(|kind| kind.name == name).with_context(|| format!("`{name}` is not a kind"))?;
    let path = peers::installed(kind.program).with_context(|| format!("`{}` is not installed", kind.program))?;
    // moto gets slower with each message that it holds, so the kinds in AWS use the fake.
    let to = kind.start(Some(path.as_path()).filter(|_| kind.program != "moto"))?;
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    let target = to.create(&client).await?;
    client.rule("", name, r#"{"source":["bench"]}"#).await?;
    let backlog = Backlog { daemon: &daemon, client: &client, to: &to, target };
    // The first round warms up the peer.
    backlog.rate(None).await?;
    to.proxy.set(Mode::Forward(delay));
    let rates = (backlog.rate(Some(1)).await?, backlog.rate(None).await?);
    let (arrived, sent) = (to.peer.arrivals()?.len(), 3 * EVENTS);
    ensure!(arrived >= sent, "`{name}` has {arrived} of {sent} events");
    daemon.end()?;
    Ok(rates)
}

struct Backlog<'a> {
    daemon: &'a Daemon,
    client: &'a Client,
    to: &'a Reachable,
    target: Target,
}

impl Backlog<'_> {
    /// Fills the paused target, and returns the events per second that it delivers once it is resumed.
    async fn rate(&self, max_batch_size: Option<u32>) -> Outcome<f64> {
        let call_settings = Some(CallSettings { max_batch_size, ..CallSettings::default() });
        self.client.targets("", self.to.name, vec![Target { call_settings, ..self.target.clone() }]).await?;
        self.command("pause")?;
        self.fill().await?;
        self.command("resume")?;
        let began = Instant::now();
        // The last outcomes wait up to 250 ms for a checkpoint, which is not part of the rate.
        let pending = self.wait_for(EVENTS as u64 / 10).await?;
        let rate = (EVENTS as f64 - pending as f64) / began.elapsed().as_secs_f64();
        self.wait_for(0).await?;
        Ok(rate)
    }

    async fn fill(&self) -> Outcome {
        let event = entry("bench", "put", &format!(r#"{{"text":"{}"}}"#, orders::padding(200)));
        let mut producers = JoinSet::<Outcome>::new();
        for _ in 0..PRODUCERS {
            let (client, batch) = (self.client.clone(), vec![event.clone(); 10]);
            producers.spawn(async move {
                for _ in 0..EVENTS / PRODUCERS / batch.len() {
                    client.put(batch.clone()).await?;
                }
                Ok(())
            });
        }
        producers.join_all().await.into_iter().collect()
    }

    /// Waits until at most `limit` events are pending, and returns how many are.
    async fn wait_for(&self, limit: u64) -> Outcome<u64> {
        wait::until_every(Duration::from_millis(50), "the backlog is delivered", LIMIT, async || {
            let pending = self.client.deliveries("", self.to.name).await?.iter().map(|it| it.pending).sum();
            Ok(Some(pending).filter(|pending| *pending <= limit))
        })
        .await
    }

    fn command(&self, verb: &str) -> Outcome {
        let said = command::run(self.daemon, &["target", verb, "--rule", self.to.name, "--id", self.to.name])?;
        ensure!(said.code == Some(0), "{said:?}");
        Ok(())
    }
}
