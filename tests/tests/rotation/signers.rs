//! Moves a running cluster's signing keys to each kind of signer, and takes that signer away.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_tests::backup::TestBackup;
use bascule_tests::chance::now_s;
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::wait::until;
use bascule_tests::{Outcome, another_day, command, skip};
use serde_json::{Value, json};

use super::commands::{ensure_refused, issue, read, rotation, status_when, words};
use crate::providers::peers::{Kind, NAME, Peer, SOFTHSM_CONF};
use crate::providers::setup::cli;
use crate::role_tokens::{ISSUER, PYTHON_ENV, hook, tokens, verify};

fn plan(peer: &Peer) -> Plan {
    let mut plan =
        Plan { ways: Ways::Straight, groups: 1, ..Plan::zones(2) }.set(&format!("delivery.token_issuer={ISSUER}"));
    let variables = [
        ("BASCULE__KEYS__PROVIDERS", peer.path("providers.toml")),
        (SOFTHSM_CONF, peer.path("softhsm.conf")),
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
    ];
    plan.environment.extend(variables.map(|(name, value)| (name.to_owned(), value)));
    plan
}

/// Waits until the cluster's status has a problem with the signer that contains `text`, or with `None` has no such problem.
async fn await_problem(nodes: &Nodes, text: Option<&str>) -> Outcome {
    until(&format!("the signer's problem is {text:?}"), FORM_LIMIT, async || {
        let problems = nodes.status(1).await?.signer_problems;
        let holds = text.map_or(problems.is_empty(), |text| problems.iter().any(|it| it.problem.contains(text)));
        Ok(holds.then_some(()))
    })
    .await
}

fn signer_up(node: &Daemon) -> Outcome<Option<f64>> {
    Ok(node.metrics()?.into_iter().find(|(name, _)| name.starts_with("bascule_signer_up")).map(|(_, value)| value))
}

fn signers(list: &Value) -> Vec<Option<&str>> {
    list.as_array().into_iter().flatten().map(|it| it["Signer"].as_str()).collect()
}

