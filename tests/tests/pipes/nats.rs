//! Pipes from a real NATS server.

use bascule_api::v1::{CreatePipeRequest, PipeHealth};
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::nats::Server;
use bascule_tests::peers::proxy::Proxy;
use bascule_tests::peers::{self, Peer};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, skip};
use serde_json::json;

use super::brokers::{self, NOT_INSTALLED, blocked};
use super::kit::{self, Feeder};
use crate::providers::setup::cli;

/// `app` has only the rights that the guide names.
const CONFIG: &str = r#"
max_payload: 8MB
authorization { users: [
  { user: admin, password: secret }
  { user: app, password: secret, permissions: {
    subscribe: "_INBOX.>"
    publish: ["$JS.API.CONSUMER.INFO.EVENTS.c", "$JS.API.CONSUMER.MSG.NEXT.EVENTS.c", "$JS.ACK.>"]
  } }
] }"#;
const SECOND_NS: u64 = 1_000_000_000;

/// The proxy keeps the address through restarts.
struct Nats {
    server: Server,
    proxy: Proxy,
}

impl Nats {
    fn start() -> Outcome<Option<Self>> {
        let Some(installed) = peers::installed("nats") else {
            skip("pipes::nats", NOT_INSTALLED)?;
            return Ok(None);
        };
        let proxy = Proxy::start()?;
        let server = Server::start(
            proxy.address(),
            &installed,
            CONFIG,
            json!({"user": "admin", "pass": "secret", "headers": true}),
        )?;
        proxy.forward_to(server.address());
        Ok(Some(Self { server, proxy }))
    }

    fn restart_with(&mut self, config: &str) -> Outcome {
        self.server.restart(config)?;
        self.proxy.forward_to(self.server.address());
        Ok(())
    }

    async fn source(&self, client: &Client) -> Outcome<CreatePipeRequest> {
        let source = brokers::source(client, format!("nats://{}", self.proxy.address()), "app").await?;
        Ok(CreatePipeRequest { stream: "EVENTS".to_owned(), consumer: "c".to_owned(), ..source })
    }
}

impl Feeder for Nats {
    const PAYLOAD: &'static str = "data";
    const IS_EXACT: bool = false;

    async fn feed(&mut self, _: &Client, records: &[(String, String)]) -> Outcome {
        self.server.produce(&records.iter().map(|(_, body)| body).collect::<Vec<_>>())
    }

    async fn restart(&mut self) -> Outcome {
        self.restart_with(CONFIG)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_messages_outlast_ack_wait_without_another_delivery() -> Outcome {
    let Some(nats) = Nats::start()? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    nats.server.add_consumer("c", &json!({"ack_wait": 2 * SECOND_NS, "max_batch": 64}))?;
    let messages = brokers::mixed_messages();
    nats.server.produce(&messages)?;
    brokers::pipe_to_webhook(&client, &receiver, nats.source(&client).await?, "$.data.status").await?;

    let record = brokers::only_the_bad_messages_wait(&client, &receiver).await?;
    let expected = json!({
        "eventSource": "nats", "eventSourceARN": format!("nats://{}", nats.proxy.address()), "stream": "EVENTS",
        "subject": "events.piped", "sequence": 1, "timestamp": nats.server.stored()?[0].0.0,
        "headers": {"Color": ["red"]}, "data": "eyJzdGF0dXMiOjUwMH0=",
    });
    assert_eq!(record, expected);
    assert_eq!(nats.server.consumer("INFO", "c")?["delivered"]["consumer_seq"], messages.len());

    brokers::a_repaired_pipe_gets_the_refused_message(&client, &receiver).await?;
    assert_eq!(nats.server.unacknowledged("c")?, 1);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_the_streams_limit_has_deleted_are_counted() -> Outcome {
    let Some(nats) = Nats::start()? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    nats.server.add_consumer("c", &json!({}))?;
    nats.server.limit_messages(3)?;
    nats.server.produce(&["1"])?;
    brokers::pipe_to_webhook(&client, &receiver, nats.source(&client).await?, "200").await?;
    client.pipe_until("p", |it| it.delivered == 1 && it.backlog == Some(0)).await?;
    cli(&daemon, "pipe stop p")?;
    let is_away = async || Ok((nats.server.consumer("INFO", "c")?["num_waiting"] == 0).then_some(()));
    until("the pipe has left", WAIT_TIMEOUT, is_away).await?;
    nats.server.produce(&["2", "3", "4", "5", "6", "7", "8"])?;
    cli(&daemon, "pipe start p")?;
    client.pipe_until("p", |it| it.delivered == 3 && it.problem.contains("deleted at least 4 of")).await?;
    let is_counted = |(name, count): (&String, &f64)| name.contains("deleted_unread") && count.to_string() == "4";
    assert!(daemon.metrics()?.iter().any(is_counted));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_of_a_paused_consumer_has_an_age() -> Outcome {
    let Some(nats) = Nats::start()? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    nats.server.add_consumer("c", &json!({"pause_until": "2200-01-01T00:00:00Z"}))?;
    nats.server.produce(&["1"])?;
    brokers::pipe_to_webhook(&client, &receiver, nats.source(&client).await?, "200").await?;
    client.pipe_until("p", |it| it.backlog == Some(1) && it.oldest_record_time.is_some()).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_consumer_and_a_missing_right_are_named() -> Outcome {
    let Some(mut nats) = Nats::start()? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    brokers::pipe_to_webhook(&client, &receiver, nats.source(&client).await?, "200").await?;
    blocked(&client, "stream `EVENTS` has no consumer `c`").await?;
    for (config, words) in
        [(json!({"deliver_subject": "pushed"}), "push consumer"), (json!({"ack_policy": "all"}), "`ack_policy`")]
    {
        nats.server.add_consumer("c", &config)?;
        blocked(&client, words).await?;
        nats.server.consumer("DELETE", "c")?;
    }
    nats.restart_with(&CONFIG.replace(r#", "$JS.ACK.>""#, ""))?;
    nats.server.add_consumer("c", &json!({"ack_wait": SECOND_NS}))?;
    nats.server.produce(&["1"])?;
    client.pipe_until("p", |it| it.last_error.contains("Allow the user to")).await?;
    assert_eq!(nats.server.unacknowledged("c")?, 1);

    nats.restart_with(CONFIG)?;
    client.pipe_until("p", |it| it.health() == PipeHealth::Ok && it.backlog == Some(0)).await?;
    assert_eq!((receiver.records()?.len(), nats.server.unacknowledged("c")?), (1, 0));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_loses_nothing_through_kills_and_restarts() -> Outcome {
    let Some(mut nats) = Nats::start()? else { return Ok(()) };
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
    nats.server.add_consumer("c", &json!({"ack_wait": 2 * SECOND_NS}))?;
    let source = nats.source(&nodes.client(1).await?).await?;
    kit::endure(&mut nodes, source, &mut nats).await?;
    assert_eq!(nats.server.unacknowledged("c")?, 0);
    nodes.end()
}
