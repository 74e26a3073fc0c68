//! Shows that an old key can be destroyed after a rewrap, without a loss of data and without a new reader.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::v1::RewrapDataKeysRequest;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::principals::{TestPrincipals, document};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::Value;

use super::reader::{DiskCopy, key_files, key_home};
use super::setup::{arn, cli, destroy, event, receives, refused, route, small};

/// More than one call moves.
const ROTATIONS_COUNT: usize = 64;

fn dependents(usage: &Value) -> BTreeSet<&str> {
    let all = usage["Dependents"].as_array().into_iter().flatten();
    all.filter_map(|it| it["Arn"].as_str()?.rsplit(':').next()).collect()
}

async fn archive_has(daemon: &Daemon, label: &str) -> Outcome {
    let read = async || {
        let done = bascule_tests::command::run(daemon, &["archive", "read", "kept"])?;
        Ok((done.code == Some(0) && done.output.contains(label)).then_some(()))
    };
    until("the archive has its event", WAIT_TIMEOUT, read).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rewrapped_data_outlives_its_key_and_keeps_its_readers() -> Outcome {
    let mut daemon = Daemon::start(&small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key create old; encryption-key create new; queue create fed; queue create stray")?;
    cli(&daemon, "bus create b --kms-key-identifier old; archive create kept --bus b")?;
    cli(&daemon, "queue create own --kms-key-identifier old; queue send own --body sent")?;
    cli(&daemon, "bus create gone --kms-key-identifier old")?;
    client.put_after(route(&client, "b", &["fed"]).await?, event("b", "routed")).await?;
    client.put_after(route(&client, "gone", &["stray"]).await?, event("gone", "orphan")).await?;
    cli(&daemon, "target remove --id stray --rule all --bus gone; rule delete all --bus gone; bus delete gone")?;
    for _ in 0..ROTATIONS_COUNT {
        let request = bascule_api::v1::RotateDataKeysRequest { resource_arn: arn("sqs", "own"), ..Default::default() };
        client.session().encryption_keys().rotate_data_keys(request).await?;
    }

    for line in ["disable old --validate-only", "schedule-deletion old --validate-only", "describe old"] {
        let usage = &cli(&daemon, &format!("encryption-key {line}"))?["Usage"];
        ensure!(dependents(usage) == ["archive/kept", "event-bus/b", "fed", "own"].into(), "{line}: {usage}");
        ensure!(usage["DeletedResourceCount"] == 1, "{line}: {usage}");
    }
    refused(&daemon, "encryption-key destroy old", "archive/kept")?;
    refused(&daemon, "encryption-key rewrap old --to new", "event-bus/b")?;
    for other in ["old", "alias/aws/sqs"] {
        refused(&daemon, &format!("encryption-key rewrap old --to {other}"), "another customer-managed key")?;
    }
    cli(&daemon, "bus update b --kms-key-identifier new; queue update own --kms-key-identifier new")?;
    for key in ["old", "new"] {
        cli(&daemon, &format!("encryption-key disable {key}"))?;
        refused(&daemon, "encryption-key rewrap old --to new", &format!("`{key}` is disabled"))?;
        cli(&daemon, &format!("encryption-key enable {key}"))?;
    }

    // The node crashes with the work half done.
    let request = RewrapDataKeysRequest { name: "old".into(), destination_key: "new".into(), ..Default::default() };
    let first = client.session().encryption_keys().rewrap_data_keys(request).await?.into_inner();
    ensure!(first.rewrapped_count > 0 && first.remaining_count > 0, "{first:?}");
    daemon.kill9()?;
    daemon.start_again()?;
    archive_has(&daemon, "routed").await?;
    refused(&daemon, "encryption-key rewrap old --to new", "DeletedResourceCount")?;
    let done = cli(&daemon, "encryption-key rewrap old --to new --include-keyless")?;
    ensure!(done["RewrappedCount"] == 1 && done["Usage"]["DataKeyCount"] == 0, "{done}");
    destroy(&daemon, "old").await?;
    daemon.restart()?;

    let folder = tempfile::tempdir()?;
    let backup = TestBackup::create(&daemon, &folder.path().join("backup"))?;
    backup.restore(&folder.path().join("restored"))?;
    let restored = DiskCopy::read(&folder.path().join("restored/data"), &backup.root_key)?;
    let found: Vec<String> = restored.readable(&key_files(&[&daemon])?)?.into_keys().collect();
    ensure!(found == ["orphan", "routed", "sent"] && restored.readable(&[])?.is_empty(), "{found:?}");
    archive_has(&daemon, "routed").await?;

    // The destroyed key still decides who reads: by an `Allow` for its own queue, and by a `Deny` for the others.
    let (principals, old, new) = (TestPrincipals::of(&daemon).await?, arn("kms", "key/old"), arn("kms", "key/new"));
    let (queues, decrypt) = (("Allow", "sqs:*", "*"), "kms:Decrypt");
    let newcomer = principals.user("newcomer", &document(&[queues, ("Allow", decrypt, &new)])).await?;
    let denied =
        principals.user("denied", &document(&[queues, ("Allow", decrypt, "*"), ("Deny", decrypt, &old)])).await?;
    for (reader, queue) in [(&newcomer, "own"), (&denied, "own"), (&denied, "fed"), (&denied, "stray")] {
        let result = format!("{:?}", reader.receive(queue, Some(1)).await);
        ensure!(result.contains(&old), "{queue}: {result}");
    }
    let reader = principals.user("reader", &document(&[queues, ("Allow", decrypt, "*")])).await?;
    for (queue, label) in [("own", "sent"), ("fed", "routed"), ("stray", "orphan")] {
        receives(&reader, queue, &[label]).await?;
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn rewrapped_data_outlives_the_earlier_root_keys() -> Outcome {
    let mut nodes = Nodes::form(&Plan { groups: 2, ..Plan::zones(3) }).await?;
    let (node, client) = (nodes.node(1)?, nodes.client(1).await?);
    cli(node, "queue create q; archive create kept --bus default; queue send q --body sent")?;
    client.put_after(route(&client, "default", &["q"]).await?, event("default", "routed")).await?;
    let first_key = fs::read_to_string(key_home(node).join("root.key"))?;
    cli(node, "cluster rotation start root-key")?;
    refused(node, "cluster rotation destroy-root-keys --yes", "cluster rotation rewrap")?;
    let done = cli(node, "cluster rotation rewrap")?;
    ensure!(done["RewrappedCount"].as_u64() > Some(0) && done["RemainingCount"] == 0, "{done}");

    // One node is down when the destruction starts, and does its part afterwards.
    let leader = nodes.leader(0, &nodes.numbers()).await?;
    let down = *nodes.others(leader).first().context("no follower")?;
    nodes.node_mut(down)?.kill9()?;
    cli(nodes.node(leader)?, "cluster rotation destroy-root-keys --yes --wait 0")?;
    nodes.node_mut(down)?.start_again()?;
    cli(nodes.node(leader)?, "cluster rotation status --wait 120")?;
    for number in nodes.numbers() {
        let keys = fs::read_to_string(key_home(nodes.node(number)?).join("root.key"))?;
        ensure!(keys.lines().count() == 1 && keys != first_key, "node {number} still has the first root key");
        nodes.node_mut(number)?.kill9()?;
    }
    nodes.start_all()?;
    nodes.whole(FORM_LIMIT).await?;

    let node = nodes.node(down)?;
    archive_has(node, "routed").await?;
    let (backup, restored) = (TestBackup::create(node, &nodes.home().join("backup"))?, nodes.home().join("restored"));
    let restored = Daemon::start(&backup.restore(&restored)?)?;
    archive_has(&restored, "routed").await?;
    for client in [Client::operator(&restored).await?, nodes.client(down).await?] {
        receives(&client, "q", &["routed", "sent"]).await?;
    }
    restored.end()?;
    nodes.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn root_keys_are_destroyed_only_once_a_scheduled_backup_opens_without_them() -> Outcome {
    let (folder, homes) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let location = format!("backup.location={}", folder.path().display());
    let mut daemon = Daemon::start(&small().set(&location).set("backup.interval=365d"))?;
    let backup_after = async |daemon: &Daemon, last: &str| {
        let newer = async || {
            let status = cli(daemon, "cluster status")?;
            Ok(status["Backups"]["LastVerified"].as_str().filter(|it| *it > last).map(str::to_owned))
        };
        until("a scheduled backup is verified", 4 * WAIT_TIMEOUT, newer).await
    };
    let first = backup_after(&daemon, "").await?;
    cli(&daemon, "queue create q; queue send q --body sent; cluster rotation start root-key")?;

    // The backup that follows the rewrap fails, because its location is gone.
    let away = homes.path().join("away");
    fs::rename(folder.path(), &away)?;
    cli(&daemon, "cluster rotation rewrap")?;
    refused(&daemon, "cluster rotation destroy-root-keys --yes", "no scheduled backup that opens without")?;
    daemon.terminate()?;
    fs::rename(&away, folder.path())?;
    daemon.start_again()?;
    let second = backup_after(&daemon, &first).await?;
    for line in ["destroy-root-keys", "destroy-root-keys --yes"] {
        let shown = cli(&daemon, &format!("cluster rotation {line}"))?;
        ensure!(shown["AffectedBackups"] == serde_json::json!([first]), "{line}: {shown}");
    }

    let root_key = key_home(&daemon).join("root.key");
    ensure!(TestBackup { file: first.into(), root_key: root_key.clone() }.verify(&[]).is_err());
    let restored = Daemon::start(&TestBackup { file: second.into(), root_key }.restore(&homes.path().join("new"))?)?;
    receives(&Client::operator(&restored).await?, "q", &["sent"]).await?;
    restored.end()?;
    daemon.end()
}
