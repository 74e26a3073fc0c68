//! Tests of how the source reads replies, and of what it remembers between calls.

use serde_json::Value;

use bascule_egress::HttpResponse;
use bascule_model::time::{BootMillis, Millis};
use bascule_targets::source::RECORD_LIMIT_BYTES;

use super::*;
use crate::consumer::tests::{fields, handles, mutations, shown};

fn origin(is_fifo: bool) -> Origin {
    Origin { arn: "arn:q".to_owned(), region: "eu-north-1".to_owned(), is_fifo }
}

fn message(id: &str, group: &str) -> Value {
    json!({
        "MessageId": id, "ReceiptHandle": format!("receipt-{id}"), "Body": "x", "MD5OfBody": "m",
        "Attributes": {"SentTimestamp": "12", "MessageGroupId": group},
        "MessageAttributes": {"a": {"DataType": "String", "StringValue": "v"}},
    })
}

fn with(member: &str, value: Value) -> Value {
    let mut message = message("1", "g");
    message[member] = value;
    message
}

fn read(messages: &[Value], is_fifo: bool) -> SourceResult<Vec<(Record, String)>> {
    record::all(json!({"Messages": messages}).to_string().as_bytes(), 10, &origin(is_fifo))
}

#[test]
fn an_sqs_record_has_the_shape_of_aws_without_a_receipt_handle() {
    let expected = json!({
        "messageId": "1", "receiptHandle": "", "attributes": {"SentTimestamp": "12", "MessageGroupId": "g"},
        "messageAttributes":
            {"a": {"stringValue": "v", "stringListValues": [], "binaryListValues": [], "dataType": "String"}},
        "md5OfBody": "m", "eventSource": "aws:sqs", "eventSourceARN": "arn:q", "awsRegion": "eu-north-1",
    });
    for (is_fifo, group, key) in [(false, "1", None), (true, "g", Some("g"))] {
        let (record, _) = read(&[message("1", "g")], is_fifo).unwrap().remove(0);
        assert_eq!(fields(&record), expected);
        assert_eq!((record.group.as_str(), record.key.as_deref()), (group, key));
        assert_eq!((record.identity.as_deref(), record.created), (Some("1"), Some(Millis(12))));
    }
}

#[test]
fn an_sqs_reply_is_read_or_refused() {
    for (messages, expected) in [
        (Vec::new(), Some("")),
        (vec![with("Body", "x".repeat(RECORD_LIMIT_BYTES + 1).into()), message("2", "g")], Some("1=? 2=x")),
        (vec![with("MessageAttributes", Value::Null)], Some("1=x")),
        (vec![with("Attributes", json!({}))], None),
        (vec![with("MessageId", "".into())], None),
        (vec![with("ReceiptHandle", Value::Null)], None),
        (vec![message("1", "g"); 11], None),
    ] {
        let records = read(&messages, true).ok().map(|all| all.into_iter().map(|it| it.0).collect::<Vec<_>>());
        assert_eq!(records.as_deref().map(shown).as_deref(), expected);
    }
    for bytes in mutations(json!({"Messages": [message("1", "g")]}).to_string().as_bytes()) {
        for (record, _) in record::all(&bytes, 10, &origin(true)).unwrap_or_default() {
            assert!(fields(&record).is_object());
        }
    }
}

#[test]
fn an_sqs_error_names_its_code_and_the_remedy_but_not_its_message() {
    for (status, code, expected) in [
        (403, "AccessDenied", "403 AccessDenied. Allow the connection's credentials `sqs:ReceiveMessage`"),
        (400, "QueueDoesNotExist", "Create the queue"),
        (403, "InvalidSignatureException", "credentials and the node's clock"),
        (400, "KmsDisabled", "the queue's key"),
        (400, "RequestThrottled", "quotas"),
        (502, "", "with 502. Check the service"),
    ] {
        let body = json!({"__type": code, "message": "secret"}).to_string().into();
        let reply =
            HttpResponse { status, headers: Default::default(), trailers: Default::default(), body, is_complete: true };
        let error = calls::body("ReceiveMessage", reply).unwrap_err().0;
        assert!(error.contains(expected) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn an_sqs_message_is_deleted_only_if_the_reply_says_so() {
    for (reply, expected) in [
        (r#"{"Successful":[{"Id":"1"},{"Id":"0"}]}"#, true),
        (r#"{"Successful":[{"Id":"0"}],"Failed":[{"Id":"1","Code":"InternalError"}]}"#, false),
        (r#"{"Successful":[{"Id":"0"},{"Id":"0"}]}"#, false),
        ("{}", false),
        ("<html>", false),
    ] {
        assert_eq!(calls::all_deleted(reply.as_bytes(), 2).is_ok(), expected, "{reply}");
    }
}

#[test]
fn an_open_sqs_message_is_renewed_and_not_returned_twice() {
    let mut in_flight = InFlight::default();
    in_flight.add(read(&[message("1", "g")], false).unwrap(), BootMillis(0), 2_000);
    let open = in_flight.take(10, BootMillis(0));
    in_flight.add(read(&[with("ReceiptHandle", "new".into())], false).unwrap(), BootMillis(0), 2_000);
    assert!(in_flight.take(10, BootMillis(0)).is_empty());
    assert_eq!([999, 1_000, 1_999, 2_000].map(|ms| in_flight.renew(BootMillis(ms), 2_000).len()), [0, 1, 0, 1]);
    assert_eq!(in_flight.remove(&handles(&open)), ["new"]);
    assert!(in_flight.renew(BootMillis(9_000), 2_000).is_empty());
}

#[test]
fn a_waiting_sqs_message_does_not_overtake_its_group_or_outlive_its_time() {
    let all = || read(&[message("1", "a"), message("2", "a"), message("3", "b"), message("4", "c")], true).unwrap();
    let mut in_flight = InFlight::default();
    in_flight.add(all(), BootMillis(0), 2_000);
    let first = in_flight.take(1, BootMillis(0));
    in_flight.forget(&handles(&first));
    assert_eq!(shown(&in_flight.take(1, BootMillis(0))), "3=x");
    assert_eq!(shown(&in_flight.take(10, BootMillis(2_000))), "");
    in_flight.add(all(), BootMillis(2_000), 2_000);
    assert_eq!(shown(&in_flight.take(10, BootMillis(2_000))), "1=x 2=x 4=x");
}

#[test]
fn only_a_busy_sqs_queue_gets_several_receives_at_once() {
    assert_eq!([sizes(3, 4), sizes(25, 4), sizes(100, 2)], [vec![3], vec![10, 10, 5], vec![10, 10]]);
    for (calls, messages, bytes, expected) in
        [(0, 0, 0, 1), (1, 9, 90, 1), (1, 10, 90, 2), (8, 10, 90, 10), (8, 1, 90, 1), (8, 10, 2_000_000, 2)]
    {
        assert_eq!(next_receives(&vec![Received { messages, bytes }; calls]), expected, "{calls} {messages} {bytes}");
    }
}
