//! Tests that queries and responses round-trip, and that invalid ones are rejected.

use super::*;
use crate::codec::CodecError;
use crate::codec::shard::{CountRow, DeadLetterRow, Event, RefRow, SizeRow, Stamp};
use crate::limits::ERROR_TEXT_LIMIT_CHARS;
use crate::ports::propose::wire::tests::errors;
use crate::shard;
use crate::shard::reply::wire::tests::{bare_row, row};
use crate::table_ids::Table;

const GROUP: GroupId = GroupId(7);
const ID: EventId = EventId([9; 16]);
const MOST: u64 = u64::MAX;

fn letters_question() -> ForwardedQuery {
    ForwardedQuery::Letters { group: GROUP, bus: Uid(2), after: (Sequence(4), Uid(5)), limit_rows: 2 }
}

fn event_question() -> ForwardedQuery {
    ForwardedQuery::Event { group: GROUP, bus: Uid(2), id: ID }
}

/// Returns every query type, with minimal and maximal values.
pub(crate) fn questions() -> Vec<ForwardedQuery> {
    let (group, queue, target, rule) = (GroupId(u32::MAX), Uid(MOST), Uid(MOST), Uid(MOST));
    let mark = PurgeMark { end: Sequence(MOST), due_ms: MOST };
    vec![
        ForwardedQuery::Hinted { queue: Uid(1) },
        ForwardedQuery::Hinted { queue },
        ForwardedQuery::Visible { queue: Uid(1), limit_ms: 0 },
        ForwardedQuery::Visible { queue, limit_ms: VISIBLE_LIMIT_MS },
        ForwardedQuery::Depth { group: GroupId(1), queue: Uid(1) },
        ForwardedQuery::Depth { group, queue },
        letters_question(),
        ForwardedQuery::Letters { group: GroupId(1), bus: Uid(1), after: (Sequence(0), Uid(0)), limit_rows: 1 },
        ForwardedQuery::Letters {
            group,
            bus: queue,
            after: (Sequence(MOST), target),
            limit_rows: DEAD_LETTER_PAGE_LIMIT_ROWS,
        },
        ForwardedQuery::TargetStatus { group: GroupId(1), target: Uid(1), rule: Uid(1), created_at: ControlIndex(0) },
        ForwardedQuery::TargetStatus { group, target, rule, created_at: ControlIndex(MOST) },
        event_question(),
        ForwardedQuery::Event { group, bus: queue, id: EventId([0; 16]) },
        ForwardedQuery::Purge { group, queue, mark: None },
        ForwardedQuery::Purge { group, queue, mark: Some(PurgeMark { end: Sequence(0), due_ms: 0 }) },
        ForwardedQuery::Purge { group: GroupId(1), queue: Uid(1), mark: Some(mark) },
    ]
}

fn letter(sequence: u64, target: u64) -> StoredDeadLetter {
    StoredDeadLetter { group: GROUP, sequence: Sequence(sequence), target: Uid(target), message: StoredMessage(row()) }
}

fn event_row() -> EventRow {
    let id = Bytes::copy_from_slice(&ID.0);
    let stamp = Some(Stamp { control_index: MOST, rules: [1, MOST].into(), ..Stamp::default() });
    let event = Event { event_id: id.clone(), arrival_id: id, bus: 2, stamp, frame: Bytes::from_static(&[1; 99]) };
    EventRow { event: Some(event), accepted_ms: MOST, owners: u32::MAX, ..EventRow::default() }
}

fn tracked() -> TrackedEvent {
    let parked = RefRow { attempts: u32::MAX, due_ms: MOST, fault: "TIMEOUT".to_owned(), head_since_ms: None };
    let deliveries = vec![
        (Uid(MOST), DeliveryProgress::Ended),
        (Uid(1), DeliveryProgress::Pending),
        (Uid(2), DeliveryProgress::Parked(parked)),
        (Uid(3), DeliveryProgress::Parked(RefRow::default())),
    ];
    TrackedEvent { event: StoredEvent::from_row(event_row()).unwrap(), deliveries }
}

