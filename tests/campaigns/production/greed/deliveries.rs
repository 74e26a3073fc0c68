//! Targets of the greedy account never answer, and hold all the attempts, or all the memory, that one node gives them.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;
use bascule_tests::client::{signing, target_with_longest_timeout};
use bascule_tests::receiver::Receiver;
use tokio::task::block_in_place;

use super::resources::{Rules, copies};
use super::{Greedy, Turn, exhaust, noise, turn};

/// Rules of five targets each, the size and number of their events, and the pause after each. Without the account's
/// share, either would leave nothing to the other accounts.
const LOADS: [(&str, usize, usize, usize, Duration); 2] = [
    ("the attempts in flight", 4, 100, 40, Duration::from_millis(250)),
    ("the memory of deliveries", 1, 700_000, 24, Duration::from_millis(500)),
];
/// Both shares hold more calls than this, even if all events are in one shard group.
const LEAST_CALLS: usize = 50;
const TARGETS: usize = 5;
/// They must have begun by then. After a minute the first calls time out, and others take their place.
const BEGIN_TIME: Duration = Duration::from_secs(54);
/// The pause between two counts, each of which reads all bodies.
const COUNT_PAUSE: Duration = Duration::from_secs(2);

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Vec<Turn>> {
    let (client, mut random, mut turns) = (&greedy.clients[0], TestRng::from_env("greed"), Vec::new());
    for (number, (name, count, bytes, events, pause)) in LOADS.into_iter().enumerate() {
        let (receiver, source) = (greedy.world.cluster.of_first_node(Receiver::start).await?, format!("hung-{number}"));
        let arn = client.destination(&source, &receiver.url("/hang"), signing()).await?;
        let mut rules = Rules::default();
        for _ in 0..count {
            rules.add(client, "", &source, copies(&target_with_longest_timeout("t", &arn), TARGETS)).await?;
        }
        let take_all = async {
            let began = Instant::now();
            for _ in 0..events {
                client.put_one(PutEventsRequestEntry { source: source.clone(), ..noise(&mut random, bytes) }).await?;
                tokio::time::sleep(pause).await;
            }
            let mut begun = 0;
            let await_calls = exhaust(COUNT_PAUSE, async |_| {
                if begun < LEAST_CALLS {
                    ensure!(began.elapsed() < BEGIN_TIME, "{name}: only {begun} calls began");
                    begun = block_in_place(|| receiver.records())?.len();
                }
                Ok(begun >= LEAST_CALLS)
            });
            Box::pin(await_calls).await
        };
        turns.push(turn(name, Box::pin(take_all)).await?);
        let (begun, all) = (block_in_place(|| receiver.records())?.len(), count * TARGETS * events);
        ensure!((LEAST_CALLS..all).contains(&begun), "{name}: {begun} of {all} calls began");
        rules.delete().await?;
    }
    Ok(turns)
}
