//! With each kind of seal, a node's files reveal nothing and do not start without it.

use std::fs;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::daemon::Daemon;
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use super::node::{Node, await_check, read_canary, revealing_files, store_canary, use_operator};
use crate::providers::peers::{Kind, NAME, Peer, SOFTHSM_CONF};
use crate::providers::setup::cli;

/// Creates a sealed node, and lets it write every kind of key while `secret` is away. Returns it stopped.
async fn without_its_secret(node: &mut Node, seal: &str, secret: &str) -> Outcome<Daemon> {
    node.configure(seal)?;
    ensure!(node.basculed("init --config node.toml")?.contains("issue --operator"));
    node.issue_operator()?;
    let mut daemon = node.start()?;
    node.basculed("renew --config node.toml")?;
    let finding = node.doctor("seal")?;
    ensure!(finding.contains("same file system") && finding.contains(secret), "{finding}");
    await_check(&daemon, None).await?;
    fs::rename(node.at(secret), node.at("away"))?;
    await_check(&daemon, Some("Do not restart")).await?;
    store_canary(&daemon).await?;
    cli(&daemon, "cluster rotation start root-key ca --wait 120")?;
    read_canary(&daemon)?;
    node.admin_port = daemon.admin()?.port();
    daemon.terminate()?;
    ensure!(node.key_files()?.len() == 5, "{:?}", node.key_files()?.keys());
    assert_eq!(revealing_files(&node.at("node"))?, Vec::<std::path::PathBuf>::new());
    ensure!(node.basculed("issue --name thief --config node.toml --out thief").is_err());
    ensure!(node.doctor("seal")?.contains("\"fail\"") && node.doctor("root_key")?.contains("\"skipped\""));
    Ok(daemon)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_supplied_secret() -> Outcome {
    let mut node = Node::new()?;
    without_its_secret(&mut node, "secret_file = 'a'", "a").await?;
    node.admin_port = 0;
    for (seal, words) in [
        ("secret_file = 'a'", "`seal.secret_file`"),
        ("secret_file = 'b'", "is sealed by the supplied secret"),
        ("secret_file = 'recovery'", "no node may keep"),
        ("provider = 'other'", "does not define it"),
        ("remove = true", "is sealed by the supplied secret"),
        ("", "neither `seal.provider` nor `seal.secret_file` is set"),
    ] {
        node.configure(seal)?;
        node.ensure_refused(words)?;
    }
    node.configure("secret_file = 'away'")?;
    read_canary(&node.start()?)
}

async fn a_provider(kind: Kind) -> Outcome {
    let Some(peer) = Peer::start(kind, "seal").await? else { return Ok(()) };
    let (mut node, seal) = (Node::new()?, format!("provider = '{NAME}'"));
    node.keys += &format!("providers = '{}'", peer.path("providers.toml"));
    let variables = [(SOFTHSM_CONF, peer.path("softhsm.conf")), ("AWS_EC2_METADATA_DISABLED", "true".to_owned())];
    node.environment = variables.map(|(name, value)| (name.to_owned(), value)).into();
    let mut daemon = without_its_secret(&mut node, &seal, &peer.path("credentials")).await?;

    node.configure(&seal)?;
    let says_why = async || {
        let health = node.basculed("health --config node.toml");
        Ok(health.is_err_and(|error| error.to_string().contains("sealed, and waits for key provider")).then_some(()))
    };
    daemon.launch(&[])?;
    until("the node says that it waits", WAIT_TIMEOUT, says_why).await?;
    ensure!(daemon.terminate()?.success(), "it cannot be stopped while it waits");
    let starting = daemon.launch(&[])?;
    until("the node waits again", WAIT_TIMEOUT, says_why).await?;
    fs::rename(node.at("away"), peer.path("credentials"))?;
    daemon.wait_ready(&starting)?;
    use_operator(&daemon, &node.at("operator"))?;
    read_canary(&daemon)?;
    daemon.end()?;

    node.admin_port = 0;
    node.configure("secret_file = 'a'")?;
    node.start()?.end()?;
    fs::write(peer.path("providers.toml"), "")?;
    read_canary(&node.start()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn vault() -> Outcome {
    a_provider(Kind::Vault).await
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_kms() -> Outcome {
    a_provider(Kind::Kms).await
}

#[tokio::test(flavor = "multi_thread")]
async fn pkcs11() -> Outcome {
    a_provider(Kind::Hsm).await
}
