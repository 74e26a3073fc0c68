//! Tests order by key, client tokens and FIFO queues. `tests/aws/test_sqs_fifo.py` has the rest of FIFO.
//!
//! In: the built daemon, CLI and receiver.
//! Out: what was stored, and the order in which it arrived.
//! Never: a cluster with faults, which the order campaign has.

mod delivery;
mod destinations;
mod fifo;
mod fifo_groups;
mod growth;
mod operations;
mod puts;

use bascule_api::v1::{HttpParameters, PutEventsRequestEntry, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, signing, target_with_longest_timeout};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::{Value, json};

const ALL: &str = r#"{"source":[{"prefix":""}]}"#;

/// An event that [`ordered_hook`] sends to a path of its key.
fn keyed(key: &str, number: u64) -> PutEventsRequestEntry {
    let detail = json!({"key": key, "number": number}).to_string();
    PutEventsRequestEntry { ordering_key: key.to_owned(), ..entry("shop", "Order", &detail) }
}

fn on(bus: &str, entry: PutEventsRequestEntry) -> PutEventsRequestEntry {
    PutEventsRequestEntry { event_bus_name: bus.to_owned(), ..entry }
}

/// Creates the rule and the target `hook`, which call `/ok/KEY`.
async fn ordered_hook(client: &Client, bus: &str, receiver: &Receiver) -> Outcome {
    let arn = client.destination("hook", &receiver.url("/ok/*"), signing()).await?;
    let path = HttpParameters { path_parameter_values: vec!["$.detail.key".to_owned()], ..Default::default() };
    let hook = Target { ordered: Some(true), http_parameters: Some(path), ..target_with_longest_timeout("hook", &arn) };
    client.rule(bus, "hook", ALL).await?;
    client.targets(bus, "hook", vec![hook]).await.map(drop)
}

fn number_of(body: &str) -> Option<u64> {
    serde_json::from_str::<Value>(body).ok()?["detail"]["number"].as_u64()
}

/// Waits for an attempt of event `last`. Returns the numbers of all attempts of the key, without immediate repeats.
async fn attempts_until(receiver: &Receiver, key: &str, last: u64) -> Outcome<Vec<u64>> {
    until(&format!("event {last} of `{key}`"), WAIT_TIMEOUT * 2, async || {
        let mut numbers: Vec<_> =
            receiver.at(&format!("/ok/{key}"))?.iter().filter_map(|it| number_of(&it.body)).collect();
        numbers.dedup();
        Ok(numbers.contains(&last).then_some(numbers))
    })
    .await
}
