//! Creates, verifies and restores a backup of a cluster without a majority.

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::CreateEmergencyBackupRequest;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::{Client, reason};
use bascule_tests::command::{run, run_json};
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};
use bascule_tests::{Outcome, audit};
use serde_json::Value;

use super::{PATTERN, QUEUE, expect_events, put, replicas};

/// Starts three nodes and kills one, so that every later write is in the logs of both others. Returns the one of them
/// that leads the control group, and the one that follows it.
async fn two_of_three() -> Outcome<(Nodes, u64, u64)> {
    let mut nodes = Nodes::form(&Plan { groups: 2, ways: Ways::Straight, ..Plan::zones(3) }).await?;
    nodes.client(1).await?.queued(QUEUE, PATTERN).await?;
    nodes.node_mut(3)?.kill9()?;
    for group in [1, 2] {
        nodes.leader(group, &[1, 2]).await?;
    }
    let leader = nodes.leader(0, &[1, 2]).await?;
    Ok((nodes, leader, 3 - leader))
}

/// Returns the reason why an emergency backup is refused before its first byte.
async fn refusal(client: &Client) -> Outcome<String> {
    let started = client.session().backups().create_emergency_backup(CreateEmergencyBackupRequest {}).await;
    let status = match started {
        Ok(parts) => parts.into_inner().message().await.err().context("the backup began")?,
        Err(status) => status,
    };
    Ok(reason(&status))
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_of_the_survivor_has_its_whole_log_and_says_what_it_may_lack() -> Outcome {
    let (mut nodes, lost, survivor) = two_of_three().await?;
    let acknowledged = put(&nodes.client(lost).await?, 20).await?;
    nodes.node_mut(lost)?.kill9()?;

    let (node, file) = (nodes.node(survivor)?, nodes.home().join("emergency.backup"));
    let backup = TestBackup::create(node, &file)?;
    let strict =
        run(node, &["backup", "create", &nodes.home().join("strict").to_string_lossy(), "--require-majority"])?;
    ensure!(strict.code != Some(0) && !nodes.home().join("strict").exists(), "{strict:?}");
    let metrics = node.metrics()?;
    ensure!(!metrics.keys().any(|name| name.starts_with("bascule_backup_last_success")), "it counts as complete");

    let verified = backup.verify(&[])?;
    let groups = &verified["Backup"]["IncompleteGroups"];
    ensure!(replicas(groups) == ["VOTER"; 3], "{verified}");
    ensure!(groups[1]["MayLack"].is_string() && groups[1]["OtherNodeIds"][1] == 3, "{verified}");
    let listed = run_json(node, &["backup", "list", &file.to_string_lossy()])?;
    ensure!(listed["Backups"][0]["IncompleteGroups"] == *groups, "{listed}");

    let restored = Daemon::start(&backup.restore(&nodes.home().join("restored"))?)?;
    expect_events(&Client::operator(&restored).await?, &acknowledged).await
}

#[tokio::test(flavor = "multi_thread")]
async fn emergency_backup_needs_its_own_right_and_honours_the_last_revocation() -> Outcome {
    let (mut nodes, lost, survivor) = two_of_three().await?;
    let (principals, operator) = (TestPrincipals::of(nodes.node(1)?).await?, nodes.client(lost).await?);
    let user = async |name: &str, action: &str| {
        let context = principals.user_by(&operator, name, &allow(action, "*")).await?;
        Client::connect(&nodes.at(survivor, &context)?).await
    };
    let ordinary = user("ordinary", "bascule:CreateBackup").await?;
    let revoked = user("revoked", "bascule:Create*Backup").await?;
    // The survivor stores this entry, but usually does not learn in time that it is committed.
    operator.allow("revoked", &allow("events:*", "*")).await?;
    nodes.node_mut(lost)?.kill9()?;
    until_every(LONG_PAUSE, "the loss", WAIT_TIMEOUT, async || {
        Ok(nodes.status(survivor).await?.majority_unconfirmed.then_some(()))
    })
    .await?;
    assert_eq!(refusal(&ordinary).await?, "ACCESS_DENIED");
    assert_eq!(refusal(&revoked).await?, "ACCESS_DENIED");

    nodes.node_mut(lost)?.start_again()?;
    let client = nodes.client(survivor).await?;
    let records = until_every(LONG_PAUSE, "a look-up", WAIT_TIMEOUT, async || {
        Ok(audit::lookup(client.session(), &[("EventName", "CreateEmergencyBackup")]).await.ok())
    })
    .await?;
    for name in ["ordinary", "revoked"] {
        let is_refusal = |it: &Value| it["userIdentity"]["userName"] == name && it["errorCode"] == "ACCESS_DENIED";
        ensure!(records.iter().any(is_refusal), "{name}: {records:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_that_still_have_a_leader_are_copied_in_full() -> Outcome {
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(4) }).await?;
    let client = nodes.client(4).await?;
    client.queued(QUEUE, PATTERN).await?;
    put(&client, 4).await?;
    let mut stopped = Vec::new();
    for group in nodes.status(4).await?.groups {
        let lost_voters = group.replicas.iter().filter(|replica| replica.votes && replica.node_id <= 2).count();
        stopped.extend((lost_voters == 2).then_some(u64::from(group.id)));
    }
    ensure!((1..5).contains(&stopped.len()), "only some groups must lose their majority: {stopped:?}");
    for number in [1, 2] {
        nodes.node_mut(number)?.kill9()?;
    }
    let verified = TestBackup::create(nodes.node(4)?, &nodes.home().join("mixed.backup"))?.verify(&[])?;
    let incomplete = verified["Backup"]["IncompleteGroups"].as_array().context("it claims to be complete")?;
    assert_eq!(incomplete.iter().filter_map(|group| group["Id"].as_u64()).collect::<Vec<_>>(), stopped, "{verified}");
    ensure!(verified["Contents"]["Queues"] == 1, "{verified}");
    Ok(())
}
