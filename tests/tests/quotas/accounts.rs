//! Tests the quotas on stored bytes and on the rate of puts.

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{DescribeQuotaUsageRequest, UpdateAccountQuotasRequest};
use bascule_api::v1::{PutPermissionRequest, PutQueuePolicyRequest, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, dead_letters_to, entry, reason, retries, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use serde_json::json;

use super::{MEMBER, SHOP, ensure_refused, order, usage};
use crate::providers::setup::cli;

#[tokio::test(flavor = "multi_thread")]
async fn a_full_account_delivers_its_backlog_and_can_then_put_again() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", SHOP).await?;
    cli(&daemon, "target pause --rule inbox --id inbox")?;
    client.put(vec![order(10_000); 10]).await?;
    // These events are older than the first count.
    let before = usage(&client).await?;
    ensure!((100_000..110_000).contains(&before.event_bus_bytes) && before.queue_bytes == 0, "{before:?}");

    cli(&daemon, &format!("quota set {ACCOUNT} --stored-bytes 1 --validate-only"))?;
    client.put_one(order(10_000)).await?;
    cli(&daemon, &format!("quota set {ACCOUNT} --stored-bytes 110000"))?;
    let shown = cli(&daemon, "quota usage")?;
    ensure!(shown["Accounts"][0]["Quotas"]["StoredBytes"] == 110_000, "{shown}");
    usage(&client).await?;
    ensure_refused(&client, "LIMIT_EXCEEDED", "StoredBytes").await?;
    let error = cli(&daemon, "queue send inbox --body x").err().context("it was sent")?.to_string();
    ensure!(error.contains("`StoredBytes`") && error.contains("bascule quota usage"), "{error}");
    client.put_one(entry("unmatched", "stores nothing", "{}")).await?;
    let metrics = daemon.metrics()?;
    let value =
        |name| metrics.iter().find(|(key, _)| key.starts_with(name) && key.contains("StoredBytes")).map(|it| *it.1);
    ensure!(value("bascule_quota_limit") == Some(110_000.0) && value("bascule_quota_used") > Some(110_000.0));
    ensure!(value("bascule_quota_refusals_total") == Some(2.0));

    cli(&daemon, "target resume --rule inbox --id inbox")?;
    ensure!(client.drain_at_least("inbox", 11).await?.len() == 11);
    wait::until(
        "nothing is stored",
        WAIT_TIMEOUT,
        async || Ok((usage(&client).await?.stored_bytes == 0).then_some(())),
    )
    .await?;
    client.put_one(order(1)).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_holds_on_every_node_and_after_a_failover() -> Outcome {
    let mut nodes = Nodes::form(&Plan { groups: 3, ways: Ways::Straight, ..Plan::zones(3) }).await?;
    let changed_at = nodes.client(1).await?.archive("all", "default", "").await?;
    for number in 1..=3 {
        let client = nodes.client(number).await?;
        let put = async || Ok(client.put_after(changed_at, order(10_000)).await.ok());
        wait::until("a put", WAIT_TIMEOUT, put).await?;
    }
    cli(nodes.node(1)?, &format!("quota set {ACCOUNT} --stored-bytes 30000"))?;
    let stored = usage(&nodes.client(1).await?).await?.archive_bytes;
    nodes.node_mut(1)?.kill9()?;
    for number in 2..=3 {
        let client = nodes.client(number).await?;
        wait::until("the same usage", WAIT_TIMEOUT, async || {
            Ok((usage(&client).await?.archive_bytes >= stored).then_some(()))
        })
        .await?;
        let refused = async || Ok(ensure_refused(&client, "LIMIT_EXCEEDED", "StoredBytes").await.ok());
        wait::until("a refusal", WAIT_TIMEOUT, refused).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_management_account_sets_quotas_and_a_rate_slows_down_one_account() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (operator, member) = (principals.operator(), principals.account(MEMBER, "").await?);
    for (caller, account, rate, refusal) in [
        (&member, MEMBER, 5, Some("ACCESS_DENIED")),
        (operator, "333333333333", 5, Some("RESOURCE_NOT_FOUND")),
        (operator, "22", 5, Some("VALIDATION_FAILED")),
        (operator, MEMBER, 10_000_001, Some("VALIDATION_FAILED")),
        (operator, MEMBER, 1, None),
    ] {
        let request = UpdateAccountQuotasRequest {
            account_id: account.into(),
            events_per_second: Some(rate),
            ..Default::default()
        };
        let result = caller.session().quotas().update_account_quotas(request).await;
        ensure!(result.as_ref().err().map(reason).as_deref() == refusal, "{account} {rate}: {result:?}");
    }
    let all = DescribeQuotaUsageRequest { all_accounts: true };
    ensure!(member.session().quotas().describe_quota_usage(all).await.is_err_and(|it| reason(&it) == "ACCESS_DENIED"));
    ensure!(operator.session().quotas().describe_quota_usage(all).await?.into_inner().accounts.len() == 2);
    ensure!(usage(&member).await?.account_id == MEMBER);

    // A user who may not put cannot use up the account's rate.
    let denied = Client::connect(&principals.user_by(&member, "denied", "").await?).await?;
    for _ in 0..3 {
        let results = denied.try_put(vec![order(1); 10]).await?.entries;
        ensure!(results.iter().filter(|it| it.error_code == "ACCESS_DENIED").count() == 10, "{results:?}");
    }
    member.put_one(order(1)).await?;

    let refusal = wait::until("a refusal", WAIT_TIMEOUT, async || {
        operator.put(vec![order(1); 10]).await?;
        Ok(member.try_put(vec![order(1); 10]).await.err())
    })
    .await?;
    ensure!(reason(&refusal) == "THROTTLED" && refusal.message().contains("`EventsPerSecond` of 1"), "{refusal:?}");
    cli(&daemon, &format!("quota set {MEMBER} --events-per-second 0"))?;
    member.put(vec![order(1); 10]).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn deliveries_and_dead_letters_for_a_full_account_stay_with_their_sender() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (sender, member) = (principals.operator(), principals.account(MEMBER, "").await?);
    member.queued("inbox", SHOP).await?;
    let queue = format!("arn:aws:sqs:us-east-1:{MEMBER}:inbox");
    let bus = format!("arn:aws:events:us-east-1:{MEMBER}:event-bus/default");
    let policy = |action: &str, arn: &str| {
        let who = json!({"AWS": ACCOUNT, "Service": "events.amazonaws.com"});
        let statement = json!({"Sid": "s", "Effect": "Allow", "Principal": who, "Action": action, "Resource": arn});
        json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
    };
    let request = PutQueuePolicyRequest {
        queue_name: "inbox".into(),
        policy: policy("sqs:SendMessage", &queue),
        ..Default::default()
    };
    member.session().queues().put_queue_policy(request).await?;
    let request = PutPermissionRequest { policy: policy("events:PutEvents", &bus), ..Default::default() };
    member.session().event_buses().put_permission(request).await?;
    let role = sender.role("out", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("*", "*")).await?;
    let targets = [("queue", &queue), ("bus", &bus)].map(|(id, arn)| Target {
        role_arn: role.clone(),
        retry_policy: retries(0, 3_600).filter(|_| id == "queue"),
        dead_letter_config: dead_letters_to(&queue),
        ..target(id, arn)
    });
    sender.rule("", "out", SHOP).await?;
    sender.targets("", "out", targets.into()).await?;
    sender.put_one(order(1_000)).await?;
    sender.settled("", "out", WAIT_TIMEOUT).await?;

    cli(&daemon, &format!("quota set {MEMBER} --stored-bytes 2000"))?;
    let before = usage(&member).await?.queue_bytes;
    sender.put_one(order(1_000)).await?;
    wait::until("a dead letter for the queue, and a retry for the bus", WAIT_TIMEOUT, async || {
        let letters = sender.dead_letters("default").await?;
        let to_bus = sender.deliveries("", "out").await?.into_iter().find(|it| it.target_id == "bus");
        let texts = [format!("{letters:?}"), to_bus.unwrap_or_default().last_error_code];
        Ok(texts.iter().all(|text| text.contains("RESOURCE_LIMIT_EXCEEDED")).then_some(()))
    })
    .await?;
    ensure!(usage(&member).await?.queue_bytes == before);
    daemon.end()
}
