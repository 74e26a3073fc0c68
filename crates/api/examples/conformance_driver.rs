//! Lets the conformance suite use the Rust client. `clients/conformance/README.md` has the protocol.

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bascule_api::client::consumer::ConsumeOptions;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::failure::{Backoff, Failure};
use bascule_api::client::reminder::When;
use bascule_api::client::retry::Repeat;
use bascule_api::client::subscription::{Following, Message, Subscription};
use bascule_api::client::{Client, Deadlines, Session};
use bascule_api::error::Error;
use bascule_api::reasons::Reason;
use bascule_api::v1::{DescribeQueueRequest, PutEventsRequest, PutEventsRequestEntry, QueueMessage};
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Status;

type Fatal = Box<dyn std::error::Error + Send + Sync>;

struct Driver {
    endpoints: Endpoints,
    deadlines: Deadlines,
    subscription: Option<Subscription>,
    /// The messages from `receive`, by receipt handle.
    received: HashMap<String, Message>,
    consumer: JoinSet<Result<(), Error>>,
    stop: Arc<Notify>,
    /// The messages for which a handler was started.
    handled: watch::Sender<Vec<Value>>,
}

impl Driver {
    async fn answer(&mut self, request: &Value) -> Result<Value, Error> {
        match text(request, "op").as_str() {
            "put" => Box::pin(put(&self.endpoints, request)).await,
            "describe_queue" => Box::pin(describe_queue(&self.endpoints, request)).await,
            "subscribe" => {
                let following = Following {
                    queue_name: text(request, "queue"),
                    credits: number(request, "credits"),
                    visibility_timeout: request["visibility_timeout"]
                        .is_u64()
                        .then(|| number(request, "visibility_timeout")),
                };
                self.subscription = Some(Box::pin(self.endpoints.subscribe(following)).await?);
                Ok(json!({}))
            }
            "receive" => {
                let wait = Duration::from_millis(u64::from(number(request, "wait_ms")));
                let message = timeout(wait, self.subscription()?.receive()).await.ok().transpose()?;
                let answer = json!({ "message": message.as_deref().map(shown) });
                self.received.extend(message.map(|it| (it.receipt_handle.clone(), it)));
                Ok(answer)
            }
            "retry_after" | "give_up" => Box::pin(self.fail(request)).await,
            "remind" => {
                let after = When::After(millis(request, "delay_ms"));
                let when =
                    if request["at_ms"].is_null() { after } else { When::At(UNIX_EPOCH + millis(request, "at_ms")) };
                let (queue, name, body) = (text(request, "queue"), text(request, "name"), text(request, "body"));
                Client::new(self.endpoints.clone()).remind(&queue, &name, when, body).await?;
                Ok(json!({}))
            }
            "cancel_reminder" => {
                let (queue, name) = (text(request, "queue"), text(request, "name"));
                let existed = Client::new(self.endpoints.clone()).cancel_reminder(&queue, &name).await?;
                Ok(json!({ "existed": existed }))
            }
            "consume" => {
                self.consume(request);
                Ok(json!({}))
            }
            "handled" => Ok(json!({ "messages": *self.handled.borrow() })),
            op @ ("stop" | "join") => {
                if op == "stop" {
                    self.stop.notify_one();
                }
                let ended = self.consumer.join_next().await.and_then(Result::ok);
                ended.ok_or_else(|| Status::failed_precondition("there is no consumer"))??;
                Ok(json!({}))
            }
            "close" => {
                if let Some(subscription) = self.subscription.take() {
                    Box::pin(subscription.close()).await?;
                }
                Ok(json!({}))
            }
            _ => {
                let deadline_ms = self.deadlines.call_ms;
                let settled = timeout(Duration::from_millis(deadline_ms), Box::pin(self.settle(request))).await;
                let error_code = settled.unwrap_or(Err(Error::Deadline { deadline_ms }))?;
                Ok(json!({ "error_code": error_code }))
            }
        }
    }

    fn subscription(&mut self) -> Result<&mut Subscription, Error> {
        Ok(self.subscription.as_mut().ok_or_else(|| Status::failed_precondition("there is no subscription"))?)
    }

    async fn settle(&mut self, request: &Value) -> Result<String, Error> {
        let (handles, seconds) = (vec![text(request, "receipt_handle")], number(request, "seconds"));
        let subscription = self.subscription()?;
        match text(request, "op").as_str() {
            "ack" => subscription.ack(handles).await?,
            "nack" => subscription.nack(handles, seconds).await?,
            _ => subscription.extend(handles, seconds).await?,
        }
        Ok(subscription.settled().await?.into_iter().map(|result| result.error_code).collect())
    }

    async fn fail(&self, request: &Value) -> Result<Value, Error> {
        let message = self.received.get(&text(request, "receipt_handle"));
        let message = message.ok_or_else(|| Status::failed_precondition("no message has this receipt handle"))?;
        let reason = text(request, "reason");
        let reported = match text(request, "op").as_str() {
            "give_up" => message.give_up(&reason).await,
            _ => message.retry_after(millis(request, "delay_ms"), &reason).await,
        };
        match reported {
            Ok(_) => Ok(json!({ "error_code": "" })),
            Err(Error::Refused(refusal)) => Ok(json!({ "error_code": refusal.reason.name() })),
            Err(error) => Err(error),
        }
    }

