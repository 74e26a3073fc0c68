//! Tests of each command's requests, output and exit code against an in-process mock cluster.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use clap::Parser;
use tokio::io::AsyncWrite;
use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};

use bascule_api::client::Session;
use bascule_cli_io::entropy::DeviceEntropy;
use bascule_cli_io::explain::explain;
use bascule_cli_io::session::IdentitySource;

use super::*;
use crate::args::{self, CliArgs, Color};
use crate::verbs::tests::cluster::MockCluster;

mod client;
pub mod cluster;
mod documents;
mod iam;
mod session;
pub mod snapshots;

/// Parses a command line as the program does.
pub fn parsed(line: &str) -> CliArgs {
    let words = std::iter::once("bascule").chain(line.split(' '));
    args::parse(words.map(Into::into).collect(), Color::Never).unwrap()
}

/// Runs a command line with the given stdin. Returns the output, the exit code and the requests sent.
pub async fn run_line(line: &str, stdin: &str) -> (String, u8, Vec<String>) {
    let arguments = parsed(line);
    let format = arguments.output;
    let (ended, seen, written) = run_parsed(arguments, stdin, Arc::new(|_| None)).await;
    let (out, exit) = render_result(ended, format);
    (written + &out, exit, seen)
}

/// Runs a command in the given environment. Returns its result, the requests sent and its streamed output.
pub async fn run_parsed(
    arguments: CliArgs,
    stdin: &str,
    variable: EnvLookup,
) -> (Result<CliOutcome, Error>, Vec<String>, String) {
    let (out, stderr) = (OutputCapture::default(), OutputCapture::default());
    let (ended, seen) = run_on((&out, &stderr), arguments, stdin, variable).await;
    (ended, seen, out.text())
}

/// Runs a command with the given stdout and stderr buffers.
pub async fn run_on(
    (out, stderr): (&OutputCapture, &OutputCapture),
    arguments: CliArgs,
    stdin: &str,
    variable: EnvLookup,
) -> (Result<CliOutcome, Error>, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let fake = MockCluster::default();
    let (out, stderr) = (out.outlet(), stderr.outlet());
    let server = cluster::served(Server::builder(), &fake).serve_with_incoming(TcpIncoming::from(listener));
    let client = async {
        let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
        let entropy = Arc::new(DeviceEntropy);
        let source = IdentitySource::find(arguments.session_token_file.as_deref(), &*variable);
        let connector = ClientConnector::Open(Session::over(channel, entropy.clone()), source, entropy);
        let inputs = Inputs::new(Box::new(Cursor::new(stdin.as_bytes().to_vec())));
        let mut ctx = CliContext { variable, out, stderr, ..CliContext::for_test(connector, inputs, arguments.output) };
        run_with_names(arguments.noun, arguments.names, &mut ctx).await
    };
    let ended = tokio::select! {
        ended = client => ended,
        ended = server => panic!("the server ended: {ended:?}"),
    };
    let seen = fake.seen.lock().unwrap().clone();
    (ended, seen)
}

/// Captures a command's streamed output.
#[derive(Debug, Clone)]
pub struct OutputCapture {
    written: Arc<Mutex<Vec<u8>>>,
    /// The capacity in bytes.
    room: usize,
}

impl Default for OutputCapture {
    fn default() -> Self {
        Self::of(usize::MAX)
    }
}

impl OutputCapture {
    /// A buffer that reports a full disk once its capacity is reached.
    pub fn of(room: usize) -> Self {
        Self { written: Arc::default(), room }
    }

    /// Returns the captured text.
    pub fn text(&self) -> String {
        String::from_utf8(self.written.lock().unwrap().clone()).unwrap()
    }

    /// Returns a writer to this buffer.
    pub fn outlet(&self) -> AsyncOutput {
        Box::new(self.clone())
    }
}

