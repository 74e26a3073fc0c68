//! Gives every reason a situation of its own, and generates their table in the manual.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bascule_api::v1::{Diagnosis, DiagnosisReason as Reason, EventOutcome};
use bascule_ingress::ports::history::{ExplainQuery, QueueRights};
use bascule_keyring::secret::KeyId;
use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, NodeId, Uid};
use bascule_statemachine::codec::control::rows::{BusRow, MetaRow, QueueRow, RuleRow, TargetRow};
use bascule_statemachine::codec::control::{Queue, Rule, RuleState, Target};
use bascule_statemachine::codec::shard::{
    Attempt, AttemptResult, Attribute, DetachReason, FinalStatus, Origin, OriginKind, Stamp, ViolationStamp,
};
use bascule_statemachine::control::state::State;
use bascule_statemachine::ports::query::{LastAttempts, TargetBacklog};
use bascule_statemachine::shard::message_steps::{MessageSteps, StepKind};
use bascule_view::View;

use super::answer::{Facts, answer};
use super::live::{Leader, Live};
use super::reasons::{Names, REASONS};
use crate::query::NoPayload;
use crate::record::{Coverage, EndRecord, EventRecord, MessageRecord, TargetName};

const EVENT: &str = r#"{"source":"shop","detail-type":"Placed","detail":{"card":"4111"}}"#;
const MATCHES: &str = r#"{"source":["shop"]}"#;
const QUEUE: &str = "arn:aws:sqs:us-east-1:000000000011:q";
const RULE: Uid = Uid(10);
const TARGET: Uid = Uid(11);

/// The bus `shop`, whose rule `paid` has the target `billing`, and an event that is pending for it.
struct Case {
    state: State,
    records: Vec<EventRecord>,
    coverage: Coverage,
    content: Result<String, NoPayload>,
    live: Live,
    rule: Option<String>,
    shows_content: bool,
}

impl Case {
    fn new() -> Self {
        let (partition, region) = ("aws".to_owned(), "us-east-1".to_owned());
        let cluster = MetaRow { cluster_id: vec![1; 16].into(), account: 11, partition, region, ..MetaRow::default() };
        let mut state = State { cluster: Some(cluster), ..State::default() };
        for (uid, name) in [(1, "shop"), (2, "other")] {
            let (name, key_id) = (name.to_owned(), KeyId::from_random([1; 12]).as_bytes().to_vec().into());
            state.buses.insert(Uid(uid), BusRow { uid, account: 11, name, key_id, ..BusRow::default() });
        }
        let (rule_name, target_id, target_arn) = ("paid".to_owned(), "billing".to_owned(), QUEUE.to_owned());
        let record = EventRecord {
            control_index: 5,
            stamp: Some(Stamp { rules: [RULE.0].into(), ..Stamp::default() }),
            targets: vec![TargetName { uid: TARGET.0, rule_uid: RULE.0, rule_name, target_id, target_arn }],
            ..EventRecord::default()
        };
        let coverage = Coverage { since_ms: 1_000, ..Coverage::default() };
        let (records, content, live) = (vec![record], Ok(EVENT.to_owned()), Live::default());
        let mut case = Self { state, records, coverage, content, live, rule: None, shows_content: true };
        case.add_rule(RULE.0, 1, "paid", MATCHES);
        case
    }

    /// Its target's uid is the next one.
    fn add_rule(&mut self, uid: u64, bus_uid: u64, name: &str, pattern: &str) {
        let (name, pattern, state) = (name.to_owned(), pattern.to_owned(), RuleState::Enabled.into());
        let rule = Some(Rule { name, pattern, state, ..Rule::default() });
        self.state.rules.insert(Uid(uid), RuleRow { uid, bus_uid, rule, ..RuleRow::default() });
        let target = Target { id: "billing".to_owned(), arn: QUEUE.to_owned(), retry_age_s: 60, ..Target::default() };
        let row = TargetRow { uid: uid + 1, rule_uid: uid, target: Some(target), ..TargetRow::default() };
        self.state.targets.insert(Uid(uid + 1), row);
    }