/// Returns the names of the files with a private key. The nodes have no seal, so these are all that a seal would hide.
fn private_keys(folder: &Path) -> Outcome<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)?.flatten() {
        if entry.path().is_dir() {
            names.extend(private_keys(&entry.path())?);
        } else if fs::read(entry.path()).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains("PRIVATE KEY")) {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

async fn move_and_sign_tokens(nodes: &Nodes) -> Outcome {
    let (node, client, receiver) = (nodes.node(1)?, nodes.client(1).await?, nodes.receiver()?);
    hook(&client, &receiver).await?;
    let before = verify(node, &tokens(&client, &receiver).await?)?;
    ensure_refused(&command::run(node, &words("start ca --signer other"))?, "external, local")?;
    ensure_refused(&command::run(node, &words(&format!("start root-key --signer {NAME}")))?, "needs Authority")?;
    let status = rotation(node, &format!("start ca --signer {NAME}"))?;
    ensure!(signers(&status["Authorities"]) == [Some(NAME), None], "{status}");
    ensure!(verify(node, &tokens(&client, &receiver).await?)? == before, "receivers had no time to fetch the key");

    let status = rotation(node, "retire --yes --force")?;
    ensure!(signers(&status["Authorities"]) == [Some(NAME)], "{status}");
    // The test's webhook receiver keeps its key there too.
    assert_eq!(private_keys(node.home())?, ["node.key", "operator.key", "receiver.key", "server.key"]);
    let client = nodes.client(1).await?;
    for next in ["role-token describe", "role-token rotate-key --revoke --algorithm RS256"] {
        let keys = cli(node, next)?["Keys"].clone();
        ensure!(signers(&keys) == [Some(NAME)], "{keys}");
        ensure!(keys[0]["KeyId"] == verify(node, &tokens(&client, &receiver).await?)?.concat(), "{keys}");
    }
    Ok(())
}

async fn outlast_an_outage_and_join(nodes: &mut Nodes, peer: &Peer) -> Outcome {
    let (token, config) = (nodes.token("").await?, nodes.node(1)?.home().join("node.toml").display().to_string());
    let (shop, certificate) = (issue(nodes, "shop", "shop")?, read(nodes.node(1)?, "pki/node.pem")?);
    fs::rename(peer.path("credentials"), peer.path("away"))?;
    nodes.node_mut(1)?.restart()?;
    await_problem(nodes, Some("cannot sign")).await?;
    ensure!(signer_up(nodes.node(1)?)? == Some(0.0));
    ensure!(command::run_with_context(&shop, &["whoami"])?.output.contains("/shop"));
    ensure!(issue(nodes, "thief", "thief").is_err_and(|error| error.to_string().contains("signer `external`")));
    ensure_refused(&nodes.basculed(1, &["renew", "--config", &config])?, "signer `external`")?;
    ensure_refused(&nodes.join(2, &token)?, "same token")?;
    ensure!(read(nodes.node(1)?, "pki/node.pem")? == certificate);

    fs::rename(peer.path("away"), peer.path("credentials"))?;
    await_problem(nodes, None).await?;
    ensure!(signer_up(nodes.node(1)?)? == Some(1.0));
    for said in [nodes.basculed(1, &["renew", "--config", &config])?, nodes.join(2, &token)?] {
        ensure!(said.code == Some(0), "{said:?}");
    }
    ensure!(read(nodes.node(1)?, "pki/node.pem")? != certificate);
    nodes.start(2)?;
    nodes.whole(FORM_LIMIT).await?;
    ensure!(private_keys(nodes.node(2)?.home())? == ["node.key", "server.key"]);
    Ok(())
}

/// Node 2 and the signer are lost together.
async fn recover_without_the_signer(mut nodes: Nodes, peer: &Peer) -> Outcome {
    for number in [1, 2] {
        nodes.node_mut(number)?.kill9()?;
    }
    fs::rename(peer.path("credentials"), peer.path("away"))?;
    let config = nodes.node(1)?.home().join("node.toml").display().to_string();
    for more in [&[][..], &["--yes"][..]] {
        let said = nodes.basculed(1, &[&["recover", "--config", config.as_str()][..], more].concat())?;
        ensure!(said.code == Some(0) && said.output.contains("signer `external`"), "{said:?}");
    }
    nodes.node_mut(1)?.start_again()?;
    status_when(&nodes.client(1).await?, "the key of role tokens is to be replaced", |it| {
        it.awaited_nodes.iter().any(|node| node.problem.contains("key of role tokens"))
    })
    .await?;
    let node = nodes.node(1)?;
    rotation(node, "start ca --signer local")?;
    let status = rotation(node, "retire --yes --force")?;
    ensure!(signers(&status["Authorities"]) == [None] && signers(&cli(node, "role-token describe")?["Keys"]) == [None]);
    Ok(fs::rename(peer.path("away"), peer.path("credentials"))?)
}

/// The restored cluster moves its new CA to the signer, and leaves that signer after it is lost.
async fn restore_and_leave(backup: &TestBackup, peer: &Peer) -> Outcome {
    let mut nodes = Nodes::restore(&plan(peer), backup)?;
    await_problem(&nodes, Some("as after a restore")).await?;
    let status = rotation(nodes.node(1)?, "start ca")?;
    ensure!(signers(&status["Authorities"]) == [Some(NAME), None], "{status}");
    rotation(nodes.node(1)?, "retire --yes --force")?;
    cli(
        nodes.node(1)?,
        &format!("certificate revoke {}", issue(&nodes, "lost", "lost")?.with_file_name("client.pem").display()),
    )?;
    await_problem(&nodes, None).await?;

    // The signer is lost after it has made the next CA, and before the node has stored that CA.
    let obstacle = nodes.node(1)?.pki().join("authority.key.next");
    fs::create_dir(&obstacle)?;
    rotation(nodes.node(1)?, "start ca --wait 0")?;
    status_when(&nodes.client(1).await?, "the CA is prepared", |it| {
        it.awaited_nodes.iter().any(|node| node.problem.contains("tls.folder"))
    })
    .await?;
    nodes.node_mut(1)?.terminate()?;
    fs::remove_file(peer.path("credentials"))?;
    fs::remove_dir(&obstacle)?;
    nodes.node_mut(1)?.start_again()?;
    let (node, client) = (nodes.node(1)?, nodes.client(1).await?);
    status_when(&client, "the rotation waits", |it| {
        it.awaited_nodes.iter().any(|node| node.problem.contains("signer `external`"))
    })
    .await?;
    rotation(node, "start ca --signer local")?;
    let status = rotation(node, "retire --yes --force")?;
    ensure!(signers(&status["Authorities"]) == [None] && signers(&cli(node, "role-token describe")?["Keys"]) == [None]);
    await_problem(&nodes, None).await
}

async fn with_signer(kind: Kind) -> Outcome {
    if std::env::var_os(PYTHON_ENV).is_none() {
        return Ok(skip("rotation::signers", "BASCULE_AWS_PYTHON is not set")?);
    }
    let Some(peer) = Peer::start(kind, "signers").await? else { return Ok(()) };
    if kind == Kind::Vault {
        let manual = include_str!("../../../docs/security/signer.md");
        let policy = manual.split("```hcl").nth(1).and_then(|rest| rest.split("```").next()).context("no policy")?;
        peer.vault("sys/policies/acl/bascule", json!({ "policy": policy })).await?;
    }
    let mut nodes = Nodes::first(&plan(&peer))?;
    move_and_sign_tokens(&nodes).await?;
    let backup = TestBackup::create(nodes.node(1)?, &peer.home.path().join("backup"))?;
    outlast_an_outage_and_join(&mut nodes, &peer).await?;
    recover_without_the_signer(nodes, &peer).await?;
    restore_and_leave(&backup, &peer).await
}

#[tokio::test(flavor = "multi_thread")]
async fn vault() -> Outcome {
    with_signer(Kind::Vault).await
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_kms() -> Outcome {
    with_signer(Kind::Kms).await
}

#[tokio::test(flavor = "multi_thread")]
async fn pkcs11() -> Outcome {
    with_signer(Kind::Hsm).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_an_earlier_signer_cannot_renew_is_reported_and_tried_again() -> Outcome {
    const DAY_S: i64 = 86_400;
    let Some(peer) = Peer::start(Kind::Hsm, "signers").await? else { return Ok(()) };
    let mut nodes = Nodes::first(&plan(&peer))?;
    rotation(nodes.node(1)?, &format!("start ca --signer {NAME}"))?;
    let lost = issue(&nodes, "lost", "lost")?.with_file_name("client.pem");
    cli(nodes.node(1)?, &format!("certificate revoke {}", lost.display()))?;
    until("the list exists", FORM_LIMIT, async || Ok(read(nodes.node(1)?, "pki/revoked.pem").ok())).await?;
    rotation(nodes.node(1)?, "start ca --signer local")?;

    let home = nodes.home().to_owned();
    let node = nodes.node_mut(1)?;
    node.terminate()?;
    fs::rename(peer.path("credentials"), peer.path("away"))?;
    *node.options_mut() = another_day::shifted(node.options_mut().clone(), &home, 16 * DAY_S)?;
    node.start_again()?;
    let renewed = || -> Outcome<Vec<bool>> {
        let periods = bascule_pki::inventory::crl_periods(&read(node, "pki/revoked.pem")?)?;
        Ok(periods.into_iter().map(|(issued, _)| issued > now_s() + DAY_S).collect())
    };
    until("the failure is logged", FORM_LIMIT, async || {
        Ok(fs::read_to_string(node.log_path())?.contains("the list cannot be signed").then_some(()))
    })
    .await?;
    ensure!(renewed()? == [true, false, true]);
    fs::rename(peer.path("away"), peer.path("credentials"))?;
    until("all lists are renewed", FORM_LIMIT, async || Ok((renewed()? == [true; 3]).then_some(()))).await
}
