//! Benchmarks pipes on three nodes: beside Bento from NATS to a webhook, from an outbox, and while they are idle.
//!
//! Each record is an order of 1 KiB. Both relays have 32 calls open to the same receiver over TLS, and acknowledge a
//! message after its call. The pipe also signs each call.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{CreatePipeRequest, DeletePipeRequest, NoAuthorization, PipeHealth};
use bascule_model::outbox::OutboxTable;
use bascule_tests::chance::now_us;
use bascule_tests::client::{Client, signing};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::orders::order;
use bascule_tests::peers::broker::login;
use bascule_tests::peers::proxy::Proxy;
use bascule_tests::peers::{self, Peer, nats, postgres};
use bascule_tests::pipes::{bus_arn, pipe};
use bascule_tests::receiver::{Receiver, SECRET};
use bascule_tests::{Outcome, wait};
use serde_json::{Value, json};

const ROUNDS: usize = 5;
const DEFAULT_RECORDS: usize = 30_000;
const DRAIN_LIMIT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(200);
/// At 100 a second.
const TIMED_COMMITS: u32 = 1_000;
const IDLE_PIPES: usize = 20;
const IDLE_TIME: Duration = Duration::from_secs(30);
const INSERT: &str = "INSERT INTO bascule_outbox (ordering_key, source, detail_type, detail)";

struct Bench {
    nodes: Nodes,
    client: Client,
    role: String,
    records: usize,
}

/// Ends Bento when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn installed(program: &str) -> Outcome<PathBuf> {
    peers::installed(program).with_context(|| format!("{program} is not installed; run `./x bench pipes`"))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

impl Bench {
    /// Creates a pipe to a new receiver.
    async fn to_webhook(&self, name: &str, source: CreatePipeRequest) -> Outcome<Receiver> {
        let receiver = self.receiver(name)?;
        let target = self.client.destination(name, &receiver.url("/ok"), signing()).await?;
        self.client.create_pipe(CreatePipeRequest { name: name.to_owned(), target, ..source }).await?;
        Ok(receiver)
    }

    fn receiver(&self, name: &str) -> Outcome<Receiver> {
        Receiver::within(&self.nodes.home().join(format!("receiver-{name}")), &self.nodes.node(1)?.pki(), &[SECRET])
    }

    async fn delete(&self, name: &str) -> Outcome {
        self.client
            .session()
            .pipes()
            .delete_pipe(DeletePipeRequest { name: name.to_owned(), ..Default::default() })
            .await?;
        Ok(())
    }

    /// Waits until the source is empty, and returns the records per second from the first call to the last.
    async fn rate(&self, receiver: &Receiver, mut is_empty: impl FnMut() -> Outcome<bool>) -> Outcome<f64> {
        wait::until_every(POLL, "an empty source", DRAIN_LIMIT, async || Ok(is_empty()?.then_some(()))).await?;
        let times: Vec<u64> = receiver.records()?.iter().map(|it| it.time_us).collect();
        ensure!(times.len() >= self.records, "only {} records arrived", times.len());
        let took_us = times.iter().max().zip(times.iter().min()).map_or(0, |(last, first)| last - first);
        Ok(self.records as f64 * 1e6 / took_us as f64)
    }

    fn start_bento(&self, bento: &Path, server: &nats::Server, name: &str, receiver: &Receiver) -> Outcome<Running> {
        let (home, url) = (self.nodes.home(), format!("nats://{}", server.address()));
        let tls = json!({"enabled": true, "root_cas_file": self.nodes.node(1)?.pki().join("authority.pem")});
        // A push consumer, because Bento pulls one message at a time, which is slower.
        let config = json!({
            "http": {"enabled": false},
            "input": {"nats_jetstream": {"urls": [url], "stream": "EVENTS", "durable": name, "bind": true}},
            "output": {"http_client": {"url": receiver.url("/ok"), "verb": "POST", "max_in_flight": 32, "tls": tls}},
        });
        let push = json!({"deliver_subject": format!("to.{name}"), "max_ack_pending": 1_024});
        server.add_consumer(name, &push)?;
        let path = home.join(format!("{name}.yaml"));
        std::fs::write(&path, config.to_string())?;
        Ok(Running(Command::new(bento.join("bento")).arg("-c").arg(path).stdout(Stdio::null()).spawn()?))
    }