    fn rule(&mut self) -> &mut RuleRow {
        self.state.rules.get_mut(&RULE).unwrap()
    }

    fn unmatched(&mut self) -> &mut Self {
        self.records[0] = EventRecord { control_index: 5, ..EventRecord::default() };
        self
    }

    fn origin(&mut self, kind: OriginKind) {
        self.records[0].origin = Some(Origin::of(kind, String::new()));
    }

    fn attempt(&mut self, result: AttemptResult, code: &str) {
        let (result, code) = (result.into(), code.to_owned());
        self.records[0].attempts.push(Attempt { target: TARGET.0, number: 1, result, code, ..Attempt::default() });
    }

    fn end(&mut self, status: FinalStatus, reason: &str) -> &mut EndRecord {
        let end = EndRecord { target: TARGET.0, status: status.into(), reason: reason.into(), ..EndRecord::default() };
        let ends = &mut self.records.last_mut().unwrap().ends;
        ends.push(end);
        ends.last_mut().unwrap()
    }

    fn letter(&mut self, code: &str, exhausted: &str) {
        let attribute = Attribute { name: "EXHAUSTED_RETRY_CONDITION".to_owned(), value: exhausted.to_owned() };
        self.end(FinalStatus::DeadLettered, code).attributes.push(attribute);
    }

    /// The message is in the queue `q`, and has been received twice.
    fn step(&mut self, kind: StepKind) {
        let queue = Some(Queue { name: "q".to_owned(), retention_ms: 60_000, ..Queue::default() });
        self.state.queues.insert(Uid(5), QueueRow { uid: 5, account: 11, queue, ..QueueRow::default() });
        self.end(FinalStatus::Delivered, "");
        let step = MessageSteps { receive_counts: vec![2], to_queue: 5, ..MessageSteps::of(kind, 5) };
        self.records[0].messages.push(MessageRecord { target: TARGET.0, moves: 0, step });
    }

    fn backlog(&mut self, rate: Option<u32>, is_breaker_open: bool) {
        let last_attempts = Some(LastAttempts { is_breaker_open, ..LastAttempts::default() });
        let backlog =
            TargetBacklog { pending: 9, detached: Some(DetachReason::Slow), last_attempts, ..Default::default() };
        self.live = Live { obstacle: None, rate, leader: Leader::Pending { backlog: Box::new(backlog), parked: None } };
    }

    fn obstacle(&mut self, reason: Reason) {
        self.attempt(AttemptResult::Failed, "TIMEOUT");
        self.live.obstacle = Some((reason, String::new()));
    }

    fn facts(self) -> Facts {
        let Self { state, records, coverage, content, live, rule, shows_content } = self;
        let view = Arc::new(View::of(ControlIndex(9), state));
        let bus = |uid| Arc::clone(view.bus_by_uid(Uid(uid)).unwrap());
        let (bus, other_buses) = (bus(1), vec![bus(2)]);
        let query = ExplainQuery {
            view,
            bus,
            runs: None,
            id: EventId([7; 16]),
            rule,
            shows_content,
            texts: None,
            other_buses,
            queue_rights: Arc::new(|_| QueueRights::default()),
            may_decrypt: Arc::new(|_| true),
        };
        Facts { query, records, coverage, content, live: BTreeMap::from([((0, 0, TARGET.0), live)]) }
    }
}

type Change = fn(&mut Case);

fn facts(change: Change) -> Facts {
    let mut case = Case::new();
    change(&mut case);
    case.facts()
}

fn diagnose(change: Change) -> Diagnosis {
    answer(&facts(change)).diagnosis.unwrap()
}

