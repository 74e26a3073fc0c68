//! Tests the Kafka source against Apache Kafka, without a daemon, so that each fetch and commit can be checked.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_egress::{Egress, Outbound, Security};
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::arn::Arn;
use bascule_model::connection::{Auth, Connection, Secret};
use bascule_model::name::{ConnectionName, TargetId};
use bascule_model::target::Target;
use bascule_pki::client::{Roots, outbound};
use bascule_targets::adapter::{AdapterPorts, SinkSetup, Tokens};
use bascule_targets::kind::CallLimits;
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source::{Content, Fetch, Handle, Record, Source, SourceKind, SourceSetup};
use bascule_tests::chance::SystemAmbient;
use bascule_tests::peers::kafka::PASSWORD;
use bascule_tests::peers::kafka::commands::{Command, NewRecord};
use bascule_tests::peers::kafka::real::Broker;
use bascule_tests::peers::proxy::{FORWARD, Mode, Proxy};
use bascule_tests::peers::{self, Peer};
use bascule_tests::tasks::Tasks;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, skip};
use serde_json::{Value, json};

struct NoTokens;

impl Tokens for NoTokens {
    fn role_token<'a>(&'a self, _: &'a str) -> PortFuture<'a, Result<Secret, AttemptOutcome>> {
        Box::pin(async { Err(AttemptOutcome::Cancelled) })
    }

    fn bearer(&self) -> PortFuture<'_, Result<Option<Secret>, AttemptOutcome>> {
        Box::pin(async { Ok(None) })
    }

    fn rejected(&self) {}
}

/// A broker behind its proxy. In this file, each topic is read by the group of the same name.
pub(super) struct Kafka {
    pub(super) broker: Broker,
    pub(super) proxy: Proxy,
}

impl Kafka {
    pub(super) fn start(test: &str) -> Outcome<Option<Self>> {
        let Some(installed) = peers::installed("kafka") else {
            skip(&format!("pipes::{test}"), "`./x test --long` installs the peer")?;
            return Ok(None);
        };
        let proxy = Proxy::start()?;
        let broker = Broker::start(proxy.address(), &installed, None)?;
        proxy.forward_to(broker.address());
        Ok(Some(Self { broker, proxy }))
    }

    async fn open(&self, topic: &str, starts_at_end: bool) -> Outcome<Box<dyn Source>> {
        let clock: Arc<dyn Clock> = Arc::new(SystemAmbient);
        let (roots, rules) = (outbound(Roots::System, &clock)?, Egress::new(vec!["127.0.0.1/32".to_owned()])?);
        let outbound = Outbound::new(roots, rules, Arc::clone(&clock), Arc::new(Tasks));
        let ports = AdapterPorts { outbound, clock, entropy: Arc::new(SystemAmbient), lent: None };
        let connection = Connection {
            name: ConnectionName::parse("kafka")?,
            description: String::new(),
            auth: Auth::Basic { user: "app".to_owned(), password: Secret::new(PASSWORD.to_owned()) },
            parameters: Vec::new(),
            tls: Default::default(),
        };
        let login = SinkSetup {
            account: Default::default(),
            target: Target::new(
                TargetId::parse("unused")?,
                Arn::parse("Arn", "arn:aws:sqs:eu-west-1:111122223333:unused")?,
            )?,
            connection,
            destination: None,
            security: Security::Plaintext,
            limits: CallLimits { timeout: WAIT_TIMEOUT, ..CallLimits::SINGLE },
            tokens: Arc::new(NoTokens),
            shared: Default::default(),
        };
        let (topic, group, sasl_mechanism) = (topic.to_owned(), topic.to_owned(), Default::default());
        let kind = SourceKind::Kafka { topic, group, starts_at_end, sasl_mechanism, sasl_extensions: Vec::new() };
        let addresses = vec![self.proxy.address().to_string().parse()?];
        Ok(bascule_adapters::sources::opener(&ports)(SourceSetup { login, name: String::new(), addresses, kind })
            .await?)
    }

    async fn refusal(&self, topic: &str) -> String {
        self.open(topic, false).await.err().map(|error| error.to_string()).unwrap_or_default()
    }

    pub(super) fn run(&self, command: Command<'_>) -> Outcome {
        self.broker.run(&command).map(drop)
    }

    /// Stores one batch with each word of `values`.
    fn send(&self, topic: &str, partition: u32, transaction: &str, values: &str) -> Outcome {
        let records: Vec<_> = values.split(' ').map(|value| new(partition, value, 0)).collect();
        self.run(Command::Send { topic, codec: "none", transaction, records: &records })
    }

    async fn until_no_lag(&self, topic: &str, source: &dyn Source) -> Outcome {
        wait::until("the group has no lag", WAIT_TIMEOUT, async || {
            ensure!(fetch(source, 1).await?.is_empty());
            Ok((self.broker.run(&Command::Lag { topic, group: topic })? == 0).then_some(()))
        })
        .await?;
        ensure!(source.backlog().await?.records == 0);
        Ok(())
    }
}