impl AsyncWrite for OutputCapture {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut written = self.written.lock().unwrap();
        if written.len() + bytes.len() > self.room {
            return Poll::Ready(Err(io::ErrorKind::StorageFull.into()));
        }
        written.extend(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Renders a command's result or error, and returns it with the exit code.
pub fn render_result(ended: Result<CliOutcome, Error>, format: OutputFormat) -> (String, u8) {
    let mut out = Vec::new();
    let (exit, stop_error) = match ended {
        Ok(outcome) => {
            outcome.view.write(format, false, &mut out).unwrap();
            (outcome.exit, outcome.stop_error)
        }
        Err(error) => (explain(&error).exit, Some(error)),
    };
    if let Some(error) = stop_error {
        explain(&error).write(format, false, &mut out).unwrap();
    }
    (String::from_utf8(out).unwrap(), exit as u8)
}

/// Each row has a command line, expected parts of the last request, and the first output line. Every command must
/// succeed.
async fn check(rows: &[(&str, &[&str], &str)]) {
    for (line, asked, response) in rows {
        let (out, exit, seen) = run_line(line, "hunter2\n").await;
        assert_eq!(exit, 0, "{line}: {out}");
        assert_eq!(out.lines().next(), Some(*response), "{line}: {out}");
        let last = seen.last().unwrap();
        for part in *asked {
            assert!(last.contains(part), "{line}: `{part}` is not in {last}");
        }
        assert!(!last.contains("hunter2") && !out.contains("hunter2"), "{line}: {last} {out}");
        // Every write needs a request id to be safe to retry.
        assert!(!last.contains("request_id: \"\""), "{line}: {last}");
    }
}

#[tokio::test]
async fn bus_and_rule_commands_send_the_expected_requests() {
    check(&[
        ("bus create o --description d --kms-key-identifier k --dead-letter-arn arn:q --log-level trace --event-source-name s", &["name: \"o\"", "description: \"d\"", "kms_key_identifier: \"k\"", "arn: \"arn:q\"", "level: Trace", "event_source_name: \"s\"", "validate_only: false"], "bus `o` created"),
        ("bus describe o --allow-stale", &["name: \"o\"", "allow_stale: true"], "Name:  o"),
        ("bus update o --description= --validate-only", &["description: Some(\"\")", "kms_key_identifier: None", "log_config: None", "validate_only: true"], "bus `o` would be changed"),
        ("bus delete o --request-id r7", &["name: \"o\"", "request_id: \"r7\""], "bus `o` deleted"),
        ("bus list --prefix p", &["name_prefix: \"p\"", "page_size: 100", "page_token: \"more\""], "NAME  DESCRIPTION  CREATED  ARN"),
        ("rule put r --bus b --pattern {} --description d --role-arn arn:a --state disabled", &["name: \"r\"", "event_bus_name: \"b\"", "event_pattern: \"{}\"", "schedule_expression: \"\"", "description: \"d\"", "role_arn: \"arn:a\"", "state: Disabled"], "rule `r` written"),
        ("rule put r --schedule rate(1) --tag a=b", &["tags: {\"a\": \"b\"}", "event_bus_name: \"default\"", "schedule_expression: \"rate(1)\"", "state: Enabled"], "rule `r` written"),
        ("rule describe r --bus b", &["DescribeRule", "event_bus_name: \"b\""], "Name:  r"),
        ("rule enable r --bus b", &["EnableRule", "name: \"r\"", "event_bus_name: \"b\""], "rule `r` enabled"),
        ("rule disable r --bus b", &["DisableRule", "name: \"r\"", "event_bus_name: \"b\""], "rule `r` disabled"),
        ("rule delete r --bus b --force", &["DeleteRule", "name: \"r\"", "event_bus_name: \"b\"", "force: true"], "rule `r` deleted"),
        ("rule list --bus b --prefix p", &["event_bus_name: \"b\"", "name_prefix: \"p\"", "page_token: \"more\""], "NAME  BUS  STATE  SCHEDULE  PATTERN"),
    ])
    .await;
}

#[tokio::test]
async fn target_destination_and_connection_commands_send_the_expected_requests() {
    check(&[
        ("target put --rule r --bus b --id i --arn arn:a --role-arn arn:o --max-retry-attempts 0 --max-event-age-seconds 60 --dead-letter-arn arn:d --header h=1 --query q=2 --path-value p", &["rule: \"r\"", "event_bus_name: \"b\"", "id: \"i\"", " arn: \"arn:a\"", "role_arn: \"arn:o\"", "maximum_retry_attempts: Some(0)", "maximum_event_age_seconds: Some(60)", "arn: \"arn:d\"", "header_parameters: {\"h\": \"1\"}", "query_string_parameters: {\"q\": \"2\"}", "path_parameter_values: [\"p\"]"], "target `i` written"),
        ("target put --rule r --id i --arn arn:a", &["retry_policy: None", "dead_letter_config: None", "http_parameters: None"], "target `i` written"),
        ("target put --rule r --id i --arn arn:a --validate-only", &["validate_only: true"], "target `i` would be written"),
        ("target rules --arn arn:a --bus b", &["target_arn: \"arn:a\"", "event_bus_name: \"b\"", "page_token: \"more\""], "one"),
        ("target list --rule r --bus b", &["rule: \"r\"", "event_bus_name: \"b\"", "page_token: \"more\""], "ID   ARN  RETRIES  MAX AGE  DEAD LETTERS"),
        ("destination create d --connection-arn arn:c --endpoint e --method PUT --description t", &["name: \"d\"", "connection_arn: \"arn:c\"", "invocation_endpoint: \"e\"", "http_method: Put", "per_second: 0", "description: \"t\""], "destination `d` created"),
        ("destination describe d", &["DescribeApiDestination"], "Name:                          d"),
        ("destination update d --endpoint e --rate-limit-per-second 9", &["connection_arn: None", "invocation_endpoint: Some(\"e\")", "http_method: Unspecified", "per_second: Some(9)"], "destination `d` changed"),
        ("destination delete d", &["DeleteApiDestination"], "destination `d` deleted"),
        ("destination list --connection-arn arn:c", &["connection_arn: \"arn:c\"", "page_token: \"more\""], "NAME  STATE  METHOD  ENDPOINT  RATE/S"),
        ("connection create c --api-key-name x --api-key-value-file - --description t", &["name: \"c\"", "ApiKey(", "api_key_name: \"x\"", "Some(Secret(..))", "description: \"t\""], "connection `c` created"),
        ("connection create c --basic-user me --basic-password-file -", &["Basic(", "username: \"me\"", "Some(Secret(..))"], "connection `c` created"),
        ("connection create c --signing-secret-file -", &["Signing(", "[Secret(..)]"], "connection `c` created"),
        ("connection create c --oauth-client-id i --oauth-client-secret-file - --oauth-endpoint e --oauth-parameter body:scope=s", &["Oauth(", "authorization_endpoint: \"e\"", "http_method: Post", "client_id: \"i\"", "client_secret: Some(Secret(..))", "place: Body, key: \"scope\", value: Some(Plain(\"s\"))"], "connection `c` created"),
        ("connection update c --basic-user me --basic-password-file - --parameter query:a=b", &["description: None", "Basic(", "place: QueryString, key: \"a\", value: Some(Plain(\"b\"))"], "connection `c` changed"),
        ("connection update c --description=", &["description: Some(\"\")", "authorization: None", "kms_key_identifier: None"], "connection `c` changed"),
        ("connection deauthorize c", &["DeauthorizeConnection", "name: \"c\""], "connection `c` deauthorized"),
        ("connection describe c", &["DescribeConnection"], "Name:                                         c"),
        ("connection delete c", &["DeleteConnection"], "connection `c` deleted"),
        ("connection list --state deauthorized", &["connection_state: Deauthorized"], "NAME  STATE  AUTHORIZATION  AUTHORIZED  ARN"),
        ("connection list --prefix p", &["name_prefix: \"p\"", "connection_state: Unspecified", "page_token: \"more\""], "NAME  STATE  AUTHORIZATION  AUTHORIZED  ARN"),
    ])
    .await;
}

#[tokio::test]
async fn queue_commands_send_the_expected_requests() {
    check(&[
        (
            "queue create q --visibility-timeout 0 --message-retention 60",
            &["name: \"q\"", "visibility_timeout_seconds: Some(0)", "message_retention_seconds: Some(60)"],
            "queue `q` created",
        ),
        ("queue describe q", &["queue_name: \"q\""], "Name:                       q"),
        ("queue delete q", &["DeleteQueue", "queue_name: \"q\""], "queue `q` deleted"),
        (
            "queue list",
            &["page_token: \"more\""],
            "NAME  VISIBLE  IN FLIGHT  OLDEST S  VISIBILITY S  RETENTION S  CREATED  ARN",
        ),
    ])
    .await;
}

#[tokio::test]
async fn message_and_operator_commands_send_the_expected_requests() {
    check(&[
        (
            "queue receive q --max-messages 5 --visibility-timeout 7 --wait 9",
            &["queue_name: \"q\"", "max_messages: 5", "visibility_timeout: Some(7)", "wait_seconds: 9"],
            "no messages",
        ),
        (
            "queue delete-message q --receipt-handle a --receipt-handle -b",
            &["receipt_handles: [\"a\", \"-b\"]"],
            "2 deleted, 0 failed",
        ),
        (
            "queue delete-message q --receipt-handle a --validate-only",
            &["validate_only: true"],
            "1 would be deleted, 0 failed",
        ),
        (
            "queue change-visibility q --receipt-handle a --visibility-timeout 7",
            &["receipt_handle: \"a\"", "visibility_timeout: 7"],
            "the message is hidden for 7 s",
        ),
        (
            "dead-letter list --bus b --rule-arn arn:r",
            &["event_bus_name: \"b\"", "rule_arn: \"arn:r\"", "omit_event: true", "page_token: \"more\""],
            "SINCE  EVENT  TARGET  CODE  RETRIES  RULE  MESSAGE",
        ),
        (
            "dead-letter list --limit 1",
            &["page_size: 100,", "page_token: \"more\""],
            "SINCE  EVENT  TARGET  CODE  RETRIES  RULE  MESSAGE",
        ),
        ("dead-letter list -o json", &["omit_event: false"], "{"),
        (
            "delivery describe --rule r --bus b --target t",
            &["event_bus_name: \"b\"", "rule: \"r\"", "target_id: \"t\""],
            "TARGET  STATE    DELIVERED  DEAD-LETTERED  CANCELLED  EXPIRED  UNDECRYPTABLE  PENDING  OLDEST S",
        ),
        (
            "queue create q --redrive-arn arn:a --max-receive-count 3",
            &["dead_letter_target_arn: \"arn:a\"", "max_receive_count: 3"],
            "queue `q` created",
        ),
        ("event get e7", &["event_id: \"e7\"", "event_bus_name: \"default\""], "EventId:  e7"),
        ("event get e7 --bus b", &["GetEvent", "event_bus_name: \"b\""], "EventId:  e7"),
        (
            "queue create q --max-messages 5 --max-bytes 2KiB",
            &["max_messages: 5", "max_bytes: 2048"],
            "queue `q` created",
        ),
        (
            "queue update q --max-messages 0 --message-retention 60",
            &["UpdateQueue", "max_messages: Some(0)", "max_bytes: None", "message_retention_seconds: Some(60)"],
            "queue `q` changed",
        ),
        ("queue purge q", &["PurgeQueue", "queue_name: \"q\""], "queue `q` purged of 3 messages"),
        ("queue purge q --validate-only", &["PurgeQueue"], "queue `q` would be purged of at least 3 messages"),
        ("pattern test --remote --pattern {} --event {}", &["event_pattern: \"{}\""], "match"),
    ])
    .await;
}

#[tokio::test]
async fn failures_have_the_expected_exit_codes() {
    let rows = [
        ("pattern test --remote --pattern {} --event []", 1, "no match"),
        ("target remove --rule r --id a --id b", 1, "1 removed, 1 failed"),
        ("queue delete gone", 3, "error: DeleteQueue was refused for the queue `gone` (RESOURCE_NOT_FOUND)"),
        (
            "connection delete gone",
            3,
            "error: DeleteConnection was refused for the connection `gone` (RESOURCE_NOT_FOUND)",
        ),
        (
            "destination delete gone",
            3,
            "error: DeleteApiDestination was refused for the api destination `gone` (RESOURCE_NOT_FOUND)",
        ),
        ("event get gone", 3, "error: GetEvent was refused for the event `gone` (RESOURCE_NOT_FOUND)"),
        ("rule delete busy", 3, "error: DeleteRule was refused for the rule `busy` (RULE_HAS_TARGETS)"),
        ("bus describe hidden", 3, "error: DescribeEventBus was refused (RESOURCE_NOT_FOUND)"),
        ("bus describe none", 3, "error: the response to DescribeEventBus is missing `event_bus` (ANSWER_INVALID)"),
        (
            "event put --source s --detail-type t --detail {}",
            3,
            "error: PutEvents failed with a transport error (NOT_OURS)",
        ),
        (
            "target put --rule r --id i --arn arn:a --header h",
            2,
            "error: `--header`: expected `NAME=VALUE` (ARGUMENT_INVALID)",
        ),
        (
            "pattern test --remote --pattern - --event -",
            2,
            "error: `--event` cannot read stdin, because another argument has already read it (STDIN_TAKEN)",
        ),
    ];
    for (line, expected, first) in rows {
        let (out, exit, _) = run_line(line, "{}").await;
        let out = without_request(&out);
        assert_eq!((exit, out.lines().next()), (expected, Some(first)), "{line}: {out}");
    }
}

/// Removes the random request id from an error message.
fn without_request(text: &str) -> String {
    match (text.find(", request "), text.find(")\n")) {
        (Some(from), Some(to)) if from < to => format!("{}{}", &text[..from], &text[to..]),
        _ => text.to_owned(),
    }
}

#[tokio::test]
async fn deleting_a_missing_resource_gives_a_hint() {
    let (out, exit, seen) = run_line("queue delete gone", "").await;
    assert_eq!(
        without_request(&out),
        "error: DeleteQueue was refused for the queue `gone` (RESOURCE_NOT_FOUND)\n\x20 why: queue `gone` \
         does not exist\n\x20 hint: check the name with `bascule queue list`; you may also lack permission to \
         see it\n"
    );
    assert_eq!((exit, seen.len()), (3, 1));
}

#[tokio::test]
async fn lost_write_response_explains_how_to_retry() {
    let rows = [
        (
            "queue delete slow --request-id r7",
            5,
            "retry with `--request-id r7` within 24 hours, so that the change is applied at most once",
        ),
        (
            "queue delete slow --validate-only",
            4,
            "check that the cluster is running and accepts the context's certificate",
        ),
        ("queue delete-message q --receipt-handle lost", 5, "run the command again; it is safe to repeat"),
    ];
    for (line, expected, hint) in rows {
        let (out, exit, _) = run_line(line, "").await;
        assert_eq!((exit, out.lines().last()), (expected, Some(format!("  hint: {hint}").as_str())), "{line}: {out}");
    }
}

#[tokio::test]
async fn changes_output_their_index_and_validation_needs_no_resource() {
    let rows = [
        ("bus create o -o json", r#"{"Name":"o","ControlIndex":7}"#),
        ("bus create o -o json --validate-only", r#"{"ControlIndex":7}"#),
        ("bus delete o -o json", r#"{"ControlIndex":7}"#),
        ("queue create q -o json --validate-only", r#"{"ControlIndex":0}"#),
        ("connection create c --signing-secret-file - -o json --validate-only", r#"{"ControlIndex":0}"#),
        (
            "target put --rule r --id i --arn arn:a -o json",
            r#"{"FailedEntryCount":0,"FailedEntries":[],"ControlIndex":0}"#,
        ),
        ("target rules --arn arn:a -o json", r#"{"RuleNames":["one","two"]}"#),
    ];
    for (line, expected) in rows {
        let (out, exit, _) = run_line(line, "hunter2").await;
        let out: String = out.split_whitespace().collect();
        assert_eq!((out.as_str(), exit), (expected, 0), "{line}");
    }
}

#[tokio::test]
async fn files_and_pipes_are_read() {
    let (out, exit, seen) = run_line(
        "target put --rule r --file -",
        r#"{"Targets": [{"Id": "a", "Arn": "arn:x", "RetryPolicy": {"MaximumEventAgeInSeconds": 60},
            "DeadLetterConfig": {"Arn": "arn:d"}}, {"Id": "b", "Arn": "arn:y"}]}"#,
    )
    .await;
    assert_eq!((out.as_str(), exit), ("targets `a`, `b` written\n", 0));
    for part in ["id: \"b\"", "maximum_event_age_seconds: Some(60)", "DeadLetterConfig { arn: \"arn:d\" }"] {
        assert!(seen[0].contains(part), "{part}: {seen:?}");
    }
    let handles: String = (1..=12).map(|n| format!("h{n}\n\n")).collect();
    let (out, exit, seen) = run_line("queue delete-message q --receipt-handle-file -", &handles).await;
    assert_eq!((out.as_str(), exit, seen.len()), ("12 deleted, 0 failed\n", 0, 2));
    assert!(seen[1].contains("[\"h11\", \"h12\"]"), "{seen:?}");
    let (out, exit, seen) =
        run_line("queue delete-message q --receipt-handle-file -", &format!("{handles}lost\n")).await;
    assert!(out.starts_with("10 deleted, 0 failed, 3 without a response\nerror: DeleteMessage was refused"), "{out}");
    // Deletions are safe to repeat, so the call was retried.
    assert_eq!((exit, seen.len() > 2), (5, true));
    let (out, exit, seen) = run_line("queue delete-message q --receipt-handle-file -", "\n").await;
    assert!(out.starts_with("error: `--receipt-handle-file`: the file contains no receipt handles"), "{out}");
    assert_eq!((exit, seen.len()), (2, 0));
}
