//! Tests the Rust `Client` against a daemon: contexts, plain puts, messages, operations and the publisher.

#[expect(dead_code, reason = "its main is what `cargo run --example` calls")]
#[path = "../../crates/api/examples/put_and_receive.rs"]
mod put_and_receive;

use std::ffi::OsString;
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use bascule_api::client::event::{Event, PutError};
use bascule_api::client::subscription::{Following, Message, Subscription};
use bascule_api::client::{Client, lookup};
use bascule_api::error::Error;
use bascule_api::reasons::Reason;
use bascule_api::v1::{CreateQueueRequest, DescribeQueueRequest, ListQueuesRequest, ReceiveMessageRequest};
use bascule_tests::client::Client as Operator;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::{Outcome, wait};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

/// Starts a daemon that routes the source `shop` to the queue `orders`.
async fn start() -> Outcome<(Daemon, Client)> {
    let daemon = Daemon::start(&Options::default())?;
    Operator::operator(&daemon).await?.queued("orders", r#"{"source":["shop"]}"#).await?;
    let client = Client::from_context(daemon.context_path())?;
    Ok((daemon, client))
}

/// No message of this subscription comes again by itself during a test.
async fn subscribe(client: &Client) -> Outcome<Subscription> {
    let following = Following { queue_name: "orders".to_owned(), credits: 1, visibility_timeout: Some(3_600) };
    Ok(Box::pin(client.endpoints().subscribe(following)).await?)
}

async fn receive(orders: &mut Subscription) -> Outcome<Message> {
    Ok(timeout(wait::WAIT_TIMEOUT, orders.receive()).await.context("no message came")??)
}

async fn wait_until_empty(client: &Client) -> Outcome {
    wait::until("the queue is empty", wait::WAIT_TIMEOUT, async || {
        let queue = client.call(DescribeQueueRequest { queue_name: "orders".to_owned(), ..Default::default() }).await?;
        Ok((queue.visible_message_count + queue.in_flight_message_count == 0).then_some(()))
    })
    .await
}

fn reason<T>(result: Result<T, Error>) -> Option<Reason> {
    match result {
        Err(Error::Refused(refusal)) => Some(refusal.reason),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_receives_and_deletes_its_event() -> Outcome {
    let ((daemon, client), mut printed) = (start().await?, Vec::<u8>::new());
    let ran = timeout(wait::WAIT_TIMEOUT, put_and_receive::run(&daemon.context_path(), &mut printed)).await?;
    ran.map_err(anyhow::Error::from_boxed)?;
    let event: Value = serde_json::from_slice(&printed)?;
    assert_eq!((&event["detail-type"], &event["detail"]), (&json!("Order"), &json!({ "id": 1 })));
    wait_until_empty(&client).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_current_context_and_the_session_token_are_used() -> Outcome {
    let ((daemon, _), configuration) = (start().await?, tempfile::tempdir()?);
    let saved = format!("current = 'dev'\n[context.dev]\nfile = '{}'\n", daemon.context_path().display());
    fs::create_dir(configuration.path().join("bascule"))?;
    fs::write(configuration.path().join("bascule/contexts.toml"), saved)?;
    let client = |token: &str| {
        let variable = |name: &str| match name {
            "XDG_CONFIG_HOME" => Some(configuration.path().as_os_str().to_owned()),
            "BASCULE_SESSION_TOKEN" => Some(OsString::from(token)),
            _ => None,
        };
        lookup::find(None, &variable).map(Client::new)
    };
    assert_eq!(client("")?.call(ListQueuesRequest::default()).await?.queues.len(), 1);
    assert_eq!(reason(client("expired")?.call(ListQueuesRequest::default()).await), Some(Reason::Unauthenticated));
    let error = client("two\nlines").err().context("a malformed token was accepted")?.to_string();
    ensure!(error.contains("BASCULE_SESSION_TOKEN") && !error.contains("lines"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_has_its_options_and_a_refused_event_is_an_error() -> Outcome {
    let (_daemon, client) = start().await?;
    let event = Event::new("shop", "Order", r#"{"id":2}"#)?
        .with_bus("default")
        .with_time(UNIX_EPOCH + Duration::from_secs(1_700_000_000))
        .with_resource("order/2")
        .with_client_token("order-2");
    let id = client.put_event(event.clone()).await?;
    assert_eq!(client.put_event(event).await?, id);
    let received: Value = serde_json::from_str(&receive(&mut subscribe(&client).await?).await?.body)?;
    let fields = ["id", "time", "resources", "detail"].map(|field| &received[field]);
    assert_eq!(json!(fields), json!([id, "2023-11-14T22:13:20Z", ["order/2"], { "id": 2 }]));
    for (detail, expected) in
        [(json!([1]), Some(Reason::EntryDetailMalformed)), (json!({ "text": "x".repeat(5_000_000) }), None)]
    {
        let error = client.put("shop", "Order", detail).await.err().context("the event was accepted")?;
        assert_eq!((error.reason(), error.is_outcome_unknown()), (expected, false), "{error}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_settles_itself_also_after_its_subscription() -> Outcome {
    let (_daemon, client) = start().await?;
    client.put("shop", "Order", json!({ "card": "private" })).await?;
    let mut orders = subscribe(&client).await?;
    let first = receive(&mut orders).await?;
    let shown = format!("{first:?}");
    ensure!(!shown.contains("private") && !shown.contains(&first.receipt_handle), "{shown}");
    first.extend(Duration::from_secs(7_200)).await?;
    ensure!(first.extend(Duration::MAX).await.is_err(), "a time over the limit was accepted");
    first.nack(Duration::ZERO).await?;
    let second = receive(&mut orders).await?;
    assert_eq!((&second.message_id, second.receive_count), (&first.message_id, 2));
    assert_eq!(reason(first.nack(Duration::ZERO).await), Some(Reason::ReceiptHandleStale));
    orders.close().await?;
    tokio::spawn(async move { second.ack().await }).await??;
    wait_until_empty(&client).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_names_its_operation() -> Outcome {
    let (_daemon, client) = start().await?;
    let create = CreateQueueRequest { name: "other".to_owned(), request_id: "other".to_owned(), ..Default::default() };
    ensure!(client.call(create).await?.queue.context("no queue")?.arn.ends_with(":other"));
    let poll = ReceiveMessageRequest { queue_name: "other".to_owned(), ..Default::default() };
    ensure!(client.call(poll).await?.messages.is_empty());
    let missing = DescribeQueueRequest { queue_name: "missing".to_owned(), ..Default::default() };
    assert_eq!(reason(client.call(missing).await), Some(Reason::ResourceNotFound));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_publisher_sends_more_than_it_holds() -> Outcome {
    let (_daemon, client) = start().await?;
    let (publisher, mut results) = (client.publisher().await, Vec::new());
    for number in 0..1_500 {
        results.push(publisher.put("bulk", "Order", json!({ "number": number })).await?);
    }
    publisher.close().await?;
    let mut ids = try_join_all(results).await?;
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), 1_500);
    ensure!(matches!(publisher.put("bulk", "Order", "{}").await, Err(PutError::Closed)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_event_stops_its_key_until_that_is_resumed() -> Outcome {
    let (_daemon, client) = start().await?;
    let (publisher, mut results) = (client.publisher().await, Vec::new());
    let rows = [
        ("a", "{}", None),
        ("a", "[]", Some(Reason::EntryDetailMalformed)),
        ("a", "{}", Some(Reason::EntryPredecessorFailed)),
        ("b", "{}", None),
    ];
    for (key, detail, _) in rows {
        results.push(publisher.put_event(Event::new("shop", "Order", detail)?.with_ordering_key(key)).await?);
    }
    assert_eq!(publisher.flush().await.err().map(|failures| failures.failed_count), Some(2));
    for (result, (_, _, expected)) in results.into_iter().zip(rows) {
        assert_eq!(result.await.err().and_then(|error| error.reason()), expected);
    }
    publisher.resume("a").await?;
    publisher.put_event(Event::new("shop", "Order", "{}")?.with_ordering_key("a")).await?;
    Ok(publisher.close().await?)
}
