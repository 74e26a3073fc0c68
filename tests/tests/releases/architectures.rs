//! Tests a cluster whose nodes run on two architectures. `./x campaign arm64` sets `BASCULED_ARM64`.

use std::collections::BTreeMap;
use std::env;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use bascule_model::uid::GroupId;
use bascule_tests::archives::everything;
use bascule_tests::load::Load;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::table_size::{ORDERS, put_orders};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, skip};

use super::replay::{self, Folder};
use super::rolling::{everybody_works, replace};

const ARM64_NODE: u64 = 3;

#[tokio::test(flavor = "multi_thread")]
async fn an_arm64_node_works_with_two_others_and_has_the_same_rows() -> Outcome {
    let Some(arm64) = env::var_os("BASCULED_ARM64") else {
        let name = "releases::architectures::an_arm64_node_works_with_two_others_and_has_the_same_rows";
        return Ok(skip(name, "run `./x campaign arm64`")?);
    };
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    client.queued("orders", ORDERS).await?;
    client.archive("orders", "default", ORDERS).await?;
    put_orders(&client, 50).await?;
    replace(&mut nodes, ARM64_NODE, Path::new(&arm64)).await?;
    let load = Load::paced(&nodes, nodes.planned_contexts()?, Duration::from_millis(200)).await?;
    load.await_progress("with the arm64 node").await?;
    everybody_works(&nodes, "mixed").await?;
    put_orders(&nodes.client(ARM64_NODE).await?, 50).await?;

    // Each write now needs the arm64 node, and the other node's groups move.
    nodes.node_mut(2)?.kill9()?;
    load.await_progress("without node 2").await?;
    nodes.node_mut(2)?.start_again()?;
    nodes.whole(FORM_LIMIT).await?;
    let client = nodes.client(ARM64_NODE).await?;
    // It checks that no acknowledged event is lost. A put that was under way at the kill may have failed.
    load.end(&client).await?;
    ensure!(client.archived(everything("orders")).await?.len() == 100);
    ensure!(client.drain_at_least("orders", 100).await?.len() >= 100);

    let ends = all_applied(&nodes).await?;
    // Node 1 stops last, so that its log has every entry that another has applied.
    for number in [ARM64_NODE, 2, 1] {
        ensure!(nodes.node_mut(number)?.terminate()?.success(), "node {number} did not end well");
    }
    let open = |number| Folder::open(&nodes.node(number)?.data(), &nodes.node(number)?.home().join("root.key"));
    let first = open(1)?;
    replay::compare(&first, &first, &ends)?;
    [2, ARM64_NODE].into_iter().try_for_each(|number| replay::compare(&first, &open(number)?, &ends).map(drop))
}

/// Waits until each node has applied all that is committed now, and returns those indexes.
async fn all_applied(nodes: &Nodes) -> Outcome<BTreeMap<GroupId, u64>> {
    let groups = nodes.status(1).await?.groups;
    let ends: BTreeMap<_, _> = groups.iter().map(|group| (GroupId(group.id), group.committed_index)).collect();
    for number in nodes.numbers() {
        wait::until(&format!("node {number} has applied all entries"), WAIT_TIMEOUT, async || {
            let figures = nodes.node(number)?.metrics()?;
            let applied = |group| figures.get(&format!("bascule_raft_applied_index{{group=\"{group}\"}}")).copied();
            Ok(ends.iter().all(|(group, end)| applied(group).is_some_and(|index| index >= *end as f64)).then_some(()))
        })
        .await?;
    }
    Ok(ends)
}
