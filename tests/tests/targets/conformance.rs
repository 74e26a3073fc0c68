//! Runs the same cases against every kind of outside target, and counts arrivals at the peer.
//!
//! The cases are success, throttling, refusal, and a peer that is slow, dead, garbled or never ends its reply. A proxy
//! in front of the peer causes the last four.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::TargetDelivery;
use bascule_api::v1::{CallSettings, PutEventsRequestEntry, Target};
use bascule_tests::client::{Client, entry, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::peers::proxy::{FORWARD, Mode, Proxy};
use bascule_tests::peers::{self, Arrival, Behaviour, KINDS, Peer, Reachable, Setup};
use bascule_tests::principals::{self, TestPrincipals};
use bascule_tests::receiver::Receiver;
use bascule_tests::{Outcome, skip, wait};
use futures_util::future::try_join_all;

/// With this, a kind delivers only if it makes its connections for the target's account.
const FOR_THE_OPERATOR: &str = "delivery.allow_private=127.0.0.0/8 account=000000000000,::1/128 account=000000000000";

/// Long enough for several retries of a peer on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
const TIMEOUT_MS: u32 = 3_000;
/// More than one batch of SQS, SNS or a bus.
const EVENTS: usize = 25;
/// Far less than an endless reply would fill within the timeout.
const MEMORY_GROWTH_LIMIT_BYTES: u64 = 200 * 1_048_576;

/// One target on a rule of its own.
struct Case<'a> {
    client: &'a Client,
    to: &'a Reachable,
    control_index: u64,
}

