//! Lets one account take all it can of a node's connections, disk, audit log and history, without any quota.

use anyhow::ensure;
use bascule_api::iam::v1::{CreateUserRequest, SetUserIdentitiesRequest};
use bascule_api::v1::{ExplainEventRequest, ListRulesRequest, UpdateEventBusRequest};
use bascule_tests::browser::Browser;
use bascule_tests::chance::TestRng;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::https::Caller;
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, skip, small_disk};
use serde_json::json;

use super::{MEMBER, SHOP, ensure_refused, order, usage};
use crate::providers::setup::cli;

async fn is_in_history(client: &Client, id: &str) -> Outcome<bool> {
    let request =
        ExplainEventRequest { event_id: id.to_owned(), event_bus_name: "default".into(), ..Default::default() };
    Ok(!client.session().event_history().explain_event(request).await?.into_inner().arrivals.is_empty())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_displaces_only_its_own_audit_records_and_history() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("audit.data_max_mib=2").set("history.max_mib=2"))?;
    let principals = TestPrincipals::of(&daemon).await?;
    let quiet = principals.operator();
    quiet.queued("inbox", SHOP).await?;
    let kept = quiet.put_one(order(1)).await?;
    cli(&daemon, "queue send inbox --body x")?;

    let busy = principals.account(MEMBER, "").await?;
    busy.queued("inbox", SHOP).await?;
    let lost = busy.put_one(order(1)).await?;
    busy.drain("inbox").await?;
    // The deliveries to the queues have records of `SendMessage` too.
    let count = async |name| {
        Outcome::Ok(audit::records(quiet.session(), &[("EventName", name), ("Username", "administrator")]).await?.len())
    };
    ensure!(count("DeleteMessage").await? == 1 && is_in_history(&busy, &lost).await?);
    let request = UpdateEventBusRequest { audit_full_events: Some(true), ..Default::default() };
    busy.session().event_buses().update_event_bus(request).await?;
    let mut random = TestRng::from_env("quotas");
    for _ in 0..30 {
        busy.put_one(entry("shop", "noise", &json!({"noise": hex::encode(random.bytes(100_000))}).to_string())).await?;
    }
    ensure!(count("DeleteMessage").await? == 0 && !is_in_history(&busy, &lost).await?, "the flood was too small");
    ensure!(count("SendMessage").await? == 1);
    ensure!(is_in_history(quiet, &kept).await?);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_low_disk_refuses_only_the_account_that_fills_it() -> Outcome {
    if let Some(why) = small_disk::unavailable_reason() {
        return Ok(skip("a_low_disk_refuses_only_the_account_that_fills_it", &why)?);
    }
    let home = tempfile::tempdir()?;
    let options = small_disk::options(home.path(), 512)?.set("node.groups=1").set("storage.warn_free=170MiB");
    let daemon = Daemon::start(&options.set("storage.refuse_free=150MiB").set("storage.pause_free=1MiB"))?;
    let quiet = Client::operator(&daemon).await?;
    cli(&daemon, &format!("account create {MEMBER} --name busy"))?;
    let busy = quiet.assume(&format!("arn:aws:iam::{MEMBER}:role/OrganizationAccountAccessRole"), "busy").await?;
    quiet.queued("inbox", SHOP).await?;
    for number in 0..8 {
        busy.archive(&format!("all-{number}"), "default", "").await?;
    }
    for _ in 0..4 {
        busy.put_one(order(900_000)).await?;
    }
    ensure!(usage(&busy).await?.disk_share_bytes.is_none());
    // Flushes and deleted spare files change the free space, so each try sets it anew.
    wait::until("only the busy account is refused", 3 * WAIT_TIMEOUT, async || {
        if small_disk::free_bytes(&daemon)? < 152 << 20 {
            small_disk::free(&daemon)?;
        }
        small_disk::fill(&daemon, 156 << 20)?;
        usage(&busy).await?;
        let is_refused = ensure_refused(&busy, "STORAGE_FULL", "DiskShare").await.is_ok();
        Ok(quiet.put_one(order(1)).await.ok().filter(|_| is_refused))
    })
    .await?;
    small_disk::free(&daemon)?;
    wait::until("the share ends", WAIT_TIMEOUT, async || Ok(busy.put_one(order(1)).await.ok())).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_account_cannot_take_all_ids_of_webhooks() -> Outcome {
    let options = Options::small().set("node.groups=1").set("listen.aws=127.0.0.1:0");
    let daemon = Daemon::start(&options.set("limits.deduplication_ids=1000"))?;
    let principals = TestPrincipals::of(&daemon).await?;
    for (client, account) in [(principals.operator(), ACCOUNT), (&principals.account(MEMBER, "").await?, MEMBER)] {
        client.queued("hooks", r#"{"source":["github"]}"#).await?;
        client.github_source(account, "the secret of this test").await?;
    }
    let mut connection = Caller::new(None, "http/1.1").keep_alive(daemon.aws()?).await?;
    let mut send = async |account: &str, id: usize| {
        let path = format!("/webhooks/{account}/code");
        connection.send_webhook(&path, "the secret of this test", &id.to_string(), "{}").await
    };
    for id in 0..750 {
        send(MEMBER, id).await?;
    }
    let refusal = format!("{:?}", send(MEMBER, 750).await);
    ensure!(refusal.contains("429") && refusal.contains("`DeduplicationIds`"), "{refusal}");
    ensure!(String::from_utf8_lossy(&send(MEMBER, 1).await?).contains(r#""repeat":true"#));
    send(ACCOUNT, 750).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_account_cannot_take_all_connections() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("limits.connections=48"))?;
    let principals = TestPrincipals::of(&daemon).await?;
    let busy = principals.user_by(&principals.account(MEMBER, "").await?, "busy", &allow("*", "*")).await?;
    let mut idle = Vec::new();
    for _ in 0..60 {
        idle.push(Client::connect(&busy).await);
    }
    let call = async || Outcome::Ok(Client::connect(&busy).await?.try_put(vec![order(1)]).await?);
    let is_refused = async || Ok(format!("{:?}", call().await).contains("`limits.connections`").then_some(()));
    wait::until_every(wait::LONG_PAUSE, "a refusal names the limit", WAIT_TIMEOUT, is_refused).await?;
    Client::operator(&daemon).await?.put_one(order(1)).await?;
    drop(idle);
    wait::until("closed connections free the share", WAIT_TIMEOUT, async || Ok(call().await.ok())).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn without_room_for_the_audit_log_only_the_account_that_filled_it_is_slowed_down() -> Outcome {
    if let Some(why) = small_disk::unavailable_reason() {
        return Ok(skip("without_room_for_the_audit_log_only_the_account_that_filled_it_is_slowed_down", &why)?);
    }
    let home = tempfile::tempdir()?;
    let options = small_disk::audit_options(home.path(), 32)?.set("node.groups=1");
    let options =
        options.set("storage.warn_free=32MiB").set("storage.refuse_free=32MiB").set("storage.pause_free=1MiB");
    let daemon = Daemon::start(&options)?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (busy, quiet) = (principals.account(MEMBER, "").await?, principals.account("333333333333", "").await?);
    let list = async |client: &Client| client.session().rules().list_rules(ListRulesRequest::default()).await;
    let refusal = wait::until("the busy account is slowed down", WAIT_TIMEOUT, async || {
        Ok(futures_util::future::try_join_all((0..100).map(|_| list(&busy))).await.err())
    })
    .await?;
    ensure!(refusal.message().contains("`AuditLogShare`"), "{refusal:?}");
    busy.bus("changes-have-their-own-rate").await?;
    list(&quiet).await?;
    list(principals.operator()).await?;
    wait::until("it can still make a call", WAIT_TIMEOUT, async || Ok(list(&busy).await.ok())).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_control_policy_gives_each_account_its_own_identities() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let mut users = principals.account(MEMBER, "").await?.session().users();
    let condition = json!({"bascule:CertificateIdentity": "dns:*.${aws:PrincipalAccount}.shop.test"});
    let policy = json!({"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Action": "bascule:SetUserIdentities",
        "Resource": "*", "Condition": {"ForAnyValue:StringNotLike": condition}}});
    let file = daemon.home().join("policy.json");
    std::fs::write(&file, policy.to_string())?;
    let created = cli(&daemon, &format!("org policy create own --type scp --document {}", file.display()))?;
    cli(&daemon, &format!("org attach {MEMBER} {}", created["Arn"].as_str().unwrap_or_default()))?;
    cli(&daemon, "user create first --identity dns:taken.shop.test")?;
    let own = format!("dns:app.{MEMBER}.shop.test");
    let create = |identities| CreateUserRequest { user_name: "app".to_owned(), identities, ..Default::default() };
    let set = |identities| SetUserIdentitiesRequest { user_name: "app".to_owned(), identities, ..Default::default() };
    users.create_user(create(vec![own.clone()])).await?;
    let mut answers = Vec::new();
    for other in ["dns:taken.shop.test", "dns:app.333333333333.shop.test"] {
        let both = vec![own.clone(), other.to_owned()];
        let refusals =
            [users.create_user(create(both.clone())).await.err(), users.set_user_identities(set(both)).await.err()];
        answers.extend(refusals.map(|it| it.map(|it| it.message().to_owned()).unwrap_or_default()));
    }
    ensure!(
        answers[..2] == answers[2..] && answers.iter().all(|it| it.contains("bascule:SetUserIdentities")),
        "{answers:?}"
    );
    users.set_user_identities(set(Vec::new())).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_one_account_nor_strangers_can_take_all_connections_of_the_console() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("limits.connections=64"))?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (busy, mut held) = (Browser::of(&principals.account(MEMBER, "").await?).await?, Vec::new());
    let refusal = loop {
        ensure!(held.len() < 64, "the account was not refused");
        match busy.hold_connection().await {
            Ok(connection) => held.push(connection),
            Err(refusal) => break refusal.to_string(),
        }
    };
    ensure!(refusal.contains("its share"), "{refusal}");
    let _silent = futures_util::future::try_join_all((0..100).map(|_| busy.connect())).await?;
    Browser::of(principals.operator()).await?.hold_connection().await?;
    wait::until("the closed connections are recorded", 3 * WAIT_TIMEOUT, async || {
        Ok(audit::lookup(principals.operator().session(), &[("EventName", "Connect")]).await?.pop())
    })
    .await?;
    daemon.end()
}