pub(super) fn new(partition: u32, value: &str, padding: usize) -> NewRecord {
    NewRecord { partition: Some(partition), value: Some(value.to_owned()), padding, ..NewRecord::default() }
}

async fn fetch(source: &dyn Source, limit: usize) -> Outcome<Vec<Record>> {
    Ok(source.fetch(&Fetch { limit, wait: Duration::from_millis(200), paused: BTreeSet::new() }).await?)
}

/// Fetches `count` records, and sorts them by partition.
async fn read(source: &dyn Source, count: usize) -> Outcome<Vec<Record>> {
    let mut records = Vec::new();
    let read = wait::until("the records arrive", WAIT_TIMEOUT, async || {
        records.extend(fetch(source, count - records.len()).await?);
        Ok((records.len() == count).then_some(()))
    });
    read.await.with_context(|| format!("{} of {count} records", records.len()))?;
    records.sort_by(|one, other| one.group.cmp(&other.group));
    Ok(records)
}

/// Reads and confirms the records with the words of `expected`.
async fn expect(source: &dyn Source, expected: &str) -> Outcome {
    let records = read(source, expected.split(' ').count()).await?;
    assert_eq!(values(&records), expected);
    Ok(source.confirm(&handles(&records)).await?)
}

async fn failure(source: &dyn Source) -> Outcome<String> {
    let failed = async || Ok(fetch(source, 1).await.err().map(|error| error.to_string()));
    wait::until("the source fails", 2 * WAIT_TIMEOUT, failed).await
}

fn handles(records: &[Record]) -> Vec<Handle> {
    records.iter().map(|record| record.handle).collect()
}

