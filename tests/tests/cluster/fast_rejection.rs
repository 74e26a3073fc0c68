//! Tests that a partitioned node definitively rejects a put within a second, so that the client can try another node.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use bascule_api::client::Deadlines;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::v1::PutEventsRequest;
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::{Client, entry, reason, target};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{self, WAIT_TIMEOUT};

/// The client's deadlines.
const SECOND: Deadlines = Deadlines { attempt_ms: 1_000, call_ms: 10_000 };
/// How long the cut is watched.
const WATCH_SPAN: Duration = Duration::from_secs(2);

/// Puts an event that needs replication. Returns the error code, which is empty on success.
async fn put(client: &Client, control_index: u64) -> String {
    match client.try_put_after(control_index, vec![entry("test.refusing", "put", "{}")]).await {
        Ok(answer) => answer.entries.into_iter().map(|told| told.error_code).collect(),
        Err(status) => reason(&status),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partitioned_leader_reports_puts_as_not_written() -> Outcome {
    let nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    let arn = client.queue("kept").await?;
    client.rule("", "kept", r#"{"source":["test.refusing"]}"#).await?;
    let index = client.targets("", "kept", vec![target("kept", &arn)]).await?;
    let victim = nodes.leader(1, &nodes.numbers()).await?;
    let there = Client::over(nodes.client(victim).await?.session().clone().with_deadlines(SECOND));
    let everywhere =
        Endpoints::new(&nodes.contexts()?, Arc::new(SystemAmbient), Arc::new(SystemAmbient))?.with_deadlines(SECOND);
    wait::until("a put is taken", WAIT_TIMEOUT, async || Ok(put(&there, index).await.is_empty().then_some(()))).await?;

    nodes.links().cut_off(victim)?;
    // Until its lease expires, the node may still propose a put and report an unknown outcome.
    wait::until("it misses its quorum", WAIT_TIMEOUT, async || {
        Ok((put(&there, index).await == "NO_LEADER").then_some(()))
    })
    .await?;
    wait::stays("it refuses for certain", WATCH_SPAN, async || Ok(put(&there, index).await == "NO_LEADER")).await?;
    for _ in 0..2 * nodes.numbers().len() {
        let entries = vec![entry("test.refusing", "put", "{}")];
        let request = PutEventsRequest { entries, min_control_index: index, ..PutEventsRequest::default() };
        let answer = everywhere.put_events(&request).await?;
        ensure!(answer.failed_entry_count == 0, "over all nodes: {:?}", answer.entries);
    }
    nodes.links().heal()?;
    nodes.whole(FORM_LIMIT).await?;
    wait::until("it takes puts again", WAIT_TIMEOUT, async || Ok(put(&there, index).await.is_empty().then_some(())))
        .await
}
