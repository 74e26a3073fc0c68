//! Tests which records each step gives, what they hold, and what happens when the queue or a destination fails.

use bytes::Bytes;
use serde_json::{Value, json};

use bascule_authz::plain_text::PlainOutput;
use bascule_keyring::secret::KeyId;
use bascule_model::arn::Arn;
use bascule_model::id::{DeliveryId, EventId};
use bascule_model::name::AccountId;
use bascule_model::shares::Accounts;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{ControlIndex, Uid};
use bascule_routing::event_text::TextPermit;
use bascule_routing::steps::{Arrival, ArrivalResult, Attempted, EventKey, GaveUp, LetterPlace};
use bascule_statemachine::codec::control::rows::{BusRow, MetaRow, RuleRow, TargetRow};
use bascule_statemachine::codec::control::{self as wire, LogLevel};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, DirectTarget, Origin, OriginKind, Stamp};
use bascule_statemachine::control::state::State;

use super::logged_step::StepKind;
use super::records::RECORD_LIMIT_BYTES;
use super::*;

const BUS: u64 = 1;
const OTHER_BUS: u64 = 2;
const RULE: u64 = 3;
const WEBHOOK: u64 = 4;
const BROKER: u64 = 5;
const PREFIX: &str = "arn:aws:events:us-east-1:000000000011";
const EVENT: EventKey = EventKey { id: EventId([7; 16]), arrival: EventId([7; 16]).arrival(), received: Millis(1_000) };
const DETAIL: &str = "{\"card\":\n\"4111\"}";

struct FixedClock;

