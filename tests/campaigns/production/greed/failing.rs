//! The greedy account has thousands of targets at a broker that is down. They take one node's clients of brokers, checks
//! of failing targets, attempts for the history, series of metrics, and rules with metrics of their backlog.

use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::{ExplainEventRequest, PutEventsRequestEntry};
use bascule_tests::client::entry;
use bascule_tests::daemon::Daemon;
use bascule_tests::peers::proxy::{Mode, Proxy};
use bascule_tests::peers::{self, nats};
use bascule_tests::{Outcome, wait};

use super::resources::{Rules, copies};
use super::{GREEDY, Greedy, OTHER, PATIENCE, PAUSE, Turn, hold, turn};

const BUSES: usize = 4;
const RULES: usize = 1_050;
const TARGETS_PER_RULE: usize = 4;
/// The targets begin to fail within this time. All at once, their first retries would take the processors.
const SPAN: Duration = Duration::from_secs(60);

pub(super) async fn play(greedy: &Greedy<'_>, rules: &mut Rules) -> Outcome<Turn> {
    let (proxy, [own, other]) = (Proxy::start()?, greedy.both());
    proxy.set(Mode::Dead);
    let broker = (nats::KIND.fake)(proxy.address())?;
    let event = |number: usize| PutEventsRequestEntry {
        event_bus_name: format!("failing-{}", number % BUSES),
        ..entry(&format!("failing-{number}"), "small", "{}")
    };
    for (client, count) in [(own, RULES), (other, 1)] {
        let target = peers::create(client, nats::KIND.name, "down", broker.setup()).await?;
        for event in (0..BUSES).map(event) {
            client.bus(&event.event_bus_name).await?;
        }
        for event in (0..count).map(event) {
            rules.add(client, &event.event_bus_name, &event.source, copies(&target, TARGETS_PER_RULE)).await?;
        }
    }
    let take_all = async {
        let mut ticks = tokio::time::interval(SPAN / RULES as u32);
        for number in 0..RULES {
            tokio::join!(own.put_one(event(number)), ticks.tick()).0?;
        }
        hold().await;
        Ok(())
    };
    let played = turn("clients of brokers, checks of targets and metrics", Box::pin(take_all)).await?;
    let (event_id, event_bus_name) = (other.put_one(event(0)).await?, event(0).event_bus_name);
    wait::until_every(100 * PAUSE, "the backlog of another account's rule has a metric", PATIENCE, async || {
        let metrics = greedy.world.cluster.of_first_node(Daemon::metrics).await?;
        let backlogs = metrics.iter().filter(|(name, value)| name.contains("rule_pending") && **value > 0.0);
        let count =
            |account| backlogs.clone().filter(|(name, _)| name.contains(account) && name.contains("failing")).count();
        ensure!(count(GREEDY) < RULES, "the greedy account met no limit on its series");
        Ok((count(OTHER) > 0).then_some(()))
    })
    .await?;
    let request = ExplainEventRequest { event_id, event_bus_name, ..Default::default() };
    let explained = format!("{:?}", other.session().event_history().explain_event(request).await?.into_inner());
    ensure!(explained.contains("CONNECTION_FAILURE"), "another account's attempts are not in the history: {explained}");
    Ok(played)
}
