//! Keys in a cluster whose nodes are down, join later, or return from old copies.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use super::peers::{Kind, NAME, Peer, SOFTHSM_CONF};
use super::setup::{await_key, cli, encrypted_bus, event, start_destruction};

/// Copies the content of a folder into another.
fn copy(from: &Path, to: &Path) -> Outcome {
    ensure!(Command::new("cp").arg("-aT").args([from, to]).status()?.success());
    Ok(())
}

/// Waits until a node has this many key files.
async fn await_files(node: &Daemon, count: usize) -> Outcome {
    let probe = async || {
        let files = fs::read_dir(node.home().join("managed")).into_iter().flatten().flatten();
        Ok((files.filter(|file| file.path().extension() == Some("key".as_ref())).count() == count).then_some(()))
    };
    until(&format!("{} has {count} key files", node.home().display()), WAIT_TIMEOUT, probe).await
}

/// Waits until the event can be read from the queue, and leaves it there.
async fn await_readable(node: &Daemon) -> Outcome {
    let client = Client::operator(node).await?;
    let probe = async || Ok(client.receive("k", Some(0)).await.ok().and_then(|mut messages| messages.pop()));
    ensure!(until("the event is readable", FORM_LIMIT, probe).await?.body.contains("confidential"));
    Ok(())
}

