//! Checks how a restored cluster continues, and that it is separate from the original.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::client::Context;
use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::{Client, target};
use bascule_tests::command::run_json;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{allow, trust};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use super::{PATTERN, event};

#[tokio::test(flavor = "multi_thread")]
async fn pending_deliveries_continue_after_restore_but_not_in_verify() -> Outcome {
    let mut original = Daemon::start(&Options::default().set("node.groups=2"))?;
    let (client, receiver) = (Client::operator(&original).await?, Receiver::start(&original)?);
    receiver.behave("/hook", "/status/503")?;
    client.webhook("hook", PATTERN, &receiver.url("/hook")).await?;
    client.put_one(event("pending", 0)).await?;
    let failed = until("the first attempt", WAIT_TIMEOUT, async || Ok(receiver.records()?.pop())).await?;
    let backup = TestBackup::create(&original, &original.home().join("first.backup"))?;
    let later_index = client.targets("", "hook", vec![target("lost", &client.queue("lost").await?)]).await?;
    original.terminate()?;
    receiver.behave("/hook", "/ok")?;
    let accepted = || -> Outcome<_> { Ok(receiver.records()?.into_iter().find(|record| record.is_accepted())) };

    let authority = original.pki().join("authority.pem").display().to_string();
    let roots = format!("delivery.roots={authority}");
    let report = backup.verify(&["--set", &roots, "--set", "delivery.allow_private=127.0.0.0/8"])?;
    ensure!(report["Contents"]["PendingEvents"] == 1 && report["DecryptedPayloads"] == 1, "{report}");
    ensure!(accepted()?.is_none(), "verify delivered the event");

    let options = backup.restore(&original.home().join("restored"))?;
    let mut restored = Daemon::start(&options.environment("SSL_CERT_FILE", &authority))?;
    let delivered = until("the delivery", 2 * WAIT_TIMEOUT, async || accepted()).await?;
    assert_eq!((delivered.webhook_id, delivered.body), (failed.webhook_id, failed.body));

    // Clients may still hold indexes from after the backup.
    let client = Client::operator(&restored).await?;
    let index = client.targets("", "hook", vec![target("new", &client.queue("new").await?)]).await?;
    ensure!(index > later_index, "{index} {later_index}");
    client.put_after(later_index, event("new", 0)).await?;
    restored.kill9()?;
    restored.start_again()?;
    let second = TestBackup::create(&restored, &original.home().join("second.backup"))?;
    let again = Daemon::start(&second.restore(&original.home().join("again"))?)?;
    let messages = Client::operator(&again).await?.drain_at_least("new", 1).await?;
    ensure!(messages.len() == 1 && messages[0].body.contains(r#""mark":"new""#));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn original_rejects_the_certificates_sessions_and_receipts_of_a_restored_cluster() -> Outcome {
    let plan = Plan { ways: Ways::Straight, ..Plan::zones(1) };
    let original = Nodes::first(&plan)?;
    let ours = original.client(1).await?;
    ours.queued("kept", PATTERN).await?;
    ours.put_one(event("one", 0)).await?;
    let role_arn = ours.role("all", &trust(r#"{"AWS":"000000000000"}"#), &allow("*", "*")).await?;
    original.token("").await?;
    let restored = Nodes::restore(&plan, &TestBackup::create(original.node(1)?, &original.home().join("a.backup"))?)?;
    let theirs = restored.client(1).await?;
    let tokens = run_json(restored.node(1)?, &["cluster", "token", "list"])?;
    ensure!(tokens["JoinTokens"].as_array().context("no list")?.is_empty(), "{tokens}");

    let Context { cert, key, .. } = restored.context(1)?;
    let with_certificate =
        async { Client::connect(&Context { cert, key, ..original.context(1)? }).await?.bus("a").await };
    ensure!(with_certificate.await.is_err(), "the original accepts a certificate of the restored cluster");

    let request = AssumeRoleRequest { role_arn, role_session_name: "test".to_owned(), ..Default::default() };
    let token = theirs.session().sessions().assume_role(request).await?.into_inner().session_token;
    theirs.with_token(&token)?.bus("b").await?;
    ensure!(ours.with_token(&token)?.bus("b").await.is_err(), "the original accepts a session of the restored cluster");

    let receive = async |client: &Client| {
        until("the message", WAIT_TIMEOUT, async || Ok(client.receive("kept", Some(600)).await?.pop())).await
    };
    let (own, foreign) = (receive(&ours).await?, receive(&theirs).await?);
    ensure!(ours.delete("kept", vec![foreign.receipt_handle]).await.is_err(), "the original accepts a foreign receipt");
    ours.delete("kept", vec![own.receipt_handle]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_span_key_rotations() -> Outcome {
    let rotate = |nodes: &Nodes| run_json(nodes.node(1)?, &["cluster", "rotation", "start", "root-key", "ca"]);
    let plan = |nodes| Plan { groups: 2, ways: Ways::Straight, ..Plan::zones(nodes) };
    let original = Nodes::first(&plan(1))?;
    let client = original.client(1).await?;
    client.queued("kept", PATTERN).await?;
    client.put_one(event("before", 0)).await?;
    let old = TestBackup::create(original.node(1)?, &original.home().join("old.backup"))?;
    rotate(&original)?;
    original.client(1).await?.put_one(event("after", 0)).await?;
    let new = TestBackup::create(original.node(1)?, &original.home().join("new.backup"))?;
    TestBackup { root_key: new.root_key.clone(), file: old.file }.verify(&[])?;
    let stale = TestBackup { root_key: old.root_key, file: new.file.clone() };
    ensure!(stale.run("verify", &[])?.errors.contains("not older than the backup"));
    fs::write(&stale.root_key, fs::read_to_string(&new.root_key)?.lines().last().context("no key")?)?;
    ensure!(stale.run("verify", &[])?.errors.contains("with all its lines"));

    let mut restored = Nodes::restore(&plan(2), &new)?;
    restored.admit(2).await?;
    rotate(&restored)?;
    restored.client(2).await?.drain_at_least("kept", 2).await.map(drop)
}
