//! Tests of the source against a server that they play by hand, in virtual time.

use std::time::Duration;

use bytes::BytesMut;
use serde_json::json;

use bascule_targets::source::{Content, RECORD_LIMIT_BYTES, Record};

use super::decoder::{Decoder, Incoming};
use super::*;
use crate::consumer::tests::{Broker, check_mutations, fetch, fields, handles, shown};
use crate::rabbitmq::reply::{BODY, FRAME_LIMIT_BYTES, HEADER, HEARTBEAT, METHOD};
use crate::rabbitmq::request::Fields;
use crate::tests::pass;

const NO_PROPERTIES: &[u8] = &[0, 0];

fn origin() -> Origin {
    Origin { name: "amqp://a:5672".to_owned(), queue: "q".to_owned(), key: "q::/".to_owned(), connection: 10 }
}

fn frame(kind: u8, channel: u16, fields: &Fields) -> Vec<u8> {
    let mut output = BytesMut::new();
    fields.write(&mut output, kind, channel);
    output.to_vec()
}

fn counted(count: u32) -> Vec<u8> {
    frame(METHOD, 1, &Fields::method(50, 11).short("q").raw(&count.to_be_bytes()).raw(&[0; 4]))
}

fn closed(channel: u16, code: u16, text: &str) -> Vec<u8> {
    let method = if channel == 0 { Fields::method(10, 50) } else { Fields::method(20, 40) };
    frame(METHOD, channel, &method.raw(&code.to_be_bytes()).short(text).raw(&[0; 4]))
}

/// The frames of a message before its body.
fn announced(tag: u64, properties: &[u8], size: u64) -> Vec<u8> {
    let deliver = Fields::method(60, 60).short("c").raw(&tag.to_be_bytes()).raw(&[0]).short("").short("q");
    let header = Fields::default().raw(&[0, 60, 0, 0]).raw(&size.to_be_bytes()).raw(properties);
    [frame(METHOD, 1, &deliver), frame(HEADER, 1, &header)].concat()
}

fn message(tag: u64, properties: &[u8], body: &[u8]) -> Vec<u8> {
    let mut frames = vec![announced(tag, properties, body.len() as u64)];
    frames.extend(body.chunks(100_000).map(|part| frame(BODY, 1, &Fields::default().raw(part))));
    frames.concat()
}

fn ack(tag: u64, multiple: u8) -> Vec<u8> {
    frame(METHOD, 1, &Fields::method(60, 80).raw(&tag.to_be_bytes()).raw(&[multiple]))
}

