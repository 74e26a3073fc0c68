//! Tests address changes: of all nodes while stopped, and of one node while the others run.

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::client::entry;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{self, WAIT_TIMEOUT};

/// Checks that each node accepts a put that needs replication.
async fn ensure_puts(nodes: &Nodes, asked: &[u64]) -> Outcome {
    for number in asked {
        let client = nodes.client(*number).await?;
        wait::until(&format!("node {number} takes a put"), WAIT_TIMEOUT, async || {
            Ok(client.put_one(entry("test.moved", "put", "{}")).await.ok())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_survives_address_changes_of_all_nodes_and_of_one() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    client.queued("kept", r#"{"source":["test.moved"]}"#).await?;
    ensure_puts(&nodes, &[1, 2, 3]).await?;

    let before = nodes.peer_addresses();
    nodes.stop_all()?;
    nodes.move_all()?;
    ensure!(nodes.peer_addresses().iter().all(|address| !before.contains(address)), "a node did not move");
    nodes.start_all()?;
    nodes.whole(FORM_LIMIT).await?;
    ensure_puts(&nodes, &[1, 2, 3]).await?;

    // The other nodes still have the old address configured. The moved node announces its new one.
    nodes.node_mut(3)?.terminate()?;
    nodes.move_one(3)?;
    nodes.node_mut(3)?.start_again()?;
    nodes.whole(FORM_LIMIT).await?;
    // Kill another node, so that the majority depends on the moved node.
    nodes.node_mut(1)?.kill9()?;
    ensure_puts(&nodes, &[2, 3]).await
}
