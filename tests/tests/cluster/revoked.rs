//! Tests that all nodes reject a revoked certificate within five seconds under load. A restarted node must reject it
//! from the first call.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tokio::task::JoinSet;

use bascule_api::admin::v1::{ListRevokedCertificatesRequest, RevokeCertificateRequest};
use bascule_api::client::Context;
use bascule_skip::time_limit;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::ledger::PutStatus;
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, command};

/// The time within which every node must reject the certificate.
const LIMIT: Duration = Duration::from_secs(5);
/// A longer timeout, so that a failure can report the actual time.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const PRODUCERS: usize = 6;

async fn answered(context: &Context) -> bool {
    let Ok(client) = Client::connect(context).await else { return false };
    client.try_put(vec![entry("test.nothing", "put", "{}")]).await.is_ok()
}

/// Starts one client that reuses its connection and one that reconnects for each call. Each returns the time of its
/// last success, because retries delay the first visible failure.
async fn refused(nodes: &Nodes, number: u64, whose: &Context) -> Outcome<JoinSet<(u64, &'static str, Instant)>> {
    let context = nodes.at(number, whose)?;
    let client = Client::connect(&context).await?;
    ensure!(client.try_put(vec![entry("test.nothing", "put", "{}")]).await.is_ok(), "node {number} does not let it in");
    let mut looks = JoinSet::new();
    looks.spawn(async move {
        let mut last = Instant::now();
        while client.try_put(vec![entry("test.nothing", "put", "{}")]).await.is_ok() {
            last = Instant::now();
            wait::let_pass(Duration::from_millis(20), "the rate of calls").await;
        }
        (number, "an open connection", last)
    });
    looks.spawn(async move {
        let mut last = Instant::now();
        while answered(&context).await {
            last = Instant::now();
            wait::let_pass(Duration::from_millis(20), "the rate of calls").await;
        }
        (number, "a new connection", last)
    });
    Ok(looks)
}

/// The certificate of a context as a file.
fn file(nodes: &Nodes, name: &str, whose: &Context) -> Outcome<PathBuf> {
    let path = nodes.home().join(name);
    fs::write(&path, &whose.cert)?;
    Ok(path)
}

/// Runs `revoke` and checks that every node rejects the certificate in time.
async fn check(nodes: &Nodes, whose: &Context, revoke: impl AsyncFnOnce() -> Outcome) -> Outcome {
    let mut all = Vec::new();
    for number in nodes.numbers() {
        all.push(refused(nodes, number, whose).await?);
    }
    let began = Instant::now();
    revoke().await?;
    for mut looks in all {
        while let Some(look) =
            tokio::time::timeout(DISCONNECT_TIMEOUT, looks.join_next()).await.context("it goes on")?
        {
            let (number, what, at) = look?;
            let took = at.saturating_duration_since(began);
            ensure!(took <= time_limit(LIMIT), "node {number} still took {what} after {took:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_revoked_on_one_node_under_load_is_refused_by_all_within_five_seconds() -> Outcome {
    let nodes = Nodes::form(&Plan::zones(3)).await?;
    let operator = nodes.client(1).await?;
    operator.rule("", "kept", r#"{"source":["test.revoked"]}"#).await?;
    let arn = operator.queue("kept").await?;
    let min_control_index = operator.targets("", "kept", vec![target("kept", &arn)]).await?;
    let principals = TestPrincipals::of(nodes.node(1)?).await?;
    let put = allow("events:PutEvents", "*");
    let mut callers = Vec::new();
    for name in ["by-api", "by-command", "by-daemon"] {
        callers.push(principals.user_by(&operator, name, &put).await?);
    }
    for number in nodes.numbers() {
        for caller in &callers {
            let context = nodes.at(number, caller)?;
            wait::until("the caller is known", WAIT_TIMEOUT, async || Ok(answered(&context).await.then_some(())))
                .await?;
        }
    }
    let plan = ProducerPlan {
        min_control_index,
        ..ProducerPlan::retrying(
            PRODUCERS,
            Duration::from_millis(if bascule_tests::is_long() { 0 } else { 100 }),
            "test.revoked",
        )
    };
    let traffic = Producers::start(nodes.contexts()?, plan);

    check(&nodes, &callers[0], async || {
        let certificate = String::from_utf8(callers[0].cert.clone())?;
        let request = RevokeCertificateRequest { certificate, ..RevokeCertificateRequest::default() };
        let answer = nodes.client(2).await?.session().certificates().revoke_certificate(request).await?.into_inner();
        let revoked = answer.revoked_certificate.context("nothing was revoked")?;
        ensure!(answer.covers_callers && revoked.identity.ends_with("/by-api"), "{revoked:?}");
        Ok(())
    })
    .await?;
    check(&nodes, &callers[1], async || {
        let path = file(&nodes, "by-command.pem", &callers[1])?.display().to_string();
        let answer = command::run_json(nodes.node(1)?, &["certificate", "revoke", &path, "--reason", "lost"])?;
        ensure!(answer["Reason"] == "lost" && answer["CoversCallers"] == true, "{answer}");
        Ok(())
    })
    .await?;
    check(&nodes, &callers[2], async || {
        let path = file(&nodes, "by-daemon.pem", &callers[2])?.display().to_string();
        let config = nodes.node(2)?.home().join("node.toml").display().to_string();
        let said = nodes.basculed(2, &["revoke", "--config", &config, "--certificate", &path])?;
        ensure!(said.code == Some(0) && said.output.contains("Every node will reject the certificate"), "{said:?}");
        Ok(())
    })
    .await?;

    // Other clients were not affected.
    let sent = traffic.stop_with_details().await?;
    let lost = sent.iter().filter(|sent| !matches!(sent.put.fate, PutStatus::Acknowledged(_))).count();
    ensure!(sent.len() > PRODUCERS && lost == 0, "{lost} of {} puts of others failed", sent.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_node_enforces_missed_revocations_from_its_first_call() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let operator = nodes.client(1).await?;
    let principals = TestPrincipals::of(nodes.node(1)?).await?;
    let caller = principals.user_by(&operator, "caller", &allow("events:PutEvents", "*")).await?;
    let away = nodes.at(3, &caller)?;
    wait::until("the caller is known", WAIT_TIMEOUT, async || Ok(answered(&away).await.then_some(()))).await?;
    nodes.node_mut(3)?.terminate()?;
    let certificate = String::from_utf8(caller.cert.clone())?;
    let request = RevokeCertificateRequest { certificate, ..RevokeCertificateRequest::default() };
    operator.session().certificates().revoke_certificate(request).await?;
    let looking = tokio::spawn({
        let away = away.clone();
        async move {
            let began = Instant::now();
            while began.elapsed() < DISCONNECT_TIMEOUT {
                if answered(&away).await {
                    return true;
                }
            }
            false
        }
    });
    nodes.node_mut(3)?.start_again()?;
    let client = nodes.client(3).await?;
    let request = ListRevokedCertificatesRequest::default();
    let listed = client.session().certificates().list_revoked_certificates(request).await?.into_inner();
    ensure!(listed.revoked_certificates.len() == 1, "node 3 lists {listed:?}");
    ensure!(!looking.await?, "the node that was away let in whoever was revoked meanwhile");
    Ok(())
}
