//! A pipe from a queue meets a stall, a change, a purge or a quota while it has open messages.

use std::time::Duration;

use anyhow::ensure;
use bascule_api::iam::v1::{DeleteRolePolicyRequest, PutRolePolicyRequest};
use bascule_api::v1::{CreatePipeRequest, PeekMessagesRequest, PipeHealth};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, signing};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::pipes::{bus_arn, pipe};
use bascule_tests::principals::{ACCOUNT, document};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, let_pass, until};

use super::queues::messages;
use crate::providers::setup::cli;

const HOOK: &str = "/ok/hook";

/// A pipe `p` that posts the bodies of a queue to [`HOOK`].
struct Pushing {
    client: Client,
    receiver: Receiver,
}

impl Pushing {
    /// `flags` are those of the queue `in.fifo`, and `like` is how the URL answers at first.
    async fn start(daemon: &Daemon, flags: &str, like: &str, bodies: &[&str]) -> Outcome<Self> {
        let (client, receiver) = (Client::operator(daemon).await?, Receiver::start(daemon)?);
        receiver.behave(HOOK, like)?;
        cli(daemon, &format!("queue create in.fifo {flags}"))?;
        client.send_all("in.fifo", &messages(bodies)).await?;
        let (role, from) = (client.pipe_role("r").await?, format!("arn:aws:sqs:us-east-1:{ACCOUNT}:in.fifo"));
        let hook = client.destination("hook", &receiver.url(HOOK), signing()).await?;
        // With one call at a time, a pipe that has ten open messages fetches no more.
        let request = CreatePipeRequest { max_concurrency: 1, ..pipe("p", (&from, &hook), &role) };
        client.create_pipe(CreatePipeRequest { input_template: "<$.body>".into(), ..request }).await?;
        Ok(Self { client, receiver })
    }