    fn consume(&mut self, request: &Value) {
        let (time, backoff) = (|key: &str| millis(request, key), &request["backoff"]);
        let options = ConsumeOptions {
            concurrency: number(request, "concurrency"),
            max_extension: time("max_extension_ms"),
            drain_timeout: time("drain_ms"),
            backoff: backoff
                .is_object()
                .then(|| Backoff { initial: millis(backoff, "initial_ms"), max: millis(backoff, "max_ms") }),
            ..ConsumeOptions::default()
        };
        let (handled, pause) = (self.handled.clone(), time("handler_ms"));
        let handler = move |message: QueueMessage| {
            handled.send_modify(|all| all.push(shown(&message)));
            async move {
                tokio::time::sleep(pause).await;
                if message.receive_count == 1 { obey(&message.body) } else { Ok(()) }
            }
        };
        let (endpoints, queue, stop) = (self.endpoints.clone(), text(request, "queue"), Arc::new(Notify::new()));
        self.stop = Arc::clone(&stop);
        self.consumer.spawn(async move {
            endpoints.consume_reporting(&queue, options, handler, stop.notified()).await.map(drop)
        });
    }
}

fn obey(body: &str) -> Result<(), Failure> {
    if let Some(ms) = body.strip_prefix("retry ").and_then(|ms| ms.parse().ok()) {
        return Err(Failure::retry_after(Duration::from_millis(ms), "the message asked for a retry"));
    }
    match body {
        "fail" => Err(io::Error::other("the message asked for a failure").into()),
        "fail long" => Err(io::Error::other("😀".repeat(2_000)).into()),
        "give up" => Err(Failure::give_up("the message asked to give up")),
        _ => Ok(()),
    }
}

fn shown(message: &QueueMessage) -> Value {
    json!({
        "body": message.body,
        "receipt_handle": message.receipt_handle,
        "receive_count": message.receive_count,
        "event_id": message.event_id,
        "last_error": message.last_error,
    })
}

async fn put(endpoints: &Endpoints, request: &Value) -> Result<Value, Error> {
    let entries = request["entries"].as_array().into_iter().flatten().map(|entry| PutEventsRequestEntry {
        source: text(entry, "source"),
        detail_type: text(entry, "detail_type"),
        detail: text(entry, "detail"),
        event_bus_name: text(entry, "event_bus_name"),
        ..PutEventsRequestEntry::default()
    });
    let request = PutEventsRequest { entries: entries.collect(), ..PutEventsRequest::default() };
    let response = Box::pin(endpoints.put_events(&request)).await?;
    let results: Vec<Value> = response
        .entries
        .iter()
        .map(|it| json!({ "event_id": it.event_id, "error_code": it.error_code, "error_message": it.error_message }))
        .collect();
    Ok(json!({ "failed_entry_count": response.failed_entry_count, "entries": results }))
}

async fn describe_queue(endpoints: &Endpoints, request: &Value) -> Result<Value, Error> {
    let request = DescribeQueueRequest { queue_name: text(request, "queue"), ..DescribeQueueRequest::default() };
    let call = endpoints.call(Repeat::Freely, request, |session: Session, request| async move {
        session.queues().describe_queue(request).await
    });
    let arn = Box::pin(call).await?.queue.map(|queue| queue.arn).unwrap_or_default();
    Ok(json!({ "arn": arn }))
}

fn text(object: &Value, key: &str) -> String {
    object[key].as_str().unwrap_or_default().to_owned()
}

fn millis(object: &Value, key: &str) -> Duration {
    Duration::from_millis(object[key].as_u64().unwrap_or_default())
}

fn number(object: &Value, key: &str) -> u32 {
    object[key].as_u64().and_then(|value| u32::try_from(value).ok()).unwrap_or_default()
}

fn failure(error: &Error) -> Value {
    let (kind, reason, unknown) = match error {
        Error::Refused(refusal) => {
            let reason = refusal.reason;
            let unknown = matches!(reason, Reason::OutcomeUnknown | Reason::DeadlineExceeded | Reason::Cancelled);
            ("refused", reason.name(), unknown)
        }
        Error::Unreachable { .. } | Error::Silent { .. } => ("unreachable", "", false),
        Error::Deadline { .. } => ("deadline", "", true),
        Error::Foreign { .. } => ("transport", "", true),
        _ => ("context", "", false),
    };
    json!({ "error": { "kind": kind, "reason": reason, "message": error.to_string(), "outcome_unknown": unknown } })
}

#[tokio::main]
async fn main() -> Result<(), Fatal> {
    let given: Vec<String> = std::env::args().skip(1).collect();
    let [file, attempt_ms, call_ms] = given.as_slice() else {
        return Err("usage: conformance_driver CONTEXT_FILE ATTEMPT_MS CALL_MS".into());
    };
    let deadlines = Deadlines { attempt_ms: attempt_ms.parse()?, call_ms: call_ms.parse()? };
    let endpoints = match Client::from_context(file) {
        Ok(client) => client.endpoints().clone().with_deadlines(deadlines),
        Err(error) => {
            let error =
                json!({ "kind": "context", "reason": "", "message": error.to_string(), "outcome_unknown": false });
            writeln!(io::stdout(), "{}", json!({ "error": error }))?;
            return Err("the context cannot be used".into());
        }
    };
    let mut driver = Driver {
        endpoints,
        deadlines,
        subscription: None,
        received: HashMap::new(),
        consumer: JoinSet::new(),
        stop: Arc::default(),
        handled: watch::Sender::default(),
    };
    writeln!(io::stdout(), "{{}}")?;
    let mut line = String::new();
    // Blocking here stalls no connection, because those run on the runtime's other threads.
    while io::stdin().read_line(&mut line)? > 0 {
        let request: Value = serde_json::from_str(&line)?;
        let answer = Box::pin(driver.answer(&request)).await.unwrap_or_else(|error| failure(&error));
        writeln!(io::stdout(), "{answer}")?;
        line.clear();
    }
    if let Some(subscription) = driver.subscription {
        let _ = timeout(Duration::from_secs(5), subscription.close()).await;
    }
    Ok(())
}
