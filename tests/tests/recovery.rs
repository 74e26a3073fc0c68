//! Tests what can be done with the last node of a cluster that has lost its majority.
//!
//! In: clusters of which most nodes are killed.
//! Out: what emergency backups and recovered nodes hold, whom they refuse, and what becomes of the lost nodes.
//! Never: takes a report as proof of what was kept.

mod emergency_backup;
mod grown;
mod survivor;

use std::collections::BTreeSet;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use serde_json::Value;

/// Matches every event of these tests.
const PATTERN: &str = r#"{"source":["test.recovery"]}"#;
/// The queue that gets them.
const QUEUE: &str = "kept";

/// Puts events one by one, so that they spread over the groups. Returns their ids.
async fn put(client: &Client, count: usize) -> Outcome<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for _ in 0..count {
        ids.insert(client.put_one(entry("test.recovery", "t", "{}")).await?);
    }
    Ok(ids)
}

/// Empties the queue, which must have these events.
async fn expect_events(client: &Client, acknowledged: &BTreeSet<String>) -> Outcome {
    let mut missing = acknowledged.clone();
    for message in client.drain_at_least(QUEUE, acknowledged.len()).await? {
        missing.remove(serde_json::from_str::<Value>(&message.body)?["id"].as_str().unwrap_or_default());
    }
    ensure!(missing.is_empty(), "acknowledged events are missing: {missing:?}");
    Ok(())
}

/// Returns the kind of replica of each group in a report.
fn replicas(groups: &Value) -> Vec<&str> {
    groups.as_array().into_iter().flatten().filter_map(|group| group["Replica"].as_str()).collect()
}