async fn kill_node_3(nodes: &mut Nodes) -> Outcome {
    nodes.node_mut(3)?.kill9()?;
    let probe = async || Ok(cli(nodes.node(1)?, "encryption-key list").ok());
    until("the other nodes have a leader", FORM_LIMIT, probe).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn local_keys_reach_every_node_and_stay_destroyed() -> Outcome {
    let mut nodes = Nodes::first(&Plan { groups: 2, ..Plan::zones(3) })?;
    encrypted_bus(nodes.node(1)?, "k", "local", 300).await?;
    nodes.client(1).await?.put_one(event("k")).await?;
    for number in [2, 3] {
        nodes.admit(number).await?;
        await_files(nodes.node(number)?, 1).await?;
    }
    nodes.whole(FORM_LIMIT).await?;
    kill_node_3(&mut nodes).await?;

    // With a file in place of node 2's folder, no majority can store a new version.
    let (folder, old_copy) = (nodes.node(2)?.home().join("managed"), nodes.home().join("old"));
    fs::rename(&folder, &old_copy)?;
    while fs::write(&folder, "").is_err() {
        fs::remove_dir_all(&folder)?;
    }
    let refusal = format!("{:?}", cli(nodes.node(1)?, "encryption-key rotate k"));
    ensure!(refusal.contains("these did not: 2, 3"), "{refusal}");
    fs::remove_file(&folder)?;
    ensure!(cli(nodes.node(1)?, "encryption-key rotate k")?["Version"] == 2);
    nodes.node_mut(3)?.start_again()?;
    for number in [2, 3] {
        await_files(nodes.node(number)?, 2).await?;
        await_readable(nodes.node(number)?).await?;
    }

    kill_node_3(&mut nodes).await?;
    start_destruction(nodes.node(1)?, "k")?;
    ensure!(await_key(nodes.node(1)?, "k", "UnconfirmedNodes", "3").await?["State"] == "DESTROYING");
    nodes.node_mut(3)?.start_again()?;
    await_key(nodes.node(1)?, "k", "State", "DESTROYED").await?;
    nodes.node_mut(2)?.kill9()?;
    fs::remove_dir_all(&folder)?;
    copy(&old_copy, &folder)?;
    await_files(nodes.node(2)?, 1).await?;
    nodes.node_mut(2)?.start_again()?;
    for number in [2, 1, 3] {
        await_files(nodes.node(number)?, 0).await?;
    }
    nodes.end()
}

/// Replaces all files of every stopped node, including its keys, and starts the cluster.
fn start_from_copy(nodes: &mut Nodes, copies: &Path) -> Outcome {
    for number in nodes.numbers() {
        let home = nodes.node(number)?.home();
        fs::remove_dir_all(home)?;
        copy(&copies.join(number.to_string()), home)?;
    }
    nodes.start_all()
}

async fn destroy_with_one_node_down(kind: Kind) -> Outcome {
    let Some(peer) = Peer::start(kind, "destruction").await? else { return Ok(()) };
    let environment = vec![(SOFTHSM_CONF.to_owned(), peer.path("softhsm.conf"))];
    let mut nodes =
        Nodes::form(&Plan { groups: 2, ways: Ways::Straight, environment, ..Plan::zones(3).set(&peer.setting()) })
            .await?;
    encrypted_bus(nodes.node(1)?, "k", NAME, 300).await?;
    nodes.client(1).await?.put_one(event("k")).await?;
    cli(nodes.node(2)?, "encryption-key rotate k")?;
    await_readable(nodes.node(3)?).await?;
    let copies = tempfile::tempdir()?;
    let backup = TestBackup::create(nodes.node(1)?, &copies.path().join("backup"))?;
    let restore = |name: &str| {
        let options = backup.restore(&copies.path().join(name))?.set(&peer.setting());
        Daemon::start(&options.environment(SOFTHSM_CONF, &peer.path("softhsm.conf")))
    };
    nodes.stop_all()?;
    await_readable(&restore("before")?).await?;
    for number in nodes.numbers() {
        copy(nodes.node(number)?.home(), &copies.path().join(number.to_string()))?;
    }
    start_from_copy(&mut nodes, copies.path())?;
    await_readable(nodes.node(3)?).await?;

    kill_node_3(&mut nodes).await?;
    start_destruction(nodes.node(1)?, "k")?;
    await_key(nodes.node(1)?, "k", "State", "DESTROYED").await?;
    for number in [1, 2] {
        nodes.node_mut(number)?.kill9()?;
    }

    let restored = restore("after")?;
    start_from_copy(&mut nodes, copies.path())?;
    // Each waits some seconds, in case the key is only too new to be visible.
    tokio::try_join!(Box::pin(check_unreadable(&restored)), Box::pin(check_unreadable(nodes.node(3)?)))?;
    nodes.end()
}

/// An old copy knows nothing of the destruction and has valid credentials, so only the provider stops it.
async fn check_unreadable(node: &Daemon) -> Outcome {
    await_key(node, "k", "State", "ENABLED").await?;
    let client = Client::operator(node).await?;
    let refused = async || {
        let received = format!("{:?}", client.receive("k", Some(0)).await.map(|messages| messages.len()));
        ensure!(received != "Ok(1)", "the event is still readable");
        Ok(received.contains("key provider `external` refused").then_some(()))
    };
    until("the provider refuses to unwrap the data key", FORM_LIMIT, refused).await?;
    ensure!(client.put_one(event("k")).await.is_err(), "the key still encrypts");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn destruction_in_vault_holds_for_old_copies() -> Outcome {
    destroy_with_one_node_down(Kind::Vault).await
}

#[tokio::test(flavor = "multi_thread")]
async fn destruction_in_a_token_holds_for_old_copies() -> Outcome {
    destroy_with_one_node_down(Kind::Hsm).await
}

#[test]
fn invalid_key_settings_stop_the_start() -> Outcome {
    let folder = tempfile::tempdir()?;
    let (home, file, link) = (folder.path().join("node"), folder.path().join("file"), folder.path().join("link"));
    fs::create_dir(&home)?;
    fs::write(&file, "[hsm]\ntype = 'pkcs11'\n")?;
    std::os::unix::fs::symlink(home.join("data"), &link)?;
    for (setting, expected) in [
        (format!("keys.providers={}", file.display()), "provider `hsm`: `module` is required"),
        (format!("keys.folder={}/managed", link.display()), "inside the data folder"),
    ] {
        let error = format!("{:?}", Daemon::start(&Options::default().home(&home).set(&setting)).err());
        ensure!(error.contains(expected), "{error}");
    }
    Ok(())
}
