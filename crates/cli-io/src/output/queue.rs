//! Output for queues and their messages.

use std::collections::BTreeSet;
use std::iter;

use bascule_api::v1::{
    DeleteMessageResult, DescribeQueueResponse, ListQueuesResponse, MessageMoveTask, PeekMessagesResponse, Queue,
    QueueCounts, QueueMessage, QueueStatus,
};

use crate::output::record::{Record, RecordValue};
use crate::output::{Column, CommandOutput, OutputBlock, queue_status, rows};

/// Shows a queue's settings and message counts.
pub fn description(response: &DescribeQueueResponse) -> CommandOutput {
    let json = Record::of(response);
    let more = if response.counts_are_lower_bounds { "+" } else { "" };
    let people = json.clone().without(&["CountsAreLowerBounds"]).with_replaced([
        ("VisibleMessageCount", format!("{}{more}", response.visible_message_count)),
        ("InFlightMessageCount", format!("{}{more}", response.in_flight_message_count)),
    ]);
    CommandOutput::new(vec![OutputBlock::Fields(people.flat())], json)
}

/// The columns of a queue's message counts.
pub const COUNT_COLUMNS: [Column; 3] = [
    ("VISIBLE", "VisibleMessageCount"),
    ("IN FLIGHT", "InFlightMessageCount"),
    ("OLDEST S", "OldestMessageAgeInSeconds"),
];

/// A queue in a list.
#[derive(Debug, Clone, Default)]
pub struct ListedQueue {
    /// Its settings.
    pub queue: Queue,
    /// Its messages.
    pub counts: QueueCounts,
    /// Its consumers and its problem, which releases up to 0.4.0 do not report.
    pub status: Option<QueueStatus>,
}

/// Gives each queue of a page its counts and its status.
pub fn listed(page: &ListQueuesResponse) -> Vec<ListedQueue> {
    let counts_unknown_reason = "the node runs an older release; use `bascule queue describe`".to_owned();
    let missing = iter::repeat(QueueCounts { counts_unknown_reason, ..QueueCounts::default() });
    let pairs = page.queues.iter().cloned().zip(page.counts.iter().cloned().chain(missing));
    pairs
        .enumerate()
        .map(|(at, (queue, counts))| ListedQueue { queue, counts, status: page.statuses.get(at).cloned() })
        .collect()
}

/// Adds the counts that are known to a queue's record.
pub fn counted(record: Record, counts: &QueueCounts) -> Record {
    let numbers = [
        ("VisibleMessageCount", counts.visible_message_count),
        ("InFlightMessageCount", counts.in_flight_message_count),
        ("DelayedMessageCount", counts.delayed_message_count),
        ("OldestMessageAgeInSeconds", counts.oldest_message_age_seconds),
    ];
    let known = numbers.into_iter().filter_map(|(key, number)| Some((key, number?)));
    let record = known.fold(record, |record, (key, number)| record.number(key, number));
    let record = if counts.counts_are_lower_bounds { record.flag("CountsAreLowerBounds", true) } else { record };
    record.text("CountsUnknownReason", &counts.counts_unknown_reason)
}

/// Says why counts are missing or too low, and what was not checked, once for each reason.
pub fn notes(queues: &[ListedQueue]) -> BTreeSet<String> {
    let note = |ListedQueue { queue, counts, .. }: &ListedQueue| match counts.counts_unknown_reason.as_str() {
        "" => counts.counts_are_lower_bounds.then(|| format!("`{}` has more messages than were counted", queue.name)),
        reason => Some(format!("some message counts are unknown: {reason}")),
    };
    queues.iter().filter_map(note).chain(queue_status::notes(queues)).collect()
}