impl<'a> Case<'a> {
    async fn new(client: &'a Client, to: &'a Reachable, target: Target) -> Outcome<Self> {
        let call_settings = Some(CallSettings { timeout_ms: Some(TIMEOUT_MS), ..CallSettings::default() });
        client.rule("", to.name, &format!(r#"{{"source":["{}"]}}"#, to.name)).await?;
        let control_index = client.targets("", to.name, vec![Target { call_settings, ..target }]).await?;
        Ok(Self { client, to, control_index })
    }

    async fn put(&self, marks: &[String]) -> Outcome {
        let event = |mark: &String| {
            let [traceparent, tracestate, _] = trace_of(mark);
            let detail = format!(r#"{{"mark":"{mark}","text":"<&+% \"é\\ 😀"}}"#);
            PutEventsRequestEntry { traceparent, tracestate, ..entry(self.to.name, "put", &detail) }
        };
        for marks in marks.chunks(10) {
            let entries: Vec<PutEventsRequestEntry> = marks.iter().map(event).collect();
            let answer = self.client.try_put_after(self.control_index, entries).await?;
            ensure!(answer.failed_entry_count == 0, "{answer:?}");
        }
        Ok(())
    }

    async fn status(&self) -> Outcome<TargetDelivery> {
        self.client.deliveries("", self.to.name).await?.pop().context("the rule has no target")
    }

    async fn until(&self, what: &str, holds: impl Fn(&TargetDelivery) -> bool) -> Outcome<TargetDelivery> {
        let probe = async || Ok(Some(self.status().await?).filter(&holds));
        match wait::until_every(wait::LONG_PAUSE, what, LIMIT, probe).await {
            Err(error) => Err(error.context(format!("{:?}", self.status().await?))),
            found => found,
        }
    }

    async fn success(&self) -> Outcome {
        let marks: Vec<String> = (0..EVENTS).map(|nth| format!("ok-{nth}")).collect();
        self.put(&marks).await?;
        self.until("all are delivered", |it| it.delivered == EVENTS as u64).await?;
        let arrivals = self.to.peer.arrivals()?;
        let arrived: BTreeSet<String> = arrivals.iter().map(Arrival::mark).collect();
        ensure!(arrived == marks.into_iter().collect(), "arrived: {arrived:?}");
        for arrival in arrivals {
            let event: serde_json::Value = serde_json::from_slice(&arrival.body)?;
            ensure!(event["detail"]["text"] == "<&+% \"é\\ 😀", "the text was changed: {event}");
        }
        Ok(())
    }

    /// An event fails while `stage(true)` holds, and arrives after `stage(false)`.
    async fn retried(&self, mark: &str, stage: impl Fn(bool) -> Outcome) -> Outcome {
        let before = self.status().await?;
        stage(true)?;
        self.put(&[mark.to_owned()]).await?;
        let has_failed =
            |it: &TargetDelivery| it.last_error_time.is_some() && it.last_error_time != before.last_error_time;
        let failed = self.until(&format!("{mark}: an attempt fails"), has_failed).await?;
        ensure!((failed.delivered, failed.dead_lettered) == (before.delivered, 0), "{mark}: {failed:?}");
        stage(false)?;
        self.until(&format!("{mark}: the retry succeeds"), |it| it.delivered == before.delivered + 1).await?;
        ensure!(self.to.marks()?.iter().any(|it| it == mark), "{mark}: counted as delivered, but the peer lacks it");
        Ok(())
    }

    /// Each event has arrived with its own trace context, in the form that its kind takes.
    fn traced(&self) -> Outcome {
        for arrival in self.to.peer.arrivals()? {
            let (mark, found) = (arrival.mark(), arrival.trace);
            let [traceparent, tracestate, xray] = trace_of(&mark);
            let is_expected = match self.to.name {
                // Only the call has a header, which a batch of several events cannot use.
                "kinesis" if mark.starts_with("ok-") => found == [xray] || found == [""],
                "lambda" | "states" | "sqs" | "sqs-fifo" | "kinesis" | "apigateway" | "awsbus" => found == [xray],
                _ => found == [traceparent, tracestate],
            };
            ensure!(is_expected, "{mark} arrived with the trace context {found:?}");
        }
        Ok(())
    }

    async fn refused(&self) -> Outcome {
        self.to.peer.behave(Behaviour::Refuse)?;
        if self.to.name == "rabbitmq" {
            // An open channel remembers its permissions.
            self.to.proxy.set(Mode::Dead);
            self.to.proxy.set(FORWARD);
        }
        self.put(&["refused".to_owned()]).await?;
        self.until("a dead letter", |it| it.dead_lettered == 1 && it.pending == 0).await?;
        Ok(())
    }

    /// The peer's words in its refusal are only for those who may read events.
    async fn withheld_from(&self, watcher: &Client) -> Outcome {
        let whole = self.status().await?.last_error_message;
        let shown = watcher.deliveries("", self.to.name).await?.pop().context("no target")?.last_error_message;
        let (before, after) = shown.split_once("[withheld]").with_context(|| format!("all is shown: {shown}"))?;
        ensure!(whole != shown && whole.starts_with(before) && whole.ends_with(after), "`{whole}` and `{shown}`");
        Ok(())
    }

    async fn run(&self, has_delivery_id: bool) -> Outcome {
        let Reachable { proxy, peer, .. } = self.to;
        self.success().await?;
        self.retried("throttled", |on| peer.behave(if on { Behaviour::Throttle } else { Behaviour::Accept })).await?;
        for mode in [Mode::Slow, Mode::Dead, Mode::Garbage, Mode::Endless] {
            let stage = |on| {
                proxy.set(if on { mode } else { FORWARD });
                Ok(())
            };
            self.retried(&format!("{mode:?}"), stage).await?;
        }
        if has_delivery_id {
            one_id_per_event(&peer.arrivals()?)?;
        }
        self.refused().await
    }
}

/// The `traceparent`, `tracestate` and X-Ray form of the event with this mark.
fn trace_of(mark: &str) -> [String; 3] {
    let span = mark.bytes().fold(1_u64, |span, byte| span.wrapping_mul(257).wrapping_add(byte.into()));
    [
        format!("00-0123456789abcdef0123456789abcdef-{span:016x}-01"),
        format!("mark={mark},text=a &+%\"b"),
        format!("Root=1-01234567-89abcdef0123456789abcdef;Parent={span:016x};Sampled=1"),
    ]
}

/// Repeats of an event have the same id, and different events have different ones.
fn one_id_per_event(arrivals: &[Arrival]) -> Outcome {
    let pairs: BTreeSet<_> = arrivals.iter().map(|it| (it.mark(), it.deduplication_id.clone())).collect();
    let marks: BTreeSet<_> = pairs.iter().map(|(mark, _)| mark).collect();
    let ids: BTreeSet<_> = pairs.iter().filter_map(|(_, id)| id.as_ref()).collect();
    ensure!(marks.len() == pairs.len() && ids.len() == pairs.len(), "{pairs:?}");
    Ok(())
}

/// Runs all cases for the kinds of one real program, or for all fakes.
async fn conforms(program: Option<&str>) -> Outcome {
    let path = program.and_then(peers::installed);
    if let Some(program) = program.filter(|_| path.is_none()) {
        return Ok(skip(&format!("targets::conformance::real_{program}"), "`./x test --long` installs the peer")?);
    }
    let kinds: Vec<_> = KINDS.iter().filter(|kind| program.is_none_or(|program| kind.program == program)).collect();
    ensure!(!kinds.is_empty(), "no kind uses {program:?}");
    let all = kinds.iter().map(|kind| kind.start(path.as_deref())).collect::<Outcome<Vec<_>>>()?;
    let daemon = Daemon::start(&Options::small().set(FOR_THE_OPERATOR))?;
    let client = &Client::operator(&daemon).await?;
    let watcher =
        &TestPrincipals::of(&daemon).await?.user("watcher", &principals::allow("bascule:Describe*", "*")).await?;
    let memory = daemon.rss_bytes()?;
    let runs = kinds.iter().zip(&all).map(|(kind, to)| async move {
        let run = async {
            let case = Case::new(client, to, to.create(client).await?).await?;
            case.run(kind.has_delivery_id).await?;
            if program.is_none() { case.withheld_from(watcher).await.and_then(|()| case.traced()) } else { Ok(()) }
        };
        run.await.with_context(|| format!("kind `{}`", kind.name))
    });
    try_join_all(runs).await?;
    let growth = daemon.rss_bytes()?.saturating_sub(memory);
    ensure!(growth < MEMORY_GROWTH_LIMIT_BYTES, "the node grew by {growth} bytes");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_against_its_fake() -> Outcome {
    conforms(None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_moto() -> Outcome {
    conforms(Some("moto")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_kafka() -> Outcome {
    conforms(Some("kafka")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_nats() -> Outcome {
    conforms(Some("nats")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_rabbitmq() -> Outcome {
    conforms(Some("rabbitmq")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_grpc() -> Outcome {
    conforms(Some("grpc")).await
}

/// The peer of an API destination. It is not in `KINDS`, because it needs the daemon's certificate.
struct Webhook(Receiver);

impl Peer for Webhook {
    fn address(&self) -> SocketAddr {
        self.0.address()
    }

    fn setup(&self) -> Setup {
        Setup::default()
    }

    fn behave(&self, behaviour: Behaviour) -> Outcome {
        let like = match behaviour {
            Behaviour::Accept => "/ok",
            Behaviour::Throttle => "/status/429",
            Behaviour::Refuse => "/status/400",
        };
        self.0.behave("/ok", like)
    }

    fn arrivals(&self) -> Outcome<Vec<Arrival>> {
        let accepted = self.0.records()?.into_iter().filter(|record| record.is_accepted());
        let arrivals = accepted.map(|it| {
            let trace = peers::w3c_trace(|name| it.headers.get(name).cloned());
            Arrival { body: it.body.into(), key: None, deduplication_id: Some(it.webhook_id), trace }
        });
        Ok(arrivals.collect())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks() -> Outcome {
    let daemon = Daemon::start(&Options::small().set(FOR_THE_OPERATOR))?;
    let client = Client::operator(&daemon).await?;
    let to = Reachable { name: "webhook", proxy: Proxy::start()?, peer: Box::new(Webhook(Receiver::start(&daemon)?)) };
    to.proxy.forward_to(to.peer.address());
    let arn = client.destination(to.name, &format!("https://{}/ok", to.proxy.address()), signing()).await?;
    let case = Case::new(&client, &to, target("t", &arn)).await?;
    case.run(true).await?;
    case.traced()?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_kind_connects_to_a_forbidden_address() -> Outcome {
    let for_others = "delivery.allow_private=127.0.0.2/32,127.0.0.0/8 account=111111111111,127.0.0.0/8 port=1";
    let daemon = Daemon::start(&Options::small().set(for_others))?;
    let client = Client::operator(&daemon).await?;
    for kind in KINDS {
        let to = kind.start(None)?;
        let case = Case::new(&client, &to, to.create(&client).await?).await?;
        case.put(&["forbidden".to_owned()]).await?;
        let status = case.until(kind.name, |it| !it.last_error_code.is_empty()).await?;
        ensure!(status.last_error_message.contains("`delivery.allow_private`"), "{}: {status:?}", kind.name);
        ensure!(to.proxy.accepted() == 0, "`{}` connected", kind.name);
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_cannot_use_the_open_connection_of_another() -> Outcome {
    let daemon = Daemon::start(&Options::small().set(FOR_THE_OPERATOR))?;
    let (principals, receiver) = (TestPrincipals::of(&daemon).await?, Receiver::start(&daemon)?);
    let member = principals.account("111111111111", "").await?;
    for (client, is_allowed) in [(principals.operator(), true), (&member, false)] {
        client.webhook("hook", r#"{"source":["shop"]}"#, &receiver.url("/ok")).await?;
        client.put_one(bascule_tests::client::entry("shop", "order", "{}")).await?;
        let ended = async || {
            let is_refused = client.deliveries("", "hook").await?[0].last_error_message.contains("allow_private");
            Ok(if is_allowed { !receiver.at("/ok")?.is_empty() } else { is_refused }.then_some(()))
        };
        wait::until("the first attempt ends", wait::WAIT_TIMEOUT, ended).await?;
    }
    ensure!(receiver.at("/ok")?.len() == 1);
    Ok(())
}