    async fn beside_bento(&self) -> Outcome {
        let (bento, proxy, mut out) = (installed("bento")?, Proxy::start()?, io::stdout());
        let server = nats::Server::start(proxy.address(), &installed("nats")?, "", json!({"headers": true}))?;
        server.produce(&(0..self.records as u64).map(|seed| order(seed, 1_024)).collect::<Vec<_>>())?;
        let source = CreatePipeRequest {
            connection_arn: self.client.connection("nats", Method::None(NoAuthorization {})).await?,
            plaintext: true,
            stream: "EVENTS".to_owned(),
            input_template: "<$.data>".to_owned(),
            ..pipe("", (&format!("nats://{}", server.address()), ""), &self.role)
        };
        writeln!(out, "| NATS to a webhook | pipe, records/s | Bento, records/s | ratio |\n|---|---|---|---|")?;
        let mut ratios = Vec::new();
        for round in 1..=ROUNDS {
            let name = format!("pipe{round}");
            server.add_consumer(&name, &json!({"max_ack_pending": 1_024}))?;
            let receiver =
                self.to_webhook(&name, CreatePipeRequest { consumer: name.clone(), ..source.clone() }).await?;
            let own = self.rate(&receiver, || Ok(server.unacknowledged(&name)? == 0)).await?;
            self.delete(&name).await?;
            let name = format!("bento{round}");
            let receiver = self.receiver(&name)?;
            let _running = self.start_bento(&bento, &server, &name, &receiver)?;
            let other = self.rate(&receiver, || Ok(server.unacknowledged(&name)? == 0)).await?;
            writeln!(out, "| round {round} | {own:.0} | {other:.0} | {:.2} |", own / other)?;
            ratios.push(own / other);
        }
        Ok(writeln!(out, "| median | | | {:.2} |\n", median(ratios))?)
    }

    async fn outbox_rates(&self, server: &postgres::Server, source: &CreatePipeRequest) -> Outcome {
        let rows = format!(
            "SELECT 'k' || n % 1000, 'shop', 'Order', $q${}$q$ FROM generate_series(1, {}) n",
            order(1, 1_024),
            self.records
        );
        let fill = || server.run(&format!("VACUUM bascule_outbox; {INSERT} {rows}"));
        let mut session = server.session()?;
        let mut is_empty = || Ok(session.run("SELECT EXISTS (SELECT FROM bascule_outbox)")? == "f");
        fill()?;
        let receiver = self.to_webhook("drain", source.clone()).await?;
        let to_webhook = self.rate(&receiver, &mut is_empty).await?;
        self.delete("drain").await?;
        fill()?;
        self.client.archive("all", "default", "").await?;
        let began = Instant::now();
        self.client
            .create_pipe(CreatePipeRequest { name: "bus".into(), target: bus_arn("default"), ..source.clone() })
            .await?;
        wait::until_every(POLL / 4, "an empty outbox", DRAIN_LIMIT, async || Ok(is_empty()?.then_some(()))).await?;
        let to_bus = self.records as f64 / began.elapsed().as_secs_f64();
        self.delete("bus").await?;
        Ok(writeln!(
            io::stdout(),
            "Outbox with 1,000 keys: {to_webhook:.0} rows/s to a webhook, {to_bus:.0} to a bus with an archive."
        )?)
    }

