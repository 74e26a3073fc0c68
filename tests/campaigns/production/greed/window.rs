//! The greedy account puts more events for hung targets than one shard group keeps in memory. Each target gets too few
//! to be moved to disk for their number.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::client::{entry, signing, target, target_with_longest_timeout};
use bascule_tests::receiver::Receiver;

use super::resources::Rules;
use super::{DELIVERY_TIME, Greedy, PATIENCE, Turn, repeat, turn};

const TARGETS: usize = 5;
/// Of ten events each.
const PUTS: usize = 450;
/// A target that was moved to disk stays there, so each round has new ones.
const ROUNDS: usize = 3;
/// It leaves the nodes time to work off one round, so that they do not refuse the next as overload.
const ROUND_TIME: Duration = Duration::from_secs(8);

pub(super) async fn play(greedy: &Greedy<'_>, rules: &mut Rules) -> Outcome<Turn> {
    let (receiver, [own, other]) = (greedy.world.cluster.of_first_node(Receiver::start).await?, greedy.both());
    let hung = own.destination("behind", &receiver.url("/hang"), signing()).await?;
    let prompt = other.destination("prompt", &receiver.url("/ok"), signing()).await?;
    let others_rule = rules.add(other, "", "prompt", vec![target("t", &prompt)]).await?;
    let take_all = repeat(ROUNDS, ROUND_TIME, async |round| {
        let source = |number| format!("behind-{round}-{}", number % TARGETS);
        for number in 0..TARGETS {
            rules.add(own, "", &source(number), vec![target_with_longest_timeout("t", &hung)]).await?;
        }
        for number in 0..PUTS {
            own.put(vec![entry(&source(number), "small", "{}"); 10]).await?;
        }
        let began = Instant::now();
        other.put_one(entry("prompt", "small", "{}")).await?;
        other.settled("", &others_rule, PATIENCE).await?;
        ensure!(began.elapsed() < DELIVERY_TIME, "another account's event took {:?}", began.elapsed());
        Ok(())
    });
    turn("the deliveries in memory", Box::pin(take_all)).await
}
