//! Tests pausing, testing and checking a target, and resending an event, mostly through the CLI.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bascule_api::admin::v1::{DeliveryState, PauseTargetRequest, ResendEventRequest, ResumeTargetRequest};
use bascule_api::v1::{HttpParameters, InputTransformer, Target};
use bascule_tests::client::{Client, entry, reason, retries, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document, trust};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, stays, until};
use bascule_tests::{Outcome, command};
use serde_json::{Value, json};

const PATTERN: &str = r#"{"source":["shop"]}"#;

/// A daemon with the rule `r`, which has no targets yet.
struct Fixture {
    daemon: Daemon,
    receiver: Receiver,
    client: Client,
}

impl Fixture {
    async fn start() -> Outcome<Self> {
        let daemon = Daemon::start(&Options::small())?;
        let (receiver, client) = (Receiver::start(&daemon)?, Client::operator(&daemon).await?);
        client.rule("", "r", PATTERN).await?;
        Ok(Self { daemon, receiver, client })
    }

    /// Returns a target that calls this path of the receiver.
    async fn hook(&self, id: &str, path: &str) -> Outcome<Target> {
        Ok(target(id, &self.client.destination(id, &self.receiver.url(path), signing()).await?))
    }

    async fn put(&self) -> Outcome<String> {
        self.client.put_one(entry("shop", "order", "{}")).await
    }

    /// Runs the CLI, checks its exit code, and returns its JSON output, or else its errors.
    fn cli(&self, line: &str, code: i32) -> Outcome<Value> {
        let said = command::run(&self.daemon, &line.split(' ').collect::<Vec<_>>())?;
        ensure!(said.code == Some(code), "{line}: {said:?}");
        Ok(serde_json::from_str(&said.output).unwrap_or(Value::String(said.errors)))
    }

    /// A check that has found the target up is repeated only after 30 seconds.
    async fn health_comes_to_say(&self, id: &str, part: &str) -> Outcome {
        until(part, WAIT_TIMEOUT * 3, async || {
            let said = command::run(&self.daemon, &["target", "health", "--rule", "r", "--id", id])?;
            Ok(said.output.contains(part).then_some(()))
        })
        .await
    }

    async fn wait_for(&self, id: &str, (delivered, dead_lettered, pending): (u64, u64, u64)) -> Outcome {
        let mut seen = None;
        let reached = until("the counts", WAIT_TIMEOUT, async || {
            let counts = self.client.counts("", "r", id).await?;
            seen = Some((counts.delivered, counts.dead_lettered, counts.pending));
            Ok((seen == Some((delivered, dead_lettered, pending))).then_some(()))
        });
        let reached = reached.await;
        reached.with_context(|| format!("`{id}` has {seen:?}, not ({delivered}, {dead_lettered}, {pending})"))
    }

    /// Returns the overall status and the named check.
    fn health(&self, id: &str, code: i32, check: &str) -> Outcome<(Value, Value)> {
        let health = self.cli(&format!("target health --rule r --id {id}"), code)?;
        let found = health["Checks"].as_array().into_iter().flatten().find(|it| it["Name"] == check);
        Ok((health["Status"].clone(), found.with_context(|| health.to_string())?.clone()))
    }
}

fn local(service: &str, resource: &str) -> String {
    format!("arn:aws:{service}:us-east-1:{ACCOUNT}:{resource}")
}

