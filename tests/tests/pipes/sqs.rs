//! Pipes from Amazon SQS, which moto plays behind a server that checks signatures.

use anyhow::ensure;
use bascule_api::v1::{CreatePipeRequest, PipeHealth};
use bascule_tests::client::{Client, signing};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::aws::{Resource, SQS, SQS_FIFO, Server};
use bascule_tests::peers::proxy::{FORWARD, Mode, Proxy};
use bascule_tests::peers::{self, Behaviour, Peer};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, skip};
use serde_json::{Value, json};

use super::brokers::{self, NOT_INSTALLED, blocked};
use super::kit::{self, Feeder};

struct Sqs<const IS_FIFO: bool> {
    server: Server,
    proxy: Proxy,
}

impl<const IS_FIFO: bool> Sqs<IS_FIFO> {
    const QUEUE: Resource = if IS_FIFO { SQS_FIFO } else { SQS };

    fn start() -> Outcome<Option<Self>> {
        let Some(program) = peers::installed("moto") else {
            skip("pipes::sqs", NOT_INSTALLED)?;
            return Ok(None);
        };
        let proxy = Proxy::start()?;
        let server = Server::with_moto(Self::QUEUE, proxy.address(), &program)?;
        server.call_queue("SetQueueAttributes", json!({"Attributes": {"VisibilityTimeout": "3"}}))?;
        proxy.forward_to(server.address());
        Ok(Some(Self { server, proxy }))
    }

    async fn source(&self, client: &Client) -> Outcome<CreatePipeRequest> {
        brokers::connection(client, "aws", self.server.setup().connection).await?;
        Ok(CreatePipeRequest { source: Self::QUEUE.arn(), ..Default::default() })
    }

    /// Sends messages, each with its group and body.
    fn send(&self, messages: &[(String, String)]) -> Outcome {
        let entry = |(at, (group, body)): (usize, &(String, String))| {
            let attributes = json!({"color": {"DataType": "String", "StringValue": "red"}});
            let mut entry = json!({"Id": at.to_string(), "MessageBody": body, "MessageAttributes": attributes});
            if IS_FIFO {
                entry["MessageGroupId"] = group.as_str().into();
                entry["MessageDeduplicationId"] = bascule_model::order::content_id(body.as_bytes()).into();
            }
            entry
        };
        for some in messages.chunks(10) {
            let entries: Vec<Value> = some.iter().enumerate().map(entry).collect();
            let reply = self.server.call_queue("SendMessageBatch", json!({"Entries": entries}))?;
            ensure!(reply["Successful"].as_array().map(Vec::len) == Some(some.len()), "{reply}");
        }
        Ok(())
    }

    async fn endure() -> Outcome {
        let Some(mut sqs) = Self::start()? else { return Ok(()) };
        let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
        let source = sqs.source(&nodes.client(1).await?).await?;
        kit::endure(&mut nodes, source, &mut sqs).await?;
        nodes.end()
    }
}

impl<const IS_FIFO: bool> Feeder for Sqs<IS_FIFO> {
    const PAYLOAD: &'static str = "body";
    const IS_EXACT: bool = IS_FIFO;

    /// Each call of moto looks at all messages of the queue, so that is kept short.
    async fn feed(&mut self, _: &Client, records: &[(String, String)]) -> Outcome {
        for some in records.chunks(100) {
            wait::until_every(LONG_PAUSE, "a short queue", 4 * WAIT_TIMEOUT, async || {
                let names = ["ApproximateNumberOfMessages"];
                let reply = self.server.call_queue("GetQueueAttributes", json!({"AttributeNames": names}))?;
                let count: u32 = reply["Attributes"][names[0]].as_str().unwrap_or_default().parse()?;
                Ok((count <= 100).then_some(()))
            })
            .await?;
            self.send(some)?;
        }
        Ok(())
    }

    /// Moto keeps nothing over a restart, so only its connections are cut.
    async fn restart(&mut self) -> Outcome {
        [Mode::Dead, FORWARD].into_iter().for_each(|mode| self.proxy.set(mode));
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_target_gets_a_message_once_and_without_its_receipt_handle() -> Outcome {
    let Some(sqs) = Sqs::<false>::start()? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let target = client.destination("hook", &receiver.url("/slow/4000"), signing()).await?;
    let (name, role_arn) = ("p".to_owned(), client.pipe_role("r").await?);
    sqs.send(&[(String::new(), "1".to_owned())])?;
    client.create_pipe(CreatePipeRequest { name, target, role_arn, ..sqs.source(&client).await? }).await?;
    client.pipe_until("p", |it| it.delivered == 1 && it.backlog == Some(0)).await?;
    let calls = receiver.records()?;
    let record: Value = serde_json::from_str(&calls[0].body)?;
    let found = ["eventSourceARN", "awsRegion", "body", "md5OfBody", "receiptHandle"].map(|member| &record[member]);
    assert_eq!(found, [&SQS.arn(), SQS.region, "1", "c4ca4238a0b923820dcc509a6f75849b", ""]);
    let found =
        [&record["attributes"]["ApproximateReceiveCount"], &record["messageAttributes"]["color"]["stringValue"]];
    assert_eq!((found.map(Value::as_str), calls.len()), ([Some("1"), Some("red")], 1));
    let is_renewal = |target: &str| target == "AmazonSQS.ChangeMessageVisibilityBatch";
    assert!(sqs.server.state().requests.iter().any(|it| is_renewal(it.header("x-amz-target"))));

    sqs.server.behave(Behaviour::Refuse)?;
    blocked(&client, "Create the queue").await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_message_returns_to_the_queue_and_holds_back_only_its_group() -> Outcome {
    let Some(sqs) = Sqs::<true>::start()? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let message = |name: &str, status: u16| (name[..1].to_owned(), json!({"name": name, "status": status}).to_string());
    sqs.send(&[message("a1", 500), message("a2", 200), message("b1", 200), message("b2", 200)])?;
    brokers::pipe_to_webhook(&client, &receiver, sqs.source(&client).await?, "$.body.status").await?;
    let status = client.pipe_until("p", |it| it.delivered == 2 && it.failed_attempts >= 2).await?;
    assert_eq!(status.health(), PipeHealth::Retrying);
    let attribute = |path: &str, name: &str| -> Outcome<Vec<Value>> {
        let records = receiver.at(path)?.into_iter().map(|call| serde_json::from_str::<Value>(&call.body));
        records.map(|record| Ok(record?["attributes"][name].clone())).collect()
    };
    assert_eq!(attribute("/status/500", "ApproximateReceiveCount")?[..2], ["1", "2"]);
    assert_eq!(attribute("/status/200", "MessageGroupId")?, ["b", "b"]);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standard_queue_loses_nothing_through_kills_and_cut_connections() -> Outcome {
    Sqs::<false>::endure().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fifo_queue_reaches_a_bus_once_and_in_order_through_kills_and_cut_connections() -> Outcome {
    Sqs::<true>::endure().await
}
