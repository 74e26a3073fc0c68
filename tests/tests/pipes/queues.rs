//! Pipes from built-in queues: what each kind of target gets.

use bascule_api::v1::{
    CreatePipeRequest, CreateQueueRequest, HttpParameters, PipeFilter, PipeFilterCriteria, PipeHealth, PipeResources,
    RedrivePolicy, StartPipeRequest, StopPipeRequest, UpdatePipeRequest,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, signing};
use bascule_tests::command::{run, run_json};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::pipes::{bus_arn, pipe};
use bascule_tests::principals::{allow, document, trust};
use bascule_tests::receiver::{Receiver, SignatureCheck};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use serde_json::{Value, json};

use super::kit::{self, Feeder};

pub(super) fn messages(bodies: &[&str]) -> Vec<(String, String)> {
    bodies.iter().map(|body| ("g".to_owned(), (*body).to_owned())).collect()
}

/// Creates a queue whose messages come again after a second.
pub(super) async fn quick_queue(client: &Client, name: &str, redrive_policy: Option<RedrivePolicy>) -> Outcome<String> {
    let queue = CreateQueueRequest {
        name: name.into(),
        visibility_timeout_seconds: Some(1),
        redrive_policy,
        ..Default::default()
    };
    Ok(client.session().queues().create_queue(queue).await?.into_inner().queue.unwrap_or_default().arn)
}

