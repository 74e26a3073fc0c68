//! Steps that the tests with daemons share. A key, its bus and the bus's queue all have the same name.

use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::command::run_json;
use bascule_tests::daemon::Daemon;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::Value;

pub fn cli(daemon: &Daemon, line: &str) -> Outcome<Value> {
    run_json(daemon, &line.split(' ').collect::<Vec<_>>())
}

/// Creates a key, a bus that uses it, and a queue that gets the bus's events.
pub async fn encrypted_bus(daemon: &Daemon, name: &str, provider: &str, cache_s: u64) -> Outcome {
    cli(daemon, &format!("encryption-key create {name} --provider {provider} --cache-seconds {cache_s}"))?;
    cli(daemon, &format!("bus create {name} --kms-key-identifier {name}"))?;
    let client = Client::operator(daemon).await?;
    let queue = client.queue(name).await?;
    client.rule(name, name, r#"{"source":["shop"]}"#).await?;
    client.targets(name, name, vec![target(name, &queue)]).await.map(drop)
}

pub fn event(bus: &str) -> PutEventsRequestEntry {
    PutEventsRequestEntry { event_bus_name: bus.to_owned(), ..entry("shop", "order", r#"{"text":"confidential"}"#) }
}

pub fn start_destruction(daemon: &Daemon, name: &str) -> Outcome {
    cli(daemon, &format!("encryption-key disable {name}"))?;
    cli(daemon, &format!("encryption-key destroy {name} --yes")).map(drop)
}

/// Waits until a member of the key's description contains `text`, and returns the description.
pub async fn await_key(daemon: &Daemon, name: &str, member: &str, text: &str) -> Outcome<Value> {
    let describe = format!("encryption-key describe {name}");
    let probe = async || Ok(cli(daemon, &describe).ok().filter(|key| key[member].to_string().contains(text)));
    until(&format!("{member} has {text}"), 2 * WAIT_TIMEOUT, probe).await
}