/// Returns every response type with its query, with minimal and maximal values.
pub(crate) fn answers() -> Vec<(ForwardedQuery, QueryResponse)> {
    let hinted = ForwardedQuery::Hinted { queue: Uid(1) };
    let depth = ForwardedQuery::Depth { group: GROUP, queue: Uid(1) };
    let standing =
        ForwardedQuery::TargetStatus { group: GROUP, target: Uid(1), rule: Uid(1), created_at: ControlIndex(1) };
    let purge = ForwardedQuery::Purge { group: GROUP, queue: Uid(1), mark: None };
    let counts = CountRow {
        delivered: MOST,
        dead_lettered: MOST,
        cancelled: MOST,
        undecryptable: MOST,
        expired: MOST,
        held: MOST,
        due_from_ms: MOST,
        size: Some(SizeRow { messages: MOST, bytes: MOST, whole: true, sequence: MOST, target: MOST }),
        ..Default::default()
    };
    let stands = |why| TargetBacklog {
        counts,
        pending: MOST,
        oldest_ms: MOST,
        more: true,
        detached: Some(why),
        last_attempts: None,
    };
    let mut answers = vec![
        (hinted, QueryResponse::Groups(Vec::new())),
        (ForwardedQuery::Visible { queue: Uid(1), limit_ms: 5 }, QueryResponse::Groups(vec![GroupId(9), GroupId(1)])),
        (hinted, QueryResponse::Groups((1..=GROUPS_LIMIT_COUNT as u32).map(GroupId).collect())),
        (depth, QueryResponse::Depth(Depth::default())),
        (
            depth,
            QueryResponse::Depth(Depth {
                visible: MOST,
                in_flight: MOST,
                delayed: MOST,
                oldest_ms: MOST,
                more: true,
                size: None,
            }),
        ),
        (
            depth,
            QueryResponse::Depth(Depth { size: Some(QueueSize { messages: MOST, bytes: MOST }), ..Depth::default() }),
        ),
        (letters_question(), QueryResponse::Letters { letters: Vec::new(), more: false }),
        (letters_question(), QueryResponse::Letters { letters: vec![letter(4, 6)], more: true }),
        (letters_question(), QueryResponse::Letters { letters: vec![letter(5, 1), letter(MOST, 1)], more: false }),
        (standing, QueryResponse::TargetStatus(TargetBacklog::default())),
        (event_question(), QueryResponse::Event(None)),
        (event_question(), QueryResponse::Event(Some(tracked()))),
        (
            event_question(),
            QueryResponse::Event(Some(TrackedEvent {
                event: StoredEvent::from_row(event_row()).unwrap(),
                deliveries: Vec::new(),
            })),
        ),
        (purge, QueryResponse::Purged { count: 0, mark: None }),
        (purge, QueryResponse::Purged { count: MOST, mark: Some(PurgeMark { end: Sequence(MOST), due_ms: MOST }) }),
    ];
    let whys = [DetachReason::Slow, DetachReason::Failing, DetachReason::Forbidden, DetachReason::Key];
    answers.extend(whys.map(|why| (standing, QueryResponse::TargetStatus(stands(why)))));
    answers
}

/// Returns the errors that round-trip unchanged.
pub(crate) fn failures() -> Vec<LeaderQueryError> {
    let mut failures: Vec<_> = errors().into_iter().map(LeaderQueryError::Propose).collect();
    failures.extend([
        LeaderQueryError::NoLeader { group: GROUP },
        LeaderQueryError::NoQueue,
        LeaderQueryError::Behind { group: GROUP, index: ControlIndex(0) },
        LeaderQueryError::Behind { group: GROUP, index: ControlIndex(MOST) },
        TableError::Disk { group: GROUP, verb: "read", why: "ß".repeat(ERROR_TEXT_LIMIT_CHARS) }.into(),
    ]);
    failures
}

#[test]
fn questions_read_back() {
    for question in questions() {
        let bytes = question.write();
        assert_eq!(ForwardedQuery::read(&bytes), Ok(question));
        assert!(bytes.len() <= QUERY_LIMIT_BYTES);
    }
}

#[test]
fn answers_read_back() {
    for (question, answer) in answers() {
        assert_eq!(question.read_response(&write_response(&Ok(answer.clone()))), Ok(answer));
    }
    for failure in failures() {
        assert_eq!(event_question().read_response(&write_response(&Err(failure.clone()))), Err(failure));
    }
}

#[test]
fn row_errors_decode_to_the_closest_local_error() {
    let group = GROUP;
    let source = shard::Error::Inconsistent { table: Table::Events, invariant: "SH-7" };
    for (error, expected_text) in [
        (TableError::Disk { group, verb: "written", why: "full".to_owned() }.into(), "full".to_owned()),
        (
            TableError::Damaged { group, table: 3, why: "torn".to_owned() }.into(),
            "a row of shard-7 in table 3 is damaged: torn".to_owned(),
        ),
        (
            TableError::Newer { group, table: 3, format: 9 }.into(),
            "a row of shard-7 in table 3 has format 9, which needs a newer build".to_owned(),
        ),
        (
            LeaderQueryError::Rows { group, source: source.clone() },
            format!("the stored data of shard-7 is inconsistent: {source}"),
        ),
        (
            TableError::Disk { group, verb: "read", why: "w".repeat(ERROR_TEXT_LIMIT_CHARS + 1) }.into(),
            "w".repeat(ERROR_TEXT_LIMIT_CHARS),
        ),
    ] {
        let expected = TableError::Disk { group, verb: "read", why: expected_text };
        let back = event_question().read_response(&write_response(&Err(error)));
        assert_eq!(back, Err(LeaderQueryError::Tables(expected)));
    }
}