/// A list of queues.
pub fn list(queues: &[ListedQueue]) -> CommandOutput {
    let settings = [
        ("VISIBILITY S", "VisibilityTimeout"),
        ("RETENTION S", "MessageRetentionPeriod"),
        ("CREATED", "CreationTime"),
        ("ARN", "Arn"),
    ];
    let columns = [&[("NAME", "Name")][..], &COUNT_COLUMNS, queue_status::columns(queues), &settings].concat();
    let wide = [
        ("DELAYED", "DelayedMessageCount"),
        ("MAX MESSAGES", "MaxMessages"),
        ("MAX BYTES", "MaxBytes"),
        ("REDRIVE", "RedrivePolicy"),
        ("KEY", "KmsKeyIdentifier"),
    ];
    let records =
        queues.iter().map(|it| queue_status::add_to(counted(Record::of(&it.queue), &it.counts), it)).collect();
    let mut list = CommandOutput::list("Queues", records, &columns, &wide, "no queues");
    queue_status::problem_lines(queues)
        .into_iter()
        .chain(notes(queues))
        .for_each(|note| list.add(OutputBlock::Line(note)));
    list
}

/// The ARNs of the queues that use a dead-letter queue.
pub fn sources(arns: &[String]) -> CommandOutput {
    let records = arns.iter().map(|arn| Record::new().text("Arn", arn)).collect();
    CommandOutput::list("Queues", records, &[("ARN", "Arn")], &[], "no queue has it as its dead-letter queue")
}

/// A list of move tasks.
pub fn move_tasks(tasks: &[MessageMoveTask]) -> CommandOutput {
    let columns = [
        ("ID", "TaskId"),
        ("STATUS", "Status"),
        ("MOVED", "MovedCount"),
        ("TOTAL", "TotalCount"),
        ("STARTED", "StartTime"),
        ("REASON", "Reason"),
    ];
    let more = [("DESTINATION", "DestinationArn"), ("RATE", "MaxMessagesPerSecond")];
    CommandOutput::list("Tasks", Record::all(tasks), &columns, &more, "no move tasks")
}

/// Shows one received message in full.
pub fn message(message: &QueueMessage) -> CommandOutput {
    CommandOutput::one(Record::of(message))
}

/// Shows received messages in full.
pub fn messages(messages: &[QueueMessage]) -> CommandOutput {
    in_full(Record::all(messages))
}

/// Shows messages that were not received, in full.
pub fn peeked(response: &PeekMessagesResponse) -> CommandOutput {
    let mut view = in_full(Record::all(&response.messages));
    response.notes.iter().for_each(|note| view.add(OutputBlock::Line(format!("note: {note}"))));
    CommandOutput { json: view.json.texts("Notes", &response.notes), ..view }
}

fn in_full(records: Vec<Record>) -> CommandOutput {
    let mut parts: Vec<OutputBlock> = records.iter().map(|record| OutputBlock::Fields(record.flat())).collect();
    if parts.is_empty() {
        parts.push(OutputBlock::Line("no messages".to_owned()));
    }
    let items = records.into_iter().map(RecordValue::Record).collect();
    CommandOutput::new(parts, Record::new().items("Messages", items)).of_items("Messages")
}

/// Shows the results of a batch operation on messages. `done` is its past-tense verb; `unconfirmed_count` entries got no
/// response.
pub fn deletions(results: &[DeleteMessageResult], unconfirmed_count: usize, done: &str) -> CommandOutput {
    let (failed, deleted): (Vec<_>, Vec<_>) = results.iter().partition(|result| !result.error_code.is_empty());
    let mut summary = format!("{} {done}, {} failed", deleted.len(), failed.len());
    if unconfirmed_count > 0 {
        summary.push_str(&format!(", {unconfirmed_count} without a response"));
    }
    let mut parts = vec![OutputBlock::Line(summary)];
    let failures = Record::all(failed);
    if !failures.is_empty() {
        let columns = [("CODE", "ErrorCode"), ("MESSAGE", "ErrorMessage"), ("RECEIPT HANDLE", "ReceiptHandle")];
        parts.push(rows(&failures, &columns));
    }
    let deleted = Record::all(deleted).into_iter().map(RecordValue::Record).collect();
    let json = Record::new()
        .items("Successful", deleted)
        .items("Failed", failures.into_iter().map(RecordValue::Record).collect());
    let json = match unconfirmed_count {
        0 => json,
        count => json.number("UnansweredEntryCount", count as u64),
    };
    CommandOutput::new(parts, json)
}
