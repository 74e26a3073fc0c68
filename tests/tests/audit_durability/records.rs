//! Puts events, and compares them with the audit records.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::Daemon;
use bascule_tests::ledger::{Put, PutStatus};
use bascule_tests::producers::Producers;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, audit};
use serde_json::Value;

/// Matches the events of `Producers` and of [`put`].
pub const PATTERN: &str = r#"{"source":["test.producers"]}"#;
pub const DATA_RECORDS: &str = r#"bascule_audit_records_total{log="data"}"#;

pub async fn put(client: &Client, count: usize) -> Outcome<Vec<String>> {
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.push(client.put_one(entry("test.producers", "put", "{}")).await?);
    }
    Ok(ids)
}

pub async fn wait_for_puts(producers: &Producers, more: u64) -> Outcome {
    let wanted = producers.acknowledged() + more;
    until("more puts", WAIT_TIMEOUT, async || Ok((producers.acknowledged() >= wanted).then_some(()))).await
}

pub fn acknowledged(puts: Vec<Put>) -> Vec<String> {
    puts.into_iter()
        .filter_map(|put| if let PutStatus::Acknowledged(id) = put.fate { Some(id) } else { None })
        .collect()
}

pub fn metric(daemon: &Daemon, name: &str) -> Outcome<u64> {
    Ok(*daemon.metrics()?.get(name).with_context(|| format!("no metric `{name}`"))? as u64)
}

/// Returns the records of an operation that have no error.
pub async fn successes(client: &Client, operation: &str) -> Outcome<Vec<Value>> {
    let records = audit::lookup(client.session(), &[("EventName", operation)]).await?;
    Ok(records.into_iter().filter(|record| record["errorCode"].is_null()).collect())
}

/// Checks that each event is named by a record that came from a Raft entry.
pub async fn ensure_replicated(client: &Client, events: &[String]) -> Outcome {
    let records = successes(client, "PutEvents").await?;
    let replicated = records.iter().filter(|record| record["additionalEventData"]["raftIndex"].is_u64());
    let ids = replicated.filter_map(|record| record["responseElements"]["eventIds"].as_array()).flatten();
    let recorded: BTreeSet<&str> = ids.filter_map(Value::as_str).collect();
    let missing = events.iter().filter(|id| !recorded.contains(id.as_str())).count();
    ensure!(!events.is_empty() && missing == 0, "{missing} of {} events have no record", events.len());
    Ok(())
}