const SITUATIONS: &[(Reason, Change)] = &[
    (Reason::Delivered, |it| _ = it.end(FinalStatus::Delivered, "")),
    (Reason::Forwarded, |it| {
        it.records[0].targets[0].target_arn = "arn:aws:events:us-east-1:000000000011:event-bus/other".to_owned();
        it.attempt(AttemptResult::Delivered, "");
    }),
    (Reason::NotFound, |it| it.records.clear()),
    (Reason::HistoryIncomplete, |it| {
        it.records.clear();
        it.coverage.silent.push((NodeId(2), "timeout".to_owned()));
    }),
    (Reason::PutRefused, |it| it.unmatched().records[0].refusal_code = "STORAGE_FULL".to_owned()),
    (Reason::NoRule, |it| it.unmatched().state.rules.clear()),
    (Reason::PatternMismatch, |it| it.unmatched().add_rule(RULE.0, 1, "paid", r#"{"source":["shops"]}"#)),
    (Reason::OtherBusMatches, |it| it.unmatched().rule().bus_uid = 2),
    (Reason::RuleDisabled, |it| it.unmatched().rule().rule.as_mut().unwrap().set_state(RuleState::Disabled)),
    (Reason::RuleHasNoTarget, |it| it.unmatched().state.targets.clear()),
    (Reason::RuleChanged, |it| it.unmatched().rule().changed_at = 6),
    (Reason::RuleNotAddressed, |it| {
        it.add_rule(20, 1, "later", MATCHES);
        it.rule = Some("later".to_owned());
        it.origin(OriginKind::Schedule);
    }),
    (Reason::RuleSkipsReads, |it| it.unmatched().origin(OriginKind::Audit)),
    (Reason::ContentUnavailable, |it| it.unmatched().content = Err(NoPayload::NotKept)),
    (Reason::InProgress, |_| {}),
    (Reason::Backlog, |it| it.backlog(Some(9), false)),
    (Reason::RateLimited, |it| it.backlog(Some(8), false)),
    (Reason::TargetPaused, |it| it.obstacle(Reason::TargetPaused)),
    (Reason::PermissionDenied, |it| it.attempt(AttemptResult::Denied, "")),
    (Reason::RegionOnly, |it| it.obstacle(Reason::RegionOnly)),
    (Reason::KeyUnavailable, |it| it.attempt(AttemptResult::KeyUnavailable, "")),
    (Reason::LinkUnusable, |it| it.obstacle(Reason::LinkUnusable)),
    (Reason::RegionUnreachable, |it| it.attempt(AttemptResult::Unreachable, "CONNECTION_FAILURE")),
    (Reason::Retrying, |it| it.attempt(AttemptResult::Failed, "TIMEOUT")),
    (Reason::CircuitOpen, |it| it.backlog(Some(8), true)),
    (Reason::QueueFull, |it| it.attempt(AttemptResult::Failed, "RESOURCE_LIMIT_EXCEEDED")),
    (Reason::NodeProblem, |it| it.attempt(AttemptResult::Postponed, "")),
    (Reason::NoLeader, |it| it.live.leader = Leader::Silent),
    (Reason::TargetRefused, |it| it.letter("ERROR_FROM_TARGET", "")),
    (Reason::TargetMissing, |it| it.letter("NO_RESOURCE", "")),
    (Reason::TransformFailed, |it| it.letter("INVALID_JSON", "")),
    (Reason::RequestInvalid, |it| it.letter("INVALID_PARAMETER", "")),
    (Reason::HopLimit, |it| it.letter("THIRD_ACCOUNT_HOP_DETECTED", "")),
    (Reason::RegionHopLimit, |it| it.letter("THIRD_REGION_HOP_DETECTED", "")),
    (Reason::RetriesExhausted, |it| it.letter("NO_RESOURCE", "MaximumRetryAttempts")),
    (Reason::EventExpired, |it| it.letter("TIMEOUT", "MaximumEventAgeInSeconds")),
    (Reason::DeadLetterDropped, |it| _ = it.end(FinalStatus::Expired, "table-full")),
    (Reason::Undecryptable, |it| _ = it.end(FinalStatus::Undecryptable, "unauthentic")),
    (Reason::TargetRemoved, |it| it.state.targets.clear()),
    (Reason::RuleDeleted, |it| {
        it.state.rules.clear();
        it.end(FinalStatus::Cancelled, "rule-gone").target = RULE.0;
    }),
    (Reason::QueueDeleted, |it| _ = it.end(FinalStatus::Cancelled, "queue-gone")),
    (Reason::ResultNotRecorded, |it| it.live.leader = Leader::Ended),
    (Reason::SchemaViolated, |it| {
        let record = &mut it.unmatched().records[0];
        (record.refusal_code, record.refusal_message) = ("ENTRY_SCHEMA_VIOLATED".to_owned(), "why".to_owned());
    }),
    (Reason::Quarantined, |it| {
        let violation =
            Some(Box::new(ViolationStamp { message: "why".to_owned(), is_quarantined: true, is_unlimited: true }));
        it.unmatched().records[0].stamp = Some(Stamp { violation, ..Stamp::default() });
    }),
    (Reason::SourceDeactivated, |it| it.unmatched().records[0].refusal_code = "SOURCE_DEACTIVATED".to_owned()),
    (Reason::KeyBlocked, |it| it.live.leader = Leader::Blocked(Default::default())),
    (Reason::GivenUp, |it| it.letter("GIVEN_UP", "")),
    (Reason::HandlerFailed, |it| it.step(StepKind::Failed)),
    (Reason::MessageNotDeleted, |it| it.step(StepKind::Received)),
    (Reason::MessageDeadLettered, |it| it.step(StepKind::DeadLettered)),
    (Reason::MessageExpired, |it| it.step(StepKind::Expired)),
    (Reason::MessagePurged, |it| it.step(StepKind::Purged)),
];

#[test]
fn every_reason_has_an_answer_of_its_own() {
    let all: Vec<Reason> = (1..).map_while(|number: i32| Reason::try_from(number).ok()).collect();
    assert_eq!(SITUATIONS.iter().map(|(reason, _)| *reason).collect::<Vec<_>>(), all);
    assert_eq!(REASONS.iter().map(|(reason, ..)| *reason).collect::<Vec<_>>(), all);
    let (mut summaries, mut advice) = (BTreeSet::new(), BTreeSet::new());
    for (reason, change) in SITUATIONS {
        let it = diagnose(*change);
        assert_eq!(it.reason(), *reason, "{it:?}");
        assert!(!it.advice.contains('{') && !it.advice.contains("  ") && !it.advice.contains(" ` "), "{it:?}");
        assert!(summaries.insert(it.summary.clone()) && advice.insert(it.advice.clone()), "{it:?}");
    }
}

#[test]
fn the_manual_lists_every_reason() {
    const MARKER: &str = "<!-- Generated: ./x docs --generate -->\n";
    let names = Names { id: "ID", bus: "BUS", group: "", rule: "RULE", target: "TARGET", arn: "ARN", queue: "QUEUE" };
    let word = |name: &'static str| name.splitn(3, '_').last().unwrap();
    let mut table = "| Reason | Outcome | Meaning | What to do |\n|---|---|---|---|\n".to_owned();
    for ((reason, meaning, advice), (_, change)) in REASONS.iter().zip(SITUATIONS) {
        let outcome = match diagnose(*change).outcome() {
            EventOutcome::Pending | EventOutcome::Retrying => "waits".to_owned(),
            other => word(other.as_str_name()).to_lowercase().replace('_', " "),
        };
        let (reason, advice) = (word(reason.as_str_name()), names.fill(&advice.replace("{region}", "REGION")));
        table.push_str(&format!("| `{reason}` | {outcome} | {meaning} | {advice} |\n"));
    }
    let path = "../../../docs/reference/event-reasons.md";
    let page = std::fs::read_to_string(path).unwrap();
    let (before, rest) = page.split_once(MARKER).unwrap();
    let expected = format!("{before}{MARKER}{table}{}", &rest[rest.find("\n\n").unwrap() + 1..]);
    if std::env::var_os("BASCULE_BLESS").is_some() {
        return std::fs::write(path, expected).unwrap();
    }
    assert!(page == expected, "docs/reference/event-reasons.md is out of date: {MARKER}");
}

#[test]
fn the_likeliest_rule_comes_first() {
    let rows = [
        // A typo here beats a match elsewhere.
        (
            r#"{"source":["shop"],"detail-type":["Placd"]}"#,
            r#"{"source":["shop"],"detail-type":["Placed"]}"#,
            "paid there",
        ),
        (
            r#"{"source":["shop"],"detail-type":["Lost"]}"#,
            r#"{"source":["shop"],"detail-type":["Placed"]}"#,
            "there paid",
        ),
        (r#"{"source":["shop"],"detail-type":["Lost"]}"#, r#"{"source":[{"prefix":""}]}"#, "paid there"),
        (r#"{"source":["billing"]}"#, r#"{"source":["billing"]}"#, "paid"),
        (r#"{"source":["shop"],"a":[1],"b":[1],"c":[1]}"#, r#"{"source":["billing"]}"#, "paid"),
    ];
    for (here, there, expected) in rows {
        let mut case = Case::new();
        case.unmatched().add_rule(RULE.0, 1, "paid", here);
        case.add_rule(20, 2, "there", there);
        case.add_rule(30, 1, "far", r#"{"source":["x"],"detail-type":["y"]}"#);
        let names: Vec<String> = answer(&case.facts()).missed_rules.into_iter().map(|it| it.rule_name).collect();
        assert_eq!(names.join(" "), expected, "{here} {there}");
    }
}

#[test]
fn a_rule_that_is_far_from_matching_is_not_blamed() {
    for (pattern, is_far) in [(r#"{"source":["billing"]}"#, true), (r#"{"source":["shops"]}"#, false)] {
        let mut case = Case::new();
        case.unmatched().add_rule(RULE.0, 1, "paid", pattern);
        let it = answer(&case.facts()).diagnosis.unwrap();
        let said = (it.summary.contains("may be unrelated"), it.advice.contains("`bascule rule list --bus shop`"));
        assert_eq!(said, (is_far, is_far), "{it:?}");
    }
}

#[test]
fn a_field_with_another_case_or_depth_is_named_and_ranks_above_a_typo() {
    let (state, top) = (r#"{"detail":{"state":["paid"]}}"#, r#"{"state":["paid"]}"#);
    let deep = format!(r#"{{"State":"paid","a":{}1{}}}"#, "[".repeat(900), "]".repeat(900));
    let rows = [
        (state, r#"{"State":"paid"}"#, "paid", "`detail.State`"),
        (state, r#"{"order":{"state":"paid"}}"#, "paid", "`detail.order.state`"),
        (state, r#"{"orders":[{"state":["new","paid"]}]}"#, "paid", "`detail.orders.state`"),
        (top, r#"{"state":"paid"}"#, "paid", "`detail.state`"),
        (state, deep.as_str(), "paid", "`detail.State`"),
        // The rule would not match with the right name either.
        (r#"{"source":["shop"],"detail":{"state":["paid"]}}"#, r#"{"State":"new"}"#, "typo", "`detail.State`"),
    ];
    for (pattern, detail, first, path) in rows {
        for shows_content in [true, false] {
            let mut case = Case::new();
            case.unmatched().add_rule(RULE.0, 1, "paid", pattern);
            case.add_rule(20, 1, "typo", r#"{"source":["shops"]}"#);
            case.content = Ok(format!(r#"{{"source":"shop","detail":{detail}}}"#));
            case.shows_content = shows_content;
            let found = answer(&case.facts());
            let diagnoses = found.missed_rules.iter().filter_map(|it| it.diagnosis.as_ref());
            let text: String = diagnoses.map(|it| it.summary.as_str()).collect();
            assert_eq!(found.missed_rules[0].rule_name, if shows_content { first } else { "typo" }, "{text}");
            assert_eq!(text.contains(&format!("no value (the event has {path};")), shows_content, "{text}");
            assert!(!text.contains("may be unrelated"), "{text}");
        }
    }
}

#[test]
fn a_value_of_the_other_type_is_said_in_words() {
    let rows = [
        ("250", r#""250""#, r#""250" (a string, but the pattern has a number)"#),
        (r#"{"numeric":[">",9]}"#, r#""250""#, r#""250" (a string, but the pattern has a number)"#),
        (r#""250""#, "250", "250 (a number, but the pattern has a string)"),
        ("250", r#""251""#, r#""251""#),
        ("250", "251", "251"),
    ];
    for (expected, value, said) in rows {
        let mut case = Case::new();
        case.unmatched().add_rule(RULE.0, 1, "paid", &format!(r#"{{"detail":{{"sum":[{expected}]}}}}"#));
        case.content = Ok(format!(r#"{{"source":"shop","detail":{{"sum":{value}}}}}"#));
        assert_eq!(answer(&case.facts()).missed_rules[0].mismatches[0].found, said, "{expected}");
    }
}

#[test]
fn many_rules_give_a_short_answer_and_a_large_event_limits_the_work() {
    let mut case = Case::new();
    case.unmatched().add_rule(RULE.0, 1, "paid", r#"{"source":["shop"],"detail-type":["Placd"]}"#);
    for number in 0..200 {
        case.add_rule(100 + 2 * number, 1, &format!("r{number}"), r#"{"source":["shop"],"detail":{"n":[2]}}"#);
    }
    let mut facts = case.facts();
    let short = answer(&facts);
    assert_eq!((short.missed_rules.len(), short.missed_rules[0].rule_name.as_str()), (5, "paid"));
    assert!(short.notes[0].starts_with("196 more rules"), "{:?}", short.notes);
    facts.content = Ok(format!(r#"{{"source":"shop","detail":{{"n":[{}1]}}}}"#, "1,".repeat(50_000)));
    assert!(answer(&facts).notes[0].contains("of 201 rules were compared"));
}

#[test]
fn values_are_withheld_without_the_right_to_read_events() {
    for shows_content in [true, false] {
        let mut case = Case::new();
        case.unmatched().add_rule(RULE.0, 1, "paid", r#"{"detail":{"card":["5"]}}"#);
        case.shows_content = shows_content;
        let text = format!("{:?}", answer(&case.facts()));
        assert!(text.contains("detail.card"), "{text}");
        assert_eq!((text.contains("4111"), text.contains("withheld")), (shows_content, !shows_content), "{text}");
    }
}

#[test]
fn later_rules_reveal_nothing_without_the_right_to_read_events() {
    let guess = |shows_content: bool, bus_uid: u64, prefix: &str| {
        let mut case = Case::new();
        let pattern = r#"{"detail":{"card":[{"prefix":"PREFIX"}]}}"#.replace("PREFIX", prefix);
        case.unmatched().add_rule(RULE.0, bus_uid, "paid", &pattern);
        case.rule().changed_at = 6;
        case.shows_content = shows_content;
        answer(&case.facts())
    };
    for bus_uid in [1, 2] {
        assert_ne!(guess(true, bus_uid, "41"), guess(true, bus_uid, "42"));
        assert_eq!(guess(false, bus_uid, "41"), guess(false, bus_uid, "42"));
    }
    let summary = guess(false, 1, "41").diagnosis.unwrap().summary;
    assert!(summary.contains("needs `bascule:GetEvent`"), "{summary}");
}

#[test]
fn an_answer_has_no_address_of_a_node() {
    let found = answer(&facts(|it| it.coverage.silent.push((NodeId(2), "`node-2:6473`: refused".to_owned()))));
    assert_eq!(found.coverage.unwrap().gaps, ["Node 2 did not answer."]);
}

#[test]
fn a_redrive_supersedes_its_dead_letter() {
    let found = answer(&facts(|it| {
        let again = it.records[0].clone();
        it.letter("NO_RESOURCE", "");
        it.records.push(again);
        it.end(FinalStatus::Delivered, "");
    }));
    assert_eq!(found.diagnosis.unwrap().reason(), Reason::Delivered);
    let first = found.arrivals[0].deliveries[0].diagnosis.clone().unwrap();
    assert_eq!((first.reason(), first.advice.as_str()), (Reason::TargetMissing, ""));
}
