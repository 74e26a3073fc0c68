//! The greedy account makes calls that wait on one node until it is refused, and renews each that ends.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use bascule_api::v1::ReceiveMessageRequest;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, reason};
use tokio::task::JoinSet;
use tonic::Status;

use super::{Greedy, LONG_CALL, PATIENCE, PAUSE, QUEUE, Turn, hold, turn};

/// Below the limit of one connection.
const CALLS_PER_CONNECTION: usize = 100;
/// More empty queues than a node watches for all accounts together.
const QUEUES: usize = 1_100;

#[derive(Clone, Copy)]
enum Call {
    Receive,
    /// A put that asks for settings which do not exist yet.
    Put,
}

/// Each with the name that its refusal has, and how many more begin after each pause.
const CALLS: [(Call, &str, usize); 2] = [(Call::Receive, "receives", 20), (Call::Put, "calls in progress", 1)];

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Vec<Turn>> {
    let mut turns = Vec::new();
    for number in 0..QUEUES {
        greedy.clients[0].queue(&format!("{QUEUE}-{number}")).await?;
    }
    for (call, name, step) in CALLS {
        let mut callers = JoinSet::new();
        let take_all = async {
            let (began, mut client) = (Instant::now(), greedy.clients[0].clone());
            let refusal = loop {
                ensure!(began.elapsed() < PATIENCE, "{} {name} were accepted", callers.len());
                for _ in 0..step {
                    if callers.len() % CALLS_PER_CONNECTION == 0 {
                        client = Client::connect(&greedy.login.contexts[0]).await?;
                    }
                    callers.spawn(repeat(call, client.clone(), format!("{QUEUE}-{}", callers.len() % QUEUES)));
                }
                tokio::time::sleep(PAUSE).await;
                if let Some(refusal) = callers.try_join_next() {
                    break refusal?.to_string();
                }
            };
            ensure!(refusal.contains(name) && refusal.contains("account"), "after {} {name}: {refusal}", callers.len());
            Box::pin(make(call, &greedy.other, QUEUE, false)).await.context("another account was refused")?;
            hold().await;
            Ok(())
        };
        turns.push(turn(name, Box::pin(take_all)).await?);
    }
    Ok(turns)
}

/// Returns the first refusal for lack of room.
async fn repeat(call: Call, client: Client, queue: String) -> Status {
    loop {
        match Box::pin(make(call, &client, &queue, true)).await {
            Err(refusal) if reason(&refusal) == "OVERLOADED" => return refusal,
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
}

async fn make(call: Call, client: &Client, queue: &str, waits: bool) -> Result<(), Status> {
    match call {
        Call::Receive => {
            let wait_seconds = if waits { 20 } else { 0 };
            let request = ReceiveMessageRequest { queue_name: queue.to_owned(), wait_seconds, ..Default::default() };
            let mut request = tonic::Request::new(request);
            request.set_timeout(LONG_CALL);
            client.session().queues().receive_message(request).await.map(drop)
        }
        Call::Put => {
            let index = if waits { u64::MAX } else { 0 };
            client.try_put_after(index, vec![entry("greedy", "held", "{}")]).await.map(drop)
        }
    }
}
