//! Pipes from a real RabbitMQ.

use bascule_api::v1::{CreatePipeRequest, PipeHealth, StopPipeRequest};
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::rabbitmq::Server;
use bascule_tests::peers::{self, Peer};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, skip};
use serde_json::json;

use super::brokers::{self, NOT_INSTALLED, blocked};
use super::kit::{self, Feeder};

const QUEUE: &str = "piped";

struct RabbitMq(Server);

impl RabbitMq {
    /// The user `reader` has no rights yet.
    fn start() -> Outcome<Option<Self>> {
        let Some(installed) = peers::installed("rabbitmq") else {
            skip("pipes::rabbitmq", NOT_INSTALLED)?;
            return Ok(None);
        };
        // Only targets use the address of a proxy.
        let server = Server::with_message_limit(([127, 0, 0, 1], 0).into(), &installed, &[], 8 << 20)?;
        server.add_user("reader", "")?;
        Ok(Some(Self(server)))
    }

    fn allow_reading(&self) -> Outcome {
        self.0.call("PUT", "permissions/%2F/reader", &json!({"configure": "", "write": "", "read": QUEUE})).map(drop)
    }

    fn on_queue(&self, method: &str, arguments: &serde_json::Value) -> Outcome {
        self.0.call(method, &format!("queues/%2F/{QUEUE}"), &json!({"durable": true, "arguments": arguments})).map(drop)
    }

    async fn source(&self, client: &Client) -> Outcome<CreatePipeRequest> {
        let source = brokers::source(client, format!("amqp://{}", self.0.address()), "reader").await?;
        Ok(CreatePipeRequest { queue: QUEUE.to_owned(), ..source })
    }

    /// Stops a pipe, and waits until the queue has this many messages and no consumer.
    async fn is_left_with(&self, client: &Client, pipe: &str, messages: u32) -> Outcome {
        client.session().pipes().stop_pipe(StopPipeRequest { name: pipe.to_owned(), ..Default::default() }).await?;
        wait::until("the rest", WAIT_TIMEOUT, async || Ok((self.0.counts(QUEUE)? == (messages, 0)).then_some(()))).await
    }
}

impl Feeder for RabbitMq {
    const PAYLOAD: &'static str = "data";
    const IS_EXACT: bool = false;

    async fn feed(&mut self, _: &Client, records: &[(String, String)]) -> Outcome {
        self.0.produce(QUEUE, &records.iter().map(|(_, body)| body).collect::<Vec<_>>())
    }

    async fn restart(&mut self) -> Outcome {
        self.0.restart()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trouble_is_named_and_failing_messages_outlast_the_delivery_limit() -> Outcome {
    let Some(rabbitmq) = RabbitMq::start()? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    rabbitmq.on_queue("PUT", &json!({}))?;
    brokers::pipe_to_webhook(&client, &receiver, rabbitmq.source(&client).await?, "$.data.status").await?;
    client.pipe_until("p", |it| it.last_error.contains("the permission `read`")).await?;
    rabbitmq.allow_reading()?;
    wait::until("a consumer", WAIT_TIMEOUT, async || Ok((rabbitmq.0.counts(QUEUE)?.1 == 1).then_some(()))).await?;
    rabbitmq.on_queue("DELETE", &json!({}))?;
    blocked(&client, "Create queue `piped`").await?;
    rabbitmq.on_queue("PUT", &json!({"x-queue-type": "quorum", "x-delivery-limit": 2}))?;
    client.pipe_until("p", |it| it.health() == PipeHealth::Ok).await?;

    rabbitmq.0.produce(QUEUE, &brokers::mixed_messages())?;
    let record = brokers::only_the_bad_messages_wait(&client, &receiver).await?;
    let properties = &record["basicProperties"];
    let found = json!([record["eventSource"], record["eventSourceKey"], record["redelivered"], record["data"]]);
    assert_eq!(found, json!(["aws:rmq", "piped::/", false, "eyJzdGF0dXMiOjUwMH0="]));
    let found = json!([properties["messageId"], properties["headers"]["color"], properties["bodySize"]]);
    assert_eq!(found, json!(["same", {"bytes": b"red"}, 14]));
    assert_eq!(rabbitmq.0.counts(QUEUE)?, (0, 2), "the prefetch has grown");

    brokers::a_repaired_pipe_gets_the_refused_message(&client, &receiver).await?;
    rabbitmq.is_left_with(&client, "p", 1).await?;
    daemon.end()
}

/// All messages have the same id, so a bus that told them apart only by that would lose some.
#[tokio::test(flavor = "multi_thread")]
async fn a_queue_loses_nothing_through_kills_and_restarts() -> Outcome {
    let Some(mut rabbitmq) = RabbitMq::start()? else { return Ok(()) };
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
    rabbitmq.on_queue("PUT", &json!({}))?;
    rabbitmq.allow_reading()?;
    let source = rabbitmq.source(&nodes.client(1).await?).await?;
    kit::endure(&mut nodes, source, &mut rabbitmq).await?;
    rabbitmq.is_left_with(&nodes.client(1).await?, "endurance", 0).await?;
    nodes.end()
}
