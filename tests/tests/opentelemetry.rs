//! Tests the export over OTLP: one trace across a retry and a failover, and collectors that fail.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context as _, ensure};
use bascule_api::v1::PutEventsRequestEntry;
use bascule_model::trace::TraceContext;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::{Client, entry};
use bascule_tests::collector::{Behaviour, Collector, Fake, Item, PROTOCOLS, Real, await_item};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, peers, skip};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData};
use prost::Message as _;

const PATTERN: &str = r#"{"source":["shop"]}"#;
/// In every event and every header that must not reach a span or a log.
const SECRET: &str = "hunter2-hunter2";
const PRODUCER_SPAN: &str = "00f067aa0ba902b7";

/// Variables that make a node export soon, and keep its first log records until the collector takes them.
const QUICK: [(&str, &str); 4] = [
    ("OTEL_BLRP_EXPORT_TIMEOUT", "0"),
    ("OTEL_BSP_SCHEDULE_DELAY", "50"),
    ("OTEL_BLRP_SCHEDULE_DELAY", "50"),
    ("OTEL_METRIC_EXPORT_INTERVAL", "2000"),
];

fn trace_id(trace: u8) -> String {
    hex::encode([trace; 16])
}

fn order(trace: u8, is_sampled: bool) -> PutEventsRequestEntry {
    let traceparent = format!("00-{}-{PRODUCER_SPAN}-0{}", trace_id(trace), u8::from(is_sampled));
    PutEventsRequestEntry { traceparent, ..entry("shop", "order", &format!(r#"{{"card":"{SECRET}"}}"#)) }
}

/// Exports a span of trace 1, as an instrumented producer or webhook does.
fn export_span(collector: &dyn Collector, name: &str, span_id: &str, parent_id: &str) -> Outcome {
    let (span_id, parent_span_id) = (hex::decode(span_id)?, hex::decode(parent_id)?);
    let spans = vec![Span { trace_id: vec![1; 16], span_id, parent_span_id, name: name.to_owned(), ..Span::default() }];
    let scope_spans = vec![ScopeSpans { spans, ..ScopeSpans::default() }];
    let body =
        TracesData { resource_spans: vec![ResourceSpans { scope_spans, ..ResourceSpans::default() }] }.encode_to_vec();
    let (mut tcp, mut answer) = (TcpStream::connect(collector.address("http/protobuf"))?, Vec::new());
    tcp.set_read_timeout(Some(WAIT_TIMEOUT))?;
    let head =
        "POST /v1/traces HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/x-protobuf";
    write!(tcp, "{head}\r\ncontent-length: {}\r\n\r\n", body.len())?;
    tcp.write_all(&body)?;
    tcp.read_to_end(&mut answer)?;
    ensure!(answer.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&answer));
    Ok(())
}

/// One node fails to deliver an event and is killed, and another delivers it.
async fn check_one_trace(collector: &dyn Collector, protocol: &str) -> Outcome {
    let endpoint = collector.endpoint(protocol);
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint.as_str()),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", protocol),
        ("OTEL_EXPORTER_OTLP_METRICS_COMPRESSION", "gzip"),
        ("OTEL_SERVICE_NAME", "events"),
    ];
    let environment = variables.iter().chain(&QUICK).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let mut nodes =
        Nodes::form(&Plan { groups: 2, ways: Ways::Straight, environment: environment.collect(), ..Plan::zones(3) })
            .await?;
    let (receiver, client) = (nodes.receiver()?, nodes.client(1).await?);
    // This comes first, because the pause between retries grows for as long as the webhook fails.
    client.put_one(order(2, true)).await?;
    check_metrics_and_logs(collector).await?;
    receiver.behave("/hook", "/status/503")?;
    client.webhook("hook", PATTERN, &receiver.url("/hook")).await?;
    export_span(collector, "checkout", PRODUCER_SPAN, "")?;
    let event_id = client.put_one(order(1, true)).await?;

    let put =
        await_item(collector, "the put's span", |it| it.name == "send default" && it.trace_id == trace_id(1)).await?;
    let is_failure = |it: &Item| it.name == "process default" && it.attribute("http.response.status_code") == "503";
    let failed = await_item(collector, "the span of a failed attempt", is_failure).await?;
    ensure!(
        failed.is_error && !failed.attribute("error.type").is_empty() && failed.parent_id == put.span_id,
        "{failed:?}"
    );
    let killed = failed.attribute("service.instance.id");
    nodes.node_mut(killed.rsplit('/').next().context("no node")?.parse()?)?.kill9()?;
    receiver.behave("/hook", "/ok")?;
    await_item(collector, "the span of the delivery", |it| it.name == "process default" && !it.is_error).await?;
    let request = receiver.at("/hook")?.into_iter().rfind(|request| request.is_accepted()).context("no delivery")?;
    let header = request.headers.get("traceparent").with_context(|| format!("no traceparent in {request:?}"))?;
    let context = TraceContext::parse(header, "").context("an invalid traceparent")?;
    ensure!(context.trace_id == [1; 16] && context.is_sampled(), "{header}");
    export_span(collector, "POST /hook", "00000000000000ff", &hex::encode(context.span_id))?;

    let mut chain = vec![await_item(collector, "the webhook's span", |it| it.name == "POST /hook").await?];
    while let Some(id) = chain.last().map(|span| span.parent_id.clone()).filter(|id| !id.is_empty()) {
        let is_parent = |it: &Item| it.signal == "traces" && it.span_id == id && it.trace_id == trace_id(1);
        let parent = await_item(collector, &format!("the parent of the last of {chain:?}"), is_parent).await?;
        chain.push(parent);
    }
    let names: Vec<&str> = chain.iter().map(|span| span.name.as_str()).collect();
    ensure!(names == ["POST /hook", "process default", "send default", "checkout"], "{chain:#?}");
    let delivered = &chain[1];
    ensure!(!delivered.is_error && delivered.attribute("service.instance.id") != killed, "{delivered:?}");
    ensure!(delivered.attribute("messaging.destination.subscription.name") == "hook/hook", "{delivered:?}");
    ensure!(delivered.attribute("bascule.delivery_id") == request.webhook_id, "{delivered:?} {request:?}");
    for (span, kind) in [(&put, "Producer"), (delivered, "Consumer")] {
        let found = ["messaging.system", "messaging.message.id", "service.name"].map(|key| span.attribute(key));
        ensure!(span.kind == kind && found == ["bascule", event_id.as_str(), "events"], "{span:?}");
    }
    let leak = collector.find(&|it| it.attributes.values().chain([&it.body]).any(|text| text.contains(SECRET)))?;
    ensure!(leak.is_none(), "the event's content was exported: {leak:?}");
    Ok(())
}

