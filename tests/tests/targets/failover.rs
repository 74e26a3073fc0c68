//! Kills leaders under load while every kind of outside target is in use.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use bascule_tests::ledger::PutStatus;
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::KINDS;
use bascule_tests::peers::proxy::Mode;
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::{Outcome, is_long, wait};

const GROUPS: u32 = 3;
const LIMIT: Duration = Duration::from_secs(120);
/// With late replies, each kill interrupts calls.
const REPLY_DELAY: Duration = Duration::from_millis(50);

async fn await_progress(traffic: &Producers) -> Outcome {
    let enough = traffic.acknowledged() + 15;
    wait::until("puts are acknowledged", LIMIT, async || Ok((traffic.acknowledged() >= enough).then_some(()))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_leaders_lose_no_event_of_any_kind() -> Outcome {
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(GROUPS) }).await?;
    let client = nodes.client(1).await?;
    let (mut all, mut min_control_index) = (Vec::new(), 0);
    for kind in KINDS {
        let to = kind.start(None)?;
        to.proxy.set(Mode::Forward(REPLY_DELAY));
        client.rule("", to.name, r#"{"source":["test.kinds"]}"#).await?;
        min_control_index = client.targets("", to.name, vec![to.create(&client).await?]).await?;
        all.push(to);
    }
    let (source, detail_types) = ("test.kinds".to_owned(), vec!["put".to_owned()]);
    let plan = ProducerPlan {
        detail_types,
        min_control_index,
        ..ProducerPlan::retrying(4, Duration::from_millis(200), &source)
    };
    let traffic = Producers::start(nodes.contexts()?, plan);
    for kill in 1..=if is_long() { 12 } else { 2 } {
        await_progress(&traffic).await?;
        let victim = nodes.leader(kill % GROUPS, &nodes.numbers()).await?;
        nodes.node_mut(victim)?.kill9()?;
        await_progress(&traffic).await?;
        nodes.node_mut(victim)?.start_again()?;
        nodes.whole(LIMIT).await?;
    }
    let sent = traffic.stop_with_details().await?.into_iter().map(|sent| sent.put);
    let acknowledged: Vec<String> =
        sent.filter(|put| matches!(put.fate, PutStatus::Acknowledged(_))).map(|put| put.mark).collect();
    let client = nodes.client(1).await?;
    for to in &all {
        if let Err(error) = client.settled("", to.name, LIMIT).await {
            return Err(error.context(format!("{:?}", client.deliveries("", to.name).await?)));
        }
        let arrived: BTreeSet<String> = to.marks()?.into_iter().collect();
        let lost: Vec<&String> = acknowledged.iter().filter(|mark| !arrived.contains(*mark)).collect();
        ensure!(lost.is_empty(), "`{}` lacks {} of {} events: {lost:?}", to.name, lost.len(), acknowledged.len());
    }
    nodes.end()
}
