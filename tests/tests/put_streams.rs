//! Tests streamed puts: each message is authorized and limited like a call, and the publisher loses and repeats nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::publisher::Publisher;
use bascule_api::v1::stream_events_response::Result as PutResult;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry, StreamEventsRequest, StreamEventsResponse};
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow, trust};
use bascule_tests::{Outcome, wait};
use futures_util::future::try_join_all;
use futures_util::stream;
use tokio::sync::mpsc;
use tonic::{Request, Status, Streaming};

const DEFAULT_BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/default";
const PATTERN: &str = r#"{"source":["shop"]}"#;
const TIMEOUT: Duration = Duration::from_secs(60);

struct PutStream {
    requests: mpsc::Sender<StreamEventsRequest>,
    responses: Streaming<StreamEventsResponse>,
}

impl PutStream {
    async fn open(client: &Client) -> Outcome<Self> {
        let (requests, mut unsent) = mpsc::channel(1_000);
        let mut request = Request::new(stream::poll_fn(move |cx| unsent.poll_recv(cx)));
        request.set_timeout(TIMEOUT);
        Ok(Self { requests, responses: client.session().event_streams().stream_events(request).await?.into_inner() })
    }

    /// Sends one put. Returns its error reason, or an empty text if it was accepted.
    async fn put(&mut self, request: StreamEventsRequest) -> Outcome<String> {
        // If the stream has ended, the response side has the reason.
        let _ = self.requests.send(request).await;
        let response = match self.responses.message().await {
            Ok(response) => response.context("the stream ended")?,
            Err(status) => return Ok(format!("ended: {}", reason(&status))),
        };
        Ok(match response.result.context("no result")? {
            PutResult::Put(put) => put.entries[0].error_code.clone(),
            PutResult::Failure(it) => reason(&Status::with_details(it.code.into(), it.message, it.details.into())),
        })
    }
}

fn to_bus(bus: &str) -> StreamEventsRequest {
    let entries = vec![PutEventsRequestEntry { event_bus_name: bus.to_owned(), ..entry("shop", "sold", "{}") }];
    let put = Some(PutEventsRequest { entries, ..PutEventsRequest::default() });
    StreamEventsRequest { sequence: 0, put, timeout_ms: 30_000 }
}

async fn queued_ids(client: &Client, count: usize) -> Outcome<BTreeSet<String>> {
    let mut messages = client.drain_at_least("inbox", count).await?;
    messages.extend(client.drain("inbox").await?);
    let mut ids = BTreeSet::new();
    for message in messages {
        let event: serde_json::Value = serde_json::from_str(&message.body)?;
        ids.insert(event["id"].as_str().context("no id")?.to_owned());
    }
    Ok(ids)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_is_authorized_and_validated() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    operator.bus("other").await?;
    let rights = allow("events:PutEvents", DEFAULT_BUS);
    let role = operator.role("shop", &trust(r#"{"AWS":"000000000000"}"#), &rights).await?;
    for client in [principals.user("shop", &rights).await?, operator.assume(&role, "night").await?] {
        assert_eq!(PutStream::open(&client).await?.put(to_bus("other")).await?, "ended: ACCESS_DENIED");
        let mut stream = PutStream::open(&client).await?;
        for (request, expected) in [
            (to_bus(""), ""),
            (to_bus("other"), "ACCESS_DENIED"),
            (StreamEventsRequest { timeout_ms: 0, ..to_bus("") }, "DEADLINE_MISSING"),
            (StreamEventsRequest { put: None, ..to_bus("") }, "VALIDATION_FAILED"),
            (to_bus(""), ""),
        ] {
            assert_eq!(stream.put(request).await?, expected);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawn_right_refuses_the_next_message_and_ends_the_stream() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let user = principals.user("shop", &allow("events:PutEvents", DEFAULT_BUS)).await?;
    let (mut busy, mut idle) = (PutStream::open(&user).await?, PutStream::open(&user).await?);
    assert_eq!([busy.put(to_bus("")).await?, idle.put(to_bus("")).await?], ["", ""]);
    principals.operator().allow("shop", &allow("sqs:ListQueues", "*")).await?;
    ensure!(busy.put(to_bus("")).await?.ends_with("ACCESS_DENIED"));
    assert_eq!(reason(&idle.responses.message().await.unwrap_err()), "ACCESS_DENIED");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rate_limits_count_each_message() -> Outcome {
    for setting in ["limits.principal_calls_per_second=5", "limits.bus_events_per_second=5"] {
        let daemon = Daemon::start(&Options::default().set(setting))?;
        let mut stream = PutStream::open(&Client::operator(&daemon).await?).await?;
        let mut outcomes = BTreeSet::new();
        for _ in 0..200 {
            outcomes.insert(stream.put(to_bus("")).await?);
        }
        assert_eq!(Vec::from_iter(outcomes), ["", "THROTTLED"], "{setting}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_node_stores_exactly_the_puts_that_it_answered() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    let (mut stream, mut accepted) = (PutStream::open(&client).await?, BTreeSet::new());
    for _ in 0..500 {
        stream.requests.send(to_bus("")).await?;
    }
    let status = loop {
        match stream.responses.message().await.map(|response| response.and_then(|it| it.result)) {
            Ok(Some(PutResult::Put(put))) if put.failed_entry_count == 0 => {
                accepted.insert(put.entries[0].event_id.clone());
                if accepted.len() == 1 {
                    daemon.ask_to_stop()?;
                }
            }
            Ok(Some(_)) => {}
            Ok(None) => bail!("the stream ended without a reason"),
            Err(status) => break status,
        }
    };
    assert_eq!(reason(&status), "DRAINING");
    drop(stream);
    daemon.await_exit()?;
    daemon.start_again()?;
    assert_eq!(queued_ids(&Client::operator(&daemon).await?, accepted.len()).await?, accepted);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn publisher_streams_and_falls_back_to_calls_without_duplicates() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    operator.queued("inbox", PATTERN).await?;
    let context = principals.user_by(operator, "shop", &allow("events:PutEvents", DEFAULT_BUS)).await?;
    let endpoints = Endpoints::new(&[context], Arc::new(SystemAmbient), Arc::new(SystemAmbient))?;
    let open_streams = async |count: f64| {
        wait::until("the number of open streams", TIMEOUT, async || {
            let is_ours = |name: &str| name.starts_with("bascule_streams") && name.contains("StreamEvents");
            Ok(daemon.metrics()?.into_iter().find(|(name, value)| is_ours(name) && *value == count))
        })
        .await
    };
    let mut accepted = BTreeSet::new();
    // A denied entry in the first message ends the stream.
    for (first_bus, denied) in [("", 0), ("forbidden", 1)] {
        let (publisher, courier) = Publisher::new(endpoints.clone());
        let courier = tokio::spawn(courier.run());
        accepted.insert(publisher.publish(entry("shop", "sold", "{}")).await?.event_id);
        open_streams(1.0).await?;
        let mut entries = vec![entry("shop", "sold", "{}"); 200];
        entries[0].event_bus_name = first_bus.to_owned();
        let results = try_join_all(entries.into_iter().map(|entry| publisher.publish(entry))).await?;
        assert_eq!(results.iter().filter(|result| !result.error_code.is_empty()).count(), denied);
        accepted.extend(results.into_iter().skip(denied).map(|result| result.event_id));
        drop(publisher);
        courier.await?;
        open_streams(0.0).await?;
    }
    assert_eq!(queued_ids(operator, 401).await?, accepted);
    Ok(())
}
