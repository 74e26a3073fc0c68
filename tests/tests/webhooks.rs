//! Tests webhook sources in a cluster and in folders. `tests/aws/test_webhooks.py` sends what the vendors' libraries sign.
//!
//! In: the built programs.
//! Out: a failure for each webhook that is lost or stored twice, and for each secret that is shown.
//! Never: a request to anything but the test's own daemons.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{CreateWebhookSourceRequest, WebhookPreset};
use bascule_keyring::signature::hmac_sha256;
use bascule_tests::client::{Client, reason, secret};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::https::Caller;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::principals::{ACCOUNT, TestPrincipals};
use bascule_tests::wait::{self, LONG_PAUSE};
use bascule_tests::{Outcome, command};
use bytes::Bytes;
use hyper::Request;
use serde_json::{Value, json};

use crate::providers::setup::cli;
use crate::quotas::usage;

const SECRET: &str = "a secret that GitHub knows";
const EVENTS: usize = 8;
const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/default";

fn source(name: &str, source: &str) -> CreateWebhookSourceRequest {
    CreateWebhookSourceRequest {
        name: name.to_owned(),
        event_bus_arn: BUS.to_owned(),
        source: source.to_owned(),
        preset: WebhookPreset::Github.into(),
        secret: secret(SECRET),
        ..Default::default()
    }
}

