//! Commands and fixtures that the tests of keys share.

use std::collections::BTreeSet;

use anyhow::ensure;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::ACCOUNT;
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until, until_every};
use bascule_tests::{Outcome, command};
use serde_json::Value;

pub fn small() -> Options {
    Options::default().set("node.groups=2")
}

/// Runs commands that are separated by `; `. Returns the output of the last.
pub fn cli(daemon: &Daemon, lines: &str) -> Outcome<Value> {
    lines.split("; ").try_fold(Value::Null, |_, line| command::run_json(daemon, &line.split(' ').collect::<Vec<_>>()))
}

/// Checks that a command fails with this text.
pub fn refused(daemon: &Daemon, line: &str, text: &str) -> Outcome {
    let done = command::run(daemon, &line.split(' ').collect::<Vec<_>>())?;
    ensure!(done.code != Some(0) && (done.errors.contains(text) || done.output.contains(text)), "{line}: {done:?}");
    Ok(())
}

pub fn arn(service: &str, resource: &str) -> String {
    format!("arn:aws:{service}:us-east-1:{ACCOUNT}:{resource}")
}

/// Sends all test events of a bus to existing queues. Returns the control index.
pub async fn route(client: &Client, bus: &str, queues: &[&str]) -> Outcome<u64> {
    client.rule(bus, "all", r#"{"source":["test"]}"#).await?;
    client.targets(bus, "all", queues.iter().map(|queue| target(queue, &arn("sqs", queue))).collect()).await
}

pub fn event(bus: &str, label: &str) -> PutEventsRequestEntry {
    PutEventsRequestEntry { event_bus_name: bus.to_owned(), ..entry("test", label, "{}") }
}

/// The label of an event, or else the text itself.
pub fn label(body: &str) -> String {
    let event: Value = serde_json::from_str(body).unwrap_or_default();
    event["detail-type"].as_str().unwrap_or(body).to_owned()
}

/// Receives and deletes messages until all expected labels have come. Any other label is an error.
pub async fn receives(client: &Client, queue: &str, expected: &[&str]) -> Outcome {
    let mut missing: BTreeSet<&str> = expected.iter().copied().collect();
    until(&format!("`{queue}` has its {} messages", expected.len()), WAIT_TIMEOUT * 2, async || {
        // A receive fails if it finds only messages whose key is disabled.
        let messages = client.receive(queue, Some(600)).await.unwrap_or_default();
        for message in &messages {
            ensure!(missing.remove(label(&message.body).as_str()), "unexpected in `{queue}`: {}", message.body);
        }
        if !messages.is_empty() {
            client.delete(queue, messages.into_iter().map(|message| message.receipt_handle).collect()).await?;
        }
        Ok(missing.is_empty().then_some(()))
    })
    .await
}

/// Repeats a command until a field of its output has this value.
pub async fn wait_for(daemon: &Daemon, line: &str, field: &str, value: impl Into<Value>) -> Outcome<Value> {
    let value = value.into();
    until_every(LONG_PAUSE, &format!("{line}: {field} is {value}"), WAIT_TIMEOUT * 2, async || {
        Ok(cli(daemon, line).ok().filter(|output| output[field] == value))
    })
    .await
}

pub async fn destroy(daemon: &Daemon, key: &str) -> Outcome {
    cli(daemon, &format!("encryption-key disable {key}; encryption-key destroy {key} --yes"))?;
    wait_for(daemon, &format!("encryption-key describe {key}"), "State", "DESTROYED").await.map(drop)
}

/// Waits until no data key or secret is due for rotation.
pub async fn rotated(daemon: &Daemon) -> Outcome {
    wait_for(daemon, "encryption-key rotate-data-keys --all --validate-only", "PendingCount", 0).await.map(drop)
}