#[test]
fn invalid_queries_are_rejected() {
    let check = |asked: Option<QueryKind>, expected_text: &str| {
        let bytes = codec::encode(&message::QueryMessage { query: asked.clone() });
        assert_eq!(ForwardedQuery::read(&bytes).unwrap_err().to_string(), expected_text, "{asked:?}");
    };
    let (group, queue, bus) = (7, 1, 2);
    let letters = |limit_rows| {
        Some(QueryKind::Letters(message::DeadLettersQuery {
            group,
            bus,
            after_sequence: 0,
            after_target: 0,
            limit_rows,
        }))
    };
    let event =
        |id: &'static [u8]| Some(QueryKind::Event(message::EventQuery { group, bus, id: Bytes::from_static(id) }));
    let standing =
        |target, rule| Some(QueryKind::TargetStatus(message::TargetStatusQuery { group, target, rule, created_at: 0 }));
    check(None, "the message is missing the query");
    check(Some(QueryKind::Hinted(message::HintQuery { queue: 0 })), "the message is missing the queue of a query");
    check(
        Some(QueryKind::Visible(message::VisibleQuery { queue, limit_ms: 60_001 })),
        "too many milliseconds of waiting: 60001 (the limit is 60000)",
    );
    check(
        Some(QueryKind::Visible(message::VisibleQuery { queue: 0, limit_ms: 1 })),
        "the message is missing the queue of a query",
    );
    check(Some(QueryKind::Depth(message::DepthQuery { group: 0, queue })), "the message is missing its group");
    check(
        Some(QueryKind::Depth(message::DepthQuery { group, queue: 0 })),
        "the message is missing the queue of a query",
    );
    check(letters(0), "the message is missing the limit of a query");
    check(letters(1_025), "too many dead letters: 1025 (the limit is 1024)");
    check(
        Some(QueryKind::Letters(message::DeadLettersQuery { group, limit_rows: 1, ..Default::default() })),
        "the message is missing the bus of a query",
    );
    check(
        Some(QueryKind::Letters(message::DeadLettersQuery { bus, limit_rows: 1, ..Default::default() })),
        "the message is missing its group",
    );
    check(standing(0, 1), "the message is missing the target of a query");
    check(standing(1, 0), "the message is missing the rule of a query");
    check(event(&[1; 15]), "the event id of a query has `15` bytes instead of `16`");
    check(
        Some(QueryKind::Purge(message::PurgeQuery { group: 0, queue, mark: None })),
        "the message is missing its group",
    );
    check(
        Some(QueryKind::Purge(message::PurgeQuery { group, queue: 0, mark: None })),
        "the message is missing the queue of a query",
    );
    assert_eq!(ForwardedQuery::read(&Bytes::new()), Err(CodecError::Empty.into()));
    let long = Bytes::from(vec![1; QUERY_LIMIT_BYTES + 1]);
    let many = InvalidMessage::TooMany { what: "bytes in a message", count: 1_025, limit: 1_024 };
    assert_eq!(ForwardedQuery::read(&long), Err(many));
}

/// Checks that an invalid response becomes an unknown outcome that includes the reason.
fn check_unread(question: ForwardedQuery, bytes: &Bytes, expected_text: &str) {
    let why = format!("cannot decode the leader's response: {expected_text}");
    let group = question.group().unwrap_or(GroupId::CONTROL);
    let expected = LeaderQueryError::Propose(ProposeError::Unknown { group, why });
    assert_eq!(question.read_response(bytes), Err(expected), "{question:?}");
}

fn check_answer(question: ForwardedQuery, answered: Option<QueryResponseKind>, expected_text: &str) {
    check_unread(question, &codec::encode(&message::QueryResponseMessage { response: answered }), expected_text);
}

#[test]
fn mismatched_responses_are_rejected() {
    let kinds = answers();
    let number = |answer: &QueryResponse| std::mem::discriminant(answer);
    for (question, own) in &kinds {
        for (_, other) in kinds.iter().filter(|(_, other)| number(other) != number(own)) {
            let bytes = write_response(&Ok(other.clone()));
            check_unread(*question, &bytes, "the response does not match the request: it has the wrong type");
        }
    }
    let found = write_response(&Ok(QueryResponse::Event(Some(tracked()))));
    let other = "the response does not match the request: it is about another event";
    check_unread(ForwardedQuery::Event { group: GROUP, bus: Uid(2), id: EventId([8; 16]) }, &found, other);
    check_unread(ForwardedQuery::Event { group: GROUP, bus: Uid(3), id: ID }, &found, other);
    let circle =
        "the response does not match the request: its dead letters are not in order after the requested position";
    let letters = |letters: Vec<StoredDeadLetter>, expected_text: &str| {
        let more = false;
        check_unread(letters_question(), &write_response(&Ok(QueryResponse::Letters { letters, more })), expected_text);
    };
    letters(vec![letter(4, 5)], circle);
    letters(vec![letter(3, 9)], circle);
    letters(vec![letter(5, 2), letter(5, 2)], circle);
    letters(vec![letter(5, 2), letter(5, 1)], circle);
    letters(vec![letter(5, 1), letter(5, 2), letter(5, 3)], "too many dead letters: 3 (the limit is 2)");
}

