//! The workers of the queues. None is restarted, because a client must survive every fault by itself.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::bail;
use bascule_api::client::consumer::ConsumeOptions;
use bascule_api::v1::QueueMessage;
use bascule_tests::{Outcome, wait};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::programs::JsonProgram;
use super::workloads::{Destination, Package};
use super::world::{Lane, World};

/// How long a slow worker takes for one message.
const SLOW_HANDLER: Duration = Duration::from_secs(5);
/// The default of the client packages, which a driver must be told.
const CREDITS: u32 = 10;

/// Starts a worker for each queue. They run until the set is dropped.
pub fn start(world: &Arc<World>) -> JoinSet<()> {
    let mut workers = JoinSet::new();
    for lane in &world.lanes {
        let Destination::Queue(package) = lane.workload.destination else { continue };
        let (world, lane) = (Arc::clone(world), Arc::clone(lane));
        workers.spawn(async move {
            let ended = match package {
                Package::Rust => Box::pin(consume(&lane)).await,
                Package::Cli => subscribe_with_cli(&lane).await,
                Package::Driver(language) => subscribe_with_driver(&lane, language).await,
            };
            world.note(&format!("the worker of `{}` gave up", lane.workload.name), ended);
        });
    }
    workers
}

async fn handle(lane: &Lane, body: &str, receive_count: u64) {
    lane.record(body, receive_count);
    if lane.is_slow.load(Ordering::Relaxed) {
        wait::let_pass(SLOW_HANDLER, "the worker is slow").await;
    }
}

async fn handle_json(lane: &Lane, body: &Value, receive_count: &Value) {
    handle(lane, body.as_str().unwrap_or_default(), receive_count.as_u64().unwrap_or_default()).await;
}

async fn consume(lane: &Lane) -> Outcome {
    let handler = |message: QueueMessage| async move {
        handle(lane, &message.body, message.receive_count.into()).await;
        Ok::<(), Infallible>(())
    };
    let endpoints = lane.login.connect()?;
    Box::pin(endpoints.consume(&lane.workload.queue(), ConsumeOptions::default(), handler, std::future::pending()))
        .await?;
    bail!("`consume` returned without a shutdown")
}

async fn subscribe_with_cli(lane: &Lane) -> Outcome {
    let mut cli = JsonProgram::cli(&lane.login.file, &["queue", "subscribe", lane.workload.name, "--delete"])?;
    loop {
        let message = cli.next_line().await?;
        handle_json(lane, &message["Body"], &message["ReceiveCount"]).await;
    }
}

async fn subscribe_with_driver(lane: &Lane, language: &str) -> Outcome {
    let (mut driver, queue) = (JsonProgram::driver(&lane.login.file, language).await?, lane.workload.name);
    driver.require(json!({"op": "subscribe", "queue": queue, "credits": CREDITS, "visibility_timeout": null})).await?;
    loop {
        let answer = driver.require(json!({"op": "receive", "wait_ms": 20_000})).await?;
        let message = &answer["message"];
        if !message.is_null() {
            handle_json(lane, &message["body"], &message["receive_count"]).await;
            // If this fails, the message comes again, and the verdict judges that.
            driver.ask(json!({"op": "ack", "receipt_handle": message["receipt_handle"]})).await?;
        }
    }
}
