//! Tests the requests and replies of each service. `tests/tests/targets/aws.rs` sends them to servers.

use bytes::Bytes;
use http::HeaderMap;

use bascule_model::arn::Arn;
use bascule_model::id::DeliveryId;
use bascule_model::name::TargetId;
use bascule_model::target::{HttpParameters, KindSettings};
use bascule_model::trace::TraceContext;

use super::*;

const EVENT: &str = r#"{"id":"e1","source":"shop","detail-type":"Paid","time":"1970-01-01T00:01:00Z","resources":["r"],"detail":{"k":"a b","n":1.10,"e":""}}"#;
const ID: &str = "01010101-0101-0101-0101-010101010101";
const TRACE: &str = "Root=1-5759e988-bd862e3fe1be46a994272793;Sampled=1";

/// `resource` is the kind's label and the end of the ARN, such as `sqs q`.
fn service_with(resource: &str, settings: KindSettings) -> Result<(Box<dyn Service>, Target), AttemptOutcome> {
    let (label, resource) = resource.split_once(' ').unwrap();
    let name = label.replace("apigateway", "execute-api").replace("awsbus", "events");
    let arn = Arn::parse("Arn", &format!("arn:aws:{name}:eu-west-1:111122223333:{resource}")).unwrap();
    let target = Target { settings, ..Target::new(TargetId::parse("t").unwrap(), arn).unwrap() };
    let (_, open) = SERVICES.into_iter().find(|(known, _)| *known == label).unwrap();
    Ok((open(&target, &Endpoint::new(target.arn.region(), None))?, target))
}

fn message() -> Message {
    let event = Bytes::from_static(EVENT.as_bytes());
    let (delivery, http) = (DeliveryId([1; 16]), HttpParameters::default());
    Message {
        delivery,
        body: event.clone(),
        event,
        trace_header: None,
        trace: None,
        http,
        order: None,
        attributes: Vec::new(),
        deduplication_id: None,
        record_key: None,
        answer: None,
    }
}

/// The request as text, or the outcome if it cannot be built.
fn request(resource: &str, settings: KindSettings, message: &Message) -> String {
    let built = service_with(resource, settings).and_then(|(service, target)| {
        let call = service.request(&[entry(&target, message)?])?;
        let body = String::from_utf8_lossy(&call.body);
        Ok(format!("{} {} {} {:?} {body}", service.host_prefix(), call.method, call.path, call.headers))
    });
    built.unwrap_or_else(|outcome| format!("{outcome:?}"))
}

fn reply(status: u16, body: &str) -> HttpResponse {
    let (headers, trailers) = (HeaderMap::new(), HeaderMap::new());
    HttpResponse { status, headers, trailers, body: body.to_owned().into(), is_complete: true }
}

/// The outcomes of `count` entries, or the one of the whole call.
fn read(resource: &str, reply: &HttpResponse, count: usize) -> String {
    let (service, _) = service_with(resource, KindSettings::None).unwrap();
    let outcomes = match service.rejection(reply) {
        Some(rejection) => vec![rejection.outcome],
        None => outcomes(&*service, reply, count).unwrap_or_else(|outcome| vec![outcome]),
    };
    let words = outcomes.iter().map(|outcome| match outcome {
        AttemptOutcome::Failed { code, .. } => format!("retry {}", code.as_str()),
        AttemptOutcome::Refused { code, .. } => format!("refuse {}", code.as_str()),
        other => format!("{other:?}"),
    });
    words.collect::<Vec<_>>().join(", ")
}