/// Sends a request to the source `code` until it is accepted, as a sender would. Returns the reply.
async fn deliver(daemon: &Daemon, id: &str, body: &str) -> Outcome<Value> {
    let signature = format!("sha256={}", hex::encode(hmac_sha256(SECRET.as_bytes(), body.as_bytes())));
    let mut last = String::new();
    let accepted = wait::until_every(LONG_PAUSE, "status 200", FORM_LIMIT, async || {
        let request = Request::post(format!("/webhooks/{ACCOUNT}/code")).header("x-hub-signature-256", &signature);
        let request = request.header("x-github-delivery", id).body(Bytes::from(body.to_owned()))?;
        let response = Caller::new(None, "http/1.1").send(daemon.aws()?, request).await?;
        last = format!("{response:?}");
        Ok((response.status() == 200).then(|| response.into_body()))
    });
    let reply = accepted.await;
    Ok(serde_json::from_slice(&reply.context(last)?)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_account_refuses_webhooks_until_it_has_room_and_loses_none() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("listen.aws=127.0.0.1:0"))?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", r#"{"source":["github"]}"#).await?;
    client.session().webhook_sources().create_webhook_source(source("code", "github")).await?;
    deliver(&daemon, "first", "{}").await?;
    cli(&daemon, &format!("quota set {ACCOUNT} --stored-bytes 1"))?;
    ensure!(usage(&client).await?.deduplication_bytes > 0);
    let mut connection = Caller::new(None, "http/1.1").keep_alive(daemon.aws()?).await?;
    let refused = connection.send_webhook(&format!("/webhooks/{ACCOUNT}/code"), SECRET, "second", "{}").await;
    ensure!(refused.as_ref().is_err_and(|it| it.to_string().starts_with("503")), "{refused:?}");
    cli(&daemon, &format!("quota set {ACCOUNT} --stored-bytes 0"))?;
    ensure!(deliver(&daemon, "second", "{}").await?["repeat"] == false, "the refused id was remembered");
    ensure!(client.drain_at_least("inbox", 2).await?.len() == 2);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_is_recognized_on_another_node_and_after_a_failover() -> Outcome {
    let plan = Plan { groups: 2, ways: Ways::Straight, ..Plan::zones(3) }.set("listen.aws=127.0.0.1:0");
    let mut nodes = Nodes::form(&plan).await?;
    let leader = nodes.leader(1, &nodes.numbers()).await?;
    let others = nodes.others(leader);
    let client = nodes.client(others[0]).await?;
    client.queued("inbox", r#"{"source":["github"]}"#).await?;
    client.session().webhook_sources().create_webhook_source(source("code", "github")).await?;

    // Enough events that the group of the killed leader has some.
    let mut sent = Vec::new();
    for number in 0..EVENTS {
        let body = json!({"n": number}).to_string();
        let first = deliver(nodes.node(leader)?, "id", &body).await?;
        sent.push((body, json!({"eventId": first["eventId"], "repeat": true})));
    }
    nodes.node_mut(leader)?.kill9()?;
    for ((body, repeat), node) in sent.iter().zip(others.iter().cycle()) {
        let reply = deliver(nodes.node(*node)?, "id", body).await?;
        ensure!(reply == *repeat, "expected {repeat}, got {reply}");
    }

    // A cluster that has just lost a node may refuse a receive, and may hand out a message again.
    let mut bodies = BTreeMap::new();
    wait::until_every(LONG_PAUSE, "all messages", FORM_LIMIT, async || {
        let messages = client.receive("inbox", Some(1)).await.unwrap_or_default();
        bodies.extend(messages.into_iter().map(|message| (message.message_id, message.body)));
        Ok((bodies.len() >= EVENTS).then_some(()))
    })
    .await?;
    let mut numbers = Vec::new();
    for body in bodies.values() {
        numbers.push(serde_json::from_str::<Value>(body)?["detail"]["n"].as_u64());
    }
    numbers.sort_unstable();
    ensure!(numbers == Vec::from_iter((0..).take(EVENTS).map(Some)), "{numbers:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_cannot_put_what_its_creator_may_not() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    let editor = Client::connect(&principals.user_by(operator, "editor", "").await?).await?;
    let put = |effect: &str, key: &str, value: &str| {
        let condition = json!({"StringEquals": {key: value}});
        json!({"Effect": effect, "Action": "events:PutEvents", "Resource": BUS, "Condition": condition})
    };
    let own_source = put("Allow", "events:source", "github");
    for (name, source_name, mut statements, is_allowed) in [
        ("own-source", "github", vec![own_source.clone()], true),
        ("other-source", "billing", vec![own_source.clone()], false),
        ("one-type", "github", vec![put("Allow", "events:detail-type", "push")], false),
        ("denied-type", "github", vec![own_source, put("Deny", "events:detail-type", "push")], false),
    ] {
        statements.push(json!({"Effect": "Allow", "Action": "bascule:CreateWebhookSource", "Resource": "*"}));
        operator.allow("editor", &json!({"Version": "2012-10-17", "Statement": statements}).to_string()).await?;
        let result = editor.session().webhook_sources().create_webhook_source(source(name, source_name)).await;
        let refused = result.as_ref().err().map(reason);
        ensure!(refused.as_deref() == (!is_allowed).then_some("ACCESS_DENIED"), "{name}: {refused:?}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_are_exported_without_their_secrets_and_keep_them_when_applied() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.session().webhook_sources().create_webhook_source(source("code", "github")).await?;
    let folder = daemon.home().join("folder");
    let (file, folder) = (folder.join("webhook-sources.yaml"), folder.display().to_string());
    command::run_json(&daemon, &["export", &folder])?;
    command::run_json(&daemon, &["plan", &folder, "--detailed-exitcode"])?;
    let exported = fs::read_to_string(&file)?;
    ensure!(exported.contains("GITHUB") && !exported.contains(SECRET), "{exported}");

    let mut secret_file = tempfile::NamedTempFile::new()?;
    secret_file.write_all(b"another secret, for Stripe")?;
    let rest = format!("EventBusArn: '{BUS}', Secret: {{File: '{}'}}", secret_file.path().display());
    let changed =
        format!("{{Name: code, Source: git, Preset: GITHUB, StrictDeduplication: true, CopiedHeaders: x-a, {rest}}}");
    fs::write(
        &file,
        format!("WebhookSources:\n- {changed}\n- {{Name: pay, Source: stripe, Preset: STRIPE, {rest}}}\n"),
    )?;
    command::run_json(&daemon, &["webhook", "pause", "code"])?;
    let applied = command::run_json(&daemon, &["apply", &folder])?;
    command::run_json(&daemon, &["plan", &folder, "--detailed-exitcode"])?;
    let all = command::run_json(&daemon, &["webhook", "list"])?;
    let sources = [0, 1].map(|at| all["WebhookSources"][at]["Source"].as_str());
    ensure!(sources == [Some("git"), Some("stripe")], "{all}");
    let shown = format!("{applied}{all}");
    ensure!(!shown.contains(SECRET) && !shown.contains("another secret"), "{shown}");
    ensure!(all["WebhookSources"][0]["Paused"] == true, "{all}");
    command::run_json(&daemon, &["webhook", "resume", "code"])?;
    client.queued("inbox", r#"{"source":["git"]}"#).await?;
    // The folder has made the source strict, so a new delivery id counts only after the update.
    for (id, is_repeat) in [("a", false), ("b", true)] {
        assert_eq!(deliver(&daemon, id, "{}").await?["repeat"], is_repeat, "{id}");
    }
    let again = daemon.home().join("again");
    command::run_json(&daemon, &["export", &again.display().to_string()])?;
    ensure!(fs::read_to_string(again.join("webhook-sources.yaml"))?.contains("StrictDeduplication: true"));
    command::run_json(&daemon, &["webhook", "update", "code", "--strict-deduplication=false"])?;
    for (id, is_repeat) in [("c", false), ("d", false), ("c", true)] {
        assert_eq!(deliver(&daemon, id, "{}").await?["repeat"], is_repeat, "{id}");
    }
    daemon.end()
}