fn values(records: &[Record]) -> String {
    let value = |record: &Record| match &record.content {
        Content::Read { body: Some(body), .. } => String::from_utf8_lossy(body.trim_ascii_end()).into_owned(),
        Content::Read { body: None, .. } => "null".to_owned(),
        Content::Unreadable(why) => format!("({}: {})", record.name, why.split('.').next().unwrap_or_default()),
    };
    records.iter().map(value).collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn real_codecs_transactions_and_offsets() -> Outcome {
    let Some(kafka) = Kafka::start("kafka_source::real_codecs_transactions_and_offsets")? else { return Ok(()) };
    let topic = "orders";
    kafka.run(Command::Create { topic, leaders: &[1, 1] })?;
    kafka.send(topic, 0, "", "old")?;
    drop(kafka.open(topic, true).await?);
    kafka.send(topic, 0, "", "a b c")?;
    let source = kafka.open(topic, true).await?;
    let records = read(&*source, 3).await?;
    assert_eq!((values(&records).as_str(), source.backlog().await?.records), ("a b c", 3));
    source.confirm(&handles(&records[..1])).await?;
    source.release(&handles(&records[2..])).await?;
    assert_eq!(read(&*source, 1).await?[0].identity, records[2].identity);
    drop(source);
    let source = &*kafka.open(topic, true).await?;
    expect(source, "b c").await?;

    let headers = vec![("trace".to_owned(), "a\u{e9}".to_owned())];
    let tombstone = NewRecord { key: Some("order".to_owned()), value: None, headers, ..new(1, "", 0) };
    kafka.run(Command::Send { topic, codec: "none", transaction: "", records: &[tombstone] })?;
    let records = read(source, 1).await?;
    let Content::Read { fields, body: None, .. } = &records[0].content else { anyhow::bail!(values(&records)) };
    let expected = json!({
        "eventSource": "SelfManagedKafka", "bootstrapServers": kafka.proxy.address(), "eventSourceKey": "orders-1",
        "topic": topic, "partition": 1, "offset": 0, "timestamp": records[0].created.context("no time")?.0,
        "timestampType": "CREATE_TIME", "key": "b3JkZXI=", "headers": [{"trace": [97, -61, -87]}],
    });
    assert_eq!(serde_json::from_str::<Value>(fields)?, expected);
    source.confirm(&handles(&records)).await?;

    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let words: Vec<_> = (0..3_000).map(|number| format!("{codec}{number}")).collect();
        let records: Vec<_> = words.iter().zip(0..).map(|(word, number)| new(number / 1_500, word, 1_000)).collect();
        kafka.run(Command::Send { topic, codec, transaction: "", records: &records })?;
        expect(source, &words.join(" ")).await?;
    }

    kafka.send(topic, 0, "late", "d e")?;
    kafka.send(topic, 0, "aborted", "never")?;
    kafka.send(topic, 1, "aborted", "never never")?;
    kafka.send(topic, 0, "", "f")?;
    kafka.run(Command::End { transaction: "aborted", commits: false })?;
    kafka.send(topic, 1, "", "g")?;
    expect(source, "g").await?;
    kafka.run(Command::End { transaction: "late", commits: true })?;
    expect(source, "d e f").await?;
    kafka.send(topic, 1, "last", "never")?;
    kafka.run(Command::End { transaction: "last", commits: false })?;
    kafka.until_no_lag(topic, source).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_damage_and_loss_are_named_and_never_skipped() -> Outcome {
    let Some(kafka) = Kafka::start("kafka_source::real_damage_and_loss_are_named_and_never_skipped")? else {
        return Ok(());
    };
    let topic = "bad";
    kafka.run(Command::Create { topic, leaders: &[1; 5] })?;
    for (partition, codec, padding) in
        [(0, "none", 0), (1, "none", 2 << 20), (2, "none", 18 << 20), (3, "zstd", 33 << 20)]
    {
        kafka.run(Command::Send { topic, codec, transaction: "", records: &[new(partition, "first", padding)] })?;
    }
    kafka.send(topic, 0, "", "second")?;
    kafka.send(topic, 4, "", "good")?;
    File::options().write(true).open(kafka.broker.log_file(topic, 0))?.write_all_at(b"X", 68)?;
    let source = kafka.open(topic, false).await?;
    let expected = "(bad-0-0: its batch does not match its checksum) (bad-1-0: its value exceeds 1048576 bytes) \
                    (bad-2-0: its batch exceeds 16777216 bytes) \
                    (bad-3-0: its batch unpacks to more than 33554432 bytes) good";
    for _ in 0..2 {
        let records = read(&*source, 5).await?;
        assert_eq!(values(&records), expected);
        source.release(&handles(&records)).await?;
    }
    drop(source);
    (0..4).try_for_each(|partition| kafka.run(Command::Reset { topic, group: topic, partition, offset: 1 }))?;
    expect(&*kafka.open(topic, false).await?, "second good").await?;

    kafka.send(topic, 4, "", "lost kept")?;
    let source = kafka.open(topic, false).await?;
    let open = handles(&read(&*source, 2).await?);
    kafka.run(Command::DeleteBefore { topic, partition: 4, offset: 2 })?;
    source.release(&open).await?;
    for error in [failure(&*source).await?, kafka.refusal(topic).await] {
        ensure!(error.contains("may be lost: partition 4") && error.contains("bad:4 --reset-offsets"), "{error}");
    }
    drop(source);
    kafka.run(Command::Reset { topic, group: topic, partition: 4, offset: 2 })?;
    expect(&*kafka.open(topic, false).await?, "kept").await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_rights_and_groups() -> Outcome {
    let Some(kafka) = Kafka::start("kafka_source::real_rights_and_groups")? else { return Ok(()) };
    let topic = "orders";
    assert!(kafka.refusal(topic).await.contains("the topic does not exist"));
    kafka.run(Command::Create { topic, leaders: &[1] })?;
    kafka.send(topic, 0, "", "a")?;
    for (command, expected) in [
        (Command::Allow { topic: "", group: "" }, "Allow the connection's user to read the topic"),
        (Command::Allow { topic, group: "" }, "Allow the connection's user to read the group"),
    ] {
        kafka.run(command)?;
        let refusal = kafka.refusal(topic).await;
        ensure!(refusal.contains(expected), "{refusal}");
    }
    kafka.run(Command::Allow { topic, group: topic })?;
    expect(&*kafka.open(topic, false).await?, "a").await?;
    kafka.run(Command::Join { topic, group: topic })?;
    let refusal = kafka.refusal(topic).await;
    ensure!(refusal.contains("other consumers use this group"), "{refusal}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn real_brokers_fail_alone_and_partitions_move_and_grow() -> Outcome {
    let Some(kafka) = Kafka::start("kafka_source::real_brokers_fail_alone_and_partitions_move_and_grow")? else {
        return Ok(());
    };
    let (topic, second) = ("orders", Proxy::start()?);
    let port = kafka.broker.run(&Command::AddBroker { front: second.address() })?;
    second.forward_to(([127, 0, 0, 1], u16::try_from(port)?).into());
    kafka.run(Command::Create { topic, leaders: &[1, 2] })?;
    let source = &*kafka.open(topic, true).await?;
    for mode in [Mode::Slow, Mode::Dead, Mode::Garbage, Mode::Endless] {
        second.set(mode);
        kafka.send(topic, 1, "", "held")?;
        kafka.send(topic, 0, "", "free")?;
        expect(source, "free").await?;
        second.set(FORWARD);
        expect(source, "held").await?;
    }
    kafka.run(Command::Move { topic, partition: 1, leader: 1 })?;
    kafka.run(Command::Grow { topic, partitions: 3 })?;
    kafka.send(topic, 1, "", "moved")?;
    kafka.send(topic, 2, "", "new")?;
    expect(source, "moved new").await?;
    kafka.until_no_lag(topic, source).await?;
    second.set(Mode::Dead);
    kafka.proxy.set(Mode::Dead);
    let error = failure(source).await?;
    ensure!(error.contains("Kafka broker 127.0.0.1:"), "{error}");
    Ok(())
}
