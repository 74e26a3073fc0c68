//! A bus of the greedy account logs more than a slow OTLP collector takes. Another account's bus loses no record.

use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::{LogDestination, PutEventsRequestEntry};
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;
use bascule_tests::collector::await_item;
use bascule_tests::daemon::Daemon;
use bascule_tests::peers::proxy::{FORWARD, Mode};

use super::delivery_log::create_logged_bus;
use super::{Greedy, PAUSE, Turn, noise, repeat, turn};

const BUS: &str = "exported";
/// Below the timeout of a call to the collector.
const REPLY_TIME: Duration = Duration::from_secs(4);
/// Their records are almost twice the node's whole queue.
const EVENTS: usize = 1_200;
/// The other account puts one event after this many.
const OTHER_INTERVAL: usize = 40;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let (proxy, collector) = &greedy.world.cluster.collector;
    proxy.set(Mode::Forward(REPLY_TIME));
    for client in greedy.both() {
        create_logged_bus(client, BUS, LogDestination::Otlp).await?;
    }
    let (mut random, mut expected) = (TestRng::from_env("greed"), Vec::new());
    let mut event = |bytes| PutEventsRequestEntry { event_bus_name: BUS.to_owned(), ..noise(&mut random, bytes) };
    let flood = repeat(EVENTS, PAUSE / 2, async |number| {
        if number % OTHER_INTERVAL == 0 {
            expected.push(greedy.other.put_one(event(1_000)).await?);
        }
        greedy.clients[0].put_one(event(50_000)).await.map(drop)
    });
    let played = turn("the queue for the OTLP collector", Box::pin(flood)).await?;
    proxy.set(FORWARD);
    // Records are sent in order, so nothing is left for the next turn once this one has arrived.
    expected.push(greedy.other.put_one(event(1_000)).await?);
    for id in expected.iter().rev() {
        await_item(collector, "another account's record", |item| item.body.contains(id)).await?;
    }
    let metrics = greedy.world.cluster.of_first_node(Daemon::metrics).await?;
    let dropped =
        metrics.iter().any(|(name, count)| name.contains("otlp") && name.contains("queue_full") && *count > 0.0);
    ensure!(dropped, "no record of the greedy account was dropped");
    Ok(played)
}
