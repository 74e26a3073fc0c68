//! Tests of publishing against a scripted in-process server.

use std::io::Cursor;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Response, Status};

use bascule_api::client::Session;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::events_server::{Events, EventsServer};
use bascule_api::v1::{GetEventRequest, GetEventResponse, PutEventsResultEntry, TailEventsRequest, TailEventsResponse};
use bascule_cli_io::entropy::DeviceEntropy;
use bascule_cli_io::output::OutputFormat;

use super::*;

/// The first entry's source selects the response: `ok`, `slow`, `short` or an error reason. An entry with detail type
/// `bad` fails individually.
#[derive(Default)]
struct Script {
    calls: Arc<Mutex<Vec<PutEventsRequest>>>,
}

#[tonic::async_trait]
impl Events for Script {
    async fn put_events(&self, request: Request<PutEventsRequest>) -> Result<Response<PutEventsResponse>, Status> {
        let request = request.into_inner();
        // As a release before feature level 3, it resolves nothing.
        if request.resolve {
            return Ok(Response::new(PutEventsResponse::default()));
        }
        self.calls.lock().unwrap().push(request.clone());
        let word = request.entries[0].source.as_str();
        if let Some(reason) = Reason::from_name(word) {
            return Err(Refusal::new(reason, "by script").to_status());
        }
        match word {
            "slow" => tokio::time::sleep(Duration::from_millis(50)).await,
            "broken" => return Err(Status::unavailable("connection reset")),
            _ => {}
        }
        let result = |entry: &PutEventsRequestEntry| match entry.detail_type.as_str() {
            "bad" => PutEventsResultEntry { error_code: "ENTRY_DETAIL_MALFORMED".into(), ..Default::default() },
            id => PutEventsResultEntry { event_id: format!("id-{id}"), ..Default::default() },
        };
        let mut entries: Vec<_> = request.entries.iter().map(result).collect();
        if word == "short" {
            entries.pop();
        }
        Ok(Response::new(PutEventsResponse { entries, control_index: 7, ..Default::default() }))
    }

    type TailEventsStream = tonic::codegen::BoxStream<TailEventsResponse>;

    async fn tail_events(&self, _: Request<TailEventsRequest>) -> Result<Response<Self::TailEventsStream>, Status> {
        Err(Status::unimplemented("not in the script"))
    }

    async fn get_event(&self, _: Request<GetEventRequest>) -> Result<Response<GetEventResponse>, Status> {
        Err(Status::unimplemented("not in the script"))
    }
}

const PLAN: PublishOptions =
    PublishOptions { in_flight_count: 1, validate_only: false, min_control_index: 0, keep_ids: false };

/// Publishes a file and returns the output, the exit code and the requests that the server received.
async fn publish(file: &str, plan: PublishOptions) -> (String, u8, Vec<PutEventsRequest>) {
    publish_until(file, plan, std::future::pending()).await
}

/// Like `publish`, but interrupted when `stop` completes.
async fn publish_until(
    file: &str,
    plan: PublishOptions,
    stop: impl Future<Output = ()>,
) -> (String, u8, Vec<PutEventsRequest>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let script = Script::default();
    let calls = script.calls.clone();
    let server =
        Server::builder().add_service(EventsServer::new(script)).serve_with_incoming(TcpIncoming::from(listener));
    let client = async {
        let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
        let link = ApiClient::over(Session::over(channel, Arc::new(DeviceEntropy)), Arc::new(DeviceEntropy));
        let feed = BatchReader::new("events.jsonl".into(), Box::new(Cursor::new(file.as_bytes().to_vec())));
        all(&link, feed, plan, &PublishProgress::hidden(), stop).await
    };
    let outcome = tokio::select! {
        outcome = client => outcome,
        ended = server => panic!("the server ended: {ended:?}"),
    };
    let mut out = Vec::new();
    outcome.view.write(OutputFormat::Table, false, &mut out).unwrap();
    let calls = calls.lock().unwrap().clone();
    (String::from_utf8(out).unwrap(), outcome.exit as u8, calls)
}

/// Builds an entries file from (source, count) pairs. Each detail type is the line number.
fn file(runs: &[(&str, usize)]) -> String {
    let sources = runs.iter().flat_map(|(source, count)| std::iter::repeat_n(*source, *count));
    let line = |(at, source): (usize, &str)| {
        format!("{{\"Source\":\"{source}\",\"DetailType\":\"{}\",\"Detail\":{{}}}}\n", at + 1)
    };
    sources.enumerate().map(line).collect()
}

