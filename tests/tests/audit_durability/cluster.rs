//! Tests records in a cluster: joins, refused peers, the loss of a node, and an upgrade from the released build.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;

use anyhow::ensure;
use bascule_tests::binaries::Program;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::released::ReleasedBinaries;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, audit, command};

use super::records::{DATA_RECORDS, PATTERN, ensure_replicated, metric, put, successes};

#[tokio::test(flavor = "multi_thread")]
async fn records_survive_the_loss_of_the_serving_node() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(1).await?;
    client.queued("inbox", PATTERN).await?;
    let mut events = put(&client, 10).await?;
    // A drained node leads nothing, so it forwards its commands.
    command::run_json(nodes.node(1)?, &["cluster", "drain", "1"])?;
    client.bus("orders").await?;
    ensure!(client.bus("orders").await.is_err());
    events.extend(put(&client, 10).await?);
    nodes.node_mut(1)?.kill9()?;
    fs::remove_dir_all(nodes.node(1)?.data())?;

    for number in [2, 3] {
        let has_all = async || Ok((metric(nodes.node(number)?, DATA_RECORDS)? == 20).then_some(()));
        until("each replica has every put once", WAIT_TIMEOUT, has_all).await?;
    }
    let client = nodes.client(2).await?;
    ensure_replicated(&client, &events).await?;
    let buses = audit::lookup(client.session(), &[("EventName", "CreateEventBus")]).await?;
    let mut outcomes: Vec<_> = buses.iter().map(|record| record["errorCode"].as_str()).collect();
    outcomes.sort_unstable();
    assert_eq!(outcomes, [None, Some("RESOURCE_ALREADY_EXISTS")]);
    assert_eq!(buses[0]["additionalEventData"]["node"], 1);
    assert_eq!(successes(&client, "JoinCluster").await?.len(), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn joins_and_refused_peers_are_recorded() -> Outcome {
    let nodes = Nodes::first(&Plan { ways: Ways::Straight, ..Plan::zones(3) })?;
    TcpStream::connect(nodes.peer_addresses()[0])?.write_all(b"this is not TLS\r\n")?;
    let token = nodes.token(nodes.zone(2)?).await?;
    ensure!(nodes.join(2, &token)?.code == Some(0));
    ensure!(nodes.join(3, &token)?.code != Some(0), "a token admitted two nodes");

    let client = nodes.client(1).await?;
    let joins = audit::lookup(client.session(), &[("EventName", "JoinCluster")]).await?;
    assert_eq!(joins.len(), 3, "{joins:?}");
    assert_eq!(joins[0]["errorCode"], "ACCESS_DENIED");
    assert_eq!(joins[0]["sourceIPAddress"], "127.0.0.1");
    assert_eq!(joins[1]["responseElements"]["nodeId"], 2);
    assert_eq!(joins[1]["requestID"], joins[2]["requestID"]);
    assert_eq!(joins[2]["additionalEventData"]["raftGroup"], 0);
    let refused = async || Ok(audit::lookup(client.session(), &[("EventName", "ConnectPeer")]).await?.pop());
    assert_eq!(until("a summary", WAIT_TIMEOUT, refused).await?["errorCode"], "TLS_HANDSHAKE_FAILED");
    Ok(())
}

async fn restart_as(nodes: &mut Nodes, number: u64, program: &Path) -> Outcome {
    let node = nodes.node_mut(number)?;
    node.run_program(program);
    node.restart()?;
    nodes.whole(FORM_LIMIT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_local_until_the_upgrade_is_finished() -> Outcome {
    let Some(released) = ReleasedBinaries::find("records_are_local_until_the_upgrade_is_finished")? else {
        return Ok(());
    };
    let current = Program::Daemon.find()?;
    let mut nodes = Nodes::form(&Plan { binary: Some(released.basculed.clone()), ..Plan::zones(3) }).await?;
    restart_as(&mut nodes, 1, &current).await?;
    let client = nodes.client(1).await?;
    client.queued("inbox", PATTERN).await?;
    until("a put", WAIT_TIMEOUT, async || Ok(put(&client, 1).await.ok())).await?;
    nodes.node_mut(1)?.kill9()?;
    nodes.node_mut(1)?.start_again()?;
    restart_as(&mut nodes, 1, &released.basculed).await?;
    restart_as(&mut nodes, 1, &current).await?;
    let client = nodes.client(1).await?;
    for operation in ["PutRule", "PutEvents"] {
        let records = successes(&client, operation).await?;
        let are_local = records.iter().all(|record| record["additionalEventData"]["raftIndex"].is_null());
        ensure!(!records.is_empty() && are_local, "{operation}: {records:?}");
    }

    for number in [2, 3] {
        restart_as(&mut nodes, number, &current).await?;
    }
    let finish = async || Ok(command::run_json(nodes.node(1)?, &["cluster", "upgrade", "finish"]).ok());
    until("the upgrade is finished", WAIT_TIMEOUT, finish).await?;
    client.bus("upgraded").await?;
    ensure_replicated(&client, &put(&client, 3).await?).await
}
