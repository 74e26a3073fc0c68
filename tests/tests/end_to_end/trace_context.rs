//! Tests that W3C trace context enters through the API and the CLI, and stays with an event wherever it goes.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry, SendMessageEntry, SendMessageRequest, Target};
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, dead_letters_to, entry, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{allow, trust};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, command};
use serde_json::{Value, json};

const PATTERN: &str = r#"{"source":["test.trace"]}"#;

fn traceparent(span: u8) -> String {
    format!("00-0123456789abcdef0123456789abcdef-{span:016x}-01")
}

fn xray(span: u8) -> String {
    format!("Root=1-01234567-89abcdef0123456789abcdef;Parent={span:016x};Sampled=1")
}

/// What a queue returns for a span: its `traceparent`, `tracestate` and `AWSTraceHeader`.
fn forms(span: u8, state: &str) -> [String; 3] {
    [traceparent(span), state.to_owned(), xray(span)]
}

fn marked(mark: &str) -> PutEventsRequestEntry {
    entry("test.trace", "t", &json!({"mark": mark}).to_string())
}

fn traced(mark: &str, span: u8) -> PutEventsRequestEntry {
    PutEventsRequestEntry { traceparent: traceparent(span), tracestate: "own=1".to_owned(), ..marked(mark) }
}

/// Waits for messages, and returns the forms of each by its event's mark, or else by its body.
async fn received(client: &Client, queue: &str, count: usize) -> Outcome<BTreeMap<String, [String; 3]>> {
    let messages = client.drain_at_least(queue, count).await?.into_iter().map(|mut message| {
        let event: Value = serde_json::from_str(&message.body).unwrap_or_default();
        let mark = event["detail"]["mark"].as_str().unwrap_or(&message.body).to_owned();
        let header = message.attributes.remove("AWSTraceHeader").unwrap_or_default();
        (mark, [message.traceparent, message.tracestate, header])
    });
    Ok(messages.collect())
}

fn with_metadata<T>(message: T) -> Outcome<tonic::Request<T>> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("traceparent", traceparent(1).parse()?);
    request.metadata_mut().insert("tracestate", "call=1".parse()?);
    Ok(request)
}

