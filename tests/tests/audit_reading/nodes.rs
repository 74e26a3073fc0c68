//! Tests reading the records of several nodes.

use std::time::Duration;

use anyhow::ensure;
use bascule_api::admin::v1::LookupEventsRequest;
use bascule_tests::binaries::Program;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::released::ReleasedBinaries;
use bascule_tests::wait::{WAIT_TIMEOUT, let_pass, until};
use bascule_tests::{Outcome, command};
use serde_json::Value;

use super::calls::{created_buses, lookup, names, next, request, tail};

fn plan() -> Plan {
    Plan { groups: 2, ..Plan::zones(3) }.set("raft.election_min_ms=1500").set("raft.election_max_ms=2500")
}

/// Makes a call that only this node records, because its name is invalid.
async fn record_locally(nodes: &Nodes, number: u64, name: &str) -> Outcome {
    let_pass(Duration::from_millis(2), "records are ordered by their millisecond").await;
    ensure!(nodes.client(number).await?.bus(name).await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_are_merged_and_a_stopped_node_is_named() -> Outcome {
    let mut nodes = Nodes::form(&plan()).await?;
    let up = nodes.leader(0, &nodes.numbers()).await?;
    let (client, down) = (nodes.client(up).await?, nodes.others(up)[0]);
    let mut tail = tail(&client, created_buses()).await?;
    client.bus("replicated").await?;
    assert_eq!(names(&next(&mut tail).await?.records), ["replicated"]);
    for (number, name) in (1..).zip(["1!", "2!", "3!"]) {
        record_locally(&nodes, number, name).await?;
        assert_eq!(names(&next(&mut tail).await?.records), [name]);
    }
    until("every replica has the record", WAIT_TIMEOUT, async || {
        let records = lookup(&client, request(created_buses())).await?.records;
        Ok(records.last().is_some_and(|record| record.node_ids == [1, 2, 3]).then_some(()))
    })
    .await?;
    let mut page_token = String::new();
    for (asked, expected) in [(1, "3!"), (3, "2!"), (2, "1!"), (1, "replicated")] {
        let request = LookupEventsRequest { page_size: 1, page_token, ..request(created_buses()) };
        let page = lookup(&nodes.client(asked).await?, request).await?;
        ensure!(names(&page.records) == [expected] && page.gaps.is_empty(), "{expected}: {page:?}");
        page_token = page.next_page_token;
    }

    nodes.node_mut(down)?.kill9()?;
    assert_eq!(next(&mut tail).await?.gaps[0].node_id, down);
    let file = nodes.home().join("records.jsonl").display().to_string();
    for verb in [&["lookup"][..], &["export", &file]] {
        let result = command::run(nodes.node(up)?, &[&["audit"], verb, &["--event-name", "CreateEventBus"]].concat())?;
        ensure!(result.code == Some(1) && result.errors.contains(&format!("records of node {down}")), "{result:?}");
        assert_eq!(serde_json::from_str::<Value>(&result.output)?["Gaps"][0]["NodeId"], down);
    }
    assert_eq!(std::fs::read_to_string(file)?.lines().count(), 3);
    nodes.node_mut(down)?.start_again()?;
    record_locally(&nodes, down, "back!").await?;
    assert_eq!(names(&next(&mut tail).await?.records), ["back!"]);
    // An open tail must not delay the shutdown.
    nodes.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_the_previous_release_are_named() -> Outcome {
    let Some(released) = ReleasedBinaries::find("audit_reading::nodes_of_the_previous_release_are_named")? else {
        return Ok(());
    };
    let mut nodes = Nodes::form(&Plan { binary: Some(released.basculed), ..plan() }).await?;
    let node = nodes.node_mut(3)?;
    node.terminate()?;
    node.run_program(&Program::Daemon.find()?);
    node.start_again()?;
    nodes.whole(FORM_LIMIT).await?;
    record_locally(&nodes, 3, "new!").await?;
    let page = lookup(&nodes.client(3).await?, request(created_buses())).await?;
    let old: Vec<_> = page.gaps.iter().filter(|gap| gap.reason.contains("upgrade it")).map(|gap| gap.node_id).collect();
    ensure!(names(&page.records) == ["new!"] && old == [1, 2], "{page:?}");
    Ok(())
}
