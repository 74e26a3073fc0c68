//! Pipes that read Apache Kafka. `kafka_source` tests the source alone, in more cases.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    CreateConnectionRequest, CreatePipeRequest, PipeFilter, PipeFilterCriteria, PipeHealth, StartPipeRequest,
    StopPipeRequest,
};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::Peer;
use bascule_tests::peers::kafka::commands::{Command, NewRecord};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use serde_json::{Value, json};

use super::kafka_source::{Kafka, new};
use super::kit::{self, Feeder};

const TOPIC: &str = "orders";
const GROUP: &str = "pipe";
const CODECS: [&str; 5] = ["gzip", "snappy", "lz4", "zstd", "none"];

/// Creates the topic with three partitions, and the connection. Returns the settings of a pipe that reads it.
async fn source(kafka: &Kafka, client: &Client) -> Outcome<CreatePipeRequest> {
    kafka.run(Command::Create { topic: TOPIC, leaders: &[1; 3] })?;
    let authorization = Some(kafka.broker.setup().connection);
    let request = CreateConnectionRequest { name: "kafka".to_owned(), authorization, ..Default::default() };
    let connection = client.session().connections().create_connection(request).await?.into_inner().connection;
    Ok(CreatePipeRequest {
        source: format!("kafka://{}", kafka.proxy.address()),
        connection_arn: connection.context("an answer without the connection")?.arn,
        plaintext: true,
        topic: TOPIC.to_owned(),
        consumer_group: GROUP.to_owned(),
        ..Default::default()
    })
}

async fn until_no_lag(kafka: &Kafka) -> Outcome {
    let lag = Command::Lag { topic: TOPIC, group: GROUP };
    wait::until("the group has no lag", WAIT_TIMEOUT, async || Ok((kafka.broker.run(&lag)? == 0).then_some(()))).await
}

async fn arrives(client: &Client) -> Outcome<Value> {
    let found = client.drain_at_least("out", 1).await?;
    ensure!(found.len() == 1, "{found:?}");
    Ok(serde_json::from_str(&found[0].body)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn real_records_are_filtered_and_neither_an_oversized_nor_a_lost_one_is_skipped() -> Outcome {
    let test = "kafka::real_records_are_filtered_and_neither_an_oversized_nor_a_lost_one_is_skipped";
    let Some(kafka) = Kafka::start(test)? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let filters = vec![PipeFilter { pattern: json!({"value": {"keep": [true]}}).to_string() }];
    let pipe = CreatePipeRequest {
        name: "p".to_owned(),
        target: client.queue("out").await?,
        role_arn: client.pipe_role("p").await?,
        filter_criteria: Some(PipeFilterCriteria { filters }),
        dead_letter_queue_arn: client.queue("failed").await?,
        maximum_retry_attempts: Some(0),
        ..source(&kafka, &client).await?
    };
    client.create_pipe(pipe).await?;
    let kept = r#"{"keep":true}"#;
    let records = &[new(0, kept, 2 << 20), new(0, kept, 0), new(1, "{}", 0), new(1, kept, 0)];
    kafka.run(Command::Send { topic: TOPIC, codec: "zstd", transaction: "", records })?;
    let found = arrives(&client).await?;
    let shown = json!([found["eventSource"], found["eventSourceKey"], found["offset"], found["value"]]);
    assert_eq!(shown, json!(["SelfManagedKafka", "orders-1", 1, "eyJrZWVwIjp0cnVlfQ=="]));
    let status = client.pipe_until("p", |it| it.failing_records.iter().any(|it| it.attempts > 1)).await?;
    let failing = &status.failing_records[0];
    ensure!(
        failing.name == "orders-0-0" && failing.error.contains("orders:0 --reset-offsets --to-offset 1"),
        "{status:?}"
    );
    assert_eq!(client.drain("failed").await?, []);

    kafka.run(Command::DeleteBefore { topic: TOPIC, partition: 0, offset: 1 })?;
    client.pipe_until("p", |it| it.health() == PipeHealth::Blocked && it.problem.contains("may be lost")).await?;
    let mut pipes = client.session().pipes();
    pipes.stop_pipe(StopPipeRequest { name: "p".to_owned(), ..Default::default() }).await?;
    client.pipe_until("p", |it| it.health() == PipeHealth::Stopped).await?;
    kafka.run(Command::Reset { topic: TOPIC, group: GROUP, partition: 0, offset: 1 })?;
    pipes.start_pipe(StartPipeRequest { name: "p".to_owned(), ..Default::default() }).await?;
    assert_eq!(arrives(&client).await?["eventSourceKey"], "orders-0");
    until_no_lag(&kafka).await?;
    daemon.end()
}

/// Stores each round in a transaction, after an aborted one with the same records.
struct Producer<'a> {
    kafka: &'a Kafka,
    round: usize,
}

impl Feeder for Producer<'_> {
    const PAYLOAD: &'static str = "value";
    const IS_EXACT: bool = true;

    async fn feed(&mut self, _: &Client, records: &[(String, String)]) -> Outcome {
        let record = |(key, value): &(String, String)| NewRecord {
            key: Some(key.clone()),
            value: Some(value.clone()),
            ..NewRecord::default()
        };
        let (all, codec): (Vec<_>, _) = (records.iter().map(record).collect(), CODECS[self.round % CODECS.len()]);
        self.round += 1;
        for (records, commits) in [(&all[..all.len().min(100)], false), (&all[..], true)] {
            self.kafka.run(Command::Send { topic: TOPIC, codec, transaction: "feed", records })?;
            self.kafka.run(Command::End { transaction: "feed", commits })?;
        }
        Ok(())
    }

    async fn restart(&mut self) -> Outcome {
        self.kafka.broker.restart()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn real_records_reach_a_bus_once_and_in_order_through_kills() -> Outcome {
    let test = "kafka::real_records_reach_a_bus_once_and_in_order_through_kills";
    let Some(kafka) = Kafka::start(test)? else { return Ok(()) };
    // In network namespaces, the nodes could not reach the broker.
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
    let source = source(&kafka, &nodes.client(1).await?).await?;
    let ended = kit::endure(&mut nodes, source, &mut Producer { kafka: &kafka, round: 0 }).await;
    // This tells a fault of the pipe from one of the broker, which is killed too.
    let committed = kafka.broker.run(&Command::Count { topic: TOPIC })?;
    let log = kafka.broker.warnings();
    ensure!(committed == kit::size().0, "Kafka itself has {committed} committed records. The pipe: {ended:?}\n{log}");
    ended?;
    until_no_lag(&kafka).await?;
    nodes.end()
}
