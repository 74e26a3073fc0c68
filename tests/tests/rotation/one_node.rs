//! Tests what a rotation means for clients, sessions, key files and backups.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::StartRotationRequest;
use bascule_api::iam::v1::GetCallerIdentityRequest;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{allow, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, command};

use super::commands::{ensure_refused, issue, read, rotation, status_when, words};

fn one_node() -> Outcome<Nodes> {
    Nodes::first(&Plan { ways: Ways::Straight, ..Plan::zones(1) })
}

fn connects(context: &Path) -> Outcome<bool> {
    Ok(command::run_with_context(context, &["whoami"])?.output.contains("spiffe://"))
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_every_ca_work_until_it_is_retired() -> Outcome {
    let nodes = one_node()?;
    let node = nodes.node(1)?;
    let (old_operator, first) = (issue(&nodes, "operator", "old-operator")?, issue(&nodes, "shop", "first")?);
    let lost_before = issue(&nodes, "lost", "lost-before")?;
    rotation(node, "start ca")?;
    let second = issue(&nodes, "billing", "second")?;
    let status = rotation(node, "start ca")?;
    ensure!(status["Authorities"].as_array().map(Vec::len) == Some(3) && status["AcceptsOldKeys"] == true, "{status}");
    let (third, lost_after) = (issue(&nodes, "mail", "third")?, issue(&nodes, "lost", "lost-after")?);
    for lost in [&lost_before, &lost_after] {
        ensure!(connects(lost)?);
        command::run_json(node, &["certificate", "revoke", &lost.with_file_name("client.pem").to_string_lossy()])?;
        wait::until("it is revoked", WAIT_TIMEOUT, async || Ok((!connects(lost)?).then_some(()))).await?;
    }
    ensure!(connects(&first)? && connects(&second)? && connects(&third)?);

    ensure_refused(&command::run_with_context(&old_operator, &words("retire --yes --force"))?, "would lock you out")?;
    status_when(&nodes.client(1).await?, "the old clients are listed", |status| {
        status.old_clients.iter().filter_map(|client| client.rsplit('/').next()).eq(["billing", "shop"])
    })
    .await?;
    ensure_refused(&command::run(node, &words("retire --yes"))?, "/shop")?;
    rotation(node, "retire --force")?;
    ensure!(rotation(node, "status --wait 60")?["AcceptsOldKeys"] == true, "it was retired without `--yes`");

    let status = rotation(node, "retire --yes --force")?;
    ensure!(status["Authorities"].as_array().map(Vec::len) == Some(1) && status["AcceptsOldKeys"] == false, "{status}");
    ensure!(read(node, "pki/authority.key")?.matches("BEGIN").count() == 1);
    // With the new bundle, only the server can be the side that refuses.
    for context in [&first, &second, &third] {
        fs::copy(node.pki().join("authority.pem"), context.with_file_name("authority.pem"))?;
    }
    ensure!(connects(&third)? && !connects(&first)? && !connects(&second)? && !connects(&lost_after)?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_and_receipts_outlive_a_rotation_and_sessions_end_at_retirement() -> Outcome {
    let mut node = Daemon::start(&Options::default())?;
    let operator = Client::operator(&node).await?;
    let nothing = operator.session().rotation().start_rotation(StartRotationRequest::default()).await;
    ensure!(nothing.is_err_and(|status| reason(&status) == "VALIDATION_FAILED"));
    let role = operator.role("night", &trust(r#"{"AWS":"000000000000"}"#), &allow("events:*", "*")).await?;
    let before = operator.assume(&role, "before").await?;
    operator.queued("kept", r#"{"source":["shop"]}"#).await?;
    operator.put_one(entry("shop", "received", "{}")).await?;
    let received =
        wait::until("a message", WAIT_TIMEOUT, async || Ok(operator.receive("kept", Some(600)).await?.pop()));
    let receipt = received.await?.receipt_handle;
    operator.put_one(entry("shop", "before", "{}")).await?;
    let files = ["pki/authority.pem", "pki/operator.pem", "pki/node.key", "pki/server.key"];
    let old = files.map(|name| read(&node, name).ok());

    rotation(&node, "start root-key node-certificates")?;
    ensure!(files.iter().zip(old).map(|(name, old)| read(&node, name).ok() == old).eq([true, true, false, false]));
    ensure!(node.metrics()?.iter().any(|(name, value)| name.starts_with("bascule_rotation_old_keys") && *value == 1.0));
    operator.delete("kept", vec![receipt]).await?;
    let after = operator.assume(&role, "after").await?;
    let works = async |client: &Client| {
        client.session().sessions().get_caller_identity(GetCallerIdentityRequest {}).await.is_ok()
    };
    ensure!(works(&before).await && works(&after).await);
    rotation(&node, "retire --yes")?;
    ensure!(!works(&before).await && works(&after).await);

    operator.put_one(entry("shop", "after", "{}")).await?;
    node.kill9()?;
    node.start_again()?;
    Client::operator(&node).await?.drain_at_least("kept", 2).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_operator_appends_the_key_if_the_root_key_file_cannot_be_written() -> Outcome {
    let mut nodes = one_node()?;
    let (path, old) = (nodes.node(1)?.home().join("root.key"), read(nodes.node(1)?, "root.key")?);
    // Permissions would not stop root, but a folder in the place of the temporary file does.
    fs::create_dir(path.with_extension("key.next"))?;
    rotation(nodes.node(1)?, "start root-key --wait 0")?;
    let stuck = status_when(&nodes.client(1).await?, "the node reports its problem", |status| {
        status.awaited_nodes.iter().any(|node| node.problem.contains("append"))
    })
    .await?;
    let offered = stuck.awaited_nodes[0].problem.rsplit('`').nth(1).context("no file is named")?;
    let node = nodes.node_mut(1)?;
    ensure_refused(&command::run(node, &words("start ca"))?, "is still rotating")?;
    ensure!(command::run(node, &words("status --wait 1"))?.code == Some(1));

    let new = fs::read_to_string(offered)?;
    node.terminate()?;
    fs::write(&path, format!("{old}{new}").replace('\n', "\r\n"))?;
    node.start_again()?;
    let status = rotation(node, "status --wait 120")?;
    ensure!(status["RootKeyId"].as_str() == new.split_whitespace().last(), "{status}");
    let left: Vec<_> = fs::read_dir(node.home().join("managed"))?.flatten().map(|file| file.path()).collect();
    ensure!(left.iter().all(|file| file.extension().is_some_and(|it| it == "destroyed")), "{left:?}");

    node.terminate()?;
    for (text, expected) in [(&old, "wrong root key"), (&new, "lacks the earlier root key")] {
        fs::write(&path, text)?;
        ensure!(node.start_again().is_err() && node.log_tail().contains(expected), "{}", node.log_tail());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_root_key_file_opens_all_backups_and_a_restored_cluster_rotates() -> Outcome {
    let (node, folder) = (Daemon::start(&Options::default())?, tempfile::tempdir()?);
    let operator = Client::operator(&node).await?;
    operator.queued("kept", r#"{"source":["shop"]}"#).await?;
    operator.put_one(entry("shop", "before", "{}")).await?;
    let older = TestBackup::create(&node, &folder.path().join("older.backup"))?;
    rotation(&node, "start root-key ca")?;
    operator.put_one(entry("shop", "after", "{}")).await?;
    let newer = TestBackup::create(&node, &folder.path().join("newer.backup"))?;

    TestBackup { root_key: newer.root_key.clone(), file: older.file }.verify(&[])?;
    ensure_refused(&TestBackup { root_key: older.root_key, file: newer.file.clone() }.run("verify", &[])?, "root key")?;
    let mut restored = Daemon::start(&newer.restore(&folder.path().join("restored"))?)?;
    rotation(&restored, "start root-key")?;
    restored.restart()?;
    Client::operator(&restored).await?.drain_at_least("kept", 2).await.map(drop)
}