/// Runs the CLI with a context in its environment, and returns its warnings.
fn run_cli(daemon: &Daemon, line: &str) -> Outcome<String> {
    let mut command = Command::new(Program::Command.find()?);
    command.args(line.split(' ')).current_dir(daemon.home()).env("BASCULE_CONTEXT", daemon.context_path());
    let done = command.env("TRACEPARENT", traceparent(4)).env("TRACESTATE", "shell=1").output()?;
    ensure!(done.status.success(), "{line}: {done:?}");
    Ok(String::from_utf8(done.stderr)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_has_its_own_context_or_that_of_its_call() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    let entries = vec![
        marked("call"),
        traced("own", 2),
        PutEventsRequestEntry { trace_header: xray(3), ..marked("xray") },
        PutEventsRequestEntry { traceparent: traceparent(0), ..traced("invalid", 2) },
    ];
    client.session().events().put_events(with_metadata(PutEventsRequest { entries, ..Default::default() })?).await?;
    client.put_one(marked("none")).await?;
    let entries = vec![SendMessageEntry { body: "sent".to_owned(), ..Default::default() }];
    let send = SendMessageRequest { queue_name: "inbox".to_owned(), entries, ..Default::default() };
    client.session().queues().send_message(with_metadata(send)?).await?;

    let put = |mark: &str| format!(r#"event put --source test.trace --detail-type t --detail {{"mark":"{mark}"}}"#);
    run_cli(&daemon, &put("variable"))?;
    run_cli(&daemon, &format!("{} --traceparent {} --tracestate flag=1", put("flag"), traceparent(5)))?;
    let warning = run_cli(&daemon, &format!("{} --traceparent 00-1", put("invalid-flag")))?;
    ensure!(warning.contains("`--traceparent` is ignored"), "{warning}");
    let file = json!([
        {"Source": "test.trace", "DetailType": "t", "Detail": {"mark": "file"}},
        {"Source": "test.trace", "DetailType": "t", "Detail": {"mark": "key"},
            "traceparent": traceparent(6), "TraceState": "key=1"},
    ]);
    std::fs::write(daemon.home().join("events.json"), file.to_string())?;
    run_cli(&daemon, "event put --file events.json")?;
    run_cli(&daemon, "queue send inbox --body typed")?;

    let expected = [
        ("call", forms(1, "call=1")),
        ("own", forms(2, "own=1")),
        ("xray", forms(3, "")),
        ("invalid", Default::default()),
        ("none", Default::default()),
        ("sent", forms(1, "call=1")),
        ("variable", forms(4, "shell=1")),
        ("flag", forms(5, "flag=1")),
        ("invalid-flag", Default::default()),
        ("file", forms(4, "shell=1")),
        ("key", forms(6, "key=1")),
        ("typed", forms(4, "shell=1")),
    ];
    let found = received(&client, "inbox", expected.len()).await?;
    assert_eq!(found, BTreeMap::from(expected.map(|(mark, forms)| (mark.to_owned(), forms))));
    daemon.end()
}

/// Waits until the receiver has accepted `count` requests, and checks their headers.
async fn webhooks_are_traced(receiver: &Receiver, count: usize) -> Outcome {
    let accepted = async || {
        let records = receiver.records()?;
        Ok((records.iter().filter(|record| record.is_accepted()).count() >= count).then_some(records))
    };
    for record in until(&format!("{count} accepted requests"), WAIT_TIMEOUT, accepted).await? {
        let [parent, state] = ["traceparent", "tracestate"].map(|name| record.headers.get(name).cloned());
        ensure!(parent == Some(traceparent(7)) && state.as_deref() == Some("own=1"), "{:?}", record.headers);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn it_reaches_other_buses_logs_dead_letters_redrives_and_replays() -> Outcome {
    let logs = tempfile::tempdir()?;
    let daemon = Daemon::start(&Options::small().set(&format!("delivery.log_folder={}", logs.path().display())))?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    client.archive("all", "default", "").await?;
    client.bus("second").await?;
    client.rule("second", "keep", PATTERN).await?;
    client.targets("second", "keep", vec![target("keep", &client.queue("hopped").await?)]).await?;
    let trust = trust(r#"{"Service":"events.amazonaws.com"}"#);
    let role_arn = client.role("hops", &trust, &allow("events:PutEvents", "*")).await?;
    let hook = client.destination("hook", &receiver.url("/status/400/hook"), signing()).await?;
    let refusing = client.destination("refusing", &receiver.url("/status/400/other"), signing()).await?;
    client.rule("", "all", PATTERN).await?;
    let targets = vec![
        Target { role_arn, ..target("hop", "arn:aws:events:us-east-1:000000000000:event-bus/second") },
        target("log", "arn:aws:logs:us-east-1:000000000000:log-group:traced"),
        target("hook", &hook),
        Target { dead_letter_config: dead_letters_to(&client.queue("dead").await?), ..target("refusing", &refusing) },
    ];
    client.targets("", "all", targets).await?;
    client.put_one(traced("m", 7)).await?;

    client.settled("", "all", WAIT_TIMEOUT).await?;
    for queue in ["hopped", "dead"] {
        assert_eq!(received(&client, queue, 1).await?.get("m"), Some(&forms(7, "own=1")), "{queue}");
    }
    let lines = std::fs::read_to_string(logs.path().join("traced.jsonl"))?;
    let line: Value = serde_json::from_str(lines.lines().next().context("the log is empty")?)?;
    assert_eq!(json!([line["traceparent"], line["tracestate"]]), json!([traceparent(7), "own=1"]), "{line}");

    until("the dead letter", WAIT_TIMEOUT, async || Ok(client.dead_letters("").await?.pop())).await?;
    receiver.behave("/status/400/hook", "/ok")?;
    command::run_json(&daemon, &["dead-letter", "redrive", "--all"])?;
    webhooks_are_traced(&receiver, 1).await.context("after the redrive")?;
    until("the archive", WAIT_TIMEOUT, async || Ok((client.archive_totals("all").await?.0 > 0).then_some(()))).await?;
    command::run_json(&daemon, &["replay", "start", "again", "--archive", "all", "--all"])?;
    webhooks_are_traced(&receiver, 2).await.context("after the replay")?;
    daemon.end()
}