#[test]
fn requests_carry_ids_keys_and_the_event() {
    let none = || KindSettings::None;
    let group = |text: &str| KindSettings::Sqs { message_group_id: text.to_owned() };
    let key = |text: &str| KindSettings::Kinesis { partition_key_path: text.to_owned() };
    for (resource, settings, expected) in [
        ("lambda function:f:live", none(), "111122223333%3Afunction%3Af%3Alive/invocations"),
        ("states stateMachine:m", none(), r#""name":"ID""#),
        (
            "sns t.fifo",
            none(),
            "member.1.MessageGroupId=e1&PublishBatchRequestEntries.member.1.MessageDeduplicationId=ID",
        ),
        ("sqs q", none(), r#""QueueUrl":"https://sqs.eu-west-1.amazonaws.com/111122223333/q""#),
        ("sqs q.fifo", group("g"), r#""MessageDeduplicationId":"ID""#),
        ("sqs q.fifo", group("$.detail.k"), r#""MessageGroupId":"a%20b""#),
        ("sqs q.fifo", group("$.detail.x"), "the event has no value at `$.detail.x`"),
        ("kinesis stream/s", none(), r#""PartitionKey":"e1""#),
        ("kinesis stream/s", key("$.detail.n"), r#""PartitionKey":"1.10""#),
        ("kinesis stream/s", key("$.detail.e"), "must have 1 to 256 characters"),
        ("awsbus event-bus/b", none(), r#"\"n\":1.10"#),
        ("awsbus event-bus/b", none(), r#""Time":60"#),
    ] {
        let text = request(resource, settings, &message()).replace(ID, "ID");
        assert!(text.contains(expected), "{resource}: expected {expected} in {text}");
    }
    // Standard queues and topics refuse a deduplication id.
    assert!(
        !request("sqs q", group("g"), &message()).contains(ID) && !request("sns t", none(), &message()).contains(ID)
    );
}

#[test]
fn the_attributes_of_a_schedule_reach_queues_and_topics() {
    let attribute = |(name, data_type, value): (&str, &str, &'static str)| bascule_targets::adapter::MessageAttribute {
        name: name.to_owned(),
        data_type: data_type.to_owned(),
        value: value.into(),
    };
    let all = [("a", "String.Array", "[1]"), ("b", "Binary", "\0"), ("AWS.SNS.Subject", "String", "a&b")];
    let message = Message { attributes: all.map(attribute).into(), ..message() };
    for (resource, expected) in [
        ("sns t", ".member.1.Subject=a%26b&"),
        ("sns t", "entry.1.Value.DataType=String.Array&"),
        ("sns t", "entry.1.Value.StringValue=%5B1%5D&"),
        ("sns t", "entry.2.Value.BinaryValue=AA%3D%3D"),
        ("sqs q", r#""BinaryValue":"AA==""#),
    ] {
        let text = request(resource, KindSettings::None, &message);
        assert!(text.contains(expected), "{resource}: expected {expected} in {text}");
    }
    assert!(!request("sns t", KindSettings::None, &message).contains("AWS.SNS"));
}

#[test]
fn only_trace_headers_that_aws_accepts_are_passed_on() {
    for resource in ["lambda function:f", "states stateMachine:m", "sqs q", "awsbus event-bus/b", "apigateway a/s/PUT/"]
    {
        for (header, is_passed) in [(TRACE, true), ("Root=1-2-3", false), ("00-5759e988bd862e3f-01", false)] {
            let message = Message { trace_header: Some(header.to_owned()), ..message() };
            assert_eq!(request(resource, KindSettings::None, &message).contains(header), is_passed, "{resource}");
        }
    }
}

#[test]
fn a_trace_context_replaces_a_trace_header_that_aws_would_refuse() {
    let context = TraceContext { trace_id: [1; 16], span_id: [2; 8], flags: 1, state: "a=1".to_owned() };
    for (header, expected) in [("opaque", context.xray()), (TRACE, TRACE.to_owned())] {
        let message = Message { trace_header: Some(header.to_owned()), trace: Some(context.clone()), ..message() };
        for resource in ["sqs q", "sns t", "kinesis stream/s"] {
            let text = request(resource, KindSettings::None, &message);
            assert!(text.contains(&expected), "{resource}: expected {expected} in {text}");
        }
    }
    // Attributes count towards the size of an SNS message.
    for (bytes, has_attribute) in [(1_000, true), (262_144, false)] {
        let message = Message { body: "x".repeat(bytes).into(), trace: Some(context.clone()), ..message() };
        assert_eq!(request("sns t", KindSettings::None, &message).contains("Name=traceparent"), has_attribute);
    }
}

#[test]
fn api_gateway_parameters_cannot_change_the_host_or_leave_the_path() {
    for (resource, value, expected) in [
        ("a1/prod/PUT/orders/*", "x/y", "a1.execute-api PUT /prod/orders/x%2Fy?q=a%26b "),
        ("a1/$default/*/orders", "", "POST /orders?"),
        ("a1/prod/PUT/orders/*", "..", "must not contain"),
        ("a1/prod/PUT/orders/*", "", "a path value is empty"),
        ("a1/prod/PUT/*/*", "x", "more `*` than path values"),
        ("example.com#/prod/PUT/", "", "must end with"),
    ] {
        let pair = |name: &str| vec![(name.to_owned(), "a&b".to_owned())];
        let http = HttpParameters { path_values: vec![value.to_owned()], headers: pair("k"), query: pair("q") };
        let text = request(&format!("apigateway {resource}"), KindSettings::None, &Message { http, ..message() });
        assert!(text.contains(expected), "{resource}: expected {expected} in {text}");
    }
}

#[test]
fn errors_are_classified_by_code_before_status() {
    for (status, code, expected) in [
        (400, "com.amazonaws.sqs#RequestThrottled", "retry THROTTLING"),
        (400, "KMSThrottlingException", "retry THROTTLING"),
        (400, "ProvisionedThroughputExceededException", "retry THROTTLING"),
        (400, "ExecutionLimitExceeded", "retry THROTTLING"),
        (400, "ExpiredTokenException", "retry NO_PERMISSIONS"),
        (400, "InvalidSignatureException", "retry NO_PERMISSIONS"),
        (403, "RequestExpired", "retry NO_PERMISSIONS"),
        (400, "InternalFailureException", "retry ERROR_FROM_TARGET"),
        (409, "ResourceConflictException", "retry ERROR_FROM_TARGET"),
        (502, "KMSAccessDeniedException", "retry ERROR_FROM_TARGET"),
        (503, "AccessDenied", "retry ERROR_FROM_TARGET"),
        (500, "ResourceNotFoundException", "retry ERROR_FROM_TARGET"),
        (400, "RequestAbortedException", "retry ERROR_FROM_TARGET"),
        (404, "", "retry ERROR_FROM_TARGET"),
        (301, "Moved", "retry ERROR_FROM_TARGET"),
        (400, "AccessDeniedException", "refuse NO_PERMISSIONS"),
        (400, "KMSDisabledException", "refuse NO_PERMISSIONS"),
        (400, "ResourceNotFoundException:http://internal/", "refuse NO_RESOURCE"),
        (400, "ValidationException", "refuse INVALID_PARAMETER"),
        (413, "", "refuse INVALID_PARAMETER"),
    ] {
        let body = format!(r#"{{"__type":"{code}"}}"#);
        assert_eq!(read("kinesis stream/s", &reply(status, &body), 1), expected, "{status} {code}");
        let mut by_header = reply(status, "");
        by_header.headers.insert("x-amzn-errortype", code.parse().unwrap());
        assert_eq!(read("lambda function:f", &by_header, 1), expected, "{status} {code}");
    }
    let echo = reply(403, "<Error><Code>SignatureDoesNotMatch</Code><Message>token:hunter2</Message></Error>");
    let rejection = errors::rejection(&echo).unwrap();
    assert!(rejection.is_login);
    assert_eq!(
        rejection.outcome,
        errors::of_call(403, "SignatureDoesNotMatch", "", true).outcome,
        "the message is dropped"
    );
}

#[test]
fn each_entry_gets_its_own_result() {
    let (retry, done) = ("retry ERROR_FROM_TARGET", "Accepted");
    let sqs = r#"{"Successful":[{"Id":"2","MessageId":"m"},{"Id":"3"},{"Id":"9","MessageId":"m"}],
        "Failed":[{"Id":"0","Code":"InvalidMessageContents","SenderFault":true},{"Id":"1","Code":"X","SenderFault":false}]}"#;
    let sns = "<PublishBatchResponse><Failed><member><Id>0</Id><Code>Throttled</Code><SenderFault>true</SenderFault>\
        </member></Failed><Successful>\n<member><MessageId>m</MessageId><Id>2</Id></member></Successful></PublishBatchResponse>\n";
    let records = r#"{"Records":[{"ErrorCode":"InternalFailure"},{"SequenceNumber":"1"},{}]}"#;
    let entries = r#"{"Entries":[{"EventId":"e"},{"ErrorCode":"MalformedDetail"},{"ErrorCode":"New"}]}"#;
    for (resource, status, body, count, expected) in [
        ("sqs q", 200, sqs, 5, vec!["refuse INVALID_PARAMETER", retry, done, retry, retry]),
        ("sns t", 200, sns, 3, vec!["retry THROTTLING", retry, done]),
        ("sns t", 200, &sns[..sns.len() - 9], 3, vec![retry]),
        ("kinesis stream/s", 200, records, 3, vec![retry, done, retry]),
        ("kinesis stream/s", 200, records, 4, vec![retry]),
        ("awsbus event-bus/b", 200, entries, 3, vec![done, "refuse INVALID_PARAMETER", retry]),
        ("states stateMachine:m", 200, r#"{"executionArn":"a"}"#, 1, vec![done]),
        ("states stateMachine:m", 400, r#"{"__type":"ExecutionAlreadyExists"}"#, 1, vec![done]),
        ("lambda function:f", 202, "", 1, vec![done]),
        ("apigateway a/s/PUT/", 201, "", 1, vec![done]),
        ("apigateway a/s/PUT/", 404, r#"{"__type":"Throttling"}"#, 1, vec!["refuse NO_RESOURCE"]),
        ("apigateway a/s/PUT/", 504, "", 1, vec![retry]),
    ] {
        assert_eq!(read(resource, &reply(status, body), count), expected.join(", "), "{resource} {body}");
    }
}

#[test]
fn a_garbled_or_cut_success_is_retried() {
    let all =
        ["lambda function:f", "states stateMachine:m", "sns t", "sqs q", "kinesis stream/s", "awsbus event-bus/b"];
    for resource in all {
        for body in ["", "{}", "[]", "<html>OK</html>", r#"{"Successful":[{"Id":"0","MessageId":"m"}"#] {
            assert_eq!(read(resource, &reply(200, body), 1), "retry ERROR_FROM_TARGET", "{resource} {body}");
        }
    }
    let mut cut = HttpResponse { is_complete: false, ..reply(202, "") };
    for resource in ["lambda function:f", "apigateway a/s/PUT/"] {
        assert_eq!(read(resource, &cut, 1), "retry ERROR_FROM_TARGET", "{resource}");
    }
    cut.headers.insert("content-length", "2000000".parse().unwrap());
    assert_eq!(read("apigateway a/s/PUT/", &cut, 1), "Accepted");
}

#[test]
fn each_partition_has_its_domain() {
    for (region, domain) in [
        ("eu-west-1", "amazonaws.com"),
        ("us-gov-west-1", "amazonaws.com"),
        ("cn-north-1", "amazonaws.com.cn"),
        ("eusc-de-east-1", "amazonaws.eu"),
        ("us-isob-east-1", "sc2s.sgov.gov"),
    ] {
        let arn = Arn::parse("Arn", &format!("arn:aws:sns:{region}:111122223333:t")).unwrap();
        assert_eq!(Endpoint::new(arn.region(), None).url("sns"), format!("https://sns.{region}.{domain}"));
    }
}
