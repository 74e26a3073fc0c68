//! The test that every kind of source must pass: many records reach a bus through kills of nodes and restarts of the
//! source. `bascule_tests::pipes` has the helpers for other tests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{CreatePipeRequest, PipeHealth};
use bascule_tests::archives::everything;
use bascule_tests::client::Client;
use bascule_tests::nodes::{FORM_LIMIT, Nodes};
use bascule_tests::pipes::bus_arn;
use bascule_tests::{Outcome, is_long, wait};
use serde_json::{Value, json};

const KEYS: u64 = 50;
const PIPE: &str = "endurance";

/// A source that a test can fill and restart.
pub(super) trait Feeder {
    /// The member of a record that holds its payload, such as `body`.
    const PAYLOAD: &'static str;
    /// Whether the bus must get each record once, in the order of its key. Otherwise none may be lost.
    const IS_EXACT: bool;

    /// Adds records in order, each with its key and its JSON, and returns when the source has them all.
    async fn feed(&mut self, client: &Client, records: &[(String, String)]) -> Outcome;

    /// Ends the source's process or connections abruptly, and returns when it is back with all its records.
    async fn restart(&mut self) -> Outcome;
}

/// Returns the records and the kills of a run. `BASCULE_PIPE_RECORDS` gives the full length without a long run.
pub(super) fn size() -> (u64, u64) {
    match std::env::var("BASCULE_PIPE_RECORDS").ok().and_then(|text| text.parse().ok()) {
        Some(records) => (records, 20),
        None if is_long() => (100_000, 20),
        None => (1_000, 2),
    }
}

/// Runs the test on three nodes. `source` has the pipe's source settings and connection; the rest is filled in here.
pub(super) async fn endure<F: Feeder>(nodes: &mut Nodes, source: CreatePipeRequest, feeder: &mut F) -> Outcome {
    let ((records, kills), client) = (size(), nodes.client(1).await?);
    client.bus(PIPE).await?;
    client.archive(PIPE, PIPE, "").await?;
    let pipe = CreatePipeRequest {
        name: PIPE.to_owned(),
        target: bus_arn(PIPE),
        role_arn: client.pipe_role(PIPE).await?,
        input_template: format!("<$.{}>", F::PAYLOAD),
        // With one time for all, an archive returns the events of a key in the order in which they were stored.
        event_time: format!("$.{}.time", F::PAYLOAD),
        ..source
    };
    client.create_pipe(pipe).await?;
    let per_round = records / kills;
    for round in 0..kills {
        let record = |n: u64| (format!("k{}", n % KEYS), json!({"n": n, "time": "2020-01-01T00:00:00Z"}).to_string());
        let batch: Vec<_> = (round * per_round..(round + 1) * per_round).map(record).collect();
        let client = nodes.client(1).await?;
        let runner = client.pipe_until(PIPE, |it| it.health() == PipeHealth::Ok).await?.node_id;
        // The pipe is then at work when the fault comes.
        feeder.feed(&client, &batch).await?;
        if round % 2 == 1 {
            feeder.restart().await?;
        }
        nodes.node_mut(runner)?.kill9()?;
        nodes.node_mut(runner)?.start_again()?;
        nodes.whole(FORM_LIMIT).await?;
    }
    let (client, total) = (nodes.client(1).await?, per_round * kills);
    let mut last = None;
    let drained =
        wait::until_every(Duration::from_millis(500), "an empty source", Duration::from_secs(300), async || {
            let status = last.insert(client.pipe_status(PIPE).await?);
            let is_idle = status.health() == PipeHealth::Ok && status.backlog == Some(0);
            Ok((is_idle && client.archive_totals(PIPE).await?.0 >= total).then_some(()))
        });
    let drained = drained.await;
    check::<F>(&client, total).await.and(drained).with_context(|| format!("{last:?}"))
}

async fn check<F: Feeder>(client: &Client, total: u64) -> Outcome {
    let mut by_key: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    let archived = client.archived(everything(PIPE)).await?;
    for event in &archived {
        let number = serde_json::from_str::<Value>(&event.event)?["detail"]["n"].as_u64().context("no number")?;
        by_key.entry(number % KEYS).or_default().push(number);
    }
    let arrived: BTreeSet<_> = by_key.values().flatten().collect();
    let missing: Vec<_> = (0..total).filter(|number| !arrived.contains(number)).collect();
    ensure!(
        missing.is_empty(),
        "{} records are missing, from {:?} to {:?}",
        missing.len(),
        missing.first(),
        missing.last()
    );
    for key in 0..KEYS {
        let (mut found, expected) = (by_key.remove(&key).unwrap_or_default(), (key..total).step_by(KEYS as usize));
        if !F::IS_EXACT {
            found.sort_unstable();
            found.dedup();
        }
        let wrong = expected.clone().zip(&found).find(|(expected, found)| expected != *found);
        ensure!(
            expected.eq(found.iter().copied()),
            "key {key} has {} events; expected and found: {wrong:?}",
            found.len()
        );
    }
    println!("{total} records, 0 lost, {} repeated", archived.len() as u64 - total);
    Ok(())
}