    /// Waits for a call with this body, and returns the bodies of all calls.
    async fn until_called(&self, body: &str) -> Outcome<Vec<String>> {
        until(&format!("a call with `{body}`"), WAIT_TIMEOUT * 2, async || {
            let bodies: Vec<String> = self.receiver.at(HOOK)?.into_iter().map(|it| it.body).collect();
            Ok(bodies.iter().any(|it| it == body).then_some(bodies))
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_keeps_its_order_if_the_node_stalls_beyond_the_visibility_timeout() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let bodies = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
    let it = Pushing::start(&daemon, "--visibility-timeout 2", "/slow/300", &bodies).await?;
    it.until_called("b").await?;
    daemon.pause()?;
    let_pass(Duration::from_millis(2_500), "the visibility timeout ends").await;
    daemon.go_on()?;
    it.until_called("j").await?;
    it.client.send_all("in.fifo", &messages(&["k"])).await?;
    let called = it.until_called("k").await?.concat();
    // A repeat is allowed if all later messages follow it again.
    ensure!(called.as_bytes().windows(2).all(|pair| pair[1] <= pair[0] + 1), "{called}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_lets_a_slow_call_end() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let it = Pushing::start(&daemon, "--visibility-timeout 900", "/slow/10000", &["slow", "next"]).await?;
    it.until_called("slow").await?;
    cli(&daemon, "pipe update p --max-concurrency 2")?;
    it.receiver.behave(HOOK, "/ok")?;
    assert_eq!(it.until_called("next").await?, ["slow", "next"]);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_pipe_does_not_send_what_was_purged() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let it = Pushing::start(&daemon, "--visibility-timeout 900", "/status/429", &["old", "older"]).await?;
    it.client.pipe_until("p", |it| it.health() == PipeHealth::Blocked).await?;
    cli(&daemon, "queue purge in.fifo")?;
    it.client.pipe_until("p", |it| it.last_error.contains("purged")).await?;
    it.receiver.behave(HOOK, "/ok")?;
    it.client.send_all("in.fifo", &messages(&["new"])).await?;
    it.until_called("new").await?;
    let accepted: Vec<_> = it.receiver.at(HOOK)?.into_iter().filter(|it| it.is_accepted()).map(|it| it.body).collect();
    assert_eq!(accepted, ["new"]);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_keeps_the_error_and_the_pause_of_its_target() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let it = Pushing::start(&daemon, "--visibility-timeout 60", "/status/503?retry-after=800", &["m"]).await?;
    let request = PeekMessagesRequest { queue_name: "in.fifo".into(), max_messages: 1 };
    let (error, hidden_s) = until("the message has an error", WAIT_TIMEOUT, async || {
        let peeked = it.client.session().queues().peek_messages(request.clone()).await?.into_inner().messages.pop();
        Ok(peeked.and_then(|peeked| {
            let message = peeked.message.filter(|it| !it.last_error.is_empty())?;
            Some((message.last_error, peeked.hidden_until_time?.seconds - message.first_received_time?.seconds))
        }))
    })
    .await?;
    ensure!(error.starts_with("pipe `p`") && error.contains("503") && hidden_s > 700, "{error}, {hidden_s} s");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rate_of_an_account_limits_a_loop_of_its_pipes() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let (role, one, other) = (client.pipe_role("r").await?, client.queue("one").await?, client.queue("other").await?);
    client.send_all("one", &messages(&["1", "2", "3", "4", "5"])).await?;
    cli(&daemon, &format!("quota set {ACCOUNT} --events-per-second 1"))?;
    for (name, ends) in [("p", (one.as_str(), other.as_str())), ("back", (other.as_str(), one.as_str()))] {
        client.create_pipe(CreatePipeRequest { input_template: "<$.body>".into(), ..pipe(name, ends, &role) }).await?;
    }
    client.pipe_until("p", |it| it.problem.contains("EventsPerSecond")).await?;
    cli(&daemon, &format!("quota set {ACCOUNT} --events-per-second 0"))?;
    client.pipe_until("p", |it| it.delivered > 10 && it.health() == PipeHealth::Ok).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipe_works_off_the_queue_that_fills_the_quota_of_its_account() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let (role, from) = (client.pipe_role("r").await?, client.queue("in").await?);
    client.webhook("hook", r#"{"source":["Pipe p"]}"#, &receiver.url("/ok")).await?;
    for _ in 0..6 {
        client.send_all("in", &messages(&[&"x".repeat(200_000)])).await?;
    }
    cli(&daemon, &format!("quota set {ACCOUNT} --stored-bytes 1MiB"))?;
    until("the account is full", WAIT_TIMEOUT, async || Ok(client.send_all("in", &messages(&["x"])).await.err()))
        .await?;
    let between = client.queue("between").await?;
    client.create_pipe(pipe("first", (&from, &between), &role)).await?;
    client.pipe_until("first", |it| it.delivered >= 6).await?;
    client.create_pipe(pipe("p", (&between, &bus_arn("default")), &role)).await?;
    client.pipe_until("p", |it| it.delivered >= 6).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_goes_on_at_once_when_the_role_has_its_rights_again() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let bodies = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let it = Pushing::start(&daemon, "--visibility-timeout 900", "/slow/1000", &bodies).await?;
    it.until_called("a").await?;
    let (role_name, policy_name, mut roles) = ("r".to_owned(), "deny".to_owned(), it.client.session().roles());
    let deny = PutRolePolicyRequest { policy_document: document(&[("Deny", "*", "*")]), ..Default::default() };
    roles
        .put_role_policy(PutRolePolicyRequest {
            role_name: role_name.clone(),
            policy_name: policy_name.clone(),
            ..deny
        })
        .await?;
    it.client.pipe_until("p", |it| it.health() == PipeHealth::Blocked).await?;
    it.receiver.behave(HOOK, "/ok")?;
    roles.delete_role_policy(DeleteRolePolicyRequest { role_name, policy_name, ..Default::default() }).await?;
    assert_eq!(it.until_called("h").await?, bodies);
    daemon.end()
}