impl Clock for FixedClock {
    fn wall(&self) -> Millis {
        Millis(9_000)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

#[derive(Default)]
struct Written {
    files: Vec<Value>,
    otlp: Vec<Value>,
    is_file_broken: bool,
}

impl Outputs for Written {
    fn read_text(&self, _: TextPermit, stored: &str) -> Option<String> {
        Some(stored.to_owned())
    }

    fn lines(&self) -> PlainOutput {
        PlainOutput::DaemonLog
    }

    fn write(&mut self, to: Destination<'_>, _: (&Arc<Bus>, &Arn), records: &[Record]) -> Result<(), String> {
        if matches!(to, Destination::File(_)) && self.is_file_broken {
            return Err("the disk is full".to_owned());
        }
        assert!(records.iter().all(|it| !it.text.contains(['\n', '\r']) && it.text.len() <= RECORD_LIMIT_BYTES));
        let list = if matches!(to, Destination::File(_)) { &mut self.files } else { &mut self.otlp };
        list.extend(records.iter().map(|record| serde_json::from_str::<Value>(&record.text).unwrap()));
        Ok(())
    }
}

fn view(level: LogLevel, is_full: bool, region_only: bool) -> View {
    let (partition, region) = ("aws".to_owned(), "us-east-1".to_owned());
    let cluster = MetaRow { cluster_id: vec![1; 16].into(), account: 11, partition, region, ..MetaRow::default() };
    let mut state = State { cluster: Some(cluster), ..State::default() };
    for (uid, name) in [(BUS, "shop"), (OTHER_BUS, "quiet")] {
        let destinations = Some(wire::LogDestinations { log_group: None, file: true, otlp: true });
        let log = Some(wire::LogConfig { level: level.into(), is_full, destinations, ..Default::default() });
        let (name, key_id) = (name.to_owned(), KeyId::from_random([1; 12]).as_bytes().to_vec().into());
        state.buses.insert(Uid(uid), BusRow { uid, account: 11, name, key_id, region_only, log, ..BusRow::default() });
    }
    let rule = Some(wire::Rule { name: "paid".to_owned(), ..wire::Rule::default() });
    state.rules.insert(Uid(RULE), RuleRow { uid: RULE, bus_uid: BUS, account: 11, rule, ..RuleRow::default() });
    let header = |name: &str, value: &str| wire::Pair { name: name.to_owned(), value: value.to_owned() };
    for (uid, id, arn) in [
        (WEBHOOK, "hook", format!("{PREFIX}:api-destination/hook")),
        (BROKER, "kafka", "arn:aws:bascule:us-east-1:000000000011:target/kafka/k".to_owned()),
    ] {
        let headers = vec![header("X-Key", "hunter2"), header("X-Id", "$.id")];
        let target = Some(wire::Target { id: id.to_owned(), arn, retry_age_s: 60, headers, ..wire::Target::default() });
        state.targets.insert(Uid(uid), TargetRow { uid, rule_uid: RULE, target, ..TargetRow::default() });
    }
    View::of(ControlIndex(1), state)
}

struct Node {
    view: View,
    log: DeliveryLog,
    writer: Writer,
    written: Written,
    had_customer_key: bool,
}

impl Node {
    fn new(level: LogLevel, is_full: bool) -> Self {
        let log = DeliveryLog::new(Arc::new(FixedClock), &opentelemetry::global::meter("test"));
        Self {
            view: view(level, is_full, false),
            log,
            writer: Writer::default(),
            written: Written::default(),
            had_customer_key: false,
        }
    }

    fn arrive(&self, bus: u64, result: ArrivalResult<'_>, detail: &str) {
        let head = r#"{"source":"a\nb","detail-type":"t","time":"1970-01-01T00:00:01Z","resources":["r"],"detail":"#;
        let payload = Payload {
            body: [head, detail, "}"].concat().into(),
            had_customer_key: self.had_customer_key,
            ..Payload::default()
        };
        let origin =
            Origin { account: 22, request_id: "call".to_owned(), ..Origin::of(OriginKind::Put, String::new()) };
        let (bus, payload) = (self.view.bus_by_uid(Uid(bus)).unwrap(), Some(&payload));
        let arrival = Arrival {
            bus,
            event: EVENT,
            origin: &origin,
            result,
            violation: None,
            payload,
            ended: Millis(1_002),
            span: None,
        };
        self.log.read(&self.view, Step::Arrived(&arrival));
    }

    fn attempt(&self, target: u64, attempt: &Attempt, input: &str) {
        let (lane, input) = (self.view.lane(Uid(target)).unwrap(), Bytes::from(input.to_owned()));
        let attempted = Attempted {
            lane,
            event: EVENT,
            attempt,
            input: Some(&input),
            had_customer_key: self.had_customer_key,
            span: None,
        };
        self.log.read(&self.view, Step::Attempted(&attempted));
    }

    fn give_up(&self, target: u64, place: LetterPlace) {
        let (lane, message) = (self.view.lane(Uid(target)).unwrap(), "RabbitMQ answered: its words");
        let gave_up = GaveUp { lane, event: EVENT, attempts: 1, code: "NO_RESOURCE", message, place };
        self.log.read(&self.view, Step::GaveUp(&gave_up));
    }

    /// Writes all that waits, and returns the new records of the file.
    fn records(&mut self) -> Vec<Value> {
        while !self.log.queue.lock().is_empty() {
            self.writer.write_next(&self.log, &self.view, &mut self.written);
        }
        std::mem::take(&mut self.written.files)
    }
}

fn attempt(number: u32, result: AttemptResult, code: &str) -> Attempt {
    let (result, code, message) = (result.into(), code.to_owned(), "RabbitMQ answered: its words".to_owned());
    Attempt { number, result, code, message, started_ms: 1_010, took_ms: 5, http_status: 404, ..Attempt::default() }
}

fn stamp() -> Stamp {
    let direct = [DirectTarget { target: WEBHOOK, queue: 9, rule: RULE }].into();
    Stamp { control_index: 1, rules: [RULE].into(), direct, ..Stamp::default() }
}

#[test]
fn each_step_gives_the_message_types_of_its_level() {
    use AttemptResult::{Delivered, Denied, Failed, Refused, Undecryptable};
    type Act = Box<dyn Fn(&Node)>;
    let tried = |number, result, code: &'static str| -> Act {
        Box::new(move |node| node.attempt(WEBHOOK, &attempt(number, result, code), ""))
    };
    let arrived = |result: ArrivalResult<'static>| -> Act { Box::new(move |node| node.arrive(BUS, result, "{}")) };
    // Each type follows the first letter of its level. `_` stands for `INVOCATION_`.
    let unmatched = "T:EVENT_RECEIPT I:EVENT_INGEST_SUCCESS T:RULE_MATCH_START I:NO_STANDARD_RULES_MATCHED";
    let rows: [(Act, &str); 14] = [
        (
            Box::new(|node| node.arrive(BUS, ArrivalResult::Stored(&stamp()), "{}")),
            "T:EVENT_RECEIPT I:EVENT_INGEST_SUCCESS T:RULE_MATCH_START I:RULE_MATCH",
        ),
        (arrived(ArrivalResult::Unmatched), unmatched),
        (Box::new(|node| node.arrive(BUS, ArrivalResult::Stored(&Stamp::default()), "{}")), unmatched),
        (arrived(ArrivalResult::Refused { code: "c", message: "m" }), "T:EVENT_RECEIPT E:EVENT_INGEST_FAILURE"),
        (tried(1, Delivered, ""), "I:_START T:_ATTEMPT_START T:_ATTEMPT_SUCCESS I:_SUCCESS"),
        (tried(2, Delivered, ""), "T:_ATTEMPT_START T:_ATTEMPT_SUCCESS I:_SUCCESS"),
        (tried(1, Failed, "TIMEOUT"), "I:_START T:_ATTEMPT_START E:_ATTEMPT_RETRYABLE_FAILURE"),
        (tried(2, Failed, "THROTTLING"), "T:_ATTEMPT_START E:_ATTEMPT_THROTTLE"),
        (tried(1, Refused, "NO_RESOURCE"), "I:_START T:_ATTEMPT_START E:_ATTEMPT_PERMANENT_FAILURE"),
        (tried(1, Denied, "NO_PERMISSIONS"), "T:_ATTEMPT_START E:_ATTEMPT_RETRYABLE_FAILURE"),
        (tried(1, Undecryptable, ""), "T:_ATTEMPT_START E:_ATTEMPT_PERMANENT_FAILURE"),
        (Box::new(|node| node.give_up(WEBHOOK, LetterPlace::Queue)), "E:_DLQ E:_FAILURE"),
        (Box::new(|node| node.give_up(WEBHOOK, LetterPlace::Bus)), "E:_FAILURE"),
        (
            Box::new(|node| node.log.read(&node.view, Step::Throttled(node.view.lane(Uid(WEBHOOK)).unwrap()))),
            "E:_THROTTLE_START",
        ),
    ];
    let name = |record: &Value| {
        let [level, message_type] = ["log_level", "message_type"].map(|field| record[field].as_str().unwrap());
        format!("{}:{}", &level[..1], message_type.replace("INVOCATION", ""))
    };
    for (level, letters) in
        [(LogLevel::Off, ""), (LogLevel::Error, "E"), (LogLevel::Info, "EI"), (LogLevel::Trace, "EIT")]
    {
        for (act, types) in &rows {
            let mut node = Node::new(level, false);
            act(&node);
            let expected: Vec<&str> = types.split_whitespace().filter(|it| letters.contains(&it[..1])).collect();
            assert_eq!(node.records().iter().map(name).collect::<Vec<_>>(), expected, "{level:?}: {types}");
        }
    }
}

#[test]
fn records_have_the_fields_of_eventbridge() {
    let mut node = Node::new(LogLevel::Info, true);
    node.arrive(BUS, ArrivalResult::Stored(&stamp()), DETAIL);
    node.attempt(WEBHOOK, &attempt(1, AttemptResult::Refused, "NO_RESOURCE"), "sent");
    let [ingest, matched, _, _]: [Value; 4] = node.records().try_into().unwrap();
    let (id, bus, rule) =
        (EVENT.id.to_string(), format!("{PREFIX}:event-bus/shop"), format!("{PREFIX}:rule/shop/paid"));
    let expected = json!({"resource_arn": bus, "request_id": "call", "event_id": id, "message_timestamp_ms": 1_002,
        "message_type": "EVENT_INGEST_SUCCESS", "log_level": "INFO",
        "details": {"caller_account_id": "000000000022", "source_time_ms": 1_000, "source": "a\nb", "detail_type": "t",
            "resources": ["r"], "event_detail": DETAIL}});
    assert_eq!(ingest, expected);
    let ids = [WEBHOOK, BROKER].map(|target| DeliveryId::of(EVENT.arrival, Uid(target)).to_string());
    assert_eq!([&matched["details"]["rule_arn"], &matched["details"]["invocation_ids"]], [&json!(rule), &json!(ids)]);

    // The end of a delivery comes later than its last attempt.
    node.give_up(WEBHOOK, LetterPlace::Bus);
    let mut failure = node.records().remove(0);
    let properties = failure["details"].as_object_mut().unwrap().remove("target_properties").unwrap();
    let expected = json!({"resource_arn": bus, "event_id": id, "invocation_id": ids[0], "message_timestamp_ms": 9_000,
        "message_type": "INVOCATION_FAILURE", "log_level": "ERROR",
        "details": {"rule_arn": rule, "target_arn": format!("{PREFIX}:api-destination/hook"), "target_id": "hook",
            "target_input": "sent", "total_attempts": 1, "final_invocation_status": "NO_RESOURCE", "dead_letter": "BUS",
            "ingestion_to_start_latency_ms": 10, "ingestion_to_complete_latency_ms": 15, "target_duration_ms": 5},
        "error": {"error_message": "RabbitMQ answered: its words", "aws_service": "events", "http_status_code": 404}});
    assert_eq!(failure, expected);
    let properties: Value = serde_json::from_str(properties.as_str().unwrap()).unwrap();
    assert_eq!(properties["HttpParameters"]["HeaderParameters"], json!({"X-Key": "***", "X-Id": "$.id"}));
}

#[test]
fn content_needs_full_both_then_and_now_and_stays_in_the_region() {
    for (was_full, is_full, region_only, in_file, in_otlp) in [
        (false, false, false, false, false),
        (true, true, false, true, true),
        (true, true, true, true, false),
        (false, false, true, false, false),
        (true, false, false, false, false),
        (false, true, false, false, false),
    ] {
        let mut node = Node::new(LogLevel::Trace, was_full);
        node.arrive(BUS, ArrivalResult::Stored(&stamp()), DETAIL);
        node.attempt(BROKER, &attempt(1, AttemptResult::Refused, "NO_RESOURCE"), "what was sent");
        node.give_up(BROKER, LetterPlace::Queue);
        node.view = view(LogLevel::Trace, is_full, region_only);
        let (files, otlp) = (node.records(), node.written.otlp);
        assert_eq!((files.len(), otlp.len()), (9, 9));
        let has_resources = [&files, &otlp].map(|records| records[0]["details"]["resources"].is_array());
        assert_eq!(has_resources, [true, !region_only]);
        for (records, expected) in [(files, in_file), (otlp, in_otlp)] {
            let text = Value::from(records).to_string();
            let found = ["4111", "what was sent", "X-Key", "its words"].map(|content| text.contains(content));
            assert_eq!(found, [expected; 4], "{was_full} {is_full} {region_only}: {text}");
        }
    }
}

#[test]
fn a_large_record_loses_whole_fields() {
    // Escaping doubles the size of a quotation mark.
    let (fits, too_large) = ("x".repeat(600_000), "\\\"".repeat(300_000));
    for (text, expected) in
        [(fits, [Value::Null, Value::Null]), (too_large, [json!(["event_detail"]), json!(["target_input"])])]
    {
        let mut node = Node::new(LogLevel::Info, true);
        node.arrive(BUS, ArrivalResult::Unmatched, &format!("{{\"a\":\"{text}\"}}"));
        node.attempt(WEBHOOK, &attempt(2, AttemptResult::Delivered, ""), &text);
        let [ingest, _, success]: [Value; 3] = node.records().try_into().unwrap();
        assert_eq!([&ingest["dropped_fields"], &success["dropped_fields"]], expected.each_ref());
        assert!(ingest["details"]["source"].is_string() && success["details"]["target_properties"].is_string());
    }
}

#[test]
fn a_busy_bus_loses_only_its_own_steps_and_its_log_says_so() {
    let mut node = Node::new(LogLevel::Error, false);
    *node.log.queue.lock() = Queue::new(2 << 20);
    let refused = ArrivalResult::Refused { code: "c", message: "m" };
    (0..3_000).for_each(|_| node.arrive(BUS, refused, "{}"));
    node.arrive(OTHER_BUS, refused, "{}");
    let records = node.records();
    let quiet = records.iter().position(|it| it["resource_arn"] == format!("{PREFIX}:event-bus/quiet")).unwrap();
    assert!(quiet < records.len() / 2, "the quiet bus waited for {quiet} of {} records", records.len());
    assert_eq!(records[quiet]["message_type"], "EVENT_INGEST_FAILURE");
    let note = records.iter().find(|it| it["message_type"] == "LOG_RECORDS_DROPPED").unwrap();
    let dropped = 3_000 - (records.len() - 2);
    assert_eq!(note["details"], json!({"dropped_steps": dropped, "reason": "QUEUE_FULL"}));
}

#[test]
fn an_account_with_many_buses_leaves_room_for_another() {
    let [busy, quiet] = [11, 22].map(|number| AccountId::from_number(number).unwrap());
    let view = view(LogLevel::Error, false, false);
    let bus = |uid, account| Arc::new(Bus { uid: Uid(uid), account, ..Bus::clone(view.bus_by_uid(Uid(BUS)).unwrap()) });
    let step = || LoggedStep {
        level: bascule_model::delivery_log::LogLevel::Error,
        is_full: false,
        has_customer_key: false,
        time: Millis(0),
        trace: None,
        whole_error: None,
        kind: StepKind::Gap(1, ""),
    };
    let (mut queue, accounts) = (Queue::new(100 * step().size_bytes()), Accounts { count: 2, management: busy });
    assert_eq!((0..200).filter(|uid| queue.push(&bus(*uid, busy), step(), accounts)).count(), 75);
    assert!(queue.push(&bus(200, quiet), step(), accounts));
    let served = std::iter::from_fn(|| queue.take()).map(|batch| batch.bus.uid.0);
    assert!(served.eq([0, 200].into_iter().chain(1..200)));
}

#[test]
fn a_destination_that_works_again_is_told_what_it_missed() {
    let (mut node, refused) = (Node::new(LogLevel::Error, false), ArrivalResult::Refused { code: "c", message: "m" });
    let note = json!({"dropped_steps": 2, "reason": "WRITE_FAILED"});
    for (is_broken, count, has_note) in [(true, 0, false), (true, 0, false), (false, 2, true), (false, 1, false)] {
        node.written.is_file_broken = is_broken;
        node.arrive(BUS, refused, "{}");
        let records = node.records();
        assert_eq!((records.len(), records.iter().any(|it| it["details"] == note)), (count, has_note), "{records:?}");
    }
    assert_eq!(node.written.otlp.len(), 4);
}

#[test]
fn the_collector_gets_no_event_that_had_a_customer_managed_key() {
    let mut node = Node::new(LogLevel::Trace, true);
    Arc::make_mut(node.view.cluster.as_mut().unwrap()).level = 3;
    for (had_customer_key, text) in [(true, "secret"), (false, "ordinary")] {
        node.had_customer_key = had_customer_key;
        node.arrive(BUS, ArrivalResult::Refused { code: "c", message: "m" }, &json!({"a": text}).to_string());
        node.attempt(BROKER, &attempt(1, AttemptResult::Refused, "c"), text);
        node.give_up(BROKER, LetterPlace::Queue);
    }
    let (files, otlp) = (node.records(), node.written.otlp);
    assert_eq!(files.len(), otlp.len());
    for (records, expected) in [(files, [true, true]), (otlp, [false, true])] {
        let text = Value::from(records).to_string();
        assert_eq!(["secret", "ordinary"].map(|content| text.contains(content)), expected, "{text}");
    }
}