async fn check_metrics_and_logs(collector: &dyn Collector) -> Outcome {
    for (name, kind) in [
        ("bascule_put_entries_total", "Sum"),
        ("bascule_call_duration_seconds", "Histogram"),
        ("bascule_uptime_seconds", "Gauge"),
    ] {
        await_item(collector, name, |it| it.name == name && it.kind == kind && it.value >= 1.0).await?;
    }
    for signal in ["traces", "metrics", "logs"] {
        let is_counted = |it: &Item| it.name == "bascule_otlp_exported_total" && it.attribute("signal") == signal;
        await_item(collector, &format!("a count of accepted {signal}"), |it| is_counted(it) && it.value >= 1.0).await?;
    }
    let is_ready = |it: &Item| it.body == "ready" && it.kind == "Info" && !it.attribute("grpc").is_empty();
    await_item(collector, "the log record `ready`", is_ready).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trace_spans_a_retry_and_a_failover_over_http() -> Outcome {
    Box::pin(check_one_trace(&Fake::start()?, "http/protobuf")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trace_spans_a_retry_and_a_failover_over_grpc() -> Outcome {
    Box::pin(check_one_trace(&Fake::start()?, "grpc")).await
}

async fn check_real_collector(protocol: &str) -> Outcome {
    let Some(installed) = peers::installed("otlp") else {
        let name = format!("opentelemetry::the_real_collector over {protocol}");
        return Ok(skip(&name, "`./x test --long` installs the peer")?);
    };
    Box::pin(check_one_trace(&Real::start(&installed)?, protocol)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_real_collector_shows_one_trace_over_http() -> Outcome {
    check_real_collector("http/protobuf").await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_real_collector_shows_one_trace_over_grpc() -> Outcome {
    check_real_collector("grpc").await
}

fn quick(endpoint: &str, protocol: &str) -> Options {
    let options = Options::small().set(&format!("otlp.endpoint={endpoint}")).set(&format!("otlp.protocol={protocol}"));
    QUICK.iter().fold(options, |options, (name, value)| options.environment(name, value))
}

async fn await_log(daemon: &Daemon, text: &str) -> Outcome {
    wait::until_every(LONG_PAUSE, &format!("the daemon logs `{text}`"), WAIT_TIMEOUT, async || {
        Ok(fs::read_to_string(daemon.log_path())?.contains(text).then_some(()))
    })
    .await
}

async fn await_drops(daemon: &Daemon, reason: &str, least: f64) -> Outcome {
    let parts = ["bascule_otlp_dropped_total", "\"traces\"", reason];
    wait::until_every(LONG_PAUSE, &format!("{least} spans are counted as {reason}"), WAIT_TIMEOUT, async || {
        let is_wanted = |name: &str| parts.iter().all(|part| name.contains(*part));
        Ok(daemon.metrics()?.into_iter().any(|(name, count)| is_wanted(&name) && count >= least).then_some(()))
    })
    .await
}

async fn await_call(collector: &Fake, trace: u8) -> Outcome {
    wait::until(&format!("the collector is called with trace {trace}"), WAIT_TIMEOUT, async || {
        Ok(collector.calls().iter().flat_map(|(_, items)| items).any(|it| it.trace_id == trace_id(trace)).then_some(()))
    })
    .await
}

async fn check_failing_collector(protocol: &str) -> Outcome {
    let collector = Fake::start()?;
    let options = quick(&collector.endpoint(protocol), protocol)
        .set("otlp.signals=traces,logs")
        .set("otlp.timeout_ms=600000")
        .environment("OTEL_EXPORTER_OTLP_HEADERS", &format!("Authorization=Bearer%20{SECRET}"))
        .environment("OTEL_BSP_EXPORT_TIMEOUT", "0")
        .environment("OTEL_BSP_MAX_QUEUE_SIZE", "4");
    let mut daemon = Daemon::start(&options)?;
    let client = Client::operator(&daemon).await?;

    collector.behave(Behaviour::Unavailable);
    client.put(vec![order(9, false), order(1, true)]).await?;
    await_call(&collector, 1).await?;
    await_log(&daemon, "cannot export over OTLP").await?;
    collector.behave(Behaviour::Accept);
    let span = await_item(&collector, "the span after a retry", |it| it.trace_id == trace_id(1)).await?;
    ensure!(span.attribute("bascule.outcome") == "unmatched" && span.parent_id == PRODUCER_SPAN, "{span:?}");
    await_log(&daemon, "the OTLP export works again").await?;

    for (trace, behaviour) in [(2, Behaviour::Reject), (3, Behaviour::Garbage)] {
        collector.behave(behaviour);
        client.put_one(order(trace, true)).await?;
        await_drops(&daemon, "rejected", f64::from(trace - 1)).await?;
    }
    await_log(&daemon, "no quota for [REDACTED]").await?;

    collector.behave(Behaviour::Hang);
    client.put_one(order(4, true)).await?;
    await_call(&collector, 4).await?;
    client.queued("kept", PATTERN).await?;
    client.put(vec![order(5, true); 10]).await?;
    client.drain_at_least("kept", 10).await?;
    await_drops(&daemon, "queue_full", 6.0).await?;
    ensure!(daemon.terminate()?.success(), "a collector that hangs prevents a clean stop");

    let (calls, bearer) = (collector.calls(), format!("Bearer {SECRET}"));
    ensure!(
        calls.iter().all(|(headers, _)| headers.get("authorization").is_some_and(|value| value == bearer.as_str()))
    );
    let items: Vec<&Item> = calls.iter().flat_map(|(_, items)| items).collect();
    let sent = |trace| items.iter().filter(|it| it.trace_id == trace_id(trace)).count();
    ensure!([sent(9), sent(2), sent(3)] == [0, 1, 1], "an unsampled or rejected span was sent: {items:#?}");
    let unwanted = items.iter().find(|it| it.signal == "metrics" || it.body.contains("OTLP"));
    ensure!(unwanted.is_none(), "{unwanted:?}");
    ensure!(!fs::read_to_string(daemon.log_path())?.contains(SECRET), "the log has the header's value");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_collector_loses_only_telemetry_and_that_is_counted() -> Outcome {
    for protocol in PROTOCOLS {
        Box::pin(check_failing_collector(protocol)).await.context(protocol)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_and_headers_come_from_files_that_may_appear_later() -> Outcome {
    let (collector, folder) = (Fake::start()?, tempfile::tempdir()?);
    let names = ["ca_file", "client_certificate", "client_key", "headers_file"];
    let options = quick(&format!("https://{}", collector.address("grpc")), "http/protobuf")
        .environment("OTEL_EXPORTER_OTLP_LOGS_PROTOCOL", "grpc")
        .environment("OTEL_BSP_EXPORT_TIMEOUT", "1");
    let set =
        |options: Options, name: &&str| options.set(&format!("otlp.{name}={}", folder.path().join(name).display()));
    let daemon = Daemon::start(&names.iter().fold(options, set))?;
    Client::operator(&daemon).await?.put_one(order(1, true)).await?;
    await_drops(&daemon, "unreachable", 1.0).await?;
    await_log(&daemon, "headers_file`: No such file").await?;

    let certificates = TestCertificates::of(&daemon)?;
    collector.require_tls(&certificates.chain_for(vec!["127.0.0.1".to_owned()])?)?;
    let node = certificates.known("exporter")?;
    for (name, content) in names.into_iter().zip([node.ca, node.cert, node.key, b"X-Api-Key: 1234\r\n".to_vec()]) {
        let next = folder.path().join("next");
        fs::write(&next, content)?;
        fs::set_permissions(&next, Permissions::from_mode(0o600))?;
        fs::rename(next, folder.path().join(name))?;
    }
    for signal in ["metrics", "logs"] {
        await_item(&collector, signal, |it| it.signal == signal).await?;
    }
    let calls = collector.calls();
    ensure!(calls.iter().all(|(headers, _)| headers.get("x-api-key").is_some_and(|value| value == "1234")));
    let types: BTreeSet<_> = calls.iter().filter_map(|(headers, _)| headers.get("content-type")).collect();
    ensure!(types.len() == 2, "not both protocols were used: {types:?}");
    daemon.end()
}
