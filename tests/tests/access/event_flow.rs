//! Tests that a caller that sends them somewhere must be allowed to read them, and that a change respects a `Deny` on
//! what its resource refers to.
//!
//! Each row is refused under a `Deny`, and then succeeds with only the actions that the call itself needs.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use anyhow::{Context as _, bail, ensure};
use bascule_api::admin::v1 as admin;
use bascule_api::v1;
use bascule_api::v1::connection_authorization::Method;
use bascule_policy::catalog::Operation;
use bascule_tests::client::{Client, dead_letters_to, entry, reason, secret, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, document, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit};
use bytes::Bytes;
use prost::Message;
use tonic::Status;
use tonic::transport::Channel;

use super::{operations, raw};

/// An action, and a resource as `SERVICE:RESOURCE`.
type Right = (&'static str, &'static str);

const BUS: &str = "events:event-bus/secret";
const READ: Right = ("bascule:TailEvents", BUS);
const HISTORY: Right = ("bascule:ReadEventHistory", BUS);
const CHANGE_BUS: Right = ("events:UpdateEventBus", BUS);
const KEY: Right = ("kms:Decrypt", "kms:key/k");
const PATTERN: &str = r#"{"source":["shop"]}"#;
const SHARED: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Sid":"s","Effect":"Allow","Principal":{"AWS":"222222222222"},"Action":"bascule:ReadArchive","Resource":"*"}]}"#;
/// No event is sent in these tests.
const URL: &str = "https://127.0.0.1:9/";

/// The name of a request's type, and the request.
struct Call(&'static str, Bytes);

macro_rules! call {
    ($package:ident::$request:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        let request = $package::$request { $($field: $value.into(),)* ..Default::default() };
        Call(stringify!($request), request.encode_to_vec().into())
    }};
}

impl Call {
    fn name(&self) -> &'static str {
        self.0.trim_end_matches("Request")
    }

    async fn send(&self, channel: &Channel) -> Result<Bytes, Status> {
        static METHODS: LazyLock<BTreeSet<String>> = LazyLock::new(operations::methods);
        let name = format!("/{}", self.name());
        let method = METHODS.iter().find(|method| method.ends_with(&name)).map_or("", String::as_str);
        raw::call(channel, method, self.1.clone()).await
    }
}

