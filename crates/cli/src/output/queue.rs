//! Output for queues and their messages.

use bascule_api::v1::{DeleteMessageResult, DescribeQueueResponse, Queue, QueueMessage};

use crate::output::record::{Item, Record};
use crate::output::{Part, View, rows};

/// Shows a queue's settings and message counts.
pub fn description(answer: &DescribeQueueResponse) -> View {
    let json = Record::of(answer);
    let more = if answer.counts_are_lower_bounds { "+" } else { "" };
    let people = json.clone().without(&["CountsAreLowerBounds"]).reworded([
        ("VisibleMessageCount", format!("{}{more}", answer.visible_message_count)),
        ("InFlightMessageCount", format!("{}{more}", answer.in_flight_message_count)),
    ]);
    View::new(vec![Part::Fields(people.flat())], json)
}

/// A list of queues.
pub fn list(queues: &[Queue]) -> View {
    let columns = [
        ("NAME", "Name"),
        ("VISIBILITY S", "VisibilityTimeout"),
        ("RETENTION S", "MessageRetentionPeriod"),
        ("CREATED", "CreationTime"),
        ("ARN", "Arn"),
    ];
    View::list(
        "Queues",
        Record::all(queues),
        &columns,
        &[
            ("MAX MESSAGES", "MaxMessages"),
            ("MAX BYTES", "MaxBytes"),
            ("REDRIVE", "RedrivePolicy"),
            ("KEY", "KmsKeyIdentifier"),
        ],
        "no queues",
    )
}

/// Shows one received message in full.
pub fn message(message: &QueueMessage) -> View {
    View::one(Record::of(message))
}

/// Shows received messages in full.
pub fn messages(messages: &[QueueMessage]) -> View {
    let records = Record::all(messages);
    let mut parts: Vec<Part> = records.iter().map(|record| Part::Fields(record.flat())).collect();
    if parts.is_empty() {
        parts.push(Part::Line("no messages".to_owned()));
    }
    let items = records.into_iter().map(Item::Record).collect();
    View::new(parts, Record::new().items("Messages", items)).of_items("Messages")
}

/// Shows the results of a batch operation on messages. `done` is its past-tense verb; `untold_count` entries got no
/// response.
pub fn deletions(results: &[DeleteMessageResult], untold_count: usize, done: &str) -> View {
    let (failed, deleted): (Vec<_>, Vec<_>) = results.iter().partition(|result| !result.error_code.is_empty());
    let mut summary = format!("{} {done}, {} failed", deleted.len(), failed.len());
    if untold_count > 0 {
        summary.push_str(&format!(", {untold_count} without a response"));
    }
    let mut parts = vec![Part::Line(summary)];
    let failures = Record::all(failed);
    if !failures.is_empty() {
        let columns = [("CODE", "ErrorCode"), ("MESSAGE", "ErrorMessage"), ("RECEIPT HANDLE", "ReceiptHandle")];
        parts.push(rows(&failures, &columns));
    }
    let deleted = Record::all(deleted).into_iter().map(Item::Record).collect();
    let json =
        Record::new().items("Successful", deleted).items("Failed", failures.into_iter().map(Item::Record).collect());
    let json = match untold_count {
        0 => json,
        count => json.number("UnansweredEntryCount", count as u64),
    };
    View::new(parts, json)
}