fn has(value: &Value, part: &str) -> Outcome {
    ensure!(value.to_string().contains(part), "`{part}` is not in {value}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_holds_puts_redrives_and_replays_until_the_resume() -> Outcome {
    let it = Fixture::start().await?;
    it.client.archive("all", "default", "").await?;
    let (hook, queue) = (it.hook("hook", "/status/400/hook").await?, target("q", &it.client.queue("q").await?));
    it.client.targets("", "r", vec![hook.clone(), queue.clone(), it.hook("other", "/ok/other").await?]).await?;
    it.put().await?;
    it.wait_for("hook", (0, 1, 0)).await?;
    it.receiver.behave("/status/400/hook", "/ok")?;
    for id in ["hook", "q", "q"] {
        it.cli(&format!("target pause --rule r --id {id}"), 0)?;
    }
    has(&it.cli("target pause --rule r --id nobody", 3)?, "RESOURCE_NOT_FOUND")?;
    it.cli("target resume --rule r --id q --validate-only", 0)?;
    // Neither a put of the same targets nor an apply ends the pause.
    it.client.targets("", "r", vec![Target { retry_policy: retries(5, 60), ..hook }, queue]).await?;
    let folder = it.daemon.home().join("exported").display().to_string();
    it.cli(&format!("export {folder}"), 0)?;
    it.cli(&format!("plan {folder} --detailed-exitcode"), 0)?;
    it.put().await?;
    it.cli("dead-letter redrive --all", 0)?;
    it.cli("replay start again --archive all --all", 0)?;
    it.wait_for("other", (4, 0, 0)).await?;
    it.wait_for("hook", (0, 1, 4)).await?;
    it.wait_for("q", (1, 0, 3)).await?;
    assert_eq!((it.receiver.at("/status/400/hook")?.len(), it.client.drain("q").await?.len()), (1, 1));
    let listed = it.cli("target list --rule r", 0)?;
    let paused = listed["Targets"].as_array().into_iter().flatten().map(|target| target.get("Paused").cloned());
    assert_eq!(paused.collect::<Vec<_>>(), [Some(json!(true)), None, Some(json!(true))]);
    assert_eq!(it.cli("delivery describe --rule r --target q", 0)?["Targets"][0]["State"], "PAUSED");
    for id in ["hook", "q"] {
        it.cli(&format!("target resume --rule r --id {id}"), 0)?;
    }
    it.wait_for("hook", (4, 1, 0)).await?;
    assert_eq!(it.client.drain_at_least("q", 3).await?.len(), 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_survives_the_death_of_a_leader() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let receiver = nodes.receiver()?;
    let victim = nodes.leader(1, &nodes.numbers()).await?;
    let (doomed, client) = (nodes.client(victim).await?, nodes.client(nodes.others(victim)[0]).await?);
    doomed.webhook("r", PATTERN, &receiver.url("/ok")).await?;
    let (rule, target_id) = (|| "r".to_owned(), || "r".to_owned());
    let pause = PauseTargetRequest { rule: rule(), target_id: target_id(), ..Default::default() };
    let index = doomed.session().target_controls().pause_target(pause).await?.into_inner().control_index;
    for _ in 0..20 {
        doomed.put_after(index, entry("shop", "order", "{}")).await?;
    }
    nodes.node_mut(victim)?.kill9()?;
    let waiting = until("new leaders", WAIT_TIMEOUT, async || Ok(client.deliveries("", "r").await.ok())).await?;
    assert_eq!((waiting[0].state(), waiting[0].pending), (DeliveryState::Paused, 20));
    stays("nothing arrives", Duration::from_secs(1), async || Ok(receiver.records()?.is_empty())).await?;
    let resume = ResumeTargetRequest { rule: rule(), target_id: target_id(), ..Default::default() };
    client.session().target_controls().resume_target(resume).await?;
    client.settled("", "r", WAIT_TIMEOUT).await?;
    assert_eq!(receiver.records()?.len(), 20);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_makes_one_call_and_leaves_nothing_behind() -> Outcome {
    let it = Fixture::start().await?;
    let input_paths_map = [("n".to_owned(), "$.detail.n".to_owned())].into();
    let input_transformer = Some(InputTransformer { input_paths_map, input_template: r#"{"got":<n>}"#.to_owned() });
    let role_arn = it.client.role("nothing", &trust(r#"{"Service":"events.amazonaws.com"}"#), "").await?;
    let targets = vec![
        Target { input_transformer, ..it.hook("ok", "/ok").await? },
        it.hook("busy", "/status/503").await?,
        it.hook("picky", "/status/400").await?,
        Target { role_arn, ..it.hook("denied", "/ok/denied").await? },
        Target { input_path: Some("$.detail.none".to_owned()), ..it.hook("path", "/ok/path").await? },
    ];
    it.client.targets("", "r", targets).await?;
    it.cli("target pause --rule r --id ok", 0)?;
    let dry = it.cli(r#"target test --rule r --id ok --detail {"n":7} --dry-run"#, 0)?;
    assert_eq!((&dry["Outcome"], &dry["Body"]), (&json!("NOT_SENT"), &json!(r#"{"got":7}"#)), "{dry}");
    for (id, exit, outcome, code) in [
        ("ok", 0, "DELIVERED", Value::Null),
        ("busy", 1, "FAILED", json!("ERROR_FROM_TARGET")),
        ("picky", 1, "REFUSED", json!("SDK_CLIENT_ERROR")),
        ("denied", 1, "FORBIDDEN", json!("NO_PERMISSIONS")),
        ("path", 1, "REFUSED", json!("INVALID_JSON")),
    ] {
        let said = it.cli(&format!(r#"target test --rule r --id {id} --detail {{"n":8}}"#), exit)?;
        ensure!(said["Outcome"] == outcome && said["ErrorCode"] == code && said["LatencyMs"].is_u64(), "{id}: {said}");
    }
    has(&it.cli("target test --rule r --id ok --source aws.s3", 3)?, "ENTRY_SOURCE_RESERVED")?;
    has(&it.cli("target test --rule r --id ok --detail [1]", 3)?, "ENTRY_DETAIL_MALFORMED")?;
    stays("there is no retry", Duration::from_millis(1_500), async || Ok(it.receiver.records()?.len() == 3)).await?;
    assert_eq!(it.receiver.at("/ok")?[0].body, r#"{"got":8}"#);
    for shown in it.client.deliveries("", "r").await? {
        ensure!(
            shown.delivered + shown.dead_lettered + shown.pending == 0 && shown.last_error_code.is_empty(),
            "{shown:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn built_in_targets_can_be_tested_and_checked() -> Outcome {
    let it = Fixture::start().await?;
    let (queue, bus) = (it.client.queue("q").await?, local("events", "event-bus/next"));
    it.client.bus("next").await?;
    it.client.rule("next", "tests", r#"{"source":["bascule.test"]}"#).await?;
    it.client.targets("next", "tests", vec![target("q", &queue)]).await?;
    let service = trust(r#"{"Service":"events.amazonaws.com"}"#);
    let role_arn = it.client.role("forward", &service, &allow("events:PutEvents", &bus)).await?;
    let (log, gone) = (target("log", &local("logs", "log-group:l")), target("gone", &local("sqs", "gone")));
    it.client
        .targets("", "r", vec![target("q", &queue), Target { role_arn, ..target("bus", &bus) }, log, gone])
        .await?;
    for id in ["q", "bus"] {
        let event = it.cli(&format!("target test --rule r --id {id}"), 0)?["EventId"].clone();
        let bodies: Vec<String> = it.client.drain_at_least("q", 1).await?.into_iter().map(|it| it.body).collect();
        ensure!(matches!(&bodies[..], [body] if body.contains(&format!(r#""id":{event}"#))), "{id}: {bodies:?}");
        assert_eq!(it.health(id, 0, "target")?.0, "HEALTHY");
    }
    assert_eq!(it.cli("target test --rule r --id gone", 1)?["ErrorCode"], "NO_RESOURCE");
    has(&it.health("gone", 1, "target")?.1, "does not exist")?;
    // Only a write shows that a log can be written.
    assert_eq!(it.health("log", 1, "target")?.0, "UNKNOWN");
    it.cli("target test --rule r --id log", 0)?;
    assert_eq!(it.health("log", 0, "target")?.0, "HEALTHY");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn health_shows_what_keeps_events_from_a_target() -> Outcome {
    let mut it = Fixture::start().await?;
    let role_arn = it.client.role("nothing", &trust(r#"{"Service":"events.amazonaws.com"}"#), "").await?;
    let denied = Target { role_arn, ..it.hook("denied", "/ok/denied").await? };
    it.client.targets("", "r", vec![it.hook("ok", "/ok").await?, it.hook("bad", "/status/500").await?, denied]).await?;
    assert_eq!(it.health("ok", 1, "last attempts")?.0, "UNKNOWN");
    ensure!(it.receiver.records()?.is_empty(), "the check sent a request");
    let (status, check) = it.health("denied", 1, "target")?;
    assert_eq!((status, &check["Status"]), (json!("UNHEALTHY"), &json!("UNKNOWN")));
    it.client.put(vec![entry("shop", "order", "{}"); 10]).await?;
    it.wait_for("ok", (10, 0, 0)).await?;
    assert_eq!(it.health("ok", 0, "last attempts")?.1["Status"], "HEALTHY");
    it.health_comes_to_say("bad", "the last one failed").await?;
    has(&it.health("bad", 1, "last attempts")?.1, "ERROR_FROM_TARGET")?;
    it.cli("target pause --rule r --id ok", 0)?;
    assert_eq!(it.health("ok", 1, "pause")?.0, "DELAYED");
    it.receiver.kill()?;
    it.cli("target resume --rule r --id bad", 0)?;
    it.health_comes_to_say("bad", "open in 1 of the shard groups").await?;
    has(&it.health("ok", 1, "target")?.1, "CONNECTION_FAILURE")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_refused_its_last_event_is_healthy_only_after_a_success() -> Outcome {
    let mut it = Fixture::start().await?;
    it.client.targets("", "r", vec![it.hook("t", "/status/403").await?]).await?;
    it.put().await?;
    it.wait_for("t", (0, 1, 0)).await?;
    assert_eq!(it.health("t", 1, "last attempts")?.0, "UNHEALTHY");
    it.daemon.restart()?;
    it.cli("target test --rule r --id t", 1)?;
    has(&it.health("t", 1, "last attempts")?.1, "no later success is known")?;
    it.receiver.behave("/status/403", "/ok")?;
    it.cli("target test --rule r --id t", 0)?;
    assert_eq!(it.health("t", 0, "last attempts")?.0, "HEALTHY");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_is_unhealthy() -> Outcome {
    let it = Fixture::start().await?;
    it.cli("queue create q --max-messages 1", 0)?;
    it.client.targets("", "r", vec![target("t", &local("sqs", "q"))]).await?;
    has(&it.health("t", 0, "target")?.1, "has room")?;
    it.cli("queue send q --body x", 0)?;
    has(&it.health("t", 1, "target")?.1, "is full")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_success_does_not_hide_recent_dead_letters() -> Outcome {
    let it = Fixture::start().await?;
    it.client.targets("", "r", vec![it.hook("t", "/status/403").await?]).await?;
    assert_eq!(it.health("t", 1, "dead letters")?.1["Status"], "HEALTHY");
    it.put().await?;
    it.wait_for("t", (0, 1, 0)).await?;
    it.receiver.behave("/status/403", "/ok")?;
    it.put().await?;
    it.wait_for("t", (1, 1, 0)).await?;
    assert_eq!(it.health("t", 0, "dead letters")?.1["Status"], "UNHEALTHY");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_success_counts_only_for_the_settings_that_it_had() -> Outcome {
    let it = Fixture::start().await?;
    let hook = it.hook("t", "/ok/*").await?;
    let with_path = |path: &str| {
        let http = HttpParameters { path_parameter_values: vec![path.to_owned()], ..Default::default() };
        vec![Target { http_parameters: Some(http), ..hook.clone() }]
    };
    it.client.targets("", "r", with_path("a")).await?;
    it.put().await?;
    it.wait_for("t", (1, 0, 0)).await?;
    for (path, code, expected) in [("a", 0, "HEALTHY"), ("b", 1, "UNKNOWN")] {
        it.client.targets("", "r", with_path(path)).await?;
        assert_eq!(it.health("t", code, "last attempts")?.0, expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_events_delay_no_others_and_a_test_or_a_resume_ends_their_wait() -> Outcome {
    let it = Fixture::start().await?;
    let http = HttpParameters { path_parameter_values: vec!["$.detail.tenant".to_owned()], ..Default::default() };
    it.client.targets("", "r", vec![Target { http_parameters: Some(http), ..it.hook("t", "/ok/*").await? }]).await?;
    let event = |tenant: &str| entry("shop", "order", &json!({ "tenant": tenant }).to_string());
    let mut delivered = 0;
    for (behaviour, verb) in [
        ("/status/503?retry-after=3000", r#"test --detail {"tenant":"up"}"#),
        ("/status/429?retry-after=3000", "resume"),
    ] {
        it.receiver.behave("/ok/down", behaviour)?;
        for _ in 0..30 {
            it.client.put(vec![event("down"); 10]).await?;
        }
        it.client.put(vec![event("up"); 10]).await?;
        it.wait_for("t", (delivered + 10, 0, 300)).await?;
        it.health_comes_to_say("t", "FAILING").await?;
        assert_eq!(it.health("t", 1, "circuit breaker")?.1["Message"], "closed");
        it.receiver.behave("/ok/down", "/ok")?;
        delivered += 310;
        // A test is refused while the rate limit is used up.
        until("all retries", WAIT_TIMEOUT, async || {
            let said =
                command::run(&it.daemon, &format!("target {verb} --rule r --id t").split(' ').collect::<Vec<_>>())?;
            Ok((said.code == Some(0) && it.client.counts("", "r", "t").await?.delivered == delivered).then_some(()))
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_is_resent_from_wherever_it_is_stored() -> Outcome {
    let it = Fixture::start().await?;
    it.client.targets("", "r", vec![it.hook("a", "/ok/a").await?, it.hook("b", "/status/400/b").await?]).await?;
    let resend = |event: &str, id: &str, exit| it.cli(&format!("target resend {event} --rule r --id {id}"), exit);
    let first = it.put().await?;
    it.wait_for("b", (0, 1, 0)).await?;
    // Another target's dead letter stays. The target's own is used up.
    assert_eq!(resend(&first, "a", 0)?["FoundIn"], "DEAD_LETTERS");
    it.receiver.behave("/status/400/b", "/ok")?;
    resend(&first, "b --dry-run", 0)?;
    assert_eq!(it.client.dead_letters("").await?.len(), 1);
    resend(&first, "b", 0)?;
    it.wait_for("a", (2, 0, 0)).await?;
    it.wait_for("b", (1, 1, 0)).await?;
    assert_eq!(it.client.dead_letters("").await?.len(), 0);
    has(&resend(&first, "a", 3)?, "Only an archive keeps an event after its delivery")?;

    it.cli("target pause --rule r --id b", 0)?;
    let second = it.put().await?;
    assert_eq!(resend(&second, "b --dry-run", 0)?["AlreadyPending"], true);
    assert_eq!(resend(&second, "a", 0)?["FoundIn"], "PENDING");
    it.cli("target resume --rule r --id b", 0)?;

    it.client.archive("all", "default", "").await?;
    let mut old = entry("shop", "order", "{}");
    old.time = Some(prost_types::Timestamp { seconds: 1_600_000_000, nanos: 0 });
    let (third, unmatched) = (it.client.put_one(old).await?, it.client.put_one(entry("hr", "salary", "{}")).await?);
    it.client.settled("", "r", WAIT_TIMEOUT).await?;
    let said = resend(&third, "a", 0)?;
    assert_eq!(said["ArchiveName"], "all", "{said}");
    has(&resend(&unmatched, "a", 3)?, "does not match")?;
    it.wait_for("a", (6, 0, 0)).await?;
    it.wait_for("b", (3, 1, 0)).await?;
    let records = it.receiver.at("/ok/a")?;
    for event in [&first, &second, &third] {
        let of_event: Vec<_> = records.iter().filter(|record| record.event_id == *event).collect();
        let [one, other] = of_event[..] else { bail!("{event} arrived {} times", of_event.len()) };
        ensure!(one.body == other.body && one.webhook_id != other.webhook_id, "{one:?} {other:?}");
    }
    has(&json!(records.last().map(|record| &record.webhook_id)), said["DeliveryId"].as_str().context("no id")?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_searches_only_what_the_caller_may_read() -> Outcome {
    let it = Fixture::start().await?;
    it.client.archive("secret", "default", "").await?;
    it.client.targets("", "r", vec![target("q", &it.client.queue("q").await?)]).await?;
    let event_id = it.put().await?;
    let principals = TestPrincipals::of(&it.daemon).await?;
    let request =
        ResendEventRequest { rule: "r".to_owned(), target_id: "q".to_owned(), event_id, ..Default::default() };
    for (name, read, expected) in [
        ("none", "bascule:DescribeDelivery", Some(("ACCESS_DENIED", "bascule:ListDeadLetters"))),
        ("pending", "bascule:GetEvent", Some(("RESOURCE_NOT_FOUND", "bascule:ReadArchive"))),
        ("archive", "bascule:ReadArchive", None),
    ] {
        let user =
            principals.user(name, &document(&[("Allow", "bascule:ResendEvent", "*"), ("Allow", read, "*")])).await?;
        match (user.session().target_controls().resend_event(request.clone()).await, expected) {
            (Ok(_), None) => {}
            (Err(status), Some((why, part))) if reason(&status) == why && status.message().contains(part) => {
                ensure!(!status.message().contains("secret"), "{status:?}");
            }
            (other, _) => bail!("{name}: {other:?}"),
        }
    }
    assert_eq!(it.client.drain_at_least("q", 2).await?.len(), 2);
    Ok(())
}