async fn bodies_at(receiver: &Receiver, path: &str, count: usize) -> Outcome<Vec<String>> {
    wait::until("the requests", WAIT_TIMEOUT, async || {
        let calls = receiver.at(path)?;
        assert!(calls.iter().all(|call| call.signature == SignatureCheck::Valid));
        Ok((calls.len() >= count).then(|| calls.into_iter().map(|call| call.body).collect()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_filtered_transformed_and_removed_from_the_queue() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let (role, queue) = (client.pipe_role("r").await?, client.queue("in").await?);
    let hook = client.destination("hook", &receiver.url("/ok"), signing()).await?;
    let filters = [r#"{"body":{"total":[{"numeric":[">",100]}]}}"#, r#"{"body":["plain"]}"#];
    let filter_criteria =
        Some(PipeFilterCriteria { filters: filters.map(|it| PipeFilter { pattern: it.into() }).into() });
    let input_template = r#"{"pipe":<aws.pipes.pipe-name>,"got":<$.body>}"#.to_owned();
    let created = client
        .create_pipe(CreatePipeRequest { filter_criteria, input_template, ..pipe("p", (&queue, &hook), &role) })
        .await?;
    assert_eq!(created.warnings, []);
    client.send_all("in", &messages(&[r#"{"total":5}"#, r#"{"total":500}"#, "plain", "other"])).await?;
    let mut bodies = bodies_at(&receiver, "/ok", 2).await?;
    bodies.sort();
    assert_eq!(bodies, [r#"{"pipe":"p","got":"plain"}"#, r#"{"pipe":"p","got":{"total":500}}"#]);
    let status = client.pipe_until("p", |it| it.delivered + it.filtered == 4 && it.backlog == Some(0)).await?;
    assert_eq!((status.health(), status.filtered, status.problem.as_str()), (PipeHealth::Ok, 2, ""));
    let metrics = daemon.scrape()?;
    assert!(
        metrics
            .lines()
            .any(|it| it.starts_with("bascule_pipe_records") && it.contains("filtered") && it.ends_with(" 2"))
    );

    let mut pipes = client.session().pipes();
    pipes.stop_pipe(StopPipeRequest { name: "p".into(), ..Default::default() }).await?;
    assert_eq!(client.pipe_status("p").await?.health(), PipeHealth::Stopped);
    let (filter_criteria, input_template) = (Some(PipeFilterCriteria::default()), Some(String::new()));
    let batches = UpdatePipeRequest { batch_size: Some(3), batching_window_seconds: Some(300), ..Default::default() };
    pipes.update_pipe(UpdatePipeRequest { name: "p".into(), filter_criteria, input_template, ..batches }).await?;
    pipes.start_pipe(StartPipeRequest { name: "p".into(), ..Default::default() }).await?;
    client.pipe_until("p", |it| it.health() == PipeHealth::Ok).await?;
    for body in ["1", "2", "3"] {
        client.send_all("in", &messages(&[body])).await?;
    }
    let batch: Vec<Value> = serde_json::from_str(&bodies_at(&receiver, "/ok", 3).await?[2])?;
    let first = batch.iter().find(|it| it["body"] == "1").unwrap_or(&Value::Null);
    let found =
        json!([batch.len(), first["eventSource"], first["eventSourceARN"], first["md5OfBody"], first["receiptHandle"]]);
    assert_eq!(found, json!([3, "aws:sqs", queue, "c4ca4238a0b923820dcc509a6f75849b", ""]));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_enrichment_decides_what_a_bus_gets_and_the_history_names_the_pipe() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let (role, queue) = (client.pipe_role("r").await?, client.queue("in").await?);
    let request = CreatePipeRequest {
        enrichment: client.destination("echo", &receiver.url("/echo"), signing()).await?,
        enrichment_input_template: "<$.body.items>".to_owned(),
        event_source: "shop".to_owned(),
        detail_type: "$.kind".to_owned(),
        event_resources: Some(PipeResources { arns: vec!["$.kind".to_owned()] }),
        ..pipe("p", (&queue, &bus_arn("default")), &role)
    };
    let warnings = client.create_pipe(request).await?.warnings;
    assert!(warnings.len() == 1 && warnings[0].warning_message.contains("drops the records"), "{warnings:?}");
    client.send_all("in", &messages(&[r#"{"items":{"kind":"lost"}}"#])).await?;
    assert!(client.pipe_until("p", |it| it.unmatched == 1).await?.problem.contains("no rule or archive"));

    client.queued("all", r#"{"source":["shop"]}"#).await?;
    client.send_all("in", &messages(&[r#"{"items":[]}"#, r#"{"items":[{"kind":"a"},{"kind":"b"}]}"#])).await?;
    let events = client.drain_at_least("all", 2).await?.into_iter().map(|it| serde_json::from_str::<Value>(&it.body));
    let mut events = events.collect::<Result<Vec<_>, _>>()?;
    events.sort_by_key(|it| it["detail-type"].to_string());
    let found: Vec<_> = events.iter().map(|it| json!([it["detail-type"], it["resources"], it["detail"]])).collect();
    assert_eq!(found, [json!(["a", ["a"], {"kind": "a"}]), json!(["b", ["b"], {"kind": "b"}])]);
    client.pipe_until("p", |it| (it.delivered, it.filtered) == (2, 1)).await?;
    wait::until("the history", WAIT_TIMEOUT, async || {
        Ok(run(&daemon, &["event", "explain", events[0]["id"].as_str().unwrap_or_default()])?
            .output
            .contains(":pipe/p")
            .then_some(()))
    })
    .await?;

    let looping = pipe("back", (&queue.replace(":in", ":all"), &bus_arn("default")), &role);
    let warnings = client.create_pipe(CreatePipeRequest { validate_only: true, ..looping }).await?.warnings;
    assert!(warnings.iter().any(|it| it.warning_message.contains("leads back")), "{warnings:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_keep_their_keys_if_an_enrichment_answers_more_or_fewer_items() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let (from, to) = (client.queue("in.fifo").await?, client.queue("out.fifo").await?);
    let sent = ["a1", "b1", "a2", "b2"].map(|name| (name[..1].to_owned(), name.to_owned()));
    client.send_all("in.fifo", &sent).await?;
    // This path answers each call with one object.
    let enrichment = client.destination("one", &receiver.url("/token"), signing()).await?;
    let role = client.pipe_role("r").await?;
    client.create_pipe(CreatePipeRequest { enrichment, batch_size: 10, ..pipe("p", (&from, &to), &role) }).await?;
    client.pipe_until("p", |it| it.delivered == 4).await?;
    let mut groups: Vec<_> =
        client.drain_at_least("out.fifo", 2).await?.into_iter().map(|it| it.message_group_id).collect();
    groups.sort();
    groups.dedup();
    assert_eq!(groups, ["a", "b"]);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_message_holds_back_only_its_group_until_its_queue_moves_it() -> Outcome {
    only_the_failing_message_moves(&allow("*", "*"), 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_that_cannot_change_visibility_also_loses_only_the_failing_message() -> Outcome {
    only_the_failing_message_moves(&document(&[("Allow", "*", "*"), ("Deny", "sqs:ChangeMessageVisibility", "*")]), 4)
        .await
}

async fn only_the_failing_message_moves(rights: &str, hidden_s: u32) -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let redrive = RedrivePolicy { dead_letter_target_arn: client.queue("failed.fifo").await?, max_receive_count: 3 };
    let role = client.role("r", &trust(r#"{"Service":"pipes.amazonaws.com"}"#), rights).await?;
    let queue = quick_queue(&client, "in.fifo", Some(redrive)).await?;
    run_json(&daemon, &["queue", "update", "in.fifo", "--visibility-timeout", &hidden_s.to_string()])?;
    let hook = client.destination("hook", &receiver.url("/status/*"), signing()).await?;
    let http_parameters =
        Some(HttpParameters { path_parameter_values: vec!["$.body.status".into()], ..Default::default() });
    let input_template = "<$.body.name>".to_owned();
    client
        .create_pipe(CreatePipeRequest { http_parameters, input_template, ..pipe("p", (&queue, &hook), &role) })
        .await?;
    let message = |name: &str, status: u16| (name[..1].to_owned(), json!({"name": name, "status": status}).to_string());
    let sent = [("a1", 200), ("a2", 500), ("a3", 200), ("b1", 200), ("b2", 200)];
    client.send_all("in.fifo", &sent.map(|(name, status)| message(name, status))).await?;
    let status = client.pipe_until("p", |it| it.failing_count == 1 && it.delivered >= 3).await?;
    assert!(status.health() == PipeHealth::Retrying && status.problem.contains("500"), "{status:?}");
    let moved = client.drain_at_least("failed.fifo", 1).await?;
    assert!(moved[0].body.contains("a2") && receiver.at("/status/500")?.len() == 3);
    let mut bodies = bodies_at(&receiver, "/status/200", 4).await?;
    bodies.sort_by_key(|name| name[..1].to_owned());
    assert_eq!(bodies, ["a1", "a3", "b1", "b2"]);
    client.pipe_until("p", |it| it.health() == PipeHealth::Ok).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_target_gets_a_message_once_and_a_fifo_queue_keeps_its_groups() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let (role, slow) = (client.pipe_role("r").await?, quick_queue(&client, "slow", None).await?);
    let hook = client.destination("hook", &receiver.url("/slow/3000"), signing()).await?;
    client.create_pipe(pipe("slow", (&slow, &hook), &role)).await?;
    client.send_all("slow", &messages(&["1"])).await?;

    let (from, to) = (client.queue("from.fifo").await?, client.queue("to.fifo").await?);
    client
        .create_pipe(CreatePipeRequest { input_template: "<$.body>".into(), ..pipe("fifo", (&from, &to), &role) })
        .await?;
    let sent: Vec<_> = (0..40).map(|n| (format!("g{}", n % 4), format!("m{n}"))).collect();
    client.send_all("from.fifo", &sent).await?;
    let mut found: Vec<_> =
        client.drain_at_least("to.fifo", 40).await?.into_iter().map(|it| (it.message_group_id, it.body)).collect();
    let mut expected = sent;
    [&mut found, &mut expected].into_iter().for_each(|all| all.sort_by_key(|(group, _)| group.clone()));
    assert_eq!(found, expected);

    client.pipe_until("slow", |it| it.delivered >= 1 && it.backlog == Some(0)).await?;
    assert_eq!(receiver.records()?.len(), 1);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_reports_a_failure_or_is_broken_keeps_the_message() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let (role, out) = (client.pipe_role("r").await?, client.queue("out").await?);
    let echo = client.destination("echo", &receiver.url("/echo"), signing()).await?;
    let failure = r#"{"batchItemFailures":[{"itemIdentifier":"x"}]}"#;
    for (name, is_enrichment, answer, expected) in [
        ("a", false, failure, "the target named it"),
        ("b", true, failure, "its answer has `batchItemFailures`"),
        ("c", true, "down for maintenance", "its answer is not JSON"),
    ] {
        let (queue, template) = (client.queue(name).await?, "<$.body>".to_owned());
        let request = match is_enrichment {
            true => CreatePipeRequest {
                enrichment: echo.clone(),
                enrichment_input_template: template,
                ..pipe(name, (&queue, &out), &role)
            },
            false => CreatePipeRequest { input_template: template, ..pipe(name, (&queue, &echo), &role) },
        };
        client.create_pipe(request).await?;
        client.send_all(name, &messages(&[answer])).await?;
        let status = client.pipe_until(name, |it| it.problem.contains(expected)).await?;
        assert_eq!((status.health(), status.delivered, status.filtered), (PipeHealth::Retrying, 0, 0));
    }
    assert_eq!(client.drain("out").await?, []);
    daemon.end()
}

struct BuiltIn<const IS_FIFO: bool>;

impl<const IS_FIFO: bool> BuiltIn<IS_FIFO> {
    const NAME: &'static str = if IS_FIFO { "source.fifo" } else { "source" };

    async fn endure(mut self) -> Outcome {
        let mut nodes = Nodes::form(&Plan::zones(3)).await?;
        let source = quick_queue(&nodes.client(1).await?, Self::NAME, None).await?;
        kit::endure(&mut nodes, CreatePipeRequest { source, ..Default::default() }, &mut self).await?;
        nodes.end()
    }
}

impl<const IS_FIFO: bool> Feeder for BuiltIn<IS_FIFO> {
    const PAYLOAD: &'static str = "body";
    const IS_EXACT: bool = IS_FIFO;

    async fn feed(&mut self, client: &Client, records: &[(String, String)]) -> Outcome {
        client.send_all(Self::NAME, records).await
    }

    /// The queue is on the nodes that are killed.
    async fn restart(&mut self) -> Outcome {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standard_queue_loses_nothing_through_kills() -> Outcome {
    BuiltIn::<false>.endure().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fifo_queue_reaches_a_bus_once_and_in_order_through_kills() -> Outcome {
    BuiltIn::<true>.endure().await
}