#[tokio::test]
async fn file_results_are_reported_by_line() {
    let bad = "{\"Source\":\"ok\",\"DetailType\":\"bad\",\"Detail\":{}}\n";
    let rows = [
        (String::new(), "0 accepted, 0 failed\n", 0, 0),
        (file(&[("ok", 25)]), "25 accepted, 0 failed\n", 0, 3),
        (
            format!("{}{bad}\nnonsense\n{bad}", file(&[("ok", 2)])),
            "2 accepted, 1 failed\nnot sent: from line 5 on\n\nLINE  CODE                    MESSAGE\n3     ENTRY_DETAIL_MALFORMED  -\n",
            2,
            1,
        ),
        // The entries are at fault, so later batches are still sent.
        (file(&[("REQUEST_TOO_LARGE", 10), ("ok", 1)]).replacen("\n", " \n", 1), "1 accepted, 10 failed\n\n", 1, 2),
        // The caller is denied, so publishing stops.
        (
            file(&[("ok", 10), ("ACCESS_DENIED", 10), ("ok", 10)]),
            "10 accepted, 10 failed\nnot sent: from line 21 on\n",
            3,
            2,
        ),
        // An unknown outcome is reported and not retried.
        (
            file(&[("ok", 10), ("OUTCOME_UNKNOWN", 10), ("ok", 10)]),
            "10 accepted, 0 failed, 10 unknown\noutcome unknown for lines 11 to 20: possibly published, so \
             not retried\nnot sent: from line 21 on\n",
            5,
            2,
        ),
        (
            file(&[("broken", 3)]),
            "0 accepted, 0 failed, 3 unknown\noutcome unknown for lines 1 to 3: possibly published, so not \
             retried\n",
            5,
            1,
        ),
        // A response with too few results.
        (
            file(&[("short", 3)]),
            "2 accepted, 0 failed, 1 unknown\noutcome unknown for line 3: possibly published, so not retried\n",
            5,
            1,
        ),
    ];
    for (file, expected, exit, calls) in rows {
        let (told, ended, seen) = publish(&file, PLAN).await;
        assert!(told.starts_with(expected), "{told}");
        assert_eq!((ended, seen.len()), (exit, calls), "{told}");
    }
}

#[tokio::test]
async fn concurrent_requests_publish_each_entry_once() {
    for in_flight_count in [1, 4, 64] {
        let plan = PublishOptions { in_flight_count, keep_ids: true, ..PLAN };
        let (told, exit, seen) = publish(&file(&[("slow", 95)]), plan).await;
        assert!(told.starts_with("95 accepted, 0 failed\n"), "{told}");
        assert_eq!(exit, 0);
        let mut names: Vec<usize> =
            seen.iter().flat_map(|put| put.entries.iter().map(|entry| entry.detail_type.parse().unwrap())).collect();
        if in_flight_count == 1 {
            assert!(names.is_sorted(), "{names:?}");
        }
        names.sort_unstable();
        assert_eq!(names, (1..=95).collect::<Vec<_>>());
        let ids: std::collections::BTreeSet<&str> = seen.iter().map(|put| put.request_id.as_str()).collect();
        assert_eq!(ids.len(), 10);
    }
}

#[tokio::test]
async fn validate_only_is_sent_to_the_server() {
    let plan = PublishOptions { validate_only: true, ..PLAN };
    let (told, exit, seen) = publish(&file(&[("ok", 1)]), plan).await;
    assert!(seen.iter().all(|put| put.validate_only) && seen.len() == 1);
    assert_eq!((told.as_str(), exit), ("1 would be accepted, 0 failed\n", 0));
    // Validation publishes nothing, so its outcome is never unknown.
    let (told, exit, _) = publish(&file(&[("broken", 1)]), plan).await;
    assert!(told.starts_with("0 would be accepted, 1 failed\n"), "{told}");
    assert_eq!(exit, 4);
}

#[tokio::test]
async fn every_put_carries_the_minimum_control_index() {
    let plan = PublishOptions { min_control_index: 42, ..PLAN };
    let (_, _, seen) = publish(&file(&[("ok", 11)]), plan).await;
    assert_eq!(seen.iter().map(|put| put.min_control_index).collect::<Vec<_>>(), [42, 42]);
}

#[tokio::test]
async fn interrupted_publish_reports_sent_entries() {
    let plan = PublishOptions { in_flight_count: 2, ..PLAN };
    // The workers send their first requests before the interruption is checked.
    let stop = std::future::ready(());
    let (told, exit, seen) = publish_until(&file(&[("slow", 95)]), plan, stop).await;
    // Both in-flight requests complete, and no new one starts.
    assert!(told.starts_with("20 accepted, 0 failed\nnot sent: from line 21 on\n"), "{told}");
    assert_eq!((exit, seen.len()), (1, 2));
}

#[tokio::test]
async fn overlong_line_stops_publishing() {
    let file = format!("{}{}", file(&[("ok", 12)]), "x".repeat(3 * 1024 * 1024));
    let (told, exit, seen) = publish(&file, PLAN).await;
    assert!(told.starts_with("12 accepted, 0 failed\nnot sent: from line 13 on\n"), "{told}");
    assert_eq!((exit, seen.len()), (2, 2));
}

#[tokio::test]
async fn entries_of_an_array_are_reported_by_number() {
    let array = format!("[{}]", file(&[("ok", 10), ("OUTCOME_UNKNOWN", 10), ("ok", 1)]).trim().replace('\n', ","));
    let (output, ..) = publish(&array, PLAN).await;
    assert!(output.contains("entries 11 to 20") && output.contains("from entry 21 on"), "{output}");
}

#[test]
fn an_entry_that_may_be_stored_counts_as_unknown() {
    for (code, exit) in
        [("OUTCOME_UNKNOWN", Exit::Unknown), ("DEADLINE_EXCEEDED", Exit::Unknown), ("NO_LEADER", Exit::Negative)]
    {
        let result = bascule_api::v1::PutEventsResultEntry { error_code: code.to_owned(), ..Default::default() };
        let response = PutEventsResponse { entries: vec![result], ..Default::default() };
        let mut report = PublishReport::default();
        record(&mut report, &[NumberedEntry { origin: 1.into(), wire: Default::default() }], Ok(response));
        assert_eq!(outcome(report, None).exit, exit, "{code}");
    }
}
