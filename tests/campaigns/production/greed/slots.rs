//! The greedy account opens connections and streams to one node until it is refused, and holds them.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::v1::subscribe_request::Action;
use bascule_api::v1::{PutEventsRequest, StreamEventsRequest, SubscribeRequest, SubscribeStart, TailEventsRequest};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use futures_util::{StreamExt as _, stream};
use tonic::Request;

use super::{Greedy, LONG_CALL, PAUSE, QUEUE, Turn, hold, turn};

/// Below the limit of one connection.
const STREAMS_PER_CONNECTION: usize = 50;
/// A put stream ends if it is idle for longer.
const PUT_INTERVAL: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Slot {
    Connection,
    EventTail,
    AuditTail,
    Subscription,
    PutStream,
}

/// Each with the name that its refusal has.
const SLOTS: [(Slot, &str); 5] = [
    (Slot::Connection, "connections"),
    (Slot::EventTail, "event tails"),
    (Slot::AuditTail, "audit tails"),
    (Slot::Subscription, "subscriptions"),
    (Slot::PutStream, "put streams"),
];

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Vec<Turn>> {
    let (own, other) = (&greedy.login.contexts[0], &greedy.other_login.contexts[0]);
    let mut turns = Vec::new();
    for (slot, name) in SLOTS {
        let mut held = Vec::new();
        let take_all = async {
            let mut client = greedy.clients[0].clone();
            let refusal = loop {
                if slot == Slot::Connection || held.len() % STREAMS_PER_CONNECTION == 0 {
                    client = Client::connect(own).await?;
                }
                match Box::pin(take(slot, &client)).await {
                    Ok(one) => held.push(one),
                    Err(refusal) => break refusal.to_string(),
                }
                tokio::time::sleep(PAUSE / 10).await;
            };
            ensure!(refusal.contains(name) && refusal.contains("account"), "after {} {name}: {refusal}", held.len());
            Box::pin(take(slot, &Client::connect(other).await?))
                .await
                .context("another account was refused")
                .map(drop)?;
            hold().await;
            Ok(())
        };
        turns.push(turn(name, Box::pin(take_all)).await?);
    }
    Ok(turns)
}

fn lasting<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(10 * LONG_CALL);
    request
}

/// The slot is held until the result is dropped.
async fn take(slot: Slot, client: &Client) -> Outcome<Box<dyn Send>> {
    let (session, event) = (client.session(), entry("greedy", "held", "{}"));
    let (open, closed) = tokio::sync::oneshot::channel::<()>();
    Ok(match slot {
        Slot::Connection => Box::new((client.try_put(vec![event]).await?, client.clone())),
        Slot::EventTail => Box::new(session.events().tail_events(lasting(TailEventsRequest::default())).await?),
        Slot::AuditTail => {
            let mut tail = session.tail_audit_records(Default::default()).await?;
            Box::new((tail.message().await?, tail))
        }
        Slot::Subscription => {
            let start = SubscribeStart { queue_name: QUEUE.to_owned(), credits: 1, ..Default::default() };
            let requests = stream::iter([SubscribeRequest { action: Some(Action::Start(start)) }])
                .chain(stream::pending())
                .take_until(closed);
            let mut responses = session.queues().subscribe(lasting(requests)).await?.into_inner();
            Box::new((responses.message().await?, responses, open))
        }
        Slot::PutStream => {
            let put = Some(PutEventsRequest { entries: vec![event], ..Default::default() });
            let request = StreamEventsRequest { sequence: 0, put, timeout_ms: 10_000 };
            let pauses = stream::iter([()]).chain(stream::repeat(PUT_INTERVAL).then(tokio::time::sleep));
            let requests = pauses.map(move |()| request.clone()).take_until(closed);
            let mut responses = session.event_streams().stream_events(lasting(requests)).await?.into_inner();
            Box::new((responses.message().await?, responses, open))
        }
    })
}