fn long(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// Properties with one header, `h`.
fn with_header(value: &[u8]) -> Vec<u8> {
    [&[0x20, 0], &long(&[b"\x01h", value].concat())[..]].concat()
}

fn all_properties() -> Vec<u8> {
    let headers = long(b"\x01aS\0\0\0\x02hi\x01bA\0\0\0\x07F\0\0\0\0t\x01");
    let later = b"\x02\x05\x01c\x01r\x0560000\x02id\0\0\0\0\0\0\x07\xe5\x01t\x01u\x01a\x01k";
    [b"\xff\xfc\x0atext/plain\x04gzip", &headers[..], later].concat()
}

fn record(properties: &[u8], body: &[u8]) -> Record {
    let decoded = Decoder::default().decode(&mut message(1, properties, body)[..].into());
    let Ok(Some(Incoming::Delivery(delivery))) = decoded else { panic!("{decoded:?}") };
    record::of(&origin(), delivery)
}

/// The prefetch in the first frame of `sent`, which must be `basic.qos`.
fn prefetch(sent: &[u8]) -> Option<u16> {
    (sent.get(7..11)? == [0, 60, 0, 10]).then(|| u16::from_be_bytes([sent[15], sent[16]]))
}

/// Returns a source that has subscribed.
async fn start() -> (Broker, Box<dyn Source>) {
    let (mut broker, source) = Broker::start(Consuming::new(origin()), &counted(7)).await.unwrap();
    assert!(broker.received().await.is_empty(), "it does not subscribe before a fetch");
    fetch(&*source, &[]).await.unwrap();
    assert_eq!(prefetch(&broker.received().await), Some(50));
    (broker, source)
}

#[test]
fn a_rabbitmq_record_has_the_shape_of_aws() {
    let expected = json!({
        "eventSource": "aws:rmq", "eventSourceArn": "amqp://a:5672", "eventSourceKey": "q::/", "redelivered": false,
        "basicProperties": {
            "contentType": "text/plain", "contentEncoding": "gzip", "deliveryMode": 2, "priority": 5,
            "headers": {"a": {"bytes": [104, 105]}, "b": [{}, true]}, "correlationId": "c", "replyTo": "r",
            "expiration": "60000", "messageId": "id", "timestamp": "Jan 1, 1970, 12:33:41 AM", "type": "t",
            "userId": "u", "appId": "a", "clusterId": "k", "bodySize": 2,
        },
    });
    assert_eq!(fields(&record(&all_properties(), b"{}")), expected);
}

#[test]
fn each_type_of_rabbitmq_header_is_read_to_a_bounded_depth() {
    let nested = |levels: usize| (0..levels).fold(b"V".to_vec(), |inner, _| [b"A", &long(&inner)[..]].concat());
    let rows: [(&[u8], _); 16] = [
        (b"b\xff", Some(json!(-1))),
        (b"B\xff", Some(json!(255))),
        (b"s\xff\xfe", Some(json!(-2))),
        (b"u\xff\xfe", Some(json!(65_534))),
        (b"I\xff\xff\xff\xfd", Some(json!(-3))),
        (b"l\0\0\0\x01\0\0\0\0", Some(json!(1_u64 << 32))),
        (b"f\x3f\xc0\0\0", Some(json!(1.5))),
        (b"d\x7f\xf8\0\0\0\0\0\0", Some(json!(null))),
        (b"D\x02\0\0\0\x7d", Some(json!(1.25))),
        (b"T\0\0\0\0\x65\x53\xf1\x00", Some(json!("Nov 14, 2023, 10:13:20 PM"))),
        (b"T\xff\xff\xff\xff\xff\xff\xff\xff", Some(json!(null))),
        (&nested(15), Some((0..15).fold(json!(null), |inner, _| json!([inner])))),
        (&nested(16), None),
        (&nested(5_000), None),
        (b"S\xff\xff\xff\xff", None),
        (b"?", None),
    ];
    for (value, expected) in rows {
        let record = record(&with_header(value), b"");
        let is_read = matches!(record.content, Content::Read { .. });
        assert_eq!(is_read.then(|| fields(&record)["basicProperties"]["headers"]["h"].clone()), expected, "{value:?}");
    }
}

#[test]
fn a_rabbitmq_identity_needs_an_id_and_depends_on_the_body() {
    let identity = |properties: &[u8], body: &[u8]| record(properties, body).identity;
    assert_eq!([identity(NO_PROPERTIES, b"a"), identity(b"\0\x80\0", b"a")], [None, None]);
    let first = identity(b"\0\x80\x01x", b"a");
    assert!(first.is_some());
    assert_eq!(first, identity(b"\x10\x80\x02\x01x", b"a"));
    assert_ne!(first, identity(b"\0\x80\x01x", b"b"));
    assert_ne!(first, identity(b"\0\x80\x01y", b"a"));
}

#[tokio::test(start_paused = true)]
async fn no_rabbitmq_acknowledgement_covers_a_released_message() {
    let (mut broker, source) = start().await;
    broker.send([1, 2, 3, 4, 5].map(|tag| message(tag, NO_PROPERTIES, b"x")).concat()).await;
    let open = handles(&fetch(&*source, &[]).await.unwrap());
    source.release(&open[2..3]).await.unwrap();
    source.confirm(&[open[3], open[1], open[0]]).await.unwrap();
    assert_eq!(broker.received().await, [ack(2, 1), ack(4, 0)].concat());
    assert_eq!(shown(&fetch(&*source, &["q-0000000a-3"]).await.unwrap()), "");
    let again = fetch(&*source, &[]).await.unwrap();
    assert_eq!(shown(&again), "q-0000000a-3=x");
    source.confirm(&handles(&again)).await.unwrap();
    assert_eq!(broker.received().await, ack(3, 1));
    let answer = async {
        broker.received().await;
        broker.send(counted(9)).await;
    };
    assert_eq!(tokio::join!(source.backlog(), answer).0.unwrap().records, 10);
    drop(source);
    assert_eq!(broker.received().await, closed(0, 200, ""));
}

#[tokio::test(start_paused = true)]
async fn a_large_rabbitmq_message_is_read_past() {
    let (mut broker, source) = start().await;
    let large_header = with_header(&[b"S", &long(&[7; FRAME_LIMIT_BYTES])[..]].concat());
    broker.send(message(1, NO_PROPERTIES, &vec![7; RECORD_LIMIT_BYTES + 1])).await;
    broker.send([message(2, &large_header, b"x"), message(3, NO_PROPERTIES, b"")].concat()).await;
    broker.received().await;
    assert_eq!(shown(&fetch(&*source, &[]).await.unwrap()), "q-0000000a-1=? q-0000000a-2=? q-0000000a-3=");
}

#[tokio::test(start_paused = true)]
async fn the_rabbitmq_prefetch_grows_only_as_far_as_its_messages_fit() {
    for (size, expected) in [(10, Some(1_950)), (100_000, Some(280)), (RECORD_LIMIT_BYTES, None)] {
        let (mut broker, _source) = start().await;
        for tag in 1..=50 {
            broker.send(message(tag, NO_PROPERTIES, &vec![7; if tag == 9 { size } else { 1 }])).await;
        }
        assert_eq!(prefetch(&broker.received().await), expected, "{size}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_rabbitmq_source_stops_reading_but_still_answers() {
    let (mut broker, source) = start().await;
    let (body, mut tag) = (vec![7; RECORD_LIMIT_BYTES], 1);
    while tokio::time::timeout(Duration::from_secs(60), broker.send(message(tag, NO_PROPERTIES, &body))).await.is_ok() {
        tag += 1;
        assert!(tag <= 65, "it reads without a limit");
    }
    assert!(broker.received().await.starts_with(&frame(HEARTBEAT, 0, &Fields::default())));
    assert_eq!(source.backlog().await.unwrap().records, 7);
    let open = fetch(&*source, &[]).await.unwrap();
    source.confirm(&handles(&open)).await.unwrap();
    assert!(broker.received().await.ends_with(&ack(4, 1)));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_rabbitmq_subscription_is_explained() {
    let part = |bytes: &[u8]| frame(BODY, 1, &Fields::default().raw(bytes));
    for (sent, expected) in [
        (frame(METHOD, 1, &Fields::method(60, 30).short("c").raw(&[1])), "queue `q` was deleted"),
        (closed(1, 404, "no queue"), "no queue. Create queue `q`"),
        (closed(1, 403, "refused"), "the permission `read`"),
        (closed(1, 406, "delivery acknowledgement on channel 1 timed out"), "`consumer-timeout`"),
        (closed(0, 320, "shutdown"), "closed the connection: shutdown"),
        (Vec::new(), "has sent nothing for 30 seconds"),
        ([announced(1, NO_PROPERTIES, u64::MAX), part(b"x")].concat(), "has sent nothing"),
        ([announced(1, NO_PROPERTIES, 1), part(b"xx")].concat(), "larger than its header says"),
        ([announced(1, NO_PROPERTIES, 1), message(2, NO_PROPERTIES, b"")].concat(), "out of order"),
        (message(2, NO_PROPERTIES, b""), "out of order"),
        (vec![BODY, 0, 1, 0xff, 0xff, 0xff, 0xff], "larger than 128 KiB"),
    ] {
        let (mut broker, source) = start().await;
        broker.send(sent).await;
        pass(31_000).await;
        let error = fetch(&*source, &[]).await.err().unwrap().0;
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn mutated_rabbitmq_deliveries_are_decoded_or_refused() {
    let heartbeat = frame(HEARTBEAT, 0, &Fields::default());
    let valid = [message(1, &all_properties(), b"{}"), heartbeat, message(2, NO_PROPERTIES, b""), counted(1)].concat();
    for incoming in check_mutations(&valid, Decoder::decode) {
        if let Incoming::Delivery(delivery) = incoming
            && let record @ Record { content: Content::Read { .. }, .. } = record::of(&origin(), delivery)
        {
            assert!(fields(&record).is_object());
        }
    }
}