    /// The time is taken before the statement is sent, so it includes the commit.
    async fn outbox_delay(&self, server: &postgres::Server, source: &CreatePipeRequest) -> Outcome {
        let (receiver, mut session) = (self.to_webhook("delay", source.clone()).await?, server.session()?);
        self.client.pipe_until("delay", |it| it.health() == PipeHealth::Ok).await?;
        let mut ticks = tokio::time::interval(Duration::from_millis(10));
        for _ in 0..TIMED_COMMITS {
            ticks.tick().await;
            session.run(&format!(r#"{INSERT} VALUES (NULL, 'shop', 'Order', '{{"us":{}}}')"#, now_us()))?;
        }
        self.client.pipe_until("delay", |it| it.delivered >= TIMED_COMMITS.into()).await?;
        let mut delays = Vec::new();
        for call in receiver.records()? {
            delays.push(call.time_us - serde_json::from_str::<Value>(&call.body)?["us"].as_u64().context("no time")?);
        }
        delays.sort_unstable();
        let [p50, p99] = [50, 99].map(|percent| delays[delays.len() * percent / 100] as f64 / 1e3);
        writeln!(io::stdout(), "From a commit to the webhook, at 100 a second: p50 {p50:.1} ms, p99 {p99:.1} ms.")?;
        self.delete("delay").await
    }

    /// Returns the share of a core that all nodes use, in percent.
    async fn idle_percent(&self) -> Outcome<f64> {
        let used = || {
            self.nodes.numbers().into_iter().map(|it| self.nodes.node(it)?.processor_time()).sum::<Outcome<Duration>>()
        };
        let before = used()?;
        wait::let_pass(IDLE_TIME, "the nodes are measured").await;
        Ok((used()? - before).as_secs_f64() * 100.0 / IDLE_TIME.as_secs_f64())
    }

    async fn idle_cost(&self, server: &postgres::Server, outbox: &CreatePipeRequest) -> Outcome {
        let without = self.idle_percent().await?;
        for number in 0..IDLE_PIPES {
            let name = format!("idle{number}");
            let source = if number % 2 == 0 {
                server.run(&OutboxTable::parse(&name)?.definition("app")?)?;
                CreatePipeRequest { table: name.clone(), ..outbox.clone() }
            } else {
                pipe("", (&self.client.queue(&name).await?, ""), &self.role)
            };
            self.client
                .create_pipe(CreatePipeRequest { name: name.clone(), target: bus_arn("default"), ..source })
                .await?;
            self.client.pipe_until(&name, |it| it.health() == PipeHealth::Ok).await?;
        }
        let with = self.idle_percent().await?;
        for number in 0..IDLE_PIPES {
            self.delete(&format!("idle{number}")).await?;
        }
        let each = (with - without) / IDLE_PIPES as f64;
        Ok(writeln!(
            io::stdout(),
            "Idle, in percent of a core: {without:.1} without pipes, {with:.1} with {IDLE_PIPES} from outboxes and queues, {each:.2} for each."
        )?)
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let records = std::env::args().skip(1).find_map(|word| word.parse().ok()).unwrap_or(DEFAULT_RECORDS);
    let nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
    // The first receiver issues the certificate that all of them use.
    drop(nodes.receiver()?);
    let client = nodes.client(1).await?;
    let bench = Bench { role: client.pipe_role("pipes").await?, nodes, client, records };
    bench.beside_bento().await?;
    let server = postgres::Server::start(&installed("postgres")?, postgres::Settings::default())?;
    server.run(&OutboxTable::parse(OutboxTable::DEFAULT)?.definition("app")?)?;
    let outbox = CreatePipeRequest {
        connection_arn: bench.client.connection("postgres", login("app", "secret")).await?,
        plaintext: true,
        input_template: "<$.detail>".to_owned(),
        ..pipe("", (&server.url(), ""), &bench.role)
    };
    // This comes before the large runs to a bus, after which the nodes have work for a while.
    bench.idle_cost(&server, &outbox).await?;
    bench.outbox_delay(&server, &outbox).await?;
    bench.outbox_rates(&server, &outbox).await?;
    bench.nodes.end()
}
