//! Recovers the last node of a cluster that has more groups than it began with.

use std::collections::BTreeSet;

use anyhow::ensure;
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::command::run_json;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};

use super::{PATTERN, QUEUE, expect_events};

/// Puts one event for each of 16 keys. Repeating this puts the same client tokens.
async fn put_keyed(client: &Client) -> Outcome<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for key in 0..16 {
        let (ordering_key, client_token) = (key.to_string(), format!("token-{key}"));
        let event = PutEventsRequestEntry { ordering_key, client_token, ..entry("test.recovery", "t", "{}") };
        ids.insert(client.put_one(event).await?);
    }
    Ok(ids)
}

#[tokio::test(flavor = "multi_thread")]
async fn added_groups_keep_their_events_and_tokens() -> Outcome {
    let mut nodes = Nodes::form(&Plan { groups: 2, ways: Ways::Relayed, ..Plan::zones(3) }).await?;
    nodes.client(1).await?.queued(QUEUE, PATTERN).await?;
    run_json(nodes.node(1)?, &["cluster", "grow", "--groups", "4", "--key-groups", "4", "--wait", "100"])?;
    nodes.whole(FORM_LIMIT).await?;
    // Every write now needs both node 1 and node 2.
    nodes.node_mut(3)?.terminate()?;
    for group in 0..=4 {
        nodes.leader(group, &[1, 2]).await?;
    }
    let acknowledged = put_keyed(&nodes.client(1).await?).await?;
    nodes.node_mut(2)?.kill9()?;
    nodes.node_mut(1)?.kill9()?;

    let config = nodes.node(1)?.home().join("node.toml").display().to_string();
    let done = run_json(nodes.node(1)?, &["cluster", "recover", "--config", &config, "--yes"])?;
    ensure!(super::replicas(&done["Groups"]) == ["VOTER"; 5], "{done}");
    nodes.node_mut(1)?.start_again()?;
    nodes.whole_among(&[1], FORM_LIMIT).await?;
    let client = nodes.client(1).await?;
    assert_eq!(put_keyed(&client).await?, acknowledged);
    expect_events(&client, &acknowledged).await
}