#[test]
fn invalid_responses_are_rejected() {
    use message::QueryFailureReason;
    let hinted = ForwardedQuery::Hinted { queue: Uid(1) };
    let standing =
        ForwardedQuery::TargetStatus { group: GROUP, target: Uid(1), rule: Uid(1), created_at: ControlIndex(1) };
    let groups = |groups| Some(QueryResponseKind::Groups(message::GroupList { groups }));
    let letters = |letters, more| Some(QueryResponseKind::Letters(message::DeadLetterPage { letters, more }));
    let letter = |row| letters(vec![message::DeadLetterMessage { sequence: 9, row }], false);
    let stands = |counts, detached| {
        Some(QueryResponseKind::TargetStatus(message::TargetStatusMessage { counts, detached, ..Default::default() }))
    };
    let found = |row, deliveries| {
        Some(QueryResponseKind::Event(message::EventLookupMessage {
            tracked: Some(message::TrackedEventMessage { row, deliveries }),
        }))
    };
    let event = |change: fn(&mut Event)| {
        let mut row = event_row();
        change(row.event.as_mut().unwrap());
        found(Some(row), Vec::new())
    };
    let delivery = |target, stands| found(Some(event_row()), vec![message::DeliveryMessage { target, status: stands }]);
    let failed = |reason| Some(QueryResponseKind::Failed(message::QueryFailure { reason }));
    let counts = Some(CountRow::default());
    check_answer(hinted, None, "the message is missing the response");
    check_answer(hinted, groups(vec![1, 0]), "the message is missing its group");
    check_answer(hinted, groups(vec![1; GROUPS_LIMIT_COUNT + 1]), "too many groups: 4097 (the limit is 4096)");
    check_answer(letters_question(), letters(Vec::new(), true), "the message is missing the first dead letter");
    check_answer(letters_question(), letter(None), "the message is missing the row of a dead letter");
    let row = |message, target| Some(DeadLetterRow { message, target });
    check_answer(letters_question(), letter(row(None, 1)), "the message is missing the message of a dead letter");
    check_answer(
        letters_question(),
        letter(row(Some(bare_row()), 0)),
        "the message is missing the target of a dead letter",
    );
    let short = crate::codec::shard::MessageRow { event_id: Bytes::new(), ..bare_row() };
    let expected_text = "the event id of a message has `0` bytes instead of `16`";
    check_answer(letters_question(), letter(row(Some(short), 1)), expected_text);
    check_answer(standing, stands(None, None), "the message is missing the counts of a target");
    let unknown = |number: i32| format!("the reason of a detached lane `{number}` is unknown to this build");
    check_answer(standing, stands(counts, Some(0)), &unknown(0));
    check_answer(standing, stands(counts, Some(5)), &unknown(5));
    check_answer(event_question(), found(None, Vec::new()), "the message is missing the row of an event");
    check_answer(
        event_question(),
        found(Some(EventRow::default()), Vec::new()),
        "the message is missing the event of a row",
    );
    check_answer(event_question(), event(|event| event.stamp = None), "the message is missing the stamp of an event");
    let expected_text = "the arrival id of an event has `0` bytes instead of `16`";
    check_answer(event_question(), event(|event| event.arrival_id.clear()), expected_text);
    let expected_text = "the id of an event has `17` bytes instead of `16`";
    check_answer(event_question(), event(|event| event.event_id = Bytes::from_static(&[9; 17])), expected_text);
    check_answer(event_question(), delivery(1, None), "the message is missing the status of a delivery");
    let waits = Some(message::DeliveryStatusKind::Waits(Blank {}));
    check_answer(event_question(), delivery(0, waits), "the message is missing the target of a delivery");
    check_answer(hinted, failed(None), "the message is missing the failure reason");
    let propose = codec::propose::ProposeError::default();
    check_answer(
        hinted,
        failed(Some(QueryFailureReason::Propose(propose))),
        "the message is missing the failure reason",
    );
    let expected_text = "too many characters in an error text: 257 (the limit is 256)";
    check_answer(hinted, failed(Some(QueryFailureReason::Rows("w".repeat(ERROR_TEXT_LIMIT_CHARS + 1)))), expected_text);
    check_unread(hinted, &Bytes::new(), "the record is empty");
}