/// The texts are the actions that the caller has besides the call's own.
enum Row {
    /// The administrator prepares later rows.
    Given(Call),
    /// Only a `Deny` of the right refuses the call.
    NoDeny(Right, &'static str, Call),
    /// With `require_read_access`, the right also needs an `Allow`.
    Strict(Right, &'static str, Call),
    /// The call moves no events, so it succeeds although the right is denied.
    Free(Right, Call),
}
use Row::{Free, Given, NoDeny, Strict};

fn arn(short: &str) -> String {
    let region = if short.starts_with("iam:") { "" } else { "us-east-1" };
    format!("arn:aws:{}", short.replacen(':', &format!(":{region}:{ACCOUNT}:"), 1))
}

fn text(text: &str) -> String {
    text.to_owned()
}

fn route(bus: &str, to: &str) -> Call {
    call!(v1::PutTargetsRequest { event_bus_name: bus, rule: "r", targets: [target("t", &arn(to))] })
}

fn redrive(to: &str, max_receive_count: u32) -> v1::RedrivePolicy {
    v1::RedrivePolicy { dead_letter_target_arn: arn(to), max_receive_count }
}

fn log(group: &str, detail: v1::LogDetail) -> Call {
    let (level, include_detail) = (v1::LogLevel::Info.into(), detail.into());
    let log = v1::LogConfig { level, include_detail, log_group_name: text(group), ..Default::default() };
    call!(v1::UpdateEventBusRequest { name: "secret", log_config: log })
}

fn sending() -> Vec<Row> {
    let rule = |pattern: &str, state: v1::RuleState| {
        call!(v1::PutRuleRequest { event_bus_name: "secret", name: "r", event_pattern: pattern, state: state })
    };
    let (on, off, put) = (v1::RuleState::Enabled, v1::RuleState::Disabled, "events:PutTargets sqs:SendMessage");
    let again = |bus: &str| call!(admin::RedriveDeadLettersRequest { event_bus_name: bus, all: true });
    let to_bus = v1::ReplayDestination { arn: arn(BUS), ..Default::default() };
    let letters =
        |to: &str| call!(v1::UpdateEventBusRequest { name: "secret", dead_letter_config: dead_letters_to(&arn(to)) });
    vec![
        NoDeny(READ, put, route("secret", "sqs:mine")),
        Strict(KEY, put, route("keyed", "sqs:mine")),
        Free(READ, rule(PATTERN, on)),
        Free(READ, rule(PATTERN, off)),
        NoDeny(READ, put, rule(PATTERN, on)),
        NoDeny(READ, put, rule(r#"{"source":["bank"]}"#, on)),
        NoDeny(READ, "", call!(v1::EnableRuleRequest { event_bus_name: arn(BUS), name: "r" })),
        Free(READ, call!(admin::PauseTargetRequest { event_bus_name: "secret", rule: "r", target_id: "t" })),
        NoDeny(READ, "", call!(admin::ResumeTargetRequest { event_bus_name: "secret", rule: "r", target_id: "t" })),
        NoDeny(READ, "", call!(v1::UpdateEventBusRequest { name: "secret", ordering_key_path: "$.source".to_owned() })),
        NoDeny(("bascule:ListDeadLetters", BUS), "", again("secret")),
        Strict(KEY, "", again("keyed")),
        NoDeny(
            ("bascule:ListDeadLetters", BUS),
            "bascule:RedriveDeadLetters",
            call!(v1::StartReplayRequest { name: "p", event_source_arn: arn(BUS), destination: to_bus }),
        ),
        NoDeny(("events:StartReplay", BUS), "", call!(v1::CancelReplayRequest { name: "p" })),
        NoDeny(READ, "", call!(v1::CreateArchiveRequest { name: "a", event_bus_arn: "secret" })),
        NoDeny(READ, "events:CreateArchive", call!(v1::UpdateArchiveRequest { name: "a", retention_days: 9_u32 })),
        NoDeny(
            ("bascule:ReadArchive", "events:archive/a"),
            "events:CreateArchive bascule:PutArchivePolicy",
            call!(v1::UpdateArchiveRequest { name: "a", policy: text(SHARED) }),
        ),
        Free(READ, call!(v1::UpdateArchiveRequest { name: "a", description: text("d") })),
        NoDeny(("events:CreateArchive", BUS), "", call!(v1::DeleteArchiveRequest { name: "a" })),
        Strict(READ, "", call!(v1::UpdateEventBusRequest { name: "secret", audit_full_events: true })),
        NoDeny(READ, "sqs:SendMessage", letters("sqs:mine")),
        Free(READ, letters("sqs:mine")),
        NoDeny(("sqs:SendMessage", "sqs:mine"), "sqs:SendMessage", letters("sqs:of-bus")),
        Strict(READ, "", call!(v1::CreateQueueRequest { name: "of-bus" })),
    ]
}

fn queues() -> Vec<Row> {
    let point = |queue: &str, count| {
        call!(v1::UpdateQueueRequest { queue_name: queue, redrive_policy: redrive("sqs:letters", count) })
    };
    let read = ("sqs:ReceiveMessage", "sqs:plain");
    let failing =
        v1::Target { dead_letter_config: dead_letters_to(&arn("sqs:failed")), ..target("t", &arn("sqs:mine")) };
    vec![
        Given(call!(v1::CreateQueueRequest { name: "letters" })),
        NoDeny(
            read,
            "sqs:SendMessage",
            call!(v1::CreateQueueRequest { name: "plain", redrive_policy: redrive("sqs:mine", 5) }),
        ),
        NoDeny(read, "sqs:SendMessage", point("plain", 5)),
        Free(read, point("plain", 5)),
        NoDeny(read, "sqs:SendMessage", point("plain", 1)),
        Given(call!(v1::DeleteQueueRequest { queue_name: "letters" })),
        Strict(read, "", call!(v1::CreateQueueRequest { name: "letters" })),
        Given(call!(v1::CreateQueueRequest { name: "keyed", kms_key_identifier: "k" })),
        Strict(KEY, "sqs:SendMessage kms:GenerateDataKey", point("keyed", 5)),
        Strict(
            KEY,
            "sqs:*",
            call!(v1::StartMessageMoveTaskRequest { queue_name: "letters", destination_queue_name: "mine" }),
        ),
        Free(KEY, call!(v1::UpdateQueueRequest { queue_name: "keyed", kms_key_identifier: arn(KEY.1) })),
        NoDeny(
            KEY,
            "sqs:* kms:GenerateDataKey",
            call!(v1::UpdateQueueRequest { queue_name: "keyed", kms_key_identifier: text("") }),
        ),
        Given(call!(v1::PutTargetsRequest { event_bus_name: "keyed", rule: "r", targets: [failing] })),
        Strict(KEY, "events:PutTargets", call!(v1::CreateQueueRequest { name: "failed" })),
        Given(call!(v1::UpdateQueueRequest { queue_name: "failed", redrive_policy: redrive("sqs:mine", 1) })),
        Strict(
            KEY,
            "sqs:*",
            call!(v1::StartMessageMoveTaskRequest { queue_name: "mine", destination_queue_name: "plain" }),
        ),
        Given(call!(v1::CreateEventBusRequest { name: "gone", kms_key_identifier: "k" })),
        NoDeny(KEY, "", call!(v1::DeleteEventBusRequest { name: "gone" })),
    ]
}

fn names() -> Vec<Row> {
    let scheduled = |role: &str| v1::ScheduleTarget { arn: arn("sqs:due"), role_arn: arn(role), ..Default::default() };
    let (role, never) = ("iam:role/sender", "at(2100-01-01T00:00:00)");
    let to_bus = v1::Target { role_arn: arn(role), ..target("t", &arn("events:event-bus/later")) };
    let forwarder = v1::Target { role_arn: arn(role), ..target("t", &arn(BUS).replace("us-east-1", "eu-west-1")) };
    vec![
        Given(route("secret", "sqs:later")),
        Strict(READ, "", call!(v1::CreateQueueRequest { name: "later" })),
        Free(READ, call!(v1::CreateQueueRequest { name: "later" })),
        Free(READ, call!(v1::CreateQueueRequest { name: "late" })),
        Given(call!(v1::DeleteQueueRequest { queue_name: "later" })),
        NoDeny(READ, "events:PutTargets", call!(v1::CreateQueueRequest { name: "later" })),
        Given(call!(v1::PutTargetsRequest { event_bus_name: "secret", rule: "r", targets: [to_bus] })),
        Strict(READ, "", call!(v1::CreateEventBusRequest { name: "later" })),
        Given(route("secret", "logs:log-group:/a/later:*")),
        Strict(READ, "", call!(v1::CreateLogGroupRequest { name: "/a/later" })),
        Given(call!(v1::CreateScheduleRequest { name: "s", schedule_expression: never, target: scheduled(role) })),
        NoDeny(
            ("iam:PassRole", role),
            "iam:PassRole",
            call!(v1::UpdateScheduleRequest {
                name: "s",
                schedule_expression: never,
                target: scheduled("iam:role/other")
            }),
        ),
        Strict(
            ("scheduler:GetSchedule", "scheduler:schedule/default/*"),
            "",
            call!(v1::CreateQueueRequest { name: "due" }),
        ),
        Given(call!(v1::CreateScheduleGroupRequest { name: "g" })),
        Given(call!(v1::CreateScheduleRequest {
            group_name: "g",
            name: "s",
            schedule_expression: never,
            target: scheduled(role)
        })),
        NoDeny(
            ("scheduler:DeleteSchedule", "scheduler:schedule/g/s"),
            "scheduler:DeleteSchedule",
            call!(v1::DeleteScheduleGroupRequest { name: "g" }),
        ),
        Given(call!(v1::CreateRegionLinkRequest { name: "eu-west-1", endpoints: [text("127.0.0.1:9")] })),
        Given(call!(v1::PutTargetsRequest { event_bus_name: "secret", rule: "r", targets: [forwarder] })),
        Strict(READ, "", call!(v1::IssueRegionLinkTokenRequest { name: "eu-west-1" })),
        NoDeny(READ, "", call!(v1::UpdateRegionLinkRequest { name: "eu-west-1", accounts: [text("*")] })),
    ]
}

fn destinations() -> Vec<Row> {
    let (connection, create) = ("events:connection/c", "events:CreateApiDestination");
    let new = || {
        call!(v1::CreateApiDestinationRequest {
            name: "d",
            connection_arn: arn(connection),
            invocation_endpoint: URL,
            http_method: v1::HttpMethod::Post
        })
    };
    let point =
        |path: &str| call!(v1::UpdateApiDestinationRequest { name: "d", invocation_endpoint: format!("{URL}{path}") });
    let login = |method| v1::ConnectionAuthorization { method: Some(method), ..Default::default() };
    let aws = |endpoint: &str| {
        let key = v1::AwsAccessKey {
            access_key_id: text("AKIAEXAMPLE000000001"),
            secret_access_key: secret("s"),
            session_token: None,
        };
        let credentials = Some(v1::aws_authorization::Credentials::AccessKey(key));
        let (account_id, region) = (text(ACCOUNT), text("us-east-1"));
        login(Method::Aws(v1::AwsAuthorization {
            account_id,
            region,
            services: vec![text("sns")],
            endpoint: text(endpoint),
            credentials,
        }))
    };
    vec![
        Given(call!(v1::CreateConnectionRequest { name: "c", authorization: login(Method::None(Default::default())) })),
        Given(new()),
        Given(route("secret", "events:api-destination/d")),
        Free(READ, point("")),
        Free(READ, call!(v1::UpdateApiDestinationRequest { name: "d", invocation_rate_limit_per_second: 5_u32 })),
        Strict(READ, create, point("a")),
        NoDeny(READ, "events:*", point("b")),
        NoDeny((create, connection), "", call!(v1::DeleteApiDestinationRequest { name: "d" })),
        Strict(READ, "", new()),
        NoDeny(READ, "", call!(v1::UpdateConnectionRequest { name: "c", authorization: login(signing()) })),
        Given(call!(v1::UpdateConnectionRequest { name: "c", authorization: login(Method::None(Default::default())) })),
        Given(call!(v1::CreateServiceDestinationRequest {
            name: "grpc/d",
            connection_arn: arn(connection),
            addresses: [text("127.0.0.1:9")]
        })),
        Given(route("secret", "bascule:target/grpc/d")),
        Strict(
            READ,
            "bascule:CreateServiceDestination",
            call!(v1::UpdateServiceDestinationRequest { name: "grpc/d", addresses: [text("127.0.0.2:9")] }),
        ),
        Given(call!(v1::CreateConnectionRequest { name: "aws", authorization: aws("https://127.0.0.1:9") })),
        Given(route("secret", "sns:topic")),
        Strict(READ, "", call!(v1::UpdateConnectionRequest { name: "aws", authorization: aws("https://127.0.0.2:9") })),
    ]
}

fn logs() -> Vec<Row> {
    let (group, send) = ("logs:log-group:steps", ("events:AllowVendedLogDeliveryForResource", BUS));
    let policy = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"logs:*","Resource":"*"}}"#;
    let (from, to, both) = (arn("logs:delivery-source:n"), arn("logs:delivery-destination:n"), "logs:* events:Allow*");
    vec![
        Given(log("full", v1::LogDetail::Full)),
        Strict(READ, "events:*", call!(v1::CreateLogGroupRequest { name: "full" })),
        NoDeny(HISTORY, "logs:PutLogEvents", log("steps", v1::LogDetail::None)),
        Strict(HISTORY, "", call!(v1::CreateLogGroupRequest { name: "steps" })),
        Given(call!(v1::CreateLogDeliverySourceRequest { name: "n", event_bus_arn: arn(BUS), log_type: "INFO_LOGS" })),
        Given(call!(v1::CreateLogDeliveryDestinationRequest { name: "n", log_group_arn: arn("logs:log-group:full") })),
        NoDeny(
            HISTORY,
            both,
            call!(v1::CreateLogDeliveryRequest { name: "n", delivery_source_arn: from, delivery_destination_arn: to }),
        ),
        NoDeny(HISTORY, both, call!(v1::UpdateLogDeliveryDestinationRequest { name: "n", log_group_arn: arn(group) })),
        NoDeny(send, "", call!(v1::DeleteLogDeliveryRequest { name: "n" })),
        NoDeny(send, "", call!(v1::DeleteLogDeliverySourceRequest { name: "n" })),
        NoDeny(("logs:PutLogEvents", group), "", call!(v1::DeleteLogDeliveryDestinationRequest { name: "n" })),
        Given(call!(v1::CreateLogPolicyRequest { name: "n", policy_document: policy, log_group_arn: arn(group) })),
        NoDeny(("logs:DeleteResourcePolicy", group), "", call!(v1::DeleteLogPolicyRequest { name: "n" })),
    ]
}

fn references() -> Vec<Row> {
    let webhook = |name: &str| {
        call!(v1::CreateWebhookSourceRequest {
            name: name,
            event_bus_arn: arn(BUS),
            source: "s",
            signature_header: "x-sig"
        })
    };
    let alarm =
        |name: &str| call!(v1::CreateAlarmRequest { name: name, metric_name: "Invocations", event_bus_name: "secret" });
    let metrics = ("bascule:GetMetricData", BUS);
    vec![
        Given(webhook("a")),
        Strict(
            READ,
            "events:PutEvents",
            call!(v1::UpdateWebhookSourceRequest { name: "a", event_bus_arn: arn("events:event-bus/default") }),
        ),
        Given(webhook("b")),
        NoDeny(CHANGE_BUS, "", call!(v1::UpdateWebhookSourceRequest { name: "b", paused: true })),
        NoDeny(CHANGE_BUS, "", call!(v1::DeleteWebhookSourceRequest { name: "b" })),
        Given(call!(v1::CreateDiscovererRequest { name: "d", event_bus_arn: "secret" })),
        NoDeny(READ, "", call!(v1::StopDiscovererRequest { name: "d" })),
        NoDeny(READ, "", call!(v1::DeleteDiscovererRequest { name: "d" })),
        Given(alarm("a")),
        NoDeny(metrics, metrics.0, call!(v1::UpdateAlarmRequest { name: "a", event_bus_name: text("default") })),
        Given(alarm("b")),
        NoDeny(metrics, "", call!(v1::DeleteAlarmRequest { name: "b" })),
        Given(call!(v1::CreateRegistryRequest { name: "g" })),
        Given(call!(v1::CreateSchemaRequest {
            registry_name: "g",
            name: "s",
            r#type: 1,
            content: r#"{"type":"object"}"#
        })),
        Given(call!(v1::CreateValidatorRequest {
            name: "v",
            event_bus_arn: "secret",
            schema_arn: arn("schemas:schema/g/s")
        })),
        NoDeny(CHANGE_BUS, "", call!(v1::UpdateSchemaRequest { registry_name: "g", name: "s", content: text("{}") })),
    ]
}

/// What creating or changing a pipe needs besides its own action.
const PIPING: &str = "iam:PassRole sqs:ReceiveMessage sqs:DeleteMessage bascule:UseConnection";

fn pipe(name: &str, from: &str, to: &str) -> v1::CreatePipeRequest {
    v1::CreatePipeRequest {
        name: text(name),
        role_arn: arn("iam:role/sender"),
        source: arn(from),
        target: arn(to),
        desired_state: v1::PipeState::Stopped.into(),
        ..Default::default()
    }
}

fn create_pipe(request: &v1::CreatePipeRequest) -> Call {
    Call("CreatePipeRequest", request.encode_to_vec().into())
}

fn pipe_settings() -> Vec<Row> {
    let (read, send, role) =
        (("sqs:ReceiveMessage", "sqs:jobs"), ("sqs:SendMessage", "sqs:mine"), ("iam:PassRole", "iam:role/sender"));
    let new = |name, from, to| create_pipe(&pipe(name, from, to));
    let (start, stop) = (|| call!(v1::StartPipeRequest { name: "a" }), || call!(v1::StopPipeRequest { name: "a" }));
    let switch = |state: v1::PipeState| call!(v1::UpdatePipeRequest { name: "a", desired_state: i32::from(state) });
    vec![
        Given(call!(v1::CreateQueueRequest { name: "jobs" })),
        Given(call!(v1::CreateQueueRequest { name: "keyed", kms_key_identifier: "k" })),
        NoDeny(send, PIPING, new("a", "sqs:jobs", "sqs:mine")),
        NoDeny(("events:PutEvents", BUS), PIPING, new("b", "sqs:jobs", BUS)),
        NoDeny(("kms:GenerateDataKey", KEY.1), PIPING, new("c", "sqs:jobs", "sqs:keyed")),
        NoDeny(KEY, "iam:PassRole sqs:* kms:Decrypt", new("d", "sqs:keyed", "sqs:mine")),
        Given(call!(v1::CreateQueueRequest { name: "fed" })),
        Given(route("keyed", "sqs:fed")),
        NoDeny(KEY, PIPING, new("e", "sqs:fed", "sqs:mine")),
        NoDeny(("pipes:StartPipe", "pipes:pipe/a"), PIPING, switch(v1::PipeState::Running)),
        NoDeny(("pipes:StopPipe", "pipes:pipe/a"), PIPING, switch(v1::PipeState::Stopped)),
        NoDeny(read, "", start()),
        Free(read, stop()),
        NoDeny(send, "", start()),
        NoDeny(send, "", stop()),
        NoDeny(role, "", start()),
        NoDeny(role, "", stop()),
        Free(read, call!(v1::UpdatePipeRequest { name: "a", description: text("d") })),
        NoDeny(send, PIPING, call!(v1::UpdatePipeRequest { name: "a", target: arn(BUS) })),
        NoDeny(role, PIPING, call!(v1::UpdatePipeRequest { name: "a", role_arn: arn("iam:role/other") })),
        NoDeny(("events:PutEvents", BUS), "", call!(v1::DeletePipeRequest { name: "a" })),
    ]
}

/// What a pipe sends to is changed, or is created under a name that the pipe has already.
fn pipe_receivers() -> Vec<Row> {
    let (read, connect) = (("sqs:ReceiveMessage", "sqs:jobs"), ("bascule:UseConnection", "events:connection/db"));
    let login = |method| v1::ConnectionAuthorization { method: Some(method), ..Default::default() };
    let connection = |name: &str| {
        call!(v1::CreateConnectionRequest { name: name, authorization: login(Method::None(Default::default())) })
    };
    let destination = |name: &str| {
        call!(v1::CreateApiDestinationRequest {
            name: name,
            connection_arn: arn("events:connection/c"),
            invocation_endpoint: URL,
            http_method: v1::HttpMethod::Post
        })
    };
    let point = |name: &str, path: &str| {
        call!(v1::UpdateApiDestinationRequest { name: name, invocation_endpoint: format!("{URL}{path}") })
    };
    let outbox = v1::CreatePipeRequest {
        source: text("postgres://127.0.0.1:9/shop"),
        connection_arn: arn(connect.1),
        enrichment: arn("events:api-destination/e"),
        dead_letter_queue_arn: arn("sqs:failed"),
        ..pipe("outbox", "sqs:unused", "sqs:mine")
    };
    let create = "events:CreateApiDestination";
    let role_token = Method::RoleToken(v1::RoleTokenAuthorization { audience: text("shop") });
    vec![
        Given(connection("c")),
        Given(connection("db")),
        Given(destination("d")),
        Given(destination("e")),
        Given(create_pipe(&pipe("hook", "sqs:jobs", "events:api-destination/d"))),
        Free(read, point("d", "")),
        Strict(read, create, point("d", "a")),
        // The right to change the pipe does not let a caller choose where its records go.
        Strict(read, "events:CreateApiDestination pipes:*", point("d", "b")),
        Given(create_pipe(&pipe("early", "sqs:jobs", "sqs:later"))),
        Strict(read, "", call!(v1::CreateQueueRequest { name: "later" })),
        NoDeny(("events:InvokeApiDestination", "events:api-destination/e"), PIPING, create_pipe(&outbox)),
        NoDeny(connect, "", call!(v1::StartPipeRequest { name: "outbox", validate_only: true })),
        Strict(connect, create, point("e", "a")),
        NoDeny(("sqs:SendMessage", "sqs:mine"), "events:CreateApiDestination bascule:UseConnection", point("e", "b")),
        NoDeny(
            ("bascule:CreateServiceDestination", connect.1),
            PIPING,
            create_pipe(&v1::CreatePipeRequest { name: text("login"), ..outbox.clone() }),
        ),
        Strict(connect, "", call!(v1::CreateQueueRequest { name: "failed" })),
        NoDeny(read, "", call!(v1::UpdateConnectionRequest { name: "c", authorization: login(signing()) })),
        // The destination then gets tokens of the pipe's role.
        Given(call!(v1::UpdateConnectionRequest { name: "c", authorization: login(role_token) })),
        NoDeny(("iam:PassRole", "iam:role/sender"), "events:* iam:PassRole sqs:ReceiveMessage", point("d", "c")),
    ]
}

/// The copies that a bus keeps, and the fields whose check is derived from their mark.
fn copies_and_fields() -> Vec<Row> {
    let day = 86_400_u32;
    let retention =
        |seconds: u32| call!(v1::UpdateQueueRequest { queue_name: "mine", message_retention_seconds: seconds });
    let webhook = |source: &str| call!(v1::UpdateWebhookSourceRequest { name: "w", source: text(source) });
    let purge = ("sqs:PurgeQueue", "sqs:mine");
    vec![
        NoDeny(READ, "", call!(admin::ListDeadLettersRequest { event_bus_name: "secret" })),
        Free(READ, call!(admin::ListDeadLettersRequest { event_bus_name: "secret", omit_event: true })),
        Given(call!(v1::CreateArchiveRequest { name: "a", event_bus_arn: "secret" })),
        NoDeny(READ, "", call!(v1::ReadArchiveRequest { name: "a" })),
        Free(READ, call!(v1::SearchEventsRequest { event_bus_name: "secret" })),
        NoDeny(READ, "", call!(v1::SearchEventsRequest { event_bus_name: "secret", detail_type: "t" })),
        NoDeny(READ, "", call!(v1::PutRuleRequest { event_bus_name: "secret", name: "new", event_pattern: PATTERN })),
        NoDeny(KEY, "", call!(v1::PutRuleRequest { event_bus_name: "keyed", name: "new", event_pattern: PATTERN })),
        NoDeny(READ, "", call!(v1::UpdateEventBusRequest { name: "secret", client_token_path: text("$.detail.a") })),
        Free(READ, call!(v1::UpdateEventBusRequest { name: "secret", client_token_path: text("") })),
        Free(READ, call!(v1::UpdateEventBusRequest { name: "secret", store_uncompressed: true })),
        NoDeny(READ, "", call!(v1::UpdateEventBusRequest { name: "secret", store_uncompressed: false })),
        Given(call!(v1::CreateWebhookSourceRequest {
            name: "w",
            event_bus_arn: arn(BUS),
            source: "s",
            signature_header: "x-sig"
        })),
        Free(READ, webhook("s")),
        NoDeny(READ, "events:PutEvents", webhook("other")),
        NoDeny(
            READ,
            "events:PutEvents",
            call!(v1::UpdateWebhookSourceRequest { name: "w", detail_type_from: text("$.card") }),
        ),
        NoDeny(READ, "logs:PutLogEvents", log("steps", v1::LogDetail::None)),
        Free(purge, retention(14 * day)),
        NoDeny(purge, "", retention(day)),
        Given(call!(v1::CreateQueueRequest { name: "letters" })),
        NoDeny(
            ("sqs:DeleteMessage", "sqs:mine"),
            "sqs:SendMessage",
            call!(v1::UpdateQueueRequest { queue_name: "mine", redrive_policy: redrive("sqs:letters", 1) }),
        ),
        Given(call!(v1::CreateLogGroupRequest { name: "g" })),
        NoDeny(
            ("logs:DeleteLogGroup", "logs:log-group:g"),
            "logs:*",
            call!(v1::UpdateLogGroupRequest { name: "g", retention_days: 1_u32 }),
        ),
        NoDeny(
            ("events:DeleteArchive", "events:archive/a"),
            "events:CreateArchive",
            call!(v1::UpdateArchiveRequest { name: "a", retention_days: 1_u32 }),
        ),
        Given(call!(v1::CreateQueueRequest { name: "q.fifo" })),
        NoDeny(
            ("sqs:ReceiveMessage", "sqs:q.fifo"),
            "",
            call!(v1::UpdateQueueRequest { queue_name: "q.fifo", content_based_deduplication: true }),
        ),
    ]
}

/// The buses `secret` and `keyed`, each with a rule `r`, the queue `mine` and the user `editor`.
struct Fixture {
    operator: Client,
    editor: Client,
    as_operator: Channel,
    as_editor: Channel,
}

impl Fixture {
    async fn of(daemon: &Daemon) -> Outcome<Self> {
        let principals = TestPrincipals::of(daemon).await?;
        let operator = principals.operator().clone();
        let context = principals.user_by(&operator, "editor", "").await?;
        let as_operator = raw::channel(&daemon.context()?, true).await?;
        call!(v1::CreateEncryptionKeyRequest { name: "k" }).send(&as_operator).await?;
        for (bus, key) in [("secret", ""), ("keyed", "k")] {
            call!(v1::CreateEventBusRequest { name: bus, kms_key_identifier: key }).send(&as_operator).await?;
            operator.rule(bus, "r", PATTERN).await?;
        }
        operator.queue("mine").await?;
        let services = trust(r#"{"Service":["events.amazonaws.com","scheduler.amazonaws.com","pipes.amazonaws.com"]}"#);
        for role in ["sender", "other"] {
            operator.role(role, &services, &document(&[("Allow", "*", "*")])).await?;
        }
        let (editor, as_editor) = (Client::connect(&context).await?, raw::channel(&context, true).await?);
        Ok(Self { operator, editor, as_operator, as_editor })
    }

    async fn deny(&self, (action, resource): Right) -> Outcome {
        self.operator.allow("editor", &document(&[("Allow", "*", "*"), ("Deny", action, &arn(resource))])).await
    }

    async fn require_read_access(&self, on: bool) -> Outcome {
        call!(admin::UpdateClusterSettingsRequest { require_read_access: on }).send(&self.as_operator).await?;
        Ok(())
    }

    async fn refused(&self, call: &Call, (action, resource): Right) -> Outcome {
        let Err(status) = call.send(&self.as_editor).await else { bail!("done without {action} on {resource}") };
        ensure!(status.message().contains(&format!("{action} on `{}`", arn(resource))), "{status}");
        Ok(())
    }

    async fn admitted(&self, call: &Call) -> Outcome {
        match call.send(&self.as_editor).await {
            // A replay without events may have ended already.
            Err(status) if reason(&status) != "ILLEGAL_STATUS" => bail!("{status}"),
            _ => Ok(()),
        }
    }

    async fn check(&self, row: &Row) -> Outcome {
        let (right, more, call) = match row {
            Given(call) => return Ok(call.send(&self.as_operator).await.map(drop)?),
            Free(right, call) => {
                self.deny(*right).await?;
                return self.admitted(call).await;
            }
            NoDeny(right, more, call) | Strict(right, more, call) => (*right, more, call),
        };
        let own = Operation::ALL.iter().find(|it| it.name() == call.name()).context("no such operation")?.action();
        let least: Vec<_> = more.split_whitespace().chain([own]).map(|action| ("Allow", action, "*")).collect();
        self.require_read_access(false).await?;
        self.deny(right).await?;
        self.refused(call, right).await?;
        self.require_read_access(true).await?;
        self.operator.allow("editor", &document(&least)).await?;
        if matches!(row, Strict(..)) {
            self.refused(call, right).await.context("without an Allow")?;
            self.require_read_access(false).await?;
        }
        self.admitted(call).await
    }
}

async fn check(rows: impl IntoIterator<Item = Vec<Row>>) -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let fixture = Fixture::of(&daemon).await?;
    let mut failures = Vec::new();
    for (at, row) in rows.into_iter().flatten().enumerate() {
        let (Given(call) | Free(_, call) | NoDeny(_, _, call) | Strict(_, _, call)) = &row;
        failures.extend(fixture.check(&row).await.err().map(|why| format!("row {at}, {}: {why:#}", call.name())));
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sending_events_somewhere_needs_the_right_to_read_them() -> Outcome {
    check([sending(), queues()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_a_resource_needs_rights_on_its_senders_and_references() -> Outcome {
    check([names(), destinations(), logs(), references()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_covers_copies_and_the_fields_that_reveal_or_discard() -> Outcome {
    check([copies_and_fields()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_on_a_part_of_a_pipe_refuses_calls_that_affect_it() -> Outcome {
    check([pipe_settings(), pipe_receivers()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_for_a_pipe_is_passed_to_the_service_of_pipes() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let it = Fixture::of(&daemon).await?;
    it.operator.queue("jobs").await?;
    let create = create_pipe(&pipe("p", "sqs:jobs", "sqs:mine"));
    for (service, name, is_allowed) in [("events", "p", false), ("pipes", "other", false), ("pipes", "p", true)] {
        let keys = serde_json::json!({
            "iam:PassedToService": format!("{service}.amazonaws.com"),
            "iam:AssociatedResourceArn": arn(&format!("pipes:pipe/{name}")),
        });
        let policy = serde_json::json!({"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Action": ["pipes:CreatePipe", "sqs:*"], "Resource": "*"},
            {"Effect": "Allow", "Action": "iam:PassRole", "Resource": "*", "Condition": {"StringEquals": keys}},
        ]});
        it.operator.allow("editor", &policy.to_string()).await?;
        match is_allowed {
            true => it.admitted(&create).await?,
            false => it.refused(&create, ("iam:PassRole", "iam:role/sender")).await?,
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_withholds_the_events_of_a_denied_bus() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let it = Fixture::of(&daemon).await?;
    let record = |on: bool| call!(v1::UpdateEventBusRequest { name: "secret", audit_full_events: on });
    record(true).send(&it.as_operator).await?;
    // The second is recorded in parts.
    for count in [1, 5_000] {
        let event = entry("shop", "t", &format!(r#"{{"card":"{}"}}"#, "CANARY".repeat(count)));
        it.operator.put_one(v1::PutEventsRequestEntry { event_bus_name: text("secret"), ..event }).await?;
    }
    record(false).send(&it.as_operator).await?;
    for (right, is_shown) in [(KEY, true), (READ, false)] {
        it.deny(right).await?;
        let records = wait::until("the records of both events", WAIT_TIMEOUT, async || {
            let mut all = audit::records(it.editor.session(), &[("EventName", "PutEvents")]).await?;
            all.retain(|record| record.cloud_trail_event.contains("entryIndex"));
            Ok((all.len() == 3).then_some(all))
        });
        for json in records.await?.iter().map(|record| &record.cloud_trail_event) {
            ensure!(json.contains("CANARY") == is_shown && json.contains("entryWithheld") != is_shown, "{json:.900}");
        }
        let manifest = call!(admin::GetAuditManifestRequest {}).send(&it.as_operator).await?;
        let logs = admin::GetAuditManifestResponse::decode(manifest)?.logs;
        let head = logs.iter().find(|head| head.log == "data").context("no data log")?;
        let read = call!(admin::ReadAuditLogRequest { node_id: head.node_id, log: "data", end_index: head.size });
        if is_shown { it.admitted(&read).await? } else { it.refused(&read, READ).await? }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_upgrade_check_names_whom_requiring_read_access_would_refuse() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let it = Fixture::of(&daemon).await?;
    it.require_read_access(false).await?;
    for (more, is_listed) in [("sqs:SendMessage", true), (KEY.0, false)] {
        it.operator.allow("editor", &document(&[("Allow", "events:PutTargets", "*"), ("Allow", more, "*")])).await?;
        let listed = call!(admin::ListUpgradeChangesRequest {}).send(&it.as_operator).await?;
        let changes = admin::ListUpgradeChangesResponse::decode(listed)?.changes;
        ensure!(changes.len() == usize::from(is_listed), "{changes:?}");
        ensure!(changes.iter().all(|it| it.arn.ends_with("user/editor") && it.change.contains(KEY.0)), "{changes:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_needs_its_key_after_its_source_has_stopped_sending() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let it = Fixture::of(&daemon).await?;
    let message = v1::SendMessageEntry { body: text("CANARY"), ..Default::default() };
    for call in [
        call!(v1::CreateQueueRequest { name: "letters" }),
        call!(v1::CreateQueueRequest {
            name: "keyed",
            kms_key_identifier: "k",
            redrive_policy: redrive("sqs:letters", 1)
        }),
        call!(v1::SendMessageRequest { queue_name: "keyed", entries: [message] }),
    ] {
        call.send(&it.as_operator).await?;
    }
    wait::until("the dead letter", WAIT_TIMEOUT, async || {
        it.operator.receive("keyed", Some(0)).await?;
        Ok(it.operator.receive("letters", Some(0)).await?.pop())
    })
    .await?;
    let leave = call!(v1::UpdateQueueRequest { queue_name: "keyed", redrive_policy: redrive("sqs:mine", 1) });
    leave.send(&it.as_operator).await?;
    // Only a dead-letter queue can have a move task.
    call!(v1::CreateQueueRequest { name: "plain", redrive_policy: redrive("sqs:letters", 1) })
        .send(&it.as_operator)
        .await?;
    it.deny(KEY).await?;

    it.admitted(&call!(v1::StartMessageMoveTaskRequest { queue_name: "letters", destination_queue_name: "plain" }))
        .await?;
    let task = wait::until("the end of the task", WAIT_TIMEOUT, async || {
        let listed = call!(v1::ListMessageMoveTasksRequest { queue_name: "letters" }).send(&it.as_operator).await?;
        let task = v1::ListMessageMoveTasksResponse::decode(listed)?.tasks.pop();
        Ok(task.filter(|task| task.status() != v1::MoveTaskStatus::Running))
    })
    .await?;
    ensure!(task.moved_count == 0 && task.reason.contains(KEY.0), "{task:?}");

    it.refused(&call!(v1::ReceiveMessageRequest { queue_name: "letters", wait_seconds: 20_u32 }), KEY).await?;
    it.operator.allow("editor", &document(&[("Allow", "sqs:ReceiveMessage", "*")])).await?;
    let kept = wait::until("the letter", WAIT_TIMEOUT, async || Ok(it.editor.receive("letters", None).await?.pop()));
    ensure!(kept.await?.body == "CANARY");
    Ok(())
}
