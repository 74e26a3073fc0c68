//! Tests that a subscription of a pool of nodes continues on another node.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::subscription::{Following, Heard};
use bascule_api::error::Error;
use bascule_api::reasons::Reason;
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::entry;
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use tokio::time::timeout;

fn following(queue: &str) -> Following {
    Following { queue_name: queue.to_owned(), credits: 10, visibility_timeout: Some(600) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_acknowledges_and_receives_after_its_node_is_killed() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(2).await?;
    client.queued("inbox", r#"{"source":["test.subscriptions"]}"#).await?;
    // A new pool begins with its first node.
    let pool = Endpoints::new(&nodes.contexts()?, Arc::new(SystemAmbient), Arc::new(SystemAmbient))?;
    let mut subscription = pool.subscribe(following("inbox")).await?;
    client.put_one(entry("test.subscriptions", "before", "{}")).await?;
    let message = timeout(WAIT_TIMEOUT, subscription.message()).await.context("no message came")??;

    nodes.node_mut(1)?.kill9()?;
    let acknowledge = async {
        let mut has_ended = false;
        subscription.ack(vec![message.receipt_handle.clone()]).await?;
        loop {
            match subscription.next().await? {
                Heard::Settled(results) if results.iter().all(|result| result.error_code.is_empty()) => break,
                // The queue may be electing a leader.
                Heard::Settled(_) => subscription.ack(vec![message.receipt_handle.clone()]).await?,
                Heard::Ended { .. } => has_ended = true,
                Heard::Message(_) | Heard::State { .. } => {}
            }
        }
        Ok::<_, Error>(has_ended)
    };
    let has_ended = timeout(WAIT_TIMEOUT, Box::pin(acknowledge)).await.context("the ack was not confirmed")??;
    ensure!(has_ended, "the subscription was not on the killed node");

    let put = async || Ok(client.put_one(entry("test.subscriptions", "after", "{}")).await.ok());
    until("a put is acknowledged", WAIT_TIMEOUT, put).await?;
    let message = timeout(WAIT_TIMEOUT, subscription.message()).await.context("no message came after the kill")??;
    ensure!(message.body.contains(r#""after""#), "{}", message.body);

    // An error that no other node can mend is reported.
    let missing = async { pool.subscribe(following("missing")).await?.message().await };
    let error = timeout(WAIT_TIMEOUT, Box::pin(missing)).await?.err();
    ensure!(matches!(&error, Some(Error::Refused(it)) if it.reason == Reason::ResourceNotFound), "{error:?}");
    Ok(())
}
